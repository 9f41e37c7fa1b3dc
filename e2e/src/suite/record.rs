//! The result and the duration of each test. The file is current after every test, so an interrupted run has one too.

use std::collections::BTreeMap;
use std::fmt::{self, Display};
use std::fs;
use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use programs::cache::Cache;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Verdict {
    Passed,
    Failed,
    NotRun,
    SetUpFailed,
}

pub struct RunRecord {
    /// Has a folder with the logs of each test. The table is beside it, with the ending `txt`.
    folder: PathBuf,
    table: Mutex<ResultTable>,
}

struct ResultTable {
    commit: String,
    began: Instant,
    set_up: Duration,
    rows: BTreeMap<String, (Verdict, Duration)>,
}

impl RunRecord {
    /// Replaces the record of the last run of this kind.
    pub fn begin(kind: &str, cache: &Cache) -> Result<Self> {
        let folder = cache.root().join(format!("last-{kind}"));
        if folder.exists() {
            fs::remove_dir_all(&folder).with_context(|| format!("remove {}", folder.display()))?;
        }
        fs::create_dir_all(&folder).with_context(|| format!("create {}", folder.display()))?;
        let commit = release::compile::commit().unwrap_or_else(|| "unknown".into());
        let table = ResultTable { commit, began: Instant::now(), set_up: Duration::ZERO, rows: BTreeMap::new() };
        Ok(Self { folder, table: Mutex::new(table) })
    }

    /// Lists these tests as not run.
    pub fn expect(&self, mut tests: impl Iterator<Item = String>) -> Result<()> {
        tests.try_for_each(|test| self.set(&test, Verdict::NotRun, Duration::ZERO))
    }

    pub fn add(&self, test: &str, has_passed: bool, took: Duration) -> Result<()> {
        self.set(test, if has_passed { Verdict::Passed } else { Verdict::Failed }, took)
    }

    pub fn lacks_set_up(&self, test: &str) -> Result<()> {
        self.set(test, Verdict::SetUpFailed, Duration::ZERO)
    }

    pub fn add_set_up(&self, took: Duration) {
        self.table().set_up += took;
    }

    pub fn folder_of(&self, test: &str) -> Result<PathBuf> {
        let folder = self.folder.join(test.replace("::", "/"));
        fs::create_dir_all(&folder).with_context(|| format!("create {}", folder.display())).map(|()| folder)
    }

    /// Prints the table. Returns whether nothing failed.
    pub fn end(&self) -> bool {
        let (table, folder) = (self.table(), self.folder.display());
        let failed = table.count(Verdict::Failed) + table.count(Verdict::SetUpFailed);
        println!("\n{table}\nThis table is in {folder}.txt, and the logs are in {folder}/");
        println!("{} passed, {failed} failed", table.count(Verdict::Passed));
        failed == 0
    }

    fn set(&self, test: &str, verdict: Verdict, took: Duration) -> Result<()> {
        let (mut table, file) = (self.table(), self.folder.with_extension("txt"));
        table.rows.insert(test.to_owned(), (verdict, took));
        fs::write(&file, table.to_string()).with_context(|| format!("write {}", file.display()))
    }

    fn table(&self) -> MutexGuard<'_, ResultTable> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl ResultTable {
    fn count(&self, verdict: Verdict) -> usize {
        self.rows.values().filter(|row| row.0 == verdict).count()
    }
}

impl Display for ResultTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [passed, failed] = [Verdict::Passed, Verdict::Failed].map(|verdict| self.count(verdict));
        let (commit, not_run) = (&self.commit, self.rows.len() - passed - failed);
        let [all, set_up] = [self.began.elapsed(), self.set_up].map(|time| time.as_secs_f64() / 60.0);
        write!(f, "commit {commit}: {passed} passed, {failed} failed, {not_run} not run; ")?;
        writeln!(f, "{all:.1} min, of which {set_up:.1} set up the cluster")?;
        self.rows.iter().try_for_each(|(test, (verdict, took))| match verdict {
            Verdict::Passed => writeln!(f, "passed  {:>4} s  {test}", took.as_secs()),
            Verdict::Failed => writeln!(f, "FAILED  {:>4} s  {test}", took.as_secs()),
            Verdict::NotRun => writeln!(f, "not run         {test}"),
            Verdict::SetUpFailed => writeln!(f, "not run         {test} (its set-up FAILED)"),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_names_every_test_before_the_end_and_a_failed_set_up_fails_the_run() {
        let folder = tempfile::tempdir().unwrap();
        let record = RunRecord::begin("compat", &Cache::at(folder.path().into())).unwrap();
        record.expect(["a::one", "a::two"].map(str::to_owned).into_iter()).unwrap();
        record.add("a::one", true, Duration::from_secs(61)).unwrap();
        let text = fs::read_to_string(folder.path().join("last-compat.txt")).unwrap();
        let (head, rows) = text.split_once('\n').unwrap();
        assert!(head.starts_with("commit ") && head.contains(": 1 passed, 0 failed, 1 not run;"), "{head}");
        assert_eq!(rows, "passed    61 s  a::one\nnot run         a::two\n");
        assert!(record.end());
        record.lacks_set_up("a::two").unwrap();
        assert!(!record.end());
    }
}
