//! Actors with unmodified sidecars of three releases, while their hosts are scaled and replicas of placement are killed
//! and restarted. No actor may have two owners.

use anyhow::{Context as _, Result};
use bench::actors::play_all;
use bench::actors::scenarios::{Outcome, Scenario};
use bench::actors::stage::RATE;
use cluster::Cluster;
use e2e::traffic::bounds::Fault;
use e2e::traffic::timeline::{ACTOR, Call, Event, Tally, Timeline};
use programs::upstream::V1_17;

e2e::tests! {
    WHOLE_CONTROL_PLANE.with(&[AllSidecars]).timed().about(&[Placement]) => [
        no_actor_has_two_owners_while_hosts_are_scaled_and_placement_is_disturbed,
    ],
}

async fn no_actor_has_two_owners_while_hosts_are_scaled_and_placement_is_disturbed() -> Result<()> {
    let mut broken = Vec::new();
    for (sidecar, outcome) in play_all(&Cluster::current()?).await? {
        let checked = outcome.ensure_meaningful().and_then(|()| outcome.ensure_one_owner());
        checked.with_context(|| format!("{} with daprd {sidecar}", outcome.scenario.name()))?;
        broken.extend(timeline(sidecar, &outcome).judge().err().map(|error| error.to_string()));
    }
    anyhow::ensure!(broken.is_empty(), "{}", broken.join("\n"));
    Ok(())
}

fn timeline(sidecar: &str, outcome: &Outcome) -> Timeline {
    let fault = match outcome.scenario {
        Scenario::Scale => Fault::HostsScaled { with_1_17: sidecar == V1_17.version },
        Scenario::LeaderKilled | Scenario::ReplicasRestarted => Fault::PlacementChanged,
        Scenario::SidecarStopped => Fault::SidecarSuspended,
    };
    let ms = |nanoseconds: i64| nanoseconds / 1_000_000;
    let troubled = outcome.calls.iter().map(|call| {
        let error = (!call.ok()).then(|| call.error.clone());
        Call { at: ms(call.begin), took: ms(call.took) - call.turn_ms, error }
    });
    let tally = Tally { calls: outcome.calls.len() as u64, troubled: troubled.collect(), ..Tally::default() };
    let (began, ended) = (ms(outcome.window.begin), ms(outcome.window.end));
    let what = format!("{} with daprd {sidecar}", outcome.scenario.name());
    let events = vec![Event { fault, what, from: began, until: ended }];
    Timeline { began, ended, rate: RATE, events, calls: [(ACTOR.into(), tally)].into(), series: Vec::new() }
}
