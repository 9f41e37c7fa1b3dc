//! The *ballast*: a file beside the store that only reserves disk space. It is removed when the volume fills up, so
//! that there is still room to record the deletion of jobs.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use rustix::fs::{FallocateFlags, fallocate, statfs};

/// The ballast's size is that of the volume divided by this number, but at most `MAX_SIZE` bytes.
const SHARE: u64 = 32;
const MAX_SIZE: u64 = 16 << 20;
/// The ballast is created only if more than this many times its size is free.
const PLENTY: u64 = 8;
/// The `statfs` magic number of tmpfs. No ballast is created there, because it would take memory.
const TMPFS: u32 = 0x0102_1994;

pub fn path(store: &Path) -> PathBuf {
    store.with_added_extension("reserve")
}

pub fn release(store: &Path) {
    // The error is ignored, because the file may not exist.
    drop(fs::remove_file(path(store)));
}

/// Removes the ballast of `store` if less than its size is free, and creates it if plenty is. `volume` and `free` are
/// the total and the free bytes of the volume.
pub fn adjust(store: &Path, volume: u64, free: u64) {
    let (size, exists) = (MAX_SIZE.min(volume / SHARE), path(store).exists());
    let is_memory = || statfs(store).is_ok_and(|disk| u32::try_from(disk.f_type) == Ok(TMPFS));
    let create = || -> io::Result<()> {
        let file = File::create(path(store))?;
        // Some file systems do not support `fallocate`. They are left with the empty file.
        Ok(fallocate(file, FallocateFlags::empty(), 0, size)?)
    };
    if exists && free < size {
        release(store);
    } else if !exists
        && free / PLENTY > size
        && store.exists()
        && !is_memory()
        && let Err(error) = create()
    {
        tracing::debug!(%error, "no space is reserved for a full volume");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_is_given_up_when_little_is_free_and_returns_when_plenty_is() {
        // The usual temporary folder may be in memory.
        let folder = tempfile::tempdir_in(env!("CARGO_MANIFEST_DIR")).expect("a folder");
        let store = folder.path().join("jobs.redb");
        fs::write(&store, "").expect("a file");
        let sizes = [900, 32, 31, 200, 300].map(|free| {
            adjust(&store, 1 << 20, free << 10);
            path(&store).metadata().map_or(0, |file| file.len() >> 10)
        });
        assert_eq!(sizes, [32, 32, 0, 0, 32]);
    }
}
