//! Measures replicas of this repository with more reminders than fit into their memory.
//!
//! They are imported as `dapr scheduler import` does, while a sidecar answers those that become due. Then all replicas
//! are killed and started again, and a sample of the reminders must still be there.

use std::time::{Duration, SystemTime};

use anyhow::{Context, Result};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use identity::client::channel;
use programs::progress::say;
use prost::Message as _;
use proto::etcd::kv_client::KvClient;
use proto::etcd::request_op::Request as Operation;
use proto::etcd::{PutRequest, RangeRequest, RequestOp, TxnRequest};
use proto::scheduler::v1::StoredJob;
use proto::scheduler::v1::scheduler_client::SchedulerClient;

use super::reminder::Reminder;
use super::replicas::Replicas;
use super::setup::{SCHEDULING, Setup};
use super::sidecar::Sidecar;
use super::stored::restart;
use crate::sides::Side;

/// Reminders in one request of an import, as in `dapr scheduler import`.
const AT_ONCE: usize = 128;
/// Concurrent requests of an import.
const IMPORTS: usize = 8;
/// Reminders between two messages about the import.
const PROGRESS: usize = 1_000_000;
/// Number of reminders that are looked up at the end.
const SAMPLE: usize = 1000;
/// Reminders with a longer delay are not due during the benchmark.
const DISTANT: Duration = Duration::from_hours(24);

#[derive(Debug, Clone, Copy)]
pub struct Many {
    /// The largest `VmHWM` of any replica, in bytes.
    pub peak: f64,
    /// Bytes on disk for each reminder.
    pub disk: f64,
}

pub async fn measure(setup: &Setup<'_>) -> Result<Many> {
    let count = setup.options.many;
    let mut replicas = Replicas::start(&setup.programs, Side::Ours).await?;
    let empty = replicas.largest_usage()?;
    let sidecar = Sidecar::host(&replicas).await?;
    sidecar.store([Reminder(1).request()], SCHEDULING).await?;
    import(&replicas.cli_address(), count).await?;
    let peak = replicas.peak()?;
    let restarted = restart(&mut replicas, empty, count).await?;
    look_up_sample(&replicas.addresses(), count).await?;
    Ok(Many { peak: replicas.peak()?.max(peak), disk: restarted.disk })
}

/// Imports the reminders `2..=count`, with the record of the reminder 1 as their pattern.
async fn import(address: &str, count: usize) -> Result<()> {
    let client = KvClient::new(channel(address, None)?);
    let first = RangeRequest { key: Reminder(1).key(), ..RangeRequest::default() };
    let found = client.clone().range(first).await?.into_inner().kvs.pop();
    let pattern = StoredJob::decode(&*found.context("the first reminder is missing")?.value)?;
    let created = SystemTime::now();
    let put = |number: usize| {
        if number.is_multiple_of(PROGRESS) {
            say(format!("{}: importing reminder {number}", Side::Ours.name()));
        }
        let reminder = Reminder(number);
        let put = PutRequest { key: reminder.key(), value: reminder.record(pattern.clone(), created)?, lease: 0 };
        Ok(RequestOp { request: Some(Operation::RequestPut(put)) })
    };
    let imports = stream::iter((2..=count).step_by(AT_ONCE)).map(|first| {
        let success: Result<_> = (first..=count).take(AT_ONCE).map(put).collect();
        let mut client = client.clone();
        async move { client.txn(TxnRequest { success: success?, ..TxnRequest::default() }).await.context("import") }
    });
    imports.buffer_unordered(IMPORTS).try_for_each(|_| async { Ok(()) }).await
}

/// Fails if a reminder of a sample is missing.
async fn look_up_sample(addresses: &[String], count: usize) -> Result<()> {
    let sample = (1..=count).rev().step_by(count.div_ceil(SAMPLE)).map(Reminder);
    let distant = sample.filter(|reminder| reminder.delay() > DISTANT);
    for (reminder, address) in distant.zip(addresses.iter().cycle()) {
        let mut client = SchedulerClient::new(channel(address, None)?);
        let found = client.get_job(reminder.lookup()).await.map(|answer| answer.into_inner().job);
        found
            .map_err(anyhow::Error::from)
            .and_then(|job| job.context("the answer has no job"))
            .with_context(|| format!("look up the reminder {} after the restart", reminder.0))?;
    }
    Ok(())
}
