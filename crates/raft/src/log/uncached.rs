//! Reads what a disk has. The page cache hides a bit that flipped there, and shows data whose sync has failed.

use std::fs::File;
use std::io::{self, Read as _};
use std::os::unix::fs::FileExt as _;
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

/// Reads a file with zeros in place of its unreadable pages. Fails if none can be read.
pub(crate) fn read_remains(path: &Path) -> io::Result<Vec<u8>> {
    const PAGE: usize = 4096;
    read(path).or_else(|error| {
        let (file, mut has_any) = (open(path)?, false);
        let mut bytes = vec![0; usize::try_from(file.metadata()?.len()).map_err(io::Error::other)?];
        for (offset, page) in (0..).step_by(PAGE).zip(bytes.chunks_mut(PAGE)) {
            has_any |= file.read_exact_at(page, offset).is_ok();
        }
        if has_any { Ok(bytes) } else { Err(error) }
    })
}
