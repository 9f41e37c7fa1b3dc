//! With mTLS an app can only act for itself, in every method.

use std::sync::Arc;
use std::time::Duration;

use grpc_server::Admission;
use identity::server::Incoming;
use identity::{PeerRule, Security, SpiffeId, client, tls};
use prost::Message as _;
use proto::scheduler::v1::scheduler_client::SchedulerClient;
use proto::scheduler::v1::watch_jobs_request::WatchJobRequestType;
use proto::scheduler::v1::{
    DeleteByMetadataRequest, DeleteByNamePrefixRequest, DeleteJobRequest, GetJobRequest, JobMetadata, ListJobsRequest,
    ScheduleJobRequest, WatchJobsRequest, WatchJobsRequestInitial,
};
use raft::{Channels, Member, Members, Node, Options, Store};
use runtime::CancellationToken;
use scheduler::core::Quotas;
use scheduler::grpc::{LeaderClient, SidecarServer, SidecarService};
use scheduler::hub::{Hub, HubParts};
use scheduler::job_store::JobStore;
use scheduler::metrics::Metrics;
use scheduler::peers::Peers;
use scheduler::replica::Replica;
use testkit::ca::TestCa;
use tokio::task::JoinSet;
use tonic::transport::Channel;
use tonic::{Code, Status};

const SCHEDULER: &str = "spiffe://cluster.local/ns/dapr-system/dapr-scheduler";

/// Serves sidecars with mTLS. There is no leader, as callers are checked before one is needed.
async fn serve(ca: &TestCa, server: &mut JoinSet<()>) -> String {
    let peers = Peers { security: Security::Plaintext, identity: SpiffeId::parse(SCHEDULER).expect("an identity") };
    let me = Member { name: "0".into(), address: "127.0.0.1:0".into() };
    let members = Members::from([(me.name.clone(), me.address.clone())]);
    let options = Options {
        me,
        members,
        discovery: raft::Discovery::default(),
        shrinking: raft::Shrinking::WhenUnlisted,
        founding_delay: Duration::ZERO,
        force_new_cluster: false,
        snapshot_after: None,
    };
    let transport = Arc::new(Channels::new(peers.security.clone(), peers.identity.clone()));
    let started = Node::start(options, Store::open(None).expect("a store"), transport).await;
    let (node, machine, _tasks) = started.expect("a node");
    let replica = Replica { node: node.clone(), machine };
    let metrics = Metrics::register(&mut runtime::metrics::Registry::default());
    let (_hub, handle) = Hub::new(HubParts {
        replica: replica.clone(),
        address: "".into(),
        configured_replicas: 1,
        quotas: Quotas { total: 0, each: 0 },
        metrics: metrics.clone(),
    });
    let leader = LeaderClient::new(JobStore::new(replica, handle.clone()), node, peers);
    let service = SidecarService::new(leader, handle, true, metrics);
    let tls = tls::server_mtls(ca.svid(SCHEDULER), ca.anchors(), PeerRule::AnySpiffeId);
    let incoming = Incoming::bind(([127, 0, 0, 1], 0).into(), Some(tls)).await.expect("it listens");
    let address = incoming.local_addr().expect("an address").to_string();
    server.spawn(async move {
        let stop = CancellationToken::new();
        grpc_server::serve(incoming, SidecarServer::new(service), Admission::default(), stop).await.expect("it serves");
    });
    address
}

/// The status of each method for a request in the name of this app.
async fn refusals(client: &SchedulerClient<Channel>, namespace: &str, app_id: &str) -> [Status; 7] {
    let mut client = client.clone();
    let (namespace, app_id) = (namespace.to_owned(), app_id.to_owned());
    let initial = WatchJobsRequestInitial {
        namespace: namespace.clone(),
        app_id: app_id.clone(),
        ..WatchJobsRequestInitial::default()
    };
    let watch = WatchJobsRequest { watch_job_request_type: Some(WatchJobRequestType::Initial(initial)) };
    let metadata = JobMetadata { namespace, app_id, ..JobMetadata::default() };
    let schedule = ScheduleJobRequest { metadata: metadata.encode_to_vec().into(), ..ScheduleJobRequest::default() };
    let (name, metadata) = (String::new(), Some(metadata));
    let get = GetJobRequest { name: name.clone(), metadata: metadata.clone() };
    let delete = DeleteJobRequest { name: name.clone(), metadata: metadata.clone() };
    let by_metadata = DeleteByMetadataRequest { metadata: metadata.clone(), id_prefix_match: None };
    let by_name = DeleteByNamePrefixRequest { name_prefix: name, metadata: metadata.clone() };
    [
        client.schedule_job(schedule).await.map(drop),
        client.get_job(get).await.map(drop),
        client.delete_job(delete).await.map(drop),
        client.list_jobs(ListJobsRequest { metadata }).await.map(drop),
        client.delete_by_metadata(by_metadata).await.map(drop),
        client.delete_by_name_prefix(by_name).await.map(drop),
        client.watch_jobs(tokio_stream::once(watch)).await.map(drop),
    ]
    .map(|answer| answer.expect_err("it is refused"))
}

#[tokio::test]
async fn every_method_refuses_an_app_or_namespace_that_is_not_the_callers() {
    let (ca, mut server) = (TestCa::new(), JoinSet::new());
    let address = serve(&ca, &mut server).await;
    let caller = tls::client_mtls(ca.svid("spiffe://public/ns/ns/app"), ca.anchors(), PeerRule::AnySpiffeId);
    let client = SchedulerClient::new(client::channel(&address, Some(caller)).expect("an address"));
    for (namespace, app_id, code, text) in [
        ("ns", "other", Code::PermissionDenied, "identity does not match request"),
        ("other", "app", Code::PermissionDenied, "identity does not match request"),
        ("ns", "", Code::InvalidArgument, "missing namespace or appID in request"),
        ("", "app", Code::InvalidArgument, "missing namespace or appID in request"),
    ] {
        for status in refusals(&client, namespace, app_id).await {
            assert_eq!(status.code(), code, "{status}");
            assert!(status.message().ends_with(text), "{status}");
        }
    }
}
