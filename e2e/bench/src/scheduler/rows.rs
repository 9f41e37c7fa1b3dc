//! The rows of the report. Pairs have upstream's results first.

use super::backlog::Backlog;
use super::burst::JOBS;
use super::deliveries::Deliveries;
use super::many::Many;
use super::slow_disk::SlowDisk;
use super::stored::{PATIENCE, Restart, Stored};
use super::workflows::{AT_ONCE, FirstWorkflows, STARTS, Workflows};
use crate::cost::Cost;
use crate::report::{Report, Runs, Unit, grouped};
use crate::server::Usage;

pub fn idle(report: &mut Report, runs: &Runs<Usage>) {
    report.add("idle memory of a replica", Unit::Bytes, runs.medians(|usage| usage.rss));
}

pub fn workflows(report: &mut Report, disk: Option<&SlowDisk>, runs: &Runs<Workflows>) {
    let disk = disk.map_or("", |_| ", with a slow disk");
    let mut add = |title: &str, unit, pick: fn(&Workflows) -> f64| {
        report.add(format!("{title}{disk}"), unit, runs.medians(pick));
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

pub fn burst(report: &mut Report, runs: &Runs<f64>) {
    let title = format!("{} jobs that are due at once reach an app", Unit::Count.show(JOBS.into()));
    report.add(title, Unit::Seconds, runs.medians(|time| *time));
}

/// `jobs`: the number of jobs of every second.
pub fn deliveries(report: &mut Report, jobs: usize, sides: &[Deliveries; 2]) {
    costs(report, "jobs delivered", "delivered job", sides.map(|side| side.always_due));
    report.add(format!("delay of {} jobs per second, p99", grouped(jobs)), Unit::Seconds, sides.map(|side| side.late));
}

pub fn lost_leaders(report: &mut Report, sides: &[Deliveries; 2]) {
    let title = "longest delay under load when the leader is stopped";
    report.add(title, Unit::Seconds, sides.map(|side| side.late_after_leave));
    report.add("the same when it is killed", Unit::Seconds, sides.map(|side| side.late_after_loss));
}

pub fn scheduled(report: &mut Report, sides: &[Stored; 2]) {
    costs(report, "reminders stored", "stored reminder", sides.map(|side| side.cost));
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

pub fn many(report: &mut Report, count: usize, runs: &Runs<Many>) {
    report.add(
        format!("peak memory of a replica with {} reminders", grouped(count)),
        Unit::Bytes,
        runs.medians(|run| run.peak),
    );
    report.add("disk per reminder", Unit::Bytes, runs.medians(|run| run.disk));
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

/// `all` and `one`: what is counted, in the plural and in the singular.
fn costs(report: &mut Report, all: &str, one: &str, sides: [Option<Cost>; 2]) {
    let mut add = |title: String, unit, pick: fn(Cost) -> f64| {
        report.add(title, unit, sides.map(|side| side.map(pick)));
    };
    add(format!("{all} per second"), Unit::Count, |cost| cost.rate);
    add(format!("CPU time per {one}"), Unit::Seconds, |cost| cost.cpu);
}
