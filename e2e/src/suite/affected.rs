//! The tests that a resumed call runs, with the reasons and the expected time.

use std::collections::BTreeMap;
use std::fmt::{self, Display};
use std::time::Duration;

use super::inputs::Relevance;
use super::needs::Lane;
use super::results::{ResultTable, Verdict};

/// A test that a call has selected.
pub struct Candidate {
    pub name: String,
    pub lane: Lane,
}

#[derive(Default)]
pub struct Affected {
    /// The tests that must run and their last durations, grouped by the reason.
    due: BTreeMap<String, Vec<(String, Duration)>>,
    expected: Duration,
    unchanged: usize,
    on_earlier_code: usize,
}

impl Affected {
    /// Chooses among the candidates, and notes in the table which of them are left out on earlier code.
    pub fn among(candidates: &[Candidate], table: &mut ResultTable, threshold: Relevance) -> Self {
        let (mut affected, mut lanes) = (Self::default(), BTreeMap::<_, Vec<_>>::new());
        for Candidate { name, lane } in candidates {
            let row = table.row(name);
            match row.resume(threshold) {
                Some(reason) => {
                    affected.due.entry(reason).or_default().push((name.clone(), row.took));
                    lanes.entry(*lane).or_default().push(row.set_up + row.took);
                }
                None if row.verdict == Verdict::Passed => affected.unchanged += 1,
                None => affected.on_earlier_code += 1,
            }
        }
        Self { expected: duration_of(&lanes), ..affected }
    }

    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.due.values().flatten().map(|(name, _)| name.as_str())
    }
}

/// The time in which tests with these durations run, with the overlaps of their lanes.
fn duration_of(lanes: &BTreeMap<Lane, Vec<Duration>>) -> Duration {
    let of = |lane: Lane| {
        let times = lanes.get(&lane).into_iter().flatten().copied();
        let shared = times.clone().sum::<Duration>() / u32::try_from(lane.width()).unwrap_or(1);
        times.fold(shared, Duration::max)
    };
    let without_cluster = of(Lane::Background) + of(Lane::SpareTime);
    of(Lane::Unit) + of(Lane::SharedCluster) + of(Lane::WholeCluster).max(without_cluster) + of(Lane::Timed)
}

impl Display for Affected {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (reason, tests) in &self.due {
            writeln!(f, "Because {reason}:")?;
            for (name, took) in tests {
                writeln!(f, "  {:>4} s  {name}", if took.is_zero() { "?".into() } else { took.as_secs().to_string() })?;
            }
        }
        let (due, minutes) = (self.names().count(), self.expected.as_secs().div_ceil(60));
        write!(f, "Tests to run: {due}")?;
        match self.due.values().flatten().filter(|(_, took)| took.is_zero()).count() {
            unknown if unknown == due => {}
            0 => write!(f, ", in about {minutes} min without builds")?,
            unknown => write!(f, ", in about {minutes} min without builds and without {unknown} that have never run")?,
        }
        write!(f, ". Left out: {} with unchanged inputs", self.unchanged)?;
        if self.on_earlier_code > 0 {
            write!(f, ", and {} whose subjects are unchanged, which RESUME=strict would run", self.on_earlier_code)?;
        }
        f.write_str(".")
    }
}
