//! Measures three replicas of the scheduler, with daprd and with a simulated sidecar.
//!
//! The replicas of a side run alone, because each side needs both cores. Upstream's are measured first: half of the
//! deliveries that they manage per second are the load for the lateness of both sides. Workflows and stored
//! reminders are also measured with a single replica of ours, which shows what replication costs.
//!
//! | module | contents |
//! |---|---|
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
mod sidecar;
mod slow_disk;
mod slow_tree;
mod stored;
mod tally;
mod workflows;
mod writes;

use std::process::exit;
use std::time::Duration;

use anyhow::{Context, Result};
use clap::builder::RangedU64ValueParser;
use clap::{Args, ValueEnum};
use proto::scheduler::v1::Job;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{sleep, timeout};

use crate::report::{Report, Runs};
use crate::server::Usage;
use crate::sides::{Programs, SIDES, Side};
use crate::{Bench, IDLE, load_runtime};
use backlog::Backlog;
use deliveries::Deliveries;
use many::Many;
use replicas::Replicas;
use slow_disk::SlowDisk;
use stored::Stored;
use tally::Plan;
use workflows::Application;

/// Time limits for one part on one side, and for the parts `many` and `backlog`. What is missing then has no results.
const LIMIT: Duration = Duration::from_mins(10);
const MANY_LIMIT: Duration = Duration::from_hours(1);
/// Time limit for scheduling the jobs of a measurement.
const SCHEDULING: Duration = Duration::from_secs(10);
/// Jobs of every second if upstream is not measured: about half of what it delivers on two cores.
const STEADY_JOBS: usize = 2500;
/// Exit code of a program that a signal has stopped.
const STOPPED: i32 = 130;

#[derive(Debug, Clone, Args)]
pub struct Options {
    /// Parts to measure, comma separated. Default: all but `soak`.
    #[arg(long, value_name = "PARTS", value_delimiter = ',')]
    pub only: Vec<Part>,
    /// Neither build nor measure upstream's scheduler, for example to profile ours.
    #[arg(long)]
    pub ours_only: bool,
    /// Duration of each measurement of workflows, and of jobs that are always due.
    #[arg(long, value_name = "SECONDS", default_value_t = 3)]
    pub busy_time: u64,
    /// Duration of the load for lateness, and of each measurement of writes at a fixed rate.
    #[arg(long, value_name = "SECONDS", default_value_t = 10)]
    pub steady_time: u64,
    /// Largest number of reminders in each measurement of the part `scheduled`, which ends after 5 s.
    #[arg(long, value_name = "COUNT", default_value_t = 100_000, value_parser = positive())]
    pub scheduled: usize,
    /// Number of reminders in the part `many`.
    #[arg(long, value_name = "COUNT", default_value_t = 10_000_000, value_parser = positive())]
    pub many: usize,
    /// Size of the due jobs in the part `backlog`. Three times as much must be free in the temporary folder.
    #[arg(long, value_name = "MIB", default_value_t = 4096, value_parser = positive())]
    pub backlog: usize,
    /// Duration of each sidecar in the part `backlog`.
    #[arg(long, value_name = "SECONDS", default_value_t = 30)]
    pub backlog_time: u64,
    /// Duration of the part `soak`.
    #[arg(long, value_name = "MINUTES", default_value_t = 30, value_parser = clap::value_parser!(u32).range(1..))]
    pub soak_time: u32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Part {
    /// Whole workflows with daprd.
    Workflows,
    /// The same with 2 ms added to each fsync of the replicas.
    SlowWorkflows,
    /// Memory of an idle replica.
    Idle,
    /// Rate and lateness of due jobs.
    Deliveries,
    /// Rate of storing reminders.
    Scheduled,
    /// `deliveries` and then the loss of the leader; `scheduled` and then a restart of all replicas.
    Outages,
    /// Writes with 250 ms added to each fsync of checkpoints and merges, without upstream.
    SlowTree,
    /// Millions of reminders, without upstream.
    Many,
    /// Memory with a backlog of due jobs, without upstream.
    Backlog,
    /// Memory during a long time of workflows, without upstream. Only runs if it is named.
    Soak,
}

/// What all measurements need.
struct Setup<'a> {
    programs: Programs,
    repeat: usize,
    /// Number of replicas for workflows and stored reminders.
    replicas: usize,
    options: &'a Options,
}

pub fn run(bench: &Bench, options: &Options) -> Result<()> {
    let has_workflows = [Part::Workflows, Part::SlowWorkflows, Part::Soak].into_iter().any(|part| options.has(part));
    let services: &[&str] = if has_workflows { &["scheduler", "placement"] } else { &["scheduler"] };
    let build = if options.ours_only { Programs::build_ours } else { Programs::build };
    let programs = build(bench.binaries.as_deref(), services)?;
    let application = has_workflows.then(Application::build).transpose()?;
    let needs_disk = options.has(Part::SlowWorkflows) || options.has(Part::SlowTree);
    let disk = if needs_disk { SlowDisk::if_available()? } else { None };
    let setup = Setup { programs, repeat: bench.repeat, replicas: replicas::COUNT, options };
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

impl Options {
    fn has(&self, part: Part) -> bool {
        (self.only.is_empty() && part != Part::Soak) || self.only.contains(&part)
    }
}

fn positive() -> RangedU64ValueParser<usize> {
    RangedU64ValueParser::new().range(1..)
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

fn every_second(plan: Plan) -> Result<Vec<(usize, Job)>> {
    let job = |job| {
        let due_time = Some(OffsetDateTime::from(plan.first_due(job)).format(&Rfc3339)?);
        Ok((job, Job { due_time, schedule: Some("@every 1s".into()), ..Job::default() }))
    };
    (0..plan.jobs).map(job).collect()
}
