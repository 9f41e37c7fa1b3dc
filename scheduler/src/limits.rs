//! The size limits of jobs on this replica: those of its flags, of its volume, and of its memory.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use raft::{LogLimits, MAX_SNAPSHOT};
use runtime::resources;

use crate::core::Quotas;
use crate::replicated_state::FORMAT_2;
use crate::status::Refusal;
use crate::volume::folder_of;

/// Bytes of the volume for each byte of jobs. They are there twice while a snapshot arrives or their files are merged.
/// The rest is for the reserve, for deleted jobs, and for the log.
const ON_DISK: u64 = 3;
/// The same in format 1, whose file has two snapshots at times, each with up to twice its size.
const ON_DISK_IN_FORMAT_1: u64 = 8;
/// Bytes of memory for each byte of jobs that are in memory at once.
const IN_MEMORY: u64 = 4;
/// Largest size of jobs in one message. Even if encoding lengthens them, they fit into a snapshot of format 1.
const MAX_IN_MEMORY: usize = MAX_SNAPSHOT / 8 * 7;
/// The log that is kept for replicas that are behind, and how much of the volume it may take while one catches up.
const LOG_KEPT: u64 = 64 << 20;
const LOG_SHARE: u64 = 10;
/// Each entry of the log also takes some memory.
const MAX_LOG: u64 = 1 << 30;

/// Clones share the size of the volume.
#[derive(Clone, Debug)]
pub struct Limits {
    /// Of a single job.
    pub job: usize,
    /// Of jobs that are in memory at once: in a list, or a snapshot of format 1.
    pub in_memory: usize,
    flags: Quotas,
    /// File of the store, which may not exist yet.
    store: PathBuf,
    /// Bytes that the store has and that are free.
    space: Arc<AtomicU64>,
    free: Arc<AtomicU64>,
}

fn size(bytes: u64) -> usize {
    bytes.try_into().unwrap_or(usize::MAX)
}

/// Size of the jobs that fit into the memory of the container.
fn memory() -> usize {
    size(resources::memory_limit().unwrap_or(u64::MAX) / IN_MEMORY)
}

impl Limits {
    pub fn new(store: &Path, flags: Quotas, job: usize) -> Self {
        let in_memory = MAX_IN_MEMORY.min(memory());
        let [space, free] = [(); 2].map(|()| Arc::new(u64::MAX.into()));
        let limits = Self { job, in_memory, flags, store: store.to_owned(), space, free };
        limits.measure();
        limits
    }

    /// Bytes of the volume that were free at the last look.
    pub fn free(&self) -> u64 {
        self.free.load(Ordering::Relaxed)
    }

    /// Looks at the volume again, which may have grown or have other users. Waits for the disk.
    pub fn measure(&self) {
        if let Some(free) = self.store.ancestors().skip(1).find_map(|folder| resources::free_space(folder).ok()) {
            self.free.store(free, Ordering::Relaxed);
            self.space.store(free + used(&self.store) + used(&folder_of(&self.store)), Ordering::Relaxed);
        }
    }

    /// Size of the jobs for which the volume has room.
    fn capacity(&self, format: u32) -> usize {
        let space = self.space.load(Ordering::Relaxed);
        if format >= FORMAT_2 { size(space / ON_DISK) } else { size(space / ON_DISK_IN_FORMAT_1).min(self.in_memory) }
    }

    pub fn quotas(&self, format: u32) -> Quotas {
        Quotas { total: self.flags.total.min(self.capacity(format)), ..self.flags }
    }

    /// Size limit of the jobs of upstream's scheduler, all of which are read into memory.
    pub fn takeover(&self) -> usize {
        self.capacity(FORMAT_2).min(memory())
    }

    pub fn log(&self) -> LogLimits {
        let most = MAX_LOG.min(self.space.load(Ordering::Relaxed) / LOG_SHARE);
        LogLimits { keep: LOG_KEPT.min(most / 2), most }
    }

    pub fn check_job(&self, size: usize) -> Result<(), Refusal> {
        if size > self.job { Err(Refusal::TooLarge { size, most: self.job }) } else { Ok(()) }
    }
}

/// Bytes that a file or folder takes. What disappears meanwhile takes none.
fn used(path: &Path) -> u64 {
    let inside = fs::read_dir(path).into_iter().flatten().flatten().map(|entry| used(&entry.path()));
    fs::metadata(path).map_or(0, |file| 512 * file.blocks()) + inside.sum::<u64>()
}

#[cfg(test)]
mod tests {
    use super::*;

    const NONE: Quotas = Quotas { total: usize::MAX, each: usize::MAX };

    #[test]
    fn only_the_volume_and_the_flags_limit_jobs_in_format_2() {
        let totals = |flags, space: u64| {
            let limits = Limits { in_memory: 64 << 20, ..Limits::new(Path::new("/jobs.redb"), flags, 0) };
            limits.space.store(space, Ordering::Relaxed);
            [1, 2].map(|format| limits.quotas(format).total >> 20)
        };
        assert_eq!(totals(NONE, 30 << 30), [64, 10 << 10]);
        assert_eq!(totals(NONE, 240 << 20), [30, 80]);
        assert_eq!(totals(Quotas { total: 40 << 20, ..NONE }, 240 << 20), [30, 40]);
    }

    #[test]
    fn the_volume_of_a_store_that_does_not_exist_yet_is_known() {
        let folder = tempfile::tempdir().expect("a folder");
        let limits = Limits::new(&folder.path().join("a/b/jobs.redb"), NONE, 0);
        assert!((1..u64::MAX).contains(&limits.space.load(Ordering::Relaxed)));
    }
}
