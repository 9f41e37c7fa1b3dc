//! Reads what a disk has. The page cache hides a bit that flipped there, and shows data whose sync has failed.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

/// Opens a file, and drops its pages from the cache, except those that are still to be written.
pub fn open(path: &Path) -> io::Result<File> {
    let file = File::open(path)?;
    #[cfg(target_os = "linux")]
    if let Err(error) = rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed) {
        tracing::debug!(%error, "a file is read through the page cache");
    }
    Ok(file)
}

/// Reads a whole file.
pub fn read(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    open(path)?.read_to_end(&mut bytes)?;
    Ok(bytes)
}
