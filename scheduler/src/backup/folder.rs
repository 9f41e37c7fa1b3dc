//! Creates and prunes backup files. An existing file is never overwritten, and a backup gets its final name only when
//! it is complete.

use std::fs::{self, File};
use std::io;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};

use jiff::Timestamp;
use jiff::civil::DateTime;
use tempfile::NamedTempFile;

use crate::core::retention::{self, Fall};

/// The `strftime` pattern for the name of a backup in a folder, with the time in UTC. The names sort chronologically.
const DATED: &str = "jobs-%Y-%m-%dT%H-%M-%SZ.backup";
/// The temporary name of a [`Draft`] has this prefix, and the suffix `DRAFT_SUFFIX`.
const DRAFT_PREFIX: &str = "jobs-";
const DRAFT_SUFFIX: &str = ".unfinished";

/// A backup file that is still being written, under a temporary name. Only its owner may read it. It is deleted if
/// dropped before `finish`.
pub struct Draft {
    file: NamedTempFile,
    path: PathBuf,
}

impl Draft {
    /// Creates a draft that will be renamed to `path`. Fails if `path` exists.
    pub fn create(path: &Path) -> io::Result<Self> {
        if path.symlink_metadata().is_ok() {
            return Err(io::Error::other("it exists, and is not overwritten"));
        }
        let file = tempfile::Builder::new().prefix(DRAFT_PREFIX).suffix(DRAFT_SUFFIX).tempfile_in(folder_of(path))?;
        // The lock shows that the draft is not abandoned. Errors are ignored, because not all file systems support
        // locks.
        drop(file.as_file().try_lock());
        Ok(Self { file, path: path.to_owned() })
    }

    pub fn output(&self) -> io::Result<File> {
        self.file.as_file().try_clone()
    }

    /// Syncs the file and renames it to its final path, durably.
    pub fn finish(self) -> io::Result<()> {
        self.file.as_file().sync_all()?;
        self.file.persist_noclobber(&self.path)?;
        File::open(folder_of(&self.path))?.sync_all()
    }
}

fn folder_of(file: &Path) -> &Path {
    file.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

pub fn dated(folder: &Path, time: Timestamp) -> PathBuf {
    folder.join(time.strftime(DATED).to_string())
}

/// Lists the files in `folder` whose names pass `is_wanted`, sorted by name.
fn files(folder: &Path, is_wanted: impl Fn(&str) -> bool) -> io::Result<Vec<PathBuf>> {
    let mut found = fs::read_dir(folder)?.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>()?;
    found.retain(|path| path.file_name().and_then(|name| name.to_str()).is_some_and(&is_wanted));
    found.sort();
    Ok(found)
}

/// The dated backups in a folder, the oldest first.
pub fn all_dated(folder: &Path) -> io::Result<Vec<PathBuf>> {
    files(folder, |name| DateTime::strptime(DATED, name).is_ok())
}

/// Removes the drafts of processes that were killed.
pub fn remove_abandoned_drafts(folder: &Path) -> io::Result<()> {
    for draft in files(folder, |name| name.starts_with(DRAFT_PREFIX) && name.ends_with(DRAFT_SUFFIX))? {
        if File::options().write(true).open(&draft).is_ok_and(|file| file.try_lock().is_ok()) {
            fs::remove_file(draft)?;
        }
    }
    Ok(())
}

/// Reads each backup, and returns the number of its jobs; `None` if it is damaged.
fn count_jobs(backups: &[PathBuf]) -> Vec<Option<u64>> {
    backups.iter().map(|path| super::file::verify(File::open(path).ok()?).ok()).collect()
}

/// Deletes dated backups in the folder of `new`, until `keep` are left: the newest, and some from just before most jobs
/// were lost. `new` itself is always kept, even if a wrong clock made its name sort earlier.
pub fn prune(new: &Path, keep: NonZeroUsize) -> io::Result<()> {
    let mut backups = all_dated(folder_of(new))?;
    if backups.len() <= keep.get() {
        return Ok(());
    }
    backups.sort_by_key(|path| path == new);
    retention::surplus(&count_jobs(&backups), keep).into_iter().try_for_each(|index| fs::remove_file(&backups[index]))
}

/// Returns a warning for each of these backups whose successor has less than half as many jobs.
pub fn describe_falls(backups: &[PathBuf]) -> Vec<String> {
    let describe = |Fall { index, before, after }| {
        format!("{} is the last backup before the jobs fell from {before} to {after}", backups[index].display())
    };
    retention::falls(&count_jobs(backups)).into_iter().map(describe).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_that_appears_meanwhile_is_not_overwritten() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("backup");
        let draft = Draft::create(&path).expect("it is new");
        fs::write(&path, "other").expect("a file");
        draft.finish().expect_err("it exists");
        assert_eq!(fs::read_to_string(&path).expect("a file"), "other");
        assert_eq!(files(folder.path(), |_| true).expect("a folder"), [path]);
    }

    #[test]
    fn a_draft_that_is_being_written_is_not_abandoned() {
        let folder = tempfile::tempdir().expect("a folder");
        let draft = Draft::create(&folder.path().join("backup")).expect("it is new");
        remove_abandoned_drafts(folder.path()).expect("a folder");
        draft.finish().expect("it is still there");
    }
}
