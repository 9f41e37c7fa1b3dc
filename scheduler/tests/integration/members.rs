//! Three processes that stop, fail, move and pause.

use std::time::Duration;

use testkit::http::get;
use testkit::{free_port, wait_until};

use crate::ONE_CLUSTER;
use crate::program::{PROBE, Replica};
use crate::sidecar::{DEADLINE, once};

/// The leader would otherwise acknowledge jobs that are only on its own disk.
#[tokio::test]
async fn a_replica_that_stops_beside_a_lost_one_keeps_its_vote() {
    let _alone = ONE_CLUSTER.lock().await;
    let ([leader, mut stops, mut lost], _) = Replica::cluster().await;
    lost.process.kill();
    stops.process.signal("TERM");
    stops.process.ends(DEADLINE).await;
    assert_eq!(leader.status().await.expect("it runs")["voters"], 3);
}

/// The others have an outdated address of it, as from a cache of DNS.
#[tokio::test]
async fn a_replica_that_moved_is_ready_only_once_it_has_told_its_address_and_votes() {
    let _alone = ONE_CLUSTER.lock().await;
    let ([leader, _follower, mut moves], [first, second, _]) = Replica::cluster().await;
    moves.process.kill();
    let mut unreached = Replica::start(2, &[first, second, free_port()], &[]);
    unreached.until_answer("/healthz", 200).await;
    let asked = || async { unreached.process.log().contains("leader has not added this member yet").then_some(()) };
    wait_until("it asks for a vote", DEADLINE, asked).await;
    assert_eq!(get(unreached.health, PROBE, &[]).await.expect("it runs").0, 503);
    leader.until_metrics(&["dapr_scheduler_raft_missing_voters 1"]).await;
    unreached.process.kill();

    let reached = Replica::start(2, &[first, second, free_port()], &["--peer-ip=127.0.0.1"]);
    reached.until_answer(PROBE, 200).await;
    assert_eq!(reached.status().await.expect("it runs")["votes"], true);
    leader.until_metrics(&["dapr_scheduler_raft_missing_voters 0", "dapr_scheduler_raft_voters 3"]).await;
}

/// daprd opens no other stream before the running calls of an ended one are over.
#[tokio::test]
async fn a_stream_and_its_running_job_outlive_a_pause_of_the_majority() {
    let _alone = ONE_CLUSTER.lock().await;
    let ([paused @ .., running], _) = Replica::cluster().await;
    let mut sidecar = running.sidecar().await;
    let (jobs, mut stream) = (sidecar.jobs(), sidecar.watch(&[]).await);
    sidecar.schedule(&jobs, "long", once("0s")).await.expect("it is stored");
    let long = stream.next().await;

    for replica in &paused {
        replica.process.signal("STOP");
    }
    running.until_answer("/readyz", 503).await;
    // Takes real time, longer than all limits for the loss of a leader: a stream that stays open announces nothing.
    let during = tokio::time::timeout(Duration::from_secs(4), stream.try_next()).await;
    let opened = tokio::time::timeout(Duration::from_secs(5), running.sidecar().await.try_watch(&["other"])).await;
    for replica in &paused {
        replica.process.signal("CONT");
    }
    assert!(during.is_err(), "the stream has ended, or got a job: {during:?}");
    drop(opened.expect("a new stream does not wait for a leader").expect("it is accepted"));

    sidecar.schedule(&jobs, "next", once("0s")).await.expect("it is stored");
    let next = stream.next().await;
    assert_eq!(next.name, "next");
    for id in [long.id, next.id] {
        stream.answer(id, 0).await;
    }
    let gone = || async { sidecar.clone().list(jobs.clone()).await.is_empty().then_some(()) };
    wait_until("both results count", DEADLINE, gone).await;
}
