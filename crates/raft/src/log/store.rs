//! [`Store`] keeps a member's Raft log, vote and snapshot in the embedded database redb, in a file or in memory.
//!
//! In storage format 1, everything is in redb. From format 2 on, a store with a file appends new log entries to a
//! write-ahead log in the folder `<file>.d/log`. A state machine on disk writes its own snapshots, which are called
//! *checkpoints*.
//!
//! Everything that Raft relies on is durable when a call returns, or when the [`writer`] reports it. Two values need no
//! fsync of their own and become durable with a later write: a snapshot of entries that are still in the log, and the
//! commit index, which is only a hint. Async methods do their file I/O on blocking threads, so a hanging disk delays
//! only its caller.

mod entries;
mod format;
mod history;
mod log;
mod open_error;
mod overlay;
mod queue;
mod salvage;
mod snapshots;
mod tail;
mod torn_tail;
mod verdict;
mod verify;
mod wal;
mod wal_files;
mod writer;

use std::fmt::{self, Debug};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use parking_lot::Mutex;
use prost::Message;
use proto::raft::v1 as wire;
use redb::{
    Builder, Database, Durability, ReadableDatabase, RepairSession, StorageBackend, TableDefinition, WriteTransaction,
};
use tokio::task::JoinError;

pub use self::open_error::OpenError;
use self::overlay::Overlay;
use self::queue::Queue;
pub use self::salvage::{Remains, Salvaged};
use self::tail::Tail;
use self::wal::Wal;
use self::wal_files::StoppedWal;
pub(crate) use self::writer::HANGS_AFTER;
use crate::async_runtime::random::random_id;
use crate::core::{History, Holdings, Lineage, Progress};
use crate::log::faults::Faults;
use crate::transport::codec;
use crate::types::{ClusterId, LogId, NodeId, StorageError, Work};

const LOG: TableDefinition<'_, u64, &[u8]> = TableDefinition::new("log");
const META: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("meta");
/// Size of redb's page cache. The whole database is usually smaller.
const CACHE_BYTES: usize = 1 << 20;
/// If a sync takes longer than this, redb's two-phase commit is turned off. Its second fsync for each vote would double
/// the time of an election.
const SLOW_SYNC: Duration = Duration::from_millis(100);
/// The range of progress values that redb's repair callback reports only when redb rolls back its last commit.
const GOES_BACK: std::ops::Range<f64> = 0.2..0.4;

// Keys of `META`.
const NODE: &str = "node";
const CLUSTER: &str = "cluster";
/// Exists if the last start was with `--force-new-cluster`.
const FORCED: &str = "replaced";
const VOTE: &str = "vote";
const PURGED: &str = "purged";
/// The [`History`] of the purged entries. It counts only if it ends with `PURGED`, because a store
/// from before this key may have been purged without it.
const HISTORY: &str = "history";
const COMMITTED: &str = "committed";
const SNAPSHOT: &str = "snapshot";
/// The number of the storage format. The key is absent in format 1.
const FORMAT: &str = "format";
/// Exists while the log may lack acknowledged entries, because an incomplete write was dropped from its end.
const TORN: &str = "torn";
/// Unix time, in seconds, at which a dropped and possibly acknowledged write last turned out to be unrecoverable.
const POSSIBLE_LOSS: &str = "possible loss";
/// The fault that permanently bars this store from Raft, if there is one.
const VERDICT: &str = "verdict";
/// The ids of the clusters that this store's cluster has replaced.
const LINEAGE: &str = "lineage";
/// A byte offset up to which the write-ahead log is known to have been synced.
const LOG_END: &str = "log end";

/// The member that a log belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    /// Node id of the member.
    pub node: NodeId,
    /// `None` if the member has no log yet.
    pub cluster: Option<ClusterId>,
}

/// Whether a store is the member's regular one, or takes the place of a store that has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// The member's regular store: its first, or a replacement whose repair is complete. The member may bootstrap a
    /// cluster.
    Own,
    /// A new store that replaces a damaged one. The member may join a cluster, but bootstraps one only with
    /// `--force-new-cluster`.
    Replacement,
    /// A placeholder while the real store cannot be used. The member only answers status probes, and may ask the leader
    /// to remove it.
    StandIn,
}

/// A function that waits until a simulated disk has finished its pending I/O.
pub type Settling = Arc<dyn Fn() -> BoxFuture<'static, ()> + Send + Sync>;

#[derive(Clone)]
enum Medium {
    Memory,
    File,
    /// A file that is opened read-only. redb's writes to it stay in memory.
    Overlay,
    Simulated(Settling),
}

/// A member's persistent Raft state: its identity, log, vote and snapshot. Clones share the same database.
#[derive(Clone)]
pub struct Store {
    db: Arc<Database>,
    medium: Medium,
    shared: Arc<Shared>,
    faults: Faults,
    origin: Origin,
    /// The callback that [`Store::when_done`] has registered.
    done: Option<Arc<dyn Fn(Work, Duration) + Send + Sync>>,
}

#[derive(Default)]
struct Shared {
    /// Commit index, which is written with the next append.
    committed: Mutex<Option<LogId>>,
    format: AtomicU32,
    /// Folder of the write-ahead log. Without one, the log stays in redb in all formats.
    folder: Option<PathBuf>,
    wal: OnceLock<Wal>,
    /// Replaces `wal` if the store is opened read-only. The number is the size in bytes of an incomplete write at its
    /// end.
    stopped_wal: OnceLock<(StoppedWal, Option<usize>)>,
    tail: Mutex<Tail>,
    history: Mutex<History>,
    /// The history of the leader that is sending a snapshot.
    offered: Mutex<History>,
    /// Until when the member counts as busy with writing a vote to its disk. See [`Store::is_voting`].
    voting_until: Mutex<Option<tokio::time::Instant>>,
    /// The index of the last entry that the previous process had synced, if it has passed that on. See
    /// [`Store::reopen`].
    synced_before: Option<u64>,
    queue: Mutex<Queue>,
    /// The last sync took longer than [`SLOW_SYNC`].
    is_slow: AtomicBool,
    /// Whether redb rolled back its last commit when it was opened.
    went_back: AtomicBool,
    possible_loss: AtomicU64,
    lineage: Mutex<Lineage>,
    /// For an [`Origin::StandIn`], a summary of the data in the real store.
    holdings: Mutex<Option<Holdings>>,
}

impl Debug for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Store")
    }
}

type Io<T> = Result<T, redb::Error>;

impl Store {
    /// Opens the database `file`, or creates one in memory.
    pub fn open(file: Option<&Path>) -> Result<Self, OpenError> {
        let Some(file) = file else {
            let memory = redb::backends::InMemoryBackend::new();
            return Self::prepare("memory", builder().create_with_backend(memory), Medium::Memory, Shared::default());
        };
        Self::reopen(file, None)
    }

    /// Opens the database `file`. `synced` is the result of [`Node::synced`](crate::Node::synced) in the last process
    /// that used it, if that is known. No later entry was acknowledged, so dropping an incomplete write of later
    /// entries does not keep the member out of elections.
    pub fn reopen(file: &Path, synced: Option<u64>) -> Result<Self, OpenError> {
        if let Some(folder) = file.parent() {
            std::fs::create_dir_all(folder)
                .map_err(|source| OpenError::Folder { path: folder.display().to_string(), source })?;
        }
        let went_back = Arc::new(AtomicBool::new(false));
        let note = went_back.clone();
        let watch = move |repair: &mut RepairSession| {
            note.fetch_or(GOES_BACK.contains(&repair.progress()), Ordering::Relaxed);
        };
        let opened = builder().set_repair_callback(watch).create(file);
        let shared = Shared { folder: Some(Self::log_folder(file)), synced_before: synced, ..Shared::default() };
        let store = Self::prepare(&file.display().to_string(), opened, Medium::File, shared)?;
        store.shared.went_back.store(went_back.load(Ordering::Relaxed), Ordering::Relaxed);
        Ok(store)
    }

    /// Opens the store of a member that does not run, for [`Machine::read_stopped`](crate::Machine::read_stopped).
    /// Changes no file.
    pub fn open_to_read(file: &Path) -> Result<Self, OpenError> {
        let opened = Overlay::open(file).and_then(|overlay| builder().create_with_backend(overlay));
        let shared = Shared { folder: Some(Self::log_folder(file)), ..Shared::default() };
        let store = Self::prepare(&file.display().to_string(), opened, Medium::Overlay, shared)?;
        if file.metadata().is_ok_and(|file| file.len() == 0) {
            store.open_wal_without_file()?;
        }
        Ok(store)
    }

    /// Where the store with this file has its log, from format 2 on.
    pub fn log_folder(file: &Path) -> PathBuf {
        file.with_added_extension("d").join("log")
    }

    /// Opens the database on a simulated disk.
    pub fn open_on(disk: impl StorageBackend, settling: Settling) -> Result<Self, OpenError> {
        Self::prepare("simulated", builder().create_with_backend(disk), Medium::Simulated(settling), Shared::default())
    }

    fn prepare(
        path: &str,
        opened: Result<Database, redb::DatabaseError>,
        medium: Medium,
        shared: Shared,
    ) -> Result<Self, OpenError> {
        let fail = |source: redb::Error| OpenError::Database { path: path.to_owned(), source: Box::new(source) };
        let db = opened.map_err(|e| fail(e.into()))?;
        let tables = || -> Io<()> {
            let write = db.begin_write()?;
            write.open_table(LOG)?;
            write.open_table(META)?;
            Ok(write.commit()?)
        };
        let began = Instant::now();
        tables().map_err(fail)?;
        let shared = Arc::new(Shared { is_slow: (began.elapsed() > SLOW_SYNC).into(), ..shared });
        let store =
            Self { db: Arc::new(db), medium, shared, faults: Faults::default(), origin: Origin::Own, done: None };
        store.read_format().map_err(fail)?;
        store.recall().map_err(fail)?;
        // If the store is already barred from Raft, report that fault and not the new error.
        store.open_wal().map_err(|error| store.check_verdict().err().map_or(error, OpenError::from))?;
        Ok(store)
    }

    /// Registers a callback that gets the duration of each append and snapshot.
    #[must_use]
    pub fn when_done(self, tell: impl Fn(Work, Duration) + Send + Sync + 'static) -> Self {
        Self { done: Some(Arc::new(tell)), ..self }
    }

    /// Makes the store record its faults in `faults`, including those that it has found so far.
    #[must_use]
    pub fn watched_by(self, faults: Faults) -> Self {
        faults.take_from(&self.faults);
        Self { faults, ..self }
    }

    /// Sets the store's [`Origin`], which is [`Origin::Own`] by default.
    #[must_use]
    pub fn with_origin(self, origin: Origin) -> Self {
        Self { origin, ..self }
    }

    pub(crate) fn faults(&self) -> &Faults {
        &self.faults
    }

    pub(crate) fn origin(&self) -> Origin {
        self.origin
    }

    /// Converts a redb error, and records it as a fault if it indicates one.
    fn failed(&self, error: redb::Error) -> StorageError {
        let error = io_error(error);
        self.faults.note(&error);
        error
    }

    /// Reports an operation that began at `since` to the `when_done` callback. For an append, also notes whether the
    /// disk is slow.
    pub(crate) fn done(&self, work: Work, since: Instant) {
        if work == Work::Append {
            self.shared.is_slow.store(since.elapsed() > SLOW_SYNC, Ordering::Relaxed);
        }
        if let Some(tell) = &self.done {
            tell(work, since.elapsed());
        }
    }

    /// Whether the log survives the process.
    pub(crate) fn lasts(&self) -> bool {
        !matches!(self.medium, Medium::Memory)
    }

    /// Whether the sizes of the log's entries are tracked, which is the case for a [`Durable`](crate::Durable) state.
    pub(crate) fn is_tracked(&self) -> bool {
        self.shared.tail.lock().sizes.is_some()
    }

    /// Returns the log's positions relative to a follower whose match index is `matched`. Returns `None` unless sizes
    /// are tracked, the last entry is in memory, and a commit index is known.
    pub(crate) fn progress(&self, matched: u64) -> Option<Progress> {
        let last = self.shared.tail.lock().last();
        let last = last.filter(|_| self.is_tracked())?;
        Some(Progress { last, committed: self.committed()?.index, lacking_bytes: self.log_bytes(Some(matched), last) })
    }

    /// Returns the size in bytes of the entries after `after`, up to `last`. Returns 0 unless sizes are tracked.
    pub(crate) fn log_bytes(&self, after: Option<u64>, last: u64) -> u64 {
        self.shared.tail.lock().sizes.as_ref().map_or(0, |sizes| sizes.between(after, last))
    }

    /// Returns the index up to which the log should be purged now, if any. Always `None` unless sizes are tracked. See
    /// [`LogSizes::last_to_purge`](crate::core::LogSizes::last_to_purge).
    pub(crate) fn last_to_purge(&self, snapshot: u64, needed: Option<u64>) -> Option<u64> {
        self.shared.tail.lock().sizes.as_ref()?.last_to_purge(snapshot, needed)
    }

    /// The last entry that is known to be committed.
    pub(crate) fn committed(&self) -> Option<LogId> {
        *self.shared.committed.lock()
    }

    /// Reads the identity of the log. If the store has no vote, entry or snapshot, this draws and persists a new node
    /// id, without a cluster.
    pub fn identify(&self) -> Result<Identity, StorageError> {
        let identify = || -> Io<_> {
            *self.shared.committed.lock() = self.stored_commit()?;
            if !self.holds_nothing()? {
                let node = self.number(NODE)?.ok_or_else(|| corrupted("the log has no node id"))?;
                return Ok(Identity { node, cluster: self.cluster()? });
            }
            let node = random_id();
            self.write(Durability::Immediate, |write| {
                let mut meta = write.open_table(META)?;
                meta.remove(CLUSTER)?;
                meta.insert(NODE, node.to_be_bytes().as_slice())?;
                Ok(())
            })?;
            Ok(Identity { node, cluster: None })
        };
        identify().map_err(|e| self.failed(e))
    }

    /// Durably records that the log belongs to `cluster`.
    pub async fn join(&self, cluster: ClusterId) -> Result<(), StorageError> {
        let put = move |store: &Self| store.put(CLUSTER, &cluster.bytes(), Durability::Immediate);
        self.run(put).await.map_err(|e| self.failed(e))
    }

    /// Like [`Store::join`], but blocking, for use during startup.
    pub(crate) fn set_cluster(&self, cluster: ClusterId) -> Result<(), StorageError> {
        self.put(CLUSTER, &cluster.bytes(), Durability::Immediate).map_err(|e| self.failed(e))
    }

    /// Whether this member has no vote, log entry or snapshot: it is new, or lost its disk.
    pub(crate) async fn is_blank(&self) -> Result<bool, StorageError> {
        self.run(Self::holds_nothing).await.map_err(|e| self.failed(e))
    }

    fn holds_nothing(&self) -> Io<bool> {
        Ok(self.raw(VOTE)?.is_none() && self.raw(SNAPSHOT)?.is_none() && self.last()?.is_none())
    }

    fn raw(&self, key: &str) -> Io<Option<Vec<u8>>> {
        let table = self.db.begin_read()?.open_table(META)?;
        Ok(table.get(key)?.map(|bytes| bytes.value().to_vec()))
    }

    fn number(&self, key: &str) -> Io<Option<u64>> {
        Ok(self.raw(key)?.and_then(|bytes| bytes.try_into().ok()).map(u64::from_be_bytes))
    }

    fn cluster(&self) -> Io<Option<ClusterId>> {
        Ok(self.raw(CLUSTER)?.and_then(|bytes| ClusterId::parse(&bytes)))
    }

    fn get<T: Message + Default>(&self, key: &str) -> Io<Option<T>> {
        self.raw(key)?.map(|bytes| decode(&bytes)).transpose()
    }

    /// Runs a write transaction. On a file it uses two-phase commit, unless the disk is slow. Without two-phase commit,
    /// redb mistakes a flipped bit in its last commit for a power cut, and silently rolls back to the previous commit.
    fn write(&self, durability: Durability, run: impl FnOnce(&WriteTransaction) -> Io<()>) -> Io<()> {
        let mut write = self.db.begin_write()?;
        write.set_two_phase_commit(matches!(self.medium, Medium::File) && !self.shared.is_slow.load(Ordering::Relaxed));
        write.set_durability(durability)?;
        run(&write)?;
        Ok(write.commit()?)
    }

    fn put(&self, key: &'static str, value: &[u8], durability: Durability) -> Io<()> {
        self.write(durability, |write| {
            write.open_table(META)?.insert(key, value)?;
            Ok(())
        })
    }

    /// Whether the last start was with `--force-new-cluster`.
    pub(crate) fn was_forced(&self) -> Result<bool, StorageError> {
        self.raw(FORCED).map(|mark| mark.is_some()).map_err(|e| self.failed(e))
    }

    /// Notes whether this start is with `--force-new-cluster`.
    pub fn set_forced(&self, is_forced: bool) -> Result<(), StorageError> {
        self.mark(FORCED, is_forced).map_err(|e| self.failed(e))
    }

    /// Durably adds or removes a key that has no value.
    fn mark(&self, key: &'static str, is_set: bool) -> Io<()> {
        self.write(Durability::Immediate, |write| {
            let mut meta = write.open_table(META)?;
            if is_set {
                meta.insert(key, [].as_slice())?;
            } else {
                meta.remove(key)?;
            }
            Ok(())
        })
    }

    /// Reassigns the store to the new cluster `cluster`, whose log starts after `last`, the old log's last entry. If
    /// the old log was empty, the store becomes that of a new member again. `snapshot` is the state up to `last`, or
    /// `None` if a checkpoint already holds it.
    pub(crate) fn replace_cluster(
        &self,
        cluster: ClusterId,
        last: Option<LogId>,
        snapshot: Option<&wire::Snapshot>,
    ) -> Result<(), StorageError> {
        let replaced = self.write(Durability::Immediate, |write| {
            write.open_table(LOG)?.retain(|_, _| false)?;
            let mut meta = write.open_table(META)?;
            let Some(last) = last else {
                *self.shared.history.lock() = History::default();
                meta.remove(VOTE)?;
                return Ok(());
            };
            if let Some(snapshot) = snapshot {
                meta.insert(SNAPSHOT, snapshot.encode_to_vec().as_slice())?;
            }
            self.put_purged(&mut meta, last)?;
            meta.insert(COMMITTED, codec::log_id(&last).encode_to_vec().as_slice())?;
            meta.insert(CLUSTER, cluster.bytes().as_ref())?;
            meta.insert(FORCED, [].as_slice())?;
            Ok(())
        });
        replaced.and_then(|()| self.finish_purge()).map_err(|e| self.failed(e))
    }

    /// Runs slow, synchronous work on a blocking thread. With a simulated disk it runs inline, because a second thread
    /// would make the order of events nondeterministic.
    pub(crate) async fn compute<T: Send + 'static>(
        &self,
        run: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, JoinError> {
        match self.medium {
            Medium::Simulated(_) => Ok(run()),
            Medium::Memory | Medium::File | Medium::Overlay => tokio::task::spawn_blocking(run).await,
        }
    }

    /// Runs a transaction, on a blocking thread if it may wait for a disk.
    async fn run<T: Send + 'static>(&self, run: impl FnOnce(&Self) -> Io<T> + Send + 'static) -> Io<T> {
        match &self.medium {
            Medium::Memory => run(self),
            Medium::File | Medium::Overlay => {
                let store = self.clone();
                let result = tokio::task::spawn_blocking(move || run(&store)).await;
                result.unwrap_or_else(|error| Err(redb::Error::Io(io::Error::other(error))))
            }
            Medium::Simulated(settling) => {
                let result = run(self);
                settling().await;
                result
            }
        }
    }
}

fn builder() -> Builder {
    let mut builder = Builder::new();
    builder.set_cache_size(CACHE_BYTES);
    builder
}

fn io_error(error: redb::Error) -> io::Error {
    match error {
        redb::Error::Io(error) => error,
        redb::Error::Corrupted(_) => io::Error::new(io::ErrorKind::InvalidData, error),
        other => io::Error::other(other),
    }
}

fn corrupted(what: &str) -> redb::Error {
    redb::Error::Corrupted(what.to_owned())
}

fn decode<T: Message + Default>(bytes: &[u8]) -> Io<T> {
    T::decode(bytes).map_err(|e| corrupted(&e.to_string()))
}
