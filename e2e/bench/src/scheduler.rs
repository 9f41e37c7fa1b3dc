//! Measures three replicas of the scheduler, with daprd and with a simulated sidecar.
//!
//! The replicas of a side run alone, because each side needs both cores. Upstream's are measured first: half of the
//! deliveries that they manage per second are the load for the lateness of both sides. Workflows and stored
//! reminders are also measured with a single replica of ours, which shows what replication costs.
//!
//! | module | contents |
//! |---|---|
//! | `setup` | the flags, and what all measurements need |
//! | `replicas`, `slow_disk` | the processes of a side; a delay for each of their fsyncs |
//! | `sidecar`, `reminder`, `writes` | a sidecar with its streams; the reminders that it stores; a fixed rate of them |
//! | `tally` | delays of jobs |
//! | `workflows` | whole workflows with daprd; memory under them for a long time |
//! | `deliveries` | due jobs, also while a replica stops or is killed |
//! | `stored` | storing reminders, and a restart with them |
//! | `slow_tree` | writes while checkpoints and merges are slow |
//! | `many` | millions of reminders |
//! | `backlog` | memory with gibibytes of due jobs, and a sidecar that does not keep up |
//! | `rows` | the rows of the report |

mod backlog;
mod deliveries;
mod many;
mod reminder;
pub(crate) mod replicas;
mod rows;
mod setup;
pub(crate) mod sidecar;
mod slow_disk;
mod slow_tree;
mod stored;
mod tally;
pub(crate) mod workflows;
mod writes;

use std::process::exit;
use std::time::Duration;

use anyhow::{Context, Result};
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{sleep, timeout};

use crate::load::{IDLE, load_runtime};
use crate::report::{Report, Runs};
use crate::server::Usage;
use crate::sides::{Comparison, Programs, SIDES, Side};
use backlog::Backlog;
use deliveries::Deliveries;
use many::Many;
use replicas::Replicas;
use setup::{MANY_LIMIT, Setup};
pub use setup::{Options, Part};
use slow_disk::SlowDisk;
use stored::Stored;
use workflows::Application;

/// Time limits for one part on one side, and for the parts `many` and `backlog`. What is missing then has no results.
const LIMIT: Duration = Duration::from_mins(10);
/// Jobs of every second if upstream is not measured: about half of what it delivers on two cores.
const STEADY_JOBS: usize = 2500;
/// Exit code of a program that a signal has stopped.
const STOPPED: i32 = 130;

pub fn run(comparison: &Comparison, options: &Options) -> Result<()> {
    let has_workflows = [Part::Workflows, Part::SlowWorkflows, Part::FirstWorkflows, Part::Soak]
        .into_iter()
        .any(|part| options.has(part));
    let services: &[&str] = if has_workflows { &["scheduler", "placement"] } else { &["scheduler"] };
    let build = if options.ours_only { Programs::build_ours } else { Programs::build };
    let programs = build(comparison.binaries.as_deref(), services)?;
    let application = has_workflows.then(Application::build).transpose()?;
    let needs_disk =
        [Part::SlowWorkflows, Part::FirstWorkflows, Part::SlowTree].into_iter().any(|part| options.has(part));
    let disk = if needs_disk { SlowDisk::if_available()? } else { None };
    let setup = Setup { programs, repeat: comparison.repeat, replicas: replicas::COUNT, options };
    let single = Setup { programs: setup.programs.clone(), replicas: 1, ..setup };
    let mut report = Report::new("scheduler");
    report.is_ours_only = options.ours_only;
    if options.has(Part::Idle) {
        let runs = report.measure("idle", &SIDES, 1, |side| finish(LIMIT, idle(&setup.programs, side)));
        rows::idle(&mut report, &runs);
    }
    if let Some(application) = &application {
        let slow = disk.as_ref().filter(|_| options.has(Part::SlowWorkflows));
        for disk in options.has(Part::Workflows).then_some(None).into_iter().chain(slow.map(Some)) {
            let measure = |setup: &Setup<'_>, side| finish(LIMIT, application.measure(setup, side, disk));
            let runs = report.measure("workflows", &SIDES, 1, |side| measure(&setup, side));
            let alone = report.measure("workflows with one replica", &[Side::Ours], 1, |side| measure(&single, side));
            rows::workflows(&mut report, disk, &runs, &alone);
        }
        if let Some(disk) = disk.as_ref().filter(|_| options.has(Part::FirstWorkflows)) {
            let measure = |side| finish(LIMIT, application.first_workflows(&setup, side, disk));
            let runs = report.measure("first workflows", &SIDES, comparison.repeat, measure);
            rows::first_workflows(&mut report, &runs);
        }
    }
    if options.has(Part::Deliveries) || options.has(Part::Outages) {
        let (mut sides, mut jobs) = ([Deliveries::default(); 2], options.ours_only.then_some(STEADY_JOBS));
        report.measure("deliveries", &SIDES, 1, |side| {
            let results = &mut sides[side.index()];
            finish(LIMIT, deliveries::measure(&setup, side, &mut jobs, results)).map(|()| *results)
        });
        rows::deliveries(&mut report, jobs.unwrap_or_default(), &sides);
        if options.has(Part::Outages) {
            rows::lost_leaders(&mut report, &sides);
        }
    }
    if options.has(Part::Scheduled) || options.has(Part::Outages) {
        let mut sides = [Stored::default(); 2];
        report.measure("reminders", &SIDES, 1, |side| {
            let results = &mut sides[side.index()];
            finish(LIMIT, stored::schedule(&setup, side, results)).map(|()| *results)
        });
        let mut alone = Stored::default();
        report.measure("reminders with one replica", &[Side::Ours], 1, |side| {
            finish(LIMIT, stored::schedule(&single, side, &mut alone)).map(|()| alone)
        });
        rows::scheduled(&mut report, &sides, &alone);
        if options.has(Part::Outages) {
            rows::restart(&mut report, sides.map(|side| side.restart));
        }
    }
    measure_ours_alone(&mut report, &setup, application.as_ref(), disk.as_ref());
    report.finish()
}

fn measure_ours_alone(
    report: &mut Report,
    setup: &Setup<'_>,
    application: Option<&Application>,
    disk: Option<&SlowDisk>,
) {
    let options = setup.options;
    if let Some(disk) = disk.filter(|_| options.has(Part::SlowTree)) {
        let runs = report.measure("slow tree", &[Side::Ours], 1, |_| finish(LIMIT, slow_tree::measure(setup, disk)));
        report.expect_no("failed writes with a slow tree", &runs, |run| run.failed);
        report.expect_no("elections with a slow tree", &runs, |run| run.elections);
        rows::slow_tree(report, &runs);
    }
    if options.has(Part::Many) {
        let mut results = Many::default();
        let measure = |_| finish(MANY_LIMIT, many::measure(setup, &mut results)).map(|()| results);
        let runs: Runs<Many> = report.measure("many reminders", &[Side::Ours], 1, measure);
        report.expect_no("failed writes", &runs, |run| run.failed);
        rows::many(report, options.many, &results);
    }
    if options.has(Part::Backlog) {
        let mut results = Backlog::default();
        let measure = |_| finish(MANY_LIMIT, backlog::measure(setup, &mut results)).map(|()| results.clone());
        let runs: Runs<Backlog> = report.measure("backlog", &[Side::Ours], 1, measure);
        report.expect_no("replicas above their bound of memory", &runs, Backlog::oversized_replicas);
        rows::backlog(report, options.backlog, &results);
    }
    if let Some(application) = application.filter(|_| options.has(Part::Soak)) {
        let time = Duration::from_mins(options.soak_time.into());
        let runs = report.measure("soak", &[Side::Ours], 1, |_| finish(time + LIMIT, application.soak(setup, time)));
        rows::soak(report, options.soak_time, &runs);
    }
}

/// Finishes a measurement, or fails after `limit`. Its processes and files are removed in any case, even if a signal
/// stops the benchmark.
fn finish<T>(limit: Duration, work: impl Future<Output = Result<T>>) -> Result<T> {
    let ended: Result<Option<T>> = load_runtime()?.block_on(async {
        let (mut interrupt, mut terminate) = (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
        tokio::select! {
            ended = timeout(limit, work) => ended.context("there is no time left").flatten().map(Some),
            _ = interrupt.recv() => Ok(None),
            _ = terminate.recv() => Ok(None),
        }
    });
    Ok(ended?.unwrap_or_else(|| exit(STOPPED)))
}

/// Usage of an idle replica.
async fn idle(programs: &Programs, side: Side) -> Result<Usage> {
    let replicas = Replicas::start(programs, side).await?;
    sleep(IDLE).await;
    replicas.largest_usage()
}
