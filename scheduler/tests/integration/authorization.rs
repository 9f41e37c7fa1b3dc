//! With mTLS an app can only act for itself, in every method.

use futures::FutureExt as _;
use identity::PeerRule;
use prost::Message as _;
use proto::scheduler::v1::scheduler_client::SchedulerClient;
use proto::scheduler::v1::watch_jobs_request::WatchJobRequestType;
use proto::scheduler::v1::{
    ConcurrencyLimit, ConcurrencyLimitActor, DeleteByMetadataRequest, DeleteByNamePrefixRequest, DeleteJobRequest,
    GetJobRequest, Job, JobFailurePolicy, JobFailurePolicyConstant, JobMetadata, ListJobsRequest, ScheduleJobRequest,
    WatchHostsRequest, WatchJobsRequestInitial, concurrency_limit, job_failure_policy, job_target_metadata,
};
use testkit::sentry::Sentry;
use tonic::transport::Channel;
use tonic::{Code, Status};

use crate::placement::{ActorHost, leader, watch_jobs};
use crate::server::Server;
use crate::sidecar::{Sidecar, once};

const BILLING: &str = "dapr.internal.ns.billing.workflow";

/// A scheduler with mTLS, and its sentry.
struct Cluster {
    /// The port for other replicas.
    peer_port: u16,
    server: Server,
    sentry: Sentry,
}

impl Cluster {
    async fn start(more: &[&str]) -> Self {
        let (sentry, peer_port) = (Sentry::start().await, testkit::free_port());
        let members = format!("--etcd-initial-cluster=dapr-scheduler-server-0=https://127.0.0.1:{peer_port}");
        let tls = sentry.flags();
        let flags = [&tls.each_ref().map(String::as_str)[..], &[&members], more].concat();
        Self { peer_port, server: Server::member(tempfile::tempdir().expect("a folder"), &flags).await, sentry }
    }

    /// The port for sidecars.
    fn port(&self) -> u16 {
        self.server.scheduler.address.port()
    }

    /// A connection with a certificate for the SPIFFE ID `id`.
    fn channel(&self, port: u16, id: &str) -> Channel {
        self.sentry.channel(port, id, PeerRule::AnySpiffeId)
    }

    fn sidecar(&self, namespace: &str, app_id: &str) -> Sidecar {
        let channel = self.channel(self.port(), &format!("spiffe://public/ns/{namespace}/{app_id}"));
        Sidecar { namespace: namespace.into(), app_id: app_id.into(), client: SchedulerClient::new(channel) }
    }
}

async fn overwrite(sidecar: &mut Sidecar, metadata: &JobMetadata, name: &str) -> Result<(), Status> {
    let metadata = metadata.encode_to_vec().into();
    let request = ScheduleJobRequest { name: name.into(), job: Some(once("1h")), metadata, overwrite: true };
    sidecar.client.schedule_job(request).await.map(drop)
}

async fn delete_by_prefix(sidecar: &mut Sidecar, metadata: &JobMetadata) -> Result<(), Status> {
    let request = DeleteByMetadataRequest { metadata: Some(metadata.clone()), id_prefix_match: Some(true) };
    sidecar.client.delete_by_metadata(request).await.map(drop)
}

/// The answer of each method to a request about the job `job` with this metadata.
async fn answers(sidecar: &mut Sidecar, of: &JobMetadata) -> [(&'static str, Result<(), Status>); 7] {
    let (namespace, app_id) = (of.namespace.clone(), of.app_id.clone());
    let mut initial = WatchJobsRequestInitial { namespace, app_id, ..WatchJobsRequestInitial::default() };
    if let Some(job_target_metadata::Type::Actor(actor)) = of.target.clone().and_then(|target| target.r#type) {
        initial.actor_types.push(actor.r#type);
    }
    let metadata = Some(of.clone());
    let get = GetJobRequest { name: "job".into(), metadata: metadata.clone() };
    let delete = DeleteJobRequest { name: "job".into(), metadata: metadata.clone() };
    let by_name = DeleteByNamePrefixRequest { name_prefix: "j".into(), metadata: metadata.clone() };
    let answers = [
        ("schedule_job", overwrite(sidecar, of, "job").await),
        ("get_job", sidecar.client.get_job(get).await.map(drop)),
        ("list_jobs", sidecar.client.list_jobs(ListJobsRequest { metadata }).await.map(drop)),
        ("delete_job", sidecar.client.delete_job(delete).await.map(drop)),
        ("delete_by_metadata", delete_by_prefix(sidecar, of).await),
        ("delete_by_name_prefix", sidecar.client.delete_by_name_prefix(by_name).await.map(drop)),
        ("watch_jobs", sidecar.open(WatchJobRequestType::Initial(initial)).await.map(drop)),
    ];
    // `WatchHosts` has an empty request. `ReportActorTypes` has other texts, and a test of its own below.
    testkit::rpcs::assert_complete(
        "Scheduler",
        answers.iter().map(|(method, _)| *method).chain(["watch_hosts", "report_actor_types"]),
    );
    answers
}

async fn assert_refused(sidecar: &mut Sidecar, of: &JobMetadata, code: Code, text: &str) {
    for (method, answer) in answers(sidecar, of).await {
        let status = answer.expect_err(method);
        assert_eq!(status.code(), code, "{method}: {status}");
        assert!(status.message().ends_with(text), "{method}: {status}");
    }
}

#[tokio::test]
async fn every_method_refuses_an_app_or_namespace_that_is_not_the_callers() {
    let cluster = Cluster::start(&[]).await;
    let mut sidecar = cluster.sidecar("ns", "app");
    for (namespace, app_id, code, text) in [
        ("ns", "other", Code::PermissionDenied, "identity does not match request"),
        ("other", "app", Code::PermissionDenied, "identity does not match request"),
        ("ns", "", Code::InvalidArgument, "missing namespace or appID in request"),
        ("", "app", Code::InvalidArgument, "missing namespace or appID in request"),
    ] {
        for own in [sidecar.jobs(), sidecar.reminders("type", "1")] {
            let metadata = JobMetadata { namespace: namespace.into(), app_id: app_id.into(), ..own };
            assert_refused(&mut sidecar, &metadata, code, text).await;
        }
    }
}

#[tokio::test]
async fn every_method_refuses_the_workflows_of_another_app() {
    let cluster = Cluster::start(&[]).await;
    let mut billing = cluster.sidecar("ns", "billing");
    let own = billing.reminders(BILLING, "1");
    for (method, answer) in answers(&mut billing, &own).await {
        answer.expect(method);
    }
    billing.schedule(&own, "job", once("1h")).await.expect("it is stored");
    for (namespace, app_id) in [("ns", "shop"), ("ns", "bill"), ("other", "billing")] {
        let mut stranger = cluster.sidecar(namespace, app_id);
        // The third one has the same keys as the first.
        for kind in [BILLING, "dapr.internal", &format!("{BILLING}||1"), "dapr.internal.ns"] {
            let text = format!("actor type {kind} is not allowed for app ID {app_id} in namespace {namespace}");
            let metadata = stranger.reminders(kind, "1");
            assert_refused(&mut stranger, &metadata, Code::PermissionDenied, &text).await;
        }
    }
    assert_eq!(billing.list(own).await, ["job"]);
}

#[tokio::test]
async fn no_app_hosts_actors_for_another_app_or_namespace() {
    let cluster = Cluster::start(&["--placement-enabled", "--placement-port=0"]).await;
    let own = cluster.sidecar("ns", "shop");
    ActorHost::open(&own, "h1", &["dapr.internal.ns.shop.workflow"]).await;
    for (namespace, app_id, actor_type) in [("ns", "billing", "a"), ("other", "shop", "a"), ("ns", "shop", BILLING)] {
        let claimed = Sidecar { namespace: namespace.into(), app_id: app_id.into(), ..own.clone() };
        let refusal = ActorHost::try_open(&claimed, "h2", &[actor_type]).await.err().expect("it is refused");
        assert_eq!(refusal.code(), Code::PermissionDenied, "{refusal}");
    }
}

/// Only a connection that fails makes it use the scheduler's protocol.
#[tokio::test]
async fn the_port_of_the_placement_service_is_closed_to_a_sidecar_of_1_19() {
    let port = testkit::free_port();
    let cluster = Cluster::start(&["--placement-enabled", &format!("--placement-port={port}")]).await;
    let connects = async |app| {
        let mut client = SchedulerClient::new(cluster.channel(port, &format!("spiffe://public/ns/ns/{app}")));
        let answer = client.watch_hosts(WatchHostsRequest {}).await;
        answer.is_err_and(|status| status.code() == Code::Unimplemented).then_some(())
    };
    let _jobs = watch_jobs(&mut cluster.sidecar("ns", "new"), None, &[]).await;
    let tries = async || {
        assert_eq!(connects("new").await, None);
        connects("old").await
    };
    testkit::wait_until("a sidecar that keeps trying is admitted", crate::sidecar::DEADLINE, tries).await;
    assert_eq!([connects("new").await, connects("unknown").await], [None, None]);
}

/// The lowest limit of all streams applies.
#[tokio::test]
async fn no_app_limits_the_workflows_of_another_even_without_mtls() {
    let server = Server::start().await;
    let target = Some(concurrency_limit::Target::Actor(ConcurrencyLimitActor { r#type: BILLING.into() }));
    let initial = WatchJobsRequestInitial {
        namespace: "ns".into(),
        app_id: "shop".into(),
        concurrency_limits: vec![ConcurrencyLimit { max_concurrent: 1, name: None, target }],
        ..WatchJobsRequestInitial::default()
    };
    let opened = server.sidecar("shop").await.open(WatchJobRequestType::Initial(initial)).await;
    assert_eq!(opened.err().map(|status| status.code()), Some(Code::PermissionDenied));
}

#[tokio::test]
async fn deletion_by_prefix_reaches_neither_workflows_nor_jobs_of_another_app() {
    let cluster = Cluster::start(&[]).await;
    let (mut billing, mut bill) = (cluster.sidecar("ns", "billing"), cluster.sidecar("ns", "bill"));
    let targets = [billing.reminders(BILLING, "1"), billing.jobs()];
    for target in &targets {
        billing.schedule(target, "job", once("1h")).await.expect("it is stored");
    }
    let kinds = ["", "dapr", "dapr.internal.ns.bill"].map(|kind| bill.reminders(kind, ""));
    for metadata in kinds.into_iter().chain([bill.jobs()]) {
        delete_by_prefix(&mut bill, &metadata).await.expect("there is nothing to delete");
    }
    for target in targets {
        assert_eq!(billing.list(target).await, ["job"]);
    }
}

/// daprd 1.17 and 1.18 do that if they cannot reach the workflow, and always ask to overwrite.
#[tokio::test]
async fn an_activity_may_leave_its_result_for_a_workflow_of_another_app_but_replaces_none() {
    let cluster = Cluster::start(&[]).await;
    let (mut shop, mut billing) = (cluster.sidecar("ns", "shop"), cluster.sidecar("ns", "billing"));
    let workflow = shop.reminders(BILLING, "1");
    overwrite(&mut shop, &workflow, "activity-result-a").await.expect("it is new");
    shop.schedule(&workflow, "activity-result-b", once("1h")).await.expect("it is new");
    let again = shop.schedule(&workflow, "activity-result-b", once("1h")).await;
    assert_eq!(again.expect_err("it exists").code(), Code::AlreadyExists);
    for (kind, name) in [
        (BILLING, "activity-result-a"),
        (BILLING, "new-event-a"),
        ("dapr.internal.ns.billing.activity", "activity-result-c"),
        ("dapr.internal.other.billing.workflow", "activity-result-c"),
    ] {
        let metadata = shop.reminders(kind, "1");
        let refused = overwrite(&mut shop, &metadata, name).await.expect_err(name);
        assert_eq!(refused.code(), Code::PermissionDenied, "{kind} {name}");
    }
    assert_eq!(billing.list(billing.reminders(BILLING, "1")).await, ["activity-result-a", "activity-result-b"]);
}

/// Due at once, and retried without end.
fn retried_every(millis: i64) -> Job {
    let nanos = i32::try_from(millis % 1000 * 1_000_000).expect("less than a second");
    let interval = Some(prost_types::Duration { seconds: millis / 1000, nanos });
    let constant = job_failure_policy::Policy::Constant(JobFailurePolicyConstant { interval, max_retries: None });
    let policy = JobFailurePolicy { policy: Some(constant) };
    Job { failure_policy: Some(policy.encode_to_vec().into()), ..once("0s") }
}

#[tokio::test]
async fn a_result_for_another_app_can_neither_loop_nor_stay_nor_come_before_its_own_reminders() {
    let cluster = Cluster::start(&[]).await;
    let mut shop = cluster.sidecar("ns", "shop");
    let (workflow, mut accepted) = (shop.reminders(BILLING, "1"), Vec::new());
    let beneath = shop.reminders(&format!("{BILLING}||1||x.workflow"), "1");
    for (case, target, job) in [
        ("the shortest interval of daprd 1.19", &workflow, retried_every(50)),
        ("the interval of daprd 1.17 and 1.18", &workflow, retried_every(1000)),
        ("the longest interval of daprd 1.19", &workflow, retried_every(2000)),
        ("a shorter interval", &workflow, retried_every(49)),
        ("no interval", &workflow, retried_every(0)),
        ("a negative interval", &workflow, retried_every(-1000)),
        ("an interval of years", &workflow, retried_every(1 << 40)),
        ("due in years", &workflow, once("87600h")),
        ("due years ago", &workflow, once("2001-01-01T00:00:00Z")),
        ("a schedule", &workflow, Job { schedule: Some("@every 1s".into()), ..once("0s") }),
        ("repeats", &workflow, Job { repeats: Some(1), ..once("0s") }),
        ("a type with the keys of the workflow", &beneath, once("0s")),
    ] {
        match shop.schedule(target, &format!("activity-result-{case}"), job).await {
            Ok(()) => accepted.push(case),
            Err(refused) => assert_eq!(refused.code(), Code::PermissionDenied, "{case}: {refused}"),
        }
    }
    assert!(accepted.len() == 3 && accepted.iter().all(|case| case.contains("of daprd")), "{accepted:#?}");
}

/// Sidecars accept a result only from the app to which they gave the activity, and read that app from the metadata.
#[tokio::test]
async fn a_result_for_another_app_names_its_true_creator() {
    let cluster = Cluster::start(&[]).await;
    let (mut shop, mut billing) = (cluster.sidecar("ns", "shop"), cluster.sidecar("ns", "billing"));
    let (true_one, forged) = (shop.reminders(BILLING, "1"), billing.reminders(BILLING, "1"));
    // In protobuf, the last of repeated fields counts.
    for (twice, is_stored) in [([&true_one, &forged], false), ([&forged, &true_one], true)] {
        let metadata = twice.map(JobMetadata::encode_to_vec).concat().into();
        let request =
            ScheduleJobRequest { name: "activity-result-a".into(), job: Some(once("0s")), metadata, overwrite: false };
        assert_eq!(shop.client.schedule_job(request).await.is_ok(), is_stored);
    }
    let delivered = billing.watch(&[BILLING]).await.next().await;
    assert_eq!(JobMetadata::decode(delivered.metadata), Ok(true_one));
}

/// daprd 1.17.21 and 1.18.12 have the user agent of 1.19, but cancel their running jobs after any further list.
#[tokio::test]
async fn a_sidecar_whose_job_streams_are_older_than_1_19_is_not_told_of_a_new_placement_leader() {
    let cluster = Cluster::start(&["--placement-enabled"]).await;
    let (mut old, mut new) = (cluster.sidecar("ns", "old"), cluster.sidecar("ns", "new"));
    let (mut of_old, mut of_new) = (old.hosts().await, new.hosts().await);
    assert!(!of_old.next_whole().await[0].leader);
    let _streams = (old.watch(&[]).await, watch_jobs(&mut new, None, &[]).await);
    leader(&mut of_new).await;
    // The answer follows all that was sent on this connection.
    old.list(old.jobs()).await;
    assert_eq!(of_old.next_whole().now_or_never(), None);
    // Behind a proxy, two pods of an app have one address. The list may be for the newer one.
    let _newer = watch_jobs(&mut old, None, &[]).await;
    assert!(of_old.next_whole().await[0].leader);
}

#[tokio::test]
async fn no_sidecar_reaches_an_rpc_of_the_replicas() {
    let cluster = Cluster::start(&[]).await;
    cluster.sentry.assert_ports_are_apart("dapr-scheduler", "Scheduler", cluster.peer_port, cluster.port()).await;
}

/// The test above shows that no other identity reaches them.
#[tokio::test]
async fn the_port_for_replicas_serves_backups_only_with_the_schedulers_certificate() {
    let cluster = Cluster::start(&[]).await;
    let mut sidecar = cluster.sidecar("ns", "app");
    sidecar.schedule(&sidecar.jobs(), "job", once("1h")).await.expect("it is stored");
    let address = format!("--address=127.0.0.1:{}", cluster.peer_port);
    let flags = cluster.sentry.flags();
    let [tls, anchors, sentry] = flags.each_ref().map(String::as_str);
    let mut backup = Vec::new();
    let commands = [("save", "backup", "jobs saved: 1\n"), ("restore", "restore", "jobs stored: 0, existing: 1\n")];
    testkit::rpcs::assert_complete("Backups", commands.map(|(method, ..)| method));
    for (_, command, expected) in commands {
        crate::backup::run(&[command, &address], &backup).await.expect_err("it has no certificate");
        let done = crate::backup::run(&[command, &address, tls, anchors, sentry], &backup).await.expect(command);
        assert_eq!(done.1, expected);
        backup = done.0;
    }
}
