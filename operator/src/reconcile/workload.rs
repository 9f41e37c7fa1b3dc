//! Decodes the fields of a Deployment, StatefulSet or Argo Rollout that the app's Service depends on.
//!
//! Decoding never fails because of the spec, so one bad object cannot break a list or watch.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use kube::api::ObjectMeta;
use serde::{Deserialize, Deserializer};
use serde_json::Value;
use serde_json::value::RawValue;

use crate::core::service::owners::Reading;
use crate::core::service::{TEMPLATE_KEYS, Workload, WorkloadKey, WorkloadKind};
use crate::dynamic_resource::dynamic_resource;

/// The spec of a workload is parsed only if its JSON contains this text. Most workloads have nothing to do with Dapr,
/// and only their identifying metadata is kept.
const ENABLED: &str = "dapr.io/enabled";

#[derive(Debug, Clone)]
pub struct WorkloadObject {
    meta: ObjectMeta,
    spec: Result<Spec, String>,
}

#[derive(Deserialize)]
struct Stored {
    #[serde(default)]
    metadata: ObjectMeta,
    spec: Option<Box<RawValue>>,
}

#[derive(Debug, Clone, Default, Deserialize)]
struct Spec {
    replicas: Option<i64>,
    selector: Option<LabelSelector>,
    template: Option<Template>,
}

#[derive(Debug, Clone, Default, Deserialize)]
struct Template {
    metadata: Option<TemplateMetadata>,
}

#[derive(Debug, Clone, Default, Deserialize)]
struct TemplateMetadata {
    labels: Option<BTreeMap<String, Value>>,
    annotations: Option<BTreeMap<String, Value>>,
}

impl WorkloadObject {
    pub fn key(&self, kind: WorkloadKind) -> WorkloadKey {
        let text = |field: &Option<String>| field.clone().unwrap_or_default();
        WorkloadKey { kind, namespace: text(&self.meta.namespace), name: text(&self.meta.name) }
    }

    pub fn read(&self, kind: WorkloadKind) -> Reading {
        let (key, uid) = (self.key(kind), self.meta.uid.clone().unwrap_or_default());
        let spec = match &self.spec {
            Ok(spec) => spec.clone(),
            Err(problem) => return Reading::Unreadable { key, uid, problem: problem.clone() },
        };
        let template = spec.template.and_then(|template| template.metadata).unwrap_or_default();
        let (annotations, labels) = match template.texts() {
            Ok(texts) => texts,
            Err(problem) => return Reading::Unreadable { key, uid, problem },
        };
        Reading::Whole(Box::new(Workload {
            key,
            uid,
            created: self.meta.creation_timestamp.as_ref().map_or(0, |time| time.0.as_second()),
            is_deleted: self.meta.deletion_timestamp.is_some(),
            // One replica is the API server's default.
            replicas: spec.replicas.unwrap_or(1),
            selector: spec.selector.unwrap_or_default(),
            labels,
            annotations,
        }))
    }
}

type Texts = BTreeMap<String, String>;

impl TemplateMetadata {
    /// Returns the annotations and the labels, in this order. Fails if one of their values is not a string.
    fn texts(self) -> Result<(Texts, Texts), String> {
        Ok((texts("annotations", self.annotations)?, texts("labels", self.labels)?))
    }
}

fn texts(field: &str, map: Option<BTreeMap<String, Value>>) -> Result<Texts, String> {
    let entries = map.into_iter().flatten().map(|(key, value)| match value {
        Value::String(text) => Ok((key, text)),
        other => Err(format!("spec.template.metadata.{field}[{key}]: {other} is not a string")),
    });
    entries.collect()
}

impl<'de> Deserialize<'de> for WorkloadObject {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let Stored { metadata, spec } = Stored::deserialize(deserializer)?;
        let mut spec = match spec {
            Some(spec) if spec.get().contains(ENABLED) => {
                serde_json::from_str::<Spec>(spec.get()).map_err(|error| format!("spec cannot be read: {error}"))
            }
            _ => Ok(Spec::default()),
        };
        let template = spec.as_mut().ok().and_then(|spec| spec.template.as_mut()?.metadata.as_mut());
        if let Some(annotations) = template.and_then(|template| template.annotations.as_mut()) {
            annotations.retain(|key, _| TEMPLATE_KEYS.contains(&key.as_str()));
        }
        Ok(Self {
            meta: ObjectMeta {
                name: metadata.name,
                namespace: metadata.namespace,
                uid: metadata.uid,
                resource_version: metadata.resource_version,
                creation_timestamp: metadata.creation_timestamp,
                deletion_timestamp: metadata.deletion_timestamp,
                ..ObjectMeta::default()
            },
            spec,
        })
    }
}

dynamic_resource!(WorkloadObject);

#[cfg(test)]
mod tests {
    use kube::core::ObjectList;
    use serde_json::json;

    use super::*;

    fn read(json: &Value) -> Reading {
        serde_json::from_str::<WorkloadObject>(&json.to_string()).unwrap().read(WorkloadKind::Rollout)
    }

    fn problem(spec: &Value) -> String {
        match read(&json!({ "metadata": { "name": "w", "namespace": "n" }, "spec": spec })) {
            Reading::Unreadable { problem, .. } => problem,
            Reading::Whole(workload) => panic!("{workload:?}"),
        }
    }

    #[test]
    fn only_what_the_service_needs_is_kept() {
        let reading = read(&json!({
            "metadata": { "name": "w", "namespace": "n", "uid": "u", "labels": { "a": "b" }, "managedFields": [{}],
                "creationTimestamp": "1970-01-01T00:00:09Z" },
            "spec": { "replicas": 0, "selector": { "matchLabels": { "app": "w" } }, "template": {
                "metadata": { "labels": { "app": "w" },
                    "annotations": { "dapr.io/enabled": "true", "dapr.io/app-port": 80, "other": null } },
                "spec": { "containers": 5 } } },
            "status": { "replicas": 1 },
        }));
        let Reading::Whole(workload) = reading else { panic!("{reading:?}") };
        assert_eq!(workload.annotations, [("dapr.io/enabled".to_owned(), "true".to_owned())].into());
        assert_eq!(workload.selector.match_labels.unwrap()["app"], "w");
        assert_eq!((workload.replicas, workload.created, workload.uid.as_str()), (0, 9, "u"));
    }

    #[test]
    fn a_workload_without_dapr_annotations_shrinks_to_its_name_however_odd_it_is() {
        for spec in [
            json!({ "selector": { "matchLabels": { "app": "w" } }, "template": { "metadata": { "labels": { "a": 5 } } } }),
            json!({ "template": null, "selector": null, "replicas": null }),
            json!({ "replicas": "two" }),
            Value::Null,
        ] {
            let reading = read(&json!({ "metadata": { "name": "w" }, "spec": spec }));
            let Reading::Whole(workload) = reading else { panic!("{reading:?}") };
            assert!(workload.labels.is_empty() && workload.annotations.is_empty());
            assert_eq!(workload.selector, LabelSelector::default());
        }
    }

    #[test]
    fn an_unreadable_field_is_named() {
        let template = |more: Value| {
            let mut metadata = json!({ "annotations": { "dapr.io/enabled": "true" } });
            for (map, entries) in more.as_object().unwrap() {
                for (key, value) in entries.as_object().unwrap() {
                    metadata[map][key] = value.clone();
                }
            }
            json!({ "metadata": metadata })
        };
        assert!(problem(&json!("dapr.io/enabled")).starts_with("spec cannot be read: "));
        assert!(problem(&json!({ "replicas": "two", "template": template(json!({})) })).contains("two"));
        assert_eq!(
            problem(&json!({ "template": template(json!({ "annotations": { "dapr.io/grpc-port": 5 } })) })),
            "spec.template.metadata.annotations[dapr.io/grpc-port]: 5 is not a string"
        );
        assert_eq!(
            problem(&json!({ "template": template(json!({ "labels": { "a": ["x"] } })) })),
            "spec.template.metadata.labels[a]: [\"x\"] is not a string"
        );
    }

    #[test]
    fn an_odd_workload_does_not_break_the_list_of_the_others() {
        let list = json!({ "kind": "L", "apiVersion": "v1", "metadata": {}, "items": [
            { "metadata": { "name": "odd" }, "spec": 5 },
            { "metadata": { "name": "good" }, "spec": {} },
        ] });
        let list: ObjectList<WorkloadObject> = serde_json::from_str(&list.to_string()).unwrap();
        assert_eq!(list.items.len(), 2);
    }
}
