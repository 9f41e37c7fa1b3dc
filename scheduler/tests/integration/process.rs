//! Tests of the binary: output, exit codes, and the loss of a replica.

use std::time::Duration;

use prost::Message as _;
use proto::scheduler::v1::{Job, WatchJobsRequestInitial};
use testkit::free_port;
use testkit::process::Process;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tonic::Code;

use crate::ONE_CLUSTER;
use crate::program::{Replica, run};
use crate::sidecar::{DEADLINE, once};

#[tokio::test]
async fn a_configuration_that_cannot_work_ends_with_code_one_and_upstreams_text() {
    let folder = tempfile::tempdir().expect("a folder");
    let mut process = run(&["--etcd-client-endpoints=x".into()], folder.path());
    assert_eq!(process.ends(DEADLINE).await.code(), Some(1));
    let log = process.log();
    assert!(log.contains("cannot use --etcd-client-endpoints with --etcd-embed"), "{log}");
}

/// Fails unless the process ends successfully within 15 s.
async fn ends(process: &mut Process) {
    let status = process.ends(Duration::from_secs(15)).await;
    assert!(status.success(), "{status}: {}", process.log());
}

#[tokio::test]
async fn open_connections_of_sidecars_are_counted() {
    let scheduler = Replica::start(0, &[free_port()], &["--max-connections=24"]);
    let _sidecar = scheduler.sidecar().await;
    // One namespace may have 16 of them.
    scheduler.until_metrics(&["dapr_scheduler_connections 1", "dapr_scheduler_connections_used_ratio 0.0625"]).await;
}

#[tokio::test]
async fn what_only_a_newer_sidecar_knows_is_counted_and_ends_no_stream() {
    let scheduler = Replica::alone();
    let mut sidecar = scheduler.sidecar().await;
    let (jobs, mut stream) = (sidecar.jobs(), sidecar.watch(&[]).await);
    stream.send_unknown().await;
    scheduler.until_metrics(&["dapr_scheduler_unknown_messages_total 1"]).await;
    for (name, policy) in [("empty", b"".as_slice()), ("with the field 3", b"\x1a\x00")] {
        let job = Job { failure_policy: Some(policy.into()), ..once("0s") };
        sidecar.schedule(&jobs, name, job).await.expect("it is stored");
        // The default policy repeats a job that has failed.
        for status in [1, 0] {
            let delivered = stream.next().await;
            assert_eq!(delivered.name, name);
            stream.answer(delivered.id, status).await;
        }
    }
    scheduler.until_metrics(&["dapr_scheduler_unknown_messages_total 2"]).await;
    assert_eq!(scheduler.process.log().matches("ignored an unknown field or message from a newer sidecar").count(), 2);
}

/// Has the encoding of a request to schedule a job, and with only its first field that of a stream's first message.
#[derive(prost::Message)]
struct Encoded {
    #[prost(bytes = "vec", tag = "1")]
    first: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    job: Vec<u8>,
    #[prost(bytes = "vec", tag = "3")]
    metadata: Vec<u8>,
}

#[tokio::test]
async fn newer_fields_of_a_job_and_of_a_stream_are_counted() {
    let scheduler = Replica::alone();
    let metadata = scheduler.sidecar().await.jobs().encode_to_vec();
    let with_field_15 = |known: Vec<u8>| [known, vec![0x78, 1]].concat();
    let initial = WatchJobsRequestInitial { app_id: "app".into(), namespace: "ns".into(), ..Default::default() };
    let channel = identity::client::channel(&format!("127.0.0.1:{}", scheduler.port), None).unwrap();
    let mut client = tonic::client::Grpc::new(channel);
    for (method, request) in [
        ("ScheduleJob", Encoded { first: b"new".into(), job: with_field_15(once("0s").encode_to_vec()), metadata }),
        ("WatchJobs", Encoded { first: with_field_15(initial.encode_to_vec()), ..Encoded::default() }),
    ] {
        let path = format!("/dapr.proto.scheduler.v1.Scheduler/{method}").parse().unwrap();
        let codec = tonic_prost::ProstCodec::<Encoded, ()>::default();
        client.ready().await.unwrap();
        client.server_streaming(tonic::Request::new(request), path, codec).await.expect(method);
    }
    scheduler.until_metrics(&["dapr_scheduler_unknown_messages_total 2"]).await;
}

#[tokio::test]
async fn it_is_not_ready_before_the_jobs_of_upstreams_scheduler_are_taken_over_and_tells_why() {
    let folder = tempfile::tempdir().expect("a folder");
    let upstream = folder.path().join("default-0/dapr-0.1");
    // There is a log without a database.
    std::fs::create_dir_all(upstream.join("member/wal")).expect("a folder");
    let scheduler = Replica::start_in(folder, 0, &[free_port()], &[]);
    scheduler.until_metrics(&["dapr_scheduler_takeover_blocked 1"]).await;
    scheduler.until_answer("/readyz", 503).await;
    let log = scheduler.process.log();
    assert!(log.contains("jobs of upstream's scheduler cannot be migrated yet"), "{log}");
    std::fs::remove_dir_all(&upstream).expect("a folder");
    scheduler.until_answer("/readyz", 200).await;
    scheduler.until_metrics(&["dapr_scheduler_takeover_blocked 0"]).await;
}

#[tokio::test]
async fn it_can_be_forced_to_start_without_a_missing_replica() {
    schedule(&Replica::start(0, &[free_port(), free_port()], &["--force-new-cluster=0"])).await;
}

#[tokio::test]
async fn it_ends_within_fifteen_seconds_although_a_client_opened_a_stream_and_says_nothing() {
    let mut scheduler = Replica::alone();
    let (mut sidecar, mut silent) = (scheduler.sidecar().await, JoinSet::new());
    silent.spawn(async move { drop(sidecar.client.watch_jobs(tokio_stream::pending()).await) });
    scheduler.process.signal("INT");
    ends(&mut scheduler.process).await;
}

#[tokio::test]
async fn a_job_in_flight_may_end_while_the_process_stops_and_does_not_come_again() {
    let mut scheduler = Replica::alone();
    scheduler.until_answer("/healthz", 200).await;
    schedule(&scheduler).await;
    let mut stream = scheduler.sidecar().await.watch(&[]).await;
    let id = stream.next().await.id;
    scheduler.process.signal("INT");
    scheduler.until_answer("/healthz", 503).await;
    stream.answer(id, 0).await;
    ends(&mut scheduler.process).await;
    scheduler.start_again();
    let mut sidecar = scheduler.sidecar().await;
    assert!(sidecar.list(sidecar.jobs()).await.is_empty());
}

/// Stores a job that is due at once.
async fn schedule(replica: &Replica) {
    let store = || async {
        let mut sidecar = replica.sidecar().await;
        let stored = sidecar.schedule(&sidecar.jobs(), "job", once("0s")).await;
        // An earlier attempt may have stored it without an answer.
        stored.err().is_none_or(|status| status.code() == Code::AlreadyExists).then_some(())
    };
    testkit::wait_until("the job is stored", DEADLINE, store).await;
}

#[tokio::test]
async fn a_job_that_a_killed_replica_delivered_reaches_a_sidecar_through_another_one() {
    let _alone = ONE_CLUSTER.lock().await;
    let (mut replicas, _) = Replica::cluster().await;
    let ((delivered, mut deliveries), mut sidecars) = (mpsc::channel(64), JoinSet::new());
    for (number, replica) in replicas.iter().enumerate() {
        let (mut stream, delivered) = (replica.sidecar().await.watch(&[]).await, delivered.clone());
        // It never answers.
        sidecars
            .spawn(async move { while stream.try_next().await.is_some() && delivered.send(number).await.is_ok() {} });
    }
    schedule(&replicas[0]).await;
    let first = tokio::time::timeout(DEADLINE, deliveries.recv()).await.expect("in time").expect("a delivery");
    replicas[first].process.kill();
    let elsewhere = async { while deliveries.recv().await.expect("a delivery") == first {} };
    tokio::time::timeout(DEADLINE, elsewhere).await.expect("another replica delivers it in time");
}
