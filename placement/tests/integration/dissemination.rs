//! Which tables streams get that join, leave and wait, over real gRPC.

use std::time::Duration;

use proto::placement::v1::Host;
use testkit::wait_until;

use crate::support::{DEADLINE, Server, Stream, hosts_of, says};

/// Hosts that replace the old ones.
const NEW: [&str; 5] = ["new0", "new1", "new2", "new3", "new4"];

/// Acknowledges all orders until the table has exactly these hosts.
async fn until_hosts(stream: &mut Stream, name: &str, hosts: &[&str]) {
    while hosts_of(&stream.complete(name).await, "a") != hosts {}
}

async fn shown(server: &Server, hosts: &[&str], version: u64) {
    wait_until("the state", DEADLINE, || async {
        let table = server.state().await["tables"]["default"].clone();
        let names: Vec<_> = table["hosts"].as_array()?.iter().map(|h| h["name"].clone()).collect();
        (names == hosts && table["version"] == version).then_some(())
    })
    .await;
}

/// The new streams receive nothing before the round ends. Then all streams receive a LOCK with the same higher version.
#[tokio::test]
async fn streams_that_join_during_a_round_share_the_next_one() {
    let server = Server::alone(&[]).await;
    let mut first = server.connect(says::v117("first", &["a"])).await;
    let lock = first.expect("lock").await;
    let mut second = server.connect(says::v117("second", &["a"])).await;
    let mut third = server.connect(says::v117("third", &["a"])).await;
    server.until_queued(2).await;
    first.send(says::ack("first", &lock)).await;
    for operation in ["update", "unlock"] {
        let order = first.expect(operation).await;
        first.send(says::ack("first", &order)).await;
    }
    let locks = [first.expect("lock").await, second.expect("lock").await, third.expect("lock").await];
    assert_eq!(locks.map(|lock| lock.version), [2, 2, 2]);
}

/// Replaces five hosts one by one, with a timeout of 1 s for each round.
#[tokio::test]
async fn a_rolling_replacement_leaves_exactly_the_new_hosts() {
    let server = Server::alone(&["--disseminate-timeout=1s"]).await;
    let port = server.placement.address.port();
    let follow = |name: String, all: &'static [&'static str]| async move {
        let mut stream = Stream::open(port, says::v117(&name, &["a"])).await.expect("the stream opens");
        until_hosts(&mut stream, &name, all).await;
        stream
    };
    let mut old = Vec::new();
    let mut acknowledging = tokio::task::JoinSet::new();
    for index in 0..5 {
        let name = format!("old{index}");
        let mut stream = server.connect(says::v117(&name, &["a"])).await;
        let (close, closed) = tokio::sync::oneshot::channel::<()>();
        old.push(close);
        acknowledging.spawn(async move {
            let acknowledge = async {
                while let Ok(order) = stream.next_whenever().await {
                    stream.send(says::ack(&name, &order)).await;
                }
            };
            tokio::select! { _ = closed => {}, () = acknowledge => {} }
        });
    }
    let mut new = tokio::task::JoinSet::new();
    for (index, close) in old.into_iter().enumerate() {
        drop(close);
        new.spawn(follow(format!("new{index}"), &NEW));
    }
    let converged = tokio::time::timeout(Duration::from_secs(30), new.join_all()).await;
    assert_eq!(converged.expect("within 30 s").len(), 5);
}

#[tokio::test]
async fn a_new_stream_raises_the_version_and_the_state_shows_both_hosts() {
    let server = Server::alone(&[]).await;
    let mut first = server.connect(says::v117("first", &["a"])).await;
    assert_eq!(first.complete("first").await.version, 1);
    let mut second = server.connect(says::v117("second", &["a"])).await;
    let (one, other) = tokio::join!(first.complete("first"), second.complete("second"));
    assert_eq!((one.version, other.version), (2, 2));
    shown(&server, &["first", "second"], 2).await;
}

#[tokio::test]
async fn an_actorless_stream_takes_part_in_later_rounds() {
    let server = Server::alone(&[]).await;
    let mut client = server.connect(says::v117("client", &[])).await;
    assert_eq!(client.complete("client").await.version, 0);
    let mut host = server.connect(says::v117("host", &["a"])).await;
    let (held, lock) = (client.expect("lock").await, host.expect("lock").await);
    assert_eq!((held.version, lock.version), (1, 1));
    host.send(says::ack("host", &lock)).await;
    // The round waits for the stream without actor types: its table is not in the log, although a later one is.
    let elsewhere = Host { namespace: "elsewhere".into(), ..says::v117("there", &["a"]) };
    server.connect(elsewhere).await.complete("there").await;
    assert!(!server.placement.replica.consensus().ledgers().contains_key("default"));
    client.send(says::ack("client", &held)).await;
    assert_eq!(hosts_of(&host.expect("update").await, "a"), ["host"]);
    assert_eq!(hosts_of(&client.expect("update").await, "a"), ["host"]);
}

/// Two hosts exist, and one disconnects within the window of 1 s after it joined.
#[tokio::test]
async fn a_stream_aborted_within_the_window_is_in_no_table() {
    let server = Server::alone(&["--disseminate-coalesce-window=1s"]).await;
    let mut healthy = server.connect(says::v117("healthy", &["a"])).await;
    healthy.complete("healthy").await;
    let aborted = server.connect(says::v117("aborted", &["a"])).await;
    drop(aborted);
    until_hosts(&mut healthy, "healthy", &["healthy"]).await;
    let state = server.state().await;
    assert_eq!(state["tables"]["default"]["hosts"].as_array().map(Vec::len), Some(1));
}

/// The stream gets its LOCK at the end of the window. A second one that joins within the window gets the same version.
#[tokio::test]
async fn the_window_delays_a_stream_that_was_queued_during_a_round() {
    let _clock = testkit::clock::stepped();
    let server = Server::alone(&["--disseminate-coalesce-window=500ms"]).await;
    let mut first = server.connect(says::v117("first", &["a"])).await;
    let lock = first.expect("lock").await;
    let mut queued = server.connect(says::v117("queued", &["a"])).await;
    server.until_queued(1).await;
    let before = tokio::time::Instant::now();
    first.send(says::ack("first", &lock)).await;
    for operation in ["update", "unlock"] {
        let order = first.expect(operation).await;
        first.send(says::ack("first", &order)).await;
    }
    let mut late = server.connect(says::v117("late", &["a"])).await;
    let (one, other) = (queued.expect("lock").await, late.expect("lock").await);
    assert_eq!((one.version, other.version), (2, 2));
    assert!(before.elapsed() >= Duration::from_millis(500), "{:?}", before.elapsed());
}

#[tokio::test]
async fn a_round_of_one_namespace_is_not_seen_in_another() {
    let server = Server::alone(&[]).await;
    let mut here = server.connect(says::v117("here", &["a"])).await;
    here.complete("here").await;
    let elsewhere = Host { namespace: "elsewhere".into(), ..says::v117("there", &["a"]) };
    let mut there = server.connect(elsewhere).await;
    assert_eq!(there.expect("lock").await.version, 1);
    here.ends_without_order().await;
}
