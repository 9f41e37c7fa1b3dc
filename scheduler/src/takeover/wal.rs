//! Reads etcd's write-ahead log. The database may lack the last writes, because etcd acknowledges a write when it is in
//! the log, and stores it in the database within 100 ms or at a regular shutdown.

use std::fs;
use std::path::{Path, PathBuf};

use prost::Message;
use proto::etcd::log_record::Type;
use proto::etcd::{LogEntry, LogRecord};

use super::error::Error;

const DAMAGED: Error = Error::Log("a record does not match its checksum");

/// Returns the consecutive log entries that follow the index `after`. Fails if there is a gap.
///
/// The entries include all writes that this member has acknowledged. The last ones may not have been committed.
pub(super) fn entries(folder: &Path, after: u64) -> Result<Vec<LogEntry>, Error> {
    let mut files = files(folder)?;
    let next = after.saturating_add(1);
    let first = files.iter().rposition(|file| file.begin <= next).ok_or(Error::MissingEntries(next))?;
    let files = files.split_off(first);
    let mut log = Log { after, entries: Vec::new(), checksum: 0 };
    for (number, file) in files.iter().enumerate() {
        log.read(&fs::read(&file.path)?, number + 1 == files.len())?;
    }
    Ok(log.entries)
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct File {
    number: u64,
    /// Index of its first log entry.
    begin: u64,
    path: PathBuf,
}

fn files(folder: &Path) -> Result<Vec<File>, Error> {
    let mut files = Vec::new();
    for file in fs::read_dir(folder)? {
        let path = file?.path();
        let numbers = path.file_name().and_then(|name| name.to_str()?.strip_suffix(".wal")?.split_once('-'));
        let parse = |text| u64::from_str_radix(text, 16).ok();
        if let Some((number, begin)) = numbers.and_then(|(number, begin)| parse(number).zip(parse(begin))) {
            files.push(File { number, begin, path });
        }
    }
    files.sort();
    Ok(files)
}

struct Log {
    after: u64,
    entries: Vec<LogEntry>,
    /// CRC-32C of all data so far.
    checksum: u32,
}

impl Log {
    /// Reads the records of one log file. In the last file (`is_last`), an incomplete final record is ignored, because
    /// it was never acknowledged.
    fn read(&mut self, file: &[u8], is_last: bool) -> Result<(), Error> {
        let mut rest = file;
        while let Some((length, frames)) = rest.split_first_chunk() {
            let length = u64::from_le_bytes(*length);
            if length == 0 {
                break; // The rest was allocated in advance.
            }
            // The low 56 bits are the record's size. If the top bit is set, the highest byte also gives the number of
            // padding bytes after the record.
            let size = usize::try_from(length & !(0xff << 56)).unwrap_or(usize::MAX);
            let [highest, ..] = length.to_be_bytes();
            let padding = if highest >= 0x80 { usize::from(highest & 7) } else { 0 };
            let Some((frame, next)) = frames.split_at_checked(size.saturating_add(padding)) else {
                return if is_last { Ok(()) } else { Err(DAMAGED) };
            };
            match self.take(&frame[..size]) {
                Err(Error::Log(_)) if is_last && is_torn(file.len() - frames.len(), frame) => break,
                result => result?,
            }
            rest = next;
        }
        Ok(())
    }

    fn take(&mut self, record: &[u8]) -> Result<(), Error> {
        let record = LogRecord::decode(record).map_err(|_| DAMAGED)?;
        if record.r#type() == Type::Checksum {
            // Each file begins with the checksum of the files before it, some of which may be deleted.
            self.checksum = record.crc;
            return Ok(());
        }
        let checksum = crc32c(self.checksum, &record.data);
        if checksum != record.crc {
            return Err(DAMAGED);
        }
        self.checksum = checksum;
        if record.r#type() != Type::Entry {
            return Ok(());
        }
        let entry = LogEntry::decode(&*record.data).map_err(|_| DAMAGED)?;
        let Some(position) = entry.index.checked_sub(self.after.saturating_add(1)) else { return Ok(()) };
        let position = usize::try_from(position).unwrap_or(usize::MAX);
        if position > self.entries.len() {
            return Err(Error::MissingEntries(self.after + 1 + self.entries.len() as u64));
        }
        // A later leader replaces uncommitted entries of an earlier one.
        self.entries.truncate(position);
        self.entries.push(entry);
        Ok(())
    }
}

/// Whether a record looks like a torn write: its bytes in at least one disk sector are all zero. `offset` is the
/// record's position in the file.
fn is_torn(offset: usize, record: &[u8]) -> bool {
    const SECTOR: usize = 512;
    let (first, rest) = record.split_at(record.len().min(SECTOR - offset % SECTOR));
    [first].into_iter().chain(rest.chunks(SECTOR)).any(|sector| sector.iter().all(|byte| *byte == 0))
}

/// Extends the CRC-32C `before` with `data`. Pass 0 to start a new checksum.
fn crc32c(before: u32, data: &[u8]) -> u32 {
    !data
        .iter()
        .fold(!before, |crc, byte| (0..8).fold(crc ^ u32::from(*byte), |crc, _| (crc >> 1) ^ (0x82f6_3b78 * (crc & 1))))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Appends a record as etcd does.
    fn append(file: &mut Vec<u8>, checksum: &mut u32, kind: Type, data: Vec<u8>) {
        *checksum = crc32c(*checksum, &data);
        let record = LogRecord { r#type: kind.into(), crc: *checksum, data }.encode_to_vec();
        let padding = record.len().next_multiple_of(8) - record.len();
        let highest = if padding > 0 { 0x80 | padding } else { 0 };
        file.extend((record.len() | (highest << 56)).to_le_bytes());
        file.extend(record);
        file.resize(file.len() + padding, 0);
    }

    /// Writes two files. A second leader replaces uncommitted entries of the first one.
    fn write(folder: &Path) {
        let mut checksum = 0;
        let files = [("0-0.wal", [(1, 1), (1, 2), (1, 3)]), ("1-4.wal", [(1, 4), (2, 3), (2, 4)])];
        for (name, entries) in files {
            let mut file = Vec::new();
            append(&mut file, &mut checksum, Type::Checksum, Vec::new());
            for (term, index) in entries {
                let entry = LogEntry { term, index, ..LogEntry::default() };
                append(&mut file, &mut checksum, Type::Entry, entry.encode_to_vec());
            }
            fs::write(folder.join(name), file).expect("a file");
        }
    }

    #[test]
    fn later_leaders_replace_uncommitted_entries_of_earlier_ones() {
        let folder = tempfile::tempdir().expect("a folder");
        write(folder.path());
        let read = |after| {
            let entries = entries(folder.path(), after).expect("it is readable");
            entries.iter().map(|entry| (entry.term, entry.index)).collect::<Vec<_>>()
        };
        assert_eq!(read(1), [(1, 2), (2, 3), (2, 4)]);
        assert_eq!(read(3), [(2, 4)]);
        assert!(read(4).is_empty());
    }

    #[test]
    fn only_the_last_file_may_end_early() {
        let folder = tempfile::tempdir().expect("a folder");
        write(folder.path());
        let cut = |name| {
            let file = fs::read(folder.path().join(name)).expect("it is there");
            fs::write(folder.path().join(name), &file[..file.len() - 8]).expect("a file");
            entries(folder.path(), 0)
        };
        assert_eq!(cut("1-4.wal").expect("it is readable").len(), 3);
        assert!(matches!(cut("0-0.wal"), Err(Error::Log(_))));
    }
}
