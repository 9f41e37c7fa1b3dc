//! The result and the duration of each test. The file is current after every test, so an interrupted run has one too.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Display};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use programs::cache::Cache;
use programs::progress::say;
use serde::{Deserialize, Serialize};

/// The table for the next call, in the folder of the logs.
const STORED: &str = "record.json";

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
enum Verdict {
    Passed,
    Failed,
    #[default]
    NotRun,
    SetUpFailed,
    LacksCluster,
}

/// What a call does with the results of earlier ones on the same code.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Earlier {
    Forget,
    Keep,
    /// Also leaves out the tests that have passed.
    Resume,
}

pub struct RunRecord {
    /// Has a folder with the logs of each test. The table is beside it, with the ending `txt`.
    folder: PathBuf,
    earlier: Earlier,
    began: Instant,
    took_before: Duration,
    table: Mutex<ResultTable>,
}

#[derive(Default, Serialize, Deserialize)]
struct ResultTable {
    commit: String,
    code: Option<u64>,
    calls: u32,
    took: Duration,
    set_up: Duration,
    rows: BTreeMap<String, Row>,
    /// The tests by which this call is judged.
    #[serde(skip)]
    selected: BTreeSet<String>,
}

#[derive(Default, Serialize, Deserialize)]
struct Row {
    verdict: Verdict,
    took: Duration,
    failures: u32,
}

impl RunRecord {
    /// Continues or replaces the record of the last run of this kind. `code` identifies what is tested.
    pub fn begin(kind: &str, code: Option<u64>, earlier: Earlier, cache: &Cache) -> Result<Self> {
        let folder = cache.root().join(format!("last-{kind}"));
        let kept = stored_for(code, &folder)?.filter(|_| earlier != Earlier::Forget);
        if kept.is_none() && earlier == Earlier::Resume {
            say("there is no record of a run with these files and settings, so no test is left out");
        }
        if kept.is_none() {
            remove(&folder)?;
        }
        fs::create_dir_all(&folder).with_context(|| format!("create {}", folder.display()))?;
        let (kept, commit) = (kept.unwrap_or_default(), release::compile::commit().unwrap_or_else(|| "unknown".into()));
        let table = ResultTable { commit, code, calls: kept.calls + 1, ..kept };
        Ok(Self { folder, earlier, began: Instant::now(), took_before: table.took, table: Mutex::new(table) })
    }

    /// Lists these tests as not run, unless they have a result.
    pub fn expect(&self, tests: impl Iterator<Item = String>) -> Result<()> {
        self.change(|table| {
            for test in tests {
                table.rows.entry(test).or_default();
            }
        })
    }

    /// Makes these the tests of this call, and returns those that have to run. The logs of a failed attempt stay.
    pub fn select<T>(&self, tests: Vec<T>, name: impl Fn(&T) -> String) -> Result<Vec<T>> {
        let mut due = Vec::new();
        for test in tests {
            let (name, mut table) = (name(&test), self.table());
            table.selected.insert(name.clone());
            let row = table.rows.entry(name.clone()).or_default();
            match row.verdict {
                Verdict::Passed if self.earlier == Earlier::Resume => continue,
                Verdict::Failed | Verdict::SetUpFailed => {
                    let logs = self.folder_of(&name)?;
                    let kept = logs.with_extension(format!("failure-{}", row.failures));
                    if !kept.exists() {
                        fs::rename(logs, kept)?;
                    }
                }
                _ => {}
            }
            due.push(test);
        }
        Ok(due)
    }

    pub fn add(&self, test: &str, has_passed: bool, took: Duration) -> Result<()> {
        self.set(test, if has_passed { Verdict::Passed } else { Verdict::Failed }, took)
    }

    pub fn lacks_set_up(&self, test: &str) -> Result<()> {
        self.set(test, Verdict::SetUpFailed, Duration::ZERO)
    }

    pub fn lacks_cluster(&self, test: &str) -> Result<()> {
        self.set(test, Verdict::LacksCluster, Duration::ZERO)
    }

    pub fn add_set_up(&self, took: Duration) {
        self.table().set_up += took;
    }

    pub fn folder_of(&self, test: &str) -> Result<PathBuf> {
        let folder = self.folder.join(test.replace("::", "/"));
        fs::create_dir_all(&folder).with_context(|| format!("create {}", folder.display())).map(|()| folder)
    }

    /// Prints the table. Returns whether a test of this call has passed, and none has failed.
    pub fn end(&self) -> bool {
        let (table, folder) = (self.table(), self.folder.display());
        let count = |verdict| table.selected.iter().filter(|test| table.rows[*test].verdict == verdict).count();
        let (passed, failed) = (count(Verdict::Passed), count(Verdict::Failed) + count(Verdict::SetUpFailed));
        println!("\n{table}\nThis table is in {folder}.txt, and the logs are in {folder}/");
        match table.selected.len() - passed - failed {
            0 => println!("{passed} passed, {failed} failed"),
            skipped => println!("{passed} passed, {failed} failed, {skipped} skipped"),
        }
        passed > 0 && failed == 0
    }

    fn set(&self, test: &str, verdict: Verdict, took: Duration) -> Result<()> {
        self.change(|table| {
            let row = table.rows.entry(test.to_owned()).or_default();
            let failures = row.failures + u32::from(matches!(verdict, Verdict::Failed | Verdict::SetUpFailed));
            *row = Row { verdict, took, failures };
        })
    }

    fn change(&self, change: impl FnOnce(&mut ResultTable)) -> Result<()> {
        let mut table = self.table();
        change(&mut table);
        table.took = self.took_before + self.began.elapsed();
        let (partial, stored) = (self.folder.join("partial"), serde_json::to_string(&*table)?);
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

/// Returns the record of this code, which then is in `folder`. That of the code before is kept beside it, so one call
/// with a wrong variable does not lose the results of hours.
fn stored_for(code: Option<u64>, folder: &Path) -> Result<Option<ResultTable>> {
    let read = |folder: &Path| {
        let table: ResultTable = serde_json::from_slice(&fs::read(folder.join(STORED)).ok()?).ok()?;
        (code.is_some() && table.code == code).then_some(table)
    };
    if read(folder).is_none() {
        let previous = &*folder.with_extension("previous");
        let (from, to) = if read(previous).is_some() { (previous, folder) } else { (folder, previous) };
        if from.exists() {
            remove(to)?;
            fs::rename(from, to).with_context(|| format!("move {}", from.display()))?;
        }
    }
    Ok(read(folder))
}

fn remove(folder: &Path) -> Result<()> {
    if folder.exists() {
        fs::remove_dir_all(folder).with_context(|| format!("remove {}", folder.display()))?;
    }
    Ok(())
}

impl Display for ResultTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let with = |verdict| self.rows.values().filter(move |row| row.verdict == verdict);
        let [passed, failed] = [Verdict::Passed, Verdict::Failed].map(|verdict| with(verdict).count());
        let (commit, not_run) = (&self.commit, self.rows.len() - passed - failed);
        let [all, set_up] = [self.took, self.set_up].map(|time| time.as_secs_f64() / 60.0);
        write!(f, "commit {commit}: {passed} passed, {failed} failed, {not_run} not run; ")?;
        write!(f, "{all:.1} min, of which {set_up:.1} set up the cluster")?;
        if self.calls > 1 {
            let repeated = with(Verdict::Passed).filter(|row| row.failures > 0).count();
            write!(f, "; {} calls, {repeated} passed only after a failure", self.calls)?;
        }
        writeln!(f)?;
        self.rows.iter().try_for_each(|(test, Row { verdict, took, failures })| match verdict {
            Verdict::Passed if *failures > 0 => {
                writeln!(f, "passed  {:>4} s  {test} (only at attempt {})", took.as_secs(), failures + 1)
            }
            Verdict::Passed => writeln!(f, "passed  {:>4} s  {test}", took.as_secs()),
            Verdict::Failed => writeln!(f, "FAILED  {:>4} s  {test}", took.as_secs()),
            Verdict::NotRun => writeln!(f, "not run         {test}"),
            Verdict::SetUpFailed => writeln!(f, "not run         {test} (its set-up FAILED)"),
            Verdict::LacksCluster => writeln!(f, "not run         {test} (needs a cluster)"),
        })
    }
}

#[cfg(test)]
mod tests {
    use tempfile::TempDir;

    use super::*;

    const ALL: [&str; 3] = ["a::one", "a::three", "a::two"];

    /// Returns the record of a call, and the tests that it has to run.
    fn call<'a>(folder: &TempDir, code: u64, earlier: Earlier, tests: &[&'a str]) -> (RunRecord, Vec<&'a str>) {
        let record = RunRecord::begin("compat", Some(code), earlier, &Cache::at(folder.path().into())).unwrap();
        record.expect(tests.iter().map(ToString::to_string)).unwrap();
        let due = record.select(tests.to_vec(), ToString::to_string).unwrap();
        (record, due)
    }

    fn read(folder: &TempDir, file: &str) -> String {
        fs::read_to_string(folder.path().join(file)).unwrap()
    }

    #[test]
    fn the_file_names_every_test_before_the_end_and_a_failed_set_up_fails_the_run() {
        let folder = tempfile::tempdir().unwrap();
        let (record, _) = call(&folder, 1, Earlier::Forget, &["a::one", "a::two"]);
        assert!(!record.end(), "nothing has run");
        record.add("a::one", true, Duration::from_secs(61)).unwrap();
        let text = read(&folder, "last-compat.txt");
        let (head, rows) = text.split_once('\n').unwrap();
        assert!(head.starts_with("commit ") && head.contains(": 1 passed, 0 failed, 1 not run;"), "{head}");
        assert_eq!(rows, "passed    61 s  a::one\nnot run         a::two\n");
        assert!(record.end());
        record.lacks_set_up("a::two").unwrap();
        assert!(!record.end());
    }

    #[test]
    fn calls_add_up_and_a_second_attempt_is_named_and_keeps_the_log_of_the_first() {
        let folder = tempfile::tempdir().unwrap();
        let (first, _) = call(&folder, 1, Earlier::Forget, &ALL);
        first.add("a::one", true, Duration::ZERO).unwrap();
        first.add("a::two", false, Duration::ZERO).unwrap();
        fs::write(first.folder_of("a::two").unwrap().join("test.log"), "because").unwrap();
        assert_eq!(call(&folder, 1, Earlier::Resume, &ALL).1, ["a::three", "a::two"]);
        let (shard, _) = call(&folder, 1, Earlier::Keep, &["a::three"]);
        shard.add("a::three", true, Duration::ZERO).unwrap();
        assert!(shard.end(), "the failed test is not one of this call");
        let (last, due) = call(&folder, 1, Earlier::Resume, &ALL);
        assert_eq!(due, ["a::two"]);
        last.add("a::two", true, Duration::ZERO).unwrap();
        let text = read(&folder, "last-compat.txt");
        for part in ["3 passed, 0 failed, 0 not run", "4 calls, 1 passed only after", "a::two (only at attempt 2)"] {
            assert!(text.contains(part), "{text}");
        }
        assert_eq!(read(&folder, "last-compat/a/two.failure-1/test.log"), "because");
    }

    #[test]
    fn a_call_with_other_settings_loses_no_result() {
        let folder = tempfile::tempdir().unwrap();
        call(&folder, 1, Earlier::Forget, &ALL).0.add("a::one", true, Duration::ZERO).unwrap();
        assert_eq!(call(&folder, 2, Earlier::Resume, &ALL).1, ALL);
        assert_eq!(call(&folder, 1, Earlier::Resume, &ALL).1, ["a::three", "a::two"]);
    }

    #[test]
    fn a_passed_test_runs_again_on_other_code_and_without_resume() {
        for (code, earlier) in [(2, Earlier::Resume), (1, Earlier::Keep), (1, Earlier::Forget)] {
            let folder = tempfile::tempdir().unwrap();
            call(&folder, 1, Earlier::Forget, &ALL).0.add("a::one", true, Duration::ZERO).unwrap();
            assert_eq!(call(&folder, code, earlier, &ALL).1, ALL);
            assert_eq!(read(&folder, "last-compat.txt").contains(": 1 passed"), earlier == Earlier::Keep);
        }
    }
}
