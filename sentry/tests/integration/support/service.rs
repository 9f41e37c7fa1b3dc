//! The gRPC service in the process of the test, behind a client of a fake API server.

use std::net::IpAddr;
use std::sync::Arc;

use arc_swap::ArcSwap;
use http::{Response, StatusCode};
use identity::SpiffeId;
use kube::client::Body;
use proto::sentry::v1::ca_server::Ca as _;
use proto::sentry::v1::{SignCertificateRequest, SignCertificateResponse};
use runtime::CancellationToken;
use runtime::metrics::{Registry, exposition};
use sentry::call_context::CallContext;
use sentry::clock::unix_now;
use sentry::cluster_cache::ClusterCache;
use sentry::core::bundle::{Bundle, X509Bundle};
use sentry::core::issuance::dns_names::ClusterNames;
use sentry::core::issuance::validity::Lifetimes;
use sentry::grpc::CaService;
use sentry::issuer::Issuer;
use sentry::metrics::Metrics;
use sentry::validators::Validators;
use sentry::validators::kubernetes::KubernetesValidator;
use serde_json::{Value, json};
use tokio::task::JoinSet;
use tonic::{Request, Status};

use super::Ca;
use super::api::CLUSTER_SENTRY;

/// A service that knows only the Kubernetes validator.
pub struct Service {
    ca: CaService,
    registry: Registry,
    _informers: JoinSet<()>,
}

impl Service {
    /// Returns when the caches are filled.
    pub async fn start(client: kube::Client) -> Self {
        let (cluster, informers) = ClusterCache::new(client.clone());
        let mut tasks = JoinSet::new();
        tasks.spawn(async move { informers.run(CancellationToken::new()).await.unwrap() });
        cluster.ready().await;
        let mut registry = Registry::default();
        let metrics = Metrics::register(&mut registry);
        let sentry = SpiffeId::parse(CLUSTER_SENTRY).unwrap();
        let kubernetes = KubernetesValidator::new(client, cluster, sentry.clone(), metrics.clone());
        let x509 = X509Bundle::load(Ca::new(&rcgen::PKCS_ED25519).stored(), unix_now()).unwrap();
        let validators = Validators { kubernetes: Some(kubernetes), jwks: None, insecure: false };
        let issuer = Arc::new(Issuer::new(Bundle { x509, jwt: None }, Lifetimes::default()));
        let names = ClusterNames { sentry, cluster_domain: "cluster.local".into() };
        let ca = CaService::new(validators, issuer, Arc::new(ArcSwap::from_pointee(names)), None, metrics);
        Self { ca, registry, _informers: tasks }
    }

    /// A call from `address` that begins now.
    pub async fn sign(
        &self,
        address: IpAddr,
        request: SignCertificateRequest,
    ) -> Result<SignCertificateResponse, Status> {
        let mut request = Request::new(request);
        request.extensions_mut().insert(CallContext::new(address));
        self.ca.sign_certificate(request).await.map(tonic::Response::into_inner)
    }

    /// Value of a series with all its labels.
    pub fn metric(&self, series: &str) -> Option<u64> {
        let text = exposition(&self.registry).unwrap();
        let value = text.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' '));
        value.map(|value| value.parse().unwrap())
    }
}

/// An answer of the API server.
pub fn json_answer(status: StatusCode, body: &Value) -> Response<Body> {
    let body = Body::from(body.to_string().into_bytes());
    Response::builder().status(status).header("content-type", "application/json").body(body).unwrap()
}

pub fn failure(status: StatusCode) -> Response<Body> {
    let (code, message) = (status.as_u16(), "on purpose");
    let body = json!({"kind": "Status", "apiVersion": "v1", "status": "Failure", "code": code, "message": message});
    json_answer(status, &body)
}

/// The answer to `review` if the token belongs to the service account `sa` of the namespace `app`.
pub fn authenticated(mut review: Value) -> Response<Body> {
    review["status"] = json!({"authenticated": true, "user": {"username": "system:serviceaccount:app:sa"}});
    json_answer(StatusCode::CREATED, &review)
}
