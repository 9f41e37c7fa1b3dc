//! Keeps the [`History`] of a store's log in memory, and that of its purged part on the disk.

use prost::Message as _;
use proto::raft::v1 as wire;
use redb::Table;

use super::{HISTORY, Io, PURGED, Store};
use crate::core::History;
use crate::transport::codec;
use crate::types::{LogId, StorageError};

impl Store {
    /// Calls `look` with the history of the log, which includes the entries that are not synced yet.
    pub(crate) fn history<T>(&self, look: impl FnOnce(&History) -> T) -> T {
        look(&self.shared.history.lock())
    }

    /// Notes the history of a leader whose snapshot is about to be installed, so that it replaces this log's history
    /// too.
    pub(crate) fn offer_history(&self, history: History) {
        *self.shared.offered.lock() = history;
    }

    /// Reads the history, and takes the whole log as synced. Call it once before Raft starts. Blocks.
    pub(crate) fn load_history(&self) -> Result<(), StorageError> {
        let history = self.read_history().map_err(|e| self.failed(e))?;
        self.shared.queue.lock().flushed = history.last();
        *self.shared.history.lock() = history;
        Ok(())
    }

    fn read_history(&self) -> Io<History> {
        let purged = self.get::<wire::LogId>(PURGED)?.map(codec::read_log_id);
        let stored = self.get::<wire::History>(HISTORY)?.as_ref().map(codec::read_history);
        let ends = stored.filter(|it| it.last() == purged).map_or_else(|| purged.into_iter().collect(), |it| it.ends);
        let mut history = History { ends, committed: self.committed().max(purged) };
        let Some(last) = self.last()?.map(|entry| entry.log_id) else { return Ok(history) };
        while let Some(first) = self.id_from(history.last().map_or(0, |id| id.index + 1))? {
            history.append(first);
            history.extend_to(self.last_of_leader(first, last)?);
        }
        Ok(history)
    }

    /// Finds the last entry that the leader of the entry `first` wrote, by bisection. `last` is the end of the log.
    fn last_of_leader(&self, first: LogId, last: LogId) -> Io<LogId> {
        let (mut found, mut beyond) = (if last.leader_id == first.leader_id { last } else { first }, last.index);
        while found.index + 1 < beyond {
            let middle = found.index.midpoint(beyond);
            match self.id_from(middle)?.filter(|id| id.leader_id == first.leader_id) {
                Some(id) => found = id,
                None => beyond = middle,
            }
        }
        Ok(found)
    }

    /// Returns the id of the first entry from `index` on.
    pub(super) fn id_from(&self, index: u64) -> Io<Option<LogId>> {
        Ok(self.entries(index..u64::MAX, 1)?.first().map(|entry| entry.log_id))
    }

    /// Stores `last` as the last purged entry, together with the history up to it.
    pub(super) fn put_purged(&self, meta: &mut Table<'_, &str, &[u8]>, last: LogId) -> Io<()> {
        let purged = {
            let mut history = self.shared.history.lock();
            history.cover(last, &self.shared.offered.lock());
            history.until(last)
        };
        meta.insert(PURGED, codec::log_id(&last).encode_to_vec().as_slice())?;
        meta.insert(HISTORY, codec::history(&purged).encode_to_vec().as_slice())?;
        Ok(())
    }
}
