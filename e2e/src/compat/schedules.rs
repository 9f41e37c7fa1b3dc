//! Applications that need the scheduler all the time, one for each supported sidecar. Tests disturb the scheduler
//! meanwhile.
//!
//! Each application gets a job, the reminder of an actor, and the activities of a workflow, which waits for a timer
//! before each one.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster::access::Port;
use cluster::{nodes, wait_for};
use programs::progress::say;
use programs::upstream::Release;
use serde_json::{Value, json};
use time::OffsetDateTime;

use super::app_group::RELEASES;
use crate::quickstart::jobs::{Arrivals, arrivals_at};
use crate::trial::objects::component;
use crate::trial::{App, Sidecar, Trial};

/// Time limit for the first arrivals, and for the last ones.
const LIMIT: Duration = Duration::from_mins(3);
/// Number of jobs that are due once, and the seconds between them.
const SINGLE: usize = 20;
const SINGLE_EVERY: usize = 3;
/// Number of the last arrivals of each series that are printed after a failure.
const PRINTED: usize = 30;

/// Something that arrives regularly, for two minutes.
struct Series {
    /// Also the name of the job or reminder, and the id of the workflow.
    name: &'static str,
    times: usize,
    /// From one arrival to the next.
    seconds: i64,
    /// Number of calls to the scheduler that the sidecar makes for each arrival.
    calls: i64,
    needs_actors: bool,
}

const JOB: Series = Series { name: "job", times: 120, seconds: 1, calls: 0, needs_actors: false };
const REMINDER: Series = Series { name: "reminder", times: 60, seconds: 2, calls: 0, needs_actors: true };
/// The calls create the reminders for a timer, for its activity, and for the result.
const WORKFLOW: Series = Series { name: "workflow", times: 30, seconds: 4, calls: 3, needs_actors: true };
const ALL: [Series; 3] = [JOB, REMINDER, WORKFLOW];

/// Longest time without deliveries after the loss of a replica, in milliseconds: `docs/scheduler.md#what-it-promises`.
pub const FOLLOWER_LOST: i64 = 3_100;
pub const LEADER_LOST: i64 = 2_100 + 2_500;

/// When one of its streams fails, this sidecar has none until a replica answers with a new list.
const ENDS_ALL_STREAMS: &str = "1.16.5";

/// Unix time in milliseconds.
pub fn now() -> i64 {
    i64::try_from(OffsetDateTime::now_utc().unix_timestamp_nanos() / 1_000_000).unwrap_or(i64::MAX)
}

/// The loss of a replica of the scheduler. Times are in milliseconds.
#[derive(Debug, Clone, Copy)]
pub struct Loss {
    /// As in "the longest pause after the leader was killed".
    pub event: &'static str,
    /// When it began, as Unix time.
    pub at: i64,
    /// Longest time in which the other replicas deliver nothing.
    pub deliveries: i64,
    /// Longest time in which calls to the replica get no answer, not even an error.
    pub answers: i64,
    /// Longest time in which a sidecar gets no new list of replicas, because it asks the lost one.
    pub lists: i64,
    /// Longest time in which a sidecar runs no actors, because its replica of placement was lost too.
    pub actors: i64,
}

impl Series {
    /// Returns the longest allowed time between two arrivals after a loss, in milliseconds.
    fn limit(&self, loss: &Loss, version: &str) -> i64 {
        let waits = match self.calls {
            _ if version == ENDS_ALL_STREAMS => loss.lists + loss.deliveries,
            0 => loss.deliveries,
            _ => loss.deliveries.max(loss.answers),
        };
        let waits = if self.needs_actors { waits.max(loss.actors) } else { waits };
        // Sidecars repeat each failed call after a second, and need another one to reconnect. A busy machine needs two.
        waits + 1_000 * (self.seconds + self.calls + 1 + 2)
    }
}

/// An application with one pod and the sidecar of a release.
pub struct Application<'a> {
    trial: &'a Trial,
    release: &'static Release,
    sidecar: Sidecar,
}

/// Starts an application for each release, and waits until everything arrives at each of them.
pub async fn start(trial: &Trial) -> Result<Vec<Application<'_>>> {
    let actors = json!([{ "name": "actorStateStore", "value": "true" }]);
    trial.apply_dapr("Component", "actors", component("state.in-memory", actors)).await?;
    for release in RELEASES {
        trial.apply(app(release).deployment()).await?;
    }
    let mut applications = Vec::new();
    for release in RELEASES {
        let sidecar = trial.ready(&app(release)).await?.remove(0);
        applications.push(Application { trial, release, sidecar });
    }
    for application in &applications {
        application.schedule().await?;
    }
    for application in &applications {
        application.arrivals(|_| 1).await?;
    }
    Ok(applications)
}

/// Waits until everything has arrived at all applications. Fails if something is missing, or if it paused for too long
/// after a loss. Then it prints the state of all applications. The losses are in the order of their times.
pub async fn have_lost_nothing(applications: &[Application<'_>], losses: &[Loss]) -> Result<()> {
    let outcome = check_arrivals(applications, losses).await;
    if outcome.is_err() {
        let began = losses.first().map_or(0, |loss| loss.at);
        for loss in losses {
            say(format!("{} at {} ms", loss.event, loss.at - began));
        }
        for application in applications {
            application.print_state(began).await;
        }
    }
    outcome
}

async fn check_arrivals(applications: &[Application<'_>], losses: &[Loss]) -> Result<()> {
    let mut too_long = Vec::new();
    for application in applications {
        let arrivals = application.last_arrivals().await?;
        for (number, loss) in losses.iter().enumerate() {
            let until = losses.get(number + 1).map_or(i64::MAX, |next| next.at);
            for series in &ALL {
                let what = format!("{} of {} after {}", series.name, application.release.version, loss.event);
                let pause = longest_pause(&arrivals[series.name], loss.at, until);
                let pause = pause.with_context(|| format!("there was no {what}"))?;
                let limit = series.limit(loss, application.release.version);
                let seen = format!("{what}: longest pause {pause} ms, allowed {limit} ms");
                say(&seen);
                too_long.extend((pause > limit).then_some(seen));
            }
        }
    }
    ensure!(too_long.is_empty(), "{}", too_long.join("; "));
    Ok(())
}

/// Returns the longest time between two arrivals, of which the second one is in this period.
fn longest_pause(times: &[i64], from: i64, until: i64) -> Option<i64> {
    let pairs = times.windows(2).filter(|pair| (from..until).contains(&pair[1]));
    pairs.map(|pair| pair[1] - pair[0]).max()
}

/// The program records what arrives, and hosts an actor type with the id of the application. No test stops its node.
fn app(release: &Release) -> App {
    let id = format!("on-{}", release.version.replace('.', "-"));
    let app = App::new(&id).running("payment-service").with_env("ACTOR_TYPE", &id).on_node(nodes::CONTROL_PLANE);
    app.annotated("dapr.io/app-port", "8080").annotated("dapr.io/sidecar-image", &release.sidecar_image_name())
}

fn single(number: usize) -> String {
    format!("single-{number}")
}

impl Application<'_> {
    /// Requests everything that will arrive.
    async fn schedule(&self) -> Result<()> {
        let (times, seconds) = (REMINDER.times, REMINDER.seconds);
        let reminder = json!({ "dueTime": format!("{seconds}s"), "period": format!("R{times}/PT{seconds}S") });
        let actor = format!("actors/{}/keeper", app(self.release).id);
        self.create(&format!("{actor}/reminders/{}", REMINDER.name), &reminder).await?;
        let instalments = json!({ "count": WORKFLOW.times, "seconds": WORKFLOW.seconds });
        self.create(&format!("workflows/dapr/instalments/start?instanceID={}", WORKFLOW.name), &instalments).await?;
        let job = json!({ "schedule": format!("@every {}s", JOB.seconds), "repeats": JOB.times, "data": "job" });
        self.schedule_job(JOB.name, &job).await?;
        for number in 1..=SINGLE {
            let due = format!("{}s", number * SINGLE_EVERY);
            self.schedule_job(&single(number), &json!({ "dueTime": due, "data": "single" })).await?;
        }
        Ok(())
    }

    async fn schedule_job(&self, name: &str, job: &Value) -> Result<()> {
        let answer = self.sidecar.ask("POST", &format!("/v1.0-alpha1/jobs/{name}"), Some(job)).await?;
        ensure!(answer.status < 300, "{name} of {}: {}", self.release.version, answer.body.trim());
        Ok(())
    }

    /// Repeats a request until the sidecar accepts it, because it has to wait for its actor types.
    async fn create(&self, path: &str, body: &Value) -> Result<()> {
        wait_for(&format!("{} accepts {path}", self.release.version), LIMIT, async || {
            let answer = self.sidecar.ask("POST", &format!("/v1.0/{path}"), Some(body)).await?;
            ensure!(answer.status < 300, "it answered {}: {}", answer.status, answer.body.trim());
            Ok(Some(()))
        })
        .await
    }

    async fn arrivals_so_far(&self) -> Result<Arrivals> {
        let port = Port { namespace: self.trial.namespace, pod: &self.sidecar.pod, number: 8080 };
        arrivals_at(&self.trial.access, port).await
    }

    /// Returns the status of the workflow, as the sidecar describes it.
    async fn workflow(&self) -> Result<String> {
        let answer = self.sidecar.ask("GET", &format!("/v1.0/workflows/dapr/{}", WORKFLOW.name), None).await?;
        Ok(answer.body.trim().to_owned())
    }

    /// Waits until each series has arrived that often, and returns all arrivals.
    async fn arrivals(&self, wanted: fn(&Series) -> usize) -> Result<Arrivals> {
        wait_for(&format!("everything arrives with {}", self.release.version), LIMIT, async || {
            let arrivals = self.arrivals_so_far().await?;
            for series in &ALL {
                let (seen, wanted) = (arrivals.get(series.name).map_or(0, Vec::len), wanted(series));
                ensure!(seen >= wanted, "{} came {seen} of {wanted} times", series.name);
            }
            Ok(Some(arrivals))
        })
        .await
    }

    /// Waits until all series are over, and returns all arrivals. Fails if a single job is missing by then.
    async fn last_arrivals(&self) -> Result<Arrivals> {
        let version = self.release.version;
        let arrivals = self.arrivals(|series| series.times).await?;
        for name in (1..=SINGLE).map(single) {
            ensure!(arrivals.contains_key(&name), "{name} of {version} did not come");
        }
        wait_for(&format!("the workflow of {version} ends"), LIMIT, async || {
            let status = self.workflow().await?;
            ensure!(status.contains("COMPLETED"), "{status}");
            Ok(Some(()))
        })
        .await?;
        Ok(arrivals)
    }

    /// Prints the last arrivals in milliseconds after `began`, the status of the workflow, and the end of the logs of
    /// the sidecar and the program.
    async fn print_state(&self, began: i64) {
        let version = self.release.version;
        match self.arrivals_so_far().await {
            Ok(arrivals) => {
                for Series { name, times, .. } in &ALL {
                    let seen = arrivals.get(*name).map(Vec::as_slice).unwrap_or_default();
                    let last = seen.iter().skip(seen.len().saturating_sub(PRINTED)).map(|at| at - began);
                    let last = last.collect::<Vec<_>>();
                    say(format!("{name} of {version} came {} of {times} times, last at {last:?} ms", seen.len()));
                }
            }
            Err(error) => say(format!("{version}: {error:#}")),
        }
        let status = self.workflow().await.unwrap_or_else(|error| format!("{error:#}"));
        say(format!("workflow of {version}: {status}"));
        let (namespace, pod) = (self.trial.namespace, self.sidecar.pod.as_str());
        let logs = ["logs", "--namespace", namespace, pod, "--all-containers", "--prefix", "--tail=60"];
        say(self.trial.cluster.kubectl(&logs).unwrap_or_else(|error| format!("{error:#}")));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_belongs_to_the_period_in_which_it_ends() {
        let times = [0, 1_000, 2_000, 7_000, 8_000, 9_000];
        assert_eq!(longest_pause(&times, 500, 2_500), Some(1_000));
        assert_eq!(longest_pause(&times, 2_500, 7_500), Some(5_000));
        assert_eq!(longest_pause(&times, 9_500, i64::MAX), None);
    }

    #[test]
    fn only_workflows_and_the_oldest_sidecar_wait_for_answers() {
        let loss = Loss { event: "a test", at: 0, deliveries: 4_000, answers: 10_000, lists: 12_000, actors: 0 };
        assert_eq!(ALL.map(|series| series.limit(&loss, "1.17.5")), [8_000, 9_000, 20_000]);
        assert_eq!(JOB.limit(&loss, ENDS_ALL_STREAMS), 20_000);
        let with_placement = Loss { actors: 30_000, ..loss };
        assert_eq!(ALL.map(|series| series.limit(&with_placement, "1.17.5")), [8_000, 35_000, 40_000]);
    }
}
