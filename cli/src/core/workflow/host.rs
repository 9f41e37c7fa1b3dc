//! What is known about an app's workflows without reading its state store: its workers, its concurrency limits, and its
//! reminders in the scheduler.
//!
//! A *worker* is the part of an app that connects to its sidecar to run workflow code. A *turn* is one run of an
//! instance's code, which a reminder triggers.

use std::collections::BTreeMap;

use jiff::Timestamp;
use serde_json::Value;

use crate::core::facts::sidecar::Sidecar;
use crate::core::jobs::Job;
use crate::core::output::words::{items, text};

/// The workflow facts of all apps, by namespace and app ID.
#[derive(Debug, Default)]
pub struct Hosts {
    apps: BTreeMap<(String, String), Host>,
    /// When the reminders were read. `None` if some could not be read, in which case no reminder may be reported as
    /// missing.
    pub all_read_at: Option<Timestamp>,
}

/// The workflow facts of one app.
#[derive(Debug, Default)]
pub struct Host {
    pub namespace: String,
    pub app_id: String,
    /// The names of the pods whose sidecar is running. Pods with a worker come first.
    pub pods: Vec<String>,
    /// The sidecar of the first pod in `pods`. `None` if no sidecar is running.
    pub gateway: Option<Gateway>,
    /// The number of sidecars that report a connected worker.
    pub workers: usize,
    /// For each worker that can get no work, the service to which its sidecar is not connected.
    cut_off: Vec<&'static str>,
    /// Whether the metadata of some running sidecar could not be read, so that `workers` may be too low.
    pub is_silent: bool,
    /// The field `spec.workflow` of the app's Configuration, which has the concurrency limits.
    limits: Value,
    /// The reminders that trigger a turn or fire a timer, by instance ID.
    pub turns: BTreeMap<String, Vec<Job>>,
    /// The reminders that run an activity in this app, by instance ID. The instance itself may belong to another app.
    pub activities: BTreeMap<String, Vec<Job>>,
}

/// A sidecar through which a user can control the app's workflows, for example to suspend or terminate one.
#[derive(Clone, Debug)]
pub struct Gateway {
    pub pod: String,
    /// Whether it is a native sidecar (an init container), which the `dapr` CLI does not find.
    pub is_native: bool,
    /// The name and the key of the Secret with the sidecar's API token, if it requires one. The `dapr` CLI does not
    /// read that Secret.
    pub token: Option<(String, String)>,
}

/// Extracts the instance ID from the actor ID of an activity, which has the form `INSTANCE::TASK::GENERATION`.
fn instance_of(activity: &str) -> &str {
    let without_number =
        |id| str::rsplit_once(id, "::").filter(|(_, end)| end.parse::<u64>().is_ok()).map_or(id, |(rest, _)| rest);
    without_number(without_number(activity))
}

impl Hosts {
    pub fn new(sidecars: &[Sidecar], jobs: Vec<Job>, configurations: &[Value]) -> Self {
        let mut hosts = Self::default();
        for sidecar in sidecars.iter().filter(|sidecar| sidecar.is_running) {
            let host = hosts.entry(&sidecar.namespace, &sidecar.app_id);
            let has_worker =
                sidecar.actor_types().any(|actors| actors.is_internal() && actors.actor_type.ends_with(".workflow"));
            host.pods.insert(if has_worker { 0 } else { host.pods.len() }, sidecar.pod.clone());
            if has_worker || host.gateway.is_none() {
                let (pod, token) = (sidecar.pod.clone(), sidecar.api_token.clone());
                host.gateway = Some(Gateway { pod, is_native: sidecar.is_native, token });
            }
            host.workers += usize::from(has_worker);
            host.cut_off.extend(sidecar.reported.iter().filter(|_| has_worker).find_map(|it| match () {
                () if !it.is_placed() => Some("placement"),
                () => it.scheduler.connected_addresses.is_empty().then_some("the scheduler"),
            }));
            host.is_silent |= sidecar.reported.is_err();
            let is_its = |one: &&Value| {
                one["metadata"]["namespace"] == *sidecar.namespace
                    && sidecar.configuration.as_deref() == Some(text(&one["metadata"]["name"]))
            };
            host.limits =
                configurations.iter().find(is_its).map(|one| one["spec"]["workflow"].clone()).unwrap_or_default();
        }
        for job in jobs {
            let Some((app_id, (actor_type, id))) =
                job.workflow_app().zip(job.actor.as_ref().and_then(|actor| actor.split_once('/')))
            else {
                continue;
            };
            let host = hosts.entry(&job.namespace, app_id);
            match actor_type.rsplit('.').next() {
                Some("workflow") => host.turns.entry(id.into()).or_default().push(job),
                Some("activity") => host.activities.entry(instance_of(id).into()).or_default().push(job),
                _ => {}
            }
        }
        hosts
    }

    /// Returns the entry of an app, and creates an empty one if there is none.
    pub fn entry(&mut self, namespace: &str, app_id: &str) -> &mut Host {
        let new = || Host { namespace: namespace.into(), app_id: app_id.into(), ..Host::default() };
        self.apps.entry((namespace.into(), app_id.into())).or_insert_with(new)
    }

    pub fn get(&self, namespace: &str, app_id: &str) -> Option<&Host> {
        self.apps.get(&(namespace.into(), app_id.into()))
    }

    pub fn all(&self) -> impl Iterator<Item = &Host> {
        self.apps.values()
    }
}

impl Host {
    pub fn has_workflows(&self) -> bool {
        self.workers > 0 || !self.turns.is_empty() || !self.activities.is_empty()
    }

    /// Whether the app certainly has no worker: none is reported, and every running sidecar has answered.
    pub fn lacks_worker(&self) -> bool {
        self.workers == 0 && !self.is_silent
    }

    /// If every worker's sidecar is disconnected from placement or the scheduler, names the service that the first one
    /// lacks. `None` also if the metadata of some running sidecar could not be read.
    pub fn cut_off_from(&self) -> Option<&'static str> {
        self.cut_off.first().copied().filter(|_| self.cut_off.len() == self.workers && !self.is_silent)
    }

    /// The IDs of the instances that have a reminder for a turn, a timer or an activity in this app.
    pub fn unfinished(&self) -> impl Iterator<Item = &String> {
        self.turns.keys().chain(self.activities.keys().filter(|id| !self.turns.contains_key(*id)))
    }

    /// The highest number of failed attempts among the instance's reminders.
    pub fn failed_attempts(&self, id: &str) -> u32 {
        let work = self.turns.get(id).into_iter().chain(self.activities.get(id)).flatten();
        work.map(|job| job.failed_attempts).max().unwrap_or_default()
    }

    /// Finds a concurrency limit for this activity that is lower than the number of all the app's pending activities. A
    /// limit per sidecar is multiplied by the number of workers for this comparison. Returns the Configuration field of
    /// that limit, and its configured value.
    pub fn exceeded_limit(&self, activity: &str) -> Option<(String, u64)> {
        let waiting = self.activities.values().map(Vec::len).sum::<usize>() as u64;
        let named = items(&self.limits["activityConcurrencyLimits"]).iter().find(|limit| limit["name"] == activity);
        let limits = [
            ("activityConcurrencyLimits", named.map_or(&Value::Null, |limit| &limit["maxConcurrent"]), 1),
            ("globalMaxConcurrentActivityInvocations", &self.limits["globalMaxConcurrentActivityInvocations"], 1),
            ("maxConcurrentActivityInvocations", &self.limits["maxConcurrentActivityInvocations"], self.workers as u64),
        ];
        limits.into_iter().find_map(|(field, limit, times)| {
            let limit = limit.as_u64().filter(|limit| *limit > 0 && waiting > limit.saturating_mul(times))?;
            Some((format!("spec.workflow.{field}"), limit))
        })
    }
}
