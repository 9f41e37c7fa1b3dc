//! Derives the size limits for jobs from this replica's flags, its memory limit, and the volumes of all replicas.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use raft::LogLimits;
use runtime::resources;
use tokio::time::Instant;

use crate::core::{Quotas, Room, Space};
use crate::grpc::status::Refusal;
use crate::repair;
use crate::storage::ballast;
use crate::storage::paths::folder_of;

/// Bytes of volume needed per byte of jobs. The jobs are on disk twice while a snapshot arrives or their files are
/// merged. The last third is for the reserve above the quota, for deleted jobs, and for the Raft log.
const ON_DISK: u64 = 3;
/// Bytes of the container's memory limit needed per byte of jobs that are loaded at once, as for a list.
const IN_MEMORY: u64 = 4;
/// Upper bound in bytes on the jobs that are loaded at once.
const MAX_IN_MEMORY: usize = 896 << 20;
/// Bytes of Raft log that are kept after a checkpoint, for replicas that are slightly behind. A small volume keeps
/// less.
const LOG_KEPT: u64 = 64 << 20;
/// While a replica catches up, the log may grow to the usable space divided by this number.
const LOG_SHARE: u64 = 10;
/// Upper bound in bytes on the log, however large the volume is, because each entry also takes some memory.
const MAX_LOG: u64 = 1 << 30;
/// How long a follower's last report of its volume is taken into account.
const REPORT_HOLDS: Duration = Duration::from_secs(10);

/// The current size limits. Clones share the measurements of the volumes.
#[derive(Clone, Debug)]
pub struct Limits {
    /// Size limit of a single job, in bytes.
    pub job: usize,
    /// Limit in bytes on the jobs that are loaded into memory at once, as for a list.
    pub in_memory: usize,
    /// The quotas as the flags set them, before the size of the volumes is considered.
    flags: Quotas,
    /// The path of the store's main file, which may not exist yet.
    store: PathBuf,
    space: Arc<Mutex<Space>>,
    /// On the leader: the last report of each follower.
    followers: Arc<Mutex<BTreeMap<u64, Reported>>>,
}

#[derive(Clone, Copy, Debug)]
struct Reported {
    usable: u64,
    room: Room,
    at: Instant,
}

fn size(bytes: u64) -> usize {
    bytes.try_into().unwrap_or(usize::MAX)
}

/// Bytes of jobs that can be loaded at once under the container's memory limit.
fn memory() -> usize {
    size(resources::memory_limit().unwrap_or(u64::MAX) / IN_MEMORY)
}

impl Limits {
    pub fn new(store: &Path, flags: Quotas, job: usize) -> Self {
        let in_memory = MAX_IN_MEMORY.min(memory());
        let space = Arc::new(Mutex::new(Space::UNKNOWN));
        let limits = Self { job, in_memory, flags, store: store.to_owned(), space, followers: Arc::default() };
        limits.measure(0);
        limits
    }

    pub fn store(&self) -> &Path {
        &self.store
    }

    /// The latest measurement of this replica's volume.
    pub fn space(&self) -> Space {
        *self.space.lock()
    }

    /// Sets the measurement directly, for a simulated disk that has no path to measure.
    pub fn set_space(&self, space: Space) {
        *self.space.lock() = space;
    }

    /// Measures the volume, which may have been enlarged or have other users, and creates or removes the file that
    /// reserves disk space (see `ballast`). Blocks on the disk. For `rewrite`, see [`Space::rewrite`].
    pub fn measure(&self, rewrite: u64) {
        let Some(disk) = self.store.ancestors().skip(1).find_map(|folder| rustix::fs::statvfs(folder).ok()) else {
            return;
        };
        let (volume, reserved) = (disk.f_blocks * disk.f_frsize, used(&ballast::path(&self.store)));
        let free = disk.f_bavail * disk.f_frsize + reserved;
        ballast::adjust(&self.store, volume, free - reserved);
        let stores = [self.store.clone(), repair::damaged_copy(&self.store)];
        let usable = free + stores.iter().map(|store| used(store) + used(&folder_of(store))).sum::<u64>();
        self.set_space(Space { volume, free, usable, rewrite });
    }

    /// Records a follower's report of its volume: the bytes that its store can use in total, and how much room is left.
    pub fn reported(&self, follower: u64, usable: u64, room: Room) {
        let mut followers = self.followers.lock();
        followers.retain(|_, report| report.at.elapsed() < REPORT_HOLDS);
        followers.insert(follower, Reported { usable, room, at: Instant::now() });
    }

    /// The usable bytes of the smallest volume, and the room on the fullest.
    fn worst(&self) -> (u64, Room) {
        let (own, followers) = (self.space(), self.followers.lock());
        let recent = followers.values().filter(|report| report.at.elapsed() < REPORT_HOLDS);
        recent.fold((own.usable, own.room()), |(usable, room), other| (usable.min(other.usable), room.max(other.room)))
    }

    /// Maximum bytes of jobs that the smallest volume can hold.
    fn capacity(&self) -> usize {
        size(self.worst().0 / ON_DISK)
    }

    pub fn quotas(&self) -> Quotas {
        Quotas { total: self.flags.total.min(self.capacity()), room: self.worst().1, ..self.flags }
    }

    /// Maximum bytes of jobs that can be migrated from upstream's scheduler. Memory limits this too, because they are
    /// all loaded at once.
    pub fn takeover(&self) -> usize {
        self.capacity().min(memory())
    }

    pub fn log(&self) -> LogLimits {
        let max = MAX_LOG.min(self.space().usable / LOG_SHARE);
        LogLimits { keep: LOG_KEPT.min(max / 2), max }
    }

    pub fn check_job(&self, size: usize) -> Result<(), Refusal> {
        if size > self.job { Err(Refusal::TooLarge { size, max: self.job }) } else { Ok(()) }
    }
}

/// Disk usage of a file or folder, in bytes. Files that disappear during the scan count as zero.
fn used(path: &Path) -> u64 {
    let inside = fs::read_dir(path).into_iter().flatten().flatten().map(|entry| used(&entry.path()));
    fs::metadata(path).map_or(0, |file| 512 * file.blocks()) + inside.sum::<u64>()
}

#[cfg(test)]
mod tests {
    use super::*;

    const NONE: Quotas = Quotas::NONE;

    #[test]
    fn only_the_volume_and_the_flags_limit_jobs() {
        let total = |flags, space: u64| {
            let limits = Limits { in_memory: 64 << 20, ..Limits::new(Path::new("/jobs.redb"), flags, 0) };
            limits.set_space(Space { usable: space, ..Space::UNKNOWN });
            limits.quotas().total >> 20
        };
        assert_eq!(total(NONE, 30 << 30), 10 << 10);
        assert_eq!(total(NONE, 240 << 20), 80);
        assert_eq!(total(Quotas { total: 40 << 20, ..NONE }, 240 << 20), 40);
    }

    #[tokio::test(start_paused = true)]
    async fn the_smallest_and_the_fullest_volume_count_while_their_replicas_report() {
        let limits = Limits::new(Path::new(""), NONE, 0);
        limits.set_space(Space { usable: 900 << 20, ..Space::UNKNOWN });
        limits.reported(1, 300 << 20, Room::Enough);
        limits.reported(2, 600 << 20, Room::Short);
        assert_eq!(limits.quotas(), Quotas { total: 100 << 20, room: Room::Short, ..NONE });
        tokio::time::advance(REPORT_HOLDS).await;
        assert_eq!(limits.quotas(), Quotas { total: 300 << 20, ..NONE });
    }

    #[test]
    fn the_volume_of_a_store_that_does_not_exist_yet_is_known() {
        let folder = tempfile::tempdir().expect("a folder");
        let limits = Limits::new(&folder.path().join("a/b/jobs.redb"), NONE, 0);
        assert!((1..u64::MAX).contains(&limits.space().usable));
    }
}
