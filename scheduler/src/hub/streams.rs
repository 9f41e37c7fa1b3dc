//! The job streams that sidecars have open to this replica: their outgoing queues, the tasks that read their results,
//! and their metrics.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use futures::StreamExt as _;
use proto::scheduler::v1::WatchJobsRequestResultStatus;
use proto::scheduler::v1::watch_jobs_request::WatchJobRequestType;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::Instant;

use super::input::{HubHandle, Input, Results};
use crate::core::{Job, Outcome, ReadState, StallDetector, StreamId};
use crate::grpc::status::Refusal;
use crate::hub::outbox::{Credit, Delivery, Outbox};
use crate::metrics::{Kind, Metrics};
use crate::replica::clock;

/// What the metrics need to know about a delivery in flight.
struct Started {
    at: Instant,
    kind: Kind,
}

struct Open {
    outbox: Outbox,
    reader: AbortHandle,
    in_flight: HashMap<u64, Started>,
    stalls: StallDetector,
}

/// A sidecar stops or starts reading its stream.
pub enum ReadChange {
    /// The sidecar does not read. The deliveries with these ids were removed from its queue.
    Stalled(StreamId, Vec<u64>),
    /// The sidecar reads again.
    Resumed(StreamId),
}

pub struct Streams {
    open: HashMap<StreamId, Open>,
    readers: JoinSet<()>,
    /// The streams that may still have queued deliveries. Only these are checked for stalls.
    behind: BTreeSet<StreamId>,
    credit: Credit,
    metrics: Metrics,
}

impl Streams {
    pub fn new(metrics: Metrics) -> Self {
        Self {
            open: HashMap::new(),
            readers: JoinSet::new(),
            behind: BTreeSet::new(),
            credit: Credit::default(),
            metrics,
        }
    }

    pub fn open(&mut self, stream: StreamId, outbox: Outbox, results: Results, hub: HubHandle) {
        let reader = self.readers.spawn(read(stream, results, hub, self.metrics.clone()));
        let stalls = StallDetector::new(outbox.state(), clock::read().uptime);
        self.open.insert(stream, Open { outbox, reader, in_flight: HashMap::new(), stalls });
        self.metrics.count_streams(self.open.len());
    }

    /// Waits until the task that reads a stream's results panics, and returns that stream.
    pub async fn panicked(&mut self) -> StreamId {
        loop {
            match self.readers.join_next_with_id().await {
                Some(Ok(_)) => {}
                Some(Err(error)) => {
                    let found = self.open.iter().find(|(_, open)| open.reader.id() == error.id());
                    if let Some((stream, _)) = found {
                        tracing::error!(%error, "task that reads a stream panicked");
                        return *stream;
                    }
                }
                None => std::future::pending().await,
            }
        }
    }

    pub fn close(&mut self, stream: StreamId) {
        let Some(open) = self.open.remove(&stream) else { return };
        open.reader.abort();
        self.behind.remove(&stream);
        self.count_undelivered(open.in_flight.into_values());
        self.metrics.count_streams(self.open.len());
    }

    /// Closes all streams, and returns them.
    pub fn end(&mut self) -> Vec<StreamId> {
        let ended: Vec<_> = self.open.keys().copied().collect();
        for stream in &ended {
            if let Some(open) = self.open.remove(stream) {
                open.reader.abort();
                open.outbox.end(Refusal::Closing);
                self.count_undelivered(open.in_flight.into_values());
            }
        }
        self.behind.clear();
        self.metrics.count_streams(0);
        ended
    }

    pub fn all(&self) -> Vec<StreamId> {
        self.open.keys().copied().collect()
    }

    pub fn is_idle(&self) -> bool {
        self.open.values().all(|open| open.in_flight.is_empty())
    }

    pub fn deliver(&mut self, stream: StreamId, id: u64, job: Arc<Job>) {
        let Some(open) = self.open.get_mut(&stream) else { return };
        open.in_flight.insert(id, Started { at: Instant::now(), kind: Kind::of(&job.spec.target) });
        open.outbox.push(Delivery { stream, id, job }, &self.credit);
        if self.behind.insert(stream) {
            open.stalls = StallDetector::new(open.outbox.state(), clock::read().uptime);
        }
    }

    pub fn answered(&mut self, stream: StreamId, id: u64, outcome: Outcome) {
        let started = self.open.get_mut(&stream).and_then(|open| open.in_flight.remove(&id));
        if let Some(Started { at, kind }) = started {
            self.metrics.answered(kind, outcome, at.elapsed());
        }
    }

    /// Stops expecting results for these deliveries, and counts them as undelivered.
    pub fn give_up(&mut self, stream: StreamId, ids: &[u64]) {
        let Some(open) = self.open.get_mut(&stream) else { return };
        let started: Vec<_> = ids.iter().filter_map(|id| open.in_flight.remove(id)).collect();
        self.count_undelivered(started.into_iter());
    }

    /// Finds sidecars that have stopped or started reading since the last call.
    pub fn check_reading(&mut self) -> Vec<ReadChange> {
        let (now, mut changes) = (clock::read().uptime, Vec::new());
        let mut undelivered = Vec::new();
        self.behind.retain(|stream| {
            let Some(open) = self.open.get_mut(stream) else { return false };
            match open.stalls.check(open.outbox.state(), now) {
                ReadState::Idle => return false,
                ReadState::Resumed => {
                    changes.push(ReadChange::Resumed(*stream));
                    return false;
                }
                ReadState::Busy => {}
                ReadState::Stalled => {
                    let unwritten = open.outbox.take_back();
                    if !unwritten.is_empty() {
                        self.metrics.sending_failed();
                    }
                    undelivered.extend(unwritten.iter().filter_map(|id| open.in_flight.remove(id)));
                    changes.push(ReadChange::Stalled(*stream, unwritten));
                }
            }
            true
        });
        self.count_undelivered(undelivered.into_iter());
        changes
    }

    fn count_undelivered(&self, started: impl Iterator<Item = Started>) {
        started.for_each(|Started { kind, .. }| self.metrics.undelivered(kind));
    }
}

/// Forwards the results on a stream to the hub. When the sidecar ends the stream or violates the protocol, reports the
/// stream as ended.
async fn read(stream: StreamId, mut results: Results, hub: HubHandle, metrics: Metrics) {
    while let Some(WatchJobRequestType::Result(result)) = next_message(stream, &mut results, &metrics).await {
        let is_success = result.status == i32::from(WatchJobsRequestResultStatus::Success);
        let outcome = if is_success { Outcome::Success } else { Outcome::Failed };
        hub.send(Input::StreamResult { stream, id: result.id, outcome }).await;
    }
    // The end goes through the same queue as the results, so that it cannot overtake them.
    hub.send(Input::StreamEnded { stream }).await;
}

async fn next_message(stream: StreamId, results: &mut Results, metrics: &Metrics) -> Option<WatchJobRequestType> {
    match results.next().await? {
        Ok(request) => request.watch_job_request_type,
        Err(error) => {
            tracing::debug!(%error, ?stream, "stream of a sidecar failed");
            metrics.receiving_failed();
            None
        }
    }
}
