//! What a single replica and `scheduler backup --store` make of files that a power cut or a bad disk has changed.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use raft::Store;
use testkit::{free_port, wait_until};

use crate::backup::run;
use crate::program::Replica;
use crate::sidecar::{DEADLINE, once};
use crate::volume::files;

const JOBS: usize = 200;
/// The type of a row of the log, and its id up to an index below 65,536.
const ROW: [u8; 18] = [0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0];
/// Where a row has the length of its content.
const LENGTH: usize = 20;

/// A replica that was killed after it had stored its jobs in format 2. The log has them all, and checkpoints have most.
async fn killed() -> Replica {
    let mut replica = Replica::start(0, &[free_port()], &["--etcd-snapshot-count=20"]);
    let is_raised = || async { replica.status().await.filter(|status| status["format"] == 2) };
    wait_until("the format is raised", DEADLINE, is_raised).await;
    let mut sidecar = replica.sidecar().await;
    for name in 0..JOBS {
        sidecar.schedule(&sidecar.jobs(), &name.to_string(), once("1h")).await.expect("it is stored");
    }
    replica.process.kill();
    replica
}

fn change_log(replica: &Replica, change: impl FnOnce(&mut Vec<u8>)) {
    let log = files(&Store::log_folder(&replica.store())).into_iter().max().expect("a file");
    let mut bytes = fs::read(&log).expect("a file");
    change(&mut bytes);
    fs::write(log, bytes).expect("a file");
}

fn contents(folder: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    files(folder).into_iter().map(|file| (file.clone(), fs::read(file).expect("a file"))).collect()
}

/// The messages of an offline backup. Fails the test if it changes a file.
async fn backup(replica: &Replica) -> Result<String, String> {
    let store = replica.store();
    let folder = store.parent().expect("a folder");
    let before = contents(folder);
    let outcome = run(&["backup", "--store", store.to_str().expect("UTF-8")], &[]).await;
    assert!(contents(folder) == before, "the backup has changed its source");
    outcome.map(|(_, messages)| messages)
}

/// Starts the replica, which must exit. Returns its log.
async fn refusal(replica: &mut Replica) -> String {
    replica.start_again();
    assert!(!replica.process.ends(DEADLINE).await.success());
    replica.process.log()
}

#[tokio::test]
async fn a_write_of_which_only_the_first_page_arrived_is_dropped_kept_and_reported() {
    let mut replica = killed().await;
    let torn = [ROW.as_slice(), &[1, 0], &8000_u32.to_be_bytes(), &[7; 3000], &[0; 5008]].concat();
    change_log(&replica, |log| log.extend(&torn));
    let expected = "warning: the log ends with an incomplete write of 8032 bytes, which the backup lacks\n";
    assert_eq!(backup(&replica).await, Ok(format!("{expected}jobs saved: {JOBS}\n")));

    replica.start_again();
    let mut sidecar = replica.sidecar().await;
    assert_eq!(sidecar.list(sidecar.jobs()).await.len(), JOBS);
    let is_reported =
        || async { replica.process.log().contains("it is lost if it was ever acknowledged").then_some(()) };
    wait_until("the possible loss is reported", DEADLINE, is_reported).await;
    assert!(fs::read(replica.store().with_added_extension("d").join("torn-tail")).expect("a copy") == torn);
}

#[tokio::test]
async fn a_flipped_bit_in_a_length_is_damage_and_not_the_end_of_the_log() {
    let mut replica = killed().await;
    let mut offset = 0;
    change_log(&replica, |log| {
        offset = (0..log.len()).filter(|at| log[*at..].starts_with(&ROW)).nth(8).expect("each job has a row");
        log[offset + LENGTH + 1] ^= 0x40;
    });
    let (expected, log) =
        (format!("is damaged: the record at byte {offset} of r-"), Store::log_folder(&replica.store()));
    let before = contents(&log);
    for message in [backup(&replica).await.expect_err("it is damaged"), refusal(&mut replica).await] {
        assert!(message.contains(&expected), "{message}");
    }
    assert!(contents(&log) == before, "the replica has changed its log");
}

#[tokio::test]
async fn the_jobs_of_a_store_whose_file_is_empty_are_saved_from_its_folder() {
    let mut replica = killed().await;
    fs::write(replica.store(), "").expect("a file");
    let log = refusal(&mut replica).await;
    assert!(log.contains("jobs.redb is empty, but its folder has jobs"), "{log}");
    assert_eq!(backup(&replica).await, Ok(format!("jobs saved: {JOBS}\n")));
}

#[tokio::test]
async fn a_tree_without_its_list_of_tables_is_refused_and_keeps_them() {
    let mut replica = killed().await;
    let state = replica.store().with_added_extension("d").join("state");
    let list = state.join(fs::read_to_string(state.join("current")).expect("a number").trim()).join("current");
    let content = fs::read(&list).expect("a file");
    fs::remove_file(&list).expect("a file");
    let log = refusal(&mut replica).await;
    assert!(log.contains(&format!("{}: it is missing", list.display())), "{log}");
    let message = backup(&replica).await.expect_err("it is damaged");
    assert!(message.contains(&list.display().to_string()), "{message}");
    fs::write(&list, content).expect("a file");
    fs::write(list.with_file_name("tables").join("999"), "left by a merge").expect("a file");
    assert_eq!(backup(&replica).await, Ok(format!("jobs saved: {JOBS}\n")));
}
