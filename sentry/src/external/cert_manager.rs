//! Gets sentry's issuer certificate from cert-manager, through a CertificateRequest that sentry never approves itself.
//!
//! The request has a fixed name, so there is at most one. It stays while it is pending or denied, and is deleted once
//! its certificate is usable or it has failed. Its spec is immutable, so if the key or the settings have changed, the
//! request is deleted and created again.

use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use kube::api::{ApiResource, DeleteParams, DynamicObject, GroupVersionKind, PostParams};
use kube::{Api, Client};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::authority::{Answer, Authority, Request};
use super::config::IssuerRef;
use crate::core::authority::certificate_request::{Progress, progress};
use crate::core::authority::issuer_failure::{Cause, Failure};
use crate::core::bundle::ca_certificate::CaCertificate;
use crate::core::bundle::error::BundlePart;
use crate::crypto::sha256;

/// Name of the CertificateRequest. It must match `resourceNames` in sentry's RBAC rules in the chart.
const NAME: &str = "dapr-sentry-issuer";
/// Annotation with a digest of the key and the settings, which shows whether an existing request is still the right
/// one. Comparing the specs would not work, because each CSR has a different signature, even for the same key.
const DIGEST: &str = "dapr.io/request-digest";
/// How long one attempt waits for a pending request to be approved and signed.
const ISSUANCE_TIMEOUT: Duration = Duration::from_secs(15);
const POLL: Duration = Duration::from_secs(1);

pub struct CertManager {
    requests: Api<DynamicObject>,
    resource: ApiResource,
    issuer: IssuerRef,
}

impl CertManager {
    pub fn new(client: Client, namespace: &str, issuer: IssuerRef) -> Self {
        let resource = ApiResource::from_gvk(&GroupVersionKind::gvk("cert-manager.io", "v1", "CertificateRequest"));
        Self { requests: Api::namespaced_with(client, namespace, &resource), resource, issuer }
    }

    /// Builds the CertificateRequest that should exist for `request`.
    fn wanted(&self, request: &Request) -> DynamicObject {
        let IssuerRef { name, kind, group } = &self.issuer;
        let mut spec = json!({
            "isCA": true,
            "duration": request.lifetime,
            "usages": ["cert sign", "crl sign", "digital signature"],
            "issuerRef": {"name": name, "kind": kind, "group": group},
        });
        let digest = hex::encode(sha256(&[request.key.bits(), spec.to_string().as_bytes()].concat()));
        spec["request"] = json!(BASE64_STANDARD.encode(&request.csr));
        let mut wanted = DynamicObject::new(NAME, &self.resource).data(json!({"spec": spec}));
        wanted.metadata.annotations = Some([(DIGEST.to_owned(), digest)].into());
        wanted
    }

    /// Returns the status of the CertificateRequest. If it is missing or differs from `wanted`, it is created anew, and
    /// the status is `null`.
    async fn status(&self, wanted: &DynamicObject) -> Result<Value, Failure> {
        let digest = |object: &DynamicObject| object.metadata.annotations.as_ref()?.get(DIGEST).cloned();
        match self.requests.get_opt(NAME).await.map_err(failed("get"))? {
            Some(found) if digest(&found) == digest(wanted) => return Ok(found.data["status"].clone()),
            Some(_) => self.delete().await?,
            None => {}
        }
        self.requests.create(&PostParams::default(), wanted).await.map_err(failed("create"))?;
        Ok(Value::Null)
    }

    async fn delete(&self) -> Result<(), Failure> {
        match self.requests.delete(NAME, &DeleteParams::default()).await {
            Err(kube::Error::Api(status)) if status.code == 404 => Ok(()),
            deleted => deleted.map(drop).map_err(failed("delete")),
        }
    }
}

#[tonic::async_trait]
impl Authority for CertManager {
    async fn sign(&self, request: &Request) -> Result<Answer, Failure> {
        let (wanted, began) = (self.wanted(request), Instant::now());
        let failure = |cause, what: &str| Failure::new(cause, format!("CertificateRequest {NAME} {what}"));
        loop {
            let open = match progress(&self.status(&wanted).await?) {
                Progress::Issued(chain) => {
                    // cert-manager does not backdate NotBefore, so peers with slow clocks may not accept the
                    // certificate yet.
                    let issuer = CaCertificate::read_all(chain.as_bytes(), BundlePart::IssuerChain).ok();
                    let valid_from = issuer.and_then(|chain| Some(chain.first()?.not_before)).unwrap_or_default();
                    if valid_from > request.valid_since {
                        return Ok(Answer::TooFresh { chain, by_secs: valid_from - request.valid_since });
                    }
                    self.delete().await?;
                    return Ok(Answer::Chain(chain));
                }
                Progress::Failed(why) => {
                    self.delete().await?;
                    return Err(failure(Cause::Refused, &format!("has failed: {why}")));
                }
                Progress::Denied(why) => {
                    return Err(failure(Cause::Denied, &format!("was denied, and stays until you delete it: {why}")));
                }
                Progress::Unapproved => failure(Cause::Unapproved, "is not approved"),
                Progress::Pending(why) => failure(Cause::Unavailable, &format!("is approved, but not signed: {why}")),
            };
            if began.elapsed() >= ISSUANCE_TIMEOUT {
                return Err(open);
            }
            sleep(POLL).await;
        }
    }
}

fn failed(verb: &'static str) -> impl FnOnce(kube::Error) -> Failure {
    move |error| {
        let (cause, why) = match error {
            kube::Error::Api(status) if status.code == 404 => (Cause::Unavailable, "is cert-manager installed?".into()),
            kube::Error::Api(status) if matches!(status.code, 400 | 403 | 422) => (Cause::Refused, status.message),
            other => (Cause::Unavailable, runtime::error_chain(&other)),
        };
        Failure::new(cause, format!("cannot {verb} CertificateRequest {NAME}: {why}"))
    }
}
