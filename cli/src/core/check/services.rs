//! The checks of the control plane's services: ready replicas, matching versions, capacity limits, the operator's
//! watches, and whether the installed release can be upgraded.

use std::collections::BTreeSet;

use rules::sidecar::annotations::parse_release;

use super::facts::Facts;
use super::verdict::Verdict;
use crate::core::facts::role::Role;
use crate::core::facts::service::{Service, ServicePod};
use crate::core::output::words::{count, minor_version, some};

const SYMPTOMS: &str = "docs/troubleshooting.md#symptoms";
/// After this many seconds without an update, a watch of the operator counts as stale. The alert
/// `DaprOperatorCannotWatch` has the same threshold.
const STALE_SECONDS: f64 = 300.0;
/// The used fraction above which a limit counts as near. The alert `DaprLimitNear` has the same threshold.
const NEAR_LIMIT: f64 = 0.8;
/// The oldest supported minor version of Dapr, both for the control plane to upgrade from and for sidecars.
pub const OLDEST: (u32, u32) = (1, 16);

/// Describes what stops working while the service is down.
fn effect(role: Role) -> &'static str {
    match role {
        Role::Operator => "sidecars cannot start, and get no changes",
        Role::Sentry => "sidecars cannot start, and certificates are not renewed",
        Role::Injector => "new pods cannot get their sidecar",
        Role::Placement => "actors stop",
        Role::Scheduler => "jobs, reminders and workflows wait",
    }
}

/// What is wrong with a replica, prefixed with its pod's name. An expired certificate takes precedence.
fn trouble(replica: &ServicePod) -> Option<String> {
    let left = replica.metrics.as_ref().ok().and_then(|metrics| metrics.sum("dapr_certificate_expiry_seconds"));
    let expired = left.is_some_and(|seconds| seconds < 0.0).then_some("its certificate has expired");
    expired.or(replica.pod.trouble.as_deref()).map(|trouble| format!("{}: {trouble}", replica.pod.name))
}

pub fn replicas(facts: &Facts, role: Role) -> Verdict {
    let Some(service) = facts.service(role) else { return Verdict::of(&facts.services, |_| Verdict::ok("")) };
    let (namespace, name, effect) = (&facts.namespace, role.workload(), effect(role));
    let workload = format!("{}/{name}", if role.has_raft() { "statefulset" } else { "deployment" });
    let wanted = match service.wanted {
        None if matches!(role, Role::Operator | Role::Sentry) => {
            return Verdict::failed(
                format!("{workload} does not exist: {effect}"),
                "run helm upgrade",
                "docs/upgrade.md",
            );
        }
        None => return Verdict::ok("not installed"),
        Some(0) => {
            let fix = format!("kubectl scale --namespace {namespace} {workload} --replicas=NUMBER, as in your values");
            return Verdict::failed(format!("scaled to 0: {effect}"), fix, SYMPTOMS);
        }
        Some(wanted) => wanted,
    };
    let (ready, trouble) = (service.ready(), service.replicas.iter().find_map(trouble));
    let counted = format!("{ready} of {} ready", count(wanted, "replica"));
    let fix = match &trouble {
        Some(_) => format!("kubectl describe pods --namespace {namespace} --selector app={name}, and read their logs"),
        None if ready >= wanted => return Verdict::ok(counted),
        None => format!("kubectl events --namespace {namespace} --types Warning tells why pods are not created"),
    };
    let cause = trouble.unwrap_or_else(|| "pods are missing or being replaced".into());
    if ready == 0 {
        Verdict::failed(format!("{counted}, so {effect}; {cause}"), fix, SYMPTOMS)
    } else {
        Verdict::warning(format!("{counted}; {cause}"), fix, SYMPTOMS)
    }
}

fn release(replica: &ServicePod) -> String {
    let whose = if replica.pod.is_ours { "" } else { "upstream's " };
    format!("{whose}{}", replica.pod.version().unwrap_or("an image without a tag"))
}

pub fn versions(facts: &Facts) -> Verdict {
    Verdict::of(&facts.services, |services| {
        let releases = |service: &Service| service.replicas.iter().map(release).collect::<BTreeSet<_>>();
        let running = || services.iter().filter(|service| !service.replicas.is_empty());
        let all: BTreeSet<_> = running().flat_map(releases).collect();
        let each = running()
            .map(|service| format!("{} {}", service.role.name(), Vec::from_iter(releases(service)).join(" and ")));
        let each = each.collect::<Vec<_>>().join(", ");
        let minors =
            running().flat_map(|service| &service.replicas).filter_map(|one| minor_version(one.pod.version()?));
        match all.first() {
            None => Verdict::unknown(&"no pod exists"),
            Some(only) if all.len() == 1 => Verdict::ok(format!("all services run {only}")),
            _ if minors.collect::<BTreeSet<_>>().len() > 1 || running().any(|service| releases(service).len() > 1) => {
                Verdict::warning(
                    format!("releases are mixed: {each}"),
                    "finish the upgrade, or roll it back",
                    "docs/upgrade.md",
                )
            }
            _ => Verdict::ok(each),
        }
    })
}

/// Notes the replicas that use over 80 % of their limit of connections, memory or open files, which more sidecars may
/// exceed. `None` if there are none.
pub fn capacity(facts: &Facts) -> Option<Verdict> {
    let (mut near, mut fixes) = (Vec::new(), BTreeSet::new());
    for service in facts.services.iter().flatten() {
        let name = service.role.name();
        let values =
            if service.role == Role::Injector { "dapr_sidecar_injector".into() } else { format!("dapr_{name}") };
        for (pod, metrics) in service.metrics() {
            let mut limits = metrics.above("dapr_limit_used_ratio", "limit", NEAR_LIMIT);
            let connections = metrics.sum(&format!("dapr_{name}_connections_used_ratio"));
            limits.extend(connections.filter(|used| *used > NEAR_LIMIT).map(|_| "connections"));
            for limit in limits {
                near.push(format!("{} of {}", limit.replace('_', " "), pod.name));
                fixes.insert(match limit {
                    "connections" => format!("{values}.maxConnections"),
                    "memory" => format!("{values}.resources.limits.memory"),
                    _ => "the container runtime's limit of open files".into(),
                });
            }
        }
    }
    (!near.is_empty()).then(|| {
        let (message, fix) =
            (format!("over 80 % of a limit is used: {}", some(near)), format!("raise {}", some(fixes)));
        Verdict::note(&message, &fix, "docs/production.md#cpu-and-memory")
    })
}

/// Checks that the operator's watches of Kubernetes objects are not stale. `None` for upstream's operator, which has no
/// such metric.
pub fn watches(operator: &Service) -> Option<Verdict> {
    if !operator.is_ours() {
        return None;
    }
    let stale = operator.metrics().find_map(|(pod, metrics)| {
        let kinds = metrics.above("dapr_operator_watch_stale_seconds", "kind", STALE_SECONDS);
        (!kinds.is_empty())
            .then(|| format!("{} has had no update from its watch of {} for over 5 minutes", pod.name, some(kinds)))
    });
    Some(match stale {
        Some(message) => Verdict::failed(
            message,
            "look for `cannot list or watch` in its log: the API server does not answer, or a right is missing",
            "docs/operator.md#when-a-change-does-not-arrive",
        ),
        None if operator.metrics().next().is_none() => Verdict::unknown(&operator.silence()),
        None => Verdict::ok("the operator follows the changes of resources"),
    })
}

/// Checks whether this release can replace the installed one, going by the operator's version and the scheduler's
/// replicas.
pub fn upgrade(facts: &Facts) -> Verdict {
    const FROM_UPSTREAM: &str = "docs/upgrade.md#from-upstreams-chart";
    let this = env!("CARGO_PKG_VERSION");
    let Some(operator) = facts.service(Role::Operator).and_then(|operator| operator.replicas.first()) else {
        return Verdict::unknown(&"the operator has no pod whose image shows its version");
    };
    let installed = release(operator);
    let scheduler = facts.service(Role::Scheduler).filter(|scheduler| !scheduler.is_ours());
    match operator.pod.version().and_then(minor_version) {
        None => Verdict::unknown(&format!("the operator runs {installed}")),
        Some(found) if found < OLDEST => Verdict::failed(
            format!("{installed} is too old for an upgrade to {this}"),
            format!("upgrade to upstream's {}.{} first", OLDEST.0, OLDEST.1),
            FROM_UPSTREAM,
        ),
        Some(found) if Some(found) > minor_version(this) => Verdict::failed(
            format!("{installed} is newer than {this}"),
            "use the kubectl-dapr of the release that you want to install",
            "docs/support.md",
        ),
        Some(_) if scheduler.is_some_and(|scheduler| !scheduler.replicas.is_empty() && scheduler.wanted != Some(3)) => {
            Verdict::warning(
                "the jobs of upstream's scheduler are migrated only from three replicas",
                "keep upstream's scheduler with dapr_scheduler.implementation=upstream, or export the jobs",
                "docs/scheduler.md#data-migration-from-upstream",
            )
        }
        Some(_) => {
            let is_older = operator.pod.version().and_then(parse_release) > parse_release(this);
            let note = is_older.then_some("set global.tag, or new pods get an older sidecar than now");
            Verdict::ok(format!("{installed} can be replaced by {this}")).noting(note)
        }
    }
}
