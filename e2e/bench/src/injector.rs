//! Measures the injectors with admission reviews of small and large pods, and beside hostile clients.
//!
//! Both injectors run at the same time beside a real API server, which upstream's injector queries in each review. The
//! benchmark itself sends the reviews, so that the API server adds no work of its own. It sends them to one side at a
//! time.

mod advice;
pub(crate) mod load;

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use bytes::Bytes;
use clap::Args;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::cost::{closed_loop, costs};
use crate::hostile::{HOSTILE_POD, HostileClients};
use crate::load::{IDLE, allow_files, load_runtime};
use crate::minimal_cluster::Cluster;
use crate::object::Object;
use crate::pace::{Latency, calls_for};
use crate::quiet::until_idle;
use crate::report::{Report, Unit, grouped};
use crate::server::Server;
use crate::sides::{Comparison, Programs, SIDES, both};
use crate::{pods, tls};
use load::{Caller, review};

pub(crate) const SMALL_POD: usize = 2 << 10;
const LARGE_POD: usize = 1 << 20;
/// Numbers of reviews in a closed loop.
const SMALL_REVIEWS: usize = 5_000;
const LARGE_REVIEWS: usize = 100;
/// Reviews per second for measuring the latency, and beside hostile clients.
const RATE: u32 = 500;
const ATTACKED_RATE: u32 = 100;
/// Length of a turn that measures the latency. Upstream cannot answer 500 reviews per second, so in a longer one its
/// queue would only grow.
const TURN: Duration = Duration::from_secs(1);
const HOSTILE_CLIENTS: usize = 1024;

#[derive(Debug, Clone, Args)]
pub struct Options {
    /// Seconds of reviews at a fixed rate.
    #[arg(long, value_name = "SECONDS", default_value_t = 4)]
    pub rate_time: u64,
    /// Seconds of reviews beside stalled connections.
    #[arg(long, value_name = "SECONDS", default_value_t = 20)]
    pub stalled_time: u64,
}

pub fn run(comparison: &Comparison, options: &Options) -> Result<()> {
    let programs = Programs::build(comparison.binaries.as_deref(), &["injector", "sentry"])?;
    allow_files(4 * HOSTILE_CLIENTS)?;
    let mut report = Report::new("injector");
    let cluster = Cluster::start(&programs)?;
    cluster.create([webhook_configuration()])?;
    let servers = both(|side| cluster.injector(side)?.start())?;
    let callers = both(|side| Caller::new(&servers[side.index()]))?;
    std::thread::sleep(IDLE);
    let idle = report.measure("idle", &SIDES, 1, |side| servers[side.index()].usage());
    report.add("idle memory", Unit::Bytes, idle.medians(|usage| usage.rss));

    let runtime = load_runtime()?;
    let [small, large] = [SMALL_POD, LARGE_POD].map(|bytes| Bytes::from(review(bytes).to_string()));
    let cost =
        costs(&servers, comparison.repeat, SMALL_REVIEWS, |side, _| callers[side.index()].clone().ask(small.clone()));
    report.add("CPU time per review", Unit::Seconds, runtime.block_on(cost)?.medians(|cost| cost.cpu));
    let latency = report.measure("latency", &SIDES, comparison.repeat, |side| {
        runtime.block_on(latency(&callers[side.index()], &small, options.rate_time))
    });
    report.add(format!("latency at {RATE} per second, p99"), Unit::Seconds, latency.medians(|run| run.p99));
    report.expect_no("failed reviews", &latency, |run| run.failed);
    let after = report.measure("large pods", &SIDES, 1, |side| {
        runtime.block_on(closed_loop(LARGE_REVIEWS, |_| callers[side.index()].clone().ask(large.clone())))?;
        servers[side.index()].usage()
    });
    report.add("peak memory with pods of 1 MiB", Unit::Bytes, after.medians(|usage| usage.peak));

    for (count, name, request) in hostile_requests() {
        let what = format!("beside {} {name}", grouped(count));
        let is_stalled = count > 0 && request.len() < SMALL_POD;
        let (times, seconds) =
            if is_stalled { (comparison.repeat, options.stalled_time) } else { (1, options.rate_time) };
        let time = Duration::from_secs(seconds);
        let runs = report
            .measure(&what, &SIDES, times, |side| attacked(&servers[side.index()], count, &request, &small, time));
        report.add(format!("latency {what}, p99"), Unit::Seconds, runs.medians(|run| run.p99));
        report.expect_no(&format!("failed reviews {what}"), &runs, |run| run.failed);
    }
    drop(servers);
    advice::measure(&cluster, &mut report);
    report.finish()
}

/// Both injectors write their trust anchors into this configuration. It has no rules, so the API server itself sends no
/// reviews.
pub(crate) fn webhook_configuration() -> Object {
    let service = json!({"namespace": "dapr-system", "name": "dapr-sidecar-injector", "path": "/mutate"});
    let webhook = json!({
        "name": "sidecar-injector.dapr.io", "clientConfig": {"service": service}, "rules": [],
        "sideEffects": "None", "admissionReviewVersions": ["v1"],
    });
    let (version, kind) = ("admissionregistration.k8s.io/v1", "MutatingWebhookConfiguration");
    let metadata = json!({"name": "dapr-sidecar-injector"});
    Object {
        collection: format!("/apis/{version}/mutatingwebhookconfigurations"),
        json: json!({"apiVersion": version, "kind": kind, "metadata": metadata, "webhooks": [webhook]}),
    }
}

async fn latency(caller: &Caller, review: &Bytes, turns: u64) -> Result<Latency> {
    let mut calls = Vec::new();
    for _ in 0..turns {
        until_idle().await?;
        calls.extend(calls_for(TURN, RATE, || caller.clone().ask(review.clone())).await?);
    }
    Ok(Latency::of(&calls))
}

/// How many hostile clients there are, their name in the table, and what they send after the TLS handshake.
fn hostile_requests() -> [(usize, &'static str, Bytes); 5] {
    let post = |path: &str, review: &Value| {
        let body = review.to_string();
        let head = format!("Host: injector\r\nContent-Type: application/json\r\nContent-Length: {}", body.len());
        Bytes::from(format!("POST {path}?timeout=10s HTTP/1.1\r\n{head}\r\n\r\n{body}"))
    };
    let mut large = review(0);
    large["request"]["object"]["metadata"]["annotations"]["dapr.io/app-id"] = "A".repeat(3 << 20).into();
    [
        (0, "other clients", Bytes::new()),
        (2, "requests for costly advice", post("/advise", &advice::similar_policies())),
        (HOSTILE_CLIENTS, "silent connections", Bytes::new()),
        (HOSTILE_CLIENTS, "half requests", Bytes::from_static(b"POST /mut")),
        (HOSTILE_CLIENTS, "reviews of 3 MiB", post("/mutate", &large)),
    ]
}

/// Measures reviews beside hostile clients of one pod, which send `request` again after each answer.
fn attacked(server: &Server, count: usize, request: &Bytes, review: &Bytes, time: Duration) -> Result<Latency> {
    let (address, tls, request) = (server.socket_address(), Arc::new(tls::api_server()?), request.clone());
    let mut clients = HostileClients::against(server)?;
    clients.add(count, move |_| {
        let (tls, request) = (Arc::clone(&tls), request.clone());
        async move {
            let mut stream = pods::dial_tls(HOSTILE_POD, address, tls).await?;
            stream.write_all(&request).await?;
            anyhow::Ok(stream.read_u8().await?)
        }
    });
    let caller = Caller::new(server)?;
    let calls = clients.beside(calls_for(time, ATTACKED_RATE, || caller.clone().ask(review.clone())))?;
    Ok(Latency::of(&calls))
}
