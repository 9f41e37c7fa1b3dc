//! The handler of the gRPC method `SignCertificate`: authenticates the caller, checks its request, and signs. Each
//! result is counted in the metrics, and goes to the audit log, which rate-limits refusals.

use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;

use arc_swap::ArcSwap;
use proto::sentry::v1::ca_server::Ca;
use proto::sentry::v1::{SignCertificateRequest, SignCertificateResponse};
use tokio::time::Instant;
use tonic::{Request, Response, Status};

use crate::audit::{Audit, Refused};
use crate::call_context::{CallContext, Delivered};
use crate::config::JwtConfig;
use crate::core::issuance::approval::{Caller, approve};
use crate::core::issuance::dns_names::ClusterNames;
use crate::core::issuance::identity_request::IdentityRequest;
use crate::core::tokens::jwt::deciding_audiences;
use crate::credentials::{CredentialSigner, Credentials};
use crate::issuer::Issuer;
use crate::metrics::{Metrics, Outcome, Reason};
use crate::status::SignError;
use crate::validators::Validators;

pub struct CaService {
    validators: Validators,
    signer: CredentialSigner,
    cluster_names: Arc<ArcSwap<ClusterNames>>,
    metrics: Metrics,
    audit: Audit,
}

struct Signed {
    caller: Caller,
    credentials: Credentials,
}

#[tonic::async_trait]
impl Ca for CaService {
    async fn sign_certificate(
        &self,
        request: Request<SignCertificateRequest>,
    ) -> Result<Response<SignCertificateResponse>, Status> {
        self.metrics.received.inc();
        if let Some(delivered) = request.extensions().get::<Delivered>() {
            delivered.set();
        }
        let unknown = || CallContext::new(IpAddr::V6(Ipv6Addr::UNSPECIFIED));
        let context = request.extensions().get().copied().unwrap_or_else(unknown);
        let mut request = request.into_inner();
        // Drop surplus audiences now. The request may wait seconds for its token review, and the server has reserved
        // memory only for its encoded size, which a long list far exceeds once it is decoded.
        request.jwt_audiences = deciding_audiences(request.jwt_audiences);
        let mut call = Call {
            service: self,
            validator: self.validators.name(request.token_validator),
            started: Instant::now(),
            reason: "cancelled",
        };
        let signed = self.sign(&request, context).await;
        call.answered(&request, context, &signed);
        signed.map(|signed| Response::new(response(signed.credentials))).map_err(|error| Status::from(&error))
    }
}

impl CaService {
    pub fn new(
        validators: Validators,
        issuer: Arc<Issuer>,
        cluster_names: Arc<ArcSwap<ClusterNames>>,
        jwt: Option<JwtConfig>,
        metrics: Metrics,
    ) -> Self {
        Self { validators, signer: CredentialSigner::new(issuer, jwt), cluster_names, metrics, audit: Audit::default() }
    }

    async fn sign(&self, request: &SignCertificateRequest, context: CallContext) -> Result<Signed, SignError> {
        let requested = IdentityRequest {
            app_id: &request.id,
            namespace: &request.namespace,
            trust_domain: &request.trust_domain,
            csr: &request.certificate_signing_request,
        };
        let validator = request.token_validator;
        let caller = self.validators.authenticate(validator, &requested, &request.token, context).await?;
        let approved = approve(&requested, &caller, &self.cluster_names.load())?;
        let credentials = self.signer.sign(approved, &request.jwt_audiences, context).await?;
        Ok(Signed { caller, credentials })
    }
}

/// Guard for a call in flight. Dropping it records the outcome and latency in the metrics, so that cancelled calls are
/// counted too.
struct Call<'a> {
    service: &'a CaService,
    validator: &'static str,
    started: Instant,
    reason: &'static str,
}

impl Call<'_> {
    fn answered(&mut self, request: &SignCertificateRequest, context: CallContext, signed: &Result<Signed, SignError>) {
        let (CaService { metrics, audit, .. }, validator) = (self.service, self.validator);
        self.reason = match signed {
            Ok(Signed { caller, credentials }) => {
                metrics.success.inc();
                Audit::issued(request, validator, caller, &credentials.certificate);
                "issued"
            }
            Err(error) => {
                metrics.failure.get_or_create(&Reason { reason: "sign" }).inc();
                audit.refused(context.address, Refused { request, validator, error });
                error.reason()
            }
        };
    }
}

impl Drop for Call<'_> {
    fn drop(&mut self) {
        let metrics = &self.service.metrics;
        let outcome = Outcome { validator: self.validator, reason: self.reason };
        metrics.outcomes.get_or_create(&outcome).inc();
        metrics.latency.get_or_create(&outcome).observe(self.started.elapsed().as_secs_f64());
    }
}

fn response(credentials: Credentials) -> SignCertificateResponse {
    let (jwt, per_audience_jwts) =
        credentials.tokens.map_or_else(Default::default, |tokens| (Some(tokens.all), tokens.per_audience));
    SignCertificateResponse {
        workload_certificate: credentials.certificate.chain_pem().into_bytes(),
        trust_chain_certificates: vec![credentials.certificate.bundle.x509.anchors_pem().as_bytes().to_vec()],
        valid_until: Some(prost_types::Timestamp { seconds: credentials.certificate.validity.not_after, nanos: 0 }),
        jwt,
        per_audience_jwts,
    }
}
