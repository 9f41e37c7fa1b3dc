//! Finds and removes a *torn tail*: an incomplete write that a crash left at the end of the write-ahead log.
//!
//! The recovery in `raft-log` is not used. It rejects some torn tails, and would mistake a damaged length field
//! anywhere in the last file for one.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use super::wal::FILE_BYTES;
use super::wal_files::{damaged, list, record_at, rows_after};
use super::{Io, Store};
use crate::core::BrokenRecord;
use crate::log::uncached;

/// Name of the file, next to the log's folder, that keeps a copy of the most recently dropped tail.
const KEPT: &str = "torn-tail";

pub struct TornTail {
    file: PathBuf,
    offset: usize,
    /// The bytes to drop. Empty if this file is intact, but the next file is empty or missing.
    pub bytes: Vec<u8>,
}

/// How the records of a log file end: intact, or at the byte offset of a torn write or of corruption.
#[derive(Debug, PartialEq, Eq)]
pub enum End {
    Whole,
    TornAt(usize),
    DamagedAt(usize),
}

impl TornTail {
    /// Returns the log's torn tail, if it has one, without changing any file. Fails with [`io::ErrorKind::InvalidData`]
    /// if the last file is damaged in a way that no crash explains.
    pub fn find(folder: &Path) -> io::Result<Option<Self>> {
        let (mut files, has_empty_file) = list(folder)?;
        let last = files.pop().ok_or_else(|| damaged("its files are empty"))?;
        let mut bytes = uncached::read(&last.path)?;
        last.check_beginning(&bytes)?;
        match end_of(&bytes) {
            // A full file is always followed by another one, whose first record is written immediately.
            End::Whole if has_empty_file || bytes.len() >= FILE_BYTES => {
                Ok(Some(Self { file: last.path, offset: bytes.len(), bytes: Vec::new() }))
            }
            End::Whole => Ok(None),
            // The first record of a log is synced before the log is used.
            End::TornAt(0) if files.is_empty() => Err(last.broken_at(0)),
            End::TornAt(offset) => Ok(Some(Self { file: last.path, offset, bytes: bytes.split_off(offset) })),
            End::DamagedAt(offset) => Err(last.broken_at(offset)),
        }
    }
}

pub fn end_of(file: &[u8]) -> End {
    let mut offset = 0;
    while offset < file.len() {
        match record_at(file, offset) {
            Ok((_, end)) => offset = end,
            Err(error) => {
                let is_short = error.kind() == io::ErrorKind::UnexpectedEof;
                let later = rows_after(file, offset);
                let is_torn = BrokenRecord { file, offset, is_short, later: &later }.is_torn();
                return if is_torn { End::TornAt(offset) } else { End::DamagedAt(offset) };
            }
        }
    }
    End::Whole
}

impl Store {
    /// Returns the size in bytes of the incomplete write that [`Store::open_to_read`] ignored, if there was one. The
    /// size is 0 if the log's newest file is empty or missing. If synced bytes are missing from the log's end, returns
    /// their number if it is larger.
    pub fn torn_bytes(&self) -> Option<usize> {
        self.shared.stopped_wal.get()?.1
    }

    /// Cuts the torn tail off the log, and keeps a copy of it. `last` is the index of the last entry that stays. Unless
    /// the dropped entries are known never to have been acknowledged, the store is marked as torn first, so that the
    /// member stays out of elections even if it crashes again in between.
    pub(super) fn drop_tail(&self, tail: &TornTail, last: Option<u64>, folder: &Path) -> Io<()> {
        self.doubt_after(last)?;
        if tail.bytes.is_empty() {
            tracing::warn!(folder = %folder.display(), "the newest file of the log is empty or missing");
            return Ok(());
        }
        let copy = folder.with_file_name(KEPT);
        // A full disk also leaves such a tail, and must not prevent the start.
        let copy = match fs::write(&copy, &tail.bytes) {
            Ok(()) => copy.display().to_string(),
            Err(error) => format!("none: {error}"),
        };
        let file = File::options().write(true).open(&tail.file)?;
        file.set_len(tail.offset as u64)?;
        file.sync_all()?;
        let (file, bytes) = (tail.file.display(), tail.bytes.len());
        tracing::warn!(%file, bytes, copy, "dropped an incomplete write at the end of the log");
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use crate::types::Entry;
    use openraft::EntryPayload;
    use raft_log::codeq::Encode as _;
    use raft_log::{RaftLogAction, WALRecord};

    use super::super::wal_files::WalRecord;
    use super::*;
    use crate::log::store::wal_files::{ID_BYTES, ROW_HEADER, ROW_TYPE, rows_from};
    use crate::transport::codec;

    /// A file, and where each of its rows begins. `appends`: the contents of the rows that are written together. All
    /// earlier ones are committed by then.
    fn written(appends: &[&[&[u8]]]) -> (Vec<u8>, Vec<usize>) {
        let (mut committed, mut file, mut offsets) = (None, Vec::new(), Vec::new());
        for contents in appends {
            let entry = |(index, content): (u64, &&[u8])| Entry {
                log_id: codec::id_of(1, 1, index),
                payload: EntryPayload::Normal(crate::Record(content.to_vec().into())),
            };
            let entries: Vec<_> = (offsets.len() as u64..).zip(*contents).map(entry).collect();
            for (index, row) in super::super::wal::rows(&entries, committed) {
                offsets.push(file.len());
                let record: WalRecord = WALRecord::Action(RaftLogAction::Append((0, index), row));
                record.encode(&mut file).expect("memory");
            }
            committed = entries.last().map(|entry| entry.log_id);
        }
        (file, offsets)
    }

    const SMALL: &[u8] = b"a job";
    const LARGE: &[u8] = &[7; 2000];

    #[test]
    fn a_file_that_is_cut_or_zeroed_from_any_sector_on_is_torn_at_the_row_that_this_breaks() {
        let (file, offsets) = written(&[&[SMALL], &[LARGE, SMALL, LARGE]]);
        assert_eq!(end_of(&file), End::Whole);
        let row_of = |byte| *offsets.iter().rfind(|offset| **offset <= byte).expect("the first is at 0");
        for length in (offsets[1]..file.len()).filter(|length| !offsets.contains(length)) {
            assert_eq!(end_of(&file[..length]), End::TornAt(row_of(length)), "cut to {length} bytes");
        }
        for from in (512..file.len()).step_by(512).chain([offsets[1]]) {
            let mut zeroed = file.clone();
            zeroed[from..].fill(0);
            assert_eq!(end_of(&zeroed), End::TornAt(row_of(from)), "zeros from byte {from}");
        }
    }

    #[test]
    fn a_sector_of_zeros_is_damage_unless_it_may_be_in_the_last_append() {
        let (mut file, offsets) = written(&[&[SMALL], &[LARGE, SMALL, SMALL], &[SMALL]]);
        file[512..1024].fill(0);
        assert_eq!(end_of(&file[..offsets[4]]), End::TornAt(offsets[1]));
        assert_eq!(end_of(&file), End::DamagedAt(offsets[1]));
    }

    #[test]
    fn a_flipped_bit_is_damage_unless_it_makes_the_last_row_too_long() {
        let (file, offsets) = written(&[&[SMALL], &[SMALL], &[SMALL, SMALL]]);
        let header_of_last = offsets[3]..offsets[3] + ROW_HEADER;
        for (byte, bit) in (0..file.len()).flat_map(|byte| (0..8).map(move |bit| (byte, bit))) {
            let mut flipped = file.clone();
            flipped[byte] ^= 1 << bit;
            let (row, end) = (*offsets.iter().rfind(|offset| **offset <= byte).expect("a row"), end_of(&flipped));
            let looks_torn = header_of_last.contains(&byte) && end == End::TornAt(row);
            assert!(end == End::DamagedAt(row) || looks_torn, "bit {bit} of byte {byte}: {end:?}");
        }
    }

    #[test]
    fn rows_in_the_data_of_a_torn_job_are_no_sign_of_damage() {
        let (data, _) = written(&[&[SMALL], &[SMALL], &[SMALL]]);
        let (file, offsets) = written(&[&[SMALL], &[&data]]);
        assert_eq!(end_of(&file[..file.len() - 30]), End::TornAt(offsets[1]));
    }

    /// It would have to read 60 GB to get past this job.
    #[test]
    fn the_search_for_rows_gives_up_in_a_job_that_consists_of_their_headers() {
        let header = [ROW_TYPE.as_slice(), &[7; ID_BYTES], &(2_u32 << 20).to_be_bytes()].concat();
        let (file, _) = written(&[&[&header.repeat(120_000)], &[SMALL]]);
        assert!(rows_from(&file, 1).is_empty());
    }
}
