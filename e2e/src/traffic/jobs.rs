//! An application that needs the scheduler all the time, and records what arrives.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use cluster::access::{Access, Port};
use cluster::{nodes, wait_for};
use programs::upstream::Release;
use serde_json::{Value, json};

use super::calls::{RATE, RECOVERY_TIMEOUT};
use super::timeline::{Call, DUE_JOB, NEW_JOB, Recurring, Series, Tally, now};
use crate::trial::objects::component;
use crate::trial::{App, Sidecar, Trial};
use quickstart::jobs::{Arrivals, arrivals_at};

/// Number of jobs that are not due during a test, and of those that are due once in its first seconds.
const STORED: usize = 10;
/// New jobs stay in the store for longer than a pod needs to be replaced.
const DUE_MS: i64 = 15_000;
const WORKFLOWS: &str = "/v1.0/workflows/dapr";

/// Has one pod, whose node stays when workers fail.
#[derive(Clone)]
pub struct JobApp {
    access: Access,
    namespace: &'static str,
    pub sidecar: Sidecar,
    version: &'static str,
    gets: &'static [Recurring],
    /// The id of the workflow. daprd 1.17 may refuse that of a completed one, so each has its own.
    workflow: String,
    /// The prefix of the jobs that are due once. It is unique, because the pod may have got the jobs of an earlier test.
    single: String,
}

/// Jobs that an application schedules one after the other. See `e2e/samples/payment-service/newjobs.go`.
pub struct NewJobs {
    app: JobApp,
}

/// The name of the job or reminder.
fn name_of(recurring: Recurring) -> String {
    format!("{recurring:?}").to_lowercase()
}

fn names(prefix: &str) -> impl Iterator<Item = String> {
    (0..STORED).map(move |number| format!("{prefix}-{number}"))
}

impl JobApp {
    pub fn app(id: &str) -> App {
        let app = App::new(id).running("payment-service").on_node(nodes::CONTROL_PLANE);
        app.measuring().annotated("dapr.io/app-port", "8080")
    }

    /// Starts the application `jobs` with the chart's sidecar, and waits until its recurring job arrives.
    pub async fn start(trial: &Trial) -> Result<Self> {
        Self::deploy(trial, &Self::app("jobs"), "the chart's sidecar", &[Recurring::Job]).await
    }

    /// Starts one that also gets the reminder of an actor and the activities of a workflow.
    pub async fn with_actors(trial: &Trial, release: &'static Release) -> Result<Self> {
        let id = format!("jobs-{}", release.version.replace('.', "-"));
        let mut store = component("state.in-memory", json!([{ "name": "actorStateStore", "value": "true" }]));
        store["scopes"] = json!([id]);
        trial.apply_dapr("Component", &id, store).await?;
        let app = Self::app(&id).with_env("ACTOR_TYPE", &id);
        let app = app.annotated("dapr.io/sidecar-image", &release.sidecar_image_name());
        Self::deploy(trial, &app, release.version, &[Recurring::Job, Recurring::Reminder, Recurring::Workflow]).await
    }

    async fn deploy(trial: &Trial, app: &App, version: &'static str, gets: &'static [Recurring]) -> Result<Self> {
        let sidecar = trial.deploy(app).await?.remove(0);
        let (access, namespace, began) = (trial.access.clone(), trial.namespace, now());
        let started = Self {
            access,
            namespace,
            sidecar,
            version,
            gets,
            workflow: String::new(),
            single: format!("single-{began}"),
        };
        let job = |name: &str, field: &str, time: &str| {
            (format!("/v1.0-alpha1/jobs/{name}"), json!({ field: time, "data": name, "overwrite": true }))
        };
        let recurring =
            gets.iter().filter_map(|&recurring| match (recurring, name_of(recurring), recurring.period() / 1_000) {
                (Recurring::Job, name, seconds) => Some(job(&name, "schedule", &format!("@every {seconds}s"))),
                (Recurring::Reminder, name, seconds) => {
                    let path = format!("/v1.0/actors/{}/keeper/reminders/{name}", app.id);
                    Some((path, json!({ "dueTime": "1s", "period": format!("{seconds}s") })))
                }
                (Recurring::Workflow, ..) => None,
            });
        let kept = names("kept").map(|name| job(&name, "dueTime", "24h"));
        let single = names(&started.single).zip(1..).map(|(name, nth)| job(&name, "dueTime", &format!("{}s", 3 * nth)));
        for (path, body) in recurring.chain(kept).chain(single) {
            // A new sidecar waits for the scheduler and for its actor types.
            wait_for(&path, RECOVERY_TIMEOUT, async || started.ask("POST", &path, Some(&body)).await.map(Some)).await?;
        }
        started.gets_everything_after(began, false).await.map(|()| started)
    }

    /// Starts the workflow, if this application has one, and waits until everything arrives.
    pub(super) async fn begin(&mut self) -> Result<()> {
        if self.gets.contains(&Recurring::Workflow) {
            self.workflow = format!("workflow-{}", now());
            let path = format!("{WORKFLOWS}/instalments/start?instanceID={}", self.workflow);
            let plan = json!({ "seconds": Recurring::Workflow.period() / 1_000 });
            wait_for(&path, RECOVERY_TIMEOUT, async || self.ask("POST", &path, Some(&plan)).await.map(Some)).await?;
        }
        self.gets_everything_after(now(), true).await
    }

    /// Fails unless the workflow completes, if this application has one.
    pub(super) async fn finish_workflow(&self) -> Result<()> {
        if !self.gets.contains(&Recurring::Workflow) {
            return Ok(());
        }
        let path = format!("{WORKFLOWS}/{}", self.workflow);
        self.ask("POST", &format!("{path}/raiseEvent/paid"), Some(&json!({}))).await?;
        wait_for(&format!("the workflow completes with {}", self.version), RECOVERY_TIMEOUT, async || {
            let status = self.sidecar.ask("GET", &path, None).await?.body;
            ensure!(status.contains("COMPLETED"), "{status}");
            Ok(Some(()))
        })
        .await
    }

    async fn ask(&self, method: &str, path: &str, body: Option<&Value>) -> Result<()> {
        let answer = self.sidecar.ask(method, path, body).await?;
        ensure!(answer.status < 300, "{}", answer.body.trim());
        Ok(())
    }

    fn port(&self) -> Port<'_> {
        Port { namespace: self.namespace, pod: &self.sidecar.pod, number: 8080 }
    }

    async fn arrivals(&self) -> Result<Arrivals> {
        arrivals_at(&self.access, self.port()).await
    }

    pub(super) async fn series(&self) -> Result<Vec<Series>> {
        let (mut all, sidecar) = (self.arrivals().await?, self.version);
        let name = |of| if of == Recurring::Workflow { self.workflow.clone() } else { name_of(of) };
        let series = |&of| Series { of, sidecar, arrivals: all.remove(&name(of)).unwrap_or_default() };
        Ok(self.gets.iter().map(series).collect())
    }

    pub(super) async fn gets_everything_after(&self, time: i64, with_actors: bool) -> Result<()> {
        wait_for(&format!("everything arrives with {}", self.version), RECOVERY_TIMEOUT, async || {
            for Series { of, arrivals, .. } in self.series().await? {
                let is_expected = with_actors || of == Recurring::Job;
                let has_stopped = is_expected && arrivals.last().is_none_or(|last| *last <= time);
                ensure!(!has_stopped, "its {of:?} has stopped");
            }
            Ok(Some(()))
        })
        .await
    }

    /// Fails if one of the jobs from the start is lost, or no longer arrives.
    pub async fn keeps_its_jobs(&self) -> Result<()> {
        self.gets_everything_after(now(), false).await?;
        for name in names("kept") {
            let path = format!("/v1.0-alpha1/jobs/{name}");
            self.ask("GET", &path, None).await.with_context(|| format!("{name} of {} is lost", self.version))?;
        }
        self.gets_jobs(&names(&self.single).collect::<Vec<_>>()).await.map(drop)
    }

    async fn gets_jobs(&self, names: &[String]) -> Result<Arrivals> {
        wait_for(&format!("all acknowledged jobs of {} arrive", self.version), RECOVERY_TIMEOUT, async || {
            let arrivals = self.arrivals().await?;
            let missing: Vec<_> = names.iter().filter(|name| !arrivals.contains_key(*name)).collect();
            ensure!(missing.is_empty(), "{} are missing, first {:?}", missing.len(), missing.first());
            Ok(Some(arrivals))
        })
        .await
    }

    pub(super) async fn keep_scheduling(&self) -> Result<NewJobs> {
        let plan = json!({ "rate": RATE, "dueTime": format!("{DUE_MS}ms") });
        self.access.ask_json(self.port(), "POST", "/new-jobs/start", Some(&plan)).await?;
        Ok(NewJobs { app: self.clone() })
    }
}

impl NewJobs {
    /// Returns the requests and the deliveries. Fails if an acknowledged job does not arrive, unless the scheduler may
    /// forget it.
    pub(super) async fn stop(self, may_forget: bool) -> Result<[(String, Tally); 2]> {
        let requests = self.app.access.ask_json(self.app.port(), "POST", "/new-jobs/stop", None).await?;
        let requests: BTreeMap<String, Call> = serde_json::from_value(requests)?;
        let acknowledged = requests.iter().filter(|(_, call)| call.error.is_none() && !may_forget);
        let names: Vec<_> = acknowledged.clone().map(|(name, _)| name.clone()).collect();
        let arrivals = self.app.gets_jobs(&names).await?;
        let deliveries = acknowledged.map(|(name, request)| {
            let due = request.at + request.took + DUE_MS;
            Call { at: due, took: arrivals[name][0] - due, error: None }
        });
        let tally = |troubled| Tally { calls: requests.len() as u64, troubled, ..Tally::default() };
        let calls = requests.values().cloned();
        Ok([(NEW_JOB.into(), tally(calls.collect())), (DUE_JOB.into(), tally(deliveries.collect()))])
    }
}
