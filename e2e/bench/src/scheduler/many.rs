//! Measures replicas of this repository with more reminders than fit into their memory.
//!
//! A sidecar hosts the actor type all the time, and answers the reminders that become due. The steps:
//!
//! 1. Writes to the empty store. They begin at a fixed rate, also while others wait, and go to the leader and to one
//!    follower in turn. Each stores a new reminder, and is timed from its real start.
//! 2. The reminders are imported, as `dapr scheduler import` does.
//! 3. The same writes again.
//! 4. The other follower is killed, loses its files, and starts again. The same writes continue until it is ready.
//! 5. All replicas are killed and started again. Then a sample of the reminders must still be there.
//!
//! The peak of memory is the largest `VmHWM` of any of these processes. Only the steps 1 and 3 are repeated.

use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context, Result};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use identity::client::channel;
use programs::progress::say;
use prost::Message as _;
use proto::etcd::kv_client::KvClient;
use proto::etcd::request_op::Request as Operation;
use proto::etcd::{PutRequest, RangeRequest, RequestOp, TxnRequest};
use proto::scheduler::v1::StoredJob;

use super::reminder::Reminder;
use super::replicas::Replicas;
use super::setup::{SCHEDULING, Setup};
use super::sidecar::Sidecar;
use super::stored::{Restart, restart};
use super::writes::{Writes, clients};
use crate::quantiles::count_of;
use crate::sides::Side;

/// Time limit in seconds for a follower to catch up.
pub const CATCH_UP: u64 = 600;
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

/// What was not measured is `None`. Times are in seconds, memory is in bytes.
#[derive(Debug, Clone, Copy, Default)]
pub struct Many {
    /// Imported reminders per second.
    pub import_rate: Option<f64>,
    /// The 99th percentile of writes: to the empty store, to the full one, and while a follower catches up.
    pub empty: Option<f64>,
    pub full: Option<f64>,
    pub catching_up: Option<f64>,
    /// Number of these writes that failed.
    pub failed: usize,
    /// Time from the start of the follower without files until it is ready.
    pub catch_up: Option<f64>,
    /// Largest `VmRSS` after the writes to the full store.
    pub rss: Option<f64>,
    pub peak: Option<f64>,
    pub restart: Option<Restart>,
}

pub async fn measure(setup: &Setup<'_>, results: &mut Many) -> Result<()> {
    let count = setup.options.many;
    let progress = |what: &str| say(format!("{}: {what}", Side::Ours.name()));
    progress("writing to an empty store");
    let mut replicas = Replicas::start(&setup.programs, Side::Ours).await?;
    let empty = replicas.largest_usage()?;
    let sidecar = Sidecar::host(replicas.addresses()).await?;
    let writes = Writes::after(count);
    results.empty = Some(writes.steady(setup, &replicas).await?);

    progress(&format!("importing {count} reminders"));
    let started = Instant::now();
    sidecar.store([Reminder(1).request()], SCHEDULING).await?;
    import(&replicas.cli_address(), count).await?;
    results.import_rate = Some(count_of(count as u64) / started.elapsed().as_secs_f64());

    progress("writing to the full store");
    results.full = Some(writes.steady(setup, &replicas).await?);
    results.rss = Some(replicas.largest_usage()?.rss);
    results.note_peak(&replicas)?;

    progress("a follower loses its disk");
    let (follower, others) = replicas.follower_and_others().await?;
    replicas.restart_without_files(follower)?;
    let ready = replicas.time_until_ready(Instant::now(), Duration::from_secs(CATCH_UP));
    let (catch_up, p99) = writes.during(&others, ready).await?;
    (results.catch_up, results.catching_up) = (Some(catch_up), Some(p99));
    results.failed = writes.failed.get();
    results.note_peak(&replicas)?;

    progress("killing all replicas");
    let restarted = restart(&mut replicas, empty, writes.last.get()).await?;
    look_up_sample(&replicas.addresses(), count).await?;
    results.restart = Some(restarted);
    results.note_peak(&replicas)?;
    Ok(())
}

impl Many {
    fn note_peak(&mut self, replicas: &Replicas) -> Result<()> {
        self.peak = Some(replicas.peak()?.max(self.peak.unwrap_or_default()));
        Ok(())
    }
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
    for (reminder, mut client) in distant.zip(clients(addresses)?.into_iter().cycle()) {
        let found = client.get_job(reminder.lookup()).await.map(|answer| answer.into_inner().job);
        found
            .map_err(anyhow::Error::from)
            .and_then(|job| job.context("the answer has no job"))
            .with_context(|| format!("look up the reminder {} after the restart", reminder.0))?;
    }
    Ok(())
}
