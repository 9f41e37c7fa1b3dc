//! The health information that a store persists across restarts, and the checks that its files are consistent.
//!
//! A *verdict* is a fault that permanently bars the store from Raft. A log is *torn* after an incomplete write was
//! dropped from its end, until it is known to be complete again.

use std::io;
use std::sync::atomic::Ordering;
use std::time::UNIX_EPOCH;

use prost::Message as _;
use proto::raft::v1 as wire;
use redb::Durability::Immediate;

use super::wal::Wal;
use super::{COMMITTED, Io, LINEAGE, LOG_END, META, Origin, POSSIBLE_LOSS, PURGED, Store, TORN, VERDICT, VOTE};
use crate::core::{Fault, Holdings, Lineage, StoreHealth};
use crate::transport::codec;
use crate::types::{ClusterId, LogId, StorageError};

pub(super) fn lost(what: String) -> Fault {
    Fault { health: StoreHealth::LostEntries, what }
}

fn torn() -> Fault {
    Fault { health: StoreHealth::Torn, what: "the end of the log was dropped".into() }
}

impl Store {
    /// Loads what earlier runs have persisted: the verdict, the torn mark, the time of a possible loss, and the
    /// lineage.
    pub(super) fn recall(&self) -> Io<()> {
        let verdict = self.raw(VERDICT)?.and_then(|text| Fault::parse(&String::from_utf8_lossy(&text)));
        verdict.into_iter().chain(self.raw(TORN)?.map(|_| torn())).for_each(|fault| self.faults.found(fault));
        self.shared.possible_loss.store(self.number(POSSIBLE_LOSS)?.unwrap_or_default(), Ordering::Relaxed);
        *self.shared.lineage.lock() = Lineage::parse(&self.raw(LINEAGE)?.unwrap_or_default());
        Ok(())
    }

    pub(crate) fn health(&self) -> StoreHealth {
        self.faults.health(self.origin != Origin::StandIn)
    }

    /// Fails if this store must not take part in Raft.
    pub(crate) fn check_verdict(&self) -> Result<(), Fault> {
        self.faults
            .worst()
            .filter(|fault| fault.health.is_final() && self.origin != Origin::StandIn)
            .map_or(Ok(()), Err)
    }

    /// Permanently bars this store from Raft, unless it is barred already. The verdict is persisted before it becomes
    /// visible, so that a crash cannot undo it. If that write fails, the verdict holds only in memory.
    pub(crate) async fn condemn(&self, health: StoreHealth, what: String) {
        let condemn = move |store: &Self| {
            let fault = Fault { health, what };
            let stored = store.write(Immediate, |write| {
                write.open_table(META)?.insert(VERDICT, fault.to_string().as_bytes())?;
                Ok(())
            });
            store.faults.found(fault);
            stored
        };
        if self.check_verdict().is_ok()
            && let Err(error) = self.run(condemn).await
        {
            tracing::warn!(%error, "cannot mark the Raft log as unusable on disk");
        }
    }

    /// Whether the log may lack entries that this member has acknowledged, because its tail was dropped.
    pub(crate) fn is_torn(&self) -> bool {
        self.faults.has(StoreHealth::Torn)
    }

    fn set_torn(&self) -> Io<()> {
        self.mark(TORN, true).map(|()| self.faults.found(torn()))
    }

    /// Marks the log as torn after it has lost the entries after the index `last`, unless those are known never to have
    /// been acknowledged.
    pub(super) fn doubt_after(&self, last: Option<u64>) -> Io<()> {
        let has_all_synced = self.shared.synced_before.is_some_and(|synced| Some(synced) <= last);
        if has_all_synced { Ok(()) } else { self.set_torn() }
    }

    /// Marks the log as torn if redb rolled back its last commit when it was opened, because that commit may have been
    /// acknowledged. Blocks.
    pub(crate) fn doubt_last_commit(&self) -> Result<(), StorageError> {
        if self.shared.went_back.swap(false, Ordering::Relaxed) && !self.holds_nothing().map_err(|e| self.failed(e))? {
            tracing::warn!("dropped an incomplete write at the end of the database");
            self.set_torn().map_err(|e| self.failed(e))?;
        }
        Ok(())
    }

    /// Clears the torn mark. Call it when the log again has every acknowledged entry that any member has. Returns false
    /// if the log was not marked as torn.
    pub(crate) async fn mended(&self) -> bool {
        let was_torn = self.faults.forget(StoreHealth::Torn);
        if was_torn && let Err(error) = self.run(|store| store.mark(TORN, false)).await {
            tracing::warn!(%error, "cannot mark the Raft log as complete on disk: the next start checks it again");
        }
        was_torn
    }

    /// Persists the current time as the last moment at which an acknowledged write may have been lost.
    pub(crate) async fn note_possible_loss(&self) -> Result<(), StorageError> {
        let now = UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
        self.shared.possible_loss.store(now, Ordering::Relaxed);
        self.run(move |store| store.put(POSSIBLE_LOSS, &now.to_be_bytes(), Immediate)).await.map_err(|e| self.failed(e))
    }

    /// The Unix time in seconds that `note_possible_loss` last recorded, or 0 if there is none.
    pub(crate) fn possible_loss(&self) -> u64 {
        self.shared.possible_loss.load(Ordering::Relaxed)
    }

    pub(crate) fn lineage(&self) -> Lineage {
        self.shared.lineage.lock().clone()
    }

    /// Adds `clusters` to the lineage, the persisted list of clusters that this store's cluster has replaced. Blocks.
    pub fn replaces(&self, clusters: &[ClusterId]) -> Result<(), StorageError> {
        // Only one transaction writes at a time, so no other call changes the lineage in between.
        let stored = self.write(Immediate, |write| {
            let lineage = self.lineage().with(clusters.iter().copied());
            write.open_table(META)?.insert(LINEAGE, &*lineage.bytes())?;
            *self.shared.lineage.lock() = lineage;
            Ok(())
        });
        stored.map_err(|e| self.failed(e))
    }

    /// Like [`Store::replaces`], without blocking.
    pub async fn extend_lineage(&self, clusters: Vec<ClusterId>) -> Result<(), StorageError> {
        self.run(move |store| Ok(store.replaces(&clusters)?)).await.map_err(super::io_error)
    }

    /// Gives a placeholder store ([`Origin::StandIn`]) the data summary and lineage of the real store, which cannot be
    /// used, so that the member can report them to the others.
    pub fn stand_in_for(&self, holdings: Holdings, lineage: Lineage) {
        *self.shared.lineage.lock() = lineage;
        *self.shared.holdings.lock() = Some(holdings);
    }

    /// The data summary of the unusable store that this placeholder stands in for. `None` until [`Store::stand_in_for`]
    /// has set it.
    pub fn closed_holdings(&self) -> Option<Holdings> {
        *self.shared.holdings.lock()
    }

    /// Syncs the write-ahead log and persists its end offset, so that data lost before that offset is not mistaken for
    /// a torn write. Blocks.
    pub(super) fn record_end(&self) -> Io<()> {
        let flushed = self.shared.queue.lock().flushed;
        let Some(end) = self.wal().map(|wal| wal.end(true)).transpose()? else { return Ok(()) };
        self.write(Immediate, |write| {
            let mut meta = write.open_table(META)?;
            meta.insert(LOG_END, end.to_be_bytes().as_slice())?;
            if let Some(committed) = self.committed().min(flushed) {
                meta.insert(COMMITTED, codec::log_id(&committed).encode_to_vec().as_slice())?;
            }
            Ok(())
        })
    }

    /// Flushes the log and records its end. It is the last call in a graceful shutdown.
    pub(crate) async fn close(&self) -> Result<(), StorageError> {
        self.flush().await?;
        self.run(Self::record_end).await.map_err(super::io_error)
    }

    /// Records a fault if the vote, the purge position and the log contradict each other, which means that one file is
    /// damaged or older than the others. Blocks.
    pub(crate) fn compare_files(&self) -> Result<(), StorageError> {
        let compare = || -> Io<_> {
            let vote = self.get::<wire::Vote>(VOTE)?.unwrap_or_default().term;
            let term = self.last()?.map_or(0, |last| last.log_id.leader_id.term.0);
            let next = self.get::<wire::LogId>(PURGED)?.map_or(0, |id| id.index + 1);
            let first = self.id_from(0)?.map(|first| first.index);
            let first = first.max(self.wal().and_then(Wal::purged).map(|index| index + 1)).unwrap_or_default();
            Ok(if vote < term {
                Some(format!("the vote is of term {vote}, but the log has entries of term {term}"))
            } else {
                (first > next).then(|| format!("the log should begin with entry {next}, but begins with {first}"))
            })
        };
        if let Some(what) = compare().map_err(|e| self.failed(e))? {
            self.faults.found(lost(format!("{what}: a file is corrupt, or older than the others")));
        }
        Ok(())
    }

    /// Handles a log that ends before `applied`, the last entry in the state machine, by purging it. The log is marked
    /// as torn, unless it is known to have had no further synced entry.
    ///
    /// A crash can cause this while a checkpoint is installed, or after the others committed entries that this disk was
    /// still writing. But so can an old copy of the log, hence the torn mark. For the only voter this fails with a
    /// fault instead, because it applies no entry before its own log has it. It also fails if the log has another
    /// entry in the place of `applied`.
    pub(crate) fn catch_up_with(&self, applied: LogId, is_only_voter: bool) -> Result<(), StorageError> {
        self.shared.history.lock().commit(Some(applied));
        let last = self.log_state().map_err(|e| self.failed(e))?.last_log_id.map(|last| last.index);
        let fail = |what: String| {
            self.faults.found(lost(what.clone()));
            Err(io::Error::other(what))
        };
        match last.filter(|last| *last < applied.index) {
            Some(last) if is_only_voter => {
                fail(format!("the log ends with entry {last}, but it had entry {} before", applied.index))
            }
            Some(_) => self.doubt_after(last).and_then(|()| self.drop_until(applied)).map_err(|e| self.failed(e)),
            None if last.is_some() && self.history(|history| history.lacks(applied)) => fail(format!(
                "checkpoint and log differ at entry {}: they are from different copies of the store",
                applied.index
            )),
            None => Ok(()),
        }
    }
}
