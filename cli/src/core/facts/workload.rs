//! The facts about a workload whose pods belong to a Dapr app, or are meant to.
//!
//! They are read from the untyped JSON that the rules of `analyze` use, because Deployments, StatefulSets, DaemonSets,
//! Jobs and CronJobs share most of these fields.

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
    /// The number of pods that should be running now. An active Job counts as 1, whatever its parallelism, and a
    /// CronJob as 0.
    pub wanted: usize,
    /// Whether fewer pods exist than `wanted`, counting both ready and unready ones.
    pub lacks_pods: bool,
    /// Whether the workload is meant to use Dapr, but a mistake in its annotations keeps its pods from asking for a
    /// sidecar.
    pub is_bare: bool,
    /// If the API server rejects the workload's new pods: its last error message, and when the rejections began. Only a
    /// Deployment reports this in its status.
    pub refusal: Option<(String, Option<Timestamp>)>,
    /// The name of the workload's first owner. For a Job, that is its CronJob.
    pub owner: Option<String>,
    /// Whether this is a CronJob that a never-ending Job would block: its `concurrencyPolicy` is `Forbid`, and its Jobs
    /// have no deadline.
    pub is_exclusive: bool,
}

impl Workload {
    /// Extracts the facts of a workload. `None` for other kinds, for a workload that does not use Dapr or is being
    /// deleted, and for a StatefulSet without an app ID. `errors` are the findings of the severity error, which reveal
    /// a workload whose Dapr annotations are wrong.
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
            // Without an app ID, each pod of a StatefulSet is an app of its own, named after the pod. The pods of the
            // other kinds have no name yet at admission and are rejected, so the workload's name stands in.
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

    /// The kind and the name, as in "Deployment/cart".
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
