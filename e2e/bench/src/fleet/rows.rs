//! The tables of the results.

use super::control_plane::SERVICES;
use super::load::PATIENCE;
use super::run::{CERTIFYING, Run};
use crate::quantiles::count_of;
use crate::report::{Report, Runs, Unit, grouped};
use crate::sides::Side;

/// Numbers of sidecars for which the memory is calculated.
const ON_PAPER: [usize; 2] = [10_000, 50_000];

pub fn add(report: &mut Report, size: usize, runs: &Runs<Run>) {
    report.add(format!("memory with {} sidecars", grouped(size)), Unit::Bytes, runs.medians(Run::memory));
    report.add("idle CPU time per second", Unit::Seconds, runs.medians(|run| run.idle.cpu.iter().sum()));
    report.add("idle requests to the API server per minute", Unit::Count, runs.medians(|run| run.idle.requests));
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

/// The peak memory of one of our replicas, continued along the line through the smallest and the largest cluster.
pub fn sizing(results: &[(usize, Runs<Run>)]) -> String {
    let peaks = |runs: &Runs<Run>| -> [f64; 5] {
        std::array::from_fn(|at| runs.0[Side::Ours.index()].iter().map(|run| run.peaks[at]).fold(0.0, f64::max))
    };
    let row =
        |title: &str, bytes: [f64; 5]| format!("| {title} | {} |", bytes.map(|it| Unit::Bytes.show(it)).join(" | "));
    let mut rows = vec![format!("| sidecars | {} |\n|---|--:|--:|--:|--:|--:|", SERVICES.join(" | "))];
    rows.extend(results.iter().map(|(size, runs)| row(&grouped(*size), peaks(runs))));
    if let [(few, first), .., (many, last)] = results {
        let (first, last) = (peaks(first), peaks(last));
        let each: [f64; 5] = std::array::from_fn(|at| (last[at] - first[at]).max(0.0) / count_of((many - few) as u64));
        rows.push(row("each further one", each));
        for size in ON_PAPER.into_iter().filter(|size| size > many) {
            let bytes = std::array::from_fn(|at| last[at] + each[at] * count_of((size - many) as u64));
            rows.push(row(&format!("{}, calculated", grouped(size)), bytes));
        }
    }
    rows.join("\n")
}
