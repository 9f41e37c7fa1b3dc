//! Measures three replicas of the scheduler, with daprd and with a simulated sidecar.
//!
//! The replicas of a side run alone, because each side needs both cores. Upstream's are measured first: half of the
//! deliveries that they manage per second are the load for the lateness of both sides.
//!
//! | module | contents |
//! |---|---|
//! | `replicas`, `slow_disk` | the three processes of a side; a delay for each of their fsyncs |
//! | `sidecar`, `reminder` | a sidecar with its streams; the reminders that it stores |
//! | `tally` | delays of jobs |
//! | `http` | requests beside the load |
//! | `workflows` | whole workflows with daprd |
//! | `deliveries` | due jobs, also while a replica stops or is killed |
//! | `stored` | storing reminders, and a restart with them |
//! | `many` | millions of reminders |
//! | `rows` | the rows of the report, and their limits |

mod deliveries;
mod http;
mod many;
mod reminder;
pub(crate) mod replicas;
mod rows;
mod sidecar;
mod slow_disk;
mod stored;
mod tally;
mod workflows;

use std::process::exit;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::builder::RangedU64ValueParser;
use clap::{Args, ValueEnum};
use programs::progress::say;
use proto::scheduler::v1::Job;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{sleep, timeout};

use crate::quantiles::median;
use crate::report::{Report, machine};
use crate::server::Usage;
use crate::sides::{Programs, SIDES, Side};
use crate::{Bench, IDLE, count_of, load_runtime};
use deliveries::Deliveries;
use many::Many;
use replicas::Replicas;
use slow_disk::{DELAY, SlowDisk};
use stored::Stored;
use tally::Plan;
use workflows::Application;

/// Time limits for one part on one side, and for the part `many`. What is missing then has no results.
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
    /// Parts to measure, comma separated. Default: all.
    #[arg(long, value_name = "PARTS", value_delimiter = ',')]
    pub only: Vec<Part>,
    /// Leave out upstream's scheduler, for example to profile ours.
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
    /// Millions of reminders, without upstream.
    Many,
}

/// What all measurements need.
struct Setup<'a> {
    programs: Programs,
    repeat: usize,
    options: &'a Options,
}

/// A run of the benchmark.
struct Run<'a> {
    setup: &'a Setup<'a>,
    report: Report,
    failures: Vec<String>,
}

/// Cost of scheduling or delivering a job, or of a workflow.
#[derive(Debug, Clone, Copy)]
struct Cost {
    /// CPU time of all replicas in seconds.
    cpu: f64,
    /// Jobs per second.
    rate: f64,
}

/// Measures and prints the report. If a measurement fails, the report has the results of the others.
pub fn run(bench: &Bench, options: &Options) -> Result<()> {
    let has_workflows = options.has(Part::Workflows) || options.has(Part::SlowWorkflows);
    let services: &[&str] = if has_workflows { &["scheduler", "placement"] } else { &["scheduler"] };
    let programs = Programs::build(bench.binaries.as_deref(), services)?;
    let application = has_workflows.then(Application::build).transpose()?;
    let (machine, setup) = (machine(), Setup { programs, repeat: bench.repeat, options });
    let mut run = Run { setup: &setup, report: Report::new(&SIDES.map(Side::name)), failures: Vec::new() };
    if let Some(application) = &application {
        if options.has(Part::Workflows) {
            run.workflows(application, None);
        }
        if options.has(Part::SlowWorkflows)
            && let Some(disk) = SlowDisk::if_available()?
        {
            run.workflows(application, Some(&disk));
        }
    }
    if options.has(Part::Idle) {
        let sides = SIDES.map(|side| run.measure(side, LIMIT, idle(&setup.programs, side)));
        rows::idle(&mut run.report, sides);
    }
    if options.has(Part::Deliveries) || options.has(Part::Outages) {
        run.deliveries();
    }
    if options.has(Part::Scheduled) || options.has(Part::Outages) {
        run.scheduled();
    }
    if options.has(Part::Many) {
        let mut results = Many::default();
        run.measure(Side::Ours, MANY_LIMIT, many::measure(&setup, &mut results));
        rows::many(&mut run.report, options.many, &results);
    }
    println!("\nscheduler, {machine}; medians of {} runs\n\n{}", bench.repeat, run.report.markdown());
    ensure!(run.failures.is_empty(), "results are missing:\n{}", run.failures.join("\n"));
    Ok(())
}

impl Options {
    fn has(&self, part: Part) -> bool {
        self.only.is_empty() || self.only.contains(&part)
    }
}

fn positive() -> RangedU64ValueParser<usize> {
    RangedU64ValueParser::new().range(1..)
}

impl Run<'_> {
    fn workflows(&mut self, application: &Application, disk: Option<&SlowDisk>) {
        let sides = SIDES.map(|side| self.measure(side, LIMIT, application.measure(self.setup, side, disk)));
        let disk = disk.map(|_| format!(", {DELAY} added to each fsync")).unwrap_or_default();
        rows::workflows(&mut self.report, &disk, sides);
    }

    fn deliveries(&mut self) {
        let mut jobs = self.setup.options.ours_only.then_some(STEADY_JOBS);
        let sides = SIDES.map(|side| {
            let mut results = Deliveries { jobs, ..Deliveries::default() };
            self.measure(side, LIMIT, deliveries::measure(self.setup, side, &mut results));
            jobs = results.jobs;
            results
        });
        rows::deliveries(&mut self.report, &sides);
        if self.setup.options.has(Part::Outages) {
            rows::lost_leaders(&mut self.report, &sides);
        }
    }

    fn scheduled(&mut self) {
        let sides = SIDES.map(|side| {
            let mut results = Stored::default();
            self.measure(side, LIMIT, stored::schedule(self.setup, side, &mut results));
            results
        });
        rows::scheduled(&mut self.report, &sides);
        if self.setup.options.has(Part::Outages) {
            rows::restarts(&mut self.report, &sides);
        }
    }

    /// Returns the result of `work`, unless its side is left out or it fails.
    fn measure<T>(&mut self, side: Side, limit: Duration, work: impl Future<Output = Result<T>>) -> Option<T> {
        if side == Side::Upstream && self.setup.options.ours_only {
            return None;
        }
        let note_failure = |error: &anyhow::Error| {
            let failure = format!("{}: {error:#}", side.name());
            say(&failure);
            self.failures.push(failure);
        };
        finish(limit, work).inspect_err(note_failure).ok()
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
    say(format!("{}: leaving three replicas idle", side.name()));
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

impl Cost {
    /// `cpu` and `took`: CPU time and duration of all jobs.
    fn new(jobs: usize, cpu: Duration, took: Duration) -> Self {
        let jobs = count_of(jobs as u64);
        Self { cpu: cpu.as_secs_f64() / jobs, rate: jobs / took.as_secs_f64() }
    }

    fn median(costs: &[Self]) -> Self {
        let of = |pick: fn(&Self) -> f64| median(costs.iter().map(pick));
        Self { cpu: of(|cost| cost.cpu), rate: of(|cost| cost.rate) }
    }
}
