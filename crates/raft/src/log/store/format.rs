//! Reads and upgrades a store's format version, and opens the write-ahead log if the format has one.
//!
//! In format 1, redb holds the log and the snapshot. From format 2 on, new entries go to a write-ahead log, and the
//! state machine's own checkpoints serve as snapshots.

use std::path::Path;
use std::sync::atomic::Ordering;

use prost::Message as _;
use proto::raft::v1 as wire;
use redb::Durability;

use super::torn_tail::TornTail;
use super::verdict::lost;
use super::wal::Wal;
use super::wal_files::{StoppedWal, list};
use super::{FORMAT, Io, LOG_END, META, Medium, OpenError, SNAPSHOT, Store, corrupted};
use crate::core::StoreHealth;
use crate::log::faults::Faults;
use crate::types::StorageError;

/// The format with a write-ahead log.
const WITH_WAL: u32 = 2;

impl Store {
    /// The format of the stored state and log.
    pub fn format(&self) -> u32 {
        self.shared.format.load(Ordering::Acquire)
    }

    pub(super) fn read_format(&self) -> Io<()> {
        let stored = self
            .raw(FORMAT)?
            .map(|bytes| bytes.try_into().map_err(|_| corrupted("the format version is not a number")));
        self.shared.format.store(stored.transpose()?.map_or(1, u32::from_be_bytes), Ordering::Release);
        Ok(())
    }

    /// Opens the write-ahead log, if the store has the format with one.
    pub(super) fn open_wal(&self) -> Result<(), OpenError> {
        let Some(folder) = self.shared.folder.as_ref().filter(|_| self.format() == WITH_WAL) else { return Ok(()) };
        let path = folder.display().to_string();
        let fail = |source: redb::Error| match source {
            redb::Error::Io(error) if Faults::kind_of(&error) == Some(StoreHealth::Damaged) => {
                OpenError::Damaged { path: path.clone(), what: error.to_string() }
            }
            source => OpenError::Database { path: path.clone(), source: Box::new(source) },
        };
        if !Wal::exists(folder).map_err(|e| fail(e.into()))? {
            return Err(OpenError::LogMissing { path, format: self.format() });
        }
        let tail = TornTail::find(folder).map_err(|e| fail(e.into()))?;
        let missing = self.missing_bytes(folder, tail.as_ref()).map_err(fail)?;
        if missing > 0 && !matches!(self.medium, Medium::Overlay) {
            return Err(lost(format!("{path} lacks its last {missing} bytes, which were synced")).into());
        }
        self.open_wal_in(folder, tail, missing).map_err(fail)
    }

    /// Returns by how many bytes the readable log falls short of the end offset that was last recorded as synced.
    fn missing_bytes(&self, folder: &Path, tail: Option<&TornTail>) -> Io<u64> {
        let Some(last) = list(folder)?.0.pop() else { return Ok(0) };
        let end = last.start + last.path.metadata()?.len() - tail.map_or(0, |tail| tail.bytes.len() as u64);
        Ok(self.number(LOG_END)?.unwrap_or_default().saturating_sub(end))
    }

    fn open_wal_in(&self, folder: &Path, tail: Option<TornTail>, missing: u64) -> Io<()> {
        let torn = tail.as_ref().map(|tail| tail.bytes.len());
        if matches!(self.medium, Medium::Overlay) {
            let stopped = StoppedWal::read(folder, torn.unwrap_or_default())?;
            let missing = usize::try_from(missing).ok().filter(|missing| *missing > 0);
            self.shared.stopped_wal.get_or_init(|| (stopped, torn.max(missing)));
            return Ok(());
        }
        if let Some(tail) = tail {
            // Verify the rest of the log first, so that a log that is also damaged is left unchanged.
            let last_row = StoppedWal::read(folder, torn.unwrap_or_default())?.last_index();
            let last = last_row.max(self.log_state()?.last_log_id.map(|id| id.index));
            self.drop_tail(&tail, last, folder)?;
        }
        let wal = Wal::open(folder)?;
        self.shared.wal.get_or_init(|| wal);
        self.finish_purge()
    }

    /// Opens the write-ahead log of a store whose redb file is empty, assuming format 2. The log folder and a
    /// checkpoint are enough to read the state, once a checkpoint covers the entries that went to redb during the
    /// format upgrade.
    pub(super) fn open_wal_without_file(&self) -> Result<(), OpenError> {
        self.shared.format.store(WITH_WAL, Ordering::Release);
        self.open_wal()
    }

    /// Fails if the store's format is above `newest`, the newest that the caller can read.
    pub fn admit(&self, newest: u32) -> Result<(), OpenError> {
        if self.format() > newest {
            return Err(OpenError::Format { found: self.format(), supported: newest });
        }
        Ok(())
    }

    /// Upgrades the store to `format`: creates the write-ahead log, and discards the snapshot in redb. The state
    /// machine must already have a checkpoint that replaces that snapshot. Blocks.
    pub fn raise_format(&self, format: u32) -> Result<(), StorageError> {
        let raise = || -> Io<()> {
            let folder = self.shared.folder.as_deref().filter(|_| self.wal().is_none());
            let wal = folder.map(Wal::create).transpose()?;
            // The release built from commit d72941c6 serves its checkpoint only if it finds a snapshot without metadata
            // here. This placeholder keeps a rollback to it working.
            let placeholder = wire::Snapshot { meta: None, state: format!("format {format}").into() };
            self.write(Durability::Immediate, |write| {
                let mut meta = write.open_table(META)?;
                meta.insert(FORMAT, format.to_be_bytes().as_slice())?;
                meta.insert(SNAPSHOT, placeholder.encode_to_vec().as_slice())?;
                Ok(())
            })?;
            if let Some(wal) = wal {
                self.shared.wal.get_or_init(|| wal);
            }
            self.shared.format.store(format, Ordering::Release);
            tracing::info!(format, "the store has the current format from now on");
            Ok(())
        };
        raise().map_err(|e| self.failed(e))
    }
}
