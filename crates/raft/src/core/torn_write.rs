//! Decides whether an unreadable record in the write-ahead log is a torn write, which a crash interrupted, or
//! corruption.
//!
//! Only the last append can be torn. That leaves a file that is too short, or sectors of zeros. An append can have
//! several *rows*, the records that each hold one log entry. Sectors reach the disk in any order, so intact rows of
//! that append may follow the broken one.

/// Size of a disk sector in bytes, the smallest unit that a disk writes.
const SECTOR: usize = 512;

/// The first unreadable record in the newest file of the write-ahead log.
#[derive(Clone, Copy, Debug)]
pub struct BrokenRecord<'a> {
    /// The whole content of the file, so that offsets align with sectors.
    pub file: &'a [u8],
    /// Byte offset of the record in the file.
    pub offset: usize,
    /// The record claims more bytes than the file has.
    pub is_short: bool,
    /// The intact rows that follow the broken record.
    pub later: &'a [IntactRow],
}

/// A row with the right checksum.
#[derive(Clone, Copy, Debug)]
pub struct IntactRow {
    /// Byte offset of the row in the file.
    pub offset: usize,
    /// Log index of the entry in the row.
    pub index: u64,
    /// The commit index stored in the row. The entries up to it had been synced before the row was written.
    pub synced: Option<u64>,
}

impl BrokenRecord<'_> {
    /// Whether an interrupted write explains the broken record. Damage to the last append can look the same.
    pub fn is_torn(&self) -> bool {
        let Some(next) = self.later.first() else {
            return self.is_short || self.has_empty_sector_before(self.file.len());
        };
        let was_synced = self.later.iter().any(|row| row.synced >= Some(next.index));
        !was_synced && self.has_empty_sector_before(next.offset)
    }

    /// Whether a sector between the start of the record and `end` is all zeros. In the first sector only the part from
    /// the record's start counts, because the rest holds earlier records.
    fn has_empty_sector_before(&self, end: usize) -> bool {
        let boundary = self.offset.next_multiple_of(SECTOR).min(end);
        let mut sectors = self.file[boundary..end].chunks(SECTOR).chain([&self.file[self.offset..boundary]]);
        sectors.any(|sector| !sector.is_empty() && sector.iter().all(|byte| *byte == 0))
    }
}
