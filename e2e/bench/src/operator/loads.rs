//! Loads on a new operator: the sidecars of all namespaces with changes and a restart, and a large object.

use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use rules::DaprKind;
use tokio::time::sleep;

use super::objects::{Mark, VISIBLE, changing, large_component};
use super::sidecar::{Event, Phase, Sidecar};
use crate::crowd::{Crowd, seconds_to_last};
use crate::load::{IDLE, load_runtime};
use crate::minimal_cluster::Cluster;
use crate::object::Object;
use crate::pods::{NAMESPACES, namespace};
use crate::quantiles::quantile;
use crate::server::Server;
use crate::sides::Side;

/// Time limit for all sidecars to connect, or for a change to reach them.
const TIMEOUT: Duration = Duration::from_mins(2);
/// Pause between changes, after which both sides have finished the last one.
const QUIET: Duration = Duration::from_millis(200);
/// Pause after the sidecars have connected. Upstream's operator loses a change while a stream opens.
const SETTLED: Duration = Duration::from_secs(3);

/// Times are in seconds, memory is in bytes.
#[derive(Debug, Clone, Copy, Default)]
pub struct AllNamespaces {
    /// Idle memory without sidecars, and with all.
    pub empty: f64,
    pub full: f64,
    /// The 99th percentile of the time from the API server's answer to the arrival of the event.
    pub change: f64,
    /// Time until each sidecar has its streams and its list from a restarted operator, and that operator's CPU time.
    pub reconnect: f64,
    pub reconnect_cpu: f64,
    /// Connections that the operator ended.
    pub lost: usize,
}

pub fn all_namespaces(cluster: &Cluster, side: Side, per_namespace: usize, changes: usize) -> Result<AllNamespaces> {
    let sidecar = |number| Sidecar::new(number, namespace(number / per_namespace), VISIBLE);
    let sidecars: Arc<[_]> = (0..per_namespace * NAMESPACES).map(sidecar).collect::<Result<_>>()?;
    let mut results = AllNamespaces::default();
    let server = cluster.operator(side)?.start()?;
    load_runtime()?.block_on(async {
        sleep(IDLE).await;
        results.empty = server.usage()?.rss;
        let (mut crowd, _) = connect(&sidecars, &server, Phase::Starting).await?;
        sleep(IDLE).await;
        results.full = server.usage()?.rss;
        let mut latencies = Vec::new();
        for team in (0..NAMESPACES).cycle().take(changes) {
            sleep(QUIET).await;
            let object = |mark| vec![changing(DaprKind::Component, &namespace(team), mark)];
            let in_scope = team * per_namespace..(team + 1) * per_namespace;
            let (answered, arrivals) = change(cluster, &mut crowd, DaprKind::Component, in_scope, object).await?;
            // An event may arrive before the answer to the change.
            latencies.extend(arrivals.iter().map(|at| at.saturating_duration_since(answered)));
        }
        results.change = quantile(&mut latencies, 0.99).as_secs_f64();
        prove_streams(cluster, side, &mut crowd).await?;
        results.lost = crowd.lost;
        anyhow::Ok(())
    })?;
    drop(server);
    let server = cluster.operator(side)?.start()?;
    load_runtime()?.block_on(async {
        let before = server.usage()?.cpu;
        let (mut crowd, reconnect) = connect(&sidecars, &server, Phase::Running).await?;
        let reconnect_cpu = server.usage()?.cpu.saturating_sub(before).as_secs_f64();
        prove_streams(cluster, side, &mut crowd).await?;
        Ok(AllNamespaces { reconnect, reconnect_cpu, lost: results.lost + crowd.lost, ..results })
    })
}

#[derive(Debug, Clone, Copy)]
pub struct Large {
    /// Seconds from the request to the API server until the last event.
    pub took: f64,
    /// Connections that the operator ended.
    pub lost: usize,
}

/// Creates a namespace with `count` sidecars, and then a Component of `bytes` that all of them get.
pub fn large(cluster: &Cluster, side: Side, namespace: &str, count: usize, bytes: usize) -> Result<Large> {
    cluster.create_namespaces([namespace.to_owned()])?;
    let sidecars = (0..count).map(|number| Sidecar::new(number, namespace.to_owned(), 0)).collect::<Result<_>>()?;
    let server = cluster.operator(side)?.start()?;
    load_runtime()?.block_on(async {
        let (mut crowd, _) = connect(&sidecars, &server, Phase::Starting).await?;
        sleep(SETTLED).await;
        let (sent, object) = (Instant::now(), |mark| vec![large_component(namespace, bytes, mark)]);
        let (_, arrivals) = change(cluster, &mut crowd, DaprKind::Component, 0..count, object).await?;
        Ok(Large { took: seconds_to_last(sent, arrivals.into_iter()), lost: crowd.lost })
    })
}

/// Connects all sidecars at once. Also returns the seconds until all had their lists.
async fn connect(sidecars: &Arc<[Sidecar]>, server: &Server, phase: Phase) -> Result<(Crowd<Event>, f64)> {
    let (started, address, sidecars) = (Instant::now(), server.socket_address(), Arc::clone(sidecars));
    let mut crowd =
        Crowd::start(sidecars.len(), move |observer| sidecars[observer.sidecar].clone().run(address, phase, observer));
    let listed = crowd.until_all(crowd.all(), TIMEOUT, |event| *event == Event::Listed).await.context("connect")?;
    Ok((crowd, seconds_to_last(started, listed.into_iter().map(|(at, _)| at))))
}

/// Applies objects of one kind with a new mark, and waits until each of the sidecars has one. Returns when the API
/// server had answered, and when the events arrived.
async fn change(
    cluster: &Cluster,
    crowd: &mut Crowd<Event>,
    kind: DaprKind,
    sidecars: Range<usize>,
    objects: impl FnOnce(Mark) -> Vec<Object>,
) -> Result<(Instant, Vec<Instant>)> {
    let mark = Mark(rand::random());
    let answered = cluster.apply(objects(mark)).await?;
    let events = crowd.until_all(sidecars, TIMEOUT, |event| *event == Event::Changed(kind, mark)).await;
    let events = events.with_context(|| format!("a changed {}", kind.name()))?;
    Ok((answered, events.into_iter().map(|(at, _)| at).collect()))
}

/// Fails unless a change of each kind reaches every sidecar, which proves that its streams are open. Upstream's
/// operator is exempt, because it loses a change while a stream opens.
async fn prove_streams(cluster: &Cluster, side: Side, crowd: &mut Crowd<Event>) -> Result<()> {
    // A sidecar only gets the Configuration that its pod names. No pod here names one.
    for kind in DaprKind::ALL.into_iter().filter(|kind| side == Side::Ours && *kind != DaprKind::Configuration) {
        let objects = |mark| (0..NAMESPACES).map(|team| changing(kind, &namespace(team), mark)).collect();
        change(cluster, crowd, kind, crowd.all(), objects).await?;
    }
    Ok(())
}
