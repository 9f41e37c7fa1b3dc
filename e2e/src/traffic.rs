//! Applications that call each other, use actors and get jobs while a test causes one fault after the other.
//!
//! | module | contents |
//! |---|---|
//! | `calls`, `jobs` | the applications |
//! | `timeline` | what they saw, and the function that judges it |
//! | `bounds` | what the manual promises for each fault |

pub mod bounds;
pub mod calls;
pub mod jobs;
pub mod timeline;

use anyhow::{Context, Result};
use futures::future::try_join_all;
use programs::progress::say;

use self::bounds::Fault;
use self::calls::{Caller, RATE};
use self::jobs::{JobApp, NewJobs};
use self::timeline::{Event, Timeline, now};
use crate::compat::app_group::RELEASES;
use crate::trial::{Sidecar, Trial};

/// The series and the namespace of the tests that replace pods of the control plane under the same applications.
pub const REPLACED_PODS: &str = "replaced-pods";

pub struct Traffic {
    caller: Caller,
    apps: Vec<JobApp>,
    new_jobs: NewJobs,
    began: i64,
    events: Vec<Event>,
}

impl Traffic {
    /// Starts the calls of the samples, and jobs, reminders and workflows with each supported sidecar.
    pub async fn of_all_sidecars(trial: &Trial) -> Result<Self> {
        let apps = try_join_all(RELEASES.map(|release| JobApp::with_actors(trial, release))).await?;
        Self::begin(trial, apps).await
    }

    /// Starts the calls of the samples, and jobs with the chart's sidecar.
    pub async fn of_default_sidecar(trial: &Trial) -> Result<Self> {
        Self::begin(trial, vec![JobApp::start(trial).await?]).await
    }

    /// Starts the calls, and waits until they succeed. The last application also schedules new jobs all the time.
    pub async fn begin(trial: &Trial, mut apps: Vec<JobApp>) -> Result<Self> {
        let caller = Caller::of(trial.access.clone()).await?;
        tokio::try_join!(caller.works(), try_join_all(apps.iter_mut().map(JobApp::begin)))
            .context("before the first fault")?;
        caller.start(RATE).await?;
        let new_jobs = apps.last().context("no application gets jobs")?.keep_scheduling().await?;
        Ok(Self { caller, apps, new_jobs, began: now(), events: Vec::new() })
    }

    /// The sidecars that get jobs. The last one also schedules new ones.
    pub fn sidecars(&self) -> Vec<Sidecar> {
        self.apps.iter().map(|app| app.sidecar.clone()).collect()
    }

    /// Causes a fault by `work`, and waits until the applications have recovered.
    pub async fn through<T>(&mut self, fault: Fault, what: &str, work: impl Future<Output = Result<T>>) -> Result<T> {
        let done = self.cause(fault, what, work).await?;
        self.recovers().await.map(|()| done)
    }

    /// The same without waiting.
    pub async fn cause<T>(&mut self, fault: Fault, what: &str, work: impl Future<Output = Result<T>>) -> Result<T> {
        say(what);
        let from = now();
        let done = Box::pin(work).await.with_context(|| what.to_owned())?;
        self.events.push(Event { fault, what: what.to_owned(), from, until: now() });
        Ok(done)
    }

    /// Waits until calls of each kind succeed, and everything arrives again.
    pub async fn recovers(&self) -> Result<()> {
        let event = self.events.last().context("there was no fault")?;
        self.works().await.with_context(|| format!("after {}", event.what))
    }

    /// The same without a fault whose times the manual gives.
    pub async fn works(&self) -> Result<()> {
        let since = now();
        self.caller.succeeds().await?;
        try_join_all(self.apps.iter().map(|app| app.gets_everything_after(since, true))).await.map(drop)
    }

    /// Ends the calls. Fails if the applications saw anything that the manual does not allow.
    pub async fn end(self) -> Result<()> {
        self.stop().await?.judge()
    }

    /// Ends the calls. Fails if a job or a workflow is lost.
    pub async fn stop(self) -> Result<Timeline> {
        let (ended, mut calls) = (now(), self.caller.stop().await?);
        let may_forget = self.events.iter().any(|event| event.fault.bounds().forgets_new_jobs);
        calls.extend(self.new_jobs.stop(may_forget).await?);
        try_join_all(self.apps.iter().map(JobApp::finish_workflow)).await?;
        try_join_all(self.apps.iter().map(JobApp::keeps_its_jobs)).await?;
        let series = try_join_all(self.apps.iter().map(JobApp::series)).await?.concat();
        Ok(Timeline { began: self.began, ended, rate: RATE, events: self.events, calls, series })
    }
}
