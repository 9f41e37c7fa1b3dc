//! Reads files from the disk instead of the page cache. The cache would hide a bit that has flipped on the disk, and
//! would return data whose fsync has failed.

use std::fs::File;
use std::io::{self, Read as _};
use std::os::unix::fs::FileExt as _;
use std::path::Path;

/// Opens a file. On Linux, also evicts its pages from the page cache, except dirty ones.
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
