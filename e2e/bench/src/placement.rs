//! Measures placement with sidecars that connect, change their actor types and stay.
//!
//! Sidecars connect in two ways. *One after another*, each as soon as the one before is connected: upstream then starts
//! a round for nearly every sidecar, because the first rounds are still running. *At once*: nearly all sidecars wait at
//! the end of upstream's first round, and share the second one.

mod in_scheduler;
mod joins;
mod orders;
pub(crate) mod protocol;
mod server;
pub(crate) mod sidecar;

use anyhow::Result;
use clap::Args;

use crate::load::{IDLE, NAMESPACE, load_runtime};
use crate::quantiles::count_of;
use crate::report::{Report, Runs, Unit, grouped};
use crate::sentry;
use crate::server::{Server, ServerCommand};
use crate::sides::{Comparison, Programs, SIDES, Side};
use joins::{Joined, Joining, SETTLE};
use protocol::Protocol;
pub(crate) use server::lead;
use server::{command_with_mtls, with_mtls};
use sidecar::{Arrivals, Sidecars};

/// Values of the flag for the coalescing window.
const NO_WINDOW: &str = "0s";
const WINDOW: &str = "200ms";

#[derive(Debug, Clone, Args)]
pub struct Options {
    /// Number of sidecars for the comparison with upstream.
    #[arg(long, value_name = "COUNT", default_value_t = 1000)]
    pub sidecars: usize,
    /// Number of sidecars for the test without upstream. None may lose its stream.
    #[arg(long, value_name = "COUNT", default_value_t = 5000)]
    pub many: usize,
    /// Measure only the placement that the scheduler serves.
    #[arg(long)]
    pub scheduler_only: bool,
    /// Skip the comparison with upstream.
    #[arg(long)]
    pub ours_only: bool,
}

pub fn run(comparison: &Comparison, options: &Options) -> Result<()> {
    let build = if options.ours_only { Programs::build_ours } else { Programs::build };
    let programs = build(comparison.binaries.as_deref(), &["placement", "sentry", "scheduler"])?;
    let mut report = Report::new("placement");
    report.is_ours_only = options.ours_only;
    if !options.scheduler_only {
        compare_placements(comparison, options, &programs, &mut report);
        compare_with_mtls(options, &programs, &mut report)?;
    }
    let join = |side, window, arrivals| in_scheduler::join(&programs, side, window, options.sidecars, arrivals);
    let what = format!("{} sidecars join three schedulers", grouped(options.sidecars));
    compare_joins(&mut report, &what, comparison.repeat, join, |run| run.unlocked);
    report.finish()
}

/// Adds the rows for the ways to join. Returns the runs in which sidecars joined one after another, and at once.
fn compare_joins(
    report: &mut Report,
    what: &str,
    times: usize,
    join: impl Fn(Side, &'static str, Arrivals) -> Result<Joined>,
    pick: fn(&Joined) -> f64,
) -> [Runs<Joined>; 2] {
    let title = format!("{what} one after another");
    let in_turn = report.measure(&title, &SIDES, times, |side| join(side, NO_WINDOW, Arrivals::InTurn));
    report.add(title, Unit::Seconds, in_turn.medians(pick));
    let title = format!("{what} in turn, upstream with a coalescing window of 200 ms");
    let coalesced = report.measure(&title, &[Side::Upstream], times, |side| join(side, WINDOW, Arrivals::InTurn));
    report.add(title, Unit::Seconds, [coalesced.medians(pick)[0], in_turn.medians(pick)[1]]);
    let at_once = report.measure("at once", &SIDES, times, |side| join(side, NO_WINDOW, Arrivals::AllAtOnce));
    report.add("they join at once", Unit::Seconds, at_once.medians(pick));
    [in_turn, at_once].map(|runs| {
        report.expect_no(&format!("lost streams while {what}"), &runs, |run| run.lost);
        runs
    })
}

fn compare_placements(comparison: &Comparison, options: &Options, programs: &Programs, report: &mut Report) {
    let join = |count, side, window, arrivals| {
        let command = ServerCommand::new(programs.path(side, "placement"))?;
        let server = lead(command.flag(format!("--disseminate-coalesce-window={window}")))?;
        load_runtime()?.block_on(async {
            let before = server.usage()?.cpu;
            let mut joining =
                Joining::start(count, Sidecars::new(Protocol::Placement, server.socket_address(), arrivals));
            let joined = joining.settled(SETTLE).await?;
            let after = server.usage()?;
            let change =
                if (window, arrivals) == (NO_WINDOW, Arrivals::InTurn) { joining.changes().await? } else { 0.0 };
            let cpu = after.cpu.saturating_sub(before).as_secs_f64();
            Ok(Joined { cpu, peak: after.peak, change, lost: joining.lost(), ..joined })
        })
    };
    let (count, many) = (grouped(options.sidecars), grouped(options.many));
    let usual = |side, window, arrivals| join(options.sidecars, side, window, arrivals);
    let [in_turn, at_once] =
        compare_joins(report, &format!("{count} sidecars join placement"), comparison.repeat, usual, |run| run.hold);
    report.add("CPU time for that", Unit::Seconds, at_once.medians(|run| run.cpu));
    report.add("peak memory for that", Unit::Bytes, at_once.medians(|run| run.peak));
    let title = format!("one of {count} changes its actor types, until all are unlocked");
    report.add(title, Unit::Seconds, in_turn.medians(|run| run.change));
    let title = format!("{many} join at once");
    let runs =
        report.measure(&title, &[Side::Ours], 1, |side| join(options.many, side, NO_WINDOW, Arrivals::AllAtOnce));
    report.add(&title, Unit::Seconds, runs.medians(|run| run.hold));
    report.add("peak memory for that", Unit::Bytes, runs.medians(|run| run.peak));
    report.expect_no(&format!("lost streams while {title}"), &runs, |run| run.lost);
}

fn compare_with_mtls(options: &Options, programs: &Programs, report: &mut Report) -> Result<()> {
    let sentry = sentry::standalone(programs, Side::Ours)?;
    let start = |side| lead(command_with_mtls(programs, side, &sentry)?);
    let title = "memory of an idle stream with mTLS";
    let runs = report.measure(title, &SIDES, 1, |side| idle_stream(&start(side)?, options.sidecars));
    report.add(title, Unit::Bytes, runs.medians(|bytes| *bytes));
    for (leases, word) in [(false, "without"), (true, "with")] {
        let title = format!("one of {} with mTLS changes its actor types, {word} the lease", grouped(options.many));
        let runs = report.measure(&title, &[Side::Ours], 1, |side| {
            let command = command_with_mtls(programs, side, &sentry)?.flag(format!("--actor-lease={leases}"));
            change(&lead(command)?, options.many)
        });
        report.add(title, Unit::Seconds, runs.medians(|time| *time));
    }
    Ok(())
}

/// Returns the seconds until all of `count` sidecars with mTLS are unlocked after a change.
fn change(server: &Server, count: usize) -> Result<f64> {
    load_runtime()?.block_on(async {
        let mut joining = Joining::start(count, with_mtls(server, NAMESPACE, Arrivals::AllAtOnce)?);
        joining.settled(SETTLE).await?;
        joining.changes().await
    })
}

/// Returns the bytes that the server needs for each of `count` streams.
fn idle_stream(server: &Server, count: usize) -> Result<f64> {
    std::thread::sleep(IDLE);
    let before = server.usage()?.rss;
    load_runtime()?.block_on(async {
        let mut joining = Joining::start(count, with_mtls(server, NAMESPACE, Arrivals::AllAtOnce)?);
        joining.settled(SETTLE).await?;
        tokio::time::sleep(IDLE).await;
        Ok((server.usage()?.rss - before) / count_of(count as u64))
    })
}
