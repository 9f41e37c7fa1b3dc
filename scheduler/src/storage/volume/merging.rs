//! Compacts the files of the jobs' LSM tree on a background thread, as far as the result fits on the volume.
//!
//! Normally one level is merged at a time. All files are merged at once when deleted jobs have left too much garbage.

use std::collections::BTreeSet;
use std::fs;
use std::sync::Arc;

use lsm_tree::AbstractTree as _;
use lsm_tree::compaction::Leveled;
use lsm_tree::file::TABLES_FOLDER;
use runtime::resources;

use super::tree::{Merging, Tree};

/// Target size of a merged file, in bytes.
const FILE_SIZE: u64 = 16 << 20;
/// A merge of all files is due when they take 25 % more than the live rows need, plus this many bytes.
const GARBAGE: u64 = 16 << 20;
/// Replaces `GARBAGE` while disk space is short. The threshold is then a sixteenth more than the live rows need, plus
/// this many bytes.
const GARBAGE_WHEN_SHORT: u64 = 1 << 20;
/// The most bytes that merging one level is assumed to write, when checking whether it fits on the volume.
const LEVEL_STEP: u64 = 768 << 20;
/// Number of unmerged checkpoint files in level 0 at which a merge of all files is due. They pile up when there is no
/// room to merge a level.
const MANY_UNMERGED: usize = 16;

impl Tree {
    /// Asks the merge thread to check whether a merge is due, and starts the thread if necessary. `live` is the new
    /// size of the live rows in bytes, or `None` if it is unchanged.
    pub fn request_merge(self: &Arc<Self>, live: Option<u64>) {
        let mut merging = self.merging.lock();
        (merging.live, merging.is_requested) = (live.or(merging.live), true);
        if !merging.is_running {
            let tree = self.clone();
            let thread = std::thread::Builder::new().name("merge".into()).spawn(move || tree.merge_while_requested());
            // If the thread cannot be started, the next request tries again.
            merging.is_running = thread.is_ok();
        }
    }

    /// Estimates the bytes that a merge of all files would write, or if one is running, has yet to write.
    pub fn rewrite_size(&self) -> u64 {
        let (size, Merging { live, excess, is_rewriting, .. }) = (self.rows.disk_space(), *self.merging.lock());
        let on_disk = || self.table_files().iter().flat_map(fs::metadata).map(|file| file.len()).sum::<u64>();
        let written = if is_rewriting { on_disk().saturating_sub(size) } else { 0 };
        live.map_or(size, |live| size.min(live + excess)).saturating_sub(written)
    }

    fn merge_while_requested(&self) {
        let next = || {
            let mut merging = self.merging.lock();
            merging.is_running = std::mem::take(&mut merging.is_requested);
            merging.is_running
        };
        while next() {
            if let Err(error) = self.merge(false).map_err(|error| self.failure(error)) {
                tracing::warn!(%error, "job files cannot be compacted, so they use more space");
            }
        }
    }

    /// Runs the merges that are due. With `is_urgent`, levels are merged even if the result may not fit on the volume.
    pub fn merge(&self, is_urgent: bool) -> lsm_tree::Result<()> {
        let _guard = self.merge_lock.lock();
        self.remove_unread_files()?;
        let strategy = Arc::new(Leveled::default().with_table_target_size(FILE_SIZE));
        let levels_fit = || self.fits(self.rows.disk_space().min(LEVEL_STEP));
        while (is_urgent || levels_fit()) && self.step(|| self.rows.compact(strategy.clone(), self.watermark()))? {}
        // Deleted jobs keep their space until their files are merged with those of the deletions.
        let Merging { live: Some(live), excess, .. } = *self.merging.lock() else { return Ok(()) };
        let is_short = !self.fits(2 * self.rewrite_size()) || !levels_fit();
        let (share, garbage) = if is_short { (16, GARBAGE_WHEN_SHORT) } else { (4, GARBAGE) };
        let is_due = self.rows.disk_space() > (live + excess) / share * (share + 1) + garbage
            || self.rows.l0_run_count() >= MANY_UNMERGED;
        if is_due && self.fits(self.rewrite_size()) {
            self.merging.lock().is_rewriting = true;
            let merged = self.step(|| self.rows.major_compact(FILE_SIZE, self.watermark()));
            self.merging.lock().is_rewriting = false;
            merged?;
            self.merging.lock().excess = self.rows.disk_space().saturating_sub(live).min(4 * live);
        }
        Ok(())
    }

    /// Whether the volume has room for `bytes`, plus a sixteenth for the Raft log, which keeps growing meanwhile.
    fn fits(&self, bytes: u64) -> bool {
        resources::free_space(self.path()).map_or(true, |free| free > bytes + bytes / 16)
    }

    /// Runs one merge, and returns whether it changed anything. After a failure, removes what it has written.
    fn step(&self, merge: impl FnOnce() -> lsm_tree::Result<()>) -> lsm_tree::Result<bool> {
        // A file is deleted when the last version that refers to it is dropped. Holding `before` makes that happen
        // here, and not under a lock that readers need.
        let (before, files) = (self.rows.current_version(), self.table_files());
        if let Err(error) = merge() {
            let (_no_checkpoint, version) = (self.writing.lock(), self.rows.current_version());
            let used: BTreeSet<_> = version.iter_tables().map(|table| table.path.file_name()).collect();
            for unfinished in self.table_files().difference(&files).filter(|file| !used.contains(&file.file_name())) {
                // A file that cannot be removed now is removed at the next start.
                drop(fs::remove_file(unfinished));
            }
            return Err(error);
        }
        self.remove_unread_files()?;
        Ok(self.rows.current_version().id() != before.id())
    }

    fn table_files(&self) -> BTreeSet<std::path::PathBuf> {
        fs::read_dir(self.path().join(TABLES_FOLDER)).into_iter().flatten().flatten().map(|file| file.path()).collect()
    }

    fn remove_unread_files(&self) -> lsm_tree::Result<()> {
        let watermark = self.watermark();
        self.rows.get_version_history_lock().maintenance(self.path(), watermark)
    }
}
