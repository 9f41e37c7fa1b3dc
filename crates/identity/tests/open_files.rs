//! A program of its own, because it lowers the limit of its process.

use std::sync::Arc;
use std::time::Duration;

use identity::server::Incoming;
use rustix::process::{Resource, Rlimit, setrlimit};
use rustls::ServerConfig;
use rustls::server::ResolvesServerCertUsingSni;
use tokio::io::AsyncReadExt as _;
use tokio::net::TcpStream;
use tokio::time::timeout;

#[tokio::test]
async fn silent_clients_get_only_a_quarter_of_the_open_files() {
    setrlimit(Resource::Nofile, Rlimit { current: Some(200), maximum: Some(200) }).unwrap();
    let tls = ServerConfig::builder_with_provider(Arc::clone(identity::tls::provider()));
    let tls = tls.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
    let tls = Arc::new(tls.with_cert_resolver(Arc::new(ResolvesServerCertUsingSni::new())));
    let mut incoming = Incoming::bind(([127, 0, 0, 1], 0).into(), Some(tls)).await.unwrap();
    let (address, counters, mut clients) = (incoming.local_addr().unwrap(), incoming.counters(), Vec::new());
    for _ in 0..51 {
        clients.push(TcpStream::connect(address).await.unwrap());
    }
    tokio::select! {
        _ = incoming.accept() => panic!("a silent client has finished its handshake"),
        closed = timeout(Duration::from_mins(1), clients[0].read_u8()) => assert!(closed.unwrap().is_err()),
    }
    assert_eq!(counters.displaced(), 1);
}
