//! Hostile clients over real sockets. A sidecar at another address still gets its certificate, health and metrics
//! answer, and memory stays bounded. A program of its own, because it opens thousands of sockets and measures times.
#![allow(clippy::unwrap_used, clippy::panic, reason = "assertions of a test")]

#[path = "integration/support/mod.rs"]
mod support;

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use proto::sentry::v1::SignCertificateRequest;
use proto::sentry::v1::ca_client::CaClient;
use proto::sentry::v1::sign_certificate_request::TokenValidator;
use runtime::CancellationToken;
use testkit::http::get;
use testkit::wait_until;
use tokio::sync::Mutex;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::support::api::{Api, token};
use crate::support::neighbour::Neighbour;
use crate::support::process::{Sentry, Start};
use crate::support::{greedy_csr, request};

const DEADLINE: Duration = Duration::from_mins(1);
const HOSTILE: u8 = 2;
const HONEST: u8 = 9;
/// Limit for the peak memory, including the code of a debug build.
const MEMORY_MIB: u64 = 128;

/// The tests measure times, so they run one by one.
static ALONE: Mutex<()> = Mutex::const_new(());

async fn standalone(start: Start) -> (Sentry, Neighbour) {
    runtime::raise_open_file_limit();
    let sentry = start.ready().await;
    let hostile = Neighbour::new(HOSTILE, sentry.grpc, sentry.creds("ca.crt"));
    (sentry, hostile)
}

/// Runs in its own thread until dropped, so that it does not delay the test.
struct Flood(CancellationToken);

impl Flood {
    fn start(flood: impl Future<Output = ()> + Send + 'static) -> Self {
        let stop = CancellationToken::new();
        let stopped = stop.clone();
        std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
            runtime.block_on(stopped.run_until_cancelled(flood));
        });
        Self(stop)
    }
}

impl Drop for Flood {
    fn drop(&mut self) {
        self.0.cancel();
    }
}

/// Health still answers, and memory is below the limit.
async fn assert_well(sentry: &Sentry) {
    for port in [sentry.health, sentry.metrics] {
        let answer = timeout(Duration::from_secs(1), get(port, "/healthz", &[])).await;
        assert_eq!(answer.expect("an answer in a second").unwrap().0, 200);
    }
    let max = sentry.process.most_memory_mib();
    assert!(max < MEMORY_MIB, "{max} MiB");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn silent_connections_delay_no_others() {
    let _alone = ALONE.lock().await;
    let (sentry, hostile) = standalone(Start::standalone()).await;
    let opened = Arc::new(AtomicUsize::new(0));
    let mut floods = JoinSet::new();
    for last in [HOSTILE, HOSTILE + 1] {
        let (hostile, opened) = (hostile.at(last), Arc::clone(&opened));
        floods.spawn(async move {
            let mut silent = VecDeque::new();
            loop {
                if let Ok(tcp) = hostile.tcp().await {
                    silent.push_back(tcp);
                    opened.fetch_add(1, Ordering::Relaxed);
                }
                if silent.len() > 2048 {
                    silent.pop_front();
                    tokio::time::sleep(Duration::from_millis(5)).await;
                }
            }
        });
    }
    let all = || (opened.load(Ordering::Relaxed) > 4096).then_some(());
    wait_until("4,096 silent connections", DEADLINE, async || all()).await;
    hostile.at(HONEST).assert_served(&request("app", "ns")).await;
    assert_well(&sentry).await;
}

/// Sends the headers, and `bytes` of a message of 100,000.
async fn begin_request(hostile: &Neighbour, bytes: usize) -> Option<impl Sized + use<>> {
    let (mut client, connection) = h2::client::handshake(hostile.connect().await.ok()?).await.ok()?;
    let mut tasks = JoinSet::new();
    tasks.spawn(connection);
    let request = http::Request::post("http://sentry/dapr.proto.sentry.v1.CA/SignCertificate")
        .header("content-type", "application/grpc")
        .header("te", "trailers")
        .body(())
        .unwrap();
    let (response, mut stream) = client.send_request(request, false).ok()?;
    let mut message = vec![0; bytes];
    message[1..5].copy_from_slice(&100_000_u32.to_be_bytes());
    stream.send_data(Bytes::from(message), false).ok()?;
    Some((client, response, stream, tasks))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn incomplete_requests_delay_no_others_and_are_closed() {
    let _alone = ALONE.lock().await;
    let (sentry, hostile) = standalone(Start::standalone()).await;
    let mut half = Vec::new();
    for number in 0..1000 {
        half.push(begin_request(&hostile.at(HOSTILE + u8::from(number % 4 == 0)), 60_000).await);
    }
    assert!(half.iter().filter(|begun| begun.is_some()).count() > 900);
    hostile.at(HONEST).assert_served(&request("app", "ns")).await;
    // At most 256 of each hostile address.
    let open = sentry.metric("dapr_sentry_connections").await.unwrap();
    assert!(open < 600.0, "{open} connections are open");
    assert_well(&sentry).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_connection_has_at_most_eight_requests_at_once() {
    let _alone = ALONE.lock().await;
    let (_sentry, hostile) = standalone(Start::standalone()).await;
    let (client, connection) = h2::client::handshake(hostile.connect().await.unwrap()).await.unwrap();
    let mut tasks = JoinSet::new();
    tasks.spawn(connection);
    let is_limited = || async { (client.current_max_send_streams() == 8).then_some(()) };
    wait_until("the server sends its limit", DEADLINE, is_limited).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_flood_of_invalid_tokens_delays_no_others() {
    let _alone = ALONE.lock().await;
    let api = Api::start().await;
    api.pod("p", "app", "sa", &serde_json::json!({"dapr.io/app-id": "my-app"}));
    let sentry = api.sentry().ready().await;
    let hostile = Neighbour::new(HOSTILE, sentry.grpc, api.value("secrets", "ca.crt").unwrap());
    let sent = Arc::new(AtomicUsize::new(0));
    let honest = SignCertificateRequest {
        id: "my-app".into(),
        namespace: "app".into(),
        token: token("app", "sa", "p"),
        token_validator: TokenValidator::Kubernetes.into(),
        certificate_signing_request: greedy_csr(&rcgen::PKCS_ED25519).1,
        ..SignCertificateRequest::default()
    };
    let garbage = SignCertificateRequest { token: "x".repeat(2000), ..honest.clone() };
    let (source, counted) = (hostile.clone(), Arc::clone(&sent));
    let _flood = Flood::start(async move {
        let mut callers = JoinSet::new();
        for _ in 0..20 {
            let client = CaClient::new(source.channel().await.unwrap());
            for _ in 0..16 {
                let (mut client, garbage, counted) = (client.clone(), garbage.clone(), Arc::clone(&counted));
                callers.spawn(async move {
                    while client.sign_certificate(garbage.clone()).await.is_err() {
                        counted.fetch_add(1, Ordering::Relaxed);
                    }
                });
            }
        }
        while callers.join_next().await.is_some() {}
    });
    let many = || (sent.load(Ordering::Relaxed) > 500).then_some(());
    wait_until("a flood of invalid tokens", DEADLINE, async || many()).await;
    hostile.at(HONEST).assert_served(&honest).await;
    assert_well(&sentry).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_with_many_audiences_delay_no_others() {
    let _alone = ALONE.lock().await;
    let (sentry, hostile) = standalone(Start::standalone().flag("--jwt-enabled")).await;
    let greedy = SignCertificateRequest { jwt_audiences: vec![String::new(); 2_000_000], ..request("greedy", "ns") };
    let refused = hostile.sign(greedy).await.unwrap_err();
    assert_eq!(refused.code(), tonic::Code::ResourceExhausted, "{refused:?}");
    let audiences: Vec<String> = (0..16).map(|number| format!("audience-{number}")).collect();
    let busy = SignCertificateRequest { jwt_audiences: audiences, ..request("busy", "ns") };
    let source = hostile.clone();
    let _flood = Flood::start(async move {
        let mut callers = JoinSet::new();
        for _ in 0..32 {
            let (source, busy) = (source.clone(), busy.clone());
            callers.spawn(async move {
                let mut client = CaClient::new(source.channel().await.unwrap());
                while client.sign_certificate(busy.clone()).await.is_ok_and(|signed| signed.get_ref().jwt.is_some()) {}
            });
        }
        while callers.join_next().await.is_some() {}
        std::future::pending::<()>().await;
    });
    let signed = async || sentry.metric("dapr_sentry_cert_sign_success_total").await.filter(|signed| *signed > 8.0);
    wait_until("calls with sixteen audiences", DEADLINE, signed).await;
    hostile.at(HONEST).assert_served(&request("app", "ns")).await;
    assert_well(&sentry).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_that_wait_for_their_token_review_keep_few_audiences() {
    let _alone = ALONE.lock().await;
    let api = Api::start().await;
    let sentry = api.sentry().ready().await;
    let hostile = Neighbour::new(HOSTILE, sentry.grpc, api.value("secrets", "ca.crt").unwrap());
    let invalid = SignCertificateRequest { token: "x".into(), token_validator: 0, ..request("app", "ns") };
    assert_eq!(hostile.sign(invalid.clone()).await.unwrap_err().code(), tonic::Code::PermissionDenied);
    let before = sentry.process.most_memory_mib();
    api.world.broken.store(true, Ordering::Relaxed);
    // 1.4 MiB each, once they are decoded.
    let greedy = SignCertificateRequest { jwt_audiences: vec![String::new(); 60_000], ..invalid };
    let call = |(hostile, greedy): (Neighbour, _)| async move { hostile.sign(greedy).await };
    let _calls: JoinSet<_> = std::iter::repeat_n((hostile, greedy), 20).map(call).collect();
    let received =
        async || sentry.metric("dapr_sentry_cert_sign_request_received_total").await.filter(|all| *all > 20.0);
    wait_until("all requests are decoded", DEADLINE, received).await;
    let grown = sentry.process.most_memory_mib() - before;
    assert!(grown < 18, "{grown} MiB");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_refusal_repeats_little_of_its_request() {
    let _alone = ALONE.lock().await;
    let api = Api::start().await;
    api.pod("p", "app", "sa", &serde_json::json!({}));
    let sentry = api.sentry().ready().await;
    let hostile = Neighbour::new(HOSTILE, sentry.grpc, api.value("secrets", "ca.crt").unwrap());
    let (mut client, long) = (CaClient::new(hostile.channel().await.unwrap()), "x".repeat(8000));
    let in_namespace = SignCertificateRequest { token: token("app", "sa", "p"), ..request("p", &long) };
    let mut compressed = tonic::Request::new(request("p", "app"));
    compressed.metadata_mut().insert("grpc-encoding", long.parse().unwrap());
    for call in [tonic::Request::new(in_namespace), compressed] {
        let refused = client.sign_certificate(call).await.unwrap_err();
        assert!(refused.message().contains("xxx") && refused.message().len() <= 1024, "{refused}");
    }
}
