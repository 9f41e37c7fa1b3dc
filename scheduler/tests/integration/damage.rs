//! What replicas, `scheduler repair` and `scheduler backup --store` make of files that a power cut or a bad disk has changed.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use raft::Store;
use serde_json::Value;
use testkit::{free_port, wait_until};

use crate::ONE_CLUSTER;
use crate::backup::run;
use crate::program::{PROBE, Replica};
use crate::sidecar::{DEADLINE, once};
use crate::volume::files;

pub const JOBS: usize = 200;
/// The type of a row of the log, and its id up to an index below 65,536.
const ROW: [u8; 18] = [0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0];
/// Where a row has the length of its content.
const LENGTH: usize = 20;

/// A replica that was killed after it had stored its jobs. The log has them all, and checkpoints have most.
async fn killed() -> Replica {
    let mut replica = Replica::start(0, &[free_port()], &["--etcd-snapshot-count=20"]);
    store_jobs(&replica).await;
    replica.process.kill();
    replica
}

pub async fn store_jobs(replica: &Replica) {
    let mut sidecar = replica.sidecar().await;
    for name in 0..JOBS {
        sidecar.schedule(&sidecar.jobs(), &name.to_string(), once("1h")).await.expect("it is stored");
    }
}

pub fn change_log(replica: &Replica, change: impl FnOnce(&mut Vec<u8>)) {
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

/// Starts the replica, which must not become ready. Returns what it says is damaged.
pub async fn refusal(replica: &mut Replica) -> String {
    replica.start_again();
    let damage = || async { Some(replica.status().await?["damage"].as_str()?.to_owned()) };
    let damage = wait_until("it tells of damage", DEADLINE, damage).await;
    replica.until_metrics(&["dapr_scheduler_store_damaged 1"]).await;
    replica.until_answer(PROBE, 503).await;
    damage
}

pub async fn names(replica: &Replica) -> Vec<String> {
    let list = || async {
        let mut sidecar = replica.sidecar().await;
        sidecar.try_list(sidecar.jobs()).await.ok()
    };
    wait_until("it lists jobs", DEADLINE, list).await
}

/// Flips a bit in the length of this row of the log, and returns where the row begins.
pub fn flip_row(replica: &Replica, row: usize) -> usize {
    let mut offset = 0;
    change_log(replica, |log| {
        offset = (0..log.len()).filter(|at| log[*at..].starts_with(&ROW)).nth(row).expect("each job has a row");
        log[offset + LENGTH + 1] ^= 0x40;
    });
    offset
}

/// Three replicas with all jobs in their logs, and most in their checkpoints.
pub async fn cluster(flags: &[&str]) -> [Replica; 3] {
    let (replicas, _) = Replica::cluster_with(&[flags, &["--etcd-snapshot-count=20"]].concat()).await;
    store_jobs(&replicas[0]).await;
    replicas
}

pub async fn until_whole(replicas: &[Replica]) {
    for replica in replicas {
        let is_whole = |status: &Value| {
            status["voters"] == replicas.len() && status["votes"] == true && status["damage"].is_null()
        };
        wait_until("all vote", DEADLINE, || async { replica.status().await.filter(is_whole) }).await;
        replica.until_answer(PROBE, 200).await;
    }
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
    let is_alerted = || async {
        let metrics = testkit::http::get(replica.metrics, "/", &[]).await.ok()?.2;
        metrics
            .lines()
            .find_map(|line| line.strip_prefix("dapr_scheduler_store_possible_loss_timestamp_seconds "))
            .filter(|time| *time != "0")
            .map(drop)
    };
    wait_until("the metric has the time", DEADLINE, is_alerted).await;
    assert!(fs::read(replica.store().with_added_extension("d").join("torn-tail")).expect("a copy") == torn);
}

#[tokio::test]
async fn a_flipped_bit_in_a_length_is_damage_and_not_the_end_of_the_log() {
    let mut replica = killed().await;
    let expected = format!(": the record at byte {} of r-", flip_row(&replica, 8));
    let log = Store::log_folder(&replica.store());
    let before = contents(&log);
    for message in [backup(&replica).await.expect_err("it is damaged"), refusal(&mut replica).await] {
        assert!(message.contains(&expected), "{message}");
    }
    assert!(contents(&log) == before, "the replica has changed its log");
    let report = replica.repair(&[]).await.expect("the checkpoint has that job");
    assert!(report.contains(&format!("\njobs saved: {JOBS}, lost: 0\n")), "{report}");
    assert_eq!(names(&replica).await.len(), JOBS);
    assert_eq!(contents(&replica.store().with_added_extension("damaged.d").join("log")).len(), before.len());
}

#[tokio::test]
async fn the_jobs_of_a_store_whose_file_is_empty_or_missing_are_saved_from_its_folder() {
    let mut replica = killed().await;
    fs::write(replica.store(), "").expect("a file");
    assert_eq!(backup(&replica).await, Ok(format!("jobs saved: {JOBS}\n")));
    fs::remove_file(replica.store()).expect("a file");
    let damage = refusal(&mut replica).await;
    assert!(damage.contains("the file is empty or missing, but its folder is not"), "{damage}");
    replica.repair(&[]).await.expect("the folder has all jobs");
    assert_eq!(names(&replica).await.len(), JOBS);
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
    replica.process.kill();
    let message = backup(&replica).await.expect_err("it is damaged");
    assert!(message.contains(&list.display().to_string()), "{message}");
    fs::write(&list, content).expect("a file");
    fs::write(list.with_file_name("tables").join("999"), "left by a merge").expect("a file");
    assert_eq!(backup(&replica).await, Ok(format!("jobs saved: {JOBS}\n")));
}

#[tokio::test]
async fn a_repair_tells_that_the_log_is_missing_or_a_table_is_empty_unless_the_other_has_all_jobs() {
    for (folder, expected) in [("log", "unreadable: the end of the log"), ("tables", "jobs saved: 200, lost: 0\n")] {
        let mut replica = killed().await;
        for file in files(&replica.store().with_added_extension("d")) {
            if file.parent().is_some_and(|parent| parent.ends_with(folder)) {
                fs::write(file, "").expect("a file");
            }
        }
        refusal(&mut replica).await;
        let report = replica.repair(&[]).await.expect("the rest is readable");
        assert!(report.contains(expected), "{report}");
    }
}

#[tokio::test]
async fn a_log_that_ends_before_the_checkpoint_is_not_just_torn() {
    let mut replica = killed().await;
    change_log(&replica, |log| {
        log.truncate((1000..log.len()).find(|at| log[*at..].starts_with(&ROW)).expect("a row") + 30);
    });
    let damage = refusal(&mut replica).await;
    assert!(damage.contains("the log ends with entry"), "{damage}");
    let report = replica.repair(&[]).await.expect("the checkpoint is readable");
    assert!(report.contains("unreadable: the end of the log"), "{report}");
}

#[tokio::test]
async fn a_repair_finds_the_checkpoint_without_the_files_that_name_it() {
    let mut replica = killed().await;
    let all = files(&replica.store().with_added_extension("d"));
    for file in all.iter().filter(|file| file.ends_with("current") || file.extension().is_some_and(|of| of == "wal")) {
        fs::write(file, "?").expect("a file");
    }
    refusal(&mut replica).await;
    replica.repair(&[]).await.expect("the tables are readable");
    assert!(names(&replica).await.len() > JOBS / 2);
}

#[tokio::test]
async fn a_checkpoint_without_its_file_and_its_log_is_kept() {
    let mut replica = killed().await;
    fs::remove_file(replica.store())
        .and_then(|()| fs::remove_dir_all(Store::log_folder(&replica.store())))
        .expect("files");
    refusal(&mut replica).await;
    let report = replica.repair(&[]).await.expect("the checkpoint is readable");
    assert!(report.contains("unreadable: the log, which is missing"), "{report}");
    assert!(names(&replica).await.len() > JOBS / 2);
}

#[tokio::test]
async fn a_log_that_has_lost_its_beginning_is_damaged() {
    let mut replica = killed().await;
    change_log(&replica, |log| {
        *log = log.split_off((1000..log.len()).find(|at| log[*at..].starts_with(&ROW)).expect("a row"));
    });
    let damage = refusal(&mut replica).await;
    assert!(damage.contains("the beginning of r-"), "{damage}");
}

/// Flips a bit in the first block of each table, also of those that a running replica has open.
fn flip_tables(replica: &Replica) {
    let all = files(&replica.store().with_added_extension("d").join("state"));
    for table in all.iter().filter(|file| file.parent().is_some_and(|folder| folder.ends_with("tables"))) {
        let (Ok(file), mut byte) = (fs::File::options().read(true).write(true).open(table), [0]) else { continue };
        file.read_exact_at(&mut byte, 60).and_then(|()| file.write_all_at(&[byte[0] ^ 1], 60)).expect("a file");
    }
}

#[tokio::test]
async fn a_leader_with_a_damaged_table_hands_over_and_gets_the_jobs_from_the_others() {
    let _alone = ONE_CLUSTER.lock().await;
    let mut replicas = cluster(&[]).await;
    flip_tables(&replicas[0]);
    replicas[0].until_logged("the corrupt store is set aside, and this replica gets the jobs from the others").await;
    until_whole(&replicas).await;
    assert!(replicas[0].store().with_added_extension("damaged").exists());
    assert_eq!(replicas[0].process.log().matches("cluster founded").count(), 1);
    for replica in &mut replicas {
        replica.process.kill();
    }
    assert_eq!(backup(&replicas[0]).await, Ok(format!("jobs saved: {JOBS}\n")));
}

/// A running replica never reads the rows that it has applied, and pauses for 30 s between two verifications.
#[tokio::test]
async fn a_flipped_bit_that_nothing_reads_is_found_in_the_background() {
    let replica = Replica::start(0, &[free_port()], &[]);
    store_jobs(&replica).await;
    flip_row(&replica, 8);
    let damage = || async { Some(replica.status().await?["damage"].as_str()?.to_owned()) };
    let damage = wait_until("it tells of damage", Duration::from_secs(30) + DEADLINE, damage).await;
    assert!(damage.contains(".wal"), "{damage}");
}

#[tokio::test]
async fn without_the_automatic_repair_a_damaged_replica_waits_for_the_command() {
    let _alone = ONE_CLUSTER.lock().await;
    let mut replicas = cluster(&["--auto-repair=false"]).await;
    let report = replicas[1].repair(&[]).await.expect("it is sound");
    assert!(
        report.contains("1: sound, ") && report.ends_with("\nthe store is healthy, and this replica votes\n"),
        "{report}"
    );
    replicas[1].process.kill();
    flip_row(&replicas[1], 8);
    refusal(&mut replicas[1]).await;
    replicas[1].until_logged("--auto-repair is off").await;
    let report = replicas[1].repair(&["--new-cluster"]).await.expect("the others have a leader");
    assert!(report.contains("\nthe store is set aside\n"), "{report}");
    until_whole(&replicas).await;
    assert_eq!(names(&replicas[1]).await.len(), JOBS);
}
