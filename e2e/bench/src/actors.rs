//! Calls actors with real sidecars while their hosts are scaled and placement is disturbed, and finds
//! whether an actor ever ran on two hosts at once.
//!
//! | step | module | contents |
//! |---|---|---|
//! | prepare | `stage` | namespace, hosts and callers with the sidecar of one release |
//! | disturb | `scenarios` | hosts scaled from 1 to 10 to 2, leader killed, replicas restarted, a sidecar suspended |
//! | evaluate | `turns`, `calls` | pure: the calls, and overlapping turns |

pub mod calls;
pub mod scenarios;
pub mod stage;
pub mod turns;

use anyhow::Result;
use cluster::Cluster;
use cluster::access::Access;
use futures::future::try_join_all;
use programs::progress::say;
use programs::upstream::{Release, V1_16, V1_17, V1_18};

use self::scenarios::{Outcome, Scenario};
use self::stage::Stage;

const RELEASES: [&Release; 3] = [&V1_18, &V1_17, &V1_16];

/// Plays all scenarios with the sidecars of three releases, which share the disturbances of placement. Returns each
/// outcome with the version of its sidecar. The cluster must have their images.
pub async fn play_all(cluster: &Cluster) -> Result<Vec<(&'static str, Outcome)>> {
    let access = Access::to(cluster).await?;
    let stages = try_join_all(RELEASES.map(|release| Stage::set(cluster, &access, release))).await?;
    let played = async {
        let mut all = Vec::new();
        for scenario in Scenario::ALL {
            say(scenario.name());
            // Two cores cannot start the hosts of several releases at once.
            let together = if scenario == Scenario::Scale { 1 } else { stages.len() };
            for (stages, releases) in stages.chunks(together).zip(RELEASES.chunks(together)) {
                all.extend(releases.iter().map(|it| it.version).zip(scenarios::play(&access, stages, scenario).await?));
            }
        }
        Ok(all)
    };
    let played = played.await;
    try_join_all(stages.iter().map(Stage::remove)).await?;
    played
}
