//! Keeps the CA bundle and the URL paths in the operator's ValidatingWebhookConfiguration up to date.
//!
//! The chart sets neither. The leader writes them, with a random token in the paths, and every replica reads the token
//! from there to authenticate the API server's requests. Until a replica has a token, it answers no requests for the
//! validating webhooks. So they stay off if the configuration does not exist, or the operator may not read it.

use std::time::Duration;

use identity::{AnchorsRx, Namespace, covers};
use informer::ReadCache;
use k8s_openapi::ByteString;
use k8s_openapi::api::admissionregistration::v1::{ValidatingWebhookConfiguration, WebhookClientConfig};
use kube::api::{ApiResource, Patch, PatchParams};
use kube::{Api, Client};
use runtime::{BoxError, CancellationToken};
use serde_json::json;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::advice::Topic;

const NAME: &str = "dapr-operator";
/// Delay before the next check while the configuration lacks the current CA bundle or the paths.
const SOON: Duration = Duration::from_secs(2);
/// Delay before the next check while the configuration is up to date, or after a failed check.
const LATER: Duration = Duration::from_secs(15);
const CHECK_TIMEOUT: Duration = Duration::from_secs(10);

pub struct Registration {
    pub client: Client,
    /// Namespace of this control plane.
    pub namespace: Namespace,
    pub anchors: AnchorsRx,
    pub leading: watch::Receiver<bool>,
    /// Publishes the token in the paths to the webhook server.
    pub token: watch::Sender<Option<String>>,
}

impl Registration {
    pub async fn run(self, stop: CancellationToken) -> Result<(), BoxError> {
        let checks = async {
            let resource = ApiResource::erase::<ValidatingWebhookConfiguration>(&());
            let cache = ReadCache::start(&self.client, &[resource], None, NAME);
            let mut is_logged = false;
            loop {
                let checked = timeout(CHECK_TIMEOUT, self.check(&cache)).await;
                let error = checked.as_ref().ok().and_then(|checked| checked.as_ref().err());
                let is_absent = matches!(error, Some(kube::Error::Api(status)) if matches!(status.code, 403 | 404));
                if let Some(error) = error.filter(|_| !is_absent && !is_logged) {
                    // Only the status code is logged, because the error's text may quote the path with the token.
                    let code = if let kube::Error::Api(status) = error { Some(status.code) } else { None };
                    tracing::warn!(code, name = NAME, "validating webhook configuration cannot be updated, retrying");
                }
                is_logged = error.is_some();
                sleep(if matches!(checked, Ok(Ok(false))) { SOON } else { LATER }).await;
            }
        };
        stop.run_until_cancelled(checks).await;
        Ok(())
    }

    /// Reads the configuration, and publishes its token. The leader also patches it if it is out of date. Returns
    /// whether it was already up to date, or does not exist.
    async fn check(&self, cache: &ReadCache<Option<ValidatingWebhookConfiguration>>) -> kube::Result<bool> {
        let api = Api::<ValidatingWebhookConfiguration>::all(self.client.clone());
        let Some(found) = cache.get(api.get_opt(NAME)).await? else { return Ok(true) };
        let own = |topic: Topic| {
            let hook = found.webhooks.iter().flatten().find(|hook| hook.name == webhook(topic))?;
            let service = hook.client_config.service.as_ref()?;
            (service.namespace == self.namespace.as_str()).then_some((topic, &hook.client_config))
        };
        let hooks: Vec<_> = Topic::ALL.into_iter().filter_map(own).collect();
        let stored = hooks.iter().find_map(|(_, config)| Some(Topic::of(path(config))?.1.to_owned()));
        self.token.send_replace(stored.clone());
        let Some(anchors) = self.anchors.borrow().clone() else {
            return Ok(false);
        };
        let token = stored.unwrap_or_else(|| format!("{:032x}", rand::random::<u128>()));
        let is_complete = hooks.iter().all(|(topic, config)| {
            let has_anchors = config.ca_bundle.as_ref().is_some_and(|bundle| covers(&bundle.0, anchors.pem()));
            has_anchors && Topic::of(path(config)) == Some((*topic, &token))
        });
        if !is_complete && *self.leading.borrow() {
            let bundle = ByteString(anchors.pem().to_vec());
            let hooks = hooks.iter().map(|(topic, _)| {
                let service = json!({ "path": format!("/{}/{token}", topic.name()) });
                json!({ "name": webhook(*topic), "clientConfig": { "caBundle": bundle, "service": service } })
            });
            let metadata = json!({ "resourceVersion": found.metadata.resource_version });
            let patch = json!({ "metadata": metadata, "webhooks": hooks.collect::<Vec<_>>() });
            let patched = api.patch(NAME, &PatchParams::default(), &Patch::Strategic(patch)).await;
            cache.invalidate();
            patched?;
            self.token.send_replace(Some(token));
        }
        Ok(is_complete)
    }
}

fn webhook(topic: Topic) -> String {
    format!("{}.operator.dapr.io", topic.name())
}

fn path(config: &WebhookClientConfig) -> &str {
    config.service.as_ref().and_then(|service| service.path.as_deref()).unwrap_or_default()
}
