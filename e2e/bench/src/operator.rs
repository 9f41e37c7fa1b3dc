//! Measures the operators with sidecars that keep their streams open while objects change.
//!
//! Both operators use the same real API server (etcd and `kube-apiserver` as plain processes) with the same objects,
//! and the same sentry.

mod loads;
pub(crate) mod objects;
pub(crate) mod sidecar;

use anyhow::Result;
use clap::Args;
use programs::progress::say;

use crate::load::{IDLE, allow_files};
use crate::minimal_cluster::Cluster;
use crate::pods::{self, NAMESPACES};
use crate::report::{Report, Unit, grouped};
use crate::sides::{Comparison, Programs, SIDES};
use objects::{COMPONENTS, team_objects, unrelated_secrets};

/// Open files in addition to one for each sidecar.
const OTHER_FILES: usize = 500;

#[derive(Debug, Clone, Args)]
pub struct Options {
    /// Run a tenth of each load, to test the benchmark itself.
    #[arg(long)]
    pub quick: bool,
    /// Number of sidecars in all namespaces.
    #[arg(long, value_name = "COUNT", default_value_t = 5000)]
    pub sidecars: usize,
    /// Number of timed changes of a Component. The slowest one in a hundred determines the 99th percentile.
    #[arg(long, value_name = "COUNT", default_value_t = 140)]
    pub changes: usize,
    /// Number of sidecars that get a large Component.
    #[arg(long, value_name = "COUNT", default_value_t = 2000)]
    pub large_sidecars: usize,
    /// Size of the large Component.
    #[arg(long, value_name = "BYTES", default_value_t = 500 << 10)]
    pub large_bytes: usize,
    /// Number of pods in the large cluster; 0 skips its measurement.
    #[arg(long, value_name = "COUNT", default_value_t = 10_000)]
    pub pods: usize,
    /// Number of Secrets in the large cluster, to which no Component refers.
    #[arg(long, value_name = "COUNT", default_value_t = 30_000)]
    pub secrets: usize,
    /// Accepted so that older command lines work, without effect.
    #[arg(long, hide = true)]
    pub lists: Option<usize>,
    /// Accepted so that older command lines work, without effect.
    #[arg(long, hide = true)]
    pub reapplied: Option<usize>,
}

pub fn run(comparison: &Comparison, options: &Options) -> Result<()> {
    let programs = Programs::build(comparison.binaries.as_deref(), &["operator", "sentry"])?;
    let size = |size: usize| {
        if options.quick { size.div_ceil(10) } else { size }
    };
    let (per_namespace, large_sidecars) = (size(options.sidecars).div_ceil(NAMESPACES), size(options.large_sidecars));
    allow_files((per_namespace * NAMESPACES).max(large_sidecars) + OTHER_FILES)?;
    let mut report = Report::new("operator");
    let cluster = Cluster::start(&programs)?;
    say(format!("creating {COMPONENTS} Components in each of {NAMESPACES} namespaces"));
    cluster.create((0..NAMESPACES).flat_map(|number| team_objects(&pods::namespace(number))))?;

    let runs = report.measure("all namespaces", &SIDES, 1, |side| {
        loads::all_namespaces(&cluster, side, per_namespace, size(options.changes))
    });
    let all = grouped(per_namespace * NAMESPACES);
    report.add("memory without sidecars", Unit::Bytes, runs.medians(|run| run.empty));
    report.add(format!("operator's memory with {all} sidecars"), Unit::Bytes, runs.medians(|run| run.full));
    report.add(
        format!("a change reaches {per_namespace} sidecars, p99"),
        Unit::Seconds,
        runs.medians(|run| run.change),
    );
    report.add(format!("{all} sidecars reconnect at once"), Unit::Seconds, runs.medians(|run| run.reconnect));
    report.add("CPU time for that", Unit::Seconds, runs.medians(|run| run.reconnect_cpu));
    report.expect_no("lost connections", &runs, |run| run.lost);

    let (kib, mut turn) = (options.large_bytes >> 10, 0);
    let what = format!("a Component of {kib} KiB reaches {} sidecars", grouped(large_sidecars));
    let runs = report.measure(&what, &SIDES, comparison.repeat, |side| {
        turn += 1;
        loads::large(&cluster, side, &format!("large-{turn}"), large_sidecars, options.large_bytes)
    });
    report.add(what, Unit::Seconds, runs.medians(|run| run.took));
    report.expect_no("lost connections with a large Component", &runs, |run| run.lost);

    let (pods, secrets) = (size(options.pods), size(options.secrets));
    if pods > 0 {
        let what = format!("{} pods and {} Secrets", grouped(pods), grouped(secrets));
        say(format!("creating {what}"));
        cluster.create(pods::in_cluster(pods, 0).chain(unrelated_secrets(secrets)))?;
        let runs = report.measure(&what, &SIDES, 1, |side| {
            let server = cluster.operator(side)?.start()?;
            std::thread::sleep(IDLE);
            server.usage()
        });
        report.add(format!("memory beside {what}"), Unit::Bytes, runs.medians(|usage| usage.rss));
    }
    report.finish()
}
