//! Reads, appends and removes log entries on the disk. After an upgrade of the storage format, older entries may still
//! be in redb while newer ones are in the write-ahead log. All calls block.

use std::io;
use std::ops::Range;

use prost::Message as _;
use proto::raft::v1 as wire;
use redb::{Durability, ReadableDatabase, ReadableTable};

use super::wal::{Logged, Row, Wal};
use super::{COMMITTED, Io, LOG, META, PURGED, Store, corrupted, decode};
use crate::core::{LogLimits, LogSizes};
use crate::transport::codec;
use crate::types::{Entry, LogId, StorageError};

/// A batched read stops once its entries have this many bytes, so its last entry may exceed the limit.
pub(super) const BATCH_BYTES: usize = 1 << 20;

/// Decodes a *row* of the write-ahead log, which holds one entry.
pub(super) fn entry_in(row: &[u8]) -> Io<Entry> {
    read_entry(decode::<Logged>(row)?.entry.unwrap_or_default())
}

impl Store {
    pub(super) fn wal(&self) -> Option<&Wal> {
        self.shared.wal.get()
    }

    /// The last entry on the disk. If the store is opened read-only, the write-ahead log is not consulted.
    pub(super) fn last(&self) -> Io<Option<Entry>> {
        if let Some(last) = self.last_logged()? {
            return read_entry(last.entry.unwrap_or_default()).map(Some);
        }
        let table = self.db.begin_read()?.open_table(LOG)?;
        table.last()?.map(|(_, bytes)| read_entry(decode(bytes.value())?)).transpose()
    }

    fn first_logged(&self, range: Range<u64>) -> io::Result<Option<Row>> {
        match (self.wal(), self.shared.stopped_wal.get()) {
            (Some(wal), _) => wal.first_in(range),
            (None, Some((stopped, _))) => stopped.first_in(range),
            (None, None) => Ok(None),
        }
    }

    fn last_logged(&self) -> Io<Option<Logged>> {
        self.wal().map(Wal::last).transpose()?.flatten().map(|(_, row)| decode(&row)).transpose()
    }

    pub(super) fn stored_commit(&self) -> Io<Option<LogId>> {
        let logged = self.last_logged()?.and_then(|last| last.committed);
        Ok(self.get(COMMITTED)?.map(codec::read_log_id).max(logged.map(codec::read_log_id)))
    }

    /// Reads the entries of a range, until they have at least `max` bytes.
    pub(super) fn entries(&self, mut range: Range<u64>, max: usize) -> Io<Vec<Entry>> {
        let table = self.db.begin_read()?.open_table(LOG)?;
        let (mut entries, mut bytes) = (Vec::new(), 0);
        for row in table.range(range.clone())? {
            let row = row?.1;
            bytes += row.value().len();
            entries.push(read_entry(decode(row.value())?)?);
            if bytes >= max {
                break;
            }
        }
        while bytes < max
            && let Some((index, row)) = self.first_logged(range.clone())?
        {
            bytes += row.len();
            range.start = index + 1;
            entries.push(entry_in(&row)?);
        }
        Ok(entries)
    }

    /// Calls `take` with all entries after `after`, a few at a time.
    pub(crate) fn replay(
        &self,
        after: Option<LogId>,
        mut take: impl FnMut(Vec<Entry>) -> Result<(), StorageError>,
    ) -> Result<(), StorageError> {
        let mut next = after.map_or(0, |id| id.index + 1);
        loop {
            let entries = self.entries(next..u64::MAX, BATCH_BYTES).map_err(|e| self.failed(e))?;
            let Some(last) = entries.last() else { return Ok(()) };
            next = last.log_id.index + 1;
            take(entries)?;
        }
    }

    /// Measures the existing log and starts tracking the sizes of its entries, so that it can be purged by `limits`.
    /// This is done only if the state machine is on disk.
    pub(crate) fn track(&self, limits: LogLimits) -> Result<(), StorageError> {
        let measure = || -> Io<_> {
            let mut sizes = LogSizes::new(limits);
            for row in self.db.begin_read()?.open_table(LOG)?.iter()? {
                let (index, entry) = row?;
                sizes.add(index.value(), entry.value().len() as u64);
            }
            for (index, bytes) in self.wal().map(Wal::sizes).unwrap_or_default() {
                sizes.add(index, bytes);
            }
            Ok(sizes)
        };
        let sizes = measure().map_err(|e| self.failed(e))?;
        self.shared.tail.lock().sizes = Some(sizes);
        Ok(())
    }

    /// Appends to the log in redb, with one sync.
    pub(super) fn append_all(&self, entries: &[Entry], committed: Option<LogId>) -> Io<()> {
        let write = self.db.begin_write()?;
        let mut table = write.open_table(LOG)?;
        for entry in entries {
            table.insert(entry.log_id.index, codec::entry(entry).encode_to_vec().as_slice())?;
        }
        drop(table);
        if let Some(committed) = committed {
            write.open_table(META)?.insert(COMMITTED, codec::log_id(&committed).encode_to_vec().as_slice())?;
        }
        Ok(write.commit()?)
    }

    /// Truncates the log from the index `since` on. The write-ahead log, which has the newer entries, is truncated
    /// before redb, so that a crash in between leaves no gap.
    pub(super) fn drop_since(&self, since: u64) -> Io<()> {
        self.shared.tail.lock().truncate(since);
        if let Some(wal) = self.wal() {
            wal.truncate(since)?;
        }
        self.write(Durability::Immediate, |write| Ok(write.open_table(LOG)?.retain_in(since.., |_, _| false)?))
    }

    /// Durably purges the entries up to and including `last`.
    pub(super) fn drop_until(&self, last: LogId) -> Io<()> {
        self.write(Durability::Immediate, |write| {
            write.open_table(LOG)?.retain_in(..=last.index, |_, _| false)?;
            self.put_purged(&mut write.open_table(META)?, last)
        })?;
        self.finish_purge()
    }

    /// Applies the purge position that is stored in redb to the write-ahead log and to the entries in memory.
    pub(super) fn finish_purge(&self) -> Io<()> {
        let Some(last) = self.get::<wire::LogId>(PURGED)? else { return Ok(()) };
        self.shared.tail.lock().purge(last.index);
        Ok(self.wal().map_or(Ok(()), |wal| wal.purge(last.index))?)
    }

    /// Removes the entries that a leader's snapshot of a state machine on disk replaces.
    pub(crate) fn replace_until(&self, last: LogId) -> Result<(), StorageError> {
        self.drop_until(last).map_err(|e| self.failed(e))
    }
}

fn read_entry(entry: wire::Entry) -> Io<Entry> {
    codec::read_entry(entry).map_err(|e| corrupted(&e.to_string()))
}
