//! Batches the leader's records into entries of the Raft log, and proposes one entry at a time.
//!
//! Records that wait meanwhile share the next entry, and so one write to the disk. They are queued fairly by namespace.
//! Quotas are checked when an entry is put together.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::BoxFuture;
use raft::NotReplicated;
use tokio::time::Instant;

use super::input::{MAX_WRITE, Write};
use crate::core::{Destination, FairQueue, PART, Sizes};
use crate::grpc::status::Refusal;
use crate::replica::Replica;
use crate::storage::codec::{self, ProposalId};
use crate::storage::limits::Limits;
use crate::storage::replicated_state::ApplyResult;

/// Maximum bytes of queued records per namespace. Further requests are refused.
const MAX_WAITING: u64 = 256 << 20;
/// Size in bytes at which an entry is closed, because all other writes have to wait while it is replicated.
const ENTRY_SIZE: usize = PART;
/// How long the result that finishes a job may wait to share an entry with other records. Otherwise the next step of a
/// workflow would have to wait for the entry with the result of the previous step.
const LINGER: Duration = Duration::from_millis(10);
/// Once this many writes are queued, the next entry is proposed without further delay.
const MAX_LINGERING: usize = 256;
/// The leader counts as busy from this many deliveries in flight, because more records are then about to come.
const BUSY: usize = 4;
/// Minimum time between two entries while the leader is busy, unless many or large writes are waiting. Batching pays
/// off because an entry costs every replica more than a job does.
const INTERVAL: Duration = Duration::from_millis(5);

pub type Proposed = (ProposalId, Result<(), NotReplicated>);

/// Holds the records of the current leadership from their submission until they are applied.
pub struct Writer {
    replica: Replica,
    limits: Limits,
    waiting: FairQueue<Write>,
    /// When the next entry should be proposed; `None` if no records are waiting.
    due: Option<Instant>,
    /// The entry that is being replicated, with its writes. There is at most one.
    in_flight: Option<(ProposalId, Vec<Write>)>,
    proposal: Option<BoxFuture<'static, Proposed>>,
    last_number: u64,
    last_proposed: Instant,
    /// Whether at least [`BUSY`] deliveries are in flight.
    is_busy: bool,
    /// The last proposal failed, so the next one waits for [`Self::resume`].
    is_paused: bool,
    /// The apps and actor types that have used more than 80 % of their quota.
    almost_full: BTreeSet<Destination>,
}

impl Writer {
    pub fn new(replica: Replica, limits: Limits) -> Self {
        Self {
            replica,
            limits,
            waiting: FairQueue::default(),
            due: None,
            in_flight: None,
            proposal: None,
            last_number: 0,
            last_proposed: Instant::now(),
            is_busy: false,
            is_paused: false,
            almost_full: BTreeSet::new(),
        }
    }

    pub fn push(&mut self, mut write: Write) {
        if self.waiting.backlog(&write.namespace) > MAX_WAITING
            && let Some(reply) = write.reply.take()
        {
            return drop(reply.send(Err(Refusal::Busy)));
        }
        let has_room = self.waiting.len() < MAX_LINGERING && write.records.len() < ENTRY_SIZE / 16;
        let due = match (has_room, write.may_wait, self.is_busy) {
            (true, true, _) => Instant::now() + LINGER,
            (true, false, true) => self.last_proposed + INTERVAL,
            _ => Instant::now(),
        };
        self.due = Some(self.due.map_or(due, |earlier| earlier.min(due)));
        let cost = write.records.len().try_into().unwrap_or(u64::MAX);
        self.waiting.push(&write.namespace.clone(), cost, write);
    }

    /// Takes the writes for the next entry from the queue, and refuses those that exceed a quota. The check is exact at
    /// this point, because no other entry is being replicated.
    fn gather(&mut self) -> Vec<Write> {
        let (mut writes, mut size, mut new_jobs) = (Vec::new(), 0, Sizes::default());
        self.replica.machine.with(|state| {
            let (jobs, quotas) = (state.jobs(), self.limits.quotas());
            while self.waiting.first().is_some_and(|next| size < ENTRY_SIZE && size + next.records.len() <= MAX_WRITE)
                && let Some(next) = self.waiting.pop()
            {
                let specs = || next.jobs.iter().map(|job| &**job);
                let room = if specs().all(|spec| jobs.has_parts(spec)) {
                    jobs.make_room(specs(), &mut new_jobs, &quotas).map_err(Refusal::from)
                } else {
                    // The parts of a large job are gone: another replica led in between, and discarded them.
                    Err(Refusal::NotLeading)
                };
                match (room, next.reply) {
                    (Err(refusal), Some(reply)) => drop(reply.send(Err(refusal))),
                    (_, reply) => {
                        size += next.records.len() + next.rewritten;
                        writes.push(Write { reply, ..next });
                    }
                }
            }
            for destination in new_jobs.destinations().filter(|_| quotas.limits_each()) {
                if quotas.is_almost_used(jobs.size_of(destination)) && self.almost_full.insert(destination.clone()) {
                    tracing::warn!(jobs = destination.prefix(), "an app or actor type has used 80 % of its quota");
                }
            }
        });
        self.due = self.due.filter(|_| !self.waiting.is_empty());
        writes
    }

    /// How long to wait before calling [`Self::propose`]. `None` if nothing is queued, an entry is being replicated, or
    /// the writer is paused after a failure.
    pub fn pause(&self) -> Option<Duration> {
        let due = self.due.filter(|_| self.in_flight.is_none() && !self.is_paused)?;
        Some(due.saturating_duration_since(Instant::now()))
    }

    /// Proposes the next entry if it is due. `deliveries` is the number of deliveries in flight.
    pub fn propose(&mut self, term: u64, deliveries: usize) {
        self.is_busy = deliveries >= BUSY;
        if self.pause() != Some(Duration::ZERO) {
            return;
        }
        let writes = self.gather();
        if writes.is_empty() {
            return;
        }
        self.last_number += 1;
        self.last_proposed = Instant::now();
        let proposal = ProposalId { term, number: self.last_number };
        let mut entry = codec::begin_entry(proposal);
        entry.reserve_exact(writes.iter().map(|write| write.records.len()).sum());
        for write in &writes {
            entry.extend_from_slice(&write.records);
        }
        self.in_flight = Some((proposal, writes));
        let node = self.replica.node.clone();
        // This may replace the future of the previous proposal, whose entry has already been applied.
        self.proposal = Some(Box::pin(async move { (proposal, node.propose(entry.into()).await) }));
    }

    /// Drives the current proposal, and returns its outcome. Never returns while there is none.
    pub async fn proposed(&mut self) -> Proposed {
        let Some(proposal) = &mut self.proposal else { return std::future::pending().await };
        let proposed = proposal.await;
        self.proposal = None;
        proposed
    }

    /// Handles an applied log entry. If it is the one that this writer has proposed, sends the results to the waiting
    /// callers.
    pub fn applied(&mut self, proposal: ProposalId, results: Vec<ApplyResult>) {
        let Some((_, writes)) = self.in_flight.take_if(|(own, _)| *own == proposal) else { return };
        let mut results = results.into_iter();
        for write in writes {
            let results = results.by_ref().take(write.count).collect();
            if let Some(reply) = write.reply {
                // The caller may have given up.
                drop(reply.send(Ok(results)));
            }
        }
    }

    /// Handles a proposal that was not committed, or whose fate is unknown. Callers get an error, and the leader's own
    /// records are queued again.
    pub fn failed(&mut self, proposal: ProposalId, error: &NotReplicated) {
        let Some((_, writes)) = self.in_flight.take_if(|(own, _)| *own == proposal) else { return };
        self.is_paused = true;
        let refusal = match error {
            NotReplicated::HandingOver | NotReplicated::TooLarge { .. } => Refusal::NotLeading,
            NotReplicated::Raft(_) => Refusal::Unclear,
        };
        for mut write in writes {
            match write.reply.take() {
                Some(reply) => drop(reply.send(Err(refusal.clone()))),
                None => self.push(write),
            }
        }
    }

    /// Number of writes that are queued or being replicated.
    pub fn pending(&self) -> usize {
        self.waiting.len() + self.in_flight.as_ref().map_or(0, |(_, writes)| writes.len())
    }

    /// Number of apps and actor types that have used more than 80 % of their quota. Only those for which this replica
    /// has stored a job as the leader are known.
    pub fn almost_full(&mut self) -> usize {
        self.replica.machine.with(|state| {
            let quotas = self.limits.quotas();
            self.almost_full.retain(|destination| quotas.is_almost_used(state.jobs().size_of(destination)));
        });
        self.almost_full.len()
    }

    /// Allows another proposal after a failure.
    pub fn resume(&mut self) {
        self.is_paused = false;
    }

    /// Refuses all waiting requests, because the leadership has ended.
    pub fn clear(&mut self) {
        (self.proposal, self.due, self.is_paused) = (None, None, false);
        let in_flight = self.in_flight.take().into_iter().flat_map(|(_, writes)| writes);
        for reply in in_flight.filter_map(|write| write.reply) {
            drop(reply.send(Err(Refusal::Unclear)));
        }
        for reply in self.waiting.drain().filter_map(|write| write.reply) {
            drop(reply.send(Err(Refusal::NotLeading)));
        }
    }
}
