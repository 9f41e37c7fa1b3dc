//! Decides whether a broken record is a write that a crash interrupted, or damage.
//!
//! Only the last append can be interrupted. It leaves a file that is too short, or sectors of zeros. Its sectors reach
//! the disk in any order, so some of its rows may be intact behind a broken one.

/// Disks write at least so many bytes at once.
const SECTOR: usize = 512;

/// The first record in the last file of a log that cannot be read.
#[derive(Clone, Copy, Debug)]
pub struct BrokenRecord<'a> {
    /// The file from its first byte, where its sectors begin.
    pub file: &'a [u8],
    /// Where the record begins.
    pub offset: usize,
    /// The record claims more bytes than the file has.
    pub is_short: bool,
    /// What can be read behind it.
    pub later: &'a [IntactRow],
}

/// A row with the right checksum.
#[derive(Clone, Copy, Debug)]
pub struct IntactRow {
    /// Bytes of the file before this row.
    pub offset: usize,
    /// Index of its entry.
    pub index: u64,
    /// The entries up to this one were on the disk before the row was written.
    pub synced: Option<u64>,
}

impl BrokenRecord<'_> {
    /// Whether a crash explains it. Damage to the last append can look the same.
    pub fn is_torn(&self) -> bool {
        let Some(next) = self.later.first() else {
            return self.is_short || self.has_empty_sector_before(self.file.len());
        };
        let was_synced = self.later.iter().any(|row| row.synced >= Some(next.index));
        !was_synced && self.has_empty_sector_before(next.offset)
    }

    /// The record's first sector begins with earlier records.
    fn has_empty_sector_before(&self, end: usize) -> bool {
        let boundary = self.offset.next_multiple_of(SECTOR).min(end);
        let mut sectors = self.file[boundary..end].chunks(SECTOR).chain([&self.file[self.offset..boundary]]);
        sectors.any(|sector| !sector.is_empty() && sector.iter().all(|byte| *byte == 0))
    }
}
