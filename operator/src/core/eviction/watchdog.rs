//! Decides which pods the watchdog evicts. The watchdog looks for pods that ask for a Dapr sidecar and have none.
//!
//! A pod is evicted only if its replacement would get a sidecar: `dapr.io/enabled` is `true` (in any letter case), its
//! app id is valid, the injector's webhook selects it, and its controller is of a kind that the injector serves in
//! every cluster. If replacements keep coming without a sidecar nevertheless, the [gate](crate::eviction), which
//! checks every eviction by the operator, stops evicting that controller's pods.

use std::collections::BTreeMap;
use std::time::Duration;

use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use literals::pod::controller_of;
use rules::sidecar::pod::CONTROLLERS;

use super::label_selector;
use crate::core::service;

/// Label that the injector sets on each pod to which it adds a sidecar.
pub const INJECTED: &str = "dapr.io/sidecar-injected";
/// Label that the watchdog sets on pods with a sidecar but without [`INJECTED`].
pub const PATCHED: &str = "dapr.io/watchdog-patched";
/// Label selector for the pods that have neither [`INJECTED`] nor [`PATCHED`].
pub const CANDIDATES: &str = "!dapr.io/sidecar-injected,!dapr.io/watchdog-patched";
/// Label selector for the injector's Deployment.
pub const INJECTOR: &str = "app=dapr-sidecar-injector";
/// Name of the injector's MutatingWebhookConfiguration.
pub const WEBHOOK: &str = "dapr-sidecar-injector";

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    Leave,
    /// The pod has a sidecar but neither label. It gets [`PATCHED`], so that later passes skip it.
    Label,
    Evict,
    /// The pod lacks its sidecar, but is not evicted, because its replacement might get none either.
    Futile {
        why: String,
    },
}

/// Whether the watchdog may label pods, as set by `--watchdog-can-patch-pod-labels`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Labelling {
    On,
    Off,
}

/// Whether a pod asks for a sidecar, and neither the injector nor the watchdog labelled it.
pub fn is_uninjected(annotations: &BTreeMap<String, String>, labels: &BTreeMap<String, String>) -> bool {
    let is_labelled = [INJECTED, PATCHED].iter().any(|label| labels.contains_key(*label));
    !is_labelled && annotations.get("dapr.io/enabled").is_some_and(|value| value.eq_ignore_ascii_case("true"))
}

pub fn judge(pod: &Pod, labelling: Labelling) -> Verdict {
    let none = BTreeMap::new();
    let annotations = pod.metadata.annotations.as_ref().unwrap_or(&none);
    if !is_uninjected(annotations, labels_of(pod).unwrap_or(&none)) {
        return Verdict::Leave;
    }
    if has_sidecar(pod) {
        return match labelling {
            Labelling::On => Verdict::Label,
            Labelling::Off => Verdict::Leave,
        };
    }
    let phase = pod.status.as_ref().and_then(|status| status.phase.as_deref());
    let is_over = matches!(phase, Some("Succeeded" | "Failed"));
    let Some(owner) = controller_of(&pod.metadata) else { return Verdict::Leave };
    if pod.metadata.deletion_timestamp.is_some() || is_over {
        return Verdict::Leave;
    }
    if !CONTROLLERS.iter().any(|(version, kind, _)| *version == owner.api_version && *kind == owner.kind) {
        let why = format!("the injector may not be allowed to add sidecars to pods of a {}", owner.kind);
        return Verdict::Futile { why };
    }
    // The pod's name is the default app id, but only a StatefulSet's pods already have their name when the injector
    // sees them.
    let name = pod.metadata.name.as_deref().filter(|_| owner.kind == "StatefulSet");
    let app_id = annotations.get("dapr.io/app-id").map(String::as_str);
    let app_id = app_id.filter(|id| !id.is_empty()).or(name).unwrap_or_default();
    // The app id also becomes the value of a label, which cannot end in `-`.
    if app_id.is_empty() || app_id.ends_with('-') || !service::is_app_id(app_id) {
        let why = format!("the injector refuses its app id {app_id:?} (annotation dapr.io/app-id)");
        return Verdict::Futile { why };
    }
    Verdict::Evict
}

fn labels_of(pod: &Pod) -> Option<&BTreeMap<String, String>> {
    pod.metadata.labels.as_ref()
}

pub fn has_sidecar(pod: &Pod) -> bool {
    let Some(spec) = &pod.spec else {
        return false;
    };
    let native = spec.init_containers.iter().flatten();
    spec.containers.iter().chain(native).any(|container| container.name == "daprd")
}

/// Whether the first of `deployments` has a ready replica. The others are ignored.
pub fn is_injector_ready(deployments: &[Deployment]) -> bool {
    deployments
        .first()
        .and_then(|deployment| deployment.status.as_ref()?.ready_replicas)
        .is_some_and(|ready| ready >= 1)
}

/// The selectors of the injector's webhook.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct WebhookSelectors {
    /// The `namespaceSelector`, which applies to the labels of the pod's namespace.
    pub namespaces: LabelSelector,
    /// The `objectSelector`, which applies to the labels of the pod.
    pub objects: LabelSelector,
}

impl WebhookSelectors {
    pub fn depends_on_namespace(&self) -> bool {
        self.namespaces != LabelSelector::default()
    }

    /// Whether the webhook would be called for this pod. `namespace` holds the labels of the pod's namespace.
    pub fn covers(&self, pod: &Pod, namespace: &BTreeMap<String, String>) -> bool {
        let none = BTreeMap::new();
        label_selector::matches(namespace, &self.namespaces)
            && label_selector::matches(labels_of(pod).unwrap_or(&none), &self.objects)
    }
}

/// A pod that the watchdog may have to evict or label.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Candidate {
    pub namespace: String,
    pub name: String,
    pub uid: String,
    /// When the pod was created, as Unix time in seconds.
    pub created: i64,
}

/// Sorts the candidates for eviction: round robin over the namespaces, and youngest first within each. So a replacement
/// that also lacks its sidecar is evicted before further old pods are.
pub fn interleaved(mut candidates: Vec<Candidate>) -> Vec<Candidate> {
    candidates.sort_by(|a, b| (&a.namespace, b.created, &a.name).cmp(&(&b.namespace, a.created, &b.name)));
    let mut counts = BTreeMap::<String, usize>::new();
    let mut interleaved: Vec<(usize, Candidate)> = candidates
        .into_iter()
        .map(|candidate| {
            let position = counts.entry(candidate.namespace.clone()).or_default();
            *position += 1;
            (*position, candidate)
        })
        .collect();
    interleaved.sort_by_key(|(position, _)| *position);
    interleaved.into_iter().map(|(_, candidate)| candidate).collect()
}

/// The minimum time between two evictions at a rate of `per_minute`. `None`, which means no limit, if the rate is 0 or
/// less.
pub fn pace(per_minute: i32) -> Option<Duration> {
    let per_minute = u32::try_from(per_minute).ok().filter(|limit| *limit > 0)?;
    Some(Duration::from_mins(1) / per_minute)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn pod(change: impl FnOnce(&mut Value)) -> Pod {
        let mut pod = json!({
            "metadata": { "name": "p", "annotations": { "dapr.io/enabled": "true", "dapr.io/app-id": "p" },
                "ownerReferences": [
                    { "apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "r", "uid": "u", "controller": true }] },
            "spec": { "containers": [{ "name": "app" }] },
        });
        change(&mut pod);
        serde_json::from_value(pod).unwrap()
    }

    fn owned_by(api_version: &str, kind: &str) -> impl FnOnce(&mut Value) {
        let (api_version, kind) = (api_version.to_owned(), kind.to_owned());
        move |pod| {
            pod["metadata"]["ownerReferences"][0]["apiVersion"] = json!(api_version);
            pod["metadata"]["ownerReferences"][0]["kind"] = json!(kind);
        }
    }

    #[test]
    fn only_enabled_pods_without_sidecar_and_without_either_label_are_evicted() {
        assert_eq!(judge(&pod(|_| {}), Labelling::Off), Verdict::Evict);
        let leave: [fn(&mut Value); 4] = [
            |pod| pod["metadata"]["annotations"]["dapr.io/enabled"] = json!("no"),
            |pod| pod["metadata"]["annotations"] = json!({}),
            |pod| pod["metadata"]["labels"] = json!({ "dapr.io/sidecar-injected": "" }),
            |pod| pod["metadata"]["labels"] = json!({ "dapr.io/watchdog-patched": "true" }),
        ];
        for change in leave {
            assert_eq!(judge(&pod(change), Labelling::On), Verdict::Leave);
        }
    }

    #[test]
    fn a_pod_that_the_injector_does_not_take_for_enabled_is_left() {
        for (value, verdict) in [("True", Verdict::Evict), ("yes", Verdict::Leave), (" true", Verdict::Leave)] {
            let pod = pod(|pod| pod["metadata"]["annotations"]["dapr.io/enabled"] = json!(value));
            assert_eq!(judge(&pod, Labelling::Off), verdict, "{value}");
        }
    }

    #[test]
    fn pods_that_would_not_come_back_or_are_over_are_left() {
        let leave: [fn(&mut Value); 5] = [
            |pod| pod["metadata"]["ownerReferences"] = json!([]),
            |pod| pod["metadata"]["ownerReferences"][0]["controller"] = json!(false),
            |pod| pod["metadata"]["deletionTimestamp"] = json!("2024-01-01T00:00:00Z"),
            |pod| pod["status"] = json!({ "phase": "Succeeded" }),
            |pod| pod["status"] = json!({ "phase": "Failed" }),
        ];
        for change in leave {
            assert_eq!(judge(&pod(change), Labelling::On), Verdict::Leave);
        }
    }

    #[test]
    fn only_controllers_that_the_injector_serves_in_every_cluster_count() {
        for (api_version, kind) in [("v1", "ReplicationController"), ("apps/v1", "DaemonSet"), ("batch/v1", "Job")] {
            assert_eq!(judge(&pod(owned_by(api_version, kind)), Labelling::Off), Verdict::Evict, "{kind}");
        }
        for (api_version, kind) in [("v1", "Node"), ("tekton.dev/v1", "TaskRun"), ("example.com/v1", "ReplicaSet")] {
            let verdict = judge(&pod(owned_by(api_version, kind)), Labelling::Off);
            assert!(matches!(verdict, Verdict::Futile { .. }), "{kind}");
        }
    }

    #[test]
    fn a_pod_that_would_be_refused_is_left() {
        let with_id = |id: &str| pod(|pod| pod["metadata"]["annotations"]["dapr.io/app-id"] = json!(id));
        for id in ["Cart", "cart-", "", &"a".repeat(59)] {
            assert!(matches!(judge(&with_id(id), Labelling::Off), Verdict::Futile { .. }), "{id}");
        }
        let named = pod(|pod| {
            owned_by("apps/v1", "StatefulSet")(pod);
            pod["metadata"]["annotations"]["dapr.io/app-id"] = json!("");
        });
        assert_eq!(judge(&named, Labelling::Off), Verdict::Evict, "its name becomes its app id");
    }

    #[test]
    fn pods_with_a_daprd_container_stay_and_are_labelled_only_if_asked_for() {
        let with: [fn(&mut Value); 2] = [
            |pod| pod["spec"]["containers"] = json!([{ "name": "app" }, { "name": "daprd" }]),
            |pod| pod["spec"]["initContainers"] = json!([{ "name": "daprd" }]),
        ];
        for change in with {
            assert_eq!(judge(&pod(change), Labelling::On), Verdict::Label);
            assert_eq!(judge(&pod(change), Labelling::Off), Verdict::Leave);
        }
    }

    #[test]
    fn no_injector_deployment_or_0_ready_replicas_is_no_injector() {
        let deployment = |ready: Option<i32>| -> Deployment {
            serde_json::from_value(json!({ "metadata": {}, "status": { "readyReplicas": ready } })).unwrap()
        };
        assert!(!is_injector_ready(&[]));
        assert!(!is_injector_ready(&[deployment(None)]));
        assert!(!is_injector_ready(&[deployment(Some(0)), deployment(Some(1))]));
        assert!(is_injector_ready(&[deployment(Some(1))]));
    }

    #[test]
    fn only_pods_that_the_webhook_selects_are_covered() {
        let selectors = WebhookSelectors {
            namespaces: serde_json::from_value(json!({ "matchLabels": { "team": "a" } })).unwrap(),
            objects: serde_json::from_value(
                json!({ "matchExpressions": [{ "key": "no-dapr", "operator": "DoesNotExist" }] }),
            )
            .unwrap(),
        };
        let team = |name: &str| BTreeMap::from([("team".to_owned(), name.to_owned())]);
        let excluded = pod(|pod| pod["metadata"]["labels"] = json!({ "no-dapr": "" }));
        assert!(selectors.covers(&pod(|_| {}), &team("a")));
        assert!(!selectors.covers(&pod(|_| {}), &team("b")));
        assert!(!selectors.covers(&excluded, &team("a")));
        assert!(selectors.depends_on_namespace() && !WebhookSelectors::default().depends_on_namespace());
    }

    #[test]
    fn namespaces_take_turns_and_the_youngest_pods_come_first() {
        let candidate = |namespace: &str, created| Candidate {
            namespace: namespace.into(),
            name: format!("p{created}"),
            uid: String::new(),
            created,
        };
        let many = (0..3).map(|n| candidate("a", n)).chain([candidate("b", 9)]).collect();
        let order: Vec<_> = interleaved(many).into_iter().map(|c| (c.namespace, c.created)).collect();
        let expected = [("a", 2), ("b", 9), ("a", 1), ("a", 0)];
        assert_eq!(order, expected.map(|(namespace, created)| (namespace.to_owned(), created)));
    }

    #[test]
    fn evictions_are_spaced_evenly_and_zero_means_no_limit() {
        assert_eq!(pace(20), Some(Duration::from_secs(3)));
        assert_eq!(pace(0), None);
        assert_eq!(pace(-1), None);
    }
}
