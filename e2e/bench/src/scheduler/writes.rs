//! Stores new reminders at a fixed rate. Each write begins on time, also while others wait.

use std::cell::Cell;
use std::time::Duration;

use anyhow::Result;
use identity::client::channel;
use proto::scheduler::v1::scheduler_client::SchedulerClient;
use tokio::time::{sleep, timeout};
use tonic::transport::Channel;

use super::reminder::Reminder;
use super::replicas::Replicas;
use super::setup::Setup;
use super::sidecar::CALL;
use crate::pace::at_rate;
use crate::quantiles::{median, quantile};

/// Writes per second.
pub const RATE: u32 = 500;
const WARM_UP: Duration = Duration::from_secs(1);

pub struct Writes {
    /// Number of the last reminder.
    pub last: Cell<usize>,
    pub failed: Cell<usize>,
    pub slowest: Cell<Duration>,
}

impl Writes {
    /// The first write stores the reminder after `last`.
    pub fn after(last: usize) -> Self {
        Self { last: Cell::new(last), failed: Cell::default(), slowest: Cell::default() }
    }

    /// Returns the median of the runs' 99th percentiles in seconds.
    pub async fn steady(&self, setup: &Setup<'_>, replicas: &Replicas) -> Result<f64> {
        let (_, addresses) = replicas.follower_and_others().await?;
        self.during(&addresses, sleep(WARM_UP)).await?;
        let mut runs = Vec::new();
        for _ in 0..setup.repeat {
            runs.push(self.during(&addresses, sleep(Duration::from_secs(setup.options.steady_time))).await?.1);
        }
        Ok(median(runs))
    }

    /// Writes until `meanwhile` ends. Returns its result, and the 99th percentile in seconds.
    pub async fn during<T>(&self, addresses: &[String], meanwhile: impl Future<Output = T>) -> Result<(T, f64)> {
        let clients = clients(addresses)?;
        let write = || {
            let number = self.last.get() + 1;
            self.last.set(number);
            let (mut client, request) = (clients[number % clients.len()].clone(), Reminder(number).request());
            async move { matches!(timeout(CALL, client.schedule_job(request)).await, Ok(Ok(_))) }
        };
        let (ended, calls) = at_rate(RATE, meanwhile, write).await?;
        self.failed.set(self.failed.get() + calls.iter().filter(|call| !call.outcome).count());
        // The timer of the load starts a call up to a millisecond late, which would hide a part of the difference.
        let mut took: Vec<_> = calls.iter().map(|call| call.took.saturating_sub(call.late)).collect();
        self.slowest.set(took.iter().copied().fold(self.slowest.get(), Duration::max));
        Ok((ended, quantile(&mut took, 0.99).as_secs_f64()))
    }
}

pub fn clients(addresses: &[String]) -> Result<Vec<SchedulerClient<Channel>>> {
    addresses.iter().map(|address| Ok(SchedulerClient::new(channel(address, None)?))).collect()
}
