//! Recovery from two faults, and requests that are repeated because of one. `make robustness` searches for more.

use proto::scheduler::v1::{DeleteByMetadataRequest, DeleteByNamePrefixRequest, DeleteJobRequest};
use testkit::{free_port, wait_until};
use tonic::Request;

use crate::ONE_CLUSTER;
use crate::backup::run;
use crate::damage::{JOBS, change_log, cluster, flip_row, names, refusal, store_jobs, until_whole};
use crate::program::{PROBE, Replica};
use crate::sidecar::{DEADLINE, Sidecar, once};

/// As a follower forwards it.
fn forwarded<T>(message: T, id: u64) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert("request-id", id.into());
    request
}

fn kill(replicas: &mut [Replica]) {
    for replica in replicas {
        replica.process.kill();
    }
}

#[tokio::test]
async fn a_repeated_deletion_spares_the_job_that_was_stored_in_between() {
    let port = free_port();
    let replica = Replica::start(0, &[port], &[]);
    replica.until_answer("/readyz", 200).await;
    let mut sidecar = replica.sidecar().await;
    let mut leader = Sidecar::connect(([127, 0, 0, 1], port).into(), "app").await.expect("it listens").client;
    for (id, target) in (0..).zip([sidecar.jobs(), sidecar.reminders("a||b", "c||"), sidecar.reminders("t", "1")]) {
        for left in [0, 1] {
            sidecar.schedule(&target, "job", once("1h")).await.expect("it is stored");
            let (name, metadata) = ("job".to_owned(), Some(target.clone()));
            let deleted = match id {
                0 => leader.delete_job(forwarded(DeleteJobRequest { name, metadata }, id)).await.map(drop),
                1 => {
                    let all = DeleteByMetadataRequest { metadata, id_prefix_match: None };
                    leader.delete_by_metadata(forwarded(all, id)).await.map(drop)
                }
                _ => {
                    let some = DeleteByNamePrefixRequest { name_prefix: name, metadata };
                    leader.delete_by_name_prefix(forwarded(some, id)).await.map(drop)
                }
            };
            deleted.expect("it leads");
            assert_eq!(sidecar.list(target.clone()).await.len(), left, "request {id}");
        }
    }
}

#[tokio::test]
async fn synced_writes_that_have_become_zeros_do_not_pass_as_a_torn_one() {
    for is_restarted in [true, false] {
        let mut replica = Replica::alone();
        store_jobs(&replica).await;
        change_log(&replica, |log| log[2048..].fill(0));
        if is_restarted {
            replica.process.signal("TERM");
            replica.process.ends(DEADLINE).await;
            let damage = refusal(&mut replica).await;
            assert!(damage.contains("which were synced"), "{damage}");
        }
        let report = replica.repair(&[]).await.expect("it is repaired");
        assert!(report.contains("\nunreadable: "), "{report}");
        assert_eq!(names(&replica).await.len() == JOBS, !is_restarted, "a running replica still knows its jobs");
    }
}

#[tokio::test]
async fn a_worse_store_is_refused_and_the_best_one_brings_all_back_although_it_is_damaged() {
    let _alone = ONE_CLUSTER.lock().await;
    let (mut replicas, _) = Replica::cluster_with(&["--etcd-snapshot-count=20"]).await;
    replicas[2].process.kill();
    store_jobs(&replicas[0]).await;
    kill(&mut replicas[..2]);
    replicas[2].start_again();
    for replica in &mut replicas[..2] {
        flip_row(replica, 20);
        refusal(replica).await;
    }
    let refused = replicas[2].repair(&["--new-cluster"]).await.expect_err("it has no jobs");
    assert!(refused.contains("\n1: damaged, closed, last entry 2"), "{refused}");
    assert!(replicas.iter().all(|replica| !replica.store().with_added_extension("damaged").exists()));
    let best: usize = refused.split_once("--new-cluster` on ").expect("advice").1.trim().parse().expect("a name");
    replicas[best].repair(&["--new-cluster"]).await.expect("a new cluster");
    replicas[2].repair(&[]).await.expect("it rejoins");
    until_whole(&replicas).await;
    assert_eq!(names(&replicas[2]).await.len(), JOBS);
}

#[tokio::test]
async fn a_majority_that_returns_after_a_new_cluster_stops_and_keeps_its_stores_when_it_rejoins() {
    let _alone = ONE_CLUSTER.lock().await;
    let mut replicas = cluster(&[]).await;
    kill(&mut replicas[1..]);
    replicas[0].until_answer("/readyz", 503).await;
    replicas[0].repair(&["--new-cluster"]).await.expect("a new cluster");
    replicas[0].process.kill();
    replicas[1..].iter_mut().for_each(Replica::start_again);
    replicas[1].until_answer("/readyz", 200).await;
    replicas[0].start_again();
    for replica in &replicas[1..] {
        replica.until_answer(PROBE, 503).await;
        replica.until_metrics(&[r#"dapr_scheduler_store_health{state="replaced"} 1"#]).await;
        replica.until_logged("the store may have jobs that the others lack").await;
    }
    replicas[2].process.kill();
    flip_row(&replicas[2], 8);
    replicas[2].start_again();
    replicas[2].until_metrics(&[r#"dapr_scheduler_store_health{state="replaced"} 1"#]).await;
    for replica in &replicas[1..] {
        replica.repair(&[]).await.expect("it rejoins");
    }
    until_whole(&replicas).await;
    let former = replicas[1].store().with_added_extension("former");
    let (_, saved) = run(&["backup", "--store", former.to_str().expect("UTF-8")], &[]).await.expect("it is whole");
    assert_eq!(saved, format!("jobs saved: {JOBS}\n"));
    let damaged = replicas[2].store().with_added_extension("former");
    let backup = ["backup", "--store", damaged.to_str().expect("UTF-8"), "--salvage"];
    run(&backup[..3], &[]).await.expect_err("it is damaged");
    let (_, salvaged) = run(&backup, &[]).await.expect("its checkpoint has the job of the flipped row");
    assert!(salvaged.ends_with(&saved), "{salvaged}");
}

#[tokio::test]
async fn two_damaged_replicas_of_five_repair_themselves() {
    let _alone = ONE_CLUSTER.lock().await;
    let peers = [(); 5].map(|()| free_port());
    let mut replicas = [0, 1, 2, 3, 4].map(|id| Replica::start(id, &peers, &[]));
    until_whole(&replicas).await;
    for replica in &mut replicas[3..] {
        replica.process.kill();
        std::fs::write(replica.store(), [7; 8192]).expect("a file");
    }
    let are_missed = || async {
        replicas[0].status().await.filter(|status| status["missing"][1].is_string() || status["leader"] != "0")
    };
    wait_until("both are missing", DEADLINE, are_missed).await;
    replicas[3..].iter_mut().for_each(Replica::start_again);
    until_whole(&replicas).await;
}
