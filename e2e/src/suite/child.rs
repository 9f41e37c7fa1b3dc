//! Runs a test as a process, so that it has its own log, and one that hangs or panics ends no other.

use std::fs::{self, File};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use bench::quiet::Ticks;
use cluster::process::{Identity, find};
use cluster::wait_until;
use programs::progress::{say, step};

use super::needs::Lane;
use super::record::{LOG, RunRecord, end_of};

/// Three times as long as the longest test.
const HANGS: Duration = Duration::from_mins(30);
/// A test in spare time may get no processor until all tests without bounds have ended.
const HANGS_IN_SPARE_TIME: Duration = Duration::from_hours(3);
/// Lines at the end of a failed test's log that are printed.
const SHOWN: usize = 60;
/// Marks the processes that a test starts, which inherit it.
const OWNER_VARIABLE: &str = "DAPRCP_STARTED_BY";

/// Records and returns whether the test passed.
pub fn run(name: &str, lane: Lane, command: &mut Command, record: &RunRecord) -> Result<bool> {
    let (path, began) = (record.folder_of(name)?.join(LOG), Instant::now());
    let log = File::create(&path).with_context(|| format!("create {}", path.display()))?;
    command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
    let ticks = Ticks::now()?;
    let limit = if lane == Lane::SpareTime { HANGS_IN_SPARE_TIME } else { HANGS };
    let has_passed = step(&format!("running {name}"), || succeeds_within(limit, command))?;
    record.add(name, has_passed, began.elapsed())?;
    if has_passed {
        say(format!("passed in {} s: {name}", began.elapsed().as_secs()));
    } else {
        say(format!("FAILED: {name}; {} ends with:\n    {}", path.display(), end_of(&path, SHOWN)));
        say(Ticks::now()?.describe_since(ticks));
    }
    Ok(has_passed)
}

fn succeeds_within(limit: Duration, command: &mut Command) -> Result<bool> {
    // A process group would also find its children, but Ctrl-C would not reach it.
    let owner = rand::random::<u64>().to_string();
    let mut child = command.env(OWNER_VARIABLE, &owner).spawn().context("start a test")?;
    if !wait_until(limit, || !matches!(child.try_wait(), Ok(None))) {
        say(format!("ending a test that has run for {limit:?}"));
        let mark = format!("{OWNER_VARIABLE}={owner}\0");
        let is_its = |pid| fs::read_to_string(format!("/proc/{pid}/environ")).is_ok_and(|all| all.contains(&mark));
        child.kill()?;
        find(is_its).iter().try_for_each(Identity::kill)?;
    }
    Ok(child.wait()?.success())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_test_that_hangs_fails() {
        assert!(succeeds_within(HANGS, &mut Command::new("true")).unwrap());
        assert!(!succeeds_within(HANGS, &mut Command::new("false")).unwrap());
        assert!(!succeeds_within(Duration::ZERO, Command::new("sleep").arg("60")).unwrap());
    }
}
