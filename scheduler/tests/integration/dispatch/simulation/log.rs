//! The committed log, as Raft keeps it: a snapshot, and the entries after it.

use raft::Durable as _;
use scheduler::codec::{self, ProposalId};
use scheduler::core::{Record, Rows};
use scheduler::replicated_state::ReplicatedState;

/// Entries after which a snapshot replaces them. Replicas that were away for longer get the snapshot.
const SNAPSHOT_AFTER: usize = 50;

pub struct Log {
    snapshot: Vec<u8>,
    /// Number of entries that the snapshot replaced.
    replaced: usize,
    entries: Vec<Vec<u8>>,
    /// Whether replicas read the snapshot.
    is_restored: bool,
}

impl Log {
    pub fn new(is_restored: bool) -> Self {
        // Upstream's scheduler left no jobs.
        Self { snapshot: Vec::new(), replaced: 0, entries: vec![codec::takeover_end(0)], is_restored }
    }

    pub fn append(&mut self, record: &Record) {
        let proposal = ProposalId { term: 1, number: 1 };
        self.entries.push([codec::begin_entry(proposal), codec::write_record(record)].concat());
    }

    /// Brings a state up to date that has this number of entries. Returns the number that it has then.
    pub fn replay(&self, state: &mut ReplicatedState, applied: usize) -> usize {
        if applied < self.replaced && self.is_restored {
            *state = ReplicatedState::from_snapshot(Rows::default(), &self.snapshot).expect("a snapshot");
        }
        for entry in self.entries.iter().skip(applied.saturating_sub(self.replaced)) {
            state.apply(entry).expect("an entry");
        }
        self.replaced + self.entries.len()
    }

    /// Replaces the entries by a snapshot of this state, which has all of them, if there are many.
    pub fn shorten(&mut self, state: &ReplicatedState) {
        if self.entries.len() >= SNAPSHOT_AFTER {
            self.snapshot = state.save()().expect("it is in memory");
            self.replaced += self.entries.len();
            self.entries.clear();
        }
    }
}
