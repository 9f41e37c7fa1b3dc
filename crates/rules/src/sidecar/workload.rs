//! Finds the pod template in a workload of any kind, and derives the pod that its controller would create. Also detects
//! annotations that are on the workload instead of its template, and a misspelt `dapr.io/enabled`.

use literals::is_truthy;
use serde_json::{Map, Value, json};

use super::annotations::{self, ENABLED};
use super::finding::{Effect, PodFinding, Problem};

/// JSON pointers at which a pod template may be: in a CronJob, in most workloads, and in a `PodTemplate`.
const TEMPLATES: [&str; 3] = ["/spec/jobTemplate/spec/template", "/spec/template", "/template"];

#[derive(Debug)]
pub struct Workload<'a> {
    pub object: &'a Value,
    pub namespace: String,
    /// JSON pointer to the pod template. Empty for a Pod, which is its own template.
    pub template: &'static str,
}

impl<'a> Workload<'a> {
    /// Returns `None` if the object is not a Pod and has no pod template. `namespace` applies if the object names none.
    pub fn of(object: &'a Value, namespace: &str) -> Option<Self> {
        let has_containers =
            |template: &&&str| object.pointer(template).is_some_and(|found| found["spec"]["containers"].is_array());
        let template = if object["kind"] == "Pod" { "" } else { TEMPLATES.iter().find(has_containers)? };
        let namespace = object["metadata"]["namespace"].as_str().unwrap_or(namespace).to_owned();
        Some(Self { object, namespace, template })
    }

    /// The workload's name for messages, such as `Deployment shop/cart`.
    pub fn name(&self) -> String {
        let text = |value: &Value| value.as_str().unwrap_or("?").to_owned();
        format!("{} {}/{}", text(&self.object["kind"]), self.namespace, text(&self.object["metadata"]["name"]))
    }

    /// A pod of the workload, approximately as the API server would send it to the injector. Its owner reference has
    /// only a kind: that of the workload, or `Job` for a CronJob.
    pub fn pod(&self) -> Value {
        let mut pod = self.object.pointer(self.template).cloned().unwrap_or_default();
        self.add_claims(&mut pod);
        // The API server reads an entry without a value as empty text.
        for map in ["/metadata/annotations", "/metadata/labels", "/spec/nodeSelector"] {
            let values = pod.pointer_mut(map).and_then(Value::as_object_mut).into_iter().flat_map(Map::values_mut);
            values.filter(|value| value.is_null()).for_each(|value| *value = "".into());
        }
        let Some(metadata) = pod["metadata"].as_object_mut().filter(|_| !self.template.is_empty()) else { return pod };
        let kind = self.object["kind"].as_str().map(|kind| if kind == "CronJob" { "Job" } else { kind });
        metadata.insert("ownerReferences".to_owned(), json!([{"kind": kind}]));
        // Controllers ignore a name in the template. Only a StatefulSet's pods have a name at admission; the API server
        // generates the others later.
        let name = self.object["metadata"]["name"].as_str().unwrap_or_default();
        let name = (self.object["kind"] == "StatefulSet").then(|| format!("{name}-0"));
        metadata.insert("name".to_owned(), name.into());
        pod
    }

    /// Adds a volume to the pod `template` for each of a StatefulSet's `volumeClaimTemplates`, as its controller does.
    pub fn add_claims(&self, template: &mut Value) {
        let Some(claims) = self.object["spec"]["volumeClaimTemplates"].as_array() else { return };
        let volumes = &mut template["spec"]["volumes"];
        let mut all = volumes.as_array().cloned().unwrap_or_default();
        all.extend(claims.iter().map(|claim| json!({"name": claim["metadata"]["name"]})));
        *volumes = all.into();
    }

    /// Whether a Deployment or CronJob owns this workload. The owner has the same pod template, so checking both would
    /// repeat each finding.
    pub fn is_made_by_another(&self) -> bool {
        let mut owners = self.object["metadata"]["ownerReferences"].as_array().into_iter().flatten();
        owners.any(|owner| owner["kind"] == "Deployment" || owner["kind"] == "CronJob")
    }

    /// Whether this workload has the same pod template and the same misplaced annotations as `former`, its version
    /// before an update.
    pub fn has_same_pods(&self, former: &Workload<'_>) -> bool {
        let [ours, theirs] = [self, former].map(|workload| workload.object.pointer(workload.template));
        ours == theirs && self.misplaced() == former.misplaced()
    }

    fn pod_annotations(&self) -> Option<&'a Map<String, Value>> {
        self.object.pointer(self.template)?["metadata"]["annotations"].as_object()
    }

    /// Reports Dapr annotations that are set on the workload itself, where they have no effect, and not on its pod
    /// template.
    pub fn misplaced(&self) -> Vec<PodFinding> {
        let kind = self.object["kind"].as_str().unwrap_or_default();
        let own = self.object["metadata"]["annotations"].as_object().filter(|_| !self.template.is_empty());
        let on_pods = self.pod_annotations();
        let is_missing = |key: &str| on_pods.and_then(|all| all.get(key)).is_none_or(Value::is_null);
        let missing = own.into_iter().flatten().filter(|(key, _)| is_missing(key.as_str()));
        let known = missing.filter(|(key, _)| annotations::find(key).is_some());
        known
            .map(|(key, value)| {
                let what = format!("is set on the {kind}, not on its pods ({}/metadata)", self.template);
                let is_enabled = *key == ENABLED.key && is_yes(value);
                PodFinding::new(
                    key,
                    Problem::Conflict { what },
                    if is_enabled { Effect::Bare } else { Effect::Ignored },
                )
            })
            .collect()
    }

    /// If the pod template lacks `dapr.io/enabled`, reports an annotation with a true value that looks like a
    /// misspelling of it.
    pub fn misspelt(&self) -> Option<PodFinding> {
        let all = self.pod_annotations().filter(|all| !all.contains_key(ENABLED.key))?;
        let unknown = all.iter().filter(|(key, _)| key.starts_with("dapr.io/") && annotations::find(key).is_none());
        // Each key costs a search for a similar name, and a forged admission review could contain very many.
        let mut unknown = unknown.take(annotations::ALL.len());
        let is_meant = |key: &str| annotations::nearest(key).is_some_and(|nearest| nearest.key == ENABLED.key);
        let (key, _) = unknown.find(|(key, value)| is_yes(value) && is_meant(key))?;
        Some(PodFinding::new(key, Problem::Unknown { nearest: Some(ENABLED.key) }, Effect::Bare))
    }
}

fn is_yes(annotation: &Value) -> bool {
    annotation.as_str().is_some_and(is_truthy)
}
