//! Tests the takeover on data folders that upstream's Go modules wrote. `tests/golden/folders/recorder` records them.

use std::io::Cursor;
use std::path::PathBuf;

use jiff::Timestamp;
use proptest::prelude::*;
use proto::etcd::{LogEntry, RangeResponse};

use super::*;

fn folder(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/folders").join(name)
}

/// Returns the recorded answer of etcd for a folder.
fn expected(name: &str) -> RangeResponse {
    let keys = std::fs::read(folder(name).with_extension("keys")).expect("a recorded answer");
    RangeResponse::decode(&*keys).expect("an answer of etcd")
}

#[test]
fn a_folder_has_the_keys_and_the_revision_that_etcd_saw() {
    for name in ["stopped", "killed"] {
        let RangeResponse { header, kvs, .. } = expected(name);
        let store = load(&folder(name)).expect("it is readable");
        assert_eq!(store.keys.into_values().collect::<Vec<_>>(), kvs, "{name}");
        assert_eq!(store.revision, header.expect("a header").revision, "{name}");
    }
}

#[test]
fn the_whole_log_gives_the_same_keys_as_the_database() {
    for name in ["stopped", "killed"] {
        let RangeResponse { header, kvs, .. } = expected(name);
        let mut store = EtcdStore::new();
        for entry in wal::entries(&folder(name).join("member/wal"), 0).expect("it is readable") {
            store.apply(&entry);
        }
        assert_eq!(store.keys.into_values().collect::<Vec<_>>(), kvs, "{name}");
        assert_eq!(store.revision, header.expect("a header").revision, "{name}");
    }
}

#[test]
fn the_last_writes_of_a_killed_scheduler_are_only_in_its_log() {
    let database = File::open(folder("killed/member/snap/db")).expect("it is there");
    let written = EtcdStore::load(&database).expect("it is readable");
    assert!(written.index < load(&folder("killed")).expect("it is readable").index);
    assert_ne!(written.keys.into_values().collect::<Vec<_>>(), expected("killed").kvs);
}

#[test]
fn jobs_continue_with_the_progress_that_upstream_stored() {
    let found = read(&folder("killed")).expect("it is readable");
    let unusable: Vec<_> = found.unusable.iter().map(|(key, reason)| (&**key, reason)).collect();
    assert!(matches!(unusable[..], [("app||default||shop||broken", Unusable::Encoding(_))]), "{unusable:?}");
    let find = |end: &str| {
        let job = found.records.iter().find_map(|record| match record {
            JobRecord::Put { spec, progress: Some(progress), existing: Existing::Keep, .. } => {
                spec.key.ends_with(end).then_some((spec, progress))
            }
            _ => None,
        });
        job.unwrap_or_else(|| panic!("{end} is missing"))
    };
    let (ticking, progress) = find("app||default||shop||ticking");
    let counter = progress.counter;
    assert!(counter.count >= 2 && counter.last > Some(ticking.plan.begin.time()), "{counter:?}");
    let (_, failing) = find("actorreminder||default||cart||42||failing");
    assert!(failing.counter.attempts >= 2 && failing.counter.count == 0, "{failing:?}");
    let (unending, _) = find("app||default||shop||large");
    assert_eq!(unending.plan.expiry, Some(Timestamp::MAX));
}

#[test]
fn a_folder_in_use_is_refused() {
    let copy = tempfile::tempdir().expect("a folder");
    std::fs::create_dir_all(copy.path().join("member/snap")).expect("a folder");
    let database = copy.path().join("member/snap/db");
    std::fs::copy(folder("stopped/member/snap/db"), &database).expect("a copy");
    let upstream = File::open(&database).expect("it is there");
    upstream.lock().expect("nobody else has it");
    assert!(matches!(read(copy.path()), Err(Error::InUse)));
}

#[test]
fn a_folder_with_more_jobs_than_fit_is_refused_at_the_start() {
    let refused = |max| match check_size(&folder("killed"), max) {
        Err(Error::NoRoom { size, .. }) => Some(size),
        _ => None,
    };
    let size = refused(0).expect("it has jobs");
    assert_eq!((refused(size - 1), refused(size)), (Some(size), None));
    let empty = tempfile::tempdir().expect("a folder");
    assert!(check_size(empty.path(), 0).is_ok());
}

#[test]
fn a_folder_that_lost_its_database_does_not_count_as_missing() {
    let folder = tempfile::tempdir().expect("a folder");
    assert!(folder::find(folder.path(), usize::MAX).expect("it is empty").is_none());
    std::fs::create_dir_all(folder.path().join(WAL)).expect("a folder");
    assert!(matches!(folder::find(folder.path(), usize::MAX), Err(Error::Io(_))));
}

#[test]
fn a_log_that_begins_after_the_database_ends_is_refused() {
    let empty = tempfile::tempdir().expect("a folder");
    assert!(matches!(wal::entries(empty.path(), 7), Err(Error::MissingEntries(8))));
}

/// Changes the last file in the log of the killed scheduler, and reads the entries.
fn entries_after(change: impl Fn(&mut Vec<u8>)) -> Result<Vec<LogEntry>, Error> {
    let copy = tempfile::tempdir().expect("a folder");
    let files = std::fs::read_dir(folder("killed/member/wal")).expect("a folder");
    let mut files: Vec<_> = files.map(|file| file.expect("a file").path()).collect();
    files.sort();
    for file in &files {
        let mut content = std::fs::read(file).expect("it is readable");
        if Some(file) == files.last() {
            change(&mut content);
        }
        std::fs::write(copy.path().join(file.file_name().expect("a name")), content).expect("a copy");
    }
    wal::entries(copy.path(), 0)
}

/// Changes some bytes and cuts the end off.
fn damaged(file: Vec<u8>) -> impl Strategy<Value = Vec<u8>> {
    let length = file.len();
    let changes = proptest::collection::vec((0..length, any::<u8>()), 0..8);
    (changes, length / 2..=length).prop_map(move |(changes, end)| {
        let mut file = file.clone();
        for (place, byte) in changes {
            file[place] = byte;
        }
        file.truncate(end);
        file
    })
}

fn file(name: &str) -> Vec<u8> {
    std::fs::read(folder("killed").join(name)).expect("a recorded file")
}

proptest! {
    #[test]
    fn a_damaged_database_never_makes_it_panic(file in damaged(file("member/snap/db"))) {
        drop(EtcdStore::load(Cursor::new(file)));
    }

    #[test]
    fn random_pages_never_make_it_panic(
        pages in proptest::collection::vec(any::<u8>(), 0..512),
        place in 2_usize..8,
    ) {
        // The elements of a page are at its start.
        let mut file = file("member/snap/db");
        file[place * 4096 + 8..][..pages.len()].copy_from_slice(&pages);
        drop(EtcdStore::load(Cursor::new(file)));
    }

    #[test]
    fn a_damaged_log_never_makes_it_panic(changes in proptest::collection::vec(any::<(u16, u8)>(), 1..8)) {
        let change = |file: &mut Vec<u8>| {
            for (place, byte) in &changes {
                let place = usize::from(*place) % file.len();
                file[place] = *byte;
            }
        };
        drop(entries_after(change));
    }

    #[test]
    fn a_log_that_was_not_written_to_its_end_has_all_entries_before(end in any::<u16>(), is_allocated in any::<bool>()) {
        let whole = entries_after(|_| ()).expect("it is readable");
        let cut = |file: &mut Vec<u8>| {
            let length = file.len();
            // Disks write whole sectors.
            file.truncate(usize::from(end) % length / 512 * 512);
            if is_allocated {
                file.resize(length, 0);
            }
        };
        let entries = entries_after(cut).expect("it is readable");
        prop_assert!(whole.starts_with(&entries));
    }
}
