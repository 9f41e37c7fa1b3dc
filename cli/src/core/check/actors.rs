//! The checks about whether an actor could run on two hosts at once.
//!
//! One finds stranded sidecars, which have lost their connection to placement and may still run actors that have moved.
//! The others report on the lease, which makes a sidecar stop its actors when it can no longer reach placement.

use std::ops::RangeInclusive;
use std::time::Duration;

use literals::duration::GoDuration;
use rules::sidecar::annotations::may_hang_after_lease;

use super::facts::Facts;
use super::sidecars::listed;
use super::verdict::Verdict;
use crate::core::facts::pod::Pod;
use crate::core::facts::role::Role;
use crate::core::facts::service::Service;
use crate::core::output::words::{count, minor_version, some};

const STRANDED: &str = "dapr_operator_stranded_sidecars";
/// Placement's gauge of the sidecars that it no longer gives a lease.
const WITHDRAWN: &str = "dapr_placement_sidecars_with_withdrawn_lease";
/// The minor versions of daprd with which the actor lease is tested.
const TESTED: RangeInclusive<(u32, u32)> = (1, 18)..=(1, 19);
/// The shortest safe `--actors-disseminate-timeout`, which is the duration of a sidecar's lease. With less, it stops
/// its actors needlessly.
const MIN_LEASE: Duration = Duration::from_secs(10);
/// The default of `global.actors.maxLeaseDuration`.
const MAX_LEASE: Duration = Duration::from_secs(30);
const LINK: &str = "docs/placement.md#the-lease";

/// Warns of the stranded sidecars in the operator's metrics. `None` if the operator does not look for stranded
/// sidecars, or if its metrics cannot be read.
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

/// The full name of a placement flag for this service: `--NAME` in placement, `--placement-NAME` in the scheduler.
fn flag(service: &Service, name: &str) -> String {
    if service.role == Role::Placement { format!("--{name}") } else { format!("--placement-{name}") }
}

/// Whether the lease is explicitly set to `false`. That does not hold for a service that merely lacks the flag.
fn is_turned_off(service: &Service) -> bool {
    service.flag(&flag(service, "actor-lease")) == Some("false")
}

fn duration(text: &str) -> Option<Duration> {
    text.parse::<GoDuration>().ok()?.to_std()
}

/// Reports whether the lease is on, and which pods it does not protect. `None` unless this project's placement or
/// scheduler places the actors.
pub fn lease(facts: &Facts) -> Option<Verdict> {
    let service = facts.placer()?;
    if is_turned_off(service) {
        let message = "off, so actors can run on two hosts after a node has failed";
        return Some(Verdict::warning(message, "remove the value global.actors.lease", LINK));
    }
    let is_single = service.wanted == Some(1);
    let single = format!("all actors stop while the node of the only replica of {} is down", service.role.name());
    let fix = match service.role {
        Role::Placement => "set dapr_placement.replicas=3 with Helm; with Argo CD, remove that value instead",
        _ => "set dapr_scheduler.replicas=3",
    };
    let verdict = match (service.has_switch(&flag(service, "actor-lease")), is_single) {
        (true, false) => Verdict::ok("on"),
        (true, true) => Verdict::warning(format!("on, so {single}"), fix, LINK),
        (false, _) => Verdict::ok("off")
            .noting(["an upgrade turns it on by default"])
            .noting(is_single.then(|| format!("if that keeps one replica, {single}"))),
    };
    let verdict = verdict.noting(shared_node_note(service));
    Some(verdict.noting(facts.pods.iter().flat_map(|pods| sidecar_notes(pods))).noting(withdrawal_note(service)))
}

/// A note if one node runs several replicas, and at least half of all, so that its failure would lose the quorum.
fn shared_node_note(service: &Service) -> Option<String> {
    let nodes: Vec<_> = service.replicas.iter().filter_map(|replica| replica.pod.node.as_deref()).collect();
    let replicas_on = |node: &str| nodes.iter().filter(|other| **other == node).count();
    let node = nodes.iter().find(|node| replicas_on(node) > 1 && 2 * replicas_on(node) >= nodes.len())?;
    Some(format!("all actors stop while {node} is down, which has {} of {} replicas", replicas_on(node), nodes.len()))
}

/// Warns of sidecars whose lease is so long that they may still run actors when placement moves them. The limit is
/// `planned`, the injector's limit in manifests that are about to be applied, or else the installed one. Without either
/// it is `MAX_LEASE`, because an upgrade turns leases on. `None` if no sidecar exceeds the limit, or if the limit is
/// zero, which means that leases are explicitly turned off.
pub fn long_leases(facts: &Facts, planned: Option<&str>) -> Option<Verdict> {
    let installed = facts.placer().and_then(|service| {
        if is_turned_off(service) { Some("0s") } else { service.flag(&flag(service, "max-lease-duration")) }
    });
    let max = Some(planned.or(installed).and_then(duration).unwrap_or(MAX_LEASE)).filter(|max| !max.is_zero())?;
    let pods: Vec<_> = facts.pods.iter().flatten().filter(|pod| lease_of(pod) > Some(max)).collect();
    let longest = pods.iter().filter_map(|pod| lease_of(pod)).max()?.as_secs_f64().ceil();
    let max = max.as_secs_f64();
    let message = format!("dapr.io/actors-disseminate-timeout is above {max}s in {}", listed(&pods));
    let fix = format!(
        "restart these pods once the injector limits it, or set global.actors.maxLeaseDuration={longest}s, with which all actors wait longer after a failure"
    );
    Some(Verdict::warning(message, fix, LINK))
}

/// The duration of a sidecar's lease, if its pod sets one.
fn lease_of(pod: &Pod) -> Option<Duration> {
    duration(pod.container.as_ref()?.flag("--actors-disseminate-timeout")?)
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
    let note = |what: &str, concerns: &dyn Fn(&Pod) -> bool| {
        let found: Vec<_> = pods.iter().filter(|pod| pod.container.is_some() && concerns(pod)).collect();
        (!found.is_empty()).then(|| format!("{what} in {}", listed(&found)))
    };
    let notes = [
        note("daprd is too old for the lease", &is_older),
        note("the lease is not tested with the version of daprd", &|pod| {
            !is_older(pod) && !pod.version().is_some_and(is_tested)
        }),
        note("daprd before 1.18.5 hangs at the end of its lease, until it is evicted,", &|pod| {
            pod.version().is_some_and(is_tested) && may_hang_after_lease(pod.version())
        }),
        note("dapr.io/actors-disseminate-timeout is below 10s", &|pod| lease_of(pod).is_some_and(|it| it < MIN_LEASE)),
    ];
    notes.into_iter().flatten().collect()
}
