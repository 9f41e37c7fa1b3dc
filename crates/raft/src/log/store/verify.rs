//! Scrubs the store's files, to find damage in data that normal operation has not read yet.

use std::io::{self, ErrorKind};
use std::panic::catch_unwind;
use std::path::Path;

use super::overlay::Overlay;
use super::torn_tail::{End, end_of};
use super::wal::Wal;
use super::wal_files::{StoppedWal, damaged, list};
use super::{OpenError, Store, builder};
use crate::log::uncached;

impl Store {
    /// Verifies the checksums of the database `file`, which redb does not do on normal reads. The file must not be
    /// open. A missing or empty file passes, unless its write-ahead log exists.
    pub fn verify_file(file: &Path) -> Result<(), OpenError> {
        let path = file.display().to_string();
        let damaged = |what: &str| OpenError::Damaged { path: path.clone(), what: what.to_owned() };
        if file.metadata().map_or_else(|error| error.kind() == ErrorKind::NotFound, |file| file.len() == 0) {
            let has_log = Wal::exists(&Self::log_folder(file)).unwrap_or_default();
            return if has_log { Err(damaged("the file is empty or missing, but its folder is not")) } else { Ok(()) };
        }
        let check = || builder().create_with_backend(Overlay::open(file)?)?.check_integrity();
        // redb does not validate what it reads, so it can panic on a damaged file.
        let checked = catch_unwind(check).map_err(|_| damaged("the file is not a database"))?;
        checked.map(drop).map_err(|error| OpenError::Database { path, source: Box::new(error.into()) })
    }

    /// Whether the store `file` has a write-ahead log that has never held an entry. An interrupted upgrade of the
    /// storage format leaves such a log.
    pub fn has_unused_log(file: &Path) -> bool {
        let folder = Self::log_folder(file);
        let is_empty = || StoppedWal::read(&folder, 0).and_then(|wal| wal.first_in(0..u64::MAX));
        list(&folder).is_ok_and(|(files, _)| files.iter().all(|file| file.start == 0)) && matches!(is_empty(), Ok(None))
    }

    /// Verifies the files of the write-ahead log, and records any damage as a fault. Blocks. After each file, `read` is
    /// called with its size in bytes, and returns whether to continue.
    pub fn verify_log(&self, read: &mut dyn FnMut(usize) -> bool) {
        let Some((folder, wal)) = self.shared.folder.as_ref().zip(self.wal()) else { return };
        match wal.end(false).and_then(|end| verify(folder, end, read)) {
            // A file was purged meanwhile.
            Err(error) if error.kind() == ErrorKind::NotFound && folder.exists() => {}
            Err(error) => {
                // Record the log's end, so that the next start does not mistake the damage for a torn write. This is
                // best effort.
                drop(self.record_end());
                self.faults.note(&error);
            }
            Ok(()) => {}
        }
    }
}

/// Verifies the log up to the byte offset `end`. Everything before it has been written, so even an incomplete record
/// counts as damage.
fn verify(folder: &Path, end: u64, read: &mut dyn FnMut(usize) -> bool) -> io::Result<()> {
    let (files, _) = list(folder)?;
    let mut reached = files.first().ok_or_else(|| damaged("the files of the log are empty or missing"))?.start;
    for file in files.iter().filter(|file| file.start < end) {
        file.check_start(reached)?;
        let mut bytes = uncached::read(&file.path)?;
        bytes.truncate(usize::try_from(end - file.start).unwrap_or(usize::MAX));
        file.check_beginning(&bytes)?;
        if let End::DamagedAt(offset) | End::TornAt(offset) = end_of(&bytes) {
            return Err(file.broken_at(offset));
        }
        reached += bytes.len() as u64;
        if !read(bytes.len()) {
            return Ok(());
        }
    }
    if reached < end { Err(damaged(format!("the log lacks its last {} bytes", end - reached))) } else { Ok(()) }
}
