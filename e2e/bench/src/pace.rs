//! Starts calls at a fixed rate, even if earlier ones have not ended.

use std::pin::pin;
use std::time::Duration;

use anyhow::{Context, Result};
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval, sleep};

use crate::quantiles::quantile;

/// A call that has ended.
#[derive(Debug, Clone)]
pub struct FinishedCall<T> {
    /// Time from the planned start of the call to its end.
    pub took: Duration,
    /// Time from the planned start to the real one, which the server hardly affects.
    pub late: Duration,
    pub outcome: T,
}

/// Times in seconds, and the number of failed calls.
#[derive(Debug, Clone, Copy, Default)]
pub struct Latency {
    pub p50: f64,
    pub p99: f64,
    pub failed: usize,
}

impl Latency {
    pub fn of(calls: &[FinishedCall<Result<()>>]) -> Self {
        let mut took: Vec<_> = calls.iter().map(|call| call.took).collect();
        let mut seconds = |share| quantile(&mut took, share).as_secs_f64();
        let failed = calls.iter().filter(|call| call.outcome.is_err()).count();
        Self { p50: seconds(0.5), p99: seconds(0.99), failed }
    }
}

/// Starts `rate` calls per second for `time`, and then waits for the last one.
pub async fn calls_for<F>(time: Duration, rate: u32, call: impl Fn() -> F) -> Result<Vec<FinishedCall<Result<()>>>>
where
    F: Future<Output = Result<()>> + Send + 'static,
{
    Ok(at_rate(rate, sleep(time), call).await?.1)
}

/// Starts `rate` calls per second while `meanwhile` runs, and then waits for the last one.
pub async fn at_rate<M, T, F>(
    rate: u32,
    meanwhile: impl Future<Output = M>,
    call: impl Fn() -> F,
) -> Result<(M, Vec<FinishedCall<T>>)>
where
    T: Send + 'static,
    F: Future<Output = T> + Send + 'static,
{
    let mut ticks = interval(Duration::from_secs(1) / rate);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Burst);
    let mut meanwhile = pin!(meanwhile);
    let mut calls = JoinSet::new();
    let mut done = Vec::new();
    let ended = loop {
        tokio::select! {
            ended = &mut meanwhile => break ended,
            due = ticks.tick() => {
                let call = call();
                calls.spawn(async move {
                    let late = due.elapsed();
                    let outcome = call.await;
                    FinishedCall { took: due.elapsed(), late, outcome }
                });
            }
            Some(call) = calls.join_next() => done.push(call.context("a call panicked")?),
        }
    };
    while let Some(call) = calls.join_next().await {
        done.push(call.context("a call panicked")?);
    }
    Ok((ended, done))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn slow_calls_delay_no_others_and_are_completed() {
        let slow = || sleep(Duration::from_secs(3));
        let ((), done) = at_rate(10, sleep(Duration::from_millis(950)), slow).await.unwrap();
        assert_eq!(done.len(), 10);
        assert!(done.iter().all(|call| call.took.as_secs() == 3 && call.late.as_millis() < 100), "{done:?}");
    }
}
