//! Finds resources that were created or changed after a sidecar started, if that sidecar does not hot-reload their kind
//! and therefore runs without the change.
//!
//! The API server writes all timestamps in one format and in UTC, so they are compared as strings.

use serde_json::Value;

use crate::index::Namespace;
use crate::index::oldest_sidecars::{ALL_APPS, Sidecar};
use crate::json::{items, text};
use crate::kind::Kind;
use crate::report::Report;
use crate::rule::NOT_RELOADED;
use crate::severity::Severity;
use crate::sidecar::finding::quoted;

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

/// When `spec`, `scopes` or `auth` last changed, according to `managedFields`. `None` if the object is still in its
/// first generation, or if `managedFields` has no entry for these fields.
///
/// The result can be too late: Kubernetes keeps one timestamp for all fields of a field manager, so a later change of a
/// label by the same manager moves it too.
fn last_change(metadata: &Value) -> Option<&str> {
    let owns_content =
        |entry: &&Value| ["f:spec", "f:scopes", "f:auth"].iter().any(|field| !entry["fieldsV1"][field].is_null());
    let times = items(&metadata["managedFields"]).iter().filter(owns_content).map(|entry| text(&entry["time"]));
    times.max().filter(|_| metadata["generation"] != 1)
}
