//! The table of results, and whether each result still holds for the current files.

use std::collections::BTreeMap;
use std::fmt::{self, Display};
use std::time::{Duration, SystemTime};

use programs::ours::workspace;
use serde::{Deserialize, Serialize};

use super::inputs::{Inputs, Relevance};
use super::snapshot::Snapshot;

/// The number of changed files that a reason names.
const NAMED_FILES: usize = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum Verdict {
    Passed,
    /// The test passed, and a call left it out although programs other than its subjects had changed since.
    PassedOnEarlierCode,
    /// The test passed, but files that can affect it have changed since.
    Outdated,
    Failed,
    #[default]
    NotRun,
    SetUpFailed,
    LacksCluster,
}

impl Verdict {
    pub fn is_failure(self) -> bool {
        matches!(self, Self::Failed | Self::SetUpFailed)
    }
}

/// What a call does with the results of earlier calls.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Earlier {
    Forget,
    Keep,
    /// Also leaves out the tests that have passed, unless a file of at least this relevance has changed.
    Resume(Relevance),
}

/// What a call tests.
#[derive(Default)]
pub struct Code {
    /// The hash of the flags and variables. `None` if the files are unknown, so that no result can be kept.
    pub settings: Option<u64>,
    pub snapshot: Snapshot,
    /// The time before which nothing had read the files, neither the compiler nor the snapshot.
    pub read_at: Option<SystemTime>,
    /// The inputs of every test that exists, by its name.
    pub inputs: BTreeMap<String, Inputs>,
}

#[derive(Default, Serialize, Deserialize)]
pub struct ResultTable {
    pub commit: String,
    pub settings: Option<u64>,
    pub calls: u32,
    pub took: Duration,
    pub set_up: Duration,
    pub rows: BTreeMap<String, Row>,
    /// The snapshots to which rows refer, by their ids.
    snapshots: BTreeMap<u64, Snapshot>,
    /// The id of the snapshot of the latest call.
    current: u64,
}

#[derive(Default, Serialize, Deserialize)]
pub struct Row {
    pub verdict: Verdict,
    /// The duration of the last run that passed or failed.
    pub took: Duration,
    /// The time in which the cluster was prepared for the test's stage.
    pub set_up: Duration,
    /// The number of failures on the same inputs.
    pub failures: u32,
    /// Whether the logs of the last failure were moved out of the way of the next attempt.
    pub are_logs_kept: bool,
    /// The id of the snapshot on which the test has run.
    snapshot: Option<u64>,
    /// The most relevant files that differ from that snapshot.
    #[serde(skip)]
    changes: Option<(Relevance, Vec<String>)>,
}

impl Row {
    fn has_passed(&self) -> bool {
        matches!(self.verdict, Verdict::Passed | Verdict::PassedOnEarlierCode | Verdict::Outdated)
    }

    fn forget(&mut self) {
        *self = Self { took: self.took, set_up: self.set_up, ..Self::default() };
    }

    /// Compares the result with the files that have changed since. A result holds again when its files are restored.
    fn revise<'a>(&mut self, changed: impl Iterator<Item = &'a str>, inputs: &Inputs) {
        let mut by_relevance = BTreeMap::<_, Vec<_>>::new();
        for file in changed {
            by_relevance.entry(inputs.relevance(file)).or_default().push(file.to_owned());
        }
        self.changes = by_relevance.pop_last().filter(|(relevance, _)| *relevance > Relevance::Irrelevant);
        self.verdict = match (&self.changes, self.verdict) {
            (_, verdict) if !self.has_passed() => verdict,
            (None, _) => Verdict::Passed,
            (Some(_), Verdict::PassedOnEarlierCode) => Verdict::PassedOnEarlierCode,
            (Some(_), _) => Verdict::Outdated,
        };
    }

    /// Says why a resumed call must run the test. If it need not, notes that it is left out, and returns `None`.
    pub fn resume(&mut self, threshold: Relevance) -> Option<String> {
        match &self.changes {
            _ if self.verdict.is_failure() => Some("the last attempt failed".into()),
            _ if !self.has_passed() => Some("the record has no result".into()),
            Some((relevance, files)) if *relevance >= threshold => Some(describe(files)),
            Some(_) => {
                self.verdict = Verdict::PassedOnEarlierCode;
                None
            }
            None => None,
        }
    }

    fn remark(&self) -> Option<String> {
        let changes = self.changes.as_ref().map(|(_, files)| describe(files));
        match self.verdict {
            Verdict::Passed if self.failures > 0 => Some(format!("only at attempt {}", self.failures + 1)),
            Verdict::PassedOnEarlierCode => Some("on earlier code".into()),
            Verdict::Outdated => changes.map(|changes| format!("it passed before {changes}")),
            Verdict::SetUpFailed => Some("its set-up did not work".into()),
            Verdict::LacksCluster => Some("needs a cluster".into()),
            Verdict::Passed | Verdict::Failed | Verdict::NotRun => None,
        }
    }
}

fn describe(files: &[String]) -> String {
    match files.split_at_checked(NAMED_FILES) {
        Some((named, others)) if !others.is_empty() => {
            format!("{} and {} more changed", named.join(", "), others.len())
        }
        _ => format!("{} changed", files.join(", ")),
    }
}

impl ResultTable {
    /// An empty table that only knows how long the tests took.
    pub fn without_results(mut self) -> Self {
        self.rows.values_mut().for_each(Row::forget);
        Self { rows: self.rows, ..Self::default() }
    }

    /// Judges each result by the current files, and drops those of tests that no longer exist.
    pub fn revise(&mut self, code: &Code) {
        self.rows.retain(|test, _| code.inputs.contains_key(test));
        self.snapshots.retain(|id, _| self.rows.values().any(|row| row.snapshot == Some(*id)));
        let changes: BTreeMap<_, _> =
            self.snapshots.iter().map(|(id, earlier)| (*id, code.snapshot.changes_since(earlier))).collect();
        for (test, row) in &mut self.rows {
            match row.snapshot.and_then(|id| changes.get(&id)) {
                Some(changed) => row.revise(changed.iter().copied(), &code.inputs[test]),
                None => row.forget(),
            }
        }
        (self.settings, self.current) = (code.settings, code.snapshot.id());
        self.snapshots.insert(self.current, code.snapshot.clone());
    }

    /// Makes later results hold for no state of the files that were written since a time: a test may have read any.
    pub fn distrust_writes_since(&mut self, time: SystemTime) {
        let snapshot = self.snapshots[&self.current].with_unknown_writes_since(time, workspace());
        self.current = snapshot.id();
        self.snapshots.insert(self.current, snapshot);
    }

    pub fn row(&mut self, test: &str) -> &mut Row {
        self.rows.entry(test.to_owned()).or_default()
    }

    /// Enters a result for the current files.
    pub fn set(&mut self, test: &str, verdict: Verdict) -> &mut Row {
        let (snapshot, row) = (Some(self.current), self.row(test));
        let earlier_failures = if row.changes.is_none() { row.failures } else { 0 };
        let failures = earlier_failures + u32::from(verdict.is_failure());
        *row = Row { verdict, failures, snapshot, changes: None, are_logs_kept: false, ..*row };
        row
    }

    pub fn count(&self, verdict: Verdict) -> usize {
        self.rows.values().filter(|row| row.verdict == verdict).count()
    }

    /// The first line of the table, with the commit and the counts.
    pub fn summary(&self) -> String {
        let [passed, earlier, failed] =
            [Verdict::Passed, Verdict::PassedOnEarlierCode, Verdict::Failed].map(|verdict| self.count(verdict));
        let (commit, not_run) = (&self.commit, self.rows.len() - passed - earlier - failed);
        let [all, set_up] = [self.took, self.set_up].map(|time| time.as_secs_f64() / 60.0);
        let repeated = self.rows.values().filter(|row| row.verdict == Verdict::Passed && row.failures > 0).count();
        let parts = [
            Some(format!("commit {commit}: {passed} passed, {failed} failed, {not_run} not run")),
            (earlier > 0).then(|| format!(", {earlier} passed on earlier code")),
            Some(format!("; {all:.1} min, of which {set_up:.1} set up the cluster")),
            (self.calls > 1).then(|| format!("; {} calls, {repeated} passed only after a failure", self.calls)),
        ];
        parts.into_iter().flatten().collect()
    }
}

impl Display for ResultTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}", self.summary())?;
        self.rows.iter().try_for_each(|(test, row)| {
            let (seconds, remark) = (row.took.as_secs(), row.remark().map(|it| format!(" ({it})")).unwrap_or_default());
            match row.verdict {
                Verdict::Passed | Verdict::PassedOnEarlierCode => writeln!(f, "passed  {seconds:>4} s  {test}{remark}"),
                Verdict::Failed => writeln!(f, "FAILED  {seconds:>4} s  {test}"),
                _ => writeln!(f, "not run         {test}{remark}"),
            }
        })
    }
}
