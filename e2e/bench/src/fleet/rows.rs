//! The tables of the results.

use super::control_plane::{SCHEDULER, SERVICES};
use super::load::PATIENCE;
use super::run::{CERTIFYING, Run};
use crate::quantiles::count_of;
use crate::report::{Report, Runs, Unit, grouped};
use crate::sides::Side;

/// Numbers of sidecars for which the memory is calculated.
const ON_PAPER: [usize; 2] = [10_000, 50_000];

/// The runs with one number of sidecars.
pub struct Measured {
    pub size: usize,
    /// Both sides with their default settings.
    pub defaults: Runs<Run>,
    /// Our side with one replica for each sidecar.
    pub one_replica: Runs<Run>,
}

pub fn add(report: &mut Report, size: usize, runs: &Runs<Run>) {
    report.add(format!("memory with {} sidecars", grouped(size)), Unit::Bytes, runs.medians(Run::memory));
    report.add("idle CPU time per second", Unit::Seconds, runs.medians(|run| run.idle.cpu.iter().sum()));
    let work = Runs(runs.0.each_ref().map(|runs| runs.iter().filter_map(|run| run.work).collect()));
    if !work.0[Side::Ours.index()].is_empty() {
        report.add("memory with a job for each sidecar every 10 s", Unit::Bytes, work.medians(|work| work.memory));
        report.add("CPU time per second for that", Unit::Seconds, work.medians(|work| work.cpu));
    }
    report.add("cold start", Unit::Seconds, runs.medians(|run| run.start));
    report.add("CPU time for that", Unit::Seconds, runs.medians(|run| run.start_cpu));
    report.add("requests to the API server for that", Unit::Count, runs.medians(|run| run.start_requests));
    let restarts = Runs(runs.0.each_ref().map(|runs| runs.iter().filter_map(|run| run.restarts).collect()));
    for (position, service) in SERVICES.iter().enumerate() {
        let times = restarts.medians(|times| times[position]);
        if times.iter().any(Option::is_some) {
            let limit = if *service == "sentry" { CERTIFYING } else { PATIENCE };
            report.add(format!("restart: {service}"), Unit::SecondsWithin(limit.as_secs()), times);
        }
    }
}

/// Adds the rows of our runs with one replica for each sidecar, beside upstream's runs in `defaults`.
pub fn add_one_replica(report: &mut Report, defaults: &Runs<Run>, ours: &[Run]) {
    let runs = Runs([defaults.0[Side::Upstream.index()].clone(), ours.to_vec()]);
    report.add("with one replica for each sidecar: memory", Unit::Bytes, runs.medians(Run::memory));
    report.add("idle CPU time per second", Unit::Seconds, runs.medians(|run| run.idle.cpu.iter().sum()));
    report.add("cold start", Unit::Seconds, runs.medians(|run| run.start));
    let restart: fn(&Run) -> Option<f64> = |run| Some(run.restarts?[SCHEDULER]);
    for (title, time) in [("restart: scheduler", restart), ("loss of one scheduler", |run| run.loss)] {
        let times = Runs(runs.0.each_ref().map(|runs| runs.iter().filter_map(time).collect()));
        if !times.0[Side::Ours.index()].is_empty() {
            report.add(title, Unit::SecondsWithin(PATIENCE.as_secs()), times.medians(|time| *time));
        }
    }
}

pub fn add_requests(report: &mut Report, minutes: u64, runs: &Runs<Run>) {
    let requests = runs.medians(|run| count_of(run.idle.requests as u64));
    report.add(format!("idle requests to the API server in {minutes} minutes"), Unit::Count, requests);
}

/// Adds the memory that the sidecars take in the largest of some replicas: what it has above an `empty` one.
pub fn add_share(report: &mut Report, replicas: usize, runs: &Runs<Run>, empty: &Runs<Run>) {
    let [with, without] = [runs, empty].map(|runs| runs.medians(|run| run.idle.largest_scheduler)[Side::Ours.index()]);
    let figure = with.zip(without).map(|(with, without)| with - without);
    report.add(format!("memory for the sidecars in one of {replicas} schedulers"), Unit::Bytes, [None, figure]);
}

/// The peak memory of one of our replicas, continued along the line through the smallest and the largest cluster. The last
/// column is a scheduler with one replica for each sidecar.
pub fn sizing(results: &[Measured]) -> String {
    let highest =
        |runs: &Runs<Run>, at: usize| runs.0[Side::Ours.index()].iter().map(|run| run.peaks[at]).fold(0.0, f64::max);
    let peaks = |Measured { defaults, one_replica, .. }: &Measured| -> [f64; 6] {
        std::array::from_fn(
            |at| if at < SERVICES.len() { highest(defaults, at) } else { highest(one_replica, SCHEDULER) },
        )
    };
    let row =
        |title: &str, bytes: [f64; 6]| format!("| {title} | {} |", bytes.map(|it| Unit::Bytes.show(it)).join(" | "));
    let mut rows = vec![format!(
        "| sidecars | {} | scheduler with one replica for each sidecar |\n|---|--:|--:|--:|--:|--:|--:|",
        SERVICES.join(" | ")
    )];
    rows.extend(results.iter().map(|measured| row(&grouped(measured.size), peaks(measured))));
    if let [first, .., last] = results {
        let ((few, many), (first, last)) = ((first.size, last.size), (peaks(first), peaks(last)));
        let each: [f64; 6] = std::array::from_fn(|at| (last[at] - first[at]).max(0.0) / count_of((many - few) as u64));
        rows.push(row("each further one", each));
        for size in ON_PAPER.into_iter().filter(|size| *size > many) {
            let bytes = std::array::from_fn(|at| last[at] + each[at] * count_of((size - many) as u64));
            rows.push(row(&format!("{}, calculated", grouped(size)), bytes));
        }
    }
    rows.join("\n")
}
