//! Manages the files that a repair keeps beside the store. They are named like the store's main file, plus an
//! extension. Each step is crash-safe: after a crash it either has not begun, or is repeated.
//!
//! | extension | meaning |
//! |---|---|
//! | `.damaged` | the last damaged store that was set aside, with its folder |
//! | `.former` | a store that was set aside, and may have the only copy of some jobs; it is never removed |
//! | `.keep` | holds the new name of a store while it is being renamed to `.former` |
//! | `.repairs` | the times of the last repairs, in seconds since 1970 |
//! | `.rejoin` | marks that the replica must not bootstrap a cluster; removed when it votes again |
//! | `.new` | a store of salvaged jobs, with its folder |
//! | `.salvaged` | marks that `.new` is complete; removed when that has become the store |

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use jiff::{SignedDuration, Timestamp};
use raft::Origin;

use super::Restart;
use crate::replica::clock;
use crate::storage::ballast;
use crate::storage::paths::{folder_of, former_name};

/// After this many repairs within an hour, no further one starts automatically. Repairs that a user asked for count
/// too, but are never refused by this limit. A disk that needs more needs a person to look at it.
const MAX_REPAIRS: usize = 3;
const REPAIRS: &str = "repairs";
const KEEP: &str = "keep";
const REJOIN: &str = "rejoin";
const SALVAGED: &str = "salvaged";

pub fn damaged_copy(store: &Path) -> PathBuf {
    store.with_added_extension("damaged")
}

/// The path of the new store to which a repair writes the readable jobs of `store`.
pub fn salvaged(store: &Path) -> PathBuf {
    store.with_added_extension("new")
}

fn if_it_exists(done: io::Result<()>) -> io::Result<()> {
    done.or_else(|error| if error.kind() == ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

fn sync_folder(store: &Path) -> io::Result<()> {
    File::open(Path::new(".").join(store.parent().unwrap_or(store)))?.sync_all()
}

fn mark(store: &Path, ending: &str) -> io::Result<()> {
    File::create(store.with_added_extension(ending))?;
    sync_folder(store)
}

/// Removes a store that is not in use, and its folder.
pub fn remove(store: &Path) -> io::Result<()> {
    if_it_exists(fs::remove_file(store))?;
    if_it_exists(fs::remove_dir_all(folder_of(store)))
}

pub fn has_damaged_copy(store: &Path) -> bool {
    damaged_copy(store).exists() || folder_of(&damaged_copy(store)).exists()
}

pub fn remove_damaged_copy(store: &Path) {
    let copy = damaged_copy(store);
    if remove(&copy).is_ok() {
        tracing::warn!(file = %copy.display(), "deleted the copy of the corrupt store to free space");
    }
}

fn repairs(store: &Path) -> Vec<Timestamp> {
    let text = fs::read_to_string(store.with_added_extension(REPAIRS)).unwrap_or_default();
    text.lines().filter_map(|line| Timestamp::from_second(line.parse().ok()?).ok()).collect()
}

pub fn last_repair(store: &Path) -> Option<Timestamp> {
    repairs(store).pop()
}

/// Whether an automatic repair may start, because there were fewer than `MAX_REPAIRS` within the last hour.
pub fn may_repair_unasked(store: &Path) -> bool {
    let is_recent = |at: &&Timestamp| clock::now().duration_since(**at).abs() < SignedDuration::from_hours(1);
    repairs(store).iter().filter(is_recent).count() < MAX_REPAIRS
}

/// Removes the marker `.rejoin`. Call this once the replica is a voter again.
pub fn rejoined(store: &Path) -> io::Result<()> {
    if_it_exists(fs::remove_file(store.with_added_extension(REJOIN)))
}

/// Marks the salvaged store as complete, so that it replaces the damaged one at the next start.
pub fn commit_salvaged(store: &Path) -> io::Result<()> {
    mark(store, SALVAGED)
}

fn rename(store: &Path, copy: &Path) -> io::Result<()> {
    ballast::release(store);
    mark(store, REJOIN)?;
    // Rename the file first. After a crash in between, the folder without its file counts as damage, and is set aside
    // later.
    if_it_exists(fs::rename(store, copy))?;
    if folder_of(store).try_exists()? {
        if_it_exists(fs::remove_dir_all(folder_of(copy)))?;
        fs::rename(folder_of(store), folder_of(copy))?;
    }
    sync_folder(store)
}

/// Renames the store to `.damaged`, and records the time of this repair.
fn set_aside(store: &Path) -> io::Result<()> {
    rename(store, &damaged_copy(store))?;
    let times = repairs(store).into_iter().chain([clock::now()]).map(|at| at.as_second().to_string());
    let times: Vec<_> = times.collect();
    let text = times[times.len().saturating_sub(MAX_REPAIRS)..].join("\n");
    if let Err(error) = fs::write(store.with_added_extension(REPAIRS), text) {
        tracing::warn!(%error, "cannot record the time of this repair");
    }
    Ok(())
}

/// Renames the store to an unused `.former` name, under which it is kept for good.
fn keep(store: &Path) -> io::Result<()> {
    let note = store.with_added_extension(KEEP);
    if store.try_exists()? || !note.try_exists()? {
        fs::write(&note, former_name(store)?.file_name().unwrap_or_default().as_encoded_bytes())?;
        File::open(&note)?.sync_all()?;
    }
    let former = store.with_file_name(fs::read_to_string(&note)?);
    rename(store, &former)?;
    tracing::warn!(file = %former.display(), "the store is kept, and this replica gets the jobs from the others");
    fs::remove_file(note).and_then(|()| sync_folder(store))
}

/// Carries out the repair that the previous process decided on. Call this before the store is opened. Returns whether
/// the store replaces one that was set aside, in which case the replica must not bootstrap a cluster.
pub fn prepare(store: &Path, restart: &Restart) -> io::Result<Origin> {
    let (new, is_complete) = (salvaged(store), store.with_added_extension(SALVAGED));
    if is_complete.try_exists()? {
        if folder_of(&new).try_exists()? {
            set_aside(store)?;
            fs::rename(folder_of(&new), folder_of(store))?;
        }
        if_it_exists(fs::rename(&new, store))?;
        sync_folder(store)?;
        fs::remove_file(is_complete)?;
        tracing::warn!("the corrupt store is set aside, and a new cluster has the jobs that were readable");
    } else if *restart == Restart::Replace {
        set_aside(store)?;
        tracing::warn!("the corrupt store is set aside, and this replica gets the jobs from the others");
    } else if *restart == Restart::Rejoin || store.with_added_extension(KEEP).try_exists()? {
        keep(store)?;
    }
    if new.try_exists()? || folder_of(&new).try_exists()? {
        remove(&new)?;
    }
    Ok(if store.with_added_extension(REJOIN).try_exists()? { Origin::Replacement } else { Origin::Own })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(store: &Path, content: &str) {
        fs::create_dir_all(folder_of(store)).expect("a folder");
        for file in [store.to_owned(), folder_of(store).join("file")] {
            fs::write(file, content).expect("a file");
        }
    }

    fn read(store: &Path) -> [String; 2] {
        [store.to_owned(), folder_of(store).join("file")].map(|file| fs::read_to_string(file).unwrap_or_default())
    }

    #[test]
    fn one_copy_is_kept_and_the_fourth_repair_in_an_hour_needs_a_person() {
        let folder = tempfile::tempdir().expect("a folder");
        let store = folder.path().join("jobs.redb");
        for content in ["first", "second", "third"] {
            assert!(may_repair_unasked(&store));
            write(&store, content);
            assert_eq!(prepare(&store, &Restart::Replace).expect("files"), Origin::Replacement);
            assert_eq!([read(&store), read(&damaged_copy(&store))], [[""; 2], [content; 2]]);
        }
        assert!(!may_repair_unasked(&store));
        assert_eq!(prepare(&store, &Restart::Plain).expect("files"), Origin::Replacement);
        rejoined(&store).expect("a file");
        assert_eq!(prepare(&store, &Restart::Plain).expect("files"), Origin::Own);
    }

    #[test]
    fn a_kept_store_stays_whole_after_a_crash_between_its_two_renames() {
        let folder = tempfile::tempdir().expect("a folder");
        let [store, former] = ["jobs.redb", "jobs.redb.former"].map(|name| folder.path().join(name));
        write(&store, "old");
        fs::write(store.with_added_extension(KEEP), "jobs.redb.former").expect("a file");
        fs::rename(&store, &former).expect("a file");
        assert_eq!(prepare(&store, &Restart::Plain).expect("files"), Origin::Replacement);
        write(&store, "new");
        prepare(&store, &Restart::Plain).expect("files");
        assert_eq!([read(&store), read(&former)], [["new"; 2], ["old"; 2]]);
    }

    #[test]
    fn a_salvaged_store_counts_only_when_it_is_complete_and_then_also_after_a_crash() {
        let folder = tempfile::tempdir().expect("a folder");
        let store = folder.path().join("jobs.redb");
        write(&store, "old");
        write(&salvaged(&store), "half");
        prepare(&store, &Restart::Plain).expect("files");
        assert_eq!([read(&store), read(&salvaged(&store))], [["old"; 2], [""; 2]]);
        write(&salvaged(&store), "new");
        commit_salvaged(&store).expect("a file");
        set_aside(&store).expect("files");
        fs::rename(folder_of(&salvaged(&store)), folder_of(&store)).expect("a folder");
        prepare(&store, &Restart::Plain).expect("files");
        assert_eq!([read(&store), read(&damaged_copy(&store))], [["new"; 2], ["old"; 2]]);
    }
}
