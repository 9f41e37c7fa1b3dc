//! The write-ahead log in which storage format 2 keeps Raft's entries: a folder of files, managed by the crate
//! `raft-log`.
//!
//! A *row* is one encoded entry, and is looked up by its index. The id that `raft-log` gets for it is the pair of the
//! number of truncations so far and the index, so that ids keep growing after a truncation. That is needed because
//! `raft-log` may evict a row from memory if its id is not above the last id of a closed file, and cannot read the row
//! back from the open file.

use std::fs::{self, File};
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use parking_lot::Mutex;
use prost::Message;
use proto::raft::v1 as wire;
use raft_log::api::raft_log_writer::RaftLogWriter as _;
use raft_log::{Callback, Config, RaftLog};

use crate::transport::codec;
use crate::types::{Entry, LogId};

/// Size at which a file of the log is closed and the next one begins. The rows of the open file are also kept in
/// memory.
pub const FILE_BYTES: usize = 8 << 20;
const READ_BUFFER: usize = 256 << 10;
/// Upper bound on the bytes that a row takes in the file in addition to its content.
const ROW_OVERHEAD: usize = 64;

/// Index and content of an entry.
pub type Row = (u64, Vec<u8>);

/// A callback that gets the result of writing rows to the disk.
pub struct Flushed(pub Box<dyn FnOnce(io::Result<()>) + Send>);

impl Callback for Flushed {
    fn send(self, result: io::Result<()>) {
        (self.0)(result);
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rows;

impl raft_log::Types for Rows {
    /// The number of truncations before the row was written, and the row's index.
    type LogId = (u64, u64);
    type LogPayload = Vec<u8>;
    /// The number of truncations so far. It is persisted as the vote of `raft-log`, since Raft's real vote is in redb.
    type Vote = u64;
    type Callback = Flushed;
    type UserData = ();

    fn log_index(id: &(u64, u64)) -> u64 {
        id.1
    }

    fn payload_size(payload: &Vec<u8>) -> u64 {
        payload.len() as u64
    }
}

/// An open write-ahead log. All methods except [`Wal::try_append`] may block on the disk.
pub struct Wal(Mutex<Files>);

struct Files {
    log: RaftLog<Rows>,
    /// Lower bound on the bytes that still fit into the open file.
    room: usize,
}

impl Wal {
    /// Creates an empty log. Removes what an earlier attempt left.
    pub fn create(folder: &Path) -> io::Result<Self> {
        if folder.try_exists()? {
            fs::remove_dir_all(folder)?;
        }
        fs::create_dir_all(folder)?;
        for parent in folder.ancestors().skip(1).take(2) {
            File::open(Path::new(".").join(parent))?.sync_all()?;
        }
        Self::open(folder)
    }

    /// Whether the folder has a log.
    pub fn exists(folder: &Path) -> io::Result<bool> {
        let is_log = |file: fs::DirEntry| file.path().extension().is_some_and(|extension| extension == "wal");
        Ok(folder.try_exists()? && fs::read_dir(folder)?.flatten().any(is_log))
    }

    /// Opens the log. Fails at any unreadable record, so the caller must first remove an incomplete write from the end.
    pub fn open(folder: &Path) -> io::Result<Self> {
        let mut config = Config::new(folder.to_str().ok_or_else(|| io::Error::other("the path is not UTF-8"))?);
        config.log_cache_max_items = Some(0);
        config.wal.chunk_max_size = Some(FILE_BYTES);
        config.wal.read_buffer_size = Some(READ_BUFFER);
        config.wal.truncate_incomplete_record = Some(false);
        config.wal.flush_batch_wait = Some(Duration::ZERO);
        let mut files = Files { log: RaftLog::open(Arc::new(config))?, room: 0 };
        // The previous run may have written rows without syncing them.
        files.sync()?;
        Ok(Self(Mutex::new(files)))
    }

    /// A non-blocking [`Wal::append`]. Returns the arguments as `Err` if the append might need a new file, or the log
    /// is locked by another thread.
    pub fn try_append(&self, rows: Vec<Row>, flushed: Flushed) -> Result<io::Result<()>, (Vec<Row>, Flushed)> {
        let bytes: usize = rows.iter().map(|(_, row)| row.len() + ROW_OVERHEAD).sum();
        let Some(mut files) = self.0.try_lock().filter(|files| bytes < files.room) else { return Err((rows, flushed)) };
        files.room -= bytes;
        Ok(files.append(rows, flushed))
    }

    /// Queues the rows for the writer thread of `raft-log`, which calls `flushed` once they are synced.
    pub fn append(&self, rows: Vec<Row>, flushed: Flushed) -> io::Result<()> {
        let mut files = self.0.lock();
        files.append(rows, flushed)?;
        let used = files.log.stat().open_chunk.size;
        files.room = FILE_BYTES.saturating_sub(usize::try_from(used).unwrap_or(usize::MAX));
        Ok(())
    }

    /// The first row in the range.
    pub fn first_in(&self, range: Range<u64>) -> io::Result<Option<Row>> {
        if range.is_empty() {
            return Ok(None);
        }
        let row = self.0.lock().log.read(range.start, range.end).next().transpose()?;
        Ok(row.map(|((_, index), row)| (index, row)))
    }

    pub fn last(&self) -> io::Result<Option<Row>> {
        let last = self.0.lock().log.log_state().last().copied();
        last.map_or(Ok(None), |(_, index)| self.first_in(index..index + 1))
    }

    /// Returns the index of the last purged row.
    pub fn purged(&self) -> Option<u64> {
        self.0.lock().log.log_state().purged().map(|(_, index)| *index)
    }

    /// Returns the byte offset of the log's end, counted across all files, including purged ones. Waits until
    /// everything before it is written, and also synced if `syncs` is set.
    pub fn end(&self, syncs: bool) -> io::Result<u64> {
        let mut files = self.0.lock();
        let (end, written) = (files.log.stat().open_chunk.global_end, files.begin_flush(syncs)?);
        drop(files);
        written.recv().map_err(io::Error::other)?.map(|()| end)
    }

    /// Returns the last index and the size in bytes of each file.
    pub fn sizes(&self) -> Vec<(u64, u64)> {
        let stat = self.0.lock().log.stat();
        let files = stat.closed_chunks.iter().chain([&stat.open_chunk]);
        files.filter_map(|file| Some((file.log_state.last()?.1, file.size))).collect()
    }

    /// Removes the rows from `since` on, durably.
    pub fn truncate(&self, since: u64) -> io::Result<()> {
        let mut files = self.0.lock();
        let state = files.log.log_state();
        if state.last().is_none_or(|(_, last)| *last < since) {
            return Ok(());
        }
        let start = state.purged().map_or(0, |(_, index)| index + 1);
        let keeps_some = since > 0 && files.id_at(since - 1)?.is_some();
        let truncations = files.truncations() + 1;
        files.log.save_vote(truncations)?;
        files.log.truncate(if keeps_some { since } else { start })?;
        files.sync()
    }

    /// Removes the rows up to `last`, durably.
    pub fn purge(&self, last: u64) -> io::Result<()> {
        let mut files = self.0.lock();
        let id = match files.log.log_state().last() {
            Some((_, end)) if *end <= last => Some((files.truncations(), last)),
            _ => files.id_at(last)?,
        };
        let Some(id) = id else { return Ok(()) };
        files.room = 0;
        files.log.purge(id)?;
        let synced = files.begin_flush(true)?;
        drop(files);
        synced.recv().map_err(io::Error::other)?
    }
}

impl Files {
    fn truncations(&self) -> u64 {
        self.log.log_state().vote().copied().unwrap_or_default()
    }

    fn id_at(&self, index: u64) -> io::Result<Option<(u64, u64)>> {
        Ok(self.log.read(index, index + 1).next().transpose()?.map(|(id, _)| id))
    }

    fn append(&mut self, rows: Vec<Row>, flushed: Flushed) -> io::Result<()> {
        let truncations = self.truncations();
        self.log.append(rows.into_iter().map(|(index, row)| ((truncations, index), row)))?;
        self.log.flush(true, Some(flushed))
    }

    fn sync(&mut self) -> io::Result<()> {
        self.room = 0;
        self.begin_flush(true)?.recv().map_err(io::Error::other)?
    }

    fn begin_flush(&mut self, syncs: bool) -> io::Result<mpsc::Receiver<io::Result<()>>> {
        let (tell, result) = mpsc::channel();
        self.log.flush(syncs, Some(Flushed(Box::new(move |synced| drop(tell.send(synced))))))?;
        Ok(result)
    }
}

/// A row of the write-ahead log.
#[derive(Message)]
pub(super) struct Logged {
    #[prost(message, optional, tag = "1")]
    pub(super) entry: Option<wire::Entry>,
    /// The commit index when the entry was appended, capped at the last entry that had been synced.
    #[prost(message, optional, tag = "2")]
    pub(super) committed: Option<wire::LogId>,
}

pub(super) fn rows(entries: &[Entry], committed: Option<LogId>) -> Vec<Row> {
    let committed = committed.as_ref().map(codec::log_id);
    let row = |entry| Logged { entry: Some(codec::entry(entry)), committed }.encode_to_vec();
    entries.iter().map(|entry| (entry.log_id.index, row(entry))).collect()
}

/// Returns the commit index stored in a row. The entries up to it had been synced before the row was written.
pub(super) fn committed_in(row: &[u8]) -> Option<u64> {
    Some(Logged::decode(row).ok()?.committed?.index)
}

/// Returns the encoded size of the entry at the start of a row, which may be incomplete. Returns `None` unless that
/// size is consistent with `length`, the content length that the row's header claims.
pub(super) fn entry_bytes(row: &[u8], length: usize) -> Option<usize> {
    const ENTRY_TAG: u8 = 0x0a;
    const MAX_AFTER_ENTRY: usize = 40;
    let entry = prost::decode_length_delimiter(row.strip_prefix(&[ENTRY_TAG])?).ok()?;
    let bytes = entry.checked_add(1 + prost::length_delimiter_len(entry))?;
    (length.checked_sub(bytes)? <= MAX_AFTER_ENTRY).then_some(bytes)
}
