//! The checks of the apps' pods: whether each has its sidecar, and whether the sidecars run, have a supported version
//! and trust the current roots. One more check reports the errors that `analyze` finds.

use std::collections::{BTreeMap, BTreeSet};

use jiff::{SignedDuration, Timestamp};

use super::facts::Facts;
use super::patches::Patches;
use super::services::OLDEST;
use super::verdict::Verdict;
use crate::core::facts::certificate::{RetiredRoots, Trust};
use crate::core::facts::identity::Identity;
use crate::core::facts::pod::Pod;
use crate::core::facts::role::Role;
use crate::core::output::words::{count, minor_version, some, when};

const RESTART: &str = "restart them, for example with kubectl rollout restart";
const RESTART_OUTDATED: &str = "run kubectl dapr restart --all-namespaces";
const ROTATION: &str = "docs/sentry.md#rotate-the-root-certificate";
const RETIRE: &str = "docs/sentry.md#cancel-a-rotation-or-retire-a-root";

/// Counts and names pods for a message, as in "2 pods (shop/a, shop/b)".
pub(super) fn listed(pods: &[&Pod]) -> String {
    format!("{} ({})", count(pods.len(), "pod"), some(pods.iter().map(|pod| pod.path())))
}

pub fn injected(pods: &[Pod]) -> Verdict {
    let lacking: Vec<_> = pods.iter().filter(|pod| pod.container.is_none()).collect();
    if lacking.is_empty() {
        return Verdict::ok(format!("every pod that asks for a sidecar has one ({})", pods.len()));
    }
    let reason = lacking.iter().find_map(|pod| Some(format!("{}: {}", pod.name, pod.skipped.as_ref()?)));
    let reason =
        reason.unwrap_or_else(|| "the injector was not asked, did not answer, or did not allow the creator".into());
    let fix = format!("remove the cause, and {RESTART}");
    Verdict::failed(
        format!("no sidecar in {}; {reason}", listed(&lacking)),
        fix,
        "docs/injector.md#when-a-pod-gets-a-sidecar",
    )
}

pub fn running(pods: &[Pod]) -> Verdict {
    let exited: Vec<_> = pods.iter().filter(|pod| pod.container.as_ref().is_some_and(|one| one.has_exited)).collect();
    match exited.first() {
        None => Verdict::ok("no sidecar is down after an exit"),
        Some(Pod { namespace, app_id, .. }) => Verdict::warning(
            format!("the sidecar has exited in {}", listed(&exited)),
            format!("kubectl dapr describe app {} --namespace {namespace}", app_id.as_deref().unwrap_or_default()),
            "docs/troubleshooting.md#symptoms",
        ),
    }
}

/// Checks that the sidecars have a supported version, as far as their image tags tell. Known vulnerabilities only add a
/// note, so that a setup which passed `--strict` before still does.
pub fn versions(pods: &[Pod], facts: &Facts, patches: &Patches) -> Verdict {
    supported(pods, facts).noting(vulnerabilities(pods, patches))
}

fn vulnerabilities(pods: &[Pod], patches: &Patches) -> Option<String> {
    let (vulnerable, remedies): (Vec<_>, Vec<_>) =
        pods.iter().filter_map(|pod| Some((pod, patches.remedy(pod.version()?)?))).unzip();
    let fixes: BTreeSet<_> = remedies.iter().map(|remedy| remedy.patch).collect();
    let unfixed: BTreeSet<_> = remedies.iter().filter_map(|remedy| remedy.unfixed).collect();
    let unfixed = (!unfixed.is_empty()).then(|| some(unfixed.iter().map(|[major, minor]| format!("{major}.{minor}"))));
    // Say "probably" for a minor version without a known fix: although unmaintained, it may have got a patch after this
    // release.
    let has = if unfixed.is_some() { "probably has" } else { "has" };
    let unfixed = unfixed.map(|versions| format!("no patch of {versions} is known to be safe; ")).unwrap_or_default();
    (!vulnerable.is_empty()).then(|| {
        format!(
            "daprd {has} published vulnerabilities in {}; {unfixed}use at least {}",
            listed(&vulnerable),
            some(fixes)
        )
    })
}

fn supported(pods: &[Pod], facts: &Facts) -> Verdict {
    let operator = facts.service(Role::Operator).and_then(|operator| operator.replicas.first());
    let newest = operator.and_then(|operator| minor_version(operator.pod.version()?));
    let is_unsupported = |version| version < OLDEST || newest.is_some_and(|newest| version > newest);
    let unsupported = pods.iter().filter(|pod| pod.version().and_then(minor_version).is_some_and(is_unsupported));
    let unsupported: Vec<_> = unsupported.collect();
    if !unsupported.is_empty() {
        let message = format!("daprd is older than 1.16 or newer than the control plane in {}", listed(&unsupported));
        return Verdict::warning(
            message,
            format!("correct dapr.io/sidecar-image if it is set, and {RESTART}"),
            "docs/support.md",
        );
    }
    let mut counts = BTreeMap::<&str, usize>::new();
    for pod in pods.iter().filter(|pod| pod.container.is_some()) {
        *counts.entry(pod.version().unwrap_or("no tag")).or_default() += 1;
    }
    let parts: Vec<_> = counts.iter().map(|(version, pods)| format!("{version} in {}", count(*pods, "pod"))).collect();
    Verdict::ok(if parts.is_empty() { "there are no sidecars".into() } else { parts.join(", ") })
}

/// When the old CA of a root rotation expires. This comes from sentry's metrics and not from the root's certificate,
/// because the old issuer may expire years before its root.
fn old_root_end(facts: &Facts) -> Option<Timestamp> {
    let replicas = facts.service(Role::Sentry)?.metrics();
    let ends = replicas.filter_map(|(_, metrics)| metrics.sum("dapr_sentry_old_root_end_timestamp_seconds"));
    let seconds = ends.filter(|end| *end > 0.0).reduce(f64::min)?;
    Timestamp::from_duration(SignedDuration::try_from_secs_f64(seconds).ok()?).ok()
}

/// Checks the trust domain and the namespace that the sidecars expect. [`roots`] checks their CA.
pub fn identity(pods: &[Pod], facts: &Facts) -> Verdict {
    let Some(sentry) = facts.service(Role::Sentry).and_then(|sentry| sentry.replicas.first()) else {
        return facts.services.as_ref().map_or_else(Verdict::unknown, |_| Verdict::unknown(&"sentry has no pod"));
    };
    let identity = Identity::of(Some(&sentry.pod), Vec::new());
    let (cut_off, reasons): (Vec<_>, Vec<_>) =
        pods.iter().filter_map(|pod| Some((pod, identity.mismatch(pod)?))).unzip();
    let Some(reason) = reasons.first() else {
        return Verdict::ok("no sidecar expects another trust domain or namespace");
    };
    let message = format!("sidecars are cut off in {}; {} expects {reason}", listed(&cut_off), cut_off[0].name);
    Verdict::failed(
        message,
        format!("{RESTART_OUTDATED}; or install with the former values"),
        "docs/backup.md#restoring",
    )
}

pub fn roots(pods: &[Pod], facts: &Facts) -> Verdict {
    Verdict::of(&facts.anchors, |published| {
        let trust = |pod: &Pod| Trust::of(&pod.container.as_ref()?.anchors, published);
        let with = |wanted| pods.iter().filter(|pod| trust(pod) == Some(wanted)).collect::<Vec<_>>();
        let (foreign, old) = (with(Trust::Foreign), with(Trust::Old));
        let has_retired =
            |pod: &&Pod| pod.container.as_ref().is_some_and(|it| facts.retired_roots.are_among(&it.anchors));
        let retired: Vec<_> = pods.iter().filter(has_retired).collect();
        if published.is_empty() {
            Verdict::unknown(&"no root is published")
        } else if !foreign.is_empty() {
            let message = format!("sidecars trust another CA, and can connect to nothing new, in {}", listed(&foreign));
            Verdict::failed(message, format!("{RESTART_OUTDATED}; or restore the former CA"), ROTATION)
        } else if !retired.is_empty() {
            let message = format!("sidecars still trust a retired root in {}", listed(&retired));
            Verdict::warning(message, format!("{RESTART_OUTDATED}; {}", RetiredRoots::PRICE), RETIRE)
        } else if !old.is_empty() {
            let message = format!("sidecars have only the old root in {}", listed(&old));
            let end = old_root_end(facts).map(|end| {
                format!("; that root stops working {}, on {}", when(end, facts.now), end.strftime("%Y-%m-%d %H:%M UTC"))
            });
            Verdict::warning(message + &end.unwrap_or_default(), format!("before then, {RESTART_OUTDATED}"), ROTATION)
        } else {
            Verdict::ok("no sidecar lacks a current root")
        }
    })
}

pub fn resources(faulty: &[String]) -> Verdict {
    if faulty.is_empty() {
        return Verdict::ok("`analyze` finds no error");
    }
    let message = format!("errors in {} ({})", count(faulty.len(), "object"), some(faulty));
    Verdict::warning(message, "kubectl dapr analyze --all-namespaces", "docs/analyze.md")
}
