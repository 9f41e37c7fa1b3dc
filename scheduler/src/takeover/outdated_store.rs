//! Detects that upstream's scheduler has run on this volume again, as after a rollback, which makes this scheduler's
//! store outdated.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;

use raft::Store;

use super::DATABASE;
use super::bolt::Bolt;
use crate::storage::paths::{folder_of, former_name};

/// Renames `store` if upstream's scheduler has written to its `folder` since the store was created, because the jobs in
/// the store are then outdated.
///
/// A marker file beside the store records where upstream's database ended when the store was created. If that cannot be
/// compared with the folder, the store stays in use. The marker has a second copy, so that a flipped bit does not look
/// like a write. A checksum is not used for that, because after a rollback release d72941c6 would take the checksum for
/// a change.
pub fn set_aside_if_outdated(store: &Path, folder: &Path) -> io::Result<()> {
    let [note, copy] = ["upstream", "upstream.copy"].map(|end| store.with_added_extension(end));
    let found = match last_write(folder) {
        Ok(found) => found,
        Err(error) => {
            let error = runtime::error_chain(&error);
            tracing::warn!(error, "data folder of upstream's scheduler cannot be read");
            return Ok(());
        }
    };
    let lacks = |file: &Path| !fs::read(file).is_ok_and(|before| before == found.as_bytes());
    // If the marker is missing, the folder was unreadable when the store was created. It is written below, so that the
    // next start can compare.
    if store.try_exists()? && fs::read_to_string(&note).is_ok_and(|before| before != found) && lacks(&copy) {
        if found == NOTHING {
            return Ok(());
        }
        let former = former_name(store)?;
        fs::rename(store, &former)?;
        if folder_of(store).try_exists()? {
            fs::rename(folder_of(store), folder_of(&former))?;
        }
        tracing::warn!(
            file = %former.display(),
            "upstream's scheduler has run since this store was created: setting the outdated store aside"
        );
    }
    if let Some(data) = store.parent() {
        fs::create_dir_all(data)?;
    }
    let write = |target: &Path| {
        let draft = store.with_added_extension("draft");
        let mut file = File::create(&draft)?;
        file.write_all(found.as_bytes())?;
        file.sync_all()?;
        fs::rename(draft, target)
    };
    [note, copy].iter().filter(|file| lacks(file)).try_for_each(|file| write(file))
}

/// Cleans up beside a store in format 1, which should have no log folder. A log left by an interrupted upgrade of the
/// format is deleted. Any other log belongs to a store whose main file was removed, so its whole folder is renamed.
pub fn set_aside_stray_folder(store: &Path) -> io::Result<()> {
    if Store::has_unused_log(store) {
        // The upgrade of the format was interrupted, and will start again from scratch.
        fs::remove_dir_all(Store::log_folder(store))?;
    } else if Store::log_folder(store).try_exists()? {
        let former = folder_of(&former_name(store)?);
        fs::rename(folder_of(store), &former)?;
        tracing::warn!(folder = %former.display(), "setting the folder of an earlier store aside");
    }
    Ok(())
}

const NOTHING: &str = "nothing";

/// Returns the index and term of the last entry in upstream's database as text, or `NOTHING` if there is no database.
fn last_write(folder: &Path) -> Result<String, crate::takeover::error::Error> {
    if !folder.join(DATABASE).try_exists()? {
        return Ok(NOTHING.into());
    }
    let mut last = Vec::new();
    Bolt::open(super::database(folder)?)?.each("meta", |name, value| {
        if let (b"consistent_index" | b"term", Some(number)) = (name, value.first_chunk()) {
            last.push(u64::from_be_bytes(*number).to_string());
        }
        Ok(())
    })?;
    Ok(last.join(" "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_store_is_set_aside_only_if_upstream_ran_since() {
        let golden = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/folders");
        let data = tempfile::tempdir().expect("a folder");
        let (store, folder) = (data.path().join("jobs.redb"), data.path().join("upstream"));
        let upstream_writes = |state: &str| {
            fs::create_dir_all(folder.join("member/snap")).expect("a folder");
            fs::copy(golden.join(state).join(DATABASE), folder.join(DATABASE)).expect("a copy");
        };
        let is_kept = || {
            set_aside_if_outdated(&store, &folder).expect("the disk works");
            let is_kept = store.exists();
            fs::write(&store, "jobs").expect("a file");
            is_kept
        };
        assert!(!is_kept(), "there was none");
        assert!(is_kept());
        upstream_writes("stopped");
        assert!(!is_kept());
        assert!(data.path().join("jobs.redb.former").exists());
        assert!(is_kept());
        for name in ["upstream", "upstream.copy", "upstream"] {
            let mut note = fs::read(store.with_added_extension(name)).expect("a file");
            note[0] ^= 1;
            fs::write(store.with_added_extension(name), note).expect("a file");
            assert!(is_kept(), "a bit has flipped in {name}");
        }
        upstream_writes("killed");
        assert!(!is_kept());
        fs::write(folder.join(DATABASE), "damaged").expect("a file");
        assert!(is_kept());
        fs::remove_dir_all(&folder).expect("it is there");
        assert!(is_kept());
    }

    #[test]
    fn an_interrupted_raise_of_the_format_leaves_no_folder_behind() {
        let data = tempfile::tempdir().expect("a folder");
        let store = data.path().join("jobs.redb");
        Store::open(Some(&store)).expect("it opens").raise_format(2).expect("the disk works");
        set_aside_stray_folder(&store).expect("the disk works");
        assert!(!Store::log_folder(&store).exists() && !store.with_added_extension("former.d").exists());
    }

    #[test]
    fn no_store_that_was_set_aside_is_overwritten() {
        let golden = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/folders");
        let data = tempfile::tempdir().expect("a folder");
        let (store, folder) = (data.path().join("jobs.redb"), data.path().join("upstream"));
        fs::create_dir_all(folder.join("member/snap")).expect("a folder");
        set_aside_if_outdated(&store, &folder).expect("the disk works");
        for (jobs, upstreams) in [("first", "stopped"), ("second", "killed"), ("third", "stopped")] {
            fs::write(&store, jobs).expect("a file");
            fs::copy(golden.join(upstreams).join(DATABASE), folder.join(DATABASE)).expect("a copy");
            set_aside_if_outdated(&store, &folder).expect("the disk works");
        }
        let read = |end| fs::read_to_string(store.with_added_extension(end)).unwrap_or_default();
        assert_eq!(["former", "former.2", "former.3"].map(read), ["first", "second", "third"]);
    }

    #[test]
    fn a_folder_that_was_unreadable_at_first_is_compared_later() {
        let golden = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/folders");
        let data = tempfile::tempdir().expect("a folder");
        let (store, database) = (data.path().join("jobs.redb"), data.path().join("upstream").join(DATABASE));
        fs::create_dir_all(database.parent().expect("a folder")).expect("a folder");
        fs::write(&database, "damaged").expect("a file");
        set_aside_if_outdated(&store, &data.path().join("upstream")).expect("the disk works");
        fs::write(&store, "jobs").expect("a file");
        let is_kept_after = |state: &str| {
            fs::copy(golden.join(state).join(DATABASE), &database).expect("a copy");
            set_aside_if_outdated(&store, &data.path().join("upstream")).expect("the disk works");
            store.exists()
        };
        assert!(is_kept_after("stopped"), "it is not known whether upstream wrote since");
        assert!(!is_kept_after("killed"));
    }
}
