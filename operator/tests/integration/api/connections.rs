//! What connections and streams withstand.

use std::convert::Infallible;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use http_body::Frame;
use http_body_util::{BodyExt as _, StreamBody};
use operator::core::api_kind::ApiKind;
use operator::core::distribution::old_versions::Limits;
use proto::operator::v1::operator_client::OperatorClient;
use proto::operator::v1::{self as pb, ResourceEventType};
use serde_json::json;
use testkit::log::LogLines;
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tonic::Code;
use tower::{Service as _, ServiceExt as _};

use super::{DEADLINE, fuse, names, next};
use crate::support::Rig;

impl Rig {
    /// A Component of 1 MiB.
    fn large_component(&self, version: u32) {
        let json = json!({
            "metadata": { "name": "large", "namespace": "fuse", "resourceVersion": version.to_string() },
            "spec": { "type": "state.redis", "version": version.to_string(), "ignoreErrors": true, "metadata": [
                { "name": "large", "value": "x".repeat(1 << 20) }] },
        });
        self.apply(ApiKind::Component, &json.to_string());
    }

    fn old_versions(&self) -> usize {
        self.store.visit(|_, index, _| index.old_versions()).into_iter().sum()
    }
}

/// A request for a Resiliency that does not exist, which the operator answers at once.
fn no_resiliency() -> pb::GetResiliencyRequest {
    pb::GetResiliencyRequest { name: "none".into(), namespace: "fuse".into() }
}

/// A request of the operator's service whose message arrives when `message` resolves.
fn raw(method: &str, message: impl Future<Output = Bytes> + Send + 'static) -> http::Request<tonic::body::Body> {
    let body = StreamBody::new(message.map(|message| Ok::<_, Infallible>(Frame::data(message))).into_stream());
    let request = http::Request::post(format!("/dapr.proto.operator.v1.Operator/{method}"));
    request.header("content-type", "application/grpc").body(tonic::body::Body::new(body)).unwrap()
}

fn framed(request: &impl prost::Message) -> Bytes {
    let request = request.encode_to_vec();
    [&[0][..], &u32::try_from(request.len()).unwrap().to_be_bytes(), &request[..]].concat().into()
}

#[tokio::test]
async fn a_stop_ends_streams_with_unavailable_and_leaves_no_subscriber_behind() {
    let rig = Rig::synced().await;
    let mut sidecar = rig.sidecar("app");
    let mut stream = stream!(sidecar, component_update, ComponentUpdateRequest);
    rig.until_streams(ApiKind::Component, 1).await;
    rig.stop.cancel();
    let status = timeout(DEADLINE, stream.message()).await.expect("it ends").unwrap_err();
    assert_eq!(status.code(), Code::Unavailable);
    rig.until_streams(ApiKind::Component, 0).await;
    assert!(sidecar.list_components(fuse()).await.is_err());
}

#[tokio::test]
async fn a_stream_that_is_requested_during_a_stop_is_refused_and_leaves_no_subscriber_behind() {
    let rig = Rig::synced().await;
    let mut channel = rig.channel("spiffe://public/ns/fuse/app");
    let mut sidecar = OperatorClient::new(channel.clone());
    let mut open = stream!(sidecar, component_update, ComponentUpdateRequest);
    rig.until_streams(ApiKind::Component, 1).await;

    let (message, arrives) = oneshot::channel();
    let opening = raw("ComponentUpdate", async { arrives.await.unwrap() });
    let mut opened = JoinSet::new();
    opened.spawn(channel.ready().await.unwrap().call(opening));
    // The answer to a later call shows that the request is there.
    sidecar.get_resiliency(no_resiliency()).await.unwrap_err();

    rig.stop.cancel();
    let status = timeout(DEADLINE, open.message()).await.expect("it ends").unwrap_err();
    assert_eq!(status.code(), Code::Unavailable);
    message.send(framed(&pb::ComponentUpdateRequest { namespace: "fuse".into() })).unwrap();
    let response = timeout(DEADLINE, opened.join_next()).await.expect("it is answered").unwrap().unwrap().unwrap();
    let end = response.into_body().collect().await.unwrap();
    assert_eq!(end.trailers().unwrap()["grpc-status"], i32::from(Code::Unavailable).to_string());
    rig.until_streams(ApiKind::Component, 0).await;
}

#[tokio::test]
async fn plaintext_gets_no_reply_where_tls_is_served() {
    let rig = Rig::synced().await;
    let status = rig.plaintext_client().list_components(fuse()).await.unwrap_err();
    // The alert of TLS may arrive before or after the client has sent its request.
    assert!(["transport error", "h2 protocol error: http2 error"].contains(&status.message()), "{status:?}");
}

#[tokio::test]
async fn a_connection_has_a_bound_of_streams_and_others_feel_nothing() {
    let rig = Rig::synced().await;
    let mut greedy = rig.sidecar("greedy");
    let mut held = Vec::new();
    loop {
        // A call beyond the bound waits in the client, without an event that shows it.
        let opened = timeout(
            Duration::from_secs(1),
            greedy.component_update(pb::ComponentUpdateRequest { namespace: "fuse".into() }),
        );
        let Ok(stream) = opened.await else { break };
        held.push(stream.unwrap());
        assert!(held.len() <= 64, "no bound");
    }
    assert_eq!(names(&mut rig.sidecar("modest")).await, Vec::<String>::new());
}

#[tokio::test]
async fn a_request_that_is_too_large_is_refused_and_its_connection_goes_on() {
    let rig = Rig::synced().await;
    let mut sidecar = rig.sidecar("app");
    let long = pb::ListComponentsRequest { namespace: "n".repeat(5000) };
    let status = sidecar.list_components(long).await.unwrap_err();
    assert_eq!(status.code(), Code::ResourceExhausted, "{status}");
    assert_eq!(names(&mut sidecar).await, Vec::<String>::new(), "the connection goes on");
}

#[tokio::test]
async fn a_sidecar_that_does_not_read_is_disconnected_before_old_versions_fill_the_memory() {
    const LIMITS: Limits = Limits { tolerated: 4 << 20, read_limit: Duration::ZERO, max: usize::MAX };
    let rig = Rig::synced().await;
    let (mut silent, mut reader) = (rig.channel("spiffe://public/ns/fuse/silent"), rig.sidecar("reader"));
    let mut stream = stream!(reader, component_update, ComponentUpdateRequest);
    rig.until_streams(ApiKind::Component, 1).await;
    let mut unread = Vec::new();
    // The client accepts 5 MiB for all calls before somebody reads.
    for version in 1..=12 {
        rig.large_component(version);
        next(&mut stream).await;
        let list = raw("ListComponents", std::future::ready(framed(&fuse())));
        unread.push(silent.ready().await.unwrap().call(list).await.unwrap());
    }
    assert!(rig.old_versions() > LIMITS.tolerated);

    rig.store.close_unread(LIMITS);
    testkit::wait_until("old versions are freed", DEADLINE, || async { (rig.old_versions() == 0).then_some(()) }).await;
    let last = unread.pop().unwrap().into_body().collect();
    assert!(timeout(DEADLINE, last).await.expect("it ends").is_err(), "the connection was closed");
    rig.large_component(13);
    assert_eq!(next(&mut stream).await.0, ResourceEventType::Updated, "who reads stays connected");
}

#[tokio::test]
async fn a_list_waits_for_the_streams_that_were_requested_before_it() {
    let rig = Rig::synced().await;
    let mut channel = rig.channel("spiffe://public/ns/fuse/app");
    let mut sidecar = OperatorClient::new(channel.clone());
    assert_eq!(names(&mut sidecar).await, Vec::<String>::new());

    let (message, arrives) = oneshot::channel();
    let opening = raw("ComponentUpdate", async { arrives.await.unwrap() });
    let mut opened = JoinSet::new();
    opened.spawn(channel.ready().await.unwrap().call(opening));
    let mut lister = sidecar.clone();
    let mut list = JoinSet::new();
    list.spawn(async move { names(&mut lister).await });
    for _later_call in 0..20 {
        sidecar.get_resiliency(no_resiliency()).await.unwrap_err();
    }
    assert!(list.try_join_next().is_none(), "a change made now would reach the sidecar by neither");

    message.send(framed(&pb::ComponentUpdateRequest { namespace: "fuse".into() })).unwrap();
    timeout(DEADLINE, list.join_next()).await.expect("the list follows").unwrap().unwrap();
    assert_eq!(rig.streams(ApiKind::Component), 1);
    assert!(opened.join_next().await.unwrap().unwrap().unwrap().status().is_success());
}

#[tokio::test]
async fn a_caller_that_is_refused_again_and_again_does_not_fill_the_log() {
    let logged = LogLines::of("operator::grpc");
    let rig = Rig::synced().await;
    let mut sidecar = rig.sidecar("app");
    for _ in 0..30 {
        let refused = sidecar.list_components(pb::ListComponentsRequest { namespace: "other".into() }).await;
        assert_eq!(refused.unwrap_err().code(), Code::PermissionDenied);
    }
    assert_eq!(logged.count(), 10);
}

#[tokio::test]
async fn a_call_for_a_kind_of_a_later_release_is_counted() {
    let (rig, mut registry) = (Rig::synced().await, runtime::metrics::Registry::default());
    rig.store.metrics.unknown.register(&mut registry);
    let call = rig.channel("spiffe://public/ns/fuse/app").oneshot(raw("ListAgents", async { framed(&fuse()) }));
    assert_eq!(tonic::Status::from_header_map(call.await.unwrap().headers()).unwrap().code(), Code::Unimplemented);
    assert!(runtime::metrics::exposition(&registry).unwrap().contains("unknown_messages_total 1"));
}
