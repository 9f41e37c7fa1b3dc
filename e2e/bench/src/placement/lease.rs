//! Measures what the lease costs one replica that carries all sidecars: its renewals, and the tables that it sends twice.

use std::time::Duration;

use anyhow::Result;

use super::joins::{Joining, SETTLE};
use super::server::{command_with_mtls, lead, with_mtls};
use super::sidecar::Arrivals;
use crate::load::{NAMESPACE, load_runtime};
use crate::report::{Report, Unit, grouped};
use crate::sentry;
use crate::server::Server;
use crate::sides::{Programs, Side};

/// Long enough for several renewals of each sidecar.
const QUIET: Duration = Duration::from_secs(12);

#[derive(Debug, Clone, Copy)]
struct Cost {
    /// Seconds of CPU time in each second without a change.
    idle: f64,
    /// Seconds until all are unlocked after a change.
    change: f64,
    lost: usize,
}

pub fn measure(count: usize, programs: &Programs, report: &mut Report) -> Result<()> {
    let sentry = sentry::standalone(programs, Side::Ours)?;
    for (leases, word) in [(false, "without"), (true, "with")] {
        let title = format!("CPU time per second for {} idle sidecars {word} the lease", grouped(count));
        let runs = report.measure(&title, &[Side::Ours], 1, |side| {
            cost(&lead(command_with_mtls(programs, side, &sentry)?.flag(format!("--actor-lease={leases}")))?, count)
        });
        report.add(title, Unit::Seconds, runs.medians(|cost| cost.idle));
        report.add(
            "one of them changes its actor types, until all are unlocked",
            Unit::Seconds,
            runs.medians(|cost| cost.change),
        );
        report.expect_no(&format!("lost streams {word} the lease"), &runs, |cost| cost.lost);
    }
    Ok(())
}

fn cost(server: &Server, count: usize) -> Result<Cost> {
    load_runtime()?.block_on(async {
        let mut joining = Joining::start(count, with_mtls(server, NAMESPACE, Arrivals::AllAtOnce)?);
        joining.settled(SETTLE).await?;
        let change = joining.changes().await?;
        let before = server.usage()?.cpu;
        tokio::time::sleep(QUIET).await;
        let idle = server.usage()?.cpu.saturating_sub(before).div_duration_f64(QUIET);
        Ok(Cost { idle, change, lost: joining.lost() })
    })
}
