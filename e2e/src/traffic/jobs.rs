//! An application that schedules and gets jobs all the time. Tests replace the pods of the scheduler meanwhile.

use std::convert::Infallible;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster::access::Port;
use cluster::{nodes, wait_for};
use programs::progress::say;
use serde_json::{Value, json};
use tokio::time::{MissedTickBehavior, interval, timeout};

use super::schedules::now;
use crate::quickstart::jobs::{Arrivals, arrivals_at};
use crate::trial::{App, Sidecar, Trial};

const LIMIT: Duration = Duration::from_mins(2);
/// Time limit for the answer to a new job. A job without an answer may be lost.
const ANSWER: Duration = Duration::from_secs(5);
/// Time between two new jobs.
const STEP: Duration = Duration::from_millis(200);
/// Jobs that are due every second, each a [`STEP`] after the other.
const RECURRING: usize = 5;
const PERIOD_MS: i64 = 1_000;
/// Jobs that are not due during a test.
const KEPT: usize = 20;
/// When the jobs are due that are scheduled meanwhile. They are stored during about one rollout.
const DUE: &str = "15s";

pub struct JobLoad<'a> {
    trial: &'a Trial,
    sidecar: Sidecar,
}

fn names(prefix: &str, count: usize) -> impl Iterator<Item = String> {
    (0..count).map(move |number| format!("{prefix}-{number}"))
}

impl<'a> JobLoad<'a> {
    /// Starts the application, and waits until its recurring jobs arrive.
    pub async fn start(trial: &'a Trial) -> Result<Self> {
        let app = App::new("jobs").running("payment-service").on_node(nodes::CONTROL_PLANE);
        let sidecar = trial.deploy(&app.annotated("dapr.io/app-port", "8080")).await?.remove(0);
        let load = Self { trial, sidecar };
        for name in names("kept", KEPT) {
            let job = json!({ "dueTime": "24h", "data": name, "overwrite": true });
            wait_for("a job is taken", LIMIT, async || load.schedule(&name, &job).await.map(Some)).await?;
        }
        let mut due = interval(STEP);
        for name in names("recurring", RECURRING) {
            due.tick().await;
            load.schedule(&name, &json!({ "schedule": "@every 1s", "dueTime": "1s", "data": name })).await?;
        }
        load.arrivals_after(now(), &[]).await?;
        Ok(load)
    }

    /// Schedules jobs during `work`, and fails if one is lost that was acknowledged. Returns the longest pause of the
    /// recurring jobs.
    pub async fn loses_nothing_during(&self, work: impl Future<Output = Result<()>>) -> Result<Duration> {
        let (began, mut acknowledged, mut failed) = (now(), Vec::new(), 0);
        tokio::select! {
            done = work => done?,
            never = self.keep_scheduling(&mut acknowledged, &mut failed) => match never {},
        }
        say(format!("{} jobs were acknowledged, and {failed} were not", acknowledged.len()));
        ensure!(acknowledged.len() > failed, "most jobs were not acknowledged");
        let arrivals = self.arrivals_after(now(), &acknowledged).await?;
        self.keeps_its_jobs().await?;
        let recurring: Vec<_> = names("recurring", RECURRING).map(|name| arrivals[&name].clone()).collect();
        Ok(Duration::from_millis(longest_pause(&recurring, began).try_into()?))
    }

    /// Fails if one of the jobs from the start is lost, or no longer arrives.
    pub async fn keeps_its_jobs(&self) -> Result<()> {
        self.arrivals_after(now(), &[]).await?;
        for name in names("kept", KEPT) {
            let answer = self.sidecar.ask("GET", &format!("/v1.0-alpha1/jobs/{name}"), None).await?;
            ensure!(answer.status == 200, "job {name} is lost: {}", answer.body.trim());
        }
        Ok(())
    }

    async fn keep_scheduling(&self, acknowledged: &mut Vec<String>, failed: &mut usize) -> Infallible {
        let (mut due, job) = (interval(STEP), json!({ "dueTime": DUE, "data": "once" }));
        due.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            due.tick().await;
            let name = format!("once-{}", acknowledged.len() + *failed);
            match self.schedule(&name, &job).await {
                Ok(()) => acknowledged.push(name),
                Err(_) => *failed += 1,
            }
        }
    }

    async fn schedule(&self, name: &str, job: &Value) -> Result<()> {
        let path = format!("/v1.0-alpha1/jobs/{name}");
        let answer = timeout(ANSWER, self.sidecar.ask("POST", &path, Some(job))).await.context("no answer")??;
        ensure!(answer.status < 300, "job {name}: {}", answer.body.trim());
        Ok(())
    }

    /// Waits until each recurring job has arrived after a time, and each of the others at any time.
    async fn arrivals_after(&self, time: i64, others: &[String]) -> Result<Arrivals> {
        let port = Port { namespace: self.trial.namespace, pod: &self.sidecar.pod, number: 8080 };
        wait_for("all acknowledged jobs arrive", LIMIT, async || {
            let arrivals = arrivals_at(&self.trial.access, port).await?;
            for name in names("recurring", RECURRING) {
                let last = arrivals.get(&name).and_then(|times| times.last());
                ensure!(last.is_some_and(|last| *last > time), "{name} has stopped");
            }
            let missing: Vec<_> = others.iter().filter(|name| !arrivals.contains_key(*name)).collect();
            ensure!(missing.is_empty(), "{} are missing, first {:?}", missing.len(), missing.first());
            Ok(Some(arrivals))
        })
        .await
    }
}

/// Returns the longest time in which no job came, or by which a single job was late. Only pauses that end after `from`
/// count.
fn longest_pause(jobs: &[Vec<i64>], from: i64) -> i64 {
    let longest_gap = |times: &[i64]| {
        times.windows(2).filter(|pair| pair[1] > from).map(|pair| pair[1] - pair[0]).max().unwrap_or_default()
    };
    let mut all = jobs.concat();
    all.sort_unstable();
    jobs.iter().map(|times| longest_gap(times) - PERIOD_MS).fold(longest_gap(&all), i64::max)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_is_one_of_all_jobs_or_the_delay_of_one() {
        assert_eq!(longest_pause(&[vec![0, 1_000, 5_000], vec![500, 1_500, 5_000]], 0), 3_500);
        assert_eq!(longest_pause(&[vec![0, 1_000, 2_000, 3_000, 4_000], vec![500, 4_500]], 0), 3_000);
        assert_eq!(longest_pause(&[vec![0, 9_000, 10_000]], 9_000), 1_000);
    }
}
