//! Groups the evidence about the cluster by app, as the input for the modules that look for problems. An app exists if
//! a workload, a pod, a job or the actor type of a workflow names its ID.

use std::collections::{BTreeMap, HashMap};

use jiff::{SignedDuration, Timestamp};
use rules::Finding;

use super::evidence::{Answers, Evidence};
use super::symptom::Symptom;
use crate::core::facts::event::Event;
use crate::core::facts::given_up::GivenUp;
use crate::core::facts::log::{Line, Log};
use crate::core::facts::pod::{Container, Pod};
use crate::core::facts::resource::{Resource, Survey};
use crate::core::facts::role::Role;
use crate::core::facts::seen::Unseen;
use crate::core::facts::sidecar::Metadata;
use crate::core::facts::workload::Workload;
use crate::core::jobs::Job;
use crate::core::output::words::some;
use crate::core::traffic::{Counts, Peer, Reading};

/// The grace period for a pod's start, and for other conditions that may be transient, before they count as a fault.
pub const GRACE: SignedDuration = SignedDuration::from_mins(1);
/// For how long a failure in a log, or an exit of a container, counts as recent.
pub const RECENT: SignedDuration = SignedDuration::from_mins(5);
/// Advice for failures that are only a note, because they were not observed for long enough.
pub const WATCH: &str = "`kubectl dapr apps --interval 1m` watches for a minute";

/// One app whose health is judged, with the evidence that belongs to it.
pub struct Subject<'a> {
    pub namespace: &'a str,
    pub id: &'a str,
    pub pods: Vec<&'a Pod>,
    pub workloads: Vec<&'a Workload>,
    /// The app's jobs, and the reminders of its actor types and workflows.
    pub jobs: Vec<&'a Job>,
    /// The app's jobs and reminders whose delivery retries were exhausted, latest failure first.
    pub given_up: Vec<&'a GivenUp>,
    /// The warning Events about the app's pods and workloads.
    events: Vec<&'a Event>,
    pub survey: &'a Survey,
    pub evidence: &'a Evidence,
}

/// A pod whose sidecar is running, with what was read from that sidecar.
#[derive(Clone, Copy)]
pub struct Running<'a> {
    pub pod: &'a Pod,
    pub daprd: &'a Container,
    pub answers: Option<&'a Answers>,
}

impl<'a> Running<'a> {
    pub fn reported(self) -> Option<&'a Metadata> {
        self.answers?.reported.as_ref().ok()
    }

    pub fn log(self) -> Option<&'a Log> {
        self.answers?.log.as_ref().ok()
    }

    pub fn reading(self) -> Option<&'a Reading> {
        self.answers?.reading()
    }

    /// The log lines that report failures, newest first.
    pub fn failures(self) -> impl Iterator<Item = &'a Line> {
        self.log().into_iter().flat_map(Log::failures)
    }

    /// The requests between the scrapes, by peer.
    pub fn recent(self) -> impl Iterator<Item = (&'a Peer, &'a Counts)> {
        self.reading().into_iter().flat_map(|reading| &reading.recent)
    }

    /// Whether the sidecar was given no address for placement or the scheduler, which disables what depends on it.
    pub fn lacks_address(self, role: Role) -> bool {
        self.daprd.flag(&format!("--{}-host-address", role.name())).is_none_or(str::is_empty)
    }

    /// The fix to suggest if this sidecar is not connected to placement or the scheduler.
    pub fn way_to(self, app: &Subject<'_>, role: Role) -> String {
        let off = format!("remove the empty annotation dapr.io/{0}-host-address, or install {0}", role.name());
        if self.lacks_address(role) { off } else { app.way_to(role) }
    }

    /// Whether the sidecar has counted any request for this Component.
    pub fn has_used(self, component: &str) -> bool {
        self.answers.into_iter().flat_map(Answers::flows).any(|(peer, _)| peer.name == component)
    }

    pub fn symptoms(self) -> impl Iterator<Item = Symptom<'a>> {
        self.reading().into_iter().flat_map(Symptom::all)
    }

    /// The sidecar's last log line that contains any of the substrings `parts`.
    pub fn logged(self, parts: &[&str]) -> Option<&'a Line> {
        self.log()?.last(parts)
    }

    /// The last log line with one of `faults` that no line with one of `cures` follows, as in [`Log::standing`]. The
    /// cures are logged at the level `info`, so this returns `None` if the sidecar's log level hides them.
    pub fn standing(self, faults: &[&str], cures: &[&str]) -> Option<&'a Line> {
        let tells_cures = matches!(self.daprd.flag("--log-level"), None | Some("info" | "debug"));
        self.log().filter(|_| tells_cures)?.standing(faults, cures)
    }

    pub fn actor_types(self) -> impl Iterator<Item = &'a str> {
        let types = self.reported().into_iter().flat_map(|reported| &reported.actor_runtime.active_actors);
        types.map(|actors| actors.actor_type.as_str())
    }
}

impl<'a> Subject<'a> {
    /// Builds all apps from the evidence, sorted by namespace and app ID.
    pub fn all(survey: &'a Survey, evidence: &'a Evidence) -> Vec<Self> {
        let new = |(namespace, id): (&'a str, &'a str)| {
            let (pods, workloads, jobs, given_up, events) = Default::default();
            Self { namespace, id, pods, workloads, jobs, given_up, events, survey, evidence }
        };
        let mut apps = BTreeMap::new();
        let mut owners = HashMap::new();
        for (key, pods) in survey.apps() {
            owners.extend(pods.iter().map(|pod| ((key.0, "Pod", pod.name.as_str()), key)));
            apps.insert(key, Self { pods, ..new(key) });
        }
        for workload in &survey.workloads {
            let key = (workload.namespace.as_str(), workload.app_id.as_str());
            owners.insert((key.0, workload.kind.name(), &workload.name), key);
            apps.entry(key).or_insert_with(|| new(key)).workloads.push(workload);
        }
        for event in evidence.events.iter().flatten() {
            let owner = owners.get(&(event.namespace.as_str(), event.kind.as_str(), event.name.as_str()));
            if let Some(app) = owner.and_then(|key| apps.get_mut(key)) {
                app.events.push(event);
            }
        }
        let mut hosts = HashMap::new();
        for app in apps.values() {
            hosts.extend(app.running().flat_map(Running::actor_types).map(|name| ((app.namespace, name), app.id)));
        }
        for job in evidence.jobs.iter().flat_map(|jobs| &jobs.jobs) {
            let namespace = job.namespace.as_str();
            let host = job.actor_type().and_then(|name| hosts.get(&(namespace, name)).copied());
            let key = (namespace, job.workflow_app().or(host).unwrap_or(&job.app_id));
            apps.entry(key).or_insert_with(|| new(key)).jobs.push(job);
        }
        for job in evidence.jobs.iter().flat_map(|jobs| &jobs.given_up) {
            let namespace = job.namespace.as_str();
            let host = job.actor.as_ref().and_then(|actor| hosts.get(&(namespace, actor.split_once('/')?.0)).copied());
            if let Some(app) = apps.get_mut(&(namespace, host.unwrap_or(&job.app_id))) {
                app.given_up.push(job);
            }
        }
        apps.into_values().collect()
    }

    /// The number of pods that the app's workloads ask for.
    pub fn wanted(&self) -> usize {
        self.workloads.iter().map(|workload| workload.wanted).sum()
    }

    /// The number of ready pods that have a sidecar.
    pub fn ready(&self) -> usize {
        self.pods.iter().filter(|pod| pod.is_ready && pod.container.is_some()).count()
    }

    pub fn answers(&self, pod: &Pod) -> Option<&'a Answers> {
        self.evidence.answers.get(&pod.path())
    }

    pub fn sidecar(&self, pod: &'a Pod) -> Option<Running<'a>> {
        Some(Running { pod, daprd: pod.running()?, answers: self.answers(pod) })
    }

    pub fn running(&self) -> impl Iterator<Item = Running<'a>> {
        self.pods.iter().filter_map(|pod| self.sidecar(pod))
    }

    /// The running sidecars of the app's ready pods.
    pub fn serving(&self) -> impl Iterator<Item = Running<'a>> {
        self.running().filter(|sidecar| sidecar.pod.is_ready)
    }

    /// The latest warning Event that is about the pod or workload `name` and passes `is_wanted`.
    pub fn event(&self, name: &str, is_wanted: impl Fn(&Event) -> bool) -> Option<&'a Event> {
        self.events
            .iter()
            .copied()
            .filter(|event| event.name == name && is_wanted(event))
            .max_by_key(|event| event.last)
    }

    /// The Dapr resources in the app's namespace whose scopes allow the app.
    pub fn resources(&self) -> impl Iterator<Item = &'a Resource> {
        self.survey.resources.iter().filter(|resource| resource.namespace == self.namespace && resource.allows(self.id))
    }

    pub fn components(&self) -> impl Iterator<Item = &'a Resource> {
        self.resources().filter(|resource| resource.kind == "Component")
    }

    /// Whether all objects of these kinds were read. Only then may a cause say that one of them is missing.
    pub fn knows_all(&self, plurals: &[&str]) -> bool {
        plurals.iter().all(|plural| self.survey.gap(plural).is_none())
    }

    pub fn lacks_actor_store(&self) -> bool {
        self.knows_all(&["components"]) && !self.resources().any(|resource| resource.is_actor_store)
    }

    /// Whether the app has ready pods, but none of them has an app port, so that it cannot be called.
    pub fn lacks_port(&self) -> bool {
        self.ready() > 0 && self.serving().all(|sidecar| sidecar.daprd.app_port().is_none())
    }

    /// Advice that points to `kubectl dapr describe app` for this app.
    pub fn describe(&self) -> String {
        format!("`kubectl dapr describe app {} --namespace {}` tells more", self.id, self.namespace)
    }

    pub fn findings(&self) -> impl Iterator<Item = &'a Finding> {
        self.survey.findings.iter().filter(|finding| {
            finding.concerns(self.namespace, self.id) || self.workloads.iter().any(|one| one.has_error(finding))
        })
    }

    /// Whether at least `time` has passed since `since`. False if `since` is not known.
    pub fn has_lasted(&self, since: Option<Timestamp>, time: SignedDuration) -> bool {
        since.is_some_and(|since| self.evidence.now.duration_since(since) >= time)
    }

    pub fn is_recent(&self, line: &Line) -> bool {
        !self.has_lasted(line.time, RECENT)
    }

    /// The fix to suggest for a sidecar that cannot reach this control plane service.
    pub fn way_to(&self, role: Role) -> String {
        let name = role.name();
        if self.evidence.stopped.contains(&role) {
            return format!("{name} has no ready replica; `kubectl dapr check` tells why");
        }
        match self.pods.iter().find(|pod| self.evidence.identity.mismatch(pod).is_some()) {
            Some(cut_off) => format!("`{}`", cut_off.restart_command()),
            None => format!("`kubectl dapr check` tests {name}; if it works, a NetworkPolicy or DNS may be in the way"),
        }
    }

    /// The command that shows a container's log.
    pub fn logs(&self, pod: &Pod, container: &str) -> String {
        format!("kubectl logs --namespace {} {} --container {container}", self.namespace, pod.name)
    }

    /// Describes what could not be read about the app, in at most one sentence each for the sidecars' metadata, their
    /// logs, their metrics, and the outcome of failed jobs.
    pub fn not_known(&self) -> Vec<String> {
        let sentence = |what: &str, reason: fn(&Answers) -> Option<&Unseen>| {
            let silent = self.running().filter(|sidecar| sidecar.daprd.is_ready);
            let silent =
                silent.filter_map(|one| Some((&one.pod.name, one.answers.map_or(Some(&Unseen::Late), reason)?)));
            let (pods, reasons): (Vec<_>, Vec<_>) = silent.unzip();
            reasons.first().map(|reason| format!("{what} of {}: {reason}", some(pods)))
        };
        let report = sentence("the sidecar's report", |answers| answers.reported.as_ref().err());
        let log = sentence("the sidecar's log", |answers| answers.log.as_ref().err());
        let metrics = sentence("the sidecar's metrics", |answers| match answers.counters.as_ref()? {
            Ok(reading) => reading.missed.as_ref(),
            Err(reason) => Some(reason),
        });
        let metrics = metrics.filter(|_| report.is_none());
        [report, log, metrics, self.fate_of_jobs()].into_iter().flatten().collect()
    }

    /// A sentence if a sidecar has recently logged a failed job, but the scheduler could not be asked whether it gave
    /// the job up. Only the scheduler's answer shows whether such a failure is a fault.
    fn fate_of_jobs(&self) -> Option<String> {
        let failure = |sidecar: Running<'a>| sidecar.logged(&["failed to invoke schedule app job"]);
        self.serving().filter_map(failure).find(|line| self.is_recent(line))?;
        let reason = match &self.evidence.jobs {
            Ok(jobs) => jobs.given_up_not_known.clone()?,
            Err(reason) => reason.to_string(),
        };
        Some(format!("whether the failed jobs have exhausted their retries: {reason}"))
    }
}
