//! Actors with unmodified sidecars of three releases, while their hosts are scaled and replicas of placement are killed
//! and restarted. No actor may have two owners.

use anyhow::Result;
use bench::actors::scenarios::{Outcome, Scenario};
use bench::actors::stage::Load;
use bench::actors::{Measurement, RELEASES, measure};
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
    let measured = measure(&Cluster::current()?, &RELEASES, Load::TEST).await?;
    measured.iter().try_for_each(Measurement::check)?;
    let timelines = measured.iter().flat_map(|one| one.outcomes.iter().map(|it| timeline(one.sidecar, it)));
    let broken: Vec<_> = timelines.filter_map(|timeline| Some(timeline.judge().err()?.to_string())).collect();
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
    Timeline { began, ended, rate: Load::TEST.rate, events, calls: [(ACTOR.into(), tally)].into(), series: Vec::new() }
}
