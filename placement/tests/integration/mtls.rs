//! Placement with mTLS: which clients are accepted, its own certificate, elections, and the first table of a 1.18
//! sidecar.

use std::future::poll_fn;

use placement::args::Environment;
use proto::placement::v1::{Host, PlacementOrder};
use rustls::pki_types::ServerName;
use testkit::{free_port, wait_until};
use tokio::net::TcpStream;
use tonic::codegen::{Service as _, http};
use tonic::transport::Channel;
use tonic::{Code, Status};
use x509_parser::prelude::{FromDer, X509Certificate};

use crate::support::sentry::{PLACEMENT, Sentry, channel};
use crate::support::{DEADLINE, Server, Stream, hosts_of, says};

/// The object identifier of Ed25519 keys.
const ED25519: &str = "1.3.101.112";
const APP: &str = "spiffe://public/ns/default/app";

fn app() -> Host {
    Host { name: "10.0.0.1:50002".into(), ..says::v117("app", &["a"]) }
}

async fn secured() -> (Sentry, Server) {
    let sentry = Sentry::start().await;
    let flags = sentry.flags();
    let server = Server::alone(&flags.each_ref().map(String::as_str)).await;
    (sentry, server)
}

/// Opens a stream and waits for its first order.
async fn opened(sentry: &Sentry, server: &Server, first: Host) -> Result<(Stream, PlacementOrder), Status> {
    let channel = channel(server.placement.address.port(), Some(sentry.client(APP)));
    let mut stream = Stream::over(channel, first).await?;
    let order = stream.next().await?;
    assert_eq!(order.operation, "lock");
    Ok((stream, order))
}

#[tokio::test]
async fn a_sidecar_with_the_identity_of_its_certificate_completes_a_round() {
    let (sentry, server) = secured().await;
    let (mut stream, lock) = opened(&sentry, &server, app()).await.expect("it is accepted");
    assert_eq!(lock.version, 1);
    stream.send(says::ack("app", &lock)).await;
    // The client has an Ed25519 key. So it counts as 1.18, and gets the actor types before the table.
    let types = stream.expect("update").await;
    assert_eq!(hosts_of(&types, "a"), [""; 0]);
    assert_eq!(types.tables.expect("tables").entries.keys().collect::<Vec<_>>(), ["a"]);
    let table = stream.expect("update").await;
    assert_eq!(hosts_of(&table, "a"), ["10.0.0.1:50002"]);
    for _ in 0..2 {
        stream.send(says::ack("app", &table)).await;
    }
    stream.expect("unlock").await;
}

#[tokio::test]
async fn a_sidecar_with_another_identity_than_its_certificate_is_refused() {
    testkit::rpcs::assert_complete("Placement", ["report_dapr_status"]);
    let (sentry, server) = secured().await;
    let others = [
        (Host { id: "other".into(), ..app() }, Code::PermissionDenied),
        (Host { namespace: "elsewhere".into(), ..app() }, Code::PermissionDenied),
        (Host { entities: vec!["dapr.internal.default.other.workflow".into()], ..app() }, Code::PermissionDenied),
        (Host { namespace: String::new(), ..app() }, Code::InvalidArgument),
        (Host { id: String::new(), ..app() }, Code::InvalidArgument),
    ];
    for (first, code) in others {
        let refused = opened(&sentry, &server, first.clone()).await.err().map(|status| status.code());
        assert_eq!(refused, Some(code), "{first:?}");
    }
}

/// The status in the headers of the answer to a request without a message; `Err` if the connection is refused.
async fn call(mut channel: Channel, path: &str) -> Result<Option<Code>, tonic::transport::Error> {
    let request = http::Request::post(path).header("content-type", "application/grpc");
    poll_fn(|context| channel.poll_ready(context)).await?;
    let response = channel.call(request.body(tonic::body::Body::empty()).expect("a request")).await?;
    Ok(Status::from_header_map(response.headers()).map(|status| status.code()))
}

/// These methods trust their caller.
#[tokio::test]
async fn no_sidecar_reaches_an_rpc_of_the_replicas() {
    let (sentry, raft) = (Sentry::start().await, free_port());
    let (flags, cluster) = (sentry.flags(), format!("--initial-cluster=p=127.0.0.1:{raft}"));
    let [tls, anchors, address] = flags.each_ref().map(String::as_str);
    let server = Server::start(&["--id=p", &cluster, tls, anchors, address]).await;
    let connect = |port, id| channel(port, Some(sentry.client(id)));
    wait_until("a replica is answered", DEADLINE, || async { call(connect(raft, PLACEMENT), "/").await.ok() }).await;
    for rpc in testkit::rpcs::all() {
        for id in [APP, "spiffe://localhost/ns/other/dapr-placement", "spiffe://public/ns/default/dapr-placement"] {
            assert!(call(connect(raft, id), &rpc.path).await.is_err(), "{id} reaches {}", rpc.path);
        }
        if rpc.service != "Placement" {
            let answer = call(connect(server.placement.address.port(), APP), &rpc.path).await;
            assert_eq!(answer.expect("an answer"), Some(Code::Unimplemented), "{}", rpc.path);
        }
    }
}

#[tokio::test]
async fn a_stream_that_changes_its_identity_is_ended() {
    let (sentry, server) = secured().await;
    let (mut stream, _) = opened(&sentry, &server, app()).await.expect("it is accepted");
    stream.send(Host { id: "other".into(), ..app() }).await;
    assert_eq!(stream.next().await.expect_err("it ends").code(), Code::PermissionDenied);
}

#[tokio::test]
async fn a_client_without_a_certificate_is_refused() {
    let (sentry, server) = secured().await;
    let port = server.placement.address.port();
    for tls in [Some(sentry.anonymous()), None] {
        let stream = Stream::over(channel(port, tls), app()).await;
        assert!(stream.is_err(), "it was accepted");
    }
}

#[tokio::test]
async fn the_serving_certificate_has_an_ed25519_key() {
    let (sentry, server) = secured().await;
    // The client accepts only placement's SPIFFE ID.
    let connector = tokio_rustls::TlsConnector::from(sentry.client(APP));
    let tcp = TcpStream::connect(server.placement.address).await.expect("it listens");
    let name = ServerName::try_from("placement").expect("a name");
    let tls = connector.connect(name, tcp).await.expect("a handshake");
    let (_, session) = tls.get_ref();
    let leaf = &session.peer_certificates().expect("a chain")[0];
    let (_, leaf) = X509Certificate::from_der(leaf).expect("a certificate");
    assert_eq!(leaf.public_key().algorithm.algorithm.to_id_string(), ED25519);
    assert_eq!(session.alpn_protocol(), Some(b"h2".as_slice()));
}

async fn elect(sentry: &Sentry, environment: &Environment) {
    let peers = [0, 1, 2].map(|index| format!("p{index}=127.0.0.1:{}", free_port())).join(",");
    let cluster = format!("--initial-cluster={peers}");
    let mut servers = Vec::new();
    for index in 0..3 {
        let id = format!("--id=p{index}");
        let flags = sentry.flags();
        let [tls, anchors, address] = flags.each_ref().map(String::as_str);
        servers.push(Server::start_in(environment, &[&id, &cluster, tls, anchors, address]).await);
    }
    wait_until("one leader of three", 2 * DEADLINE, || async {
        let all = servers.iter().map(|server| server.placement.replica.status());
        let whole = all.into_iter().all(|status| status.voters == 3 && status.leader.is_some());
        (whole && servers.iter().filter(|server| server.leads()).count() == 1).then_some(())
    })
    .await;
}

#[tokio::test]
async fn three_replicas_with_certificates_elect_a_leader() {
    let sentry = Sentry::start().await;
    elect(&sentry, &Environment::default()).await;
}

#[tokio::test]
async fn three_replicas_whose_tokens_are_in_a_file_elect_a_leader() {
    let sentry = Sentry::start().await;
    let token_file = Some(sentry.token_file("a token"));
    elect(&sentry, &Environment { token_file, ..Environment::default() }).await;
    assert_eq!(sentry.tokens(), ["a token"; 3]);
}
