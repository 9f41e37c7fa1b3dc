//! A steady load of all kinds of calls from a pod of order-processor, which records each failure with its time. Tests
//! disturb the cluster meanwhile and evaluate the failures.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster::access::Access;
use cluster::wait_for;
use programs::progress::say;
use serde::Deserialize;
use serde_json::Value;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;
use tokio::time::{Instant, sleep};

use super::applications::{NAMESPACE, port_of};

/// Calls must succeed for this time before a measurement starts.
const WITHOUT_FAILURES: Duration = Duration::from_secs(15);
/// Time limit for that: twice the time for which the circuit breaker in the acceptance manifests stays open.
const FAILURES_LIMIT: Duration = Duration::from_mins(2);
/// Number of times that a reminder must fire to count as working.
const FIRED_MORE: u64 = 3;

/// Results for one kind of call.
#[derive(Debug, Deserialize)]
pub struct Tally {
    pub calls: u64,
    pub failed: u64,
    pub slowest_ns: u64,
    pub failures: Vec<Failure>,
}

#[derive(Debug, Deserialize)]
pub struct Failure {
    /// Time in RFC 3339.
    pub at: String,
    pub error: String,
}

pub type Period = std::ops::RangeInclusive<OffsetDateTime>;

impl Tally {
    /// Fails if fewer than `expected` calls were made, or if one failed outside of the periods in which failures are
    /// allowed.
    pub fn check(&self, kind: &str, expected: u64, allowed: &[Period]) -> Result<()> {
        ensure!(self.calls >= expected, "only {} {kind} calls were made, expected {expected}", self.calls);
        for failure in &self.failures {
            let at = OffsetDateTime::parse(&failure.at, &Rfc3339).with_context(|| format!("time {}", failure.at))?;
            ensure!(allowed.iter().any(|period| period.contains(&at)), "{kind} call failed at {at}: {}", failure.error);
        }
        // Each failure is in the list, so none was lost.
        ensure!(
            self.failures.len() as u64 == self.failed,
            "{} {kind} failures, but {} in the list",
            self.failed,
            self.failures.len()
        );
        Ok(())
    }
}

/// Controls the load of one pod.
#[derive(Clone)]
pub struct Load {
    access: Access,
    caller: String,
}

impl Load {
    /// Uses a pod of order-processor.
    pub async fn of(access: Access) -> Result<Self> {
        let pods = access.pod_names(NAMESPACE, "order-processor").await?;
        let caller = pods.into_iter().next_back().context("order-processor has no pod")?;
        Ok(Self::in_pod(access, caller))
    }

    /// Uses this pod, which must run the program of order-processor.
    pub fn in_pod(access: Access, pod: String) -> Self {
        Self { access, caller: pod }
    }

    /// Resets the results, and starts `rate` calls per second of each kind.
    pub async fn start(&self, rate: u32) -> Result<()> {
        self.ask("POST", &format!("/load/start?rate={rate}")).await.map(drop)
    }

    /// Likewise, with calls to these applications in turn.
    pub async fn start_with_peers(&self, rate: f64, peers: &[String]) -> Result<()> {
        self.ask("POST", &format!("/load/start?rate={rate}&peers={}", peers.join(","))).await.map(drop)
    }

    /// Likewise, and waits until all calls have succeeded for a while. A circuit breaker that an earlier test opened
    /// stays open for a minute, and would distort the results.
    pub async fn start_without_failures(&self, rate: u32) -> Result<()> {
        let deadline = Instant::now() + FAILURES_LIMIT;
        loop {
            self.start(rate).await?;
            sleep(WITHOUT_FAILURES).await;
            let tallies = self.tallies().await?;
            let Some((kind, bad)) = tallies.iter().find(|(_, tally)| tally.failed > 0) else { return Ok(()) };
            let example = bad.failures.first();
            ensure!(Instant::now() < deadline, "{kind} calls already fail before the test: {example:?}");
            say(format!("{} of {} {kind} calls fail, waiting: {example:?}", bad.failed, bad.calls));
        }
    }

    pub async fn stop(&self) -> Result<()> {
        self.ask("POST", "/load/stop").await.map(drop)
    }

    /// Returns the results for each kind of call.
    pub async fn tallies(&self) -> Result<BTreeMap<String, Tally>> {
        let report = self.ask("GET", "/load/report").await?;
        serde_json::from_value(report["kinds"].clone()).context("parse the load report")
    }

    /// Prints the results so far, so that a failure appears next to its cause.
    pub async fn print(&self) -> Result<()> {
        for (kind, Tally { calls, failed, slowest_ns, failures }) in self.tallies().await? {
            let slowest = slowest_ns / 1_000_000;
            say(format!("{kind}: {calls} calls, slowest {slowest} ms, {failed} failed {:?}", failures.last()));
        }
        Ok(())
    }

    /// Registers a reminder of an actor, which fires every second until [`Load::stop_reminder`].
    pub async fn start_reminder(&self) -> Result<()> {
        self.call_actor("start").await.map(drop)
    }

    pub async fn stop_reminder(&self) -> Result<()> {
        self.call_actor("stop").await.map(drop)
    }

    /// Waits until the reminder has fired several times more.
    pub async fn wait_for_reminder(&self, limit: Duration) -> Result<()> {
        let before = self.fired_reminders().await?;
        wait_for("the reminder fires", limit, async || {
            let now = self.fired_reminders().await?;
            ensure!(now >= before + FIRED_MORE, "it fired {before} times before and {now} times now");
            Ok(Some(()))
        })
        .await
    }

    /// Returns how often the reminder has fired. The actor keeps this number in its state, so it only grows.
    async fn fired_reminders(&self) -> Result<u64> {
        let state = self.call_actor("status").await?;
        state["reminders"].as_u64().context("the actor has no count of its reminders")
    }

    async fn call_actor(&self, method: &str) -> Result<Value> {
        self.ask("POST", &format!("/actor/keeper/{method}")).await
    }

    async fn ask(&self, method: &str, path: &str) -> Result<Value> {
        self.access.ask_json(port_of(&self.caller), method, path, None).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const AT: &str = "2026-01-01T00:00:30Z";

    fn tally(calls: u64, failures: &[&str]) -> Tally {
        let failure = |at: &&str| Failure { at: (*at).to_owned(), error: "refused".to_owned() };
        let failures: Vec<_> = failures.iter().map(failure).collect();
        Tally { calls, failed: failures.len() as u64, slowest_ns: 0, failures }
    }

    fn period(from: i64, to: i64) -> Period {
        let at = OffsetDateTime::parse(AT, &Rfc3339).unwrap();
        at + time::Duration::seconds(from)..=at + time::Duration::seconds(to)
    }

    #[test]
    fn a_failure_outside_of_the_allowed_periods_is_an_error() {
        assert!(tally(10, &[AT]).check("state", 10, &[]).is_err());
        assert!(tally(10, &[AT]).check("actor", 10, &[period(-20, -10), period(1, 10)]).is_err());
        tally(10, &[AT]).check("actor", 10, &[period(-20, -10), period(-1, 9)]).unwrap();
    }

    #[test]
    fn too_few_calls_and_unlisted_failures_are_errors() {
        assert!(tally(9, &[]).check("state", 10, &[]).is_err());
        assert!(Tally { failed: 1, ..tally(10, &[]) }.check("state", 10, &[]).is_err());
        tally(10, &[]).check("state", 10, &[]).unwrap();
    }
}
