//! Finds resources that are newer than a running sidecar that does not reload their kind.
//!
//! The API server writes all times in one form and in UTC, so they are compared as text.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::finding::Severity;
use crate::index::{Member, Namespace};
use crate::json::{items, text};
use crate::kind::Kind;
use crate::report::Report;
use crate::rule::NOT_RELOADED;
use crate::sidecar::annotations::{CONFIG, parse_release};
use crate::sidecar::finding::quoted;

/// Sidecars before 1.18 know the first five kinds. With the feature `HotReload` they reload the first two.
const KINDS: [Kind; 7] = [
    Kind::Component,
    Kind::Subscription,
    Kind::Configuration,
    Kind::HttpEndpoint,
    Kind::Resiliency,
    Kind::McpServer,
    Kind::WorkflowAccessPolicy,
];
/// Stands for the scopes of a resource that has none.
const ALL_APPS: &str = "";

/// For each kind, the oldest sidecar that does not reload it: of each app, and for Configurations of each name.
#[derive(Default)]
pub struct OldestSidecars<'a>(BTreeMap<(Kind, &'a str), Sidecar<'a>>);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Sidecar<'a> {
    /// By then it had read all resources. At its start it may still have waited for the control plane.
    ready_since: &'a str,
    pod: &'a str,
}

impl<'a> OldestSidecars<'a> {
    pub fn of(namespace: &Namespace<'a>, members: impl Iterator<Item = Member<'a>>) -> Self {
        let mut oldest = BTreeMap::new();
        for member in members {
            let conditions = items(&member.object.json()["status"]["conditions"]);
            let ready = conditions.iter().find(|one| one["type"] == "Ready" && one["status"] == "True");
            let Some(ready_since) = ready.and_then(|ready| ready["lastTransitionTime"].as_str()) else { continue };
            let sidecar = Sidecar { ready_since, pod: member.object.name() };
            let (apps, named) = ([member.id(), ALL_APPS], [text(member.annotation(&CONFIG))]);
            for kind in fixed_kinds(namespace, member).unwrap_or_default() {
                for key in if *kind == Kind::Configuration { &named[..] } else { &apps } {
                    let known = oldest.entry((*kind, *key)).or_insert(sidecar);
                    *known = sidecar.min(*known);
                }
            }
        }
        Self(oldest)
    }
}

/// The kinds that the pod's sidecar reads only at its start. An image without a version counts as a new one.
fn fixed_kinds(namespace: &Namespace<'_>, pod: Member<'_>) -> Option<&'static [Kind]> {
    let tag = text(&pod.sidecar()?["image"]).split('@').next()?.rsplit_once(':');
    let is_old = tag.and_then(|(_, tag)| parse_release(tag)).is_some_and(|release| release < [1, 18, 0]);
    let features = match text(pod.annotation(&CONFIG)) {
        "" => &[][..],
        name => items(&namespace.get(Kind::Configuration, name)?.spec()["features"]),
    };
    let switch = features.iter().rfind(|feature| feature["name"] == "HotReload");
    Some(match (is_old, switch.map_or(!is_old, |feature| feature["enabled"] == true)) {
        (false, true) => &[],
        (false, false) => &KINDS,
        (true, true) => &KINDS[2..5],
        (true, false) => &KINDS[..5],
    })
}

pub fn together(report: &mut Report<'_>, namespace: &Namespace<'_>) {
    let (object, metadata) = (report.object, &report.object.json()["metadata"]);
    let keys = match object.scopes() {
        _ if object.kind() == Kind::Configuration => vec![object.name()],
        [] => vec![ALL_APPS],
        scopes => scopes.iter().map(text).filter(|app| *app != ALL_APPS).collect(),
    };
    let oldest = keys.into_iter().filter_map(|key| namespace.oldest_sidecars.0.get(&(object.kind(), key))).min();
    let Some(Sidecar { ready_since, pod }) = oldest else { return };
    let problem = |verb| format!("it was {verb} after pod {} started, whose sidecar does not reload it", quoted(pod));
    if text(&metadata["creationTimestamp"]) > *ready_since {
        report.add(NOT_RELOADED.at(object.json(), problem("created")));
    } else if last_change(metadata) > Some(*ready_since) {
        report.add(NOT_RELOADED.at(object.json(), problem("written")).severity(Severity::Info));
    }
}

/// Kubernetes keeps one time for all fields of a writer, so that a new label counts too if the content ever changed.
fn last_change(metadata: &Value) -> Option<&str> {
    let owns_content =
        |entry: &&Value| ["f:spec", "f:scopes", "f:auth"].iter().any(|field| !entry["fieldsV1"][field].is_null());
    let times = items(&metadata["managedFields"]).iter().filter(owns_content).map(|entry| text(&entry["time"]));
    times.max().filter(|_| metadata["generation"] != 1)
}
