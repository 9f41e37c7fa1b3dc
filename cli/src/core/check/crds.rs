//! Compares the CRDs of the cluster with those of this release.

use serde_json::Value;

use super::facts::{Definition, Facts};
use super::verdict::Verdict;
use crate::core::facts::role::Role;
use crate::core::facts::seen::Unseen;
use crate::core::facts::service::Service;
use crate::core::output::words::{count, items, some, text};

const APPLY: &str = "kubectl apply --server-side --force-conflicts --filename crds.yaml, with the file of the release";
const UPGRADE: &str = "docs/upgrade.md#to-a-newer-release";
/// The kinds whose CRDs must exist, because the sidecars of every supported release list them at startup.
const ESSENTIAL: [&str; 5] = ["Component", "Configuration", "HTTPEndpoint", "Resiliency", "Subscription"];

impl Definition {
    fn kind(&self) -> &str {
        text(&self.released["spec"]["names"]["kind"])
    }

    fn is_absent(&self) -> bool {
        self.installed.as_ref().err() == Some(&Unseen::Absent)
    }

    /// Names the versions and fields of the released CRD that the installed one lacks. If the CRD is not installed,
    /// that is just its kind.
    fn lacking(&self) -> Vec<String> {
        let Ok(installed) = &self.installed else { return vec![self.kind().into()] };
        self.only_in(&self.released, installed)
    }

    /// Whether the installed CRD lacks fields of the released one, and has none of a later release.
    fn is_older(&self) -> bool {
        let is_newer = |installed| !self.only_in(installed, &self.released).is_empty();
        !self.lacking().is_empty() && !self.installed.as_ref().is_ok_and(is_newer)
    }

    /// Names the versions and fields that the first CRD has, and the second lacks.
    fn only_in(&self, first: &Value, second: &Value) -> Vec<String> {
        let mut lacking = Vec::new();
        for version in items(&first["spec"]["versions"]) {
            let is_same = |other: &&Value| other["name"] == version["name"] && other["served"] == true;
            match items(&second["spec"]["versions"]).iter().find(is_same) {
                None => lacking.push(format!("{} {}", self.kind(), text(&version["name"]))),
                Some(other) => {
                    let [first, second] = [version, other].map(|version| &version["schema"]["openAPIV3Schema"]);
                    compare(first, second, self.kind(), &mut lacking);
                }
            }
        }
        lacking
    }
}

/// Compares two OpenAPI schemas recursively, and adds to `lacking` the path of each field that only `first` has. Parts
/// in which `second` preserves unknown fields are skipped.
fn compare(first: &Value, second: &Value, path: &str, lacking: &mut Vec<String>) {
    if second["x-kubernetes-preserve-unknown-fields"] == true {
        return;
    }
    for (name, schema) in first["properties"].as_object().into_iter().flatten() {
        let path = format!("{path}.{name}");
        match second["properties"].get(name) {
            Some(other) => compare(schema, other, &path, lacking),
            None => lacking.push(path),
        }
    }
    for inner in ["items", "additionalProperties"].into_iter().filter(|inner| first[inner].is_object()) {
        compare(&first[inner], &second[inner], path, lacking);
    }
}

/// A result with the status unknown if reading a CRD failed for any reason other than that it does not exist.
fn unreadable(facts: &Facts) -> Option<Verdict> {
    let mut present = facts.definitions.iter().filter(|definition| !definition.is_absent());
    present.find_map(|definition| definition.installed.as_ref().err()).map(Verdict::unknown)
}

fn lacking(facts: &Facts) -> Vec<String> {
    facts.definitions.iter().flat_map(Definition::lacking).collect()
}

pub fn installed(facts: &Facts) -> Verdict {
    if let Some(verdict) = unreadable(facts) {
        return verdict;
    }
    let absent: Vec<_> = facts.definitions.iter().filter(|crd| crd.is_absent()).map(Definition::kind).collect();
    if absent.iter().any(|kind| ESSENTIAL.contains(kind)) {
        return Verdict::failed(format!("there is no CRD for {}", absent.join(", ")), APPLY, UPGRADE);
    }
    let lacking = lacking(facts);
    // Missing fields matter only with this project's operator. Upstream's operator works with upstream's CRDs.
    if !lacking.is_empty() && facts.service(Role::Operator).is_some_and(Service::is_ours) {
        let lacking = some(lacking);
        // Only an outdated CRD silently drops fields. If a CRD is missing, the API server rejects its objects.
        return if facts.definitions.iter().any(|crd| !crd.is_absent() && crd.is_older()) {
            let message = format!("the CRDs are older than this release, so the API server drops {lacking}");
            Verdict::failed(message, format!("{APPLY}; then apply your resources again"), UPGRADE)
        } else {
            Verdict::warning(format!("the CRDs are not those of this release, and lack {lacking}"), APPLY, UPGRADE)
        };
    }
    Verdict::ok(format!("{} installed", count(facts.definitions.len() - absent.len(), "CRD")))
}

pub fn before_upgrade(facts: &Facts) -> Verdict {
    if let Some(verdict) = unreadable(facts) {
        return verdict;
    }
    if facts.lacks_control_plane() && facts.definitions.iter().all(Definition::is_absent) {
        return Verdict::ok("none is installed; Helm will install them");
    }
    match lacking(facts).as_slice() {
        [] if facts.lacks_control_plane() => Verdict::ok("the CRDs exist with all fields; install with --skip-crds"),
        [] => Verdict::ok("the CRDs have all fields of this release"),
        lacking => Verdict::warning(
            format!(
                "the CRDs lack {}; the chart's hook updates them, unless they also have newer fields",
                some(lacking)
            ),
            format!("without hooks, or if Helm 4 reports conflicts: {APPLY}"),
            UPGRADE,
        ),
    }
}
