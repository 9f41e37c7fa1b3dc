//! Reads and replaces the snapshot of an in-memory state, which the store keeps in redb.

use prost::Message as _;
use proto::raft::v1 as wire;
use redb::{Durability, ReadableTable as _};

use super::{Io, LOG, META, PURGED, SNAPSHOT, Store, decode};
use crate::transport::codec;
use crate::types::StorageError;

impl Store {
    pub(crate) async fn snapshot(&self) -> Result<Option<wire::Snapshot>, StorageError> {
        self.run(|store| store.get(SNAPSHOT)).await.map_err(|e| self.failed(e))
    }

    /// Reads the stored snapshot during the start, when blocking is allowed.
    pub(crate) fn first_snapshot(&self) -> Result<Option<wire::Snapshot>, StorageError> {
        self.get(SNAPSHOT).map_err(|e| self.failed(e))
    }

    /// Replaces the stored snapshot. If it was `received` from a leader, it is synced immediately, because this member
    /// never had its entries, and the log is purged up to its last entry.
    ///
    /// Does nothing if the log is already purged beyond the snapshot. That happens if the member received a newer
    /// snapshot while it was building this one.
    pub(crate) async fn save_snapshot(&self, snapshot: wire::Snapshot, received: bool) -> Result<(), StorageError> {
        let save = move |store: &Self| store.put_snapshot(&snapshot, received);
        self.run(save).await.map_err(|e| self.failed(e))
    }

    fn put_snapshot(&self, snapshot: &wire::Snapshot, received: bool) -> Io<()> {
        let durability = if received { Durability::Immediate } else { Durability::None };
        let last = snapshot.meta.as_ref().and_then(|meta| meta.last);
        let bytes = snapshot.encode_to_vec();
        self.write(durability, |write| {
            let mut meta = write.open_table(META)?;
            let purged = meta.get(PURGED)?.map(|id| decode::<wire::LogId>(id.value())).transpose()?;
            if purged.map(|id| id.index) > last.map(|id| id.index) {
                return Ok(());
            }
            if let Some(last) = last.filter(|_| received) {
                write.open_table(LOG)?.retain_in(..=last.index, |_, _| false)?;
                self.put_purged(&mut meta, codec::read_log_id(last))?;
            }
            meta.insert(SNAPSHOT, bytes.as_slice())?;
            Ok(())
        })?;
        self.finish_purge()
    }
}
