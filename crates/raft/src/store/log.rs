//! openraft's view of the store: log entries and the vote.
//!
//! A leader with a durable state sends entries while its own disk writes them: `append` returns early. openraft then
//! counts them as stored, so whatever depends on that waits for the disk: the commit, the next append, and a vote.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, Range, RangeBounds};
use std::time::Instant;

use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::{LogState, OptionalSend, RaftLogReader};
use prost::Message;
use redb::Durability;
use tokio::sync::oneshot;

use super::entries::BATCH_BYTES;
use super::tail::Flush;
use super::wal::{Flushed, Wal};
use super::{Io, Medium, PURGED, Store, VOTE};
use crate::codec;
use crate::types::{Entry, LogId, StorageError, Types, Vote, Work};

impl Store {
    /// Reads the entries of a range, until they have at least `most` bytes.
    async fn read(&self, range: Range<u64>, most: usize) -> Result<Vec<Entry>, StorageError> {
        let recent = self.with_tail(|tail| tail.read(&range, most)).unwrap_or_default();
        let older = range.start..recent.first().map_or(range.end, |entry| entry.log_id.index);
        if older.is_empty() && !recent.is_empty() {
            return Ok(recent);
        }
        let read = self.run(move |store| store.entries(older, most)).await;
        let mut entries = read.map_err(|e| self.failed(e))?;
        if most == usize::MAX || entries.is_empty() {
            entries.extend(recent);
        }
        Ok(entries)
    }

    async fn append_to_redb(&self, entries: Vec<Entry>) -> Io<()> {
        let began = Instant::now();
        self.run(move |store| store.append_all(&entries)).await?;
        self.done(Work::Append, began);
        Ok(())
    }

    async fn append_to_wal(&self, wal: &Wal, entries: &[Entry]) -> Io<Flush> {
        let (began, done, (tell, result)) = (Instant::now(), self.done.clone(), oneshot::channel());
        let flushed = Flushed(Box::new(move |synced| {
            drop(tell.send(synced));
            if let Some(done) = done {
                done(Work::Append, began.elapsed());
            }
        }));
        match wal.try_append(self.rows(entries), flushed) {
            Ok(appended) => appended?,
            Err((rows, flushed)) => {
                self.run(|store| Ok(store.wal().map_or(Ok(()), |wal| wal.append(rows, flushed))?)).await?;
            }
        }
        Ok(Flush::Running(result))
    }

    async fn write_entries(&self, entries: Vec<Entry>) -> Io<()> {
        let Some(first) = entries.first().map(|entry| entry.log_id.index) else { return Ok(()) };
        let copy = || entries.iter().map(|entry| Entry { log_id: entry.log_id, payload: entry.payload.clone() });
        let leads = self.with_tail(|tail| tail.leads) == Some(true);
        let flush = match self.wal() {
            Some(wal) => self.append_to_wal(wal, &entries).await?,
            None => Flush::Due(copy().collect()),
        };
        let is_beside = matches!(flush, Flush::Running(_)) || matches!(self.medium, Medium::Simulated(_));
        if leads && is_beside {
            self.with_tail(|tail| tail.unflushed = Some((first, flush)));
        } else {
            self.finish(flush).await?;
        }
        self.with_tail(|tail| tail.append(entries));
        Ok(())
    }

    async fn finish(&self, flush: Flush) -> Io<()> {
        match flush {
            Flush::Running(result) => {
                Ok(result.await.map_err(|_| io::Error::other("the log's writer has failed"))??)
            }
            Flush::Due(entries) => self.append_to_redb(entries).await,
        }
    }

    /// Returns when the entries up to `last` are on the disk.
    async fn flush_until(&self, last: u64) -> Result<(), StorageError> {
        let unflushed = self.with_tail(|tail| tail.unflushed.take_if(|(first, _)| *first <= last));
        let Some((_, flush)) = unflushed.flatten() else { return Ok(()) };
        self.finish(flush).await.map_err(|e| self.failed(e))
    }

    /// Returns when all entries are on the disk.
    pub(crate) async fn flush(&self) -> Result<(), StorageError> {
        self.flush_until(u64::MAX).await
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
        let read = |store: &Self| Ok((store.get(PURGED)?, store.last()?));
        let (purged, last) = self.run(read).await.map_err(|e| self.failed(e))?;
        let purged = purged.map(codec::read_log_id);
        Ok(LogState { last_purged_log_id: purged, last_log_id: last.map(|entry| entry.log_id).or(purged) })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), StorageError> {
        self.flush().await?;
        self.with_tail(|tail| tail.leads = vote.committed && vote.leader_id.node_id == tail.node);
        let vote = codec::vote(vote).encode_to_vec();
        let save = move |store: &Self| store.put(VOTE, &vote, Durability::Immediate);
        self.run(save).await.map_err(|e| self.failed(e))
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), StorageError> {
        self.flush_until(committed.map_or(0, |id| id.index)).await?;
        *self.shared.committed.lock() = committed;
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
        let entries: Vec<_> = entries.into_iter().collect();
        self.flush().await?;
        self.write_entries(entries).await.map_err(|e| self.failed(e))?;
        callback.io_completed(Ok(()));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> Result<(), StorageError> {
        self.flush().await?;
        self.run(move |store| store.drop_since(last.map_or(0, |id| id.index + 1))).await.map_err(|e| self.failed(e))
    }

    async fn purge(&mut self, log_id: LogId) -> Result<(), StorageError> {
        self.run(move |store| store.drop_until(log_id)).await.map_err(|e| self.failed(e))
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
