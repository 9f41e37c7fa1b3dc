//! The flags of the benchmark, and what all its measurements need.

use std::time::Duration;

use anyhow::Result;
use clap::builder::RangedU64ValueParser;
use clap::{Args, ValueEnum};
use proto::scheduler::v1::Job;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use super::tally::Plan;
use crate::sides::Programs;

pub(super) const MANY_LIMIT: Duration = Duration::from_hours(1);
/// Time limit for scheduling the jobs of a measurement.
pub(super) const SCHEDULING: Duration = Duration::from_secs(10);

#[derive(Debug, Clone, Args)]
pub struct Options {
    /// Parts to measure, comma separated. Default: all.
    #[arg(long, value_name = "PARTS", value_delimiter = ',')]
    pub only: Vec<Part>,
    /// Neither build nor measure upstream's scheduler, for example to profile ours.
    #[arg(long)]
    pub ours_only: bool,
    /// Duration of each measurement of workflows, and of jobs that are always due.
    #[arg(long, value_name = "SECONDS", default_value_t = 3)]
    pub busy_time: u64,
    /// Duration of the load for lateness.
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
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Part {
    /// Whole workflows with daprd.
    Workflows,
    /// The same with 2 ms added to each fsync of the replicas.
    SlowWorkflows,
    /// A workflow that starts right after its worker, with each side's placement on the slow disk.
    FirstWorkflows,
    /// Many jobs that are due at once, for an app behind daprd.
    Burst,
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
    /// Memory with a backlog of due jobs, without upstream.
    Backlog,
}

/// What all measurements need.
pub(super) struct Setup<'a> {
    pub(super) programs: Programs,
    pub(super) repeat: usize,
    pub(super) options: &'a Options,
}

impl Options {
    pub(super) fn has(&self, part: Part) -> bool {
        self.only.is_empty() || self.only.contains(&part)
    }
}

pub(super) fn every_second(plan: Plan) -> Result<Vec<(usize, Job)>> {
    let job = |job| {
        let due_time = Some(OffsetDateTime::from(plan.first_due(job)).format(&Rfc3339)?);
        Ok((job, Job { due_time, schedule: Some("@every 1s".into()), ..Job::default() }))
    };
    (0..plan.jobs).map(job).collect()
}

fn positive() -> RangedU64ValueParser<usize> {
    RangedU64ValueParser::new().range(1..)
}
