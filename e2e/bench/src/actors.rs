//! Measures actors with real sidecars while their hosts are scaled and placement is disturbed: the calls in each
//! second, and whether an actor ever ran on two hosts at once.
//!
//! | step | module | contents |
//! |---|---|---|
//! | prepare | `stage` | namespace, hosts and callers with the sidecar of one release |
//! | disturb | `scenarios` | hosts scaled from 1 to 10 to 2, leader killed, replicas restarted, a sidecar suspended |
//! | evaluate | `turns`, `calls` | pure: overlapping turns, calls per second, longest silence |
//! | print | `table` | the Markdown table in `docs/performance.md`; the seconds as CSV |

pub mod calls;
mod measurement;
pub mod scenarios;
pub mod stage;
mod table;
pub mod turns;

use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use clap::Args;
use cluster::access::Access;
use cluster::{Cluster, control_plane};
use futures::future::try_join_all;
use programs::progress::say;
use programs::registry::Registries;
use programs::sidecar::sidecar;
use programs::upstream::{Release, V1_16, V1_17, V1_18};

pub use self::measurement::Measurement;
use self::scenarios::Scenario;
use self::stage::{Load, Stage};

pub const RELEASES: [&Release; 3] = [&V1_18, &V1_17, &V1_16];

#[derive(Debug, Clone, Args)]
pub struct Options {
    /// Version of the sidecar. Can be repeated. Default: the tested patches of 1.18, 1.17 and 1.16.
    #[arg(long = "sidecar", value_name = "VERSION", value_parser = RELEASES.map(|release| release.version))]
    pub sidecars: Vec<String>,
    /// Folder for CSV files with the counts of each second, one for each scenario.
    #[arg(long, value_name = "FOLDER")]
    pub record: Option<PathBuf>,
}

impl Measurement {
    pub fn print(&self) -> String {
        format!("daprd {}\n{}", self.sidecar, table::print(std::slice::from_ref(self)))
    }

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

/// Measures and prints the table. Bad results are no error.
pub fn run(cluster: &Cluster, options: &Options) -> Result<()> {
    let wanted = |release: &&&Release| {
        options.sidecars.is_empty() || options.sidecars.iter().any(|version| version == release.version)
    };
    let releases: Vec<&Release> = RELEASES.iter().filter(wanted).copied().collect();
    let registries = Registries::of_user()?;
    for release in &releases {
        cluster.load(&sidecar(release, &registries)?, &cluster::nodes::ALL)?;
    }
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().context("start the runtime")?;
    let mut all = Vec::new();
    for release in releases {
        // One at a time, so that the others do not slow it down.
        let measured = runtime.block_on(measure(cluster, &[release], Load::BENCHMARK))?.remove(0);
        if let Some(folder) = &options.record {
            table::record(&measured, folder)?;
        }
        all.push(measured);
    }
    println!("{}", table::print(&all));
    Ok(())
}

/// Runs all scenarios with the sidecars of these releases, which share the disturbances of placement. The cluster must have their images.
pub async fn measure(cluster: &Cluster, releases: &[&'static Release], load: Load) -> Result<Vec<Measurement>> {
    let access = Access::to(cluster).await?;
    let placement = whose_placement(&access).await?;
    let versions: Vec<_> = releases.iter().map(|release| release.version).collect();
    say(format!("measuring actors with daprd {} under {placement} placement", versions.join(", ")));
    let stages = try_join_all(releases.iter().map(|release| Stage::set(cluster, &access, release, load))).await?;
    let mut all: Vec<_> =
        versions.iter().map(|sidecar| Measurement { placement, sidecar, outcomes: Vec::new() }).collect();
    let played = async {
        for scenario in Scenario::ALL {
            say(scenario.name());
            // Two cores cannot start the hosts of several releases at once.
            let together = if scenario == Scenario::Scale { 1 } else { stages.len() };
            for (stages, all) in stages.chunks(together).zip(all.chunks_mut(together)) {
                for (measured, outcome) in all.iter_mut().zip(scenarios::play(&access, stages, scenario).await?) {
                    println!("daprd {}\n{}", measured.sidecar, table::story(&outcome));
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

/// Distinguishes them by their metrics, because the images may have the same names.
async fn whose_placement(access: &Access) -> Result<&'static str> {
    let pods = control_plane::pods(access).await?;
    let replicas: Vec<_> = pods.iter().filter(|pod| pod.service.name == "placement").collect();
    ensure!(
        replicas.len() >= 3,
        "placement needs 3 replicas, so that the leader can be killed, but has {}",
        replicas.len()
    );
    let pod = replicas.first().context("placement has no pod")?;
    let metrics = control_plane::scrape(access, "dapr-placement-server").await?;
    // Upstream has no such metric.
    let ours = metrics.sum("dapr_placement_raft_quorum").is_some();
    say(format!("placement's pod {} has version {}", pod.name, pod.version));
    Ok(if ours { "ours" } else { "upstream" })
}
