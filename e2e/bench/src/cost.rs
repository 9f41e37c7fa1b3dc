//! What a call costs a server, measured in a closed loop: each call begins when a former one is answered.

use std::time::{Duration, Instant};

use anyhow::Result;
use futures::{StreamExt as _, TryStreamExt as _};

use crate::quantiles::{count_of, median};
use crate::report::Runs;
use crate::server::Server;
use crate::sides::{SIDES, Side};

/// Concurrent calls in the closed loop.
pub const CALLERS: usize = 16;
/// Both sides run in alternating turns, so that other work on the machine slows both.
const TURNS: usize = 20;

#[derive(Debug, Clone, Copy)]
pub struct Cost {
    /// CPU time of the service for one call, in seconds.
    pub cpu: f64,
    /// Calls per second.
    pub rate: f64,
}

impl Cost {
    /// `cpu` and `took`: CPU time and duration of all calls.
    pub fn new(calls: usize, cpu: Duration, took: Duration) -> Self {
        let calls = count_of(calls as u64);
        Self { cpu: cpu.as_secs_f64() / calls, rate: calls / took.as_secs_f64() }
    }

    pub fn median(costs: &[Self]) -> Self {
        let of = |pick: fn(&Self) -> f64| median(costs.iter().map(pick));
        Self { cpu: of(|cost| cost.cpu), rate: of(|cost| cost.rate) }
    }
}

/// Makes the calls `0..total`, and returns the elapsed time.
pub async fn closed_loop<F: Future<Output = Result<()>>>(total: usize, call: impl Fn(usize) -> F) -> Result<Duration> {
    let started = Instant::now();
    futures::stream::iter(0..total).map(call).buffer_unordered(CALLERS).try_collect::<()>().await?;
    Ok(started.elapsed())
}

/// Makes `total` calls to each server, `repeat` times, after one turn as a warm-up.
pub async fn costs<F: Future<Output = Result<()>>>(
    servers: &[Server; 2],
    repeat: usize,
    total: usize,
    call: impl Fn(Side, usize) -> F,
) -> Result<Runs<Cost>> {
    let share = total.div_ceil(TURNS);
    let turn = async |side| closed_loop(share, |number| call(side, number)).await;
    for side in SIDES {
        turn(side).await?;
    }
    let mut runs = Runs([Vec::new(), Vec::new()]);
    for _ in 0..repeat {
        let before = [servers[0].usage()?.cpu, servers[1].usage()?.cpu];
        let mut took = [Duration::ZERO; 2];
        for side in SIDES.repeat(TURNS) {
            took[side.index()] += turn(side).await?;
        }
        for side in SIDES.map(Side::index) {
            let cpu = servers[side].usage()?.cpu.saturating_sub(before[side]);
            runs.0[side].push(Cost::new(share * TURNS, cpu, took[side]));
        }
    }
    Ok(runs)
}
