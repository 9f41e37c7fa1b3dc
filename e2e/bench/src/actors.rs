//! Measures actors with real sidecars while their hosts are scaled and placement is disturbed: the calls in each
//! second, and whether an actor ever ran on two hosts at once.
//!
//! | step | module | contents |
//! |---|---|---|
//! | prepare | `stage` | namespace, hosts and callers with the sidecar of one release |
//! | disturb | `scenarios` | hosts scaled from 1 to 10 to 2, leader killed, replicas restarted, a sidecar suspended |
//! | evaluate | `turns`, `calls` | pure: overlapping turns, calls per second, longest silence |
//! | print | `story` | what happened in each scenario |

pub mod calls;
mod measurement;
pub mod scenarios;
pub mod stage;
mod story;
pub mod turns;

use anyhow::{Context, Result};
use cluster::Cluster;
use cluster::access::Access;
use futures::future::try_join_all;
use programs::progress::say;
use programs::upstream::{Release, V1_16, V1_17, V1_18};

pub use self::measurement::Measurement;
use self::scenarios::Scenario;
use self::stage::{Load, Stage};

pub const RELEASES: [&Release; 3] = [&V1_18, &V1_17, &V1_16];

impl Measurement {
    /// Fails if a scenario did not work as planned, or if an actor had two owners in a scenario that demands one.
    pub fn check(&self) -> Result<()> {
        for outcome in &self.outcomes {
            outcome
                .ensure_meaningful()
                .with_context(|| format!("{} with daprd {}", outcome.scenario.name(), self.sidecar))?;
            outcome.ensure_one_owner().with_context(|| format!("with daprd {}", self.sidecar))?;
        }
        Ok(())
    }
}

/// Runs all scenarios with the sidecars of these releases, which share the disturbances of placement. The cluster must have their images.
pub async fn measure(cluster: &Cluster, releases: &[&'static Release], load: Load) -> Result<Vec<Measurement>> {
    let access = Access::to(cluster).await?;
    let versions: Vec<_> = releases.iter().map(|release| release.version).collect();
    say(format!("measuring actors with daprd {}", versions.join(", ")));
    let stages = try_join_all(releases.iter().map(|release| Stage::set(cluster, &access, release, load))).await?;
    let mut all: Vec<_> = versions.iter().map(|sidecar| Measurement { sidecar, outcomes: Vec::new() }).collect();
    let played = async {
        for scenario in Scenario::ALL {
            say(scenario.name());
            // Two cores cannot start the hosts of several releases at once.
            let together = if scenario == Scenario::Scale { 1 } else { stages.len() };
            for (stages, all) in stages.chunks(together).zip(all.chunks_mut(together)) {
                for (measured, outcome) in all.iter_mut().zip(scenarios::play(&access, stages, scenario).await?) {
                    println!("daprd {}\n{}", measured.sidecar, story::story(&outcome));
                    measured.outcomes.push(outcome);
                }
            }
        }
        anyhow::Ok(())
    };
    let played = played.await;
    try_join_all(stages.iter().map(Stage::remove)).await?;
    played.map(|()| all)
}
