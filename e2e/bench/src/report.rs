//! Runs measurements on both sides, and prints their table as `docs/performance.md` has it.

use std::fmt::Debug;
use std::fs;

use anyhow::{Result, ensure};
use programs::progress::say;

use crate::quantiles::{count_of, median};
use crate::sides::Side;

/// Upstream's result and ours, if they were measured.
pub type Figures = [Option<f64>; 2];

/// The results of upstream's runs and of ours.
#[derive(Debug)]
pub struct Runs<T>(pub [Vec<T>; 2]);

impl<T> Runs<T> {
    pub fn medians(&self, pick: impl Fn(&T) -> f64) -> Figures {
        self.0.each_ref().map(|runs| (!runs.is_empty()).then(|| median(runs.iter().map(&pick))))
    }
}

/// How to print a result.
#[derive(Debug, Clone, Copy)]
pub enum Unit {
    /// Seconds, printed in a suitable unit.
    Seconds,
    /// Seconds of a wait with this limit. Infinity means that the wait failed.
    SecondsWithin(u64),
    /// Bytes, printed in a suitable unit.
    Bytes,
    Count,
}

#[derive(Debug)]
pub struct Report {
    heading: String,
    /// Whether upstream is left out.
    pub is_ours_only: bool,
    rows: Vec<String>,
    failures: Vec<String>,
}

impl Report {
    pub fn new(service: &str) -> Self {
        let heading = format!("{service}, {}", machine());
        Self { heading, is_ours_only: false, rows: vec![], failures: vec![] }
    }

    /// Measures the sides in turn, `times` times. A run that fails has no result, and lets [`Self::finish`] fail.
    pub fn measure<T: Debug>(
        &mut self,
        what: &str,
        sides: &[Side],
        times: usize,
        mut measure: impl FnMut(Side) -> Result<T>,
    ) -> Runs<T> {
        let mut runs = Runs([Vec::new(), Vec::new()]);
        for side in sides.repeat(times) {
            if side == Side::Upstream && self.is_ours_only {
                continue;
            }
            match measure(side) {
                Ok(result) => {
                    say(format!("{what}, {}: {result:?}", side.name()));
                    runs.0[side.index()].push(result);
                }
                Err(error) => self.fail(format!("{what}, {}: {error:#}", side.name())),
            }
        }
        runs
    }

    /// Lets [`Self::finish`] fail if one of our runs had such faults.
    pub fn expect_no<T>(&mut self, faults: &str, runs: &Runs<T>, count: impl Fn(&T) -> usize) {
        let count: usize = runs.0[Side::Ours.index()].iter().map(count).sum();
        if count > 0 {
            self.fail(format!("ours had {count} {faults}"));
        }
    }

    fn fail(&mut self, failure: String) {
        say(&failure);
        self.failures.push(failure);
    }

    pub fn add(&mut self, title: impl AsRef<str>, unit: Unit, figures: Figures) {
        let [upstream, ours] = figures.map(|figure| figure.map(|value| unit.show(value)).unwrap_or_default());
        let ratio = match figures {
            [Some(theirs), Some(ours)] if theirs > 0.0 && (theirs + ours).is_finite() => ratio(ours / theirs),
            _ => String::new(),
        };
        self.rows.push(format!("| {} | {upstream} | {ours} | {ratio} |", title.as_ref()).replace("  ", " "));
    }

    fn table(&self) -> String {
        format!("| measurement | upstream | here | ratio |\n|---|--:|--:|--:|\n{}", self.rows.join("\n"))
    }

    /// Prints the table, and then fails if a measurement or a check did.
    pub fn finish(self) -> Result<()> {
        println!("\n{}\n\n{}\n", self.heading, self.table());
        ensure!(self.failures.is_empty(), "the benchmark has failed:\n{}", self.failures.join("\n"));
        Ok(())
    }
}

fn ratio(value: f64) -> String {
    if value > 0.0 && value < 0.01 { format!("{value:.4}") } else { format!("{value:.2}") }
}

/// A number with commas between its thousands.
pub fn grouped(number: usize) -> String {
    Unit::Count.show(count_of(number as u64))
}

impl Unit {
    pub fn show(self, value: f64) -> String {
        const KIB: f64 = 1024.0;
        match self {
            Self::SecondsWithin(limit) if value.is_infinite() => format!("over {limit} s"),
            Self::Seconds | Self::SecondsWithin(_) if value >= 0.5 => format!("{value:.2} s"),
            Self::Seconds | Self::SecondsWithin(_) if value >= 0.001 => {
                format!("{:.1} ms", value * 1e3)
            }
            Self::Seconds | Self::SecondsWithin(_) => format!("{:.0} µs", value * 1e6),
            Self::Bytes if value >= KIB * KIB => {
                format!("{} MiB", Self::Count.show(value / KIB / KIB))
            }
            Self::Bytes if value >= 10.0 * KIB => format!("{:.1} KiB", value / KIB),
            Self::Bytes => format!("{} B", Self::Count.show(value)),
            Self::Count => {
                let mut digits = format!("{value:.0}");
                for at in (1..digits.len().saturating_sub(2)).rev().step_by(3) {
                    digits.insert(at, ',');
                }
                digits
            }
        }
    }
}

/// Describes processor, cores, memory and kernel in one line.
fn machine() -> String {
    let read = |path: &str| fs::read_to_string(path).unwrap_or_default();
    let field = |text: &str, name: &str| {
        let line = text.lines().find(|line| line.starts_with(name)).unwrap_or_default();
        line.split_once(':').map(|(_, value)| value.trim().to_owned()).unwrap_or_default()
    };
    let cores = std::thread::available_parallelism().map_or(0, std::num::NonZero::get);
    let memory = field(&read("/proc/meminfo"), "MemTotal");
    let kib: u64 = memory.split(' ').next().and_then(|text| text.parse().ok()).unwrap_or(0);
    let (cpu, kernel) = (field(&read("/proc/cpuinfo"), "model name"), read("/proc/sys/kernel/osrelease"));
    let load = read("/proc/loadavg");
    let load = load.split(' ').next().unwrap_or_default();
    format!("{cores} × {cpu}, {} GiB, Linux {}, load before {load}", kib >> 20, kernel.trim())
}

#[cfg(test)]
mod tests {
    use anyhow::Context as _;

    use super::*;
    use crate::sides::SIDES;

    #[test]
    fn results_are_printed_in_a_suitable_unit() {
        let seconds = [2.5, 0.25, 0.000_25].map(|value| Unit::Seconds.show(value));
        assert_eq!(seconds, ["2.50 s", "250.0 ms", "250 µs"]);
        assert_eq!([205.0, 37_478.0, 2.2e9].map(|value| Unit::Bytes.show(value)), ["205 B", "36.6 KiB", "2,098 MiB"]);
        assert_eq!([0, 999, 1000, 10_000_000].map(grouped), ["0", "999", "1,000", "10,000,000"]);
    }

    #[test]
    fn a_missing_result_and_a_failed_wait_have_no_ratio() {
        let mut report = Report::new("test");
        report.add("a", Unit::Count, [Some(10.0), Some(39.0)]);
        report.add("b", Unit::Count, [None, Some(3.0)]);
        report.add("c", Unit::SecondsWithin(25), [Some(f64::INFINITY), Some(1.0)]);
        assert_eq!(report.rows, ["| a | 10 | 39 | 3.90 |", "| b | | 3 | |", "| c | over 25 s | 1.00 s | |"]);
    }

    #[test]
    fn failed_runs_and_our_faults_fail_the_benchmark_at_its_end() {
        let (mut report, mut results) = (Report::new("test"), [Some(9), None, Some(9), Some(1)].into_iter());
        let runs = report.measure("load", &SIDES, 2, |_| results.next().flatten().context("crashed"));
        assert_eq!(runs.0, [vec![9, 9], vec![1]]);
        report.expect_no("lost streams", &runs, |lost| *lost);
        let error = report.finish().unwrap_err().to_string();
        assert!(error.ends_with(":\nload, ours: crashed\nours had 1 lost streams"), "{error}");
    }
}
