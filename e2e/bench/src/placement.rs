//! Measures placement with sidecars that connect, change their actor types and stay.
//!
//! Relative limits refer to upstream with default flags. With its coalescing window of 200 ms, upstream must not be
//! faster than this placement either.
//!
//! Sidecars connect in two ways. *One after another*, each as soon as the one before is connected: upstream then starts
//! a round for nearly every sidecar, because the first rounds are still running. *At the same time*: nearly all
//! sidecars wait at the end of upstream's first round, and share the second one.

mod attack;
mod attacked;
mod fleet;
mod in_scheduler;
mod orders;
mod protocol;
mod sidecar;
mod tally;

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use clap::Args;
use programs::progress::say;
use rustls::ClientConfig;

use crate::quantiles::{median, quantile};
use crate::report::{Bound, Report, Unit, machine};
use crate::sentry::{dial, standalone};
use crate::server::{Server, ServerCommand};
use crate::sides::{Programs, Side};
use crate::{Bench, IDLE, IDLE_ANON_MIB, IDLE_RSS_MIB, count_of, credentials, load_runtime, mib};
use fleet::{Arrivals, Fleet};
use orders::TableSize;

/// Time limit until all sidecars have the same table. Upstream needs half a minute for a thousand.
const SETTLE: Duration = Duration::from_mins(3);
/// Pause between changes, after which both sides have finished the last one.
const QUIET: Duration = Duration::from_secs(2);
/// Number of timed changes of one host.
const CHANGES: usize = 5;
/// Largest accepted memory of a stream, and number of rounds.
const STREAM_KIB: f64 = 36.0;
const ROUNDS: f64 = 10.0;

#[derive(Debug, Clone, Args)]
pub struct Options {
    /// Number of sidecars for the comparison with upstream.
    #[arg(long, value_name = "COUNT", default_value_t = 1000)]
    pub sidecars: usize,
    /// Number of sidecars for the test without upstream. None may lose its stream.
    #[arg(long, value_name = "COUNT", default_value_t = 5000)]
    pub many: usize,
    /// Time limit for sidecars beside hostile neighbours to get their table.
    #[arg(long, value_name = "SECONDS", default_value_t = 25)]
    pub patience: u64,
    /// Measure only beside hostile neighbours.
    #[arg(long)]
    pub hostile_only: bool,
    /// Measure only the placement that the scheduler serves.
    #[arg(long, conflicts_with = "hostile_only")]
    pub scheduler_only: bool,
    /// Skip the comparison with upstream.
    #[arg(long)]
    pub ours_only: bool,
}

/// One side with its coalescing window.
#[derive(Debug, Clone, Copy)]
struct Contestant {
    side: Side,
    window: &'static str,
    label: &'static str,
}

const CONTESTANTS: [Contestant; 3] = [
    Contestant { side: Side::Upstream, window: "0s", label: "upstream" },
    Contestant { side: Side::Upstream, window: "200ms", label: "upstream, 200 ms window" },
    Contestant { side: Side::Ours, window: "0s", label: "ours" },
];

const SCENES: [(Arrivals, &str); 2] =
    [(Arrivals::InTurn, "one after another"), (Arrivals::AllAtOnce, "at the same time")];

/// Positions in [`CONTESTANTS`] and in [`Figures`].
const UPSTREAM: usize = 0;
const UPSTREAM_WITH_WINDOW: usize = 1;
const OURS: usize = 2;

/// Results of one run. Times are in seconds, memory is in MiB.
#[derive(Debug, Clone, Copy, Default)]
struct Joined {
    hold: f64,
    unlocked: f64,
    rounds: f64,
    cpu: f64,
    peak: f64,
    blocked_p50: f64,
    blocked_p99: f64,
    change: f64,
    change_blocked_p99: f64,
    lost: f64,
}

/// Measures and prints the report.
pub fn run(bench: &Bench, options: &Options) -> Result<()> {
    let programs = Programs::build(bench.binaries.as_deref(), &["placement", "sentry", "scheduler"])?;
    let machine = machine();
    let mut report = Report::new(&CONTESTANTS.map(|contestant| contestant.label));
    if !options.hostile_only && !options.scheduler_only {
        compare_joins(bench, options, &programs, &mut report)?;
        settle_many(options, &programs, &mut report)?;
        compare_idle(options, &programs, &mut report)?;
    }
    if !options.hostile_only {
        in_scheduler::compare(bench, options, &programs, &mut report)?;
    }
    if !options.scheduler_only {
        attacked::compare(options, &programs, &mut report)?;
    }
    println!("\nplacement, {machine}; medians of {} runs; beside hostile clients: one run\n", bench.repeat);
    println!("{}", report.markdown());
    Ok(())
}

/// Returns the contestants to measure, with their positions.
fn contestants(options: &Options) -> impl Iterator<Item = (usize, Contestant)> {
    let ours_only = options.ours_only;
    CONTESTANTS.into_iter().enumerate().filter(move |(_, contestant)| !ours_only || contestant.side == Side::Ours)
}

fn compare_joins(bench: &Bench, options: &Options, programs: &Programs, report: &mut Report) -> Result<()> {
    let n = options.sidecars;
    for (arrivals, how) in SCENES {
        let mut runs: [Vec<Joined>; 3] = Default::default();
        for _ in 0..bench.repeat {
            for (index, contestant) in contestants(options) {
                let joined = join(programs, contestant, n, arrivals)
                    .with_context(|| format!("{n} sidecars {how} on {}", contestant.label))?;
                say(format!("{n} {how}, {}: {}", contestant.label, joined.line()));
                runs[index].push(joined);
            }
        }
        add_joins(report, &format!("{n} join {how}"), &runs);
        if arrivals == Arrivals::InTurn {
            add_change(report, n, &runs);
        }
    }
    Ok(())
}

/// A result of each contestant, if it was measured.
type Figures = [Option<f64>; 3];

/// Returns the medians of one result.
fn medians(runs: &[Vec<Joined>; 3], pick: fn(&Joined) -> f64) -> Figures {
    runs.each_ref().map(|runs| (!runs.is_empty()).then(|| median(runs.iter().map(pick))))
}

fn add_joins(report: &mut Report, title: &str, runs: &[Vec<Joined>; 3]) {
    let hold = medians(runs, |run| run.hold);
    report.add(format!("{title}: all have the full table"), Unit::Seconds, &hold, Bound::share(hold[UPSTREAM], 0.2));
    let with_window = [hold[UPSTREAM_WITH_WINDOW], None, hold[OURS]];
    let bound = Bound::share(hold[UPSTREAM_WITH_WINDOW], 1.0);
    report.add("… compared with upstream's 200 ms window", Unit::Seconds, &with_window, bound);
    report.add("… all unlocked", Unit::Seconds, &medians(runs, |run| run.unlocked), Bound::None);
    report.add("… rounds", Unit::Count, &medians(runs, |run| run.rounds), Bound::AtMost(ROUNDS));
    let cpu = medians(runs, |run| run.cpu);
    report.add("… server CPU", Unit::Seconds, &cpu, Bound::share(cpu[UPSTREAM], 0.1));
    let peak = medians(runs, |run| run.peak);
    report.add("… peak memory", Unit::Mebibytes, &peak, Bound::share(peak[UPSTREAM], 1.0 / 6.0));
    report.add("… UPDATE→UNLOCK p50", Unit::Seconds, &medians(runs, |run| run.blocked_p50), Bound::None);
    let p99 = medians(runs, |run| run.blocked_p99);
    report.add("… UPDATE→UNLOCK p99", Unit::Seconds, &p99, Bound::share(p99[UPSTREAM], 1.0 / 3.0));
    report.add("… streams lost", Unit::Count, &medians(runs, |run| run.lost), Bound::AtMost(0.0));
}

fn add_change(report: &mut Report, n: usize, runs: &[Vec<Joined>; 3]) {
    let change = medians(runs, |run| run.change);
    report.add(
        format!("one of {n} changes: all unlocked"),
        Unit::Seconds,
        &change,
        Bound::share(change[UPSTREAM], 0.5),
    );
    report.add("… UPDATE→UNLOCK p99", Unit::Seconds, &medians(runs, |run| run.change_blocked_p99), Bound::None);
}

/// Starts a placement without TLS.
fn placement(programs: &Programs, contestant: Contestant) -> Result<Server> {
    let command = ServerCommand::new(programs.path(contestant.side, "placement"))?;
    lead(command.flag(format!("--disseminate-coalesce-window={}", contestant.window)))
}

/// Starts a placement and waits until it is the leader.
pub(crate) fn lead(command: ServerCommand) -> Result<Server> {
    let raft = command.ports.other;
    let mut server = command.flag(format!("--initial-cluster=dapr-placement-0=127.0.0.1:{raft}")).start()?;
    let leads = |line: &str| line.starts_with("dapr_placement_leader_status") && line.ends_with(" 1");
    server.wait_for_answer("/metrics", server.ports.metrics, |answer| answer.body.lines().any(leads))?;
    Ok(server)
}

fn join(programs: &Programs, contestant: Contestant, count: usize, arrivals: Arrivals) -> Result<Joined> {
    let server = placement(programs, contestant)?;
    let fleet = || Fleet::join(count, arrivals, &server.address(), None);
    let usage = || server.usage().map(|usage| (usage.cpu, usage.peak_kib));
    load_runtime()?.block_on(measure_join(count, fleet, usage))
}

/// `usage` returns the CPU time and the peak memory in KiB of the measured service.
async fn measure_join(
    count: usize,
    start: impl FnOnce() -> Fleet,
    usage: impl Fn() -> Result<(Duration, u64)>,
) -> Result<Joined> {
    let (cpu_before, _) = usage()?;
    let started = Instant::now();
    let mut fleet = start();
    let unlocked_at = fleet.settled(SETTLE).await?;
    let (cpu, peak_kib) = usage()?;
    let mut blocked = std::mem::take(&mut fleet.tally.blocked);
    let seconds = |at: Instant| (at - started).as_secs_f64();
    let mut joined = Joined {
        hold: fleet.tally.all_hold_at.map(seconds).unwrap_or_default(),
        unlocked: seconds(unlocked_at),
        rounds: count_of(fleet.tally.version),
        cpu: cpu.saturating_sub(cpu_before).as_secs_f64(),
        peak: mib(peak_kib),
        blocked_p50: quantile(&mut blocked, 0.5).as_secs_f64(),
        blocked_p99: quantile(&mut blocked, 0.99).as_secs_f64(),
        ..Joined::default()
    };
    joined.change = changes(&mut fleet, count).await?;
    joined.change_blocked_p99 = quantile(&mut fleet.tally.blocked, 0.99).as_secs_f64();
    joined.lost = count_of(fleet.tally.lost as u64);
    if let Some(reason) = &fleet.tally.last_loss {
        say(format!("{} streams lost, the last one: {reason}", fleet.tally.lost));
    }
    Ok(joined)
}

/// Adds an actor type to one host and removes it again. Returns the median time until all sidecars have the UNLOCK.
async fn changes(fleet: &mut Fleet, count: usize) -> Result<f64> {
    let mut times = Vec::with_capacity(CHANGES);
    for turn in 0..CHANGES {
        fleet.stay(QUIET).await;
        let types: &[&str] = if turn % 2 == 0 { &["type", "other"] } else { &["type"] };
        let changed = Instant::now();
        fleet.change(count / 2, types, TableSize { types: types.len(), hosts: count });
        times.push((fleet.settled(SETTLE).await? - changed).as_secs_f64());
    }
    Ok(median(times))
}

fn settle_many(options: &Options, programs: &Programs, report: &mut Report) -> Result<()> {
    let joined = join(programs, CONTESTANTS[OURS], options.many, Arrivals::AllAtOnce)
        .with_context(|| format!("{} sidecars on our placement", options.many))?;
    say(format!("{} sidecars, ours: {}", options.many, joined.line()));
    let mut ours = |what: String, unit, figure, bound| report.add(what, unit, &[None, None, Some(figure)], bound);
    ours(
        format!("{} join at the same time: all have the full table", options.many),
        Unit::Seconds,
        joined.hold,
        Bound::None,
    );
    ours("… rounds".into(), Unit::Count, joined.rounds, Bound::None);
    ours("… server CPU".into(), Unit::Seconds, joined.cpu, Bound::None);
    ours("… peak memory".into(), Unit::Mebibytes, joined.peak, Bound::None);
    ours("… UPDATE→UNLOCK p99".into(), Unit::Seconds, joined.blocked_p99, Bound::None);
    ours("… streams lost".into(), Unit::Count, joined.lost, Bound::AtMost(0.0));
    ours(format!("one of {} changes: all unlocked", options.many), Unit::Seconds, joined.change, Bound::None);
    Ok(())
}

#[derive(Debug, Clone, Copy)]
struct Idle {
    rss: f64,
    anon: f64,
    stream_kib: f64,
}

fn compare_idle(options: &Options, programs: &Programs, report: &mut Report) -> Result<()> {
    let sentry = standalone(programs, Side::Ours)?;
    let mut idle = [None; 3];
    for (index, contestant) in contestants(options).filter(|(index, _)| *index != UPSTREAM_WITH_WINDOW) {
        let measured = idle_streams(programs, contestant, &sentry, options.sidecars)?;
        say(format!("{}: {measured:?}", contestant.label));
        idle[index] = Some(measured);
    }
    let figure = |pick: fn(Idle) -> f64| idle.map(|idle| idle.map(pick));
    report.add("idle with mTLS: VmRSS", Unit::Mebibytes, &figure(|idle| idle.rss), Bound::AtMost(IDLE_RSS_MIB));
    report.add("… RssAnon", Unit::Mebibytes, &figure(|idle| idle.anon), Bound::AtMost(IDLE_ANON_MIB));
    let what = format!("memory of an idle mTLS stream, of {}", options.sidecars);
    report.add(what, Unit::Kibibytes, &figure(|idle| idle.stream_kib), Bound::AtMost(STREAM_KIB));
    Ok(())
}

/// Starts a placement that requires client certificates.
fn with_mtls(programs: &Programs, contestant: Contestant, sentry: &Server) -> Result<Server> {
    let command = ServerCommand::new(programs.path(contestant.side, "placement"))?
        .flag("--tls-enabled")
        .flag(format!("--sentry-address={}", sentry.address()))
        .flag(format!("--trust-anchors-file={}", sentry.path("credentials/ca.crt").display()));
    lead(command)
}

fn idle_streams(programs: &Programs, contestant: Contestant, sentry: &Server, count: usize) -> Result<Idle> {
    let server = with_mtls(programs, contestant, sentry)?;
    std::thread::sleep(IDLE);
    let before = server.usage()?;
    load_runtime()?.block_on(async {
        let tls = sidecar_tls(sentry, credentials::NAMESPACE).await?;
        let mut fleet = Fleet::join(count, Arrivals::AllAtOnce, &server.address(), Some(&tls));
        fleet.settled(SETTLE).await?;
        fleet.stay(IDLE).await;
        let after = server.usage()?;
        Ok(Idle {
            rss: mib(before.rss_kib),
            anon: mib(before.anon_kib),
            stream_kib: count_of(after.rss_kib.saturating_sub(before.rss_kib)) / count_of(count as u64),
        })
    })
}

async fn sidecar_tls(sentry: &Server, namespace: &str) -> Result<Arc<ClientConfig>> {
    dial(sentry)?.sidecar_tls(namespace).await
}

impl Joined {
    fn line(&self) -> String {
        let Self { hold, unlocked, rounds, cpu, peak, blocked_p50, blocked_p99, change, change_blocked_p99, lost } =
            self;
        format!(
            "full {hold:.2} s, unlocked {unlocked:.2} s, {rounds} rounds, cpu {cpu:.2} s, peak {peak:.0} MiB, \
             update→unlock p50 {blocked_p50:.3} s p99 {blocked_p99:.3} s; change {change:.3} s, p99 {change_blocked_p99:.3} s; \
             {lost} lost"
        )
    }
}
