//! Measures the whole control plane, with mTLS and a real API server, while a cluster grows to thousands of sidecars.
//!
//! | module | contents |
//! |---|---|
//! | `control_plane` | the processes of a side |
//! | `sidecar`, `jobs` | a simulated sidecar with all its connections; those to the scheduler |
//! | `pod` | its identity, its way to connect, and the count of those that are served |
//! | `load` | the processes that run the sidecars |
//! | `daprd` | compares a simulated sidecar with a real one |
//! | `audit` | counts requests to the API server |
//! | `run` | one measurement of one side |
//! | `storm` | a restart of schedulers that have little CPU time |
//! | `rows`, `picture` | the tables; memory against sidecars as SVG |

mod audit;
mod control_plane;
mod daprd;
mod jobs;
mod load;
mod objects;
mod picture;
mod pod;
mod resources;
mod reviews;
mod rows;
mod run;
mod sidecar;
pub mod storm;

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use programs::progress::say;

use self::objects::team_objects;
use self::reviews::webhook_configuration;
use crate::load::allow_files;
use crate::minimal_cluster::Cluster;
use crate::pods;
use crate::report::{Report, Runs, Unit, grouped};
use crate::scheduler::replicas::COUNT;
use crate::scheduler::sidecar::{OUR_STREAMS, STREAMS};
use crate::sides::{Comparison, Programs, SIDES, Side};
use audit::AuditLog;
use control_plane::{SERVICES, Settings};
pub use load::run_load;
use pod::{PER_NAMESPACE, Pod};
use rows::Measured;
use run::{Run, Setup};

/// The number of schedulers whose memory is compared with that of three.
const MORE_SCHEDULERS: usize = 5;
/// The number of sidecars for the rows that are measured at one size only.
const FEW: usize = 100;
/// Restarts of a single placement. One alone depends too much on the sidecars' random pauses.
const PLACEMENT_RESTARTS: usize = 9;

#[derive(Debug, Clone, Args)]
pub struct Options {
    /// Numbers of sidecars, separated by commas. Each namespace has 50.
    #[arg(long, value_name = "COUNTS", value_delimiter = ',', default_value = "0,100,1000,3000")]
    pub sidecars: Vec<usize>,
    /// Streams of a sidecar to each of our schedulers, as daprd's --scheduler-job-streams. Upstream's always get 3.
    #[arg(long, value_name = "COUNT", default_value_t = OUR_STREAMS)]
    pub job_streams: usize,
    /// For how long the idle control plane is measured.
    #[arg(long, value_name = "SECONDS", default_value_t = 20, value_parser = clap::value_parser!(u64).range(1..))]
    pub idle_time: u64,
    /// For how long the requests of each idle side to the API server are counted, with up to 100 sidecars; 0 skips that.
    #[arg(long, value_name = "MINUTES", default_value_t = 10)]
    pub requests_time: u64,
    /// Runs of each side that also have work, and restart each service.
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
        allow_files(size.saturating_mul(job_streams.max(STREAMS) + 2))?;
    }
    let build = if options.ours_only { Programs::build_ours } else { Programs::build };
    let audit = AuditLog::new()?;
    let mut cluster = Cluster::with_flags(&build(comparison.binaries.as_deref(), &SERVICES)?, &audit.flags())?;
    // Each side has its own.
    cluster.sentry.kill();
    cluster.create([webhook_configuration()])?;
    let settings = Settings { job_streams, ..Settings::OURS };
    let one_per_sidecar = Settings { one_per_sidecar: true, ..settings };
    daprd::compare(&cluster, &[settings, one_per_sidecar])?;
    let mut report = Report::new("fleet");
    report.is_ours_only = options.ours_only;
    let (mut pods, mut results, idle) = (Vec::new(), Vec::new(), Duration::from_secs(options.idle_time));
    for size in sizes {
        pods.extend(grow(&cluster, pods.len()..size)?);
        let setup = Setup { cluster: &cluster, audit: &audit, pods: &pods, settings, idle };
        let (repeat, restarts) = (comparison.repeat, options.restarts);
        let defaults = measure(&mut report, setup, &SIDES, repeat, restarts);
        let setup = Setup { settings: one_per_sidecar, ..setup };
        let one_replica = measure(&mut report, setup, &[Side::Ours], repeat, restarts);
        rows::add(&mut report, size, &defaults);
        rows::add_one_replica(&mut report, &defaults, &one_replica.0[Side::Ours.index()]);
        results.push(Measured { size, defaults, one_replica });
    }
    if let [Measured { size: 0, one_replica: empty, .. }, .., Measured { one_replica: full, .. }] = &results[..] {
        let settings = Settings { schedulers: MORE_SCHEDULERS, ..one_per_sidecar };
        let setup = Setup { cluster: &cluster, audit: &audit, pods: &pods, settings, idle };
        let [more_empty, more_full] =
            [Setup { pods: &[], ..setup }, setup].map(|setup| measure(&mut report, setup, &[Side::Ours], 1, 0));
        rows::add_share(&mut report, COUNT, full, empty);
        rows::add_share(&mut report, MORE_SCHEDULERS, &more_full, &more_empty);
    }
    let few = Setup { cluster: &cluster, audit: &audit, pods: &pods[..pods.len().min(FEW)], settings, idle };
    measure_few(&mut report, few, options);
    println!("\n{}", rows::sizing(&results));
    report.finish()?;
    let Some(file) = &options.picture else { return Ok(()) };
    let memory = |Measured { size, defaults, one_replica }: &Measured| {
        let ([upstream, ours], [_, with_one]) = (defaults.medians(Run::memory), one_replica.medians(Run::memory));
        (*size, [upstream, ours, with_one])
    };
    let picture = picture::draw(&results.iter().map(memory).collect::<Vec<_>>());
    std::fs::write(file, picture).with_context(|| format!("write {}", file.display()))
}

fn measure_few(report: &mut Report, setup: Setup<'_>, options: &Options) {
    if options.restarts > 0 && !setup.pods.is_empty() {
        let title = format!("restart: placement, with one replica on both sides and {} sidecars", setup.pods.len());
        let setup = Setup { settings: Settings { placements: 1, ..setup.settings }, ..setup };
        let restart = |side| of_side(setup, side).restart_placement(side, PLACEMENT_RESTARTS);
        let runs = report.measure(&title, &SIDES, 1, restart);
        report.add(title, Unit::Seconds, runs.medians(|time| *time));
    }
    if options.requests_time > 0 {
        let runs = measure(report, Setup { idle: Duration::from_mins(options.requests_time), ..setup }, &SIDES, 1, 0);
        rows::add_requests(report, options.requests_time, &runs);
    }
}

/// Upstream always runs with the defaults of its chart.
fn of_side(setup: Setup<'_>, side: Side) -> Setup<'_> {
    if side == Side::Ours { setup } else { Setup { settings: Settings::UPSTREAM, ..setup } }
}

/// Measures each side `repeat` times. The first `restarts` runs of a side with sidecars also restart the services.
fn measure(report: &mut Report, setup: Setup<'_>, sides: &[Side], repeat: usize, restarts: usize) -> Runs<Run> {
    let (size, mut turns) = (setup.pods.len(), [0; 2]);
    let runs = report.measure(&format!("{} sidecars, {:?}", grouped(size), setup.settings), sides, repeat, |side| {
        turns[side.index()] += 1;
        of_side(setup, side).measure(side, size > 0 && turns[side.index()] <= restarts)
    });
    report.expect_no("connections lost by idle sidecars", &runs, |run| run.idle.lost);
    runs
}

/// Creates the pods with these numbers, and their namespaces with resources.
fn grow(cluster: &Cluster, numbers: Range<usize>) -> Result<Vec<Pod>> {
    say(format!("creating {} pods", grouped(numbers.len())));
    let namespace = |number: usize| format!("fleet-{}", number / PER_NAMESPACE);
    let namespaces = numbers.clone().step_by(PER_NAMESPACE).map(namespace);
    cluster.create_namespaces(namespaces.clone())?;
    cluster.create(namespaces.flat_map(|name| team_objects(&name)))?;
    cluster.create(numbers.clone().map(|number| pods::stored(number, &namespace(number))))?;
    numbers.map(|number| Pod::in_cluster(cluster, number, namespace(number))).collect()
}
