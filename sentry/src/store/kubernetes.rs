//! The trust bundle in the Secret `dapr-trust-bundle`, and its public part in the ConfigMap with the same name. Both
//! must exist; sentry never creates or deletes them. Other keys are kept.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use informer::ReadCache;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::{ConfigMap, Pod, Secret};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ManagedFieldsEntry, ObjectMeta};
use kube::api::{ApiResource, ListParams, PostParams};
use kube::{Api, Client, ResourceExt as _};
use tokio::time::timeout;

use super::error::StoreError;
use super::items::{
    EXTERNAL, FORMER_ROOTS, ItemNames, NEXT_CHAIN, NEXT_KEY, REMOVED_ROOTS, REQUESTED_KEY, ROTATION_STATE,
};
use super::read::{Objects, Read, Revision};
use crate::core::bundle::snapshot::{PublicCopy, Snapshot, StoredRotation};

/// Time limit of one request.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
/// Name of the Secret and of the ConfigMap.
pub const TRUST_BUNDLE: &str = "dapr-trust-bundle";
/// Annotation of the Secret that asks for a new CA. Without it, a running replica restores the old CA if the Secret's
/// anchors, issuer chain and issuer key are emptied.
const RESET: &str = "dapr.io/ca-reset";

/// Annotation of the Secret with the user's command for a root rotation.
const ROTATION: &str = "dapr.io/ca-rotation";
/// Annotation that the chart sets on the Secret if the CA is in the Helm values. `managedFields` alone may not show
/// that, because Helm does not become the owner of a field whose value it did not change.
const IN_VALUES: &str = "dapr.io/ca-in-values";
/// Annotation of the ConfigMap: when pods that trust only the old root of a rotation stop working.
const OLD_ROOT_END: &str = "dapr.io/old-root-end";
/// Annotation of the ConfigMap: the key digests of the roots that the user has retired.
const RETIRED_ROOTS: &str = "dapr.io/retired-roots";

const FIELD_MANAGER: &str = "dapr-sentry";
/// The field managers that count as a sentry: this project's, upstream's, and that of a client without a name.
const SENTRIES: [&str; 3] = [FIELD_MANAGER, "sentry", "unknown"];

#[derive(Clone)]
pub struct KubeStore {
    secrets: Api<Secret>,
    config_maps: Api<ConfigMap>,
    pods: Api<Pod>,
    /// One cache for both objects, because the ConfigMap must not be repaired from an older version of the Secret.
    cache: Arc<ReadCache<(Secret, ConfigMap)>>,
    names: ItemNames,
}

impl std::fmt::Debug for KubeStore {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("KubeStore").field("names", &self.names).finish_non_exhaustive()
    }
}

impl KubeStore {
    /// Creates a store in `namespace`, and starts to watch its objects. `names` are the data keys in the Secret and the
    /// ConfigMap.
    pub fn new(client: &Client, namespace: &str, names: ItemNames) -> Self {
        let resources = [ApiResource::erase::<Secret>(&()), ApiResource::erase::<ConfigMap>(&())];
        Self {
            cache: ReadCache::start(client, &resources, Some(namespace), TRUST_BUNDLE).into(),
            secrets: Api::namespaced(client.clone(), namespace),
            config_maps: Api::namespaced(client.clone(), namespace),
            pods: Api::namespaced(client.clone(), namespace),
            names,
        }
    }

    /// Makes the next read ask the API server for both objects.
    pub(super) fn invalidate(&self) {
        self.cache.invalidate();
    }

    async fn get_both(&self) -> Result<(Secret, ConfigMap), StoreError> {
        let secret =
            with_time_limit(self.secrets.get(TRUST_BUNDLE)).await.map_err(|error| failed("get", "secret", error))?;
        let config_map = with_time_limit(self.config_maps.get(TRUST_BUNDLE));
        Ok((secret, config_map.await.map_err(|error| failed("get", "configmap", error))?))
    }

    pub(super) async fn read(&self) -> Result<Read, StoreError> {
        let (secret, config_map) = self.cache.get(self.get_both()).await?;
        let data = secret.data.as_ref();
        let value = |name: &str| data.and_then(|data| data.get(name)).map_or_else(Vec::new, |value| value.0.clone());
        let annotations = secret.metadata.annotations.as_ref();
        let annotation = |name: &str| annotations.and_then(|annotations| annotations.get(name));
        let public = |name: &str| {
            let value = config_map.data.as_ref().and_then(|data| data.get(name));
            value.map_or_else(Vec::new, |value| value.clone().into_bytes())
        };
        let snapshot = Snapshot {
            anchors: value(&self.names.anchors),
            chain: value(&self.names.chain),
            key: value(&self.names.key),
            jwt_key: value(&self.names.jwt_key),
            jwks: value(&self.names.jwks),
            has_blank_jwks: data.and_then(|data| data.get(&self.names.jwks)).is_some_and(|jwks| jwks.0.is_empty()),
            reset: annotation(RESET).is_some_and(|value| value == "true"),
            managed_by_others: annotation(IN_VALUES).is_some()
                || managed_by_others(&secret.metadata, &self.names.anchors),
            rotation: StoredRotation {
                state: value(ROTATION_STATE),
                next_chain: value(NEXT_CHAIN),
                next_key: value(NEXT_KEY),
                former_roots: value(FORMER_ROOTS),
                removed_roots: value(REMOVED_ROOTS),
                external: value(EXTERNAL),
                requested_key: value(REQUESTED_KEY),
                command: annotation(ROTATION).cloned(),
            },
            copy: Some(PublicCopy {
                anchors: public(&self.names.anchors),
                jwks: public(&self.names.jwks),
                old_root_end: config_map.annotations().get(OLD_ROOT_END).cloned(),
                retired_roots: config_map.annotations().get(RETIRED_ROOTS).cloned(),
            }),
        };
        let revision = Revision::Kubernetes(Box::new(Objects { secret, config_map }));
        Ok(Read { snapshot, revision })
    }

    /// Whether another replica may have a trust bundle: true if a sentry pod is ready, or if the pods cannot be listed.
    /// The calling replica does not count itself, because it is not ready yet.
    pub(super) async fn another_replica_may_run(&self) -> bool {
        let sentries = ListParams::default().labels("app=dapr-sentry").limit(50);
        match with_time_limit(self.pods.list(&sentries)).await {
            Ok(pods) => pods.iter().any(literals::pod::is_ready),
            Err(error) => {
                tracing::warn!(%error, "sentry pods cannot be listed, assuming that one has a trust bundle");
                true
            }
        }
    }

    pub(super) async fn write(&self, next: &Snapshot, objects: Objects) -> Result<(), StoreError> {
        let mut secret = objects.secret;
        // Remove the annotation of a reset or a command in the same write that carries it out.
        if let Some(annotations) = &mut secret.metadata.annotations {
            if !next.reset {
                annotations.remove(RESET);
            }
            if next.rotation.command.is_none() {
                annotations.remove(ROTATION);
            }
        }
        let data = secret.data.get_or_insert_default();
        for (name, value) in self.names.each(next) {
            if !value.is_empty() {
                data.insert(name.to_owned(), ByteString(value.clone()));
            }
        }
        let rotation = &next.rotation;
        for (name, value) in [
            (ROTATION_STATE, &rotation.state),
            (NEXT_CHAIN, &rotation.next_chain),
            (NEXT_KEY, &rotation.next_key),
            (FORMER_ROOTS, &rotation.former_roots),
            (REMOVED_ROOTS, &rotation.removed_roots),
            (EXTERNAL, &rotation.external),
            (REQUESTED_KEY, &rotation.requested_key),
        ] {
            if value.is_empty() {
                data.remove(name);
            } else {
                data.insert(name.to_owned(), ByteString(value.clone()));
            }
        }
        // The request contains the resource version, so it fails if the Secret has changed.
        let written = with_time_limit(self.secrets.replace(TRUST_BUNDLE, &as_field_manager(), &secret)).await;
        self.invalidate();
        written.map(drop).map_err(|error| failed("update", "secret", error))
    }

    pub(super) async fn write_copy(&self, copy: &PublicCopy, objects: Objects) -> Result<(), StoreError> {
        let mut config_map = objects.config_map;
        for (name, value) in [(OLD_ROOT_END, &copy.old_root_end), (RETIRED_ROOTS, &copy.retired_roots)] {
            config_map.annotations_mut().remove(name);
            config_map.annotations_mut().extend(value.clone().map(|value| (name.to_owned(), value)));
        }
        let data = config_map.data.get_or_insert_default();
        for (name, value) in [(&self.names.anchors, &copy.anchors), (&self.names.jwks, &copy.jwks)] {
            if value.is_empty() {
                data.remove(name);
            } else {
                data.insert(name.clone(), String::from_utf8_lossy(value).into_owned());
            }
        }
        let written = with_time_limit(self.config_maps.replace(TRUST_BUNDLE, &as_field_manager(), &config_map)).await;
        self.invalidate();
        written.map(drop).map_err(|error| failed("update", "configmap", error))
    }
}

async fn with_time_limit<T>(request: impl Future<Output = kube::Result<T>>) -> kube::Result<T> {
    let silent = || kube::Error::Service(format!("no answer within {} s", ANSWER_TIMEOUT.as_secs()).into());
    timeout(ANSWER_TIMEOUT, request).await.unwrap_or_else(|_elapsed| Err(silent()))
}

fn as_field_manager() -> PostParams {
    PostParams { field_manager: Some(FIELD_MANAGER.into()), ..PostParams::default() }
}

/// Whether a field manager other than sentry owns the data key `key`. If that is Helm, it would write its value back at
/// the next upgrade.
fn managed_by_others(metadata: &ObjectMeta, key: &str) -> bool {
    let field = format!("f:{key}");
    let owns = |entry: &&ManagedFieldsEntry| {
        entry
            .fields_v1
            .as_ref()
            .is_some_and(|fields| fields.0.get("f:data").is_some_and(|data| data.get(&field).is_some()))
    };
    let mut owners = metadata.managed_fields.iter().flatten().filter(owns);
    owners.any(|entry| !entry.manager.as_deref().is_some_and(|manager| SENTRIES.contains(&manager)))
}

fn failed(verb: &'static str, kind: &str, error: kube::Error) -> StoreError {
    let object = format!("{kind} {TRUST_BUNDLE}");
    match &error {
        kube::Error::Api(status) if status.code == 404 => StoreError::Missing { object },
        kube::Error::Api(status) if status.code == 409 => StoreError::Conflict { object },
        _ => StoreError::Api { verb, object, source: Box::new(error) },
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use testkit::api_server::{ApiServer, Fault};

    use super::*;

    /// A load balancer can forget a connection without closing it.
    #[tokio::test(start_paused = true)]
    async fn an_api_server_that_never_answers_is_given_up() {
        let silent = ApiServer::new().faulty_client(|_| Some(Fault::Silence));
        let [anchors, chain, key, jwt_key, jwks] = ["anchors", "chain", "key", "jwt key", "jwks"].map(str::to_owned);
        let names = ItemNames { anchors, chain, key, jwt_key, jwks };
        let store = KubeStore::new(&silent, "dapr-system", names);
        let read = timeout(2 * ANSWER_TIMEOUT, store.read()).await.unwrap();
        assert!(matches!(read, Err(StoreError::Api { verb: "get", .. })), "{read:?}");
        let may_run = timeout(2 * ANSWER_TIMEOUT, store.another_replica_may_run()).await.unwrap();
        assert!(may_run, "silence does not mean that there is none");
    }

    #[test]
    fn values_of_helm_or_a_user_are_distinguished_from_those_of_sentry() {
        let written = |managers: &[&str], key: &str| {
            let entries: Vec<_> = managers
                .iter()
                .map(|manager| json!({"manager": manager, "fieldsV1": {"f:data": {".": {}, "f:ca.crt": {}}, "f:metadata": {}}}))
                .collect();
            managed_by_others(&serde_json::from_value(json!({"managedFields": entries})).unwrap(), key)
        };
        assert!(written(&["helm"], "ca.crt") && written(&["sentry", "kubectl-edit"], "ca.crt"));
        assert!(!written(&["sentry", "dapr-sentry", "unknown"], "ca.crt"));
        assert!(!written(&["helm"], "root.pem"), "Helm created the object without values");
        assert!(!managed_by_others(&ObjectMeta::default(), "ca.crt"));
    }
}
