//! Whatever happens to a backup, a snapshot or a table, no job is changed or lost without a word.

use std::fs;
use std::sync::{Arc, LazyLock};

use proptest::prelude::*;
use prost::Message as _;
use raft::{Durable as _, Faults, Remains};
use scheduler::backup::file;
use scheduler::core::Rows;
use scheduler::storage::codec;
use scheduler::storage::replicated_state::ReplicatedState;
use scheduler::storage::volume::{Folder, Volume};
use tempfile::TempDir;
use testkit::mutation::Mutation;

use super::{checkpoint, files, store_inline};

const JOBS: u64 = 120;

fn volume(folder: &TempDir, faults: &Faults) -> Arc<dyn Volume> {
    Arc::new(Folder::open_watched(&folder.path().join("jobs.redb"), faults).expect("a folder"))
}

/// Jobs in some dozens of blocks of one table.
static WRITTEN: LazyLock<(TempDir, parking_lot::Mutex<ReplicatedState>)> = LazyLock::new(|| {
    let folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a folder");
    let mut state = ReplicatedState::restore(&volume(&folder, &Faults::default()), None).expect("a folder");
    (0..JOBS).for_each(|name| store_inline(&mut state, name, 500));
    checkpoint(&mut state, "");
    (folder, state.into())
});

/// For cases that write files. `PROPTEST_CASES` still sets their number.
fn few_cases() -> ProptestConfig {
    ProptestConfig { cases: testkit::few_or_all(8, 32), ..ProptestConfig::default() }
}

proptest! {
    #[test]
    fn a_changed_backup_is_refused(mutation in any::<Mutation>()) {
        let mut backup = Vec::new();
        file::write(WRITTEN.1.lock().jobs(), &mut backup).expect("memory");
        let changed = mutation.of(&backup);
        prop_assert_eq!(file::verify(&*changed).is_ok(), changed == backup);
    }

    #[test]
    fn a_changed_snapshot_of_format_1_is_refused_or_can_be_used(mutation in any::<Mutation>()) {
        let jobs = WRITTEN.1.lock().jobs().view();
        let encoded = jobs.all().flat_map(|job| codec::write_job(&job).encode_length_delimited_to_vec());
        // An empty header comes first, and the end of the takeover last.
        let saved: Vec<u8> = [0].into_iter().chain(encoded).chain([1]).collect();
        if let Ok(state) = ReplicatedState::from_snapshot(Rows::default(), &mutation.of(&saved)) {
            prop_assert!(state.jobs().all().count() as u64 <= JOBS && state.jobs().check().is_ok());
        }
    }
}

proptest! {
    #![proptest_config(few_cases())]

    #[test]
    fn a_changed_snapshot_that_is_refused_becomes_no_checkpoint(mutation in any::<Mutation>()) {
        let ((meta, mut parts), folder) = (WRITTEN.1.lock().last_checkpoint().expect("it has one"), tempfile::tempdir()?);
        let part = mutation.of(&parts.next().expect("a part").expect("the disk works"));
        let mut incoming = ReplicatedState::receive(&volume(&folder, &Faults::default())).expect("a folder");
        let received = incoming.add(part.into()).and_then(|()| incoming.finish(meta));
        prop_assert_eq!(folder.path().join("jobs.redb.d/state/current").exists(), received.is_ok());
    }

    #[test]
    fn each_job_of_a_changed_table_is_salvaged_or_reported(mutation in any::<Mutation>()) {
        let (from, to, faults) = (tempfile::tempdir()?, tempfile::tempdir()?, Faults::default());
        let mut is_changed = false;
        for original in files(WRITTEN.0.path()) {
            let (copy, content) = (from.path().join(original.strip_prefix(WRITTEN.0.path())?), fs::read(&original)?);
            let folder = copy.parent().expect("a folder");
            let changed = if folder.ends_with("tables") { mutation.of(&content) } else { content.clone() };
            is_changed |= changed != content;
            fs::create_dir_all(folder).and_then(|()| fs::write(&copy, changed))?;
        }
        let damaged = volume(&from, &faults);
        let table = damaged.last();
        damaged.verify(&mut |_| true);
        prop_assert_eq!(faults.damage().is_some(), is_changed);

        let mut remains = Remains::default();
        remains.has_folder = true;
        let salvaged = ReplicatedState::salvage(&volume(&to, &Faults::default()), table, &remains);
        let (state, report) = salvaged.expect("the new volume works");
        let has_gaps = report.iter().any(|line| line.starts_with("unreadable: "));
        for job in WRITTEN.1.lock().jobs().view().all() {
            match state.jobs().get(&job.spec.key) {
                Some(found) => prop_assert_eq!((&found.spec, found.progress), (&job.spec, job.progress)),
                None => prop_assert!(has_gaps || report.contains(&format!("lost: {}", job.spec.key)), "{:?}", report),
            }
        }
    }
}
