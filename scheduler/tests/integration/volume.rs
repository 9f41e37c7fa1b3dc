//! Jobs in the files of a replica: checkpoints, restarts, snapshots, and the space of deleted ones.

mod hostile;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use jiff::Timestamp;
use proptest::prelude::*;
use raft::Durable as _;
use rand::{Rng as _, SeedableRng as _};
use scheduler::core::state::layout;
use scheduler::core::{Counter, Destination, Existing, JobRecord, Recipients, Request, Rows, Spec, Target, UploadId};
use scheduler::storage::codec::{self, ProposalId};
use scheduler::storage::replicated_state::ReplicatedState;
use scheduler::storage::volume::{Folder, Volume};
use tempfile::TempDir;
use testkit::wait_until;

use crate::sidecar::DEADLINE;

/// Waits until the threads of the last user have ended.
async fn volume(folder: &TempDir) -> Arc<dyn Volume> {
    let store = folder.path().join("jobs.redb");
    Arc::new(wait_until("the folder is free", DEADLINE, || async { Folder::open(&store).ok() }).await)
}

/// A job whose content cannot be compressed.
fn put(name: u64, size: usize) -> JobRecord {
    let destination = Destination { namespace: "ns".into(), recipients: Recipients::App("app".into()) };
    let (target, now) = (Target { destination, actor_id: "".into() }, Timestamp::UNIX_EPOCH);
    let plan = Request { due_time: Some("1h".into()), ..Request::default() }.plan(now).expect("a valid job");
    let progress = plan.progress(Counter::default()).expect("it has no schedule");
    let mut content = vec![0; size];
    rand::rngs::SmallRng::seed_from_u64(name).fill(&mut content[..]);
    let key = target.key(&name.to_string()).expect("a valid name");
    let spec = Spec { key, target, concurrency_key: None, plan, content: content.into(), upload: None }.into();
    JobRecord::Put { spec, progress, existing: Existing::Replace, request: None }
}

fn store_inline(state: &mut ReplicatedState, name: u64, size: usize) {
    apply(state, &put(name, size));
}

/// Stores a job in parts.
fn store(state: &mut ReplicatedState, name: u64, size: usize) {
    let mut put = put(name, size);
    for record in put.take_parts(UploadId(name)).chain([put]) {
        apply(state, &record);
    }
}

fn apply(state: &mut ReplicatedState, record: &JobRecord) {
    let entry = [codec::begin_entry(ProposalId { term: 1, number: 1 }), codec::write_record(record)].concat();
    state.apply(&entry).expect("an entry");
}

fn checkpoint(state: &mut ReplicatedState, meta: &'static str) {
    let written = state.begin_checkpoint(meta.into())().expect("the disk works");
    state.end_checkpoint(written);
}

fn names(state: &ReplicatedState) -> Vec<String> {
    state.jobs().all().map(|job| job.name().to_owned()).collect()
}

pub fn files(folder: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path());
    paths.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect()
}

fn size(folder: &TempDir) -> u64 {
    files(folder.path()).iter().flat_map(fs::metadata).map(|file| file.len()).sum()
}

#[tokio::test]
async fn a_restart_finds_the_last_checkpoint_and_nothing_later() {
    let folder = tempfile::tempdir().expect("a folder");
    let mut state = ReplicatedState::restore(&volume(&folder).await, None).expect("a folder");
    state.apply(&codec::takeover_end(3)).expect("an entry");
    for (name, meta) in [(1, "first"), (2, "second"), (3, "third")] {
        store(&mut state, name, 10);
        let (write, header) = (state.begin_checkpoint(meta.into()), state.jobs().header());
        store(&mut state, 100, 10);
        state.end_checkpoint(write().expect("the disk works"));
        assert_eq!(names(&state).len() as u64, name + 1);

        drop(state);
        state = ReplicatedState::open(&volume(&folder).await).expect("it has a checkpoint");
        assert_eq!(names(&state), (1..=name).map(|name| name.to_string()).collect::<Vec<_>>());
        assert_eq!((state.jobs().header(), state.unsaved()), (header, 0));
        assert_eq!(state.last_checkpoint().map(|(meta, _)| meta), Some(meta.into()));
        assert_eq!((state.is_complete(), state.omitted()), (true, 3));
    }
}

#[tokio::test]
async fn a_snapshot_has_the_jobs_of_its_checkpoint_and_replaces_others_only_when_it_is_whole() {
    let [from, to] = [(); 2].map(|()| tempfile::tempdir().expect("a folder"));
    let mut leader = ReplicatedState::restore(&volume(&from).await, None).expect("a folder");
    (0..3).for_each(|name| store(&mut leader, name, 4 << 20));
    checkpoint(&mut leader, "sent");
    let (expected, (meta, parts)) = (leader.jobs().view(), leader.last_checkpoint().expect("it has one"));
    for name in 3..9 {
        store(&mut leader, name, 10);
        checkpoint(&mut leader, "later");
    }
    let parts: Vec<Bytes> = parts.collect::<Result<_, _>>().expect("the disk works");
    let mut own = ReplicatedState::restore(&volume(&to).await, None).expect("a folder");
    store(&mut own, 77, 10);
    checkpoint(&mut own, "own");
    drop(own);

    for (is_finished, found) in [(false, vec!["77"]), (true, vec!["0", "1", "2"])] {
        let mut incoming = ReplicatedState::receive(&volume(&to).await).expect("a folder");
        parts.iter().try_for_each(|part| incoming.add(part.clone())).expect("the disk works");
        if is_finished {
            let state = incoming.finish(meta.clone()).expect("it is whole");
            let job = expected.get("app||ns||app||2").expect("it is stored");
            assert!(state.jobs().whole(job.clone()) == expected.whole(job));
        } else {
            drop(incoming);
        }
        assert_eq!(names(&ReplicatedState::open(&volume(&to).await).expect("it has a checkpoint")), found);
        assert_eq!(fs::read_dir(to.path().join("jobs.redb.d/state")).expect("a folder").count(), 2, "one tree is left");
    }
}

#[tokio::test]
async fn jobs_stay_on_the_disk_if_the_file_that_names_their_tree_is_lost() {
    let folder = tempfile::tempdir().expect("a folder");
    let mut state = ReplicatedState::restore(&volume(&folder).await, None).expect("a folder");
    store(&mut state, 1, 10);
    checkpoint(&mut state, "stored");
    drop(state);
    let (current, aside) = (folder.path().join("jobs.redb.d/state/current"), folder.path().join("aside"));
    fs::rename(&current, &aside).expect("it exists");
    assert!(ReplicatedState::open(&volume(&folder).await).is_err());
    fs::rename(&aside, &current).expect("it exists");
    assert_eq!(names(&ReplicatedState::open(&volume(&folder).await).expect("it has a checkpoint")), ["1"]);
}

#[tokio::test]
async fn the_space_of_deleted_jobs_is_freed() {
    let folder = tempfile::tempdir().expect("a folder");
    let mut state = ReplicatedState::restore(&volume(&folder).await, None).expect("a folder");
    (0..2).for_each(|name| store(&mut state, name, 12 << 20));
    checkpoint(&mut state, "stored");
    assert!(size(&folder) > 24 << 20);
    (0..2).for_each(|name| apply(&mut state, &JobRecord::Delete(format!("app||ns||app||{name}").into())));
    checkpoint(&mut state, "deleted");
    wait_until("the files are small", DEADLINE, || async { (size(&folder) < 1 << 20).then_some(()) }).await;
}

/// A replica that took the job for missing would have other jobs than the rest.
#[tokio::test]
async fn a_damaged_file_is_an_error_that_names_its_folder_and_is_never_saved() {
    let folder = tempfile::tempdir().expect("a folder");
    let mut state = ReplicatedState::restore(&volume(&folder).await, None).expect("a folder");
    store(&mut state, 1, 10);
    checkpoint(&mut state, "stored");
    let table = files(folder.path()).into_iter().find(|file| file.parent().is_some_and(|of| of.ends_with("tables")));
    let table = fs::OpenOptions::new().write(true).open(table.expect("there is a file")).expect("a file");
    std::os::unix::fs::FileExt::write_all_at(&table, &[0xff; 8], 60).expect("the disk works");
    let deletion = codec::write_record(&JobRecord::Delete("app||ns||app||1".into()));
    let entry = [codec::begin_entry(ProposalId { term: 1, number: 1 }), deletion].concat();
    let error = state.apply(&entry).expect_err("the job cannot be read").to_string();
    assert!(error.contains("jobs.redb.d/state/1"), "{error}");
    assert!(state.begin_checkpoint("later".into())().is_err());
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 12, ..ProptestConfig::default() })]
    #[test]
    fn rows_are_those_of_an_ordinary_map_and_copies_keep_theirs(
        steps in proptest::collection::vec((0..20_u8, 0..12_u8), 0..200),
    ) {
        let folder = tempfile::tempdir().expect("a folder");
        let table = Folder::open(&folder.path().join("jobs.redb")).expect("a folder").empty().expect("a table");
        let (mut rows, mut expected, mut saving, mut copies) = (Rows::on(table), BTreeMap::new(), None, Vec::new());
        for (value, (kind, key)) in (0_u8..).zip(steps) {
            match kind {
                0..9 => rows.set([key].into(), Some([value].into()), expected.insert(key, value).is_some()),
                9..16 => rows.set([key].into(), None, expected.remove(&key).is_some()),
                16 => copies.push((rows.clone(), expected.clone())),
                _ => match saving.take() {
                    None => saving = Some(rows.begin_saving(0)),
                    Some(write) => rows.saved(write().expect("the disk works")),
                },
            }
        }
        for (rows, expected) in copies.into_iter().chain([(rows, expected)]) {
            let range = |from, until: &[u8]| rows.range(from, until.to_vec()).map(|(key, value)| (key[0], value[0]));
            prop_assert!(range(&[], layout::END).eq(expected.clone()));
            prop_assert!(range(&[3], &[8]).eq(expected.range(3..8).map(|(key, value)| (*key, *value))));
            prop_assert!((0..12).all(|key| rows.get(&[key]).map(|value| value[0]) == expected.get(&key).copied()));
        }
    }
}
