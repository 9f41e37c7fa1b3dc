//! Decides whether each app works, and if not, why. `check`, `apps`, `describe app` and the web pages all show this
//! same result.
//!
//! The submodule `state` judges whether an app's requests succeed now, and the other submodules look for known
//! causes of trouble. A cause is a *fault* only if the app certainly cannot start, be called, reach what it needs, or
//! get its messages or jobs. Anything that can also occur in a working app is only a *note*, because a fault changes
//! the exit code of `check --strict`.

mod actors;
mod calls;
mod cause;
mod evidence;
mod jobs;
mod messages;
mod peers;
mod pods;
mod questions;
mod requests;
mod secrets;
mod sidecar;
mod state;
mod subject;
mod surroundings;
mod symptom;
#[cfg(test)]
mod tests;
mod view;

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;
use rules::{Severity, rule};
use serde::Serialize;

use super::facts::resource::{Gap, Survey};
use super::facts::seen::Unseen;
use super::traffic::{Flows, Kind};
pub use cause::Cause;
pub use evidence::{Answers, Evidence};
pub use questions::Questions;
use subject::{Running, Subject};
pub use surroundings::Surroundings;

/// The health of an app. The variants are ordered from the worst to the best.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum Health {
    /// The app has a fault, and no ready pod.
    Down,
    /// The app has a fault, although a pod is ready.
    Degraded,
    /// No fault was found, but no pod is ready yet.
    Starting,
    /// No fault was found, but something could not be read, or the app's requests fail in a way that may be normal.
    Unknown,
    Healthy,
    /// The app is meant to have no running pod now, for example because it is scaled to zero.
    #[default]
    Idle,
}

#[derive(Clone, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct AppHealth {
    pub namespace: String,
    pub app_id: String,
    pub health: Health,
    /// When the app's oldest fault began, if that is known.
    pub since: Option<Timestamp>,
    pub ready_pods: usize,
    /// The number of pods that exist or that the workloads ask for, whichever is larger.
    pub pods: usize,
    pub workloads: Vec<String>,
    pub sidecar_versions: Vec<String>,
    /// The app's faults, followed by its notes. Faults of its workloads and pods come first, because they may explain
    /// the others.
    pub causes: Vec<Cause>,
    /// Sentences about what could not be read from the app's sidecars, or could not be concluded from their answers.
    pub not_known: Vec<String>,
    /// Whether the app's sidecars or those of its callers have counted any request of a known kind. If not, `health`
    /// says nothing about whether requests would succeed.
    pub has_counted_requests: bool,
    /// The requests that the app's sidecars have counted since they started, by peer. `None` if no sidecar's metrics
    /// were read.
    #[serde(skip)]
    pub flows: Option<Flows>,
}

#[derive(Clone, Debug, Default, Serialize)]
#[expect(clippy::struct_field_names, reason = "the name is that of a JSON field")]
pub struct Apps {
    /// All apps, the least healthy first.
    pub apps: Vec<AppHealth>,
    /// The things that fail now, with faults before notes.
    pub failures: Vec<Failure>,
    /// The kinds of objects that could not be read, which may affect any app.
    pub gaps: Vec<Gap>,
}

/// One thing that fails now, such as a Component, with all the apps of a namespace that it affects.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Failure {
    pub namespace: String,
    pub app_ids: Vec<String>,
    /// The most informative of the affected apps' causes: a fault rather than a note, and then the one that began
    /// first.
    #[serde(flatten)]
    pub cause: Cause,
}

impl Failure {
    fn all(apps: &[AppHealth]) -> Vec<Self> {
        let mut groups = BTreeMap::<_, Vec<_>>::new();
        for app in apps {
            for cause in app.causes.iter().filter(|cause| cause.failing.is_some()) {
                // Each app has its own sidecar, so the faults of the sidecar's API are not grouped across apps.
                let own = (cause.is_fault && cause.reason == "RequestsFail").then_some(&app.app_id);
                groups.entry((&app.namespace, &cause.failing, own)).or_default().push((app.app_id.clone(), cause));
            }
        }
        let all = groups.into_iter().filter_map(|((namespace, ..), group)| {
            let (mut app_ids, causes): (Vec<_>, Vec<_>) = group.into_iter().unzip();
            app_ids.dedup();
            let cause = causes.into_iter().min_by_key(|it| (it.rank(), it.since.is_none(), it.since))?.clone();
            Some(Self { namespace: namespace.clone(), app_ids, cause })
        });
        let mut all: Vec<_> = all.collect();
        all.sort_by_key(|one| (one.cause.rank(), std::cmp::Reverse(one.app_ids.len())));
        all
    }
}

impl Health {
    pub fn is_broken(self) -> bool {
        self <= Self::Degraded
    }
}

impl AppHealth {
    /// The entry for an app ID that a resource mentions, but that no workload or pod has.
    pub fn absent(namespace: &str, app_id: &str) -> Self {
        let fix = "deploy it, or correct the resource that names it";
        let causes = vec![Cause::note("NoWorkload", "no workload or pod has this ID", fix)];
        Self { namespace: namespace.into(), app_id: app_id.into(), causes, ..Self::default() }
    }
}

impl Apps {
    pub fn judge(survey: &Survey, evidence: &Evidence) -> Self {
        let subjects = Subject::all(survey, evidence);
        let hosts = actors::Hosts::of(&subjects);
        let mut apps: Vec<_> = subjects.iter().map(|app| judge(app, &subjects, &hosts)).collect();
        // Only the caller's sidecar counts a call that is proxied to a gRPC app, so the callers' counters are used too.
        let flows = apps.iter().flat_map(|app| app.flows.iter().flatten().map(move |(peer, _)| (app, peer)));
        let calls = flows.filter(|(_, peer)| peer.kind == Kind::Call);
        let called: BTreeSet<_> = calls.map(|(app, peer)| format!("{}/{}", app.namespace, peer.name)).collect();
        for app in &mut apps {
            app.has_counted_requests |= called.contains(&app.path());
        }
        apps.sort_by_key(|app| (app.health, app.causes.is_empty()));
        // These kinds matter only to the rules of `analyze`, which itself reports when it cannot read them.
        let matters = |gap: &&Gap| !["secrets", "serviceaccounts", "horizontalpodautoscalers"].contains(&gap.plural);
        let gaps = survey.gaps.iter().filter(matters).cloned().chain(evidence.gaps()).collect();
        Self { failures: Failure::all(&apps), apps, gaps }
    }

    pub fn get(&self, namespace: &str, app_id: &str) -> Option<&AppHealth> {
        self.apps.iter().find(|app| app.namespace == namespace && app.app_id == app_id)
    }

    /// Why the pods could not be listed, in which case nothing useful is known about the apps.
    pub fn read_error(&self) -> Option<&Unseen> {
        self.gaps.iter().find(|gap| gap.plural == "pods").map(|gap| &gap.reason)
    }

    pub fn broken(&self) -> impl Iterator<Item = &AppHealth> {
        self.apps.iter().filter(|app| app.health.is_broken())
    }
}

fn judge<'a>(app: &Subject<'a>, apps: &[Subject<'a>], hosts: &actors::Hosts<'_>) -> AppHealth {
    let (mut requests, jobs) = (requests::causes(app, apps), jobs::causes(app));
    // `jobs::causes` has more detail than the sidecars' job counters. So a cause that comes from these counters is
    // dropped if `jobs::causes` found one that is at least as severe.
    let is_told = |cause: &Cause| jobs.iter().any(|job| job.is_fault >= cause.is_fault);
    requests.retain(|cause| !is_told(cause) || cause.peers.iter().all(|peer| peer.kind != Kind::Job));
    let found = [
        app.pods.iter().filter_map(|pod| sidecar::cut_off(app, pod)).collect(),
        secrets::causes(app),
        pods::causes(app),
        calls::causes(app, apps),
        messages::causes(app),
        actors::causes(app, hosts),
        jobs,
        mistakes(app),
        requests,
    ];
    let mut causes = Cause::merged(found.into_iter().flatten());
    let (ready, mut not_known) = (app.ready(), app.not_known());
    not_known.extend(causes.iter().filter(|cause| !cause.is_fault).find_map(|cause| cause.doubt.clone()));
    let pods = app.pods.iter().filter(|pod| !pod.has_done_its_work).count();
    let is_idle = app.pods.is_empty() && app.wanted() == 0;
    for cause in causes.iter_mut().filter(|_| is_idle) {
        cause.is_fault = false;
    }
    causes.sort_by_key(|cause| (cause.rank(), !cause.is_fault && cause.failing.is_none()));
    let faults = || causes.iter().filter(|cause| cause.is_fault);
    let health = match (faults().next(), ready) {
        (Some(_), 0) => Health::Down,
        (Some(_), _) => Health::Degraded,
        _ if app.survey.gap("pods").is_some() => Health::Unknown,
        _ if is_idle || (pods == 0 && !app.pods.is_empty()) => Health::Idle,
        (None, 0) => Health::Starting,
        _ if !not_known.is_empty() => Health::Unknown,
        _ => Health::Healthy,
    };
    let versions: BTreeSet<_> = app.pods.iter().filter_map(|pod| pod.version()).collect();
    let flows = app.serving().filter_map(Running::reading).map(|it| it.total.clone()).reduce(|mut all, more| {
        for (peer, counts) in more {
            all.entry(peer).or_default().add(&counts, 1.0);
        }
        all
    });
    AppHealth {
        namespace: app.namespace.into(),
        app_id: app.id.into(),
        health,
        since: faults().filter_map(|cause| cause.since).min(),
        ready_pods: ready,
        pods: app.pods.len().max(app.wanted()),
        workloads: app.workloads.iter().map(|workload| workload.title()).collect(),
        sidecar_versions: versions.into_iter().map(Into::into).collect(),
        causes,
        not_known,
        has_counted_requests: flows.iter().flatten().any(|(peer, _)| peer.kind != Kind::Api),
        flows,
    }
}

/// Turns the errors that `analyze` finds for the app into faults. `check` warns of those errors in any case. The rules
/// about a missing sidecar and a missing actor state store are left out, because other causes report these in more
/// detail.
fn mistakes(app: &Subject<'_>) -> Vec<Cause> {
    let is_left = |rule| [&rule::NO_SIDECAR, &rule::NO_ACTOR_STORE].contains(&rule);
    let errors = app.findings().filter(|finding| finding.severity == Severity::Error && !is_left(finding.rule));
    let causes = errors.map(|finding| {
        let message = format!("{} {}: {}", finding.object.kind_name, finding.object.name, finding.problem);
        Cause::fault(finding.rule.code, format!("{message}, so {}", finding.effect), &finding.fix)
    });
    causes.collect()
}
