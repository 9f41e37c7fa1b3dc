//! Which servers and clients accept each other, over real sockets.

use std::sync::Arc;

use identity::{Alpn, AnchorsRx, PeerRule, SvidRx, client, tls};
use rustls::{ClientConfig, ServerConfig};
use rustls_pki_types::ServerName;
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tonic::Code;

use crate::support::who_am_i::{CART, PLACEMENT, client_of, exactly, negotiated, serve, server_of, who_am_i};
use crate::support::{self, Ca, DEADLINE};

#[tokio::test]
async fn a_server_knows_its_caller_by_certificate() {
    let (ca, mut tasks) = (Ca::new("a"), JoinSet::new());
    let addr = serve(&mut tasks, server_of(&ca, PeerRule::AnySpiffeId)).await;
    assert_eq!(who_am_i(addr, client_of(&ca, CART)).await.unwrap(), CART);
}

#[tokio::test]
async fn a_spiffe_id_without_daprs_form_passes_the_handshake_but_is_no_identity() {
    let (ca, mut tasks) = (Ca::new("a"), JoinSet::new());
    let addr = serve(&mut tasks, server_of(&ca, PeerRule::AnySpiffeId)).await;
    // An `Svid` always has a Dapr identity, so this client uses rustls directly.
    let key = support::new_key(&rcgen::PKCS_ED25519);
    let chain = ca.chain(&support::leaf("spiffe://public/shop"), &key);
    let provider = Arc::clone(tls::provider());
    let mut config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .dangerous()
        .with_custom_certificate_verifier(tls::server_verifier(ca.anchors_rx(), PeerRule::AnySpiffeId))
        .with_client_auth_cert(chain, support::private(&key))
        .unwrap();
    config.alpn_protocols = vec![b"h2".to_vec()];
    let status = who_am_i(addr, Arc::new(config)).await.unwrap_err();
    assert_eq!(status.code(), Code::Unauthenticated);
    assert_eq!(status.message(), "malformed SPIFFE ID: spiffe://public/shop");
}

#[tokio::test]
async fn a_client_without_a_certificate_is_refused() {
    let (ca, mut tasks) = (Ca::new("a"), JoinSet::new());
    let addr = serve(&mut tasks, server_of(&ca, PeerRule::AnySpiffeId)).await;
    let nobody = tls::client_anonymous(ca.anchors_rx(), exactly(PLACEMENT));
    let status = who_am_i(addr, nobody).await.unwrap_err();
    // The service would have answered `Unauthenticated`, so the request did not reach it.
    assert_ne!(status.code(), Code::Unauthenticated, "{status:?}");
    who_am_i(addr, client_of(&ca, CART)).await.unwrap();
}

#[tokio::test]
async fn plaintext_is_refused_where_tls_is_served() {
    let (ca, mut tasks) = (Ca::new("a"), JoinSet::new());
    let addr = serve(&mut tasks, server_of(&ca, PeerRule::AnySpiffeId)).await;
    let status = who_am_i(addr, None).await.unwrap_err();
    assert_ne!(status.code(), Code::Unauthenticated, "{status:?}");
    who_am_i(addr, client_of(&ca, CART)).await.unwrap();
}

#[tokio::test]
async fn clients_in_plaintext_have_no_identity() {
    let mut tasks = JoinSet::new();
    let addr = serve(&mut tasks, None).await;
    let status = who_am_i(addr, None).await.unwrap_err();
    assert_eq!(status.code(), Code::Unauthenticated);
    assert_eq!(status.message(), "peer presented no certificate");
}

#[tokio::test]
async fn a_certificate_of_another_authority_is_refused_both_ways() {
    let (ca, other, mut tasks) = (Ca::new("a"), Ca::new("a"), JoinSet::new());
    let addr = serve(&mut tasks, server_of(&ca, PeerRule::AnySpiffeId)).await;
    let stranger = tls::client_mtls(other.svid_rx(CART), ca.anchors_rx(), exactly(PLACEMENT));
    who_am_i(addr, stranger).await.unwrap_err();
    let distrusting = tls::client_mtls(ca.svid_rx(CART), other.anchors_rx(), exactly(PLACEMENT));
    let status = who_am_i(addr, distrusting).await.unwrap_err();
    assert_eq!(status.code(), Code::Unavailable);
}

#[tokio::test]
async fn a_server_with_another_identity_is_refused() {
    let (ca, mut tasks) = (Ca::new("a"), JoinSet::new());
    let somebody = tls::server_mtls(ca.svid_rx(CART), ca.anchors_rx(), PeerRule::AnySpiffeId);
    let addr = serve(&mut tasks, somebody).await;
    let status = who_am_i(addr, client_of(&ca, CART)).await.unwrap_err();
    assert_eq!(status.code(), Code::Unavailable);
}

#[tokio::test]
async fn a_server_can_accept_a_single_identity() {
    let (ca, mut tasks) = (Ca::new("a"), JoinSet::new());
    let addr = serve(&mut tasks, server_of(&ca, exactly(PLACEMENT))).await;
    who_am_i(addr, client_of(&ca, CART)).await.unwrap_err();
    assert_eq!(who_am_i(addr, client_of(&ca, PLACEMENT)).await.unwrap(), PLACEMENT);
}

#[tokio::test]
async fn the_next_handshake_uses_new_anchors_and_a_new_svid() {
    let (old, new, mut tasks) = (Ca::new("old"), Ca::new("new"), JoinSet::new());
    let (anchors_tx, anchors): (_, AnchorsRx) = watch::channel(Some(Arc::new(old.anchors())));
    let (svid_tx, svid): (_, SvidRx) = watch::channel(Some(Arc::new(old.svid(PLACEMENT))));
    let config = tls::server_mtls(svid, anchors, PeerRule::AnySpiffeId);
    let addr = serve(&mut tasks, config).await;
    let (of_old, of_new) = (client_of(&old, CART), client_of(&new, CART));
    who_am_i(addr, of_old.clone()).await.unwrap();
    who_am_i(addr, of_new.clone()).await.unwrap_err();

    anchors_tx.send_replace(Some(Arc::new(new.anchors())));
    svid_tx.send_replace(Some(Arc::new(new.svid(PLACEMENT))));
    // The client configuration is the same as before: with a resumed session it would succeed.
    who_am_i(addr, of_old).await.unwrap_err();
    who_am_i(addr, of_new).await.unwrap();
}

#[tokio::test]
async fn handshakes_fail_before_there_is_an_svid() {
    let (ca, mut tasks) = (Ca::new("a"), JoinSet::new());
    let (_svid_tx, none): (_, SvidRx) = watch::channel(None);
    let config = tls::server_mtls(none, ca.anchors_rx(), PeerRule::AnySpiffeId);
    let addr = serve(&mut tasks, config).await;
    who_am_i(addr, client_of(&ca, CART)).await.unwrap_err();
}

#[tokio::test]
async fn grpc_servers_negotiate_only_h2() {
    let (ca, mut tasks) = (Ca::new("a"), JoinSet::new());
    let addr = serve(&mut tasks, server_of(&ca, PeerRule::AnySpiffeId)).await;
    assert_eq!(negotiated(addr, &ca, &[b"h2"]).await.unwrap(), Some(b"h2".to_vec()));
    let both = negotiated(addr, &ca, &[b"http/1.1", b"h2"]).await.unwrap();
    assert_eq!(both, Some(b"h2".to_vec()));
    negotiated(addr, &ca, &[b"http/1.1"]).await.unwrap_err();
}

#[tokio::test]
async fn a_client_refuses_a_server_that_does_not_negotiate_h2() {
    let (ca, mut tasks) = (Ca::new("a"), JoinSet::new());
    let mut config = ServerConfig::clone(&server_of(&ca, PeerRule::AnySpiffeId));
    config.alpn_protocols.clear();
    let addr = serve(&mut tasks, Arc::new(config)).await;
    let status = who_am_i(addr, client_of(&ca, CART)).await.unwrap_err();
    assert_eq!(status.code(), Code::Unavailable);
    assert!(status.message().contains("ALPN"), "{status:?}");
}

#[tokio::test]
async fn sessions_are_never_resumed() {
    let (ca, mut tasks) = (Ca::new("a"), JoinSet::new());
    let addr = serve(&mut tasks, server_of(&ca, PeerRule::AnySpiffeId)).await;
    for version in [&rustls::version::TLS12, &rustls::version::TLS13] {
        let mut config = ClientConfig::builder_with_provider(Arc::clone(tls::provider()))
            .with_protocol_versions(&[version])
            .unwrap()
            .dangerous()
            .with_custom_certificate_verifier(tls::server_verifier(ca.anchors_rx(), PeerRule::AnySpiffeId))
            .with_client_cert_resolver(Arc::clone(&client_of(&ca, CART).client_auth_cert_resolver));
        config.alpn_protocols = vec![b"h2".to_vec()];
        let connector = TlsConnector::from(Arc::new(config));
        for _ in 0..2 {
            let tcp = TcpStream::connect(addr).await.unwrap();
            let name = ServerName::try_from("localhost").unwrap();
            let mut stream = connector.connect(name, tcp).await.unwrap();
            // In HTTP/2 the server sends first. Session tickets would arrive before that.
            let mut settings = [0; 1];
            timeout(DEADLINE, stream.read_exact(&mut settings)).await.unwrap().unwrap();
            let kind = stream.get_ref().1.handshake_kind();
            assert_eq!(kind, Some(rustls::HandshakeKind::Full), "{version:?}");
        }
    }
}

#[tokio::test]
async fn webhook_servers_negotiate_only_http1() {
    let (ca, mut tasks) = (Ca::new("a"), JoinSet::new());
    let config = tls::server_auth_only(ca.svid_rx(PLACEMENT), Alpn::Http11);
    let addr = serve(&mut tasks, config).await;
    for offer in [&[b"http/1.1".as_slice()][..], &[b"h2", b"http/1.1"]] {
        assert_eq!(negotiated(addr, &ca, offer).await.unwrap(), Some(b"http/1.1".to_vec()));
    }
    negotiated(addr, &ca, &[b"h2"]).await.unwrap_err();
}

#[test]
fn addresses_are_host_and_port() {
    for good in ["localhost:50001", "[::1]:50001", "dapr-sentry.dapr-system.svc.cluster.local:443"] {
        assert!(client::endpoint(good).is_ok(), "{good}");
    }
    for bad in ["", "localhost", ":443", "a b:1", "host:1/path", "host:1?x", "host:99999"] {
        assert!(client::endpoint(bad).is_err(), "{bad:?}");
    }
}
