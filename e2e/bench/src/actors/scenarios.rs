//! Disturbances of actor hosts and placement while calls run.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use cluster::access::{Access, Port};
use cluster::control_plane::{METRICS_PORT, NAMESPACE};
use cluster::pods::{is_ready, restarts};
use cluster::process::{Identity, Suspended};
use cluster::scrape::Scrape;
use futures::future::try_join_all;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{Api, DeleteParams};
use programs::progress::say;
use rustix::process::Signal;
use time::OffsetDateTime;
use tokio::time::{Instant, sleep, sleep_until};

use super::calls::{Call, Window};
use super::stage::Stage;
use super::turns::{self, Overlap, Turn};

const PLACEMENT: &str = "dapr-placement-server";
/// Time with calls before the disturbance.
const CALM: Duration = Duration::from_secs(5);
/// Observation after each change of the number of hosts.
const SETTLE: Duration = Duration::from_secs(12);
/// Observation after killing the leader.
const AFTER_LEADER: Duration = Duration::from_secs(35);
/// Least time between two deletions.
const PER_REPLICA: Duration = Duration::from_secs(20);
const STOPPED: Duration = Duration::from_secs(20);
const AFTER_STOP: Duration = Duration::from_secs(25);
/// Largest number of hosts.
const MANY_HOSTS: usize = 10;
const FEW_HOSTS: usize = 2;
const STEADY_HOSTS: usize = 4;
/// Time limit for a new leader, and for a replica to be ready again.
const TIMEOUT: Duration = Duration::from_secs(90);
const POLL: Duration = Duration::from_millis(250);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scenario {
    /// Scales the hosts from 1 to 10 to 2.
    Scale,
    /// Kills the process of placement's leader.
    LeaderKilled,
    /// Deletes the pods of placement one after the other.
    ReplicasRestarted,
    /// Suspends the sidecar of a host for 20 s.
    SidecarStopped,
}

impl Scenario {
    /// Replacing all replicas comes after killing the leader, so that no later scenario has a container that was
    /// restarted in its pod.
    pub const ALL: [Self; 4] = [Self::Scale, Self::LeaderKilled, Self::ReplicasRestarted, Self::SidecarStopped];

    pub const fn name(self) -> &'static str {
        match self {
            Self::Scale => "hosts scale from 1 to 10 to 2",
            Self::LeaderKilled => "placement's leader is killed",
            Self::ReplicasRestarted => "each replica is restarted",
            Self::SidecarStopped => "a sidecar is suspended for 20 s",
        }
    }

    /// Whether an actor must never have two owners. A suspended sidecar may have two, because it handles waiting calls
    /// before it notices that it lost its actors.
    pub const fn demands_one_owner(self) -> bool {
        !matches!(self, Self::SidecarStopped)
    }

    const fn hosts_before(self) -> usize {
        match self {
            Self::Scale => 1,
            _ => STEADY_HOSTS,
        }
    }
}

#[derive(Debug)]
pub struct Outcome {
    pub scenario: Scenario,
    /// From the first call until no new one begins.
    pub window: Window,
    pub calls: Vec<Call>,
    /// All turns since the first call.
    pub turns: Vec<Turn>,
    /// Turns that began while another host ran the same actor, even if only the code of a cancelled turn still ran
    /// there.
    pub overlaps: Vec<Overlap>,
}

impl Outcome {
    /// Fails if the journal lacks a turn that answered a call.
    fn ensure_complete(&self) -> Result<()> {
        let known: std::collections::BTreeSet<&str> = self.turns.iter().map(|turn| turn.id.as_str()).collect();
        let lost = self.calls.iter().find(|call| call.ok() && !known.contains(call.turn.as_str()));
        ensure!(lost.is_none(), "the journal lacks a turn that answered a call: {lost:?}");
        ensure!(!known.is_empty(), "no turn was run");
        Ok(())
    }

    /// Fails if calls are not answered again at the end, or if too few hosts ran turns.
    pub fn ensure_meaningful(&self) -> Result<()> {
        let last = self.window.end - 5_000_000_000..self.window.end;
        ensure!(
            self.calls.iter().any(|it| it.ok() && last.contains(&it.begin)),
            "no call of the last 5 s was answered"
        );
        let hosts: std::collections::BTreeSet<&str> = self.turns.iter().map(|turn| turn.host.as_str()).collect();
        // With 40 actors one of ten hosts may have none, but never half of them.
        let least = if self.scenario == Scenario::Scale { MANY_HOSTS / 2 + 1 } else { 2 };
        ensure!(hosts.len() >= least, "only {} hosts ran turns: no actors were moved", hosts.len());
        Ok(())
    }

    /// Fails if an actor had two owners in a scenario that demands one.
    pub fn ensure_one_owner(&self) -> Result<()> {
        let two: Vec<_> = self.overlaps.iter().filter(|overlap| overlap.has_two_owners()).collect();
        if let (true, Some(worst)) =
            (self.scenario.demands_one_owner(), two.iter().max_by_key(|overlap| overlap.nanoseconds()))
        {
            bail!(
                "{}: {} turns began while another host owned the actor, the worst: {worst}",
                self.scenario.name(),
                two.len()
            );
        }
        Ok(())
    }
}

/// Plays a scenario on all stages at the same time, and returns the outcome on each.
pub async fn play(access: &Access, stages: &[Stage], scenario: Scenario) -> Result<Vec<Outcome>> {
    scale_all(stages, scenario.hosts_before()).await?;
    leader(access).await?;
    let begin = now();
    try_join_all(stages.iter().map(Stage::start_calls)).await?;
    sleep(CALM).await;
    let disturbed = match scenario {
        Scenario::Scale => scale(stages).await,
        Scenario::LeaderKilled => kill_leader(&stages[0]).await,
        Scenario::ReplicasRestarted => restart_replicas(access).await,
        Scenario::SidecarStopped => stop_sidecars(stages).await,
    };
    let window = Window { begin, end: now() };
    let calls = try_join_all(stages.iter().map(Stage::stop_calls)).await?;
    disturbed.with_context(|| scenario.name())?;
    let mut outcomes = Vec::new();
    for (stage, calls) in stages.iter().zip(calls) {
        let turns: Vec<Turn> = stage.turns().await?.into_iter().filter(|turn| turn.begin >= begin).collect();
        let overlaps = turns::overlaps(&turns);
        let outcome = Outcome { scenario, window, calls, turns, overlaps };
        outcome.ensure_complete()?;
        outcomes.push(outcome);
    }
    Ok(outcomes)
}

async fn scale_all(stages: &[Stage], hosts: usize) -> Result<()> {
    try_join_all(stages.iter().map(|stage| stage.scale(hosts))).await?;
    try_join_all(stages.iter().map(|stage| stage.wait_for_hosts(hosts))).await.map(drop)
}

async fn scale(stages: &[Stage]) -> Result<()> {
    for hosts in [MANY_HOSTS, FEW_HOSTS] {
        say(format!("scaling to {hosts} hosts"));
        scale_all(stages, hosts).await?;
        say(format!("{hosts} hosts"));
        sleep(SETTLE).await;
    }
    Ok(())
}

async fn kill_leader(stage: &Stage) -> Result<()> {
    let access = stage.access();
    let name = leader(access).await?;
    let pods = Api::<Pod>::namespaced(access.client(), NAMESPACE);
    let before = restarts(&pods.get(&name).await?);
    let process = stage.process(NAMESPACE, &name, PLACEMENT)?;
    say(format!("killing the leader {name}"));
    process.signal(Signal::KILL)?;
    let (window, deadline) = (Instant::now() + AFTER_LEADER, Instant::now() + TIMEOUT);
    while process.is_alive() {
        ensure!(Instant::now() < deadline, "the leader's process still runs after SIGKILL");
        sleep(POLL).await;
    }
    let next = leader(access).await?;
    say(format!("{next} leads"));
    loop {
        let pod = pods.get(&name).await?;
        if restarts(&pod) > before && is_ready(&pod) {
            break;
        }
        ensure!(Instant::now() < deadline, "{name} is not ready again after its process was killed");
        sleep(POLL).await;
    }
    say(format!("{name} is ready again"));
    sleep_until(window).await;
    Ok(())
}

async fn restart_replicas(access: &Access) -> Result<()> {
    let pods = Api::<Pod>::namespaced(access.client(), NAMESPACE);
    for name in access.pod_names(NAMESPACE, PLACEMENT).await? {
        let uid = pods.get(&name).await?.metadata.uid;
        let role = if leader(access).await? == name { "leader" } else { "follower" };
        say(format!("deleting {name}, a {role}"));
        let (next, deadline) = (Instant::now() + PER_REPLICA, Instant::now() + TIMEOUT);
        pods.delete(&name, &DeleteParams::default()).await?;
        loop {
            // While the StatefulSet replaces a pod, none has its name.
            let pod = pods.get_opt(&name).await?;
            if pod.is_some_and(|pod| pod.metadata.uid != uid && is_ready(&pod)) {
                break;
            }
            ensure!(Instant::now() < deadline, "{name} is not ready again after its pod was deleted");
            sleep(POLL).await;
        }
        say(format!("{name} is ready again"));
        sleep_until(next).await;
    }
    Ok(())
}

async fn stop_sidecars(stages: &[Stage]) -> Result<()> {
    let sidecars = try_join_all(stages.iter().map(Stage::sidecar_of_a_host)).await?;
    let (pods, processes): (Vec<_>, Vec<_>) = sidecars.into_iter().unzip();
    let pods = pods.join(", ");
    say(format!("suspending the sidecar of {pods}"));
    let suspended = Suspended::suspend(processes.clone())?;
    sleep(STOPPED).await;
    let were_suspended = processes.iter().all(Identity::is_suspended);
    drop(suspended);
    ensure!(were_suspended, "the sidecar of {pods} was not suspended");
    say(format!("the sidecar of {pods} continues"));
    sleep(AFTER_STOP).await;
    ensure!(processes.iter().all(Identity::is_alive), "the sidecar of {pods} was restarted meanwhile");
    Ok(())
}

/// Waits until a replica reports that it is the leader, and returns its pod.
async fn leader(access: &Access) -> Result<String> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        for pod in access.pod_names(NAMESPACE, PLACEMENT).await? {
            let port = Port { namespace: NAMESPACE, pod: &pod, number: METRICS_PORT };
            // A starting replica does not answer.
            let Ok(answer) = access.ask(port, "GET", "/metrics", None).await else { continue };
            if Scrape::of(&answer.body).sum("dapr_placement_leader_status") == Some(1.0) {
                return Ok(pod);
            }
        }
        ensure!(Instant::now() < deadline, "no replica of placement reports that it is the leader");
        sleep(POLL).await;
    }
}

fn now() -> i64 {
    i64::try_from(OffsetDateTime::now_utc().unix_timestamp_nanos()).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: i64 = 1_000_000_000;

    fn outcome() -> Outcome {
        let turn = |id: &str, host: &str, begin, end| Turn {
            id: id.into(),
            actor: "x".into(),
            host: host.into(),
            begin,
            end,
            cut: None,
        };
        let turns = vec![turn("t1", "a", 0, SECOND), turn("t2", "b", SECOND / 2, SECOND)];
        let call =
            |begin, error: &str| Call { begin, took: SECOND / 4, turn_ms: 200, turn: "t1".into(), error: error.into() };
        Outcome {
            scenario: Scenario::LeaderKilled,
            window: Window { begin: 0, end: 3 * SECOND },
            calls: vec![call(0, ""), call(SECOND, "no 17"), call(2 * SECOND, "")],
            overlaps: turns::overlaps(&turns),
            turns,
        }
    }

    #[test]
    fn two_owners_are_an_error_only_in_scenarios_that_demand_one() {
        assert!(outcome().ensure_one_owner().is_err());
        Outcome { scenario: Scenario::SidecarStopped, ..outcome() }.ensure_one_owner().unwrap();
        Outcome { overlaps: Vec::new(), ..outcome() }.ensure_one_owner().unwrap();
        let mut cut_off = outcome();
        cut_off.overlaps[0].running.cut = Some(SECOND / 4);
        cut_off.ensure_one_owner().unwrap();
    }

    #[test]
    fn a_lost_turn_and_a_scenario_without_moves_are_errors() {
        outcome().ensure_complete().unwrap();
        outcome().ensure_meaningful().unwrap();
        let lost = Outcome { turns: outcome().turns.split_off(1), ..outcome() };
        assert!(lost.ensure_complete().is_err() && lost.ensure_meaningful().is_err());
        assert!(Outcome { scenario: Scenario::Scale, ..outcome() }.ensure_meaningful().is_err());
        assert!(Outcome { window: Window { begin: 0, end: 40 * SECOND }, ..outcome() }.ensure_meaningful().is_err());
    }
}
