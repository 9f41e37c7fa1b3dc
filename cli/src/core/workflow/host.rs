//! What is known about an app's workflows without its store: its workers, its limits, and the scheduler's reminders.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::core::facts::sidecar::Sidecar;
use crate::core::jobs::Job;
use crate::core::output::words::{items, text};

/// By namespace and app ID.
#[derive(Debug, Default)]
pub struct Hosts(BTreeMap<(String, String), Host>);

#[derive(Debug, Default)]
pub struct Host {
    pub namespace: String,
    pub app_id: String,
    /// The pods whose sidecar runs. Those with a worker come first.
    pub pods: Vec<String>,
    /// The sidecar of the first of them.
    pub gateway: Option<Gateway>,
    /// Those that report a worker.
    pub workers: usize,
    /// Whether a running sidecar has not reported.
    pub is_silent: bool,
    /// The field `spec.workflow` of its Configuration.
    limits: Value,
    /// The reminders that run a turn or a timer, by instance.
    pub turns: BTreeMap<String, Vec<Job>>,
    /// The reminders that run an activity here, by instance. The instance may be another app's.
    pub activities: BTreeMap<String, Vec<Job>>,
}

/// A sidecar through which a user can steer the workflows of its app.
#[derive(Clone, Debug)]
pub struct Gateway {
    pub pod: String,
    /// The `dapr` CLI does not find a native sidecar.
    pub is_native: bool,
    /// The name and the key of the Secret with its API token, which the `dapr` CLI does not read.
    pub token: Option<(String, String)>,
}

/// The ID of an activity's actor is that of the instance, then `::TASK::GENERATION`.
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

    /// Adds an app of which nothing is known, unless it is there.
    pub fn entry(&mut self, namespace: &str, app_id: &str) -> &mut Host {
        let new = || Host { namespace: namespace.into(), app_id: app_id.into(), ..Host::default() };
        self.0.entry((namespace.into(), app_id.into())).or_insert_with(new)
    }

    pub fn get(&self, namespace: &str, app_id: &str) -> Option<&Host> {
        self.0.get(&(namespace.into(), app_id.into()))
    }

    pub fn all(&self) -> impl Iterator<Item = &Host> {
        self.0.values()
    }
}

impl Host {
    pub fn has_workflows(&self) -> bool {
        self.workers > 0 || !self.turns.is_empty() || !self.activities.is_empty()
    }

    /// Whether it certainly has none.
    pub fn lacks_worker(&self) -> bool {
        self.workers == 0 && !self.is_silent
    }

    /// The instances for which the scheduler has work.
    pub fn unfinished(&self) -> impl Iterator<Item = &String> {
        self.turns.keys().chain(self.activities.keys().filter(|id| !self.turns.contains_key(*id)))
    }

    /// The most that a turn or an activity of the instance has failed.
    pub fn failed_attempts(&self, id: &str) -> u32 {
        let work = self.turns.get(id).into_iter().chain(self.activities.get(id)).flatten();
        work.map(|job| job.failed_attempts).max().unwrap_or_default()
    }

    /// The field of a limit that the waiting activities exceed, with its value.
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
