//! The validating webhook for admission warnings, called *advice*: it warns the user who applies a workload about
//! problems that its pods will have.
//!
//! It exists because admission warnings about a pod reach only the pod's creator, usually a controller, which drops
//! them. A workload is rejected only if its pods would have no working sidecar, and only with `--advice=deny`.
//!
//! For Dapr's own resources, it returns the findings of the rules that need no other object as warnings, and never
//! rejects them.

use rules::{Object, Severity};
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::answer::{Answer, Response};
use super::context::ReviewContext;
use super::finding::{Effect, PodFinding, Problem};
use super::outcome::{Denial, Outcome};
use super::request::Review;
use super::review::{Reviewed, review};
use super::workload::Workload;

/// How to handle workloads whose pods would start without a working sidecar.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Advice {
    /// Do not check workloads.
    #[value(name = "none")]
    Off,
    /// Accept them with warnings.
    Warn,
    /// Refuse them.
    Deny,
}

/// Answers the admission review of a workload or a Dapr resource. Workloads that a Deployment or CronJob created,
/// updates that do not change a workload's pods, and objects that are too large to check are accepted without warnings.
pub fn advise(body: &[u8], context: &ReviewContext<'_>, advice: Advice) -> Reviewed {
    let mut review: Review<'_> = serde_json::from_slice(body).unwrap_or_default();
    let request = review.request.get_or_insert_default();
    let nothing = (Outcome::NotAsked, Vec::new(), String::new());
    let [new, old] =
        [request.object, request.old_object].map(|object| rules::parse_checkable(object.map(RawValue::get)));
    let examined = examine_request(&new, &old, &request.namespace, context);
    let (outcome, mut findings, app_id) =
        examined.map_or(nothing, |found| (found.outcome, found.findings, found.app_id));
    if let Outcome::Denied(denial) = &outcome
        && !denial.is_ours()
    {
        findings.insert(0, refusal(denial));
    }
    let fatal = findings.iter().filter(|finding| finding.effect.is_fatal());
    let fatal: Vec<String> = fatal.map(ToString::to_string).collect();
    let response = if advice == Advice::Deny && !fatal.is_empty() {
        Response::deny(fatal.join("; "))
    } else if findings.is_empty() {
        Response::warn(&resource_warnings(new, &old, &request.namespace))
    } else {
        Response::allow(None, &findings)
    };
    let namespace = std::mem::take(&mut request.namespace);
    Reviewed {
        answer: Answer::to(&review, response),
        outcome,
        findings,
        notice: None,
        unverified: None,
        namespace,
        app_id,
    }
}

/// An answer that accepts the object without checking it, for when the injector is too busy to give advice.
pub fn without_advice(body: &[u8]) -> Answer {
    Answer::to(&serde_json::from_slice(body).unwrap_or_default(), Response::warn(&[]))
}

/// Runs the injection on a pod made from the workload's template, and adds the findings about the workload itself. The
/// pod's creator is assumed to be an allowed user, because it is a controller, or unknown in the case of a bare pod.
pub fn examine(workload: &Workload<'_>, context: &ReviewContext<'_>) -> Reviewed {
    let request = json!({
        "kind": {"kind": "Pod"}, "namespace": workload.namespace, "object": workload.pod(),
        "userInfo": {"groups": ["system:masters"]},
    });
    let mut reviewed = review(json!({"request": request}).to_string().as_bytes(), context);
    reviewed.findings.extend(workload.misplaced());
    reviewed.findings.extend(workload.misspelt());
    reviewed.findings.sort_by(|a, b| a.effect.cmp(&b.effect));
    reviewed
}

/// The warnings about a Dapr resource. Empty for other kinds, and for updates of only metadata or status, which come
/// from controllers.
fn resource_warnings(new: Value, old: &Value, namespace: &str) -> Vec<String> {
    let is_changed = ["spec", "scopes", "auth"].iter().any(|field| new[field] != old[field]);
    let resource = Object::accepted(new, namespace).filter(|object| is_changed && object.kind().is_dapr());
    let findings = resource.iter().flat_map(rules::check);
    findings.filter(|finding| finding.severity >= Severity::Warning).map(|finding| finding.summary()).collect()
}

/// Examines the workload `new`, whose previous version is `old`. `None` if it is not a workload, or if [`advise`]
/// accepts it without a check.
fn examine_request(new: &Value, old: &Value, namespace: &str, context: &ReviewContext<'_>) -> Option<Reviewed> {
    let workload = Workload::of(new, namespace)?;
    let before = Workload::of(old, namespace);
    let is_same = before.is_some_and(|former| workload.has_same_pods(&former));
    // Advice does not depend on the trust anchors, so they may be missing.
    let context = ReviewContext { trust_anchors: context.trust_anchors.or(Some("")), ..*context };
    (!is_same && !workload.is_made_by_another()).then(|| examine(&workload, &context))
}

fn refusal(denial: &Denial) -> PodFinding {
    PodFinding::new("pod template", Problem::Conflict { what: denial.to_string() }, Effect::Refused)
}
