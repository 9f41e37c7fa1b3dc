//! Which running sidecars do not reload a kind of resource, and since when they run.

use std::collections::BTreeMap;

use crate::app_workload::AppWorkload;
use crate::inventory::Contents;
use crate::json::{items, text};
use crate::kind::Kind;
use crate::sidecar::annotations::CONFIG;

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
pub const ALL_APPS: &str = "";

/// For each kind, the oldest sidecar that does not reload it: of each app, and for Configurations of each name.
#[derive(Default)]
pub struct OldestSidecars<'a>(pub BTreeMap<(Kind, &'a str), Sidecar<'a>>);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Sidecar<'a> {
    /// By then it had read all resources. At its start it may still have waited for the control plane.
    pub ready_since: &'a str,
    pub pod: &'a str,
}

impl<'a> OldestSidecars<'a> {
    pub fn of(contents: &Contents, workloads: impl Iterator<Item = AppWorkload<'a>>) -> Self {
        let mut oldest = BTreeMap::new();
        for workload in workloads {
            let conditions = items(&workload.object.json()["status"]["conditions"]);
            let ready = conditions.iter().find(|one| one["type"] == "Ready" && one["status"] == "True");
            let Some(ready_since) = ready.and_then(|ready| ready["lastTransitionTime"].as_str()) else { continue };
            let sidecar = Sidecar { ready_since, pod: workload.object.name() };
            let (apps, named) = ([workload.id(), ALL_APPS], [text(workload.annotation(&CONFIG))]);
            for kind in fixed_kinds(contents, workload).unwrap_or_default() {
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
fn fixed_kinds(contents: &Contents, pod: AppWorkload<'_>) -> Option<&'static [Kind]> {
    pod.sidecar()?;
    let is_old = pod.sidecar_release().is_some_and(|release| release < [1, 18, 0]);
    let features = match text(pod.annotation(&CONFIG)) {
        "" => &[][..],
        name => items(&contents.entry(Kind::Configuration, name)?.object.spec()["features"]),
    };
    let switch = features.iter().rfind(|feature| feature["name"] == "HotReload");
    Some(match (is_old, switch.map_or(!is_old, |feature| feature["enabled"] == true)) {
        (false, true) => &[],
        (false, false) => &KINDS,
        (true, true) => &KINDS[2..5],
        (true, false) => &KINDS[..5],
    })
}
