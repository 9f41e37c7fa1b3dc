//! Advice about workloads: warns the user who applies a workload about problems with its pods.
//!
//! Warnings about a pod reach only its creator, usually a controller, which drops them. A workload is refused only if
//! its pods would start without a working sidecar, and only if the installation is configured to do so.
//!
//! Dapr's own resources get the warnings of the rules that need no other object, and are never refused.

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

/// Answers the admission review of a workload or resource. Accepts workloads that another workload created, and
/// updates that do not change the pods, without warnings.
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

/// Accepts the object without looking at it.
pub fn without_advice(body: &[u8]) -> Answer {
    Answer::to(&serde_json::from_slice(body).unwrap_or_default(), Response::warn(&[]))
}

/// Returns the result for the pods of `workload`, with all findings. Their creator is a controller; that of a bare pod
/// is unknown.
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

/// Empty for other objects, and for updates of metadata or status, which come from controllers.
fn resource_warnings(new: Value, old: &Value, namespace: &str) -> Vec<String> {
    let is_changed = ["spec", "scopes", "auth"].iter().any(|field| new[field] != old[field]);
    let resource = Object::accepted(new, namespace).filter(|object| is_changed && object.kind().is_dapr());
    let findings = resource.iter().flat_map(rules::check);
    findings.filter(|finding| finding.severity >= Severity::Warning).map(|finding| finding.summary()).collect()
}

/// `None` for workloads that are accepted without a check, see [`advise`].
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
