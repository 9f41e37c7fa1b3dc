//! Keeps the namespace and the CA bundle of the conversion webhook in the Subscription CRD up to date.
//!
//! `helm upgrade` and other tools overwrite the CRD, and until it is repaired, Subscriptions cannot be converted
//! between their API versions. So it is checked whenever the trust anchors change, and normally every 1.5 s. A check
//! needs a request only if a watch has reported a change or cannot be opened.
//! [`crate::core::conversion::crd_claim`] decides whether to write. A CRD that is missing or cannot be changed is
//! reported once, and checked again with backoff. It does not keep the operator from becoming ready.

use std::sync::Arc;
use std::time::Duration;

use identity::{AnchorsRx, Namespace, TrustAnchors, covers};
use informer::ReadCache;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::ObjectReference;
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::Client;
use kube::api::{ApiResource, GetParams, Patch, PatchParams, Request};
use runtime::events::{Report, Severity};
use runtime::health::Target;
use runtime::{Backoff, BoxError, CancellationToken};
use serde::Deserialize;
use serde_json::json;
use tokio::time::{Instant, sleep, timeout};

use super::metrics::WebhookMetrics;
use crate::core::conversion::crd_claim::{Bundle, Claim, Found, State, Verdict};

const CRD: &str = "subscriptions.dapr.io";
const CRDS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
/// Interval between checks, unless [`BACKOFF`] applies. After an overwrite, conversions may fail for this long.
const CHECK_EVERY: Duration = Duration::from_millis(1500);
/// Backoff between checks while the CRD is missing, has no webhook, or cannot be read or changed.
const BACKOFF: Backoff = Backoff { first: Duration::from_secs(2), longest: Duration::from_mins(1) };
/// Timeout of one call to the API server.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// If the API server keeps failing, the operator stops waiting for a successful check after this time, and can become
/// ready.
const READY_ANYWAY: Duration = Duration::from_secs(15);

/// A conflict with another control plane that also claims the conversion webhook. This operator has left the CRD to it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Contest {
    pub crd: &'static str,
    /// Namespace of this control plane.
    pub ours: Namespace,
    /// Namespace of the other control plane.
    pub theirs: String,
}

impl Contest {
    pub fn event(&self) -> Report {
        let Self { crd, ours, theirs } = self;
        Report {
            about: ObjectReference {
                api_version: Some("apiextensions.k8s.io/v1".to_owned()),
                kind: Some("CustomResourceDefinition".to_owned()),
                name: Some((*crd).to_owned()),
                ..ObjectReference::default()
            },
            severity: Severity::Warning,
            reason: "ContestedConversion",
            note: format!(
                "the control planes of namespaces {ours} and {theirs} both convert {crd}; {ours} leaves the \
                 conversion to {theirs}. Uninstall one control plane"
            ),
        }
    }
}

type OnContest = Box<dyn Fn(&Contest) + Send + Sync>;

pub struct Patcher {
    client: Client,
    crd: ReadCache<Crd>,
    namespace: Namespace,
    anchors: AnchorsRx,
    metrics: WebhookMetrics,
    claim: Claim,
    on_contest: OnContest,
}

/// The part of the CRD that is checked. All fields are optional, so that an unexpected CRD can be decoded and reported.
#[derive(Clone, Deserialize)]
struct Crd {
    #[serde(default)]
    spec: Spec,
}

#[derive(Clone, Default, Deserialize)]
struct Spec {
    conversion: Option<Conversion>,
}

#[derive(Clone, Deserialize)]
struct Conversion {
    webhook: Option<Webhook>,
}

#[derive(Clone, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Webhook {
    client_config: Option<ClientConfig>,
}

#[derive(Clone, Deserialize)]
#[serde(rename_all = "camelCase")]
struct ClientConfig {
    service: Option<Service>,
    ca_bundle: Option<ByteString>,
}

#[derive(Clone, Deserialize)]
struct Service {
    #[serde(default)]
    namespace: String,
}

/// Result of a check.
struct CheckResult {
    state: State,
    /// For the log: the namespace in the CRD, or an error.
    detail: String,
}

impl Patcher {
    pub fn new(client: Client, namespace: Namespace, anchors: AnchorsRx, metrics: WebhookMetrics) -> Self {
        let claim = Claim::new(namespace.as_str());
        let crd = ReadCache::start(&client, &[ApiResource::erase::<CustomResourceDefinition>(&())], None, CRD);
        Self { client, crd, namespace, anchors, metrics, claim, on_contest: Box::new(|_| {}) }
    }

    /// `report` is called whenever the CRD is left to another control plane.
    #[must_use]
    pub fn on_contest(mut self, report: impl Fn(&Contest) + Send + Sync + 'static) -> Self {
        self.on_contest = Box::new(report);
        self
    }

    /// Checks and repairs the CRD until `stop`. The health `target` becomes ready after the first check with a definite
    /// result, or after 15 s of failed checks.
    pub async fn run(mut self, target: Target, stop: CancellationToken) -> Result<(), BoxError> {
        stop.clone().run_until_cancelled_owned(self.keep_up_to_date(&target)).await;
        Ok(())
    }

    async fn keep_up_to_date(&mut self, target: &Target) {
        let (mut last_state, mut failures) = (None, 0);
        let mut anchors_changed = false;
        let mut start = None;
        while let Some(anchors) = self.known_anchors().await {
            let start = *start.get_or_insert_with(Instant::now);
            let checked = self.check(&anchors, anchors_changed).await;
            self.metrics.set_crd_state(checked.state);
            if last_state.replace(checked.state) != Some(checked.state) {
                self.report(&checked);
                failures = 0;
            }
            if checked.state != State::Unknown || start.elapsed() >= READY_ANYWAY {
                target.ready();
            }
            let wait = match checked.state {
                State::InPlace | State::Undone | State::Contested => CHECK_EVERY,
                State::Missing | State::NoWebhook | State::Forbidden | State::Unknown => {
                    failures += 1;
                    BACKOFF.after(failures)
                }
            };
            // `anchors_changed` stays set until the new CA bundle is written, or the CRD is left to another control
            // plane.
            let is_settled = matches!(checked.state, State::InPlace | State::Contested);
            anchors_changed = tokio::select! {
                biased;
                Ok(()) = self.anchors.changed() => true,
                () = sleep(wait) => anchors_changed && !is_settled,
            };
        }
        // The identity task has ended, which ends the process.
        std::future::pending::<()>().await;
    }

    /// Returns the current trust anchors, and waits if there are none yet. Returns `None` if their source has ended.
    async fn known_anchors(&mut self) -> Option<Arc<TrustAnchors>> {
        let anchors = self.anchors.wait_for(Option::is_some).await.ok()?;
        anchors.clone()
    }

    fn report(&self, checked: &CheckResult) {
        let CheckResult { state, detail } = checked;
        match state {
            State::InPlace => tracing::info!(crd = CRD, "conversion webhook is up to date"),
            State::Undone => tracing::warn!(
                crd = CRD,
                detail,
                "another writer keeps reverting the conversion webhook in the CRD, repairing it with backoff"
            ),
            State::Contested => {
                tracing::error!(
                    crd = CRD,
                    namespace = %self.namespace,
                    theirs = detail,
                    "another control plane uses the CRD, leaving it to that one; uninstall one of the two"
                );
                let contest = Contest { crd: CRD, ours: self.namespace.clone(), theirs: detail.clone() };
                (self.on_contest)(&contest);
            }
            State::Missing => tracing::warn!(
                crd = CRD,
                "CRD not found: there are no Subscriptions until it is installed; everything else is served"
            ),
            State::NoWebhook => tracing::warn!(
                crd = CRD,
                "CRD has no conversion webhook: Subscriptions of the other version cannot be read; apply the CRD of \
                 this release"
            ),
            State::Forbidden => tracing::warn!(
                crd = CRD,
                detail,
                "permission to read or patch the CRD is missing: set namespace and CA bundle of its webhook by hand"
            ),
            State::Unknown => {
                tracing::warn!(
                    crd = CRD,
                    error = detail,
                    "conversion webhook in the CRD could not be checked, retrying"
                );
            }
        }
    }

    async fn check(&mut self, anchors: &TrustAnchors, anchors_changed: bool) -> CheckResult {
        let crd = match self.crd.get(self.get()).await {
            Ok(crd) => crd,
            Err(failed) => return failed,
        };
        let webhook = crd.spec.conversion.and_then(|conversion| conversion.webhook);
        let config = webhook.and_then(|webhook| webhook.client_config);
        let Some(ClientConfig { service: Some(service), ca_bundle }) = config else {
            return CheckResult { state: State::NoWebhook, detail: String::new() };
        };
        let bundle = ca_bundle.map(|bundle| bundle.0).unwrap_or_default();
        let bundle = match (*anchors.pem() == bundle, covers(&bundle, anchors.pem())) {
            (true, _) => Bundle::Same,
            (false, true) => Bundle::More,
            (false, false) if bundle.is_empty() => Bundle::Absent,
            (false, false) => Bundle::Less,
        };
        let found = Found { namespace: &service.namespace, bundle };
        let state = match self.claim.judge(Instant::now().into_std(), &found, anchors_changed) {
            Verdict::Keep => State::InPlace,
            Verdict::Pause => State::Undone,
            Verdict::Yield => State::Contested,
            Verdict::Write => match self.write(anchors).await {
                Ok(()) => State::InPlace,
                Err(failed) => return failed,
            },
        };
        CheckResult { state, detail: service.namespace }
    }

    async fn get(&self) -> Result<Crd, CheckResult> {
        let request = Request::new(CRDS).get(CRD, &GetParams::default()).map_err(kube::Error::BuildRequest);
        self.call(request.map_err(|error| failed(&error))?).await
    }

    async fn write(&mut self, anchors: &TrustAnchors) -> Result<(), CheckResult> {
        let path = "/spec/conversion/webhook/clientConfig";
        // `add` also replaces an existing value.
        let patch = json!([
            { "op": "add", "path": format!("{path}/service/namespace"), "value": self.namespace.as_str() },
            { "op": "add", "path": format!("{path}/caBundle"), "value": ByteString(anchors.pem().to_vec()) },
        ]);
        let patch = serde_json::from_value(patch).expect("these are two operations of RFC 6902");
        let request = Request::new(CRDS).patch(CRD, &PatchParams::default(), &Patch::Json::<()>(patch));
        let request = request.map_err(kube::Error::BuildRequest).map_err(|error| failed(&error))?;
        let patched = self.call(request).await;
        self.crd.invalidate();
        patched?;
        self.metrics.crd_writes.inc();
        self.claim.written();
        tracing::info!(crd = CRD, "Successfully patched webhook in CRD");
        Ok(())
    }

    async fn call(&self, request: http::Request<Vec<u8>>) -> Result<Crd, CheckResult> {
        let answer = timeout(REQUEST_TIMEOUT, self.client.request::<Crd>(request)).await;
        let unanswered =
            |_elapsed| CheckResult { state: State::Unknown, detail: format!("no answer within {REQUEST_TIMEOUT:?}") };
        answer.map_err(unanswered)?.map_err(|error| failed(&error))
    }
}

fn failed(error: &kube::Error) -> CheckResult {
    let state = match error {
        kube::Error::Api(status) if status.code == 404 => State::Missing,
        kube::Error::Api(status) if matches!(status.code, 401 | 403) => State::Forbidden,
        _ => State::Unknown,
    };
    CheckResult { state, detail: error.to_string() }
}
