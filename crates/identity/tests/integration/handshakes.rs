//! What clients can cost a server in their handshakes.

use std::net::{Shutdown, SocketAddr};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use client_limits::{Bounds, Displaceable};
use identity::server::{Incoming, Listener};
use identity::{PeerRule, tls};
use rustix::net::{AddressFamily, SocketType};
use rustls::crypto::CryptoProvider;
use rustls::crypto::aws_lc_rs::kx_group;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls::{ClientConfig, ClientConnection, ServerConfig, ServerConnection};
use rustls_pki_types::ServerName;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{JoinSet, yield_now};
use tokio::time::timeout;

use crate::support::who_am_i::{CART, client_of, negotiated, serve, serve_on, server_of, who_am_i};
use crate::support::{Ca, DEADLINE};

#[tokio::test]
async fn silent_clients_beyond_the_bound_are_displaced_and_delay_no_others() {
    const BOUND: usize = 8;
    let (ca, mut tasks) = (Ca::new("a"), JoinSet::new());
    let tls = server_of(&ca, PeerRule::AnySpiffeId);
    let incoming = Incoming::bind(([127, 0, 0, 1], 0).into(), Some(tls)).await.unwrap();
    let incoming = incoming.handshakes(Bounds { total: BOUND, per_address: BOUND });
    let counters = incoming.counters();
    let addr = serve_on(&mut tasks, incoming);
    let mut silent = Vec::new();
    for _ in 0..5 * BOUND {
        let mut tcp = TcpStream::connect(addr).await.unwrap();
        // The start of a TLS record that never ends.
        tcp.write_all(&[0x16, 0x03, 0x01]).await.unwrap();
        silent.push(tcp);
    }
    let answer = timeout(Duration::from_secs(5), who_am_i(addr, client_of(&ca, CART))).await;
    assert_eq!(answer.expect("no delay by the silent clients").unwrap(), CART);
    assert_eq!(counters.displaced(), 4 * BOUND as u64 + 1, "one for each new client");
}

#[tokio::test]
async fn clients_that_have_sent_nothing_take_no_place_of_a_handshake() {
    let (ca, mut tasks) = (Ca::new("a"), JoinSet::new());
    let incoming = Incoming::bind(([127, 0, 0, 1], 0).into(), Some(server_of(&ca, PeerRule::AnySpiffeId))).await;
    let incoming = incoming.unwrap().handshakes(Bounds { total: 2, per_address: 2 });
    let counters = incoming.counters();
    let addr = serve_on(&mut tasks, incoming);
    let _silent = futures::future::try_join_all((0..20).map(|_| TcpStream::connect(addr))).await.unwrap();
    assert_eq!(who_am_i(addr, client_of(&ca, CART)).await.unwrap(), CART);
    assert_eq!((counters.displaced(), counters.in_flight()), (0, 20));
}

#[tokio::test]
async fn a_refused_address_gets_no_handshake_and_cannot_return_at_once() {
    let ca = Ca::new("a");
    let tls = server_of(&ca, PeerRule::AnySpiffeId);
    let mut incoming = Incoming::bind(([127, 0, 0, 1], 0).into(), Some(tls)).await.unwrap();
    let (addr, began) = (incoming.local_addr().unwrap(), std::time::Instant::now());
    tokio::select! {
        _ = incoming.accept_unless(|_| true) => panic!("the client was accepted"),
        answer = timeout(DEADLINE, who_am_i(addr, client_of(&ca, CART))) => assert!(answer.unwrap().is_err()),
    }
    assert!(began.elapsed() >= Duration::from_secs(1));
}

#[tokio::test]
async fn a_slow_handshake_is_closed() {
    let (ca, mut tasks) = (Ca::new("a"), JoinSet::new());
    let tls = server_of(&ca, PeerRule::AnySpiffeId);
    let incoming = Incoming::bind(([127, 0, 0, 1], 0).into(), Some(tls)).await.unwrap();
    let limit = Duration::from_millis(100);
    let addr = serve_on(&mut tasks, incoming.handshake_limit(limit));
    let mut silent = TcpStream::connect(addr).await.unwrap();
    let mut rest = Vec::new();
    let read = timeout(DEADLINE, silent.read_to_end(&mut rest)).await;
    assert_eq!(read.expect("closed by the server").unwrap(), 0);
}

#[tokio::test]
async fn a_client_that_sends_too_much_in_its_handshake_is_disconnected() {
    let (ca, mut tasks) = (Ca::new("a"), JoinSet::new());
    let addr = serve(&mut tasks, server_of(&ca, PeerRule::AnySpiffeId)).await;
    let mut tcp = TcpStream::connect(addr).await.unwrap();
    // A ClientHello of 60,000 bytes in records of 16,000, without the last one.
    let (record, hello) = ([0x16, 3, 1, 0x3e, 0x80], [1, 0, 0xea, 0x60]);
    let first = [&record[..], &hello, &[0; 16_000 - 4]].concat();
    let next = [&record[..], &[0; 16_000]].concat();
    let said = async {
        tcp.write_all(&first).await?;
        tcp.write_all(&next).await?;
        tcp.write_all(&next).await?;
        tcp.read_to_end(&mut Vec::new()).await
    };
    // Closed normally, or reset because some bytes were never read.
    let _closed = timeout(Duration::from_secs(5), said).await.expect("closed before the handshake's time is over");
}

const HANDSHAKES: usize = 64;

/// Records during which turn of the runtime each handshake needs the server's key.
#[derive(Debug)]
struct Recorded {
    key: Arc<dyn ResolvesServerCert>,
    turn: Arc<AtomicU64>,
    turns: Mutex<Vec<u64>>,
}

impl ResolvesServerCert for Recorded {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.turns.lock().unwrap().push(self.turn.load(Ordering::Relaxed));
        self.key.resolve(hello)
    }
}

impl Recorded {
    async fn serve(tasks: &mut JoinSet<()>, tls: &Arc<ServerConfig>) -> (SocketAddr, Arc<Self>) {
        let (mut tls, turn) = (ServerConfig::clone(tls), Arc::<AtomicU64>::default());
        let key = Arc::clone(&tls.cert_resolver);
        let recorded = Arc::new(Self { key, turn: Arc::clone(&turn), turns: Mutex::default() });
        tls.cert_resolver = Arc::clone(&recorded) as _;
        let addr = serve(tasks, Arc::new(tls)).await;
        tasks.spawn(async move {
            loop {
                turn.fetch_add(1, Ordering::Relaxed);
                yield_now().await;
            }
        });
        (addr, recorded)
    }

    /// Waits until the key was needed `count` times. Fails if too many of them were during the same turn.
    async fn assert_few_at_once(&self, count: usize) {
        /// Sixteen handshakes continue together. The task that counts turns may run before them, and next after others.
        const AT_ONCE: usize = 2 * 16;
        testkit::wait_until("all handshakes need the key", DEADLINE, async || {
            (self.turns.lock().unwrap().len() == count).then_some(())
        })
        .await;
        let turns = self.turns.lock().unwrap();
        assert!(turns.chunk_by(|a, b| a == b).all(|turn| turn.len() <= AT_ONCE), "{turns:?}");
    }
}

#[tokio::test]
async fn other_tasks_run_after_a_few_signatures_for_one_address() {
    let (ca, mut tasks) = (Ca::new("a"), JoinSet::new());
    let (addr, recorded) = Recorded::serve(&mut tasks, &server_of(&ca, PeerRule::AnySpiffeId)).await;
    let clients = (0..HANDSHAKES).map(|_| negotiated(addr, &ca, &[b"h2"]));
    timeout(DEADLINE, futures::future::try_join_all(clients)).await.unwrap().unwrap();
    recorded.assert_few_at_once(HANDSHAKES).await;
}

#[tokio::test]
async fn other_tasks_run_after_a_few_signatures_for_many_addresses() {
    let (ca, mut tasks) = (Ca::new("a"), JoinSet::new());
    let tls = server_of(&ca, PeerRule::AnySpiffeId);
    let (addr, recorded) = Recorded::serve(&mut tasks, &tls).await;
    let _clients: Vec<_> = (1..=HANDSHAKES).map(|number| say_hello(number, addr, &ca, &tls)).collect();
    recorded.assert_few_at_once(HANDSHAKES).await;
}

#[tokio::test]
async fn nothing_is_signed_for_a_client_that_has_left() {
    let (ca, mut tasks) = (Ca::new("a"), JoinSet::new());
    let tls = server_of(&ca, PeerRule::AnySpiffeId);
    let (addr, recorded) = Recorded::serve(&mut tasks, &tls).await;
    let left: Vec<_> = (1..=HANDSHAKES).map(|number| say_hello(number, addr, &ca, &tls)).collect();
    for tcp in &left {
        tcp.shutdown(Shutdown::Write).unwrap();
    }
    for tcp in left {
        let mut answer = Vec::new();
        timeout(DEADLINE, TcpStream::from_std(tcp).unwrap().read_to_end(&mut answer)).await.unwrap().unwrap();
        assert!(answer.is_empty());
    }
    assert!(recorded.turns.lock().unwrap().is_empty());
}

/// Sends a ClientHello from the loopback address with this `number`, without giving the server a turn of the runtime.
fn say_hello(number: usize, addr: SocketAddr, ca: &Ca, server: &Arc<ServerConfig>) -> std::net::TcpStream {
    let socket = rustix::net::socket(AddressFamily::INET, SocketType::STREAM, None).unwrap();
    rustix::net::bind(&socket, &SocketAddr::from(([127, 1, 0, number.try_into().unwrap()], 0))).unwrap();
    rustix::net::connect(&socket, &addr).unwrap();
    let mut tcp = std::net::TcpStream::from(socket);
    std::io::Write::write_all(&mut tcp, &two_hellos(ca, server)[0]).unwrap();
    tcp.set_nonblocking(true).unwrap();
    tcp
}

/// Both ClientHellos of a client whose first key share is for a group that `server` does not support.
fn two_hellos(ca: &Ca, server: &Arc<ServerConfig>) -> [Vec<u8>; 2] {
    let mut provider = CryptoProvider::clone(tls::provider());
    provider.kx_groups = vec![kx_group::MLKEM768, kx_group::X25519];
    let config = ClientConfig::builder_with_provider(Arc::new(provider))
        .with_protocol_versions(&[&rustls::version::TLS13])
        .unwrap()
        .dangerous()
        .with_custom_certificate_verifier(tls::server_verifier(ca.anchors_rx(), PeerRule::AnySpiffeId))
        .with_no_client_auth();
    let mut client = ClientConnection::new(Arc::new(config), ServerName::try_from("localhost").unwrap()).unwrap();
    let mut server = ServerConnection::new(Arc::clone(server)).unwrap();
    let (mut first, mut retry, mut second) = (Vec::new(), Vec::new(), Vec::new());
    client.write_tls(&mut first).unwrap();
    server.read_tls(&mut first.as_slice()).unwrap();
    server.process_new_packets().unwrap();
    server.write_tls(&mut retry).unwrap();
    client.read_tls(&mut retry.as_slice()).unwrap();
    client.process_new_packets().unwrap();
    client.write_tls(&mut second).unwrap();
    [first, second]
}

#[tokio::test]
async fn other_tasks_run_after_a_few_signatures_for_clients_that_send_a_second_hello() {
    let (ca, mut tasks) = (Ca::new("a"), JoinSet::new());
    let tls = server_of(&ca, PeerRule::AnySpiffeId);
    let (addr, recorded) = Recorded::serve(&mut tasks, &tls).await;
    let mut clients = Vec::new();
    for _ in 0..HANDSHAKES {
        let [first, second] = two_hellos(&ca, &tls);
        let mut tcp = TcpStream::connect(addr).await.unwrap();
        tcp.write_all(&first).await.unwrap();
        clients.push((tcp, second));
    }
    recorded.assert_few_at_once(HANDSHAKES).await;
    for (tcp, second) in &mut clients {
        tcp.write_all(second).await.unwrap();
        tcp.shutdown().await.unwrap();
    }
    recorded.assert_few_at_once(2 * HANDSHAKES).await;
}

#[tokio::test]
async fn a_handshake_tells_while_its_client_waits_for_the_server() {
    let (ca, told) = (Ca::new("a"), Mutex::new(Vec::new()));
    let tcp = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addr = tcp.local_addr().unwrap();
    let mut listener = Listener::new(tcp, Some(server_of(&ca, PeerRule::AnySpiffeId)));
    let served = async { listener.accept().await.handshake(|activity| told.lock().unwrap().push(activity)).await };
    let (connection, client) = tokio::join!(served, negotiated(addr, &ca, &[b"h2"]));
    assert!(connection.is_some() && client.is_ok());
    let told = told.into_inner().unwrap();
    assert_eq!(told[..3], [Displaceable::ForFairness, Displaceable::Always, Displaceable::ForFairness]);
    assert_eq!(told.last(), Some(&Displaceable::Always), "the server does not work for it afterwards");
}
