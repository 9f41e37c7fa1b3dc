//! A small run of `e2e bench storm`; see docs/performance.md.

use std::process::Command;

use anyhow::{Result, ensure};
use programs::ours;

e2e::tests! {
    PROCESSES.timed().about(&[Scheduler]) => [sidecars_return_to_throttled_schedulers_without_a_failover],
}

/// The sidecars give up sooner than daprd, so that a few hundred overload the schedulers as thousands would.
const STORM: [&str; 3] = ["--sidecars=300", "--share=30", "--limits=1"];

fn sidecars_return_to_throttled_schedulers_without_a_failover() -> Result<()> {
    let mut storm = Command::new(env!("CARGO_BIN_EXE_e2e"));
    storm.args(["bench", "storm", "--repeat=1"]).args(STORM).arg("--binaries").arg(ours::programs()?);
    ensure!(storm.status()?.success(), "the storm has failed");
    Ok(())
}
