//! Keeps the results and the logs of the tests. The file is current after every test, so an interrupted run has one too.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context, Result};
use programs::cache::Cache;

use super::affected::{Affected, Candidate};
use super::results::{Code, Earlier, ResultTable, Verdict};

/// The table for the next call, in the folder of the logs.
const STORED: &str = "record.json";
/// The output of a test, in its folder.
pub const LOG: &str = "test.log";
/// Lines of each failed test's log that are repeated below the table, where a reader of a long output looks first.
const LINES_OF_A_CAUSE: usize = 12;

pub struct RunRecord {
    /// Has a folder with the logs of each test. The table is beside it, with the ending `txt`.
    folder: PathBuf,
    earlier: Earlier,
    began: Instant,
    code_read_at: Option<SystemTime>,
    took_before: Duration,
    table: Mutex<ResultTable>,
    /// The tests by which this call is judged.
    selected: BTreeSet<String>,
}

/// The last `lines` of a log, to be printed after an indentation.
pub fn end_of(log: &Path, lines: usize) -> String {
    let text = fs::read(log).map_or_else(|error| error.to_string(), |bytes| String::from_utf8_lossy(&bytes).into());
    text.lines().skip(text.lines().count().saturating_sub(lines)).collect::<Vec<_>>().join("\n    ")
}

/// The folder of the latest record of a kind, and that of the record with other settings before it. The second is kept
/// so that one call with a wrong variable does not lose the results of hours.
fn folders(kind: &str, cache: &Cache) -> [PathBuf; 2] {
    ["", ".previous"].map(|ending| cache.root().join(format!("last-{kind}{ending}")))
}

fn read(folder: &Path) -> Option<ResultTable> {
    serde_json::from_slice(&fs::read(folder.join(STORED)).ok()?).ok()
}

/// Returns the stored table with the settings of `code` and its folder, or else an empty table.
fn find(kind: &str, code: &Code, cache: &Cache) -> (ResultTable, Option<PathBuf>) {
    let stored = folders(kind, cache).into_iter().filter_map(|folder| Some((read(&folder)?, Some(folder))));
    let mut stored = stored.filter(|_| code.settings.is_some());
    stored.find(|(table, _)| table.settings == code.settings).unwrap_or_else(|| {
        let [latest, _] = folders(kind, cache);
        if code.settings.is_some() && latest.exists() {
            println!("The record in {} is damaged, or from a run with other flags or variables.", latest.display());
        }
        Default::default()
    })
}

/// Returns the stored results as they hold for this code, and changes no file.
pub fn look_up(kind: &str, code: &Code, cache: &Cache) -> ResultTable {
    let (mut table, _) = find(kind, code, cache);
    table.revise(code);
    table
}

impl RunRecord {
    /// Continues or replaces the record of the last run of this kind.
    pub fn begin(kind: &str, code: &Code, earlier: Earlier, cache: &Cache) -> Result<Self> {
        let ([folder, previous], (mut table, found)) = (folders(kind, cache), find(kind, code, cache));
        match found {
            Some(found) if found == previous => replace(&previous, &folder)?,
            None if folder.exists() => replace(&folder, &previous)?,
            _ => {}
        }
        if earlier == Earlier::Forget {
            remove(&folder)?;
            table = table.without_results();
        }
        fs::create_dir_all(&folder).with_context(|| format!("create {}", folder.display()))?;
        table.revise(code);
        table.commit = release::compile::commit().unwrap_or_else(|| "unknown".into());
        table.calls += 1;
        let (code_read_at, took_before, table) = (code.read_at, table.took, Mutex::new(table));
        Ok(Self { folder, earlier, began: Instant::now(), code_read_at, took_before, table, selected: BTreeSet::new() })
    }

    /// Lists the tests of the suite as not run, unless they have a result. Drops other rows without a result.
    pub fn expect(&self, tests: &BTreeSet<String>) {
        let mut table = self.table();
        table.rows.retain(|test, row| row.verdict != Verdict::NotRun || tests.contains(test));
        for test in tests {
            table.row(test);
        }
    }

    /// Makes these the tests of this call, and returns those that have to run. The logs of a failed attempt stay.
    pub fn select(&mut self, candidates: &[Candidate]) -> Result<BTreeSet<String>> {
        self.selected = candidates.iter().map(|candidate| candidate.name.clone()).collect();
        let (mut table, mut due) = (self.table(), self.selected.clone());
        if let Earlier::Resume(threshold) = self.earlier {
            let affected = Affected::among(candidates, &mut table, threshold);
            println!("{affected}");
            due = affected.names().map(str::to_owned).collect();
        }
        for test in &due {
            let (row, logs) = (table.row(test), self.logs_of(test));
            let kept = logs.with_extension(format!("failure-{}", row.failures));
            if row.verdict.is_failure() && !std::mem::replace(&mut row.are_logs_kept, true) && logs.exists() {
                replace(&logs, &kept)?;
            }
        }
        self.save(&mut table).map(|()| due)
    }

    pub fn add(&self, test: &str, has_passed: bool, took: Duration) -> Result<()> {
        let mut table = self.table();
        if let Some(time) = self.code_read_at {
            table.distrust_writes_since(time);
        }
        table.set(test, if has_passed { Verdict::Passed } else { Verdict::Failed }).took = took;
        self.save(&mut table)
    }

    /// Records why a test could not start.
    pub fn add_obstacle(&self, test: &str, verdict: Verdict) -> Result<()> {
        let mut table = self.table();
        table.set(test, verdict);
        self.save(&mut table)
    }

    /// Records the time in which the cluster was prepared for the stage that begins with this test.
    pub fn add_set_up(&self, test: &str, took: Duration) {
        let mut table = self.table();
        table.set_up += took;
        table.row(test).set_up = took;
    }

    /// Creates and returns the folder for the logs of a test.
    pub fn folder_of(&self, test: &str) -> Result<PathBuf> {
        let folder = self.logs_of(test);
        fs::create_dir_all(&folder).with_context(|| format!("create {}", folder.display())).map(|()| folder)
    }

    /// Prints the table. Returns whether a test of this call has passed, and none has failed.
    pub fn end(&self) -> bool {
        let (table, folder) = (self.table(), self.folder.display());
        let count = |verdict| self.selected.iter().filter(|test| table.rows[*test].verdict == verdict).count();
        let (passed, failed) = (count(Verdict::Passed), count(Verdict::Failed));
        println!("\n{table}\nThis table is in {folder}.txt, and the logs are in {folder}/");
        for test in self.selected.iter().filter(|test| table.rows[*test].verdict == Verdict::Failed) {
            println!("{test} ended with:\n    {}", end_of(&self.logs_of(test).join(LOG), LINES_OF_A_CAUSE));
        }
        match self.selected.len() - passed - failed {
            0 => println!("{passed} passed, {failed} failed"),
            skipped => println!("{passed} passed, {failed} failed, {skipped} not run"),
        }
        passed + count(Verdict::PassedOnEarlierCode) > 0 && failed + count(Verdict::SetUpFailed) == 0
    }

    fn logs_of(&self, test: &str) -> PathBuf {
        self.folder.join(test.replace("::", "/"))
    }

    fn save(&self, table: &mut ResultTable) -> Result<()> {
        table.took = self.took_before + self.began.elapsed();
        let (partial, stored) = (self.folder.join("partial"), serde_json::to_string(table)?);
        for (file, text) in [(self.folder.join(STORED), stored), (self.folder.with_extension("txt"), table.to_string())]
        {
            let written = fs::write(&partial, text).and_then(|()| fs::rename(&partial, &file));
            written.with_context(|| format!("write {}", file.display()))?;
        }
        Ok(())
    }

    fn table(&self) -> MutexGuard<'_, ResultTable> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Moves a folder into the place of another one.
fn replace(from: &Path, to: &Path) -> Result<()> {
    remove(to)?;
    fs::rename(from, to).with_context(|| format!("move {}", from.display()))
}

fn remove(folder: &Path) -> Result<()> {
    if folder.exists() {
        fs::remove_dir_all(folder).with_context(|| format!("remove {}", folder.display()))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests;
