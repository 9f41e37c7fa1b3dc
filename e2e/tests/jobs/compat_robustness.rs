//! Short runs of `make robustness`; see docs/robustness.md.

use std::process::Command;

use anyhow::{Result, ensure};
use programs::cache::Cache;
use programs::{ours, robustness};

e2e::tests! {
    PROCESSES.with(&[Robustness]).timed().about(&[Placement, Scheduler]) => [
        the_scheduler_and_placement_recover_from_overlapping_faults,
    ],
    PROCESSES.with(&[Robustness, ActorHosts]).timed().about(&[Placement, Scheduler]) => [
        an_actor_has_one_owner_while_hosts_change_during_long_calls,
    ],
}

/// Each story once, and further slow elections and restores, also of placement.
const SEEDS: &str = "0..15,27,55,72";

/// Long calls, reminders and deactivations with each release of the sidecar, in placement and in the scheduler, and
/// nodes that fail. In the last two, release d72941c6 runs actors twice.
const ACTOR_SEEDS: &str = "1,681964414,681964424,681964430,12,132";

fn the_scheduler_and_placement_recover_from_overlapping_faults() -> Result<()> {
    check(&Cache::of_user()?, &["-seeds", SEEDS, "-parallel", "6"])
}

fn an_actor_has_one_owner_while_hosts_change_during_long_calls() -> Result<()> {
    let (cache, sidecars) = (Cache::of_user()?, tempfile::tempdir()?);
    robustness::link_sidecars(&cache, sidecars.path())?;
    check(&cache, &["-seeds", ACTOR_SEEDS, "-parallel", "2", "-sidecars", &sidecars.path().to_string_lossy()])
}

fn check(cache: &Cache, arguments: &[&str]) -> Result<()> {
    let mut checker = Command::new(robustness::build(cache)?);
    checker.args(arguments).arg("-programs").arg(ours::programs()?);
    checker.arg("-logs").arg(cache.root().join("last-robustness"));
    ensure!(checker.status()?.success(), "a seed has failed");
    Ok(())
}
