//! The rows of the report, and their limits. Pairs have upstream's results first.

use super::Cost;
use super::deliveries::Deliveries;
use super::many::{CATCH_UP, Many, RATE};
use super::sidecar::CALLERS;
use super::stored::{PATIENCE, Restart, Stored};
use super::workflows::{AT_ONCE, Workflows};
use crate::report::{Bound, Report, Unit};
use crate::server::Usage;
use crate::{IDLE_ANON_MIB, count_of, mib};

/// Largest accepted values.
const IDLE_RSS_MIB: f64 = 18.0;
const FULL_RSS_MIB: f64 = 256.0;
const LEAVE_SECONDS: f64 = 1.0;
const LOSS_SECONDS: f64 = 5.0;
const READY_SECONDS: f64 = 5.0;
const START_SECONDS: f64 = 10.0;
/// Largest accepted shares of upstream's results.
const QUARTER: f64 = 0.25;
const WORKFLOW_DURATION: f64 = 0.45;
const WORKFLOW_CPU: f64 = 0.125;
/// Smallest accepted multiples of upstream's rates.
const DELIVERY_RATE: f64 = 4.0;
const WORKFLOW_RATE: f64 = 4.0;
const STORING_RATE: f64 = 6.0;
/// Largest accepted multiple of the time of writes to an empty store.
const FULL_WRITES: f64 = 2.0;

/// `disk` ends the first title.
pub fn workflows(report: &mut Report, disk: &str, sides: [Option<Workflows>; 2]) {
    let duration = sides.map(|side| side.map(|side| side.duration));
    let bound = Bound::share(duration[0], WORKFLOW_DURATION);
    report.add(format!("one workflow at a time{disk}: duration"), Unit::Seconds, &duration, bound);
    let title = format!("{AT_ONCE} at a time: workflows a second");
    costs(report, &title, sides.map(|side| side.map(|side| side.cost)), WORKFLOW_RATE, WORKFLOW_CPU);
}

pub fn idle(report: &mut Report, sides: [Option<Usage>; 2]) {
    let rss = sides.map(|side| side.map(|usage| mib(usage.rss_kib)));
    report.add("idle replica: VmRSS", Unit::Mebibytes, &rss, Bound::AtMost(IDLE_RSS_MIB));
    let anon = sides.map(|side| side.map(|usage| mib(usage.anon_kib)));
    report.add("… RssAnon", Unit::Mebibytes, &anon, Bound::AtMost(IDLE_ANON_MIB));
}

pub fn deliveries(report: &mut Report, sides: &[Deliveries; 2]) {
    let figure = |pick: fn(&Deliveries) -> Option<f64>| sides.each_ref().map(pick);
    costs(report, "jobs delivered a second", sides.each_ref().map(|side| side.always_due), DELIVERY_RATE, QUARTER);
    let jobs = sides.iter().find_map(|side| side.jobs).unwrap_or_default();
    let late = figure(|side| side.late.map(|late| late.p50));
    report.add(format!("{jobs} jobs of every second: p50 of the delay"), Unit::Seconds, &late, Bound::None);
    let late = figure(|side| side.late.map(|late| late.p99));
    report.add("… p99", Unit::Seconds, &late, Bound::share(late[0], QUARTER));
}

pub fn lost_leaders(report: &mut Report, sides: &[Deliveries; 2]) {
    let late = sides.each_ref().map(|side| side.late_after_leave);
    report.add("… the leader is stopped: longest delay", Unit::Seconds, &late, Bound::AtMost(LEAVE_SECONDS));
    let late = sides.each_ref().map(|side| side.late_after_loss);
    report.add("… the leader is killed: longest delay", Unit::Seconds, &late, Bound::AtMost(LOSS_SECONDS));
}

pub fn scheduled(report: &mut Report, sides: &[Stored; 2]) {
    let title = format!("reminders stored a second, {CALLERS} calls at a time");
    costs(report, &title, sides.each_ref().map(|side| side.cost), STORING_RATE, QUARTER);
}

pub fn restarts(report: &mut Report, sides: &[Stored; 2]) {
    let jobs = sides.each_ref().map(|side| (side.jobs > 0).then(|| count_of(side.jobs as u64)));
    report.add("stored reminders", Unit::Count, &jobs, Bound::None);
    after_restart(report, sides.each_ref().map(|side| side.restart), Bound::None);
}

pub fn many(report: &mut Report, count: usize, results: &Many) {
    let mut add = |title: &str, unit, figure, bound| report.add(title, unit, &[None, figure], bound);
    let memory = Bound::AtMost(FULL_RSS_MIB);
    let writes = results.empty.map_or(Bound::None, |empty| Bound::AtMost(empty * FULL_WRITES));
    add(&format!("empty store, {RATE} writes a second: p99"), Unit::Seconds, results.empty, Bound::None);
    add(&format!("{count} reminders: imported a second"), Unit::Count, results.import_rate, Bound::None);
    add("… VmRSS of the largest replica", Unit::Mebibytes, results.rss, memory);
    add("… its peak in all steps", Unit::Mebibytes, results.peak, memory);
    add("… p99 of writes", Unit::Seconds, results.full, writes);
    add("… a follower lost its disk: it is ready", Unit::SecondsWithin(CATCH_UP), results.catch_up, Bound::None);
    add("… p99 of writes meanwhile", Unit::Seconds, results.catching_up, writes);
    add("… failed writes in all steps", Unit::Count, results.failed, Bound::AtMost(0.0));
    after_restart(report, [None, results.restart], memory);
}

/// `rss`: the limit for the memory.
fn after_restart(report: &mut Report, sides: [Option<Restart>; 2], rss: Bound) {
    let figure = |pick: fn(Restart) -> f64| sides.map(|side| side.map(pick));
    let (ready, wait) = (sides.map(|side| side?.ready), Unit::SecondsWithin(PATIENCE));
    report.add("… all replicas are killed: all are ready", wait, &ready, Bound::AtMost(READY_SECONDS));
    report.add("… all deliver again", wait, &figure(|side| side.time), Bound::AtMost(START_SECONDS));
    report.add("… VmRSS of a replica then", Unit::Mebibytes, &figure(|side| side.rss), rss);
    report.add("… RssAnon", Unit::Mebibytes, &figure(|side| side.anon), Bound::None);
    report.add("… memory for each reminder", Unit::Bytes, &figure(|side| side.memory), Bound::None);
    report.add("… disk for each reminder", Unit::Bytes, &figure(|side| side.disk), Bound::None);
}

/// `faster` and `cpu_share`: the limits, relative to upstream's results.
fn costs(report: &mut Report, title: &str, sides: [Option<Cost>; 2], faster: f64, cpu_share: f64) {
    let rate = sides.map(|side| side.map(|cost| cost.rate));
    report.add(title, Unit::Count, &rate, Bound::multiple(rate[0], faster));
    let cpu = sides.map(|side| side.map(|cost| cost.cpu));
    report.add("… server CPU for each", Unit::Seconds, &cpu, Bound::share(cpu[0], cpu_share));
}
