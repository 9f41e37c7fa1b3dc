//! Writes records to the log. All waiting records go into one entry, so that they need only one write to the disk.
//! Namespaces take turns.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::BoxFuture;
use raft::{Durable as _, NotReplicated};
use tokio::time::Instant;

use super::input::{MAX_WRITE, Write};
use crate::core::{Audience, FairQueue, PART, Sizes};
use crate::grpc::status::Refusal;
use crate::replica::Replica;
use crate::storage::codec::{self, ProposalId};
use crate::storage::limits::Limits;
use crate::storage::replicated_state::ApplyResult;

/// Bytes of records that may wait for each namespace. Further requests are refused.
const MAX_WAITING: u64 = 256 << 20;
/// No more records are added to an entry of this size, because all others wait for it.
const ENTRY_SIZE: usize = PART;
/// How long results that end their jobs wait for another record, and how many do. The next step of a workflow would
/// otherwise wait for the entry with the result of the last one.
const LINGER: Duration = Duration::from_millis(10);
const MAX_LINGERING: usize = 256;
/// While so many deliveries are under way, more records are about to come. Entries are then at least so far apart,
/// unless they are full, because each costs every replica more than a job does.
const BUSY: usize = 4;
const INTERVAL: Duration = Duration::from_millis(5);

pub type Proposed = (ProposalId, Result<(), NotReplicated>);

/// The records of one leadership that are not applied yet.
pub struct Writer {
    replica: Replica,
    limits: Limits,
    waiting: FairQueue<Write>,
    /// When the waiting records are proposed; `None` if there are none.
    due: Option<Instant>,
    /// The only entry that is being replicated.
    under_way: Option<(ProposalId, Vec<Write>)>,
    proposal: Option<BoxFuture<'static, Proposed>>,
    last_number: u64,
    last_proposed: Instant,
    /// See [`BUSY`].
    is_busy: bool,
    /// The last proposal failed, so the next one waits for [`Self::resume`].
    is_paused: bool,
    /// Audiences that have used most of their quota.
    almost_full: BTreeSet<Audience>,
}

impl Writer {
    pub fn new(replica: Replica, limits: Limits) -> Self {
        Self {
            replica,
            limits,
            waiting: FairQueue::default(),
            due: None,
            under_way: None,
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

    /// Takes the records for the next entry. Jobs without room are refused here, because no other entry is being
    /// replicated and the size of all jobs is known.
    fn gather(&mut self) -> Vec<Write> {
        let (mut writes, mut size, mut new_jobs) = (Vec::new(), 0, Sizes::default());
        self.replica.machine.with(|state| {
            let (jobs, quotas) = (state.jobs(), self.limits.quotas(state.format()));
            while self.waiting.first().is_some_and(|next| size < ENTRY_SIZE && size + next.records.len() <= MAX_WRITE)
                && let Some(next) = self.waiting.pop()
            {
                let specs = || next.jobs.iter().map(|job| &**job);
                let room = if specs().all(|spec| jobs.has_parts(spec)) {
                    jobs.make_room(specs(), &mut new_jobs, &quotas).map_err(Refusal::from)
                } else {
                    // Another leader in between has discarded the parts.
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
            for audience in new_jobs.audiences().filter(|_| quotas.limits_each()) {
                if quotas.is_almost_used(jobs.size_of(audience)) && self.almost_full.insert(audience.clone()) {
                    tracing::warn!(jobs = audience.prefix(), "an app or actor type has used 80 % of its quota");
                }
            }
        });
        self.due = self.due.filter(|_| !self.waiting.is_empty());
        writes
    }

    /// How long to wait before [`Self::propose`]; `None` if the next entry waits for something else.
    pub fn pause(&self) -> Option<Duration> {
        let due = self.due.filter(|_| self.under_way.is_none() && !self.is_paused)?;
        Some(due.saturating_duration_since(Instant::now()))
    }

    /// Proposes the next entry if it is due. `deliveries`: how many are under way.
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
        self.under_way = Some((proposal, writes));
        let node = self.replica.node.clone();
        // The one before has been applied.
        self.proposal = Some(Box::pin(async move { (proposal, node.propose(entry.into()).await) }));
    }

    /// Carries the last proposal out, and returns when it has ended.
    pub async fn proposed(&mut self) -> Proposed {
        let Some(proposal) = &mut self.proposal else { return std::future::pending().await };
        let proposed = proposal.await;
        self.proposal = None;
        proposed
    }

    /// An entry was applied: returns the results to the callers.
    pub fn applied(&mut self, proposal: ProposalId, results: Vec<ApplyResult>) {
        let Some((_, writes)) = self.under_way.take_if(|(own, _)| *own == proposal) else { return };
        let mut results = results.into_iter();
        for write in writes {
            let results = results.by_ref().take(write.count).collect();
            if let Some(reply) = write.reply {
                // The caller may have given up.
                drop(reply.send(Ok(results)));
            }
        }
    }

    /// An entry was not committed, or this is unknown. Records of the leader itself are repeated.
    pub fn failed(&mut self, proposal: ProposalId, error: &NotReplicated) {
        let Some((_, writes)) = self.under_way.take_if(|(own, _)| *own == proposal) else { return };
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

    /// Requests that are not in the log yet.
    pub fn pending(&self) -> usize {
        self.waiting.len() + self.under_way.as_ref().map_or(0, |(_, writes)| writes.len())
    }

    /// Number of apps and actor types that have used most of their quota, among those that got a job from this replica.
    pub fn almost_full(&mut self) -> usize {
        self.replica.machine.with(|state| {
            let quotas = self.limits.quotas(state.format());
            self.almost_full.retain(|audience| quotas.is_almost_used(state.jobs().size_of(audience)));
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
        let under_way = self.under_way.take().into_iter().flat_map(|(_, writes)| writes);
        for reply in under_way.filter_map(|write| write.reply) {
            drop(reply.send(Err(Refusal::Unclear)));
        }
        for reply in self.waiting.drain().filter_map(|write| write.reply) {
            drop(reply.send(Err(Refusal::NotLeading)));
        }
    }
}
