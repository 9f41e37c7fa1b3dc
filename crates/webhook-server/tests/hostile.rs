//! Tests the server over real sockets, with hostile and normal clients.
#![allow(clippy::unwrap_used, clippy::panic, reason = "helpers of tests")]

use std::io;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::State;
use axum::routing::post;
use testkit::clock::ThreadTime;
use testkit::tls::{Stream, WebhookClient};
use testkit::wait_until;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::{Notify, oneshot};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};
use webhook_server::{BodyError, Counters, GracefulShutdown, Limits, Server, read_body};

const DEADLINE: Duration = Duration::from_secs(10);
/// A normal request is answered within this time, whatever other clients do.
const PROMPT: Duration = Duration::from_secs(1);
/// Hostile clients connect from 127.0.0.2.
const HOSTILE: u8 = 2;
/// Normal clients connect from 127.0.0.3.
const HONEST: u8 = 3;

async fn size(body: Body) -> Result<String, BodyError> {
    Ok(format!("{}\n", read_body(body).await?.len()))
}

/// Answers when the test allows it.
async fn held(State(release): State<Arc<Notify>>, body: Body) -> String {
    let size = size(body).await.unwrap();
    release.notified().await;
    size
}

struct Rig {
    client: WebhookClient,
    counters: Counters,
    shutdown: GracefulShutdown,
    release: Arc<Notify>,
    stop: Option<oneshot::Sender<()>>,
    task: JoinSet<()>,
    _clock: JoinSet<()>,
}

impl Rig {
    async fn start(limits: Limits) -> Self {
        let (client, listener, tls) = WebhookClient::new().await;
        let (counters, release) = (Counters::default(), Arc::new(Notify::new()));
        let router = Router::new()
            .route("/", post(size))
            .route("/held", post(held))
            .route("/large", post(async || vec![b'x'; 16 << 20]))
            .route("/panic", post(async || -> String { panic!("on purpose") }));
        let server = Server::new(router.with_state(Arc::clone(&release)), limits, counters.clone());
        let shutdown = server.graceful_shutdown();
        let (stop, stopped) = oneshot::channel();
        let mut task = JoinSet::new();
        task.spawn(server.serve(listener, Some(tls), async { drop(stopped.await) }));
        Self { client, counters, shutdown, release, stop: Some(stop), task, _clock: testkit::clock::stepped() }
    }

    async fn tcp(&self, from: u8) -> TcpStream {
        testkit::tcp_from(from, self.client.address).await.unwrap()
    }

    async fn connect(&self, from: u8) -> Stream {
        self.client.connect_from(from).await.unwrap()
    }

    /// Sends one request on a new connection.
    async fn try_ask(&self, from: u8) -> io::Result<()> {
        let mut stream = self.client.connect_from(from).await?;
        stream.write_all(head("/", 0).as_bytes()).await?;
        stream.read_exact(&mut [0; 12]).await.map(drop)
    }

    /// Opens `count` connections that send only `sent`. Ignores those that the server refuses.
    async fn crowd(&self, from: u8, count: usize, sent: &[u8]) -> Vec<Stream> {
        let mut crowd = Vec::new();
        for _ in 0..count {
            let Ok(mut stream) = self.client.connect_from(from).await else { continue };
            let _given_way = stream.write_all(sent).await;
            crowd.push(stream);
        }
        crowd
    }

    /// A normal client connects and gets an answer within [`PROMPT`], of waiting and of work on the server's thread.
    async fn assert_prompt(&self) {
        let (start, work) = (Instant::now(), ThreadTime::now());
        let answer = async { ask(&mut self.connect(HONEST).await, "/", b"12345").await };
        let answer = timeout(DEADLINE, answer).await.expect("an answer");
        assert!(answer.starts_with("HTTP/1.1 200") && answer.ends_with("\r\n\r\n5\n"), "{answer}");
        let (waited, worked) = (start.elapsed(), work.elapsed());
        assert!(waited + worked < PROMPT, "{waited:?} of waiting, {worked:?} of work");
    }

    fn open_connections(&self) -> i64 {
        self.counters.connections.get()
    }
}

fn head(path: &str, length: usize) -> String {
    format!("POST {path} HTTP/1.1\r\nHost: webhook\r\nContent-Length: {length}\r\n\r\n")
}

async fn ask(stream: &mut Stream, path: &str, body: &[u8]) -> String {
    stream.write_all(&[head(path, body.len()).as_bytes(), body].concat()).await.unwrap();
    answer(stream).await
}

/// Reads an answer, or the part of it that arrives.
async fn answer(stream: &mut Stream) -> String {
    let mut text = Vec::new();
    let mut part = [0; 4096];
    while !text.ends_with(b"\n") || text.ends_with(b"\r\n") {
        match timeout(DEADLINE, stream.read(&mut part)).await.expect("bytes or an end in time") {
            Ok(0) | Err(_) => break,
            Ok(length) => text.extend_from_slice(&part[..length]),
        }
    }
    String::from_utf8(text).unwrap()
}

async fn is_closed(stream: &mut Stream) -> bool {
    matches!(timeout(DEADLINE, stream.read(&mut [0; 1])).await, Ok(Ok(0) | Err(_)))
}

fn limits() -> Limits {
    Limits { connections: 96, per_address: 64, ..Limits::new(1 << 20, 4 << 20) }
}

#[tokio::test]
async fn a_client_that_offers_only_http1_keeps_its_connection() {
    let rig = Rig::start(limits()).await;
    let mut stream = rig.connect(HONEST).await;
    assert_eq!(stream.get_ref().1.alpn_protocol(), Some(&b"http/1.1"[..]));
    for body in [&b"1"[..], &vec![b'x'; 1 << 20]] {
        let answer = ask(&mut stream, "/?timeout=10s", body).await;
        assert!(answer.ends_with(&format!("\r\n\r\n{}\n", body.len())), "{answer}");
    }
    assert_eq!(rig.counters.requests.get(), 2);
}

#[tokio::test]
async fn a_large_body_may_follow_the_handshake_at_once() {
    let rig = Rig::start(limits()).await;
    // The end of the handshake and the body are sent before the server reads again.
    let answer = ask(&mut rig.connect(HONEST).await, "/", &vec![b'x'; 1 << 20]).await;
    assert!(answer.ends_with("\r\n\r\n1048576\n"), "{answer}");
}

#[tokio::test]
async fn silent_connections_up_to_the_limit_delay_no_others() {
    let rig = Rig::start(limits()).await;
    let mut crowds = Vec::new();
    for from in [HOSTILE, 4] {
        crowds.push(rig.crowd(from, 64, b"").await);
    }
    wait_until("the limit holds", DEADLINE, async || (rig.open_connections() == 96).then_some(())).await;
    rig.assert_prompt().await;
    assert!(rig.counters.displaced.get() > 0);
}

#[tokio::test]
async fn connections_without_a_handshake_delay_no_others() {
    let rig = Rig::start(limits()).await;
    let mut silent = Vec::new();
    for from in [HOSTILE, 4] {
        for _ in 0..64 {
            silent.push(rig.tcp(from).await);
        }
    }
    rig.assert_prompt().await;
    wait_until("silent handshakes are ended", DEADLINE, async || (rig.open_connections() <= 1).then_some(())).await;
}

#[tokio::test]
async fn incomplete_requests_delay_no_others_and_are_closed() {
    let limits = Limits { head: Duration::from_millis(200), body_arrives: Duration::from_millis(300), ..limits() };
    let rig = Rig::start(limits).await;
    let half_heads = rig.crowd(HOSTILE, 64, b"POST / HT").await;
    let mut half_bodies = rig.crowd(4, 64, (head("/", 100) + "half").as_bytes()).await;
    rig.assert_prompt().await;
    let slow = answer(half_bodies.last_mut().unwrap()).await;
    assert!(slow.starts_with("HTTP/1.1 408"), "{slow}");
    drop(half_bodies);
    wait_until("incomplete requests are closed", DEADLINE, async || (rig.open_connections() <= 1).then_some(())).await;
    drop(half_heads);
    assert!(rig.counters.overdue.get() > 0);
}

#[tokio::test]
async fn large_bodies_wait_for_room_and_leave_some_for_others() {
    let limits = Limits { body_arrives: Duration::from_secs(2), ..limits() };
    let rig = Rig::start(limits).await;
    let sent = [head("/", 1 << 20).as_bytes(), &[b'x'; 1 << 12]].concat();
    let mut crowd = rig.crowd(HOSTILE, 64, &sent).await;
    for _ in 0..3 {
        rig.assert_prompt().await;
    }
    let mut statuses = Vec::new();
    for stream in &mut crowd {
        let answer = answer(stream).await;
        statuses.push(answer.get(9..12).unwrap_or_default().to_owned());
    }
    assert!(statuses.iter().all(|status| matches!(&**status, "408" | "503")), "{statuses:?}");
}

#[tokio::test]
async fn large_bodies_from_many_addresses_delay_no_others() {
    let rig = Rig::start(limits()).await;
    let mut crowds = Vec::new();
    for from in 4..8 {
        crowds.push(rig.crowd(from, 1, (head("/", 1 << 20) + "half").as_bytes()).await);
    }
    wait_until("there is no room left", DEADLINE, async || (rig.counters.in_flight.get() == 4).then_some(())).await;
    rig.assert_prompt().await;
}

#[tokio::test]
async fn a_body_that_finds_no_room_in_time_is_refused_with_a_reason() {
    let rig = Rig::start(limits()).await;
    let _half_of_the_room = rig.crowd(HOSTILE, 2, (head("/", 1 << 20) + "half").as_bytes()).await;
    wait_until("both are read", DEADLINE, async || (rig.counters.in_flight.get() == 2).then_some(())).await;
    let mut third = rig.connect(HOSTILE).await;
    let answer = ask(&mut third, "/?timeout=500ms", &vec![b'x'; 1 << 20]).await;
    assert!(answer.starts_with("HTTP/1.1 503") && answer.contains("too many requests in flight"), "{answer}");
    assert_eq!(rig.counters.no_room.get(), 1);
}

#[tokio::test]
async fn a_body_over_the_limit_is_refused_with_a_reason() {
    let rig = Rig::start(limits()).await;
    let mut stream = rig.connect(HONEST).await;
    stream.write_all(head("/", (1 << 20) + 1).as_bytes()).await.unwrap();
    let answer = answer(&mut stream).await;
    assert!(answer.starts_with("HTTP/1.1 413") && answer.ends_with("body exceeds 1048576 bytes\n"), "{answer}");
    assert!(is_closed(&mut stream).await);
}

#[tokio::test]
async fn a_body_without_a_length_is_bounded_too() {
    let rig = Rig::start(limits()).await;
    let mut stream = rig.connect(HONEST).await;
    let head = "POST / HTTP/1.1\r\nHost: webhook\r\nTransfer-Encoding: chunked\r\n\r\n";
    stream.write_all(head.as_bytes()).await.unwrap();
    let chunk = [format!("{:x}\r\n", 1 << 18).as_bytes(), &vec![b'x'; 1 << 18], b"\r\n"].concat();
    for _ in 0..8 {
        let _refused_midway = stream.write_all(&chunk).await;
    }
    assert!(answer(&mut stream).await.starts_with("HTTP/1.1 413"));
}

#[tokio::test]
async fn the_server_answers_for_a_late_handler_before_the_api_server_gives_up() {
    let rig = Rig::start(limits()).await;
    let start = Instant::now();
    let answer = ask(&mut rig.connect(HONEST).await, "/held?timeout=1s", b"").await;
    assert!(answer.starts_with("HTTP/1.1 504"), "{answer}");
    assert!(start.elapsed() < Duration::from_secs(1), "{:?}", start.elapsed());
    assert_eq!(rig.counters.late.get(), 1);
}

#[tokio::test]
async fn a_connection_whose_client_does_not_read_is_closed() {
    let limits = Limits { write: Duration::from_millis(300), ..limits() };
    let rig = Rig::start(limits).await;
    let mut deaf = rig.connect(HOSTILE).await;
    deaf.write_all(head("/large", 0).as_bytes()).await.unwrap();
    wait_until("the answer is being written", DEADLINE, async || (rig.counters.in_flight.get() == 1).then_some(()))
        .await;
    wait_until("the request has ended", DEADLINE, async || {
        (rig.counters.in_flight.get() == 0 && rig.open_connections() == 0).then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_large_answer_is_read_in_full() {
    let rig = Rig::start(limits()).await;
    let mut stream = rig.connect(HONEST).await;
    stream.write_all(head("/large", 0).as_bytes()).await.unwrap();
    let mut read = 0;
    let mut part = vec![0; 1 << 16];
    while read < 16 << 20 {
        read += timeout(DEADLINE, stream.read(&mut part)).await.unwrap().unwrap();
    }
}

#[tokio::test]
async fn busy_connections_are_never_displaced() {
    let rig = Rig::start(Limits { connections: 4, per_address: 4, ..limits() }).await;
    let mut busy = rig.crowd(HONEST, 4, head("/held", 0).as_bytes()).await;
    wait_until("all are held", DEADLINE, async || (rig.counters.in_flight.get() == 4).then_some(())).await;
    let mut refused = rig.tcp(HOSTILE).await;
    assert!(matches!(timeout(DEADLINE, refused.read(&mut [0; 1])).await.unwrap(), Ok(0) | Err(_)));
    assert_eq!((rig.counters.refused.get(), rig.counters.displaced.get()), (1, 0));
    for stream in &mut busy {
        rig.release.notify_one();
        assert!(answer(stream).await.starts_with("HTTP/1.1 200"));
    }
}

#[tokio::test]
async fn clients_beyond_the_limit_of_their_address_are_all_answered() {
    let rig = Arc::new(Rig::start(limits()).await);
    let mut clients = JoinSet::new();
    for _ in 0..512 {
        let rig = Arc::clone(&rig);
        clients.spawn(async move { while rig.try_ask(HONEST).await.is_err() {} });
    }
    timeout(DEADLINE, clients.join_all()).await.expect("an answer for every client");
}

#[tokio::test]
async fn an_idle_connection_survives_a_flood_from_another_address() {
    let rig = Rig::start(limits()).await;
    let mut idle = rig.connect(HONEST).await;
    ask(&mut idle, "/", b"1").await;
    for from in [HOSTILE, 4, 5] {
        drop(rig.crowd(from, 64, b"").await);
        let _kept = rig.crowd(from, 64, b"").await;
    }
    assert!(ask(&mut idle, "/", b"123").await.ends_with("3\n"));
}

#[tokio::test]
async fn an_idle_connection_is_kept_until_the_api_server_closes_it() {
    let rig = Rig::start(limits()).await;
    let mut idle = rig.connect(HONEST).await;
    ask(&mut idle, "/", b"1").await;
    // The API server keeps it for 90 s.
    tokio::time::advance(Duration::from_secs(95)).await;
    assert!(ask(&mut idle, "/", b"123").await.ends_with("3\n"));
}

#[tokio::test]
async fn a_panic_closes_only_its_own_connection() {
    let rig = Rig::start(limits()).await;
    let mut stream = rig.connect(HONEST).await;
    stream.write_all(head("/panic", 0).as_bytes()).await.unwrap();
    assert!(is_closed(&mut stream).await);
    rig.assert_prompt().await;
}

#[tokio::test]
async fn a_request_that_crosses_the_end_of_its_connection_is_told_to_retry() {
    let mut rig = Rig::start(limits()).await;
    let mut pooled = rig.connect(HONEST).await;
    ask(&mut pooled, "/", b"1").await;
    rig.shutdown.until_quiet().await;
    drop(rig.stop.take());
    timeout(DEADLINE, pooled.get_ref().0.peek(&mut [0])).await.expect("the server closes its side").unwrap();

    pooled.write_all(head("/", 1000).as_bytes()).await.unwrap();
    pooled.write_all(&[b'x'; 1000]).await.expect("no reset");
    let answer = answer(&mut pooled).await;
    assert!(answer.starts_with("HTTP/1.1 503") && answer.contains("\r\nretry-after: 0\r\n"), "{answer}");
    timeout(DEADLINE, rig.task.join_next()).await.expect("the server ends although the client stays");
}

#[tokio::test]
async fn a_stopping_server_moves_clients_away_and_finishes_running_requests() {
    let mut rig = Rig::start(limits()).await;
    let mut kept = rig.connect(HONEST).await;
    assert!(!ask(&mut kept, "/", b"1").await.to_lowercase().contains("connection: close"));
    let shutdown = rig.shutdown.clone();
    let mut leaving = JoinSet::new();
    leaving.spawn(async move { shutdown.until_quiet().await });
    let closing = wait_until("the client is told to close its connection", DEADLINE, async || {
        let mut stream = rig.connect(HONEST).await;
        let answer = ask(&mut stream, "/", b"1").await;
        answer.to_lowercase().contains("connection: close").then_some(stream)
    });
    assert!(is_closed(&mut closing.await).await);
    assert!(ask(&mut kept, "/", b"1").await.to_lowercase().contains("connection: close"));

    let mut busy = rig.connect(HONEST).await;
    let mut idle = rig.connect(HONEST).await;
    busy.write_all(head("/held", 0).as_bytes()).await.unwrap();
    wait_until("the request is running", DEADLINE, async || (rig.counters.in_flight.get() == 1).then_some(())).await;
    drop(rig.stop.take());
    assert!(answer(&mut idle).await.starts_with("HTTP/1.1 503"));
    assert!(is_closed(&mut idle).await);
    wait_until("the server accepts no connections", DEADLINE, async || {
        TcpStream::connect(rig.client.address).await.is_err().then_some(())
    })
    .await;
    rig.release.notify_one();
    assert!(answer(&mut busy).await.starts_with("HTTP/1.1 200"));
    timeout(DEADLINE, rig.task.join_next()).await.expect("the server ends");
}
