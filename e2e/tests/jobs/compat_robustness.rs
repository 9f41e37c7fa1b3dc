//! A short run of `make robustness`; see docs/robustness.md.

use std::process::Command;

use anyhow::{Result, ensure};
use programs::cache::Cache;
use programs::{ours, robustness};

e2e::tests! {
    PROCESSES.with(&[Robustness]).timed().about(&[Placement, Scheduler]) => [
        the_scheduler_and_placement_recover_from_overlapping_faults,
    ],
}

/// Each story and size with the scheduler, and three seeds with placement. Release e7fe1923 fails most of them.
const SEEDS: &str = "1,8,13,16,17,21,26,30,39,44,48,275,302,105128025";

fn the_scheduler_and_placement_recover_from_overlapping_faults() -> Result<()> {
    let cache = Cache::of_user()?;
    let mut checker = Command::new(robustness::build(&cache)?);
    checker.args(["-seeds", SEEDS, "-programs"]).arg(ours::programs()?);
    checker.arg("-logs").arg(cache.root().join("last-robustness"));
    ensure!(checker.status()?.success(), "a seed has failed");
    Ok(())
}
