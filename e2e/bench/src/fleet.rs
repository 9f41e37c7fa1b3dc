//! Measures the whole control plane, with mTLS and a real API server, while a cluster grows to thousands of sidecars.
//!
//! | module | contents |
//! |---|---|
//! | `control_plane` | the seven processes of a side |
//! | `sidecar`, `jobs` | a simulated sidecar with all its connections; those to the scheduler |
//! | `pod` | its identity, its way to connect, and the count of those that are served |
//! | `load` | the processes that run the sidecars |
//! | `daprd` | compares a simulated sidecar with a real one |
//! | `run` | one measurement of one side |
//! | `rows`, `picture` | the tables; memory against sidecars as SVG |

mod control_plane;
mod daprd;
mod jobs;
mod load;
mod picture;
mod pod;
mod rows;
mod run;
mod sidecar;

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use programs::progress::say;

use crate::injector::webhook_configuration;
use crate::load::allow_files;
use crate::minimal_cluster::Cluster;
use crate::operator::objects::team_objects;
use crate::pods;
use crate::report::{Report, grouped};
use crate::scheduler::sidecar::STREAMS;
use crate::sides::{Comparison, Programs, SIDES};
use control_plane::SERVICES;
pub use load::run_load;
use pod::{PER_NAMESPACE, Pod};
use run::Setup;

#[derive(Debug, Clone, Args)]
pub struct Options {
    /// Numbers of sidecars, separated by commas. Each namespace has 50.
    #[arg(long, value_name = "COUNTS", value_delimiter = ',', default_value = "0,100,1000,3000")]
    pub sidecars: Vec<usize>,
    /// Streams of a sidecar to each scheduler, as daprd's --scheduler-job-streams.
    #[arg(long, value_name = "COUNT", default_value_t = STREAMS)]
    pub job_streams: usize,
    /// For how long the idle control plane is measured.
    #[arg(long, value_name = "SECONDS", default_value_t = 20, value_parser = clap::value_parser!(u64).range(1..))]
    pub idle_time: u64,
    /// Runs of each side that also restart each service.
    #[arg(long, value_name = "TIMES", default_value_t = 1)]
    pub restarts: usize,
    /// Skip the comparison with upstream.
    #[arg(long)]
    pub ours_only: bool,
    /// Draw memory against sidecars into this SVG file.
    #[arg(long, value_name = "FILE")]
    pub picture: Option<PathBuf>,
}

pub fn run(comparison: &Comparison, options: &Options) -> Result<()> {
    let (sizes, job_streams) = (BTreeSet::from_iter(options.sidecars.clone()), options.job_streams);
    ensure!(job_streams > 0, "--job-streams is 0, allowed is 1 or more");
    for size in &sizes {
        ensure!(size % PER_NAMESPACE == 0, "--sidecars has {size}, allowed are multiples of {PER_NAMESPACE}");
        // Those of a scheduler.
        allow_files(size.saturating_mul(job_streams + 2))?;
    }
    let build = if options.ours_only { Programs::build_ours } else { Programs::build };
    let mut cluster = Cluster::start(&build(comparison.binaries.as_deref(), &SERVICES)?)?;
    // Each side has its own.
    cluster.sentry.kill();
    cluster.create([webhook_configuration()])?;
    daprd::compare(&cluster, job_streams)?;
    let mut report = Report::new("fleet");
    report.is_ours_only = options.ours_only;
    let (mut pods, mut results) = (Vec::new(), Vec::new());
    for size in sizes {
        pods.extend(grow(&cluster, pods.len()..size)?);
        let setup = Setup { cluster: &cluster, pods: &pods, job_streams, idle: Duration::from_secs(options.idle_time) };
        let mut turns = [0; 2];
        let runs = report.measure(&format!("{} sidecars", grouped(size)), &SIDES, comparison.repeat, |side| {
            turns[side.index()] += 1;
            setup.measure(side, size > 0 && turns[side.index()] <= options.restarts)
        });
        report.expect_no("connections lost by idle sidecars", &runs, |run| run.idle.lost);
        rows::add(&mut report, size, &runs);
        results.push((size, runs));
    }
    println!("\n{}", rows::sizing(&results));
    report.finish()?;
    let Some(file) = &options.picture else { return Ok(()) };
    let memory: Vec<_> = results.iter().map(|(size, runs)| (*size, runs.medians(run::Run::memory))).collect();
    std::fs::write(file, picture::draw(&memory)).with_context(|| format!("write {}", file.display()))
}

/// Creates the pods with these numbers, and their namespaces with resources.
fn grow(cluster: &Cluster, numbers: Range<usize>) -> Result<Vec<Pod>> {
    say(format!("creating {} pods", grouped(numbers.len())));
    let namespace = |number: usize| format!("fleet-{}", number / PER_NAMESPACE);
    let namespaces = numbers.clone().step_by(PER_NAMESPACE).map(namespace);
    cluster.create_namespaces(namespaces.clone())?;
    cluster.create(namespaces.flat_map(|name| team_objects(&name)))?;
    cluster.create(numbers.clone().map(|number| pods::stored(number, &namespace(number), true)))?;
    numbers.map(|number| Pod::in_cluster(cluster, number, namespace(number))).collect()
}
