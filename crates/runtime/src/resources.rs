//! Memory and disk space that the process may use.

use std::io;
use std::path::Path;

pub use client_limits::memory_limit;

/// Free bytes on the disk of a folder.
pub fn free_space(folder: &Path) -> io::Result<u64> {
    let disk = rustix::fs::statvfs(folder)?;
    Ok(disk.f_bavail * disk.f_frsize)
}
