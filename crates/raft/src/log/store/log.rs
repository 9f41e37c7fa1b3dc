//! Implements openraft's log storage traits for the store: log entries and the vote.
//!
//! `append` returns before the entries are on the disk. openraft requires writes to be ordered, so saving a vote and
//! truncating the log first wait for all pending appends.

use std::fmt::Debug;
use std::ops::{Bound, Range, RangeBounds};
use std::sync::atomic::Ordering;
use std::time::Duration;

use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::{LogState, OptionalSend, RaftLogReader};
use prost::Message;
use redb::Durability;
use tokio::time::Instant;

use super::entries::BATCH_BYTES;
use super::tail::size;
use super::wal::Flushed;
use super::{HANGS_AFTER, Io, PURGED, SLOW_SYNC, Store, VOTE};
use crate::transport::codec;
use crate::types::{Entry, LogId, StorageError, Types, Vote};

/// How long a member counts as voting while the write of its vote is in flight. No write takes that long, because a
/// node whose disk hangs stops after 30 s.
const UNTIL_STORED: Duration = Duration::from_hours(1);

impl Store {
    /// Whether this member is writing a vote to its disk. It stays true after the write for as long as the write took,
    /// up to `HANGS_AFTER`, which gives the next member in the election time to begin its own write.
    pub(crate) fn is_voting(&self) -> bool {
        self.shared.voting_until.lock().is_some_and(|until| Instant::now() < until)
    }

    /// Reads the entries in `range` from memory and the disk, stopping once they add up to at least `max` bytes.
    /// If they come from both, each part is limited by itself.
    async fn read(&self, range: Range<u64>, max: usize) -> Result<Vec<Entry>, StorageError> {
        let recent = self.shared.tail.lock().read(&range, max);
        let older = range.start..recent.first().map_or(range.end, |entry| entry.log_id.index);
        if older.is_empty() && !recent.is_empty() {
            return Ok(recent);
        }
        let end = older.end;
        let read = self.run(move |store| store.entries(older, max)).await;
        let mut entries = read.map_err(|e| self.failed(e))?;
        let reaches_recent = entries.last().is_none_or(|last| last.log_id.index + 1 == end);
        if reaches_recent && entries.iter().map(size).sum::<usize>() < max {
            entries.extend(recent);
        }
        Ok(entries)
    }

    /// Returns the term and the index of the last entry. The member of a cluster with the highest pair has all
    /// committed entries. Blocks.
    pub fn position(&self) -> Result<(u64, u64), StorageError> {
        // If the store is opened read-only, `log_state` ignores the write-ahead log, but `replay` reads it.
        let mut last = self.log_state().map_err(|error| self.failed(error))?.last_log_id;
        self.replay(last, |entries| {
            last = entries.last().map(|entry| entry.log_id);
            Ok(())
        })?;
        Ok(last.map_or((0, 0), |id| (id.leader_id.term.0, id.index)))
    }

    pub(super) fn log_state(&self) -> Io<LogState<Types>> {
        let purged = self.get(PURGED)?.map(codec::read_log_id);
        Ok(LogState { last_purged_log_id: purged, last_log_id: self.last()?.map(|entry| entry.log_id).or(purged) })
    }
}

fn half_open(range: &impl RangeBounds<u64>) -> Range<u64> {
    let start = match range.start_bound() {
        Bound::Included(start) => *start,
        Bound::Excluded(before) => before.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(last) => last.saturating_add(1),
        Bound::Excluded(end) => *end,
        Bound::Unbounded => u64::MAX,
    };
    start..end
}

impl RaftLogReader<Types> for Store {
    async fn try_get_log_entries<R: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: R,
    ) -> Result<Vec<Entry>, StorageError> {
        let range = half_open(&range);
        self.read(range, usize::MAX).await
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> Result<Vec<Entry>, StorageError> {
        self.read(start..end, BATCH_BYTES).await
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, StorageError> {
        Ok(self.run(|store| store.get(VOTE)).await.map_err(|e| self.failed(e))?.map(codec::read_vote))
    }
}

impl RaftLogStorage<Types> for Store {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<Types>, StorageError> {
        self.flush().await?;
        self.run(Self::log_state).await.map_err(|e| self.failed(e))
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), StorageError> {
        *self.shared.voting_until.lock() = Some(Instant::now() + UNTIL_STORED);
        self.flush().await?;
        let (vote, began) = (codec::vote(vote).encode_to_vec(), Instant::now());
        self.run(move |store| store.put(VOTE, &vote, Durability::Immediate)).await.map_err(|e| self.failed(e))?;
        let took = began.elapsed();
        self.shared.is_slow.store(took > SLOW_SYNC, Ordering::Relaxed);
        *self.shared.voting_until.lock() = Some(Instant::now() + took.min(HANGS_AFTER));
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), StorageError> {
        *self.shared.committed.lock() = committed;
        self.shared.history.lock().commit(committed);
        Ok(())
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, StorageError> {
        Ok(self.committed())
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> Result<(), StorageError>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries = entries.into_iter().collect();
        self.begin_append(entries, Flushed(Box::new(|synced| callback.io_completed(synced)))).await;
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> Result<(), StorageError> {
        self.flush().await?;
        self.shared.queue.lock().flushed = last;
        self.shared.history.lock().truncate(last);
        self.run(move |store| store.drop_since(last.map_or(0, |id| id.index + 1))).await.map_err(|e| self.failed(e))
    }

    async fn purge(&mut self, log_id: LogId) -> Result<(), StorageError> {
        self.begin_purge(log_id).await;
        // If the state machine is on disk, do not wait for the purge. It happens every few seconds under load, and the
        // state machine's snapshot does not depend on it.
        if self.is_tracked() { Ok(()) } else { self.flush().await }
    }
}

#[cfg(test)]
mod tests {
    use proto::raft::v1 as wire;

    use super::*;

    fn id(index: u64) -> LogId {
        codec::id_of(1, 1, index)
    }

    fn snapshot(last: u64) -> wire::Snapshot {
        let meta = wire::SnapshotMeta { last: Some(codec::log_id(&id(last))), ..wire::SnapshotMeta::default() };
        wire::Snapshot { meta: Some(meta), ..wire::Snapshot::default() }
    }

    #[tokio::test]
    async fn a_received_snapshot_is_not_replaced_by_an_older_one() {
        let store = Store::open(None).expect("memory");
        for (last, received) in [(2, false), (9, true), (3, false)] {
            store.save_snapshot(snapshot(last), received).await.expect("written");
        }
        assert_eq!(store.snapshot().await.expect("readable"), Some(snapshot(9)));
    }
}
