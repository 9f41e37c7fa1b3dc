//! A hostile pod with a valid certificate cannot stop placement: memory and log stay small, and other pods are served.

use std::future::poll_fn;
use std::net::SocketAddr;
use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use h2::{RecvStream, SendStream};
use identity::PeerRule;
use prost::Message;
use proto::placement::v1::Host;
use rustls::ClientConfig;
use testkit::sentry::Sentry;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio_rustls::TlsConnector;

use crate::support::cluster::ONE_CLUSTER;
use crate::support::process::Process;
use crate::support::{self, Stream, says};

const HOSTILE: &str = "spiffe://public/ns/hostile/app";
const HONEST: &str = "spiffe://public/ns/default/app";
/// The pod is refused before it has this many connections, all with as many streams as possible.
const CONNECTIONS: usize = 200;
/// Bytes that it sends of a message that may have about this size.
const HALF: usize = 60_000;
/// Bound for the peak memory, including the code of a debug build.
const MEMORY_MIB: u64 = 192;

/// A connection with open streams. Dropping it closes the connection.
struct Held {
    streams: Vec<(SendStream<Bytes>, RecvStream)>,
    _connection: JoinSet<()>,
}

fn frame(message: &[u8], length: usize) -> Bytes {
    let mut frame = BytesMut::new();
    frame.put_u8(0);
    frame.put_u32(u32::try_from(length).expect("small"));
    frame.put_slice(message);
    frame.freeze()
}

/// Returns when all but one flow-control window was read.
async fn send(stream: &mut SendStream<Bytes>, mut data: Bytes) -> Option<()> {
    while !data.is_empty() {
        stream.reserve_capacity(data.len());
        let room = poll_fn(|context| stream.poll_capacity(context)).await?.ok()?;
        stream.send_data(data.split_to(room.min(data.len())), false).ok()?;
    }
    Some(())
}

/// Opens all streams that one connection may have. Each sends one message and most of a second one. Returns `None` if
/// the connection is refused.
async fn hold(address: SocketAddr, tls: Arc<ClientConfig>, number: usize) -> Option<Held> {
    let tcp = TcpStream::connect(address).await.ok()?;
    let name = "placement".try_into().expect("a name");
    let io = TlsConnector::from(tls).connect(name, tcp).await.ok()?;
    let (mut client, connection) = h2::client::handshake(io).await.ok()?;
    let mut driver = JoinSet::new();
    driver.spawn(async move { drop(connection.await) });
    let mut streams = Vec::new();
    loop {
        client = client.ready().await.ok()?;
        let request = http::Request::post("http://placement/dapr.proto.placement.v1.Placement/ReportDaprStatus")
            .header("content-type", "application/grpc")
            .header("te", "trailers")
            .body(())
            .expect("a request");
        let (answer, mut stream) = client.send_request(request, false).ok()?;
        let name = format!("h{number}-{}", streams.len());
        let host = Host { id: "app".into(), namespace: "hostile".into(), ..says::v117(&name, &[]) }.encode_to_vec();
        send(&mut stream, frame(&host, host.len())).await?;
        // The server's settings arrived before this.
        let orders = answer.await.ok()?.into_body();
        send(&mut stream, frame(&vec![0; HALF], HALF + 1)).await?;
        streams.push((stream, orders));
        if streams.len() == client.current_max_send_streams() {
            return Some(Held { streams, _connection: driver });
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn incomplete_messages_on_all_streams_of_a_pod_use_little_memory() {
    let _alone = ONE_CLUSTER.lock().await;
    let sentry = Sentry::start().await;
    let placement = Process::start(&sentry.flags()).await;
    let honest = || {
        Stream::over(sentry.channel(placement.address.port(), HONEST, PeerRule::AnySpiffeId), says::v117("app", &["a"]))
    };
    let mut first = testkit::wait_until("placement leads", support::DEADLINE, || async { honest().await.ok() }).await;
    first.expect("lock").await;
    let tls = identity::tls::client_mtls(sentry.ca.svid(HOSTILE), sentry.ca.anchors(), PeerRule::AnySpiffeId);
    let mut held = Vec::new();
    while let Some(more) = hold(placement.address, Arc::clone(&tls), held.len()).await {
        held.push(more);
        assert!(held.len() < CONNECTIONS, "the pod is never refused: {}", placement.running.log());
    }
    assert!(held.len() > 10, "{} connections: {}", held.len(), placement.running.log());
    honest().await.expect("a stream").expect("lock").await;
    let max = placement.running.most_memory_mib();
    println!("{max} MiB with {} connections of {} streams", held.len(), held[0].streams.len());
    assert!(max < MEMORY_MIB, "{max} MiB");
}
