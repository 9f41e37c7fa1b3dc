//! A namespace that asks for too much, or changes all the time, does not delay others. Uses three replicas with logs on
//! disk, and real gRPC. A program of its own, because the replicas share two threads with the flood, and would miss
//! their heartbeats beside other tests.

#[path = "integration/support/mod.rs"]
#[expect(dead_code, reason = "the other program uses the rest")]
mod support;

use std::time::Duration;

use proto::placement::v1::Host;
use testkit::wait_until;
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::support::cluster::Cluster;
use crate::support::{Stream, hosts_of, says};

/// A small namespace needs a fraction of this; the rest is for a busy machine.
const SETTLED: Duration = Duration::from_secs(20);
const GREEDY_STREAMS: usize = 18;
const GREEDY_TYPES: usize = 40_000;
const RESTLESS_STREAMS: usize = 100;
/// A debug build needs two whole cores for all of them, so only the long tests have all, in an optimised build.
const FEW_RESTLESS_STREAMS: usize = 9;
/// A replica reads messages of one stream at this rate.
const RESTLESS_EVERY: Duration = Duration::from_millis(50);

/// Streams of 1.17 sidecars that acknowledge at once and report how many hosts their table has.
#[derive(Default)]
struct Sidecars {
    running: JoinSet<()>,
    tables: Vec<watch::Receiver<Result<usize, String>>>,
}

impl Sidecars {
    /// `index`: spreads the streams over the replicas.
    async fn join(&mut self, cluster: &Cluster, index: usize, first: Host) {
        let mut stream = cluster.connect(index % 3, first.clone()).await;
        let (told, table) = watch::channel(Ok(0));
        self.tables.push(table);
        self.running.spawn(async move {
            loop {
                match stream.next_whenever().await {
                    Ok(order) => {
                        if order.operation == "update" {
                            drop(told.send_replace(Ok(hosts_of(&order, "a").len())));
                        }
                        let ack = says::ack(&first.name, &order);
                        stream.send(Host { namespace: first.namespace.clone(), ..ack }).await;
                    }
                    Err(status) => return drop(told.send_replace(Err(status.to_string()))),
                }
            }
        });
    }

    /// Waits until each stream has a table with all hosts.
    async fn settled(&self) {
        wait_until("all sidecars have the table of all", SETTLED, || async {
            let tables: Result<Vec<_>, _> = self.tables.iter().map(|table| table.borrow().clone()).collect();
            tables.expect("no stream is lost").iter().all(|hosts| *hosts == self.tables.len()).then_some(())
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_greedy_namespace_disturbs_no_other_one() {
    let cluster = Cluster::of(3).await;
    let types: Vec<_> = (0..GREEDY_TYPES).map(|index| format!("{index:096}")).collect();
    let mut greedy = Sidecars::default();
    for index in 0..GREEDY_STREAMS {
        let host = Host { namespace: "x".into(), entities: types.clone(), ..says::v117(&format!("x{index}"), &[]) };
        greedy.join(&cluster, index, host).await;
    }
    let small = |index: usize| Host { namespace: "y".into(), ..says::v117(&format!("y{index}"), &["a"]) };
    let mut modest = Sidecars::default();
    for index in 0..3 {
        modest.join(&cluster, index, small(index)).await;
    }
    modest.settled().await;
    greedy.running.shutdown().await;
    modest.join(&cluster, 3, small(3)).await;
    modest.settled().await;
}

/// A sidecar that gains and loses an actor type without end, and acknowledges every order.
async fn fidget(mut stream: Stream, host: Host) {
    let mut beat = tokio::time::interval(RESTLESS_EVERY);
    for turn in 0.. {
        let report = tokio::select! {
            _ = beat.tick() => Host { entities: vec![["a", "b"][turn % 2].into()], ..host.clone() },
            order = stream.next_whenever() => {
                let order = order.expect("it acknowledges every order");
                Host { namespace: host.namespace.clone(), ..says::ack(&host.name, &order) }
            }
        };
        stream.send(report).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restless_namespace_disturbs_no_other_one() {
    let cluster = Cluster::of(3).await;
    let mut restless = JoinSet::new();
    for index in 0..testkit::few_or_all(FEW_RESTLESS_STREAMS, RESTLESS_STREAMS) {
        let host = Host { namespace: "x".into(), ..says::v117(&format!("x{index}"), &["a"]) };
        let stream = cluster.connect(index % 3, host.clone()).await;
        restless.spawn(fidget(stream, host));
    }
    let mut modest = Sidecars::default();
    for index in 0..4 {
        let host = Host { namespace: "y".into(), ..says::v117(&format!("y{index}"), &["a"]) };
        modest.join(&cluster, index, host).await;
        modest.settled().await;
    }
    assert!(restless.try_join_next().is_none(), "none of them has stopped");
}
