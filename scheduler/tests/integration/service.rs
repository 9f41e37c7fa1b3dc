//! Tests of a whole scheduler through its API for sidecars.

mod replicas;

use bytes::Bytes;
use prost::Message as _;
use proto::etcd::kv_server::Kv as _;
use proto::etcd::{PutRequest, RequestOp, TxnRequest, request_op};
use proto::scheduler::v1::scheduler_server::Scheduler as _;
use proto::scheduler::v1::watch_jobs_request::WatchJobRequestType;
use proto::scheduler::v1::{
    DeleteByMetadataRequest, DeleteByNamePrefixRequest, DeleteJobRequest, GetJobRequest, Job, JobFailurePolicy,
    JobFailurePolicyConstant, JobMetadata, ScheduleJobRequest, WatchJobsRequestInitial, WatchJobsRequestResult,
    job_failure_policy,
};
use runtime::CancellationToken;
use runtime::health::Health;
use scheduler::core::{JobRecord, Jobs, UploadId};
use scheduler::grpc::LeaderService;
use scheduler::kv::{KvService, stored};
use scheduler::namespaces::NamespacesTask;
use testkit::api_server::{ApiServer, Fault};
use tonic::{Code, Request};

use crate::server::Server;
use crate::sidecar::{DEADLINE, Sidecar, once};

/// Data with this number of bytes, besides the few that its encoding needs.
fn data(size: usize) -> Bytes {
    prost_types::Any { type_url: String::new(), value: vec![7; size] }.encode_to_vec().into()
}

#[tokio::test]
async fn a_job_is_read_back_delivered_once_and_gone_after_its_result() {
    let server = Server::start().await;
    let mut sidecar = server.sidecar("app").await;
    let jobs = sidecar.jobs();
    let interval = Some(prost_types::Duration { seconds: 3, nanos: 0 });
    let policy = job_failure_policy::Policy::Constant(JobFailurePolicyConstant { interval, max_retries: None });
    let job = Job {
        data: Some(b"\x0a\x01x\x12\x01y".as_slice().into()),
        failure_policy: Some(JobFailurePolicy { policy: Some(policy) }.encode_to_vec().into()),
        ..once("0s")
    };
    sidecar.schedule(&jobs, "a||b", job.clone()).await.expect("it is stored");
    let request = GetJobRequest { name: "a||b".into(), metadata: Some(jobs.clone()) };
    let read = sidecar.client.get_job(request).await.expect("it is there").into_inner();
    assert_eq!(read.job.as_ref(), Some(&job));

    let mut stream = sidecar.watch(&[]).await;
    let delivered = stream.next().await;
    assert_eq!((&*delivered.name, delivered.id, delivered.data), ("a||b", 1, job.data));
    assert_eq!(JobMetadata::decode(delivered.metadata).expect("metadata"), jobs);
    assert_eq!(sidecar.list(jobs.clone()).await, ["a||b"]);
    stream.answer(1, 0).await;
    let mut watcher = server.sidecar("app").await;
    let gone = async {
        while !watcher.list(jobs.clone()).await.is_empty() {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(DEADLINE, gone).await.expect("it is gone in time");
}

#[tokio::test]
async fn a_failed_reminder_comes_again_and_unknown_results_harm_nobody() {
    let server = Server::start().await;
    let mut sidecar = server.sidecar("app").await;
    let mut stream = sidecar.watch(&["type"]).await;
    let reminders = sidecar.reminders("type", "1");
    let constant = JobFailurePolicyConstant { interval: None, max_retries: Some(1) };
    let policy = Some(job_failure_policy::Policy::Constant(constant));
    let job = Job { failure_policy: Some(JobFailurePolicy { policy }.encode_to_vec().into()), ..once("0s") };
    sidecar.schedule(&reminders, "reminder", job).await.expect("it is stored");
    assert_eq!(stream.next().await.id, 1);
    stream.answer(99, 0).await;
    stream.answer(1, 1).await;
    stream.answer(1, 0).await;
    assert_eq!(stream.next().await.id, 2);
    // An unknown status counts as a failure, after which the job ends.
    stream.answer(2, 7).await;
    sidecar.schedule(&reminders, "next", once("0s")).await.expect("it is stored");
    let next = stream.next().await;
    assert_eq!((&*next.name, next.id), ("next", 3));
}

#[tokio::test]
async fn a_result_counts_although_its_stream_ends_right_after_it() {
    let server = Server::start().await;
    let mut sidecar = server.sidecar("app").await;
    let jobs = sidecar.jobs();
    for number in 0..20 {
        sidecar.schedule(&jobs, &number.to_string(), once("0s")).await.expect("it is stored");
        let mut stream = sidecar.watch(&[]).await;
        let id = stream.next().await.id;
        stream.answer(id, 0).await;
        stream.half_close();
        stream.end().await;
    }
    let gone = || async { sidecar.clone().list(jobs.clone()).await.is_empty().then_some(()) };
    testkit::wait_until("all are over", DEADLINE, gone).await;
}

#[tokio::test]
async fn jobs_survive_a_restart_and_what_was_due_meanwhile_is_delivered() {
    let server = Server::start().await;
    let mut sidecar = server.sidecar("app").await;
    let jobs = sidecar.jobs();
    sidecar.schedule(&jobs, "due", once("1ms")).await.expect("it is stored");
    sidecar.schedule(&jobs, "later", once("1h")).await.expect("it is stored");
    let server = Server::start_in(server.stop().await, &[]).await;
    let mut sidecar = server.sidecar("app").await;
    let mut stream = sidecar.watch(&[]).await;
    assert_eq!(stream.next().await.name, "due");
    assert_eq!(sidecar.list(jobs).await, ["due", "later"]);
}

#[tokio::test]
async fn refusals_have_the_codes_and_texts_that_sidecars_know() {
    let server = Server::start().await;
    let mut sidecar = server.sidecar("app").await;
    let jobs = sidecar.jobs();
    sidecar.schedule(&jobs, "job", once("1h")).await.expect("it is stored");
    let exists = sidecar.schedule(&jobs, "job", once("1h")).await.expect_err("it exists");
    assert_eq!((exists.code(), exists.message()), (Code::AlreadyExists, "job already exists: 'app||ns||app||job'"));

    let missing = GetJobRequest { name: "other".into(), metadata: Some(jobs.clone()) };
    let missing = sidecar.client.get_job(missing).await.expect_err("there is none");
    assert_eq!((missing.code(), missing.message()), (Code::NotFound, "job not found: other"));

    let invalid = sidecar.schedule(&jobs, "never", Job::default()).await.expect_err("it is never due");
    let text = "job failed validation: job must have either a due time or a schedule";
    assert_eq!((invalid.code(), invalid.message()), (Code::InvalidArgument, text));

    let empty = sidecar.client.schedule_job(ScheduleJobRequest::default()).await.expect_err("it says nothing");
    let nameless = "missing namespace or appID in request";
    assert_eq!((empty.code(), empty.message()), (Code::InvalidArgument, nameless));
    let empty = sidecar.client.delete_by_metadata(DeleteByMetadataRequest::default()).await.expect_err("the same");
    let wrapped = format!("failed to parse metadata: rpc error: code = InvalidArgument desc = {nameless}");
    assert_eq!((empty.code(), empty.message()), (Code::InvalidArgument, &*wrapped));

    let result = WatchJobRequestType::Result(WatchJobsRequestResult::default());
    let refused = sidecar.open(result).await.err().expect("it begins otherwise");
    assert_eq!(refused.message(), "initial request is required on stream connection");
    let stranger = WatchJobRequestType::Initial(WatchJobsRequestInitial::default());
    assert_eq!(sidecar.open(stranger).await.err().expect("it is nobody").message(), nameless);
}

#[tokio::test]
async fn jobs_are_deleted_by_name_by_target_or_by_name_prefix() {
    let server = Server::start().await;
    let mut sidecar = server.sidecar("app").await;
    let [one, two] = ["1", "2"].map(|id| sidecar.reminders("type", id));
    for (metadata, name) in [(&one, "a-1"), (&one, "a-2"), (&one, "b"), (&one, "c"), (&two, "a-1")] {
        sidecar.schedule(metadata, name, once("1h")).await.expect("it is stored");
    }
    let request = DeleteJobRequest { name: "c".into(), metadata: Some(one.clone()) };
    for _ in 0..2 {
        sidecar.client.delete_job(request.clone()).await.expect("also if there is none");
    }
    let deleted = GetJobRequest { name: "c".into(), metadata: Some(one.clone()) };
    assert_eq!(sidecar.client.get_job(deleted).await.expect_err("it is deleted").code(), Code::NotFound);
    let request = DeleteByNamePrefixRequest { name_prefix: "a-".into(), metadata: Some(one.clone()) };
    sidecar.client.delete_by_name_prefix(request).await.expect("they are deleted");
    assert_eq!(
        (sidecar.list(one.clone()).await, sidecar.list(two.clone()).await),
        (vec!["b".into()], vec!["a-1".into()])
    );
    let request = DeleteByMetadataRequest { metadata: Some(one), id_prefix_match: None };
    sidecar.client.delete_by_metadata(request).await.expect("they are deleted");
    assert_eq!(sidecar.list(sidecar.reminders("type", "")).await, ["a-1"]);
}

#[tokio::test]
async fn a_request_that_is_repeated_after_the_loss_of_a_leader_fires_its_job_once() {
    let server = Server::start().await;
    let mut sidecar = server.sidecar("app").await;
    let mut stream = sidecar.watch(&[]).await;
    let jobs = sidecar.jobs();
    assert!(sidecar.list(jobs.clone()).await.is_empty(), "this waits for a leader");
    for overwrite in [true, false] {
        let (job, metadata) = (Some(once("0s")), jobs.encode_to_vec().into());
        let request = ScheduleJobRequest { name: "job".into(), job, metadata, overwrite };
        let mut request = Request::new(request);
        request.metadata_mut().insert("request-id", 7_u64.into());
        LeaderService(server.scheduler.jobs.clone()).schedule_job(request).await.expect("it is stored");
        if overwrite {
            assert_eq!(stream.next().await.name, "job");
            stream.answer(1, 0).await;
            let gone = || async { sidecar.clone().list(jobs.clone()).await.is_empty().then_some(()) };
            testkit::wait_until("it is over", DEADLINE, gone).await;
        }
    }
    sidecar.schedule(&jobs, "next", once("0s")).await.expect("it is stored");
    assert_eq!(stream.next().await.name, "next");
}

#[tokio::test]
async fn sidecars_are_told_the_address_from_the_flag() {
    let folder = tempfile::tempdir().expect("a folder");
    let server = Server::start_in(folder, &["--override-broadcast-host-port=somewhere:7"]).await;
    assert_eq!(server.sidecar("app").await.hosts().await.next().await, ["somewhere:7"]);
}

#[tokio::test]
async fn a_full_store_takes_no_jobs_until_some_are_deleted() {
    let server = Server::start_in(tempfile::tempdir().expect("a folder"), &["--etcd-space-quota=2k"]).await;
    let mut sidecar = server.sidecar("app").await;
    let jobs = sidecar.jobs();
    let large = Job { data: Some(data(1000)), ..once("1h") };
    sidecar.schedule(&jobs, "first", large.clone()).await.expect("there is room");
    let refused = sidecar.schedule(&jobs, "second", large.clone()).await.expect_err("there is none left");
    assert!(refused.message().contains("database space exceeded"), "{refused}");
    let request = DeleteJobRequest { name: "first".into(), metadata: Some(jobs.clone()) };
    sidecar.client.delete_job(request).await.expect("deletions need no room");
    sidecar.schedule(&jobs, "second", large).await.expect("there is room again");
}

#[tokio::test]
async fn jobs_of_a_full_store_are_delivered_and_make_room() {
    let server = Server::start_in(tempfile::tempdir().expect("a folder"), &["--etcd-space-quota=2k"]).await;
    let mut sidecar = server.sidecar("app").await;
    let jobs = sidecar.jobs();
    let large = Job { data: Some(data(1000)), ..once("0s") };
    sidecar.schedule(&jobs, "first", large.clone()).await.expect("there is room");
    sidecar.schedule(&jobs, "second", large.clone()).await.expect_err("there is none left");
    let mut stream = sidecar.watch(&[]).await;
    assert_eq!(stream.next().await.name, "first");
    stream.answer(1, 0).await;
    let stored = || async { sidecar.clone().schedule(&jobs, "second", large.clone()).await.ok() };
    testkit::wait_until("there is room again", DEADLINE, stored).await;
    assert_eq!(stream.next().await.name, "second");
}

#[tokio::test]
async fn an_import_that_does_not_fit_stores_nothing() {
    let server = Server::start_in(tempfile::tempdir().expect("a folder"), &["--etcd-space-quota=2k"]).await;
    let mut sidecar = server.sidecar("app").await;
    let jobs = sidecar.jobs();
    sidecar.schedule(&jobs, "job", once("1h")).await.expect("there is room");
    let job = server.scheduler.jobs.get("app||ns||app||job").await.expect("it leads").expect("it is stored");
    let put = |number: i32| {
        let (key, value) = (format!("dapr/jobs/app||ns||app||{number}"), stored::write_job(&job).encode_to_vec());
        let put = PutRequest { key: key.into_bytes(), value, lease: 0 };
        RequestOp { request: Some(request_op::Request::RequestPut(put)) }
    };
    let import = TxnRequest { success: (0..20).map(put).collect(), ..TxnRequest::default() };
    let service = KvService::new(server.scheduler.jobs.clone());
    let refused = service.txn(Request::new(import)).await.expect_err("there is no room for all");
    assert!(refused.message().contains("database space exceeded"), "{refused}");
    assert_eq!(sidecar.list(jobs).await, ["job"]);
}

/// Sidecars repeat a refused step of a workflow for ever, unless it has this code.
#[tokio::test]
async fn a_job_above_the_limit_is_refused_as_invalid_with_the_name_of_the_limit() {
    let server = Server::start_in(tempfile::tempdir().expect("a folder"), &["--max-job-size=5Mi"]).await;
    let mut sidecar = server.sidecar("app").await;
    let jobs = sidecar.jobs();
    let of_size = |size| Job { data: Some(data(size)), ..once("1h") };
    sidecar.schedule(&jobs, "large", of_size((5 << 20) - 1024)).await.expect("it fits");
    for size in [5 << 20, 20 << 20] {
        let refused = sidecar.schedule(&jobs, "larger", of_size(size)).await.expect_err("it is too large");
        assert_eq!(refused.code(), Code::InvalidArgument, "{refused}");
        assert!(refused.message().ends_with("5242880: raise dapr_scheduler.maxJobSize (--max-job-size)"), "{refused}");
    }
    assert_eq!(sidecar.list(jobs).await, ["large"]);
}

#[tokio::test]
async fn the_parts_of_a_request_that_was_given_up_are_removed() {
    let server = Server::start().await;
    let mut sidecar = server.sidecar("app").await;
    assert!(sidecar.list(sidecar.jobs()).await.is_empty(), "this waits for a leader");
    let part = JobRecord::Part { upload: UploadId(7), namespace: "ns".into(), data: [1, 2, 3].into() };
    server.scheduler.hub.write(&[part]).await.expect("it is stored");
    let size = || server.scheduler.jobs.read(Jobs::size).expect("it leads");
    assert_eq!(size(), 3);
    testkit::wait_until("it is removed", DEADLINE, || async { (size() == 0).then_some(()) }).await;
}

#[tokio::test]
async fn an_app_at_its_quota_does_not_limit_other_apps() {
    let server = Server::start_in(tempfile::tempdir().expect("a folder"), &["--app-space-quota=2k"]).await;
    let [mut large, mut small] = [server.sidecar("large").await, server.sidecar("small").await];
    let job = Job { data: Some(data(1000)), ..once("1h") };
    let (jobs, others) = (large.jobs(), small.jobs());
    large.schedule(&jobs, "first", job.clone()).await.expect("there is room");
    let refused = large.schedule(&jobs, "second", job.clone()).await.expect_err("it has its share");
    assert!(refused.message().contains("database space exceeded"), "{refused}");
    small.schedule(&others, "first", job).await.expect("it has none yet");
}

#[tokio::test]
async fn a_sidecar_that_floods_with_jobs_and_reads_none_delays_no_other() {
    let server = Server::start().await;
    // Data that nobody reads would also delay answers on the same connection.
    let [mut hostile, mut writer] = [server.sidecar("hostile").await, server.sidecar("hostile").await];
    let mut unread = Vec::new();
    for _ in 0..3 {
        unread.push(hostile.watch(&["type"]).await);
    }
    let large = Job { schedule: Some("@every 1ms".into()), data: Some(data(64 << 10)), ..Job::default() };
    for number in 0..200 {
        let metadata = if number % 2 == 0 { writer.jobs() } else { writer.reminders("type", "1") };
        writer.schedule(&metadata, &number.to_string(), large.clone()).await.expect("it is stored");
    }
    let mut sidecar = server.sidecar("app").await;
    let mut stream = sidecar.watch(&[]).await;
    let jobs = sidecar.jobs();
    for (id, name) in (1..).zip(["first", "second", "third"]) {
        sidecar.schedule(&jobs, name, once("0s")).await.expect("it is stored");
        assert_eq!(stream.next().await.name, name);
        stream.answer(id, 0).await;
    }
    assert_eq!(writer.watch(&[]).await.next().await.id, 1, "a stream that reads gets what the others did not");
}

#[tokio::test]
async fn a_stream_ends_with_its_sidecar_and_its_jobs_go_to_another() {
    let server = Server::start().await;
    let mut sidecar = server.sidecar("app").await;
    let mut first = sidecar.watch(&[]).await;
    let jobs = sidecar.jobs();
    sidecar.schedule(&jobs, "job", once("0s")).await.expect("it is stored");
    assert_eq!(first.next().await.name, "job");
    let mut second = sidecar.watch(&[]).await;
    first.half_close();
    let end = first.end().await.expect("a status");
    assert_eq!((end.code(), end.message()), (Code::Cancelled, "context canceled"));
    assert_eq!(second.next().await.name, "job");
}

#[tokio::test]
async fn a_second_initial_message_ends_a_stream() {
    let server = Server::start().await;
    let mut stream = server.sidecar("app").await.watch(&[]).await;
    stream.begin_again().await;
    assert_eq!(stream.end().await.expect("a status").code(), Code::Cancelled);
}

#[tokio::test]
async fn a_replica_that_is_about_to_stop_accepts_results_but_no_streams_and_delivers_nothing_more() {
    let server = Server::start().await;
    let mut sidecar = server.sidecar("app").await;
    let jobs = sidecar.jobs();
    let mut stream = sidecar.watch(&[]).await;
    sidecar.schedule(&jobs, "under way", once("0s")).await.expect("it is stored");
    let id = stream.next().await.id;
    let meanwhile = async {
        let refused = sidecar.watch(&[]).await.end().await.expect("a status");
        assert_eq!((refused.code(), refused.message()), (Code::Cancelled, "server is closing"));
        sidecar.schedule(&jobs, "due", once("0s")).await.expect("it is stored");
        stream.answer(id, 0).await;
    };
    let drained = async { tokio::join!(server.scheduler.hub.drain(), meanwhile) };
    tokio::time::timeout(DEADLINE, drained).await.expect("it has the result in time");
    assert_eq!(sidecar.list(jobs).await, ["due"]);
    server.scheduler.hub.end_streams().await;
    assert_eq!(stream.end().await.expect("a status").code(), Code::Cancelled);
}

#[tokio::test]
async fn large_jobs_that_come_at_once_are_listed_in_one_response() {
    let server = Server::start().await;
    let mut sidecar = server.sidecar("app").await;
    let large = Job { data: Some(data(2 << 20)), ..once("1h") };
    let stored = (0..20).map(|number: i32| {
        let (mut sidecar, large) = (sidecar.clone(), large.clone());
        async move {
            let jobs = sidecar.jobs();
            sidecar.schedule(&jobs, &number.to_string(), large).await
        }
    });
    futures::future::try_join_all(stored).await.expect("they are stored");
    assert_eq!(sidecar.list(sidecar.jobs()).await.len(), 20);
}

/// Runs the clean-up of namespaces, and deletes these ones once it watches them, until the jobs of the last are deleted.
async fn delete_namespaces(server: &Server, api: &ApiServer, mut sidecar: Sidecar, names: &[&str]) {
    api.serve("/api/v1", "namespaces");
    for name in names {
        api.put("namespaces", "", name, &serde_json::json!({}));
    }
    let (task, health) = (NamespacesTask::new(api.client(), server.scheduler.jobs.clone()), Health::new());
    let up = health.target("scheduler-controller");
    let cleaned = async {
        testkit::wait_until("they are listed", DEADLINE, || async { health.is_ready().then_some(()) }).await;
        for name in names {
            api.delete("namespaces", "", name);
        }
        let jobs = JobMetadata { namespace: names[names.len() - 1].into(), ..sidecar.jobs() };
        while !sidecar.list(jobs.clone()).await.is_empty() {
            tokio::task::yield_now().await;
        }
    };
    tokio::select! {
        ended = task.run(up, CancellationToken::new()) => ended.expect("it runs"),
        cleaned = tokio::time::timeout(DEADLINE, cleaned) => cleaned.expect("they are deleted in time"),
    }
}

/// Jobs are restored into a new cluster before the namespaces of their apps exist.
#[tokio::test]
async fn jobs_are_deleted_with_their_namespace_but_not_if_it_never_existed() {
    let server = Server::start().await;
    let mut sidecar = server.sidecar("app").await;
    // They are cleaned in this order.
    let [restored, gone] = ["a", "b"].map(|name| JobMetadata { namespace: name.into(), ..sidecar.jobs() });
    for metadata in [&restored, &gone] {
        sidecar.schedule(metadata, "job", once("1h")).await.expect("it is stored");
    }
    delete_namespaces(&server, &ApiServer::new(), sidecar.clone(), &["b"]).await;
    assert_eq!(sidecar.list(restored).await, ["job"]);
}

/// A namespace may have been created again since its event, so a request for this one decides.
#[tokio::test]
async fn jobs_are_kept_if_the_api_server_does_not_say_whether_their_namespace_exists() {
    let server = Server::start().await;
    let mut sidecar = server.sidecar("app").await;
    // They are cleaned in this order.
    let [failed, proxied, gone] = ["a", "b", "c"].map(|name| JobMetadata { namespace: name.into(), ..sidecar.jobs() });
    for metadata in [&failed, &proxied, &gone] {
        sidecar.schedule(metadata, "job", once("1h")).await.expect("it is stored");
    }
    let api = ApiServer::new();
    api.fail(|asked| match asked.path.rsplit('/').next() {
        Some("a") => Some(Fault::Status(500)),
        Some("b") => Some(Fault::Proxy(404, "no such route")),
        _ => None,
    });
    delete_namespaces(&server, &api, sidecar.clone(), &["a", "b", "c"]).await;
    for kept in [failed, proxied] {
        assert_eq!(sidecar.list(kept).await, ["job"]);
    }
}

#[tokio::test]
async fn a_scheduler_that_may_not_list_namespaces_is_ready_all_the_same() {
    let server = Server::start().await;
    let api = ApiServer::new();
    api.fail(|_| Some(Fault::Status(403)));
    let task = NamespacesTask::new(api.client(), server.scheduler.jobs.clone());
    let health = Health::new();
    let up = health.target("scheduler-controller");
    let ready = || async { health.is_ready().then_some(()) };
    tokio::select! {
        ended = task.run(up, CancellationToken::new()) => ended.expect("it runs"),
        () = testkit::wait_until("it is ready", DEADLINE, ready) => {}
    }
}
