//! The rows of the report. Pairs have upstream's results first.

use super::backlog::Backlog;
use super::deliveries::Deliveries;
use super::many::{CATCH_UP, Many};
use super::replicas::COUNT;
use super::slow_disk::{SlowDisk, TREE_DELAY};
use super::slow_tree::SlowTree;
use super::stored::{PATIENCE, Restart, Stored};
use super::workflows::{AT_ONCE, FirstWorkflows, STARTS, Soak, Workflows};
use super::writes::RATE;
use crate::cost::Cost;
use crate::report::{Report, Runs, Unit, grouped};
use crate::server::Usage;

pub fn idle(report: &mut Report, runs: &Runs<Usage>) {
    report.add("idle memory of a replica", Unit::Bytes, runs.medians(|usage| usage.rss));
}

/// `single`: the runs with one replica.
pub fn workflows(report: &mut Report, disk: Option<&SlowDisk>, runs: &Runs<Workflows>, single: &Runs<Workflows>) {
    let disk = disk.map_or("", |_| ", with a slow disk");
    let mut add = |title: &str, unit, pick: fn(&Workflows) -> f64| {
        let [_, single] = single.medians(pick);
        report.add_with_single(format!("{title}{disk}"), unit, runs.medians(pick), single);
    };
    add("duration of one workflow", Unit::Seconds, |run| run.duration);
    add("CPU time for one workflow", Unit::Seconds, |run| run.cpu);
    add(&format!("workflows per second, {AT_ONCE} at a time"), Unit::Count, |run| run.cost.rate);
    add("CPU time per workflow", Unit::Seconds, |run| run.cost.cpu);
}

pub fn first_workflows(report: &mut Report, runs: &Runs<FirstWorkflows>) {
    report.add(format!("first workflows that wait 2 s, of {STARTS}"), Unit::Count, runs.medians(|run| run.stalled));
    report.add("duration of a first workflow", Unit::Seconds, runs.medians(|run| run.duration));
}

/// `jobs`: the number of jobs of every second.
pub fn deliveries(report: &mut Report, jobs: usize, sides: &[Deliveries; 2]) {
    costs(report, "jobs delivered", "delivered job", sides.map(|side| side.always_due), None);
    report.add(format!("delay of {} jobs per second, p99", grouped(jobs)), Unit::Seconds, sides.map(|side| side.late));
}

pub fn lost_leaders(report: &mut Report, sides: &[Deliveries; 2]) {
    let title = "longest delay under load when the leader is stopped";
    report.add(title, Unit::Seconds, sides.map(|side| side.late_after_leave));
    report.add("the same when it is killed", Unit::Seconds, sides.map(|side| side.late_after_loss));
}

pub fn scheduled(report: &mut Report, sides: &[Stored; 2], single: &Stored) {
    costs(report, "reminders stored", "stored reminder", sides.map(|side| side.cost), single.cost);
}

pub fn restart(report: &mut Report, sides: [Option<Restart>; 2]) {
    let figure = |pick: fn(Restart) -> f64| sides.map(|side| side.map(pick));
    let wait = Unit::SecondsWithin(PATIENCE);
    report.add("all replicas are killed, until they deliver again", wait, figure(|side| side.time));
    report.add("until they are ready", wait, sides.map(|side| side?.ready));
    report.add("memory of a replica then", Unit::Bytes, figure(|side| side.rss));
    report.add("memory per reminder", Unit::Bytes, figure(|side| side.memory));
    report.add("disk per reminder", Unit::Bytes, figure(|side| side.disk));
}

pub fn many(report: &mut Report, count: usize, results: &Many) {
    let mut add = |title: &str, unit, figure| report.add(title, unit, [None, figure]);
    add(&format!("{RATE} writes per second to an empty store, p99"), Unit::Seconds, results.empty);
    add(&format!("the same with {} reminders", grouped(count)), Unit::Seconds, results.full);
    add("a follower that lost its disk catches up with them", Unit::SecondsWithin(CATCH_UP), results.catch_up);
    add("writes meanwhile, p99", Unit::Seconds, results.catching_up);
    add("these reminders imported per second", Unit::Count, results.import_rate);
    add("memory of a replica with them", Unit::Bytes, results.rss);
    add("peak memory of a replica with them", Unit::Bytes, results.peak);
    restart(report, [None, results.restart]);
}

pub fn slow_tree(report: &mut Report, runs: &Runs<SlowTree>) {
    let title = format!("{RATE} writes per second while an fsync of a checkpoint or merge takes {TREE_DELAY}, p99");
    report.add(title, Unit::Seconds, runs.medians(|run| run.p99));
    report.add("the slowest of these writes", Unit::Seconds, runs.medians(|run| run.slowest));
}

/// `size`: that of the backlog in MiB.
pub fn backlog(report: &mut Report, size: usize, results: &Backlog) {
    let peaks = |report: &mut Report, when: &str, peaks: &[f64]| {
        for (replica, peak) in peaks.iter().enumerate() {
            report.add(format!("peak memory of replica {replica} {when}"), Unit::Bytes, [None, Some(*peak)]);
        }
    };
    peaks(report, &format!("with {} MiB of due jobs", grouped(size)), &results.stored);
    for phase in &results.phases {
        peaks(report, &format!("after a sidecar that {}", phase.reader.behaviour()), &phase.peaks);
        report.add("jobs that it has read", Unit::Count, [None, Some(phase.read)]);
        report.add("delay of another namespace's jobs meanwhile, p99", Unit::Seconds, [None, Some(phase.late)]);
        report.add("their longest delay", Unit::Seconds, [None, Some(phase.latest)]);
    }
}

pub fn soak(report: &mut Report, minutes: u32, runs: &Runs<Soak>) {
    report.add(format!("workflows in {minutes} minutes"), Unit::Count, runs.medians(|run| run.workflows));
    for replica in 0..COUNT {
        for (third, name) in ["first", "second", "last"].into_iter().enumerate() {
            let title = format!("memory of replica {replica} in the {name} third");
            report.add(title, Unit::Bytes, runs.medians(|run| run.thirds[third][replica]));
        }
    }
}

/// `all` and `one`: what is counted, in the plural and in the singular.
fn costs(report: &mut Report, all: &str, one: &str, sides: [Option<Cost>; 2], single: Option<Cost>) {
    let mut add = |title: String, unit, pick: fn(Cost) -> f64| {
        report.add_with_single(title, unit, sides.map(|side| side.map(pick)), single.map(pick));
    };
    add(format!("{all} per second"), Unit::Count, |cost| cost.rate);
    add(format!("CPU time per {one}"), Unit::Seconds, |cost| cost.cpu);
}
