//! Parses the files of a write-ahead log directly, because opening the log with `raft-log` would modify them.
//!
//! A file is a sequence of `raft-log` records. A *row* is a record that holds one Raft entry.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::fs::{self, File};
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::ops::Range;
use std::path::{Path, PathBuf};

use parking_lot::Mutex;
use raft_log::chunked_wal::Config;
use raft_log::codeq::Decode as _;
use raft_log::{RaftLogAction, RaftLogRecord, WALRecord};

use super::wal::{FILE_BYTES, Row, Rows, committed_in, entry_bytes};
use crate::core::IntactRow;

pub type WalRecord = RaftLogRecord<Rows>;

pub struct WalFile {
    /// Byte offset of this file in the whole log, counting purged files too.
    pub start: u64,
    is_empty: bool,
    pub path: PathBuf,
}

/// Returns the non-empty files in log order, and whether empty files follow them. A crash can leave those, because a
/// new file is created before the previous one is synced. An empty file anywhere else is an error.
pub fn list(folder: &Path) -> io::Result<(Vec<WalFile>, bool)> {
    let mut files = list_all(folder)?;
    let empty = files.split_off(files.iter().rposition(|file| !file.is_empty).map_or(0, |last| last + 1));
    match files.iter().find(|file| file.is_empty) {
        Some(file) => Err(damaged(format!("{} is empty", file.name()))),
        None => Ok((files, !empty.is_empty())),
    }
}

fn list_all(folder: &Path) -> io::Result<Vec<WalFile>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if let Ok(start) = Config::parse_chunk_file_name(&path.file_name().unwrap_or_default().to_string_lossy()) {
            files.push(WalFile { start, is_empty: path.metadata()?.len() == 0, path });
        }
    }
    files.sort_by_key(|file| file.start);
    Ok(files)
}

/// Returns the record that begins at `offset`, and its end.
pub fn record_at(file: &[u8], offset: usize) -> io::Result<(WalRecord, usize)> {
    let mut rest = &file[offset..];
    let record = WalRecord::decode(&mut rest)?;
    Ok((record, file.len() - rest.len()))
}

pub fn into_row(record: WalRecord) -> Option<Row> {
    match record {
        WALRecord::Action(RaftLogAction::Append((_, index), row)) => Some((index, row)),
        WALRecord::Action(_) | WALRecord::Checkpoint(_) => None,
    }
}

pub fn damaged(what: impl Display) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what.to_string())
}

impl WalFile {
    pub fn broken_at(&self, offset: usize) -> io::Error {
        damaged(format!("the record at byte {offset} of {} cannot be read", self.name()))
    }

    /// Fails unless the file before this one ends at `expected`.
    pub fn check_start(&self, expected: u64) -> io::Result<()> {
        if self.start == expected {
            Ok(())
        } else {
            Err(damaged(format!("records before {} are missing", self.name())))
        }
    }

    /// Fails if `content`, the bytes of this file, has lost its beginning. Each file must start with a checkpoint
    /// record, which repeats the state of the log.
    pub fn check_beginning(&self, content: &[u8]) -> io::Result<()> {
        match record_at(content, 0) {
            Ok((WALRecord::Action(_), _)) => Err(damaged(format!("the beginning of {} is missing", self.name()))),
            _ => Ok(()),
        }
    }

    fn name(&self) -> impl Display {
        self.path.file_name().unwrap_or_default().display()
    }
}

/// A read-only view of the write-ahead log of a member that is not running.
#[derive(Default)]
pub struct StoppedWal {
    /// Byte offset at which the last readable file ends. Only `read_remains` sets it.
    pub end: u64,
    files: Mutex<Vec<File>>,
    /// For each log index, the position of its file in `files`, and the row's byte range in that file.
    rows: BTreeMap<u64, (usize, Range<usize>)>,
}

impl StoppedWal {
    /// Reads and verifies all records, ignoring the last `torn` bytes of the newest file.
    pub fn read(folder: &Path, torn: usize) -> io::Result<Self> {
        let (files, mut wal, mut expected) = (list(folder)?.0, Self::default(), None);
        for (number, file) in files.iter().enumerate() {
            file.check_start(expected.unwrap_or(file.start))?;
            let bytes = fs::read(&file.path)?;
            expected = Some(file.start + bytes.len() as u64);
            let (mut offset, length) = (0, bytes.len() - if number + 1 == files.len() { torn } else { 0 });
            while offset < length {
                let (record, end) = record_at(&bytes, offset).map_err(|_| file.broken_at(offset))?;
                wal.apply(&record, (number, offset..end));
                offset = end;
            }
            wal.files.get_mut().push(File::open(&file.path)?);
        }
        Ok(wal)
    }

    /// Reads a damaged log, skipping unreadable records. Also returns errors that describe unreadable files and file
    /// ends.
    pub fn read_remains(folder: &Path) -> io::Result<(Self, Vec<io::Error>)> {
        let (mut wal, mut faults) = (Self::default(), Vec::new());
        let files = list_all(folder)?;
        // A full file is always followed by another one, so the newest file must be partly filled.
        let is_last = |file: &WalFile| file.path.metadata().is_ok_and(|it| (1..FILE_BYTES as u64).contains(&it.len()));
        if !files.last().is_some_and(is_last) {
            faults.push(damaged("the end of the log, because its newest file is empty or missing"));
        }
        for file in files {
            let (number, bytes) = (wal.files.get_mut().len(), crate::log::uncached::read_remains(&file.path));
            let Ok(bytes) = bytes.map_err(|error| faults.push(damaged(format!("{}: {error}", file.name())))) else {
                continue;
            };
            wal.end = file.start + bytes.len() as u64;
            let mut offset = 0;
            while offset < bytes.len() {
                if let Ok((record, end)) = record_at(&bytes, offset) {
                    wal.apply(&record, (number, offset..end));
                    offset = end;
                } else {
                    let next = rows_after(&bytes, offset).first().map(|row| row.offset);
                    // A gap before an intact row needs no error, because it shows as missing indexes.
                    faults.extend(next.is_none().then(|| damaged(format!("{} from byte {offset} on", file.name()))));
                    offset = next.unwrap_or(bytes.len());
                }
            }
            wal.files.get_mut().push(File::open(&file.path)?);
        }
        Ok((wal, faults))
    }

    fn apply(&mut self, record: &WalRecord, place: (usize, Range<usize>)) {
        let WALRecord::Action(action) = record else { return };
        match action {
            RaftLogAction::Append((_, index), _) => drop(self.rows.insert(*index, place)),
            RaftLogAction::TruncateAfter(last) => drop(self.rows.split_off(&last.map_or(0, |(_, index)| index + 1))),
            RaftLogAction::PurgeUpto((_, last)) => self.rows = self.rows.split_off(&(last + 1)),
            RaftLogAction::SaveVote(_) | RaftLogAction::Commit(_) => {}
        }
    }

    /// The index of the last row.
    pub fn last_index(&self) -> Option<u64> {
        self.rows.keys().next_back().copied()
    }

    /// The first row in the range.
    pub fn first_in(&self, range: Range<u64>) -> io::Result<Option<Row>> {
        let first = self.rows.range(range.start..).next().filter(|(index, _)| range.contains(*index));
        let Some((_, (number, place))) = first else { return Ok(None) };
        let (mut files, mut bytes) = (self.files.lock(), vec![0; place.len()]);
        files[*number].seek(SeekFrom::Start(place.start as u64))?;
        files[*number].read_exact(&mut bytes)?;
        Ok(into_row(record_at(&bytes, 0)?.0))
    }
}

/// The layout of a row's header: the record type, an id of `ID_BYTES`, and the length of the content. `ROW_HEADER` is
/// their total size in bytes.
pub(super) const ROW_TYPE: [u8; 4] = 1_u32.to_be_bytes();
pub(super) const ID_BYTES: usize = 16;
pub(super) const ROW_HEADER: usize = 24;
/// The search for intact rows gives up after reading this multiple of the file's size. Only user data that consists of
/// row headers can reach the limit.
const MAX_PASSES: usize = 16;

/// The intact rows after the broken record at `offset`.
pub fn rows_after(file: &[u8], offset: usize) -> Vec<IntactRow> {
    rows_from(file, offset + least_size(&file[offset..]))
}

/// Scans for intact rows by trying each byte from `offset` on as the start of a row.
pub(super) fn rows_from(file: &[u8], mut offset: usize) -> Vec<IntactRow> {
    let (mut rows, mut read) = (Vec::new(), 0);
    while offset < file.len() && read < MAX_PASSES * file.len() {
        if let Some(length) = claimed_length(&file[offset..]).filter(|length| *length < file.len() - offset) {
            read += ROW_HEADER + length;
            if let Ok((record, end)) = record_at(file, offset)
                && let Some((index, row)) = into_row(record)
            {
                rows.push(IntactRow { offset, index, synced: committed_in(&row) });
                offset = end;
                continue;
            }
        }
        offset += 1;
    }
    rows
}

/// The length of the content, if these bytes begin like a row.
fn claimed_length(bytes: &[u8]) -> Option<usize> {
    let length = bytes.strip_prefix(&ROW_TYPE)?.get(ID_BYTES..)?.first_chunk()?;
    Some(u32::from_be_bytes(*length) as usize)
}

/// Returns how many bytes certainly belong to this broken record. The search for rows skips them, because anything in
/// there that looks like a row is user data.
fn least_size(record: &[u8]) -> usize {
    let entry = claimed_length(record).and_then(|length| entry_bytes(&record[ROW_HEADER..], length));
    entry.map_or(1, |bytes| ROW_HEADER + bytes)
}
