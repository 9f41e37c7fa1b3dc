//! The checks about whether an actor could run on two hosts at once.
//!
//! One finds stranded sidecars, which have lost their connection to placement and may still run actors that have moved.
//! The other reports on the actor lease, an optional feature that makes a sidecar stop its actors when placement falls
//! silent.

use std::ops::RangeInclusive;
use std::time::Duration;

use literals::duration::GoDuration;

use super::facts::Facts;
use super::sidecars::listed;
use super::verdict::Verdict;
use crate::core::facts::pod::Pod;
use crate::core::facts::role::Role;
use crate::core::facts::service::Service;
use crate::core::output::words::{count, minor_version, some};

const STRANDED: &str = "dapr_operator_stranded_sidecars";
const WITHDRAWN: &str = "dapr_placement_sidecars_with_withdrawn_lease";
/// The minor versions of daprd with which the actor lease is tested.
const TESTED: RangeInclusive<(u32, u32)> = (1, 18)..=(1, 19);
/// The safe range of a sidecar's `--actors-disseminate-timeout`, after which its lease expires. With less, it stops its
/// actors needlessly. With more, it may still run them when placement moves them to another host.
const TIMERS: RangeInclusive<Duration> = Duration::from_secs(10)..=Duration::from_secs(30);

/// Warns of the stranded sidecars in the operator's metrics. `None` if the operator does not look for stranded
/// sidecars.
pub fn stranded(operator: &Service) -> Option<Verdict> {
    let watching: Vec<_> = operator.metrics().filter(|(_, metrics)| metrics.declares(STRANDED)).collect();
    let paths = watching.iter().flat_map(|(_, metrics)| {
        let namespaces = metrics.above(STRANDED, "namespace", 0.0).into_iter();
        namespaces.zip(metrics.above(STRANDED, "pod", 0.0)).map(|(namespace, pod)| format!("{namespace}/{pod}"))
    });
    let mut paths: Vec<_> = paths.collect();
    paths.sort();
    if paths.is_empty() {
        return (!watching.is_empty()).then(|| Verdict::ok("no sidecar is known to have lost placement"));
    }
    let pods = format!("{} ({})", count(paths.len(), "pod"), some(&paths));
    let message = format!("the sidecar has lost placement and may run actors that have moved, in {pods}");
    Some(Verdict::warning(
        message,
        "delete these pods, if new ones can reach placement",
        "docs/placement.md#stranded-sidecars",
    ))
}

/// Reports whether the actor lease is on, with advice about it. The status is always ok, so that a setup which passed
/// `--strict` without this check still does. `None` unless this project's placement or scheduler places the actors.
pub fn lease(facts: &Facts) -> Option<Verdict> {
    let service = facts.placer()?;
    let switch = if service.role == Role::Placement { "--actor-lease" } else { "--placement-actor-lease" };
    let is_replicated = service.wanted >= Some(3);
    if !service.has_switch(switch) {
        let note = "global.actors.lease=true keeps actors from running twice when a node of placement fails";
        return Some(Verdict::ok("off").noting(is_replicated.then_some(note)));
    }
    let mut notes = Vec::new();
    if !is_replicated {
        notes.push("with a single replica, all actors stop if it stalls for 30 s".to_owned());
    }
    notes.extend(facts.pods.iter().flat_map(|pods| sidecar_notes(pods)));
    notes.extend(withdrawal_note(service));
    Some(Verdict::ok("on").noting(notes))
}

/// A note if a replica has stopped giving leases to some sidecars, because their leases expired despite being renewed.
fn withdrawal_note(service: &Service) -> Option<String> {
    let replicas = service.metrics().filter(|(_, metrics)| metrics.sum(WITHDRAWN) > Some(0.0));
    let names: Vec<_> = replicas.map(|(pod, _)| &pod.name).collect();
    let find = format!("look for \"gets no lease\" in the log of {}", some(&names));
    let fix = format!(
        "{find}, and restart those apps; first correct their dapr.io/actors-disseminate-timeout if it is below 10s"
    );
    (!names.is_empty()).then(|| format!("some sidecars run without a lease, because theirs has expired: {fix}"))
}

fn sidecar_notes(pods: &[Pod]) -> Vec<String> {
    let is_older = |pod: &Pod| pod.version().and_then(minor_version).is_some_and(|found| found < *TESTED.start());
    let is_tested = |tag: &str| !tag.contains("-rc") && minor_version(tag).is_some_and(|found| TESTED.contains(&found));
    let has_odd_timer = |pod: &Pod| {
        let timer = pod.container.as_ref().and_then(|sidecar| sidecar.flag("--actors-disseminate-timeout"));
        timer.and_then(|text| text.parse::<GoDuration>().ok()?.to_std()).is_some_and(|time| !TIMERS.contains(&time))
    };
    let note = |what: &str, concerns: &dyn Fn(&Pod) -> bool| {
        let found: Vec<_> = pods.iter().filter(|pod| pod.container.is_some() && concerns(pod)).collect();
        (!found.is_empty()).then(|| format!("{what} in {}", listed(&found)))
    };
    let notes = [
        note("daprd is too old for the lease", &is_older),
        note("the lease is not tested with the version of daprd", &|pod| {
            !is_older(pod) && !pod.version().is_some_and(is_tested)
        }),
        note("dapr.io/actors-disseminate-timeout is not between 10s and 30s", &|pod| {
            !is_older(pod) && has_odd_timer(pod)
        }),
    ];
    notes.into_iter().flatten().collect()
}
