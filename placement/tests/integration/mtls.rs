//! Placement with mTLS: which clients are accepted, its own certificate, elections, and the first table of a 1.18
//! sidecar.

use identity::{PeerRule, client, tls};
use placement::args::Environment;
use proto::placement::absences::ListAbsences;
use proto::placement::absences::absences_client::AbsencesClient;
use proto::placement::v1::{Host, PlacementOrder};
use rustls::pki_types::ServerName;
use testkit::sentry::Sentry;
use testkit::{free_port, wait_until};
use tokio::net::TcpStream;
use tonic::{Code, Status};
use x509_parser::prelude::{FromDer, X509Certificate};

use crate::support::{DEADLINE, Server, Stream, hosts_of, says};

/// The object identifier of Ed25519 keys.
const ED25519: &str = "1.3.101.112";
const APP: &str = "spiffe://public/ns/default/app";

/// Clients accept only placement's SPIFFE ID.
fn placement() -> PeerRule {
    PeerRule::Exactly("spiffe://localhost/ns/default/dapr-placement".parse().expect("a SPIFFE ID"))
}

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
    let channel = sentry.channel(server.placement.address.port(), APP, placement());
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
    // The round also has the orders that renew the lease.
    let (mut order, mut hosts) = (stream.next().await.expect("an order"), Vec::new());
    while order.operation != "unlock" {
        if order.operation == "update" {
            hosts = hosts_of(&order, "a").iter().map(ToString::to_string).collect();
        }
        stream.send(says::ack("app", &order)).await;
        order = stream.next().await.expect("an order");
    }
    assert_eq!(hosts, ["10.0.0.1:50002"]);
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

#[tokio::test]
async fn no_sidecar_reaches_an_rpc_of_the_replicas() {
    let (sentry, raft) = (Sentry::start().await, free_port());
    let (flags, cluster) = (sentry.flags(), format!("--initial-cluster=p=127.0.0.1:{raft}"));
    let [tls, anchors, address] = flags.each_ref().map(String::as_str);
    let server = Server::start(&["--id=p", &cluster, tls, anchors, address]).await;
    sentry.assert_ports_are_apart("dapr-placement", "Placement", raft, server.placement.address.port()).await;
}

#[tokio::test]
async fn only_the_operator_learns_which_sidecars_are_absent() {
    let (sentry, server) = secured().await;
    let list = async |id: &str| {
        let channel = sentry.channel(server.placement.address.port(), id, placement());
        AbsencesClient::new(channel).list(ListAbsences::default()).await.map(|list| list.into_inner().absences)
    };
    drop(opened(&sentry, &server, app()).await.expect("it is accepted"));
    let absent = || async { list("spiffe://localhost/ns/default/dapr-operator").await.ok()?.pop()?.sidecar };
    assert_eq!(wait_until("the sidecar is absent", DEADLINE, absent).await.name, app().name);
    for id in [APP, "spiffe://localhost/ns/other/dapr-operator", "spiffe://public/ns/default/dapr-operator"] {
        assert_eq!(list(id).await.expect_err("a refusal").code(), Code::PermissionDenied, "{id}");
    }
}

#[tokio::test]
async fn a_sidecar_whose_leases_keep_expiring_is_reported_while_it_runs_without_one() {
    let sentry = Sentry::start().await;
    let [tls, anchors, address] = sentry.flags();
    let server = Server::alone(&[&tls, &anchors, &address]).await;
    let metrics = &server.placement.metrics;
    let counts = async |what: &str, expected: (i64, i64)| {
        let found = || (metrics.leased.get(), metrics.with_withdrawn_lease.get());
        wait_until(what, DEADLINE, || async { (found() == expected).then_some(()) }).await;
    };
    let leased = ("the stream has a lease", (1, 0));
    for (what, expected) in [leased, leased, leased, ("the fourth has none", (0, 1))] {
        let (mut stream, _) = opened(&sentry, &server, Host { api_level: 20, ..app() }).await.expect("it is accepted");
        counts(what, expected).await;
        // As daprd does at the end of its timer.
        stream.half_close();
        counts("the sidecar is gone", (0, 0)).await;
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
    for tls in [Some(tls::client_anonymous(sentry.ca.anchors(), placement())), None] {
        let channel = client::channel(&server.placement.address.to_string(), tls).expect("an address");
        let stream = Stream::over(channel, app()).await;
        assert!(stream.is_err(), "it was accepted");
    }
}

#[tokio::test]
async fn the_serving_certificate_has_an_ed25519_key() {
    let (sentry, server) = secured().await;
    let connector =
        tokio_rustls::TlsConnector::from(tls::client_mtls(sentry.ca.svid(APP), sentry.ca.anchors(), placement()));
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
        let all = servers.iter().map(|server| server.placement.replica.node().status());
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
    let (token, mut environment) = (tempfile::NamedTempFile::new().expect("a file"), Environment::default());
    std::fs::write(&token, "a token").expect("a file");
    environment.identity.token_file = Some(token.path().display().to_string());
    elect(&sentry, &environment).await;
    assert_eq!(sentry.tokens(), ["a token"; 3]);
}
