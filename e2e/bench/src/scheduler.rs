//! Measures three replicas of the scheduler, with daprd and with a simulated sidecar.
//!
//! The replicas of a side run alone, because each side needs both cores. Upstream's are measured first: half of the
//! deliveries that they manage per second are the load for the lateness of both sides.
//!
//! | module | contents |
//! |---|---|
//! | `setup` | the flags, and what all measurements need |
//! | `replicas`, `slow_disk` | the processes of a side; a delay for each of their fsyncs |
//! | `sidecar`, `reminder` | a sidecar with its streams; the reminders that it stores |
//! | `tally` | delays of jobs |
//! | `workflows` | whole workflows with daprd |
//! | `burst` | many jobs at once for an app behind daprd |
//! | `deliveries` | due jobs, also while a replica stops or is killed |
//! | `stored` | storing reminders, and a restart with them |
//! | `many` | millions of reminders |
//! | `backlog` | memory with gibibytes of due jobs, and a sidecar that does not keep up |
//! | `rows` | the rows of the report |

mod backlog;
mod burst;
mod deliveries;
mod many;
mod reminder;
pub(crate) mod replicas;
mod rows;
mod setup;
pub(crate) mod sidecar;
mod slow_disk;
mod stored;
mod tally;
pub(crate) mod workflows;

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
    let has_daprd = [Part::Workflows, Part::SlowWorkflows, Part::FirstWorkflows, Part::Burst]
        .into_iter()
        .any(|part| options.has(part));
    let services: &[&str] = if has_daprd { &["scheduler", "placement"] } else { &["scheduler"] };
    let build = if options.ours_only { Programs::build_ours } else { Programs::build };
    let programs = build(comparison.binaries.as_deref(), services)?;
    let application = has_daprd.then(Application::build).transpose()?;
    let needs_disk = [Part::SlowWorkflows, Part::FirstWorkflows].into_iter().any(|part| options.has(part));
    let disk = if needs_disk { SlowDisk::if_available()? } else { None };
    let setup = Setup { programs, repeat: comparison.repeat, options };
    let mut report = Report::new("scheduler");
    report.is_ours_only = options.ours_only;
    if options.has(Part::Idle) {
        let runs = report.measure("idle", &SIDES, 1, |side| finish(LIMIT, idle(&setup.programs, side)));
        rows::idle(&mut report, &runs);
    }
    if let Some(application) = &application {
        measure_with_daprd(&mut report, &setup, application, disk.as_ref());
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
        rows::scheduled(&mut report, &sides);
        if options.has(Part::Outages) {
            rows::restart(&mut report, sides.map(|side| side.restart));
        }
    }
    measure_ours_alone(&mut report, &setup);
    report.finish()
}

fn measure_with_daprd(report: &mut Report, setup: &Setup<'_>, application: &Application, disk: Option<&SlowDisk>) {
    let options = setup.options;
    let slow = disk.filter(|_| options.has(Part::SlowWorkflows));
    for disk in options.has(Part::Workflows).then_some(None).into_iter().chain(slow.map(Some)) {
        let runs = report.measure("workflows", &SIDES, 1, |side| finish(LIMIT, application.measure(setup, side, disk)));
        rows::workflows(report, disk, &runs);
    }
    if let Some(disk) = disk.filter(|_| options.has(Part::FirstWorkflows)) {
        let measure = |side| finish(LIMIT, application.first_workflows(setup, side, disk));
        let runs = report.measure("first workflows", &SIDES, setup.repeat, measure);
        rows::first_workflows(report, &runs);
    }
    if options.has(Part::Burst) {
        let runs = report.measure("burst", &SIDES, 1, |side| finish(LIMIT, burst::measure(setup, application, side)));
        rows::burst(report, &runs);
    }
}

fn measure_ours_alone(report: &mut Report, setup: &Setup<'_>) {
    let options = setup.options;
    if options.has(Part::Many) {
        let runs = report.measure("many reminders", &[Side::Ours], 1, |_| finish(MANY_LIMIT, many::measure(setup)));
        rows::many(report, options.many, &runs);
    }
    if options.has(Part::Backlog) {
        let mut results = Backlog::default();
        let measure = |_| finish(MANY_LIMIT, backlog::measure(setup, &mut results)).map(|()| results.clone());
        let runs: Runs<Backlog> = report.measure("backlog", &[Side::Ours], 1, measure);
        report.expect_no("replicas above their bound of memory", &runs, Backlog::oversized_replicas);
        rows::backlog(report, options.backlog, &results);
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
