//! The facts of a workload that has pods of an app, or should have them.
//!
//! It reads the JSON that the rules have, in which five kinds share most fields.

use jiff::Timestamp;
use rules::{Finding, Kind, Object, Severity};
use serde_json::Value;

use super::object::typed;
use super::pod::Pod;
use crate::core::output::words::{items, text, time};

#[derive(Clone, Debug)]
pub struct Workload {
    pub namespace: String,
    pub kind: Kind,
    pub name: String,
    pub app_id: String,
    /// Pods that should run now.
    pub wanted: usize,
    /// Whether it has fewer pods than it wants, ready or not.
    pub lacks_pods: bool,
    /// Whether a mistake in its annotations keeps its pods from asking for a sidecar.
    pub is_bare: bool,
    /// The last answer of the API server to a new pod, and since when it refuses them. Only a Deployment tells.
    pub refusal: Option<(String, Option<Timestamp>)>,
    /// The CronJob of a Job.
    pub owner: Option<String>,
    /// Whether it is a CronJob that starts no Job beside a running one.
    pub is_exclusive: bool,
}

impl Workload {
    /// `None` for other objects, and for a workload without Dapr. `errors`: the findings that are errors.
    pub fn read(object: &Object, errors: &[&Finding]) -> Option<Self> {
        let (json, kind) = (object.json(), object.kind());
        let (spec, status) = (&json["spec"], &json["status"]);
        let number = |field: &Value| field.as_u64().and_then(|number| usize::try_from(number).ok());
        let holds = |kind: &str| {
            let conditions = items(&status["conditions"]);
            conditions.iter().find(|one| one["type"] == kind).filter(|one| one["status"] == "True")
        };
        let (wanted, present) = match kind {
            _ if !json["metadata"]["deletionTimestamp"].is_null() => return None,
            Kind::Deployment | Kind::StatefulSet => (number(&spec["replicas"]).unwrap_or(1), "replicas"),
            Kind::DaemonSet => (number(&status["desiredNumberScheduled"]).unwrap_or(0), "currentNumberScheduled"),
            Kind::Job => (usize::from(["Complete", "Failed", "Suspended"].map(holds) == [None; 3]), "active"),
            Kind::CronJob => (0, ""),
            _ => return None,
        };
        let template = if kind == Kind::CronJob { &spec["jobTemplate"]["spec"]["template"] } else { &spec["template"] };
        let asked = typed(template).and_then(|template| Pod::of_app(&template)?.app_id);
        let meant = || {
            let id =
                [template, json].into_iter().find_map(|of| of["metadata"]["annotations"]["dapr.io/app-id"].as_str())?;
            errors.iter().any(|finding| is_about(finding, kind, object.namespace(), object.name())).then(|| id.into())
        };
        let app_id = match asked.clone().or_else(meant)? {
            // Each pod is an app with its own name. The pods of the other kinds have no name yet, and are refused.
            id if id.is_empty() && kind == Kind::StatefulSet => return None,
            id if id.is_empty() => object.name().into(),
            id => id,
        };
        let refusal = holds("ReplicaFailure").filter(|failure| failure["reason"] == "FailedCreate");
        Some(Self {
            namespace: object.namespace().into(),
            kind,
            name: object.name().into(),
            app_id,
            wanted,
            lacks_pods: number(&status[present]).unwrap_or(0) < wanted,
            is_bare: asked.is_none(),
            refusal: refusal.map(|failure| (text(&failure["message"]).into(), time(&failure["lastTransitionTime"]))),
            owner: json["metadata"]["ownerReferences"][0]["name"].as_str().map(Into::into),
            is_exclusive: spec["concurrencyPolicy"] == "Forbid"
                && spec["jobTemplate"]["spec"]["activeDeadlineSeconds"].is_null(),
        })
    }

    /// "Deployment/cart".
    pub fn title(&self) -> String {
        format!("{}/{}", self.kind.name(), self.name)
    }

    pub fn has_error(&self, finding: &Finding) -> bool {
        finding.severity == Severity::Error && is_about(finding, self.kind, &self.namespace, &self.name)
    }
}

fn is_about(finding: &Finding, kind: Kind, namespace: &str, name: &str) -> bool {
    finding.object.kind == kind && finding.object.name == name && finding.object.namespace == namespace
}
