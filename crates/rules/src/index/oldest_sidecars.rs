//! Finds, for each kind of resource, the oldest running sidecars that do not hot-reload that kind. A resource that
//! changed after such a sidecar became ready has not reached it.

use std::collections::BTreeMap;

use crate::app_workload::AppWorkload;
use crate::inventory::Contents;
use crate::json::{items, text};
use crate::kind::Kind;
use crate::sidecar::annotations::CONFIG;

/// The kinds that sidecars load. The order matters: sidecars before 1.18 know only the first five, and with the feature
/// `HotReload` they reload only the first two.
const KINDS: [Kind; 7] = [
    Kind::Component,
    Kind::Subscription,
    Kind::Configuration,
    Kind::HttpEndpoint,
    Kind::Resiliency,
    Kind::McpServer,
    Kind::WorkflowAccessPolicy,
];
/// The key in `OldestSidecars` for the oldest sidecar of any app. It is used for resources without scopes.
pub const ALL_APPS: &str = "";

/// The oldest sidecar that does not reload a kind, by kind and app ID. For Configurations, the second part of the key
/// is the name of the Configuration instead.
#[derive(Default)]
pub struct OldestSidecars<'a>(pub BTreeMap<(Kind, &'a str), Sidecar<'a>>);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Sidecar<'a> {
    /// When the pod became ready, by which time the sidecar had read all resources. The pod's start time would be too
    /// early, because the sidecar may then still have waited for the control plane.
    pub ready_since: &'a str,
    /// Name of the pod.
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

/// The kinds that the pod's sidecar reads only at its start. An image without a version in its tag counts as 1.18 or
/// later. `None` if the pod has no sidecar, or if its Configuration is unknown.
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
