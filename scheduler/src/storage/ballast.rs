//! A file that only takes space. It is removed when the volume fills up, so that jobs can still be deleted.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use rustix::fs::{FallocateFlags, fallocate, statfs};

/// Its size is this fraction of the volume, up to a limit.
const SHARE: u64 = 32;
const MOST: u64 = 16 << 20;
/// It is created if so many times its size is free.
const PLENTY: u64 = 8;
/// Files there take memory.
const TMPFS: u32 = 0x0102_1994;

pub fn path(store: &Path) -> PathBuf {
    store.with_added_extension("reserve")
}

pub fn release(store: &Path) {
    // It may not exist.
    drop(fs::remove_file(path(store)));
}

/// Creates or removes the file beside `store`, as the `free` bytes of its `volume` demand.
pub fn adjust(store: &Path, volume: u64, free: u64) {
    let (size, exists) = (MOST.min(volume / SHARE), path(store).exists());
    let is_memory = || statfs(store).is_ok_and(|disk| u32::try_from(disk.f_type) == Ok(TMPFS));
    let create = || -> io::Result<()> {
        let file = File::create(path(store))?;
        // Some file systems cannot do that, and keep the empty file.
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
