//! Streams of each sidecar version over real gRPC.

use std::time::Duration;

use actor_placement::metrics::OfReason;
use proto::placement::v1::Host;
use tonic::Code;

use crate::support::{self, Server, Stream, hosts_of, says};

#[tokio::test]
async fn the_first_stream_with_actors_completes_a_round_at_once() {
    let server = Server::alone(&[]).await;
    let host = || says::op_less("h1", &["actorA"]);
    let mut stream = server.connect(host()).await;
    let update = stream.round(|_| Some(host())).await;
    assert_eq!(update.version, 1);
    assert_eq!(hosts_of(&update, "actorA"), ["h1"]);
    server.rests_after(1).await;
    assert_eq!(server.state().await["tables"]["default"]["version"], 1);
    stream.ends_without_order().await;
}

#[tokio::test]
async fn three_op_less_messages_in_a_row_complete_a_round_with_both_types() {
    let server = Server::alone(&[]).await;
    let host = || says::op_less("h1", &["b", "a", "b"]);
    let mut stream = server.connect(host()).await;
    for _ in 0..3 {
        stream.send(host()).await;
    }
    let update = stream.round(|_| None).await;
    assert_eq!((hosts_of(&update, "a"), hosts_of(&update, "b")), (vec!["h1".into()], vec!["h1".into()]));
}

#[tokio::test]
async fn sidecars_of_all_versions_share_one_round() {
    let server = Server::alone(&[]).await;
    let mut new = server.connect(says::v117("new", &["a"])).await;
    new.complete("new").await;
    // 1.16 never acknowledges, and the round does not wait for it.
    let mut old = server.connect(says::v116("old", &["a"])).await;
    let update = new.complete("new").await;
    assert_eq!(hosts_of(&update, "a"), ["new", "old"]);
    assert_eq!(update.version, 2);
    let seen = old.round(|_| None).await;
    assert_eq!(seen.tables, update.tables);
    old.send(says::v116("old", &["a"])).await;
    server.rests_after(2).await;
    old.ends_without_order().await;
}

#[tokio::test]
async fn a_silent_client_times_out_in_each_phase_with_the_configured_text() {
    for silent in 0..3 {
        let server = Server::alone(&["--disseminate-timeout=1s"]).await;
        let host = || says::op_less("h1", &["a"]);
        let mut stream = server.connect(host()).await;
        for (index, operation) in ["lock", "update", "unlock"].into_iter().enumerate().take(silent + 1) {
            stream.expect(operation).await;
            if index < silent {
                stream.send(host()).await;
            }
        }
        let status = stream.next().await.expect_err("a timeout");
        let expected = (Code::DeadlineExceeded, "dissemination timeout after 1s for version 1");
        assert_eq!((status.code(), status.message()), expected);
        assert_eq!(server.placement.metrics.ended.get_or_create(&OfReason { reason: "timeout" }).get(), 1);
    }
}

#[tokio::test]
async fn only_the_silent_one_of_two_is_closed_and_the_other_gets_a_new_lock() {
    let server = Server::alone(&["--disseminate-timeout=1s"]).await;
    let healthy = || says::op_less("healthy", &["a"]);
    let mut first = server.connect(healthy()).await;
    first.round(|_| Some(healthy())).await;
    let mut slow = server.connect(says::op_less("slow", &["a"])).await;
    let lock = first.expect("lock").await;
    slow.expect("lock").await;
    first.send(healthy()).await;
    assert_eq!(slow.next().await.expect_err("a timeout").code(), Code::DeadlineExceeded);
    let again = first.expect("lock").await;
    assert_eq!(again.version, lock.version + 1);
    first.send(healthy()).await;
    let update = first.expect("update").await;
    assert_eq!(hosts_of(&update, "a"), ["healthy"]);
}

#[tokio::test]
async fn a_healthy_sidecar_finishes_its_round_when_another_one_hangs() {
    let server = Server::alone(&["--disseminate-timeout=2s"]).await;
    let mut healthy = server.connect(says::v117("healthy", &["a"])).await;
    healthy.complete("healthy").await;
    let mut hung = server.connect(says::v117("hung", &["a"])).await;
    hung.expect("lock").await;
    // LOCK has a limit of 4.5 s. Then the round continues without the silent sidecar.
    let update = healthy.complete("healthy").await;
    assert_eq!(hosts_of(&update, "a"), ["healthy"]);
    let status = hung.next().await.expect_err("its limit expired");
    assert_eq!(status.message(), "dissemination timeout after 4.5s for version 2");
}

#[tokio::test]
async fn a_stream_without_actors_gets_the_table_outside_a_round() {
    let server = Server::alone(&[]).await;
    let host = || says::op_less("h1", &["a"]);
    let mut hosting = server.connect(host()).await;
    hosting.expect("lock").await;
    let mut client = server.connect(says::op_less("client", &[])).await;
    server.until_queued(1).await;
    for operation in ["update", "unlock"] {
        hosting.send(host()).await;
        hosting.expect(operation).await;
    }
    hosting.send(host()).await;
    let update = client.round(|_| None).await;
    assert_eq!((update.version, hosts_of(&update, "a")), (1, vec!["h1".to_owned()]));
    let mut later = server.connect(says::v116("later", &[])).await;
    assert_eq!(later.round(|_| None).await.version, 1);
    let state = server.state().await;
    assert_eq!(state["tables"]["default"]["hosts"].as_array().map(Vec::len), Some(1));
    client.ends_without_order().await;
    hosting.ends_without_order().await;
}

#[tokio::test]
async fn a_stream_that_closes_lets_the_others_advance_and_leaves_the_table() {
    let server = Server::alone(&[]).await;
    let mut first = server.connect(says::v117("first", &["a"])).await;
    first.complete("first").await;
    let mut second = server.connect(says::v117("second", &["a"])).await;
    let lock = first.expect("lock").await;
    second.expect("lock").await;
    first.send(says::ack("first", &lock)).await;
    second.half_close();
    assert_eq!(second.next().await.expect_err("the end").message(), "EOF");
    let update = first.expect("update").await;
    assert_eq!(hosts_of(&update, "a"), ["first"]);
}

#[tokio::test]
async fn fifteen_replicas_converge_and_leave_nothing_behind() {
    let server = Server::alone(&[]).await;
    let mut running = tokio::task::JoinSet::new();
    let port = server.placement.address.port();
    for index in 0..15 {
        running.spawn(async move {
            let name = format!("h{index}");
            let mut stream = Stream::open(port, says::v117(&name, &["a"])).await.expect("the stream opens");
            loop {
                let update = stream.complete(&name).await;
                if hosts_of(&update, "a").len() == 15 {
                    return stream;
                }
            }
        });
    }
    let mut streams = Vec::new();
    while let Some(stream) = running.join_next().await {
        streams.push(stream.expect("it converges"));
    }
    drop(streams);
    testkit::wait_until("an empty state", support::DEADLINE, || async {
        (server.state().await == serde_json::json!({})).then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_configured_window_collects_streams_that_queue_after_a_round() {
    let _clock = testkit::clock::stepped();
    let server = Server::alone(&["--disseminate-coalesce-window=500ms"]).await;
    let a = || says::op_less("a", &["actorA"]);
    let mut first = server.connect(a()).await;
    let before = tokio::time::Instant::now();
    first.round(|_| Some(a())).await;
    // The last acknowledgement ends the round and opens the window.
    let mut b = server.connect(says::op_less("b", &["actorB"])).await;
    let mut c = server.connect(says::op_less("c", &["actorC"])).await;
    let (b, c) = (b.expect("lock").await, c.expect("lock").await);
    assert_eq!((b.version, c.version), (2, 2));
    assert!(before.elapsed() >= Duration::from_millis(500), "{:?}", before.elapsed());
}

#[tokio::test]
async fn refusals_carry_the_codes_and_texts_of_upstream() {
    let server = Server::alone(&[]).await;
    let mut foreign = says::v117("app", &["ok", "dapr.internal.other.app"]);
    let mut nameless = says::v117("app", &[]);
    nameless.namespace.clear();
    let mut versioned = says::op_less("app", &[]);
    versioned.version = Some(1);
    foreign.api_level = 20;
    for (host, code, text) in [
        (
            foreign,
            Code::PermissionDenied,
            "entity dapr.internal.other.app is not allowed for app ID app in namespace default",
        ),
        (nameless, Code::InvalidArgument, "host ID and namespace must be provided"),
        (versioned, Code::InvalidArgument, "both operation and version must be set or both must be unset"),
    ] {
        let status = server.connect(host).await.next().await.expect_err("refused");
        assert_eq!((status.code(), status.message()), (code, text));
    }
    let refused = |reason| server.placement.metrics.refused.get_or_create(&OfReason { reason }).get();
    assert_eq!((refused("reserved_type"), refused("invalid")), (1, 2));
}

#[tokio::test]
async fn a_second_message_is_authorized_like_the_first() {
    let server = Server::alone(&[]).await;
    let mut stream = server.connect(says::v117("app", &["a"])).await;
    stream.complete("app").await;
    stream.send(says::v117("app", &["dapr.internal.default.other"])).await;
    assert_eq!(stream.next().await.expect_err("refused").code(), Code::PermissionDenied);
}

/// Upstream's test client fails if it reads a table instead.
#[tokio::test]
async fn a_refusal_of_an_op_less_clients_second_message_is_what_it_reads_next() {
    let server = Server::alone(&[]).await;
    let host = || says::op_less("h1", &["a"]);
    let mut known = server.connect(host()).await;
    known.round(|_| Some(host())).await;
    // The table already names this host.
    let mut stream = server.connect(host()).await;
    stream.expect("lock").await;
    stream.send(says::op_less("h1", &["dapr.internal.default.other"])).await;
    assert_eq!(stream.next().await.expect_err("refused").code(), Code::PermissionDenied);
}

#[tokio::test]
async fn a_host_that_reports_too_much_is_told_what_is_allowed() {
    let server = Server::alone(&[]).await;
    let types = |count: usize| (0..count).map(|index| format!("type-{index}")).collect();
    let report = |count| proto::placement::v1::Host { entities: types(count), ..says::v117("h1", &[]) };
    let status = server.connect(report(1001)).await.next().await.expect_err("refused");
    let text = "status report has too many actor types: found 1001, at most 1000 are allowed";
    assert_eq!((status.code(), status.message()), (Code::ResourceExhausted, text));
    let status = server.connect(report(40_000)).await.next().await.expect_err("refused");
    assert_eq!(status.code(), Code::ResourceExhausted);
    assert!(status.message().starts_with("status report is too large"), "{status}");
    server.connect(report(1000)).await.expect("lock").await;
}

#[tokio::test]
async fn a_host_name_in_use_is_refused_to_another_app() {
    let server = Server::alone(&[]).await;
    let mut host = server.connect(says::v117("h1", &["a"])).await;
    host.complete("h1").await;
    let thief = Host { id: "thief".into(), ..says::v117("h1", &["a"]) };
    let status = server.connect(thief).await.next().await.expect_err("refused");
    let text = "host name h1 belongs to a live stream of app ID h1";
    assert_eq!((status.code(), status.message()), (Code::AlreadyExists, text));
    server.rests_after(1).await;
    host.ends_without_order().await;
}

#[tokio::test]
async fn a_newer_stream_of_the_same_sidecar_replaces_the_older_one() {
    let server = Server::alone(&[]).await;
    let mut old = server.connect(says::v117("app", &["a"])).await;
    old.complete("app").await;
    let mut new = server.connect(says::v117("app", &["a"])).await;
    assert_eq!(old.next().await.expect_err("superseded").code(), Code::Aborted);
    let update = new.complete("app").await;
    assert_eq!(hosts_of(&update, "a"), ["app"]);
}

#[tokio::test]
async fn a_client_that_stops_reading_loses_only_its_own_stream() {
    let server = Server::alone(&["--disseminate-timeout=1s"]).await;
    let mut reads = server.connect(says::v117("reads", &["a"])).await;
    reads.complete("reads").await;
    let _never_reads = server.connect(says::v117("never", &["a"])).await;
    let update = reads.complete("reads").await;
    assert_eq!(hosts_of(&update, "a"), ["reads"]);
}

/// A client that accepts no more bytes than one flow-control window until they are read.
async fn connect_slowly(server: &Server, first: Host) -> Stream {
    const WINDOW: u32 = 65_535;
    let url = format!("http://{}", server.placement.address);
    let endpoint = tonic::transport::Endpoint::from_shared(url).expect("a URL");
    let narrow = endpoint.initial_stream_window_size(WINDOW).initial_connection_window_size(WINDOW);
    Stream::over(narrow.connect().await.expect("the server listens"), first).await.expect("the stream opens")
}

#[tokio::test]
async fn a_limit_counts_from_when_the_order_was_written() {
    let server = Server::alone(&["--disseminate-timeout=3s", "--disseminate-drain-limit=0s"]).await;
    // The table repeats the host name for each actor type, and so has half a megabyte.
    let long = "h".repeat(200);
    let entities = (0..1000).map(|index| format!("type-{index}")).collect();
    let mut large = server.connect(Host { entities, ..says::v117(&long, &[]) }).await;
    large.complete(&long).await;
    let mut silent = server.connect(says::v117("silent", &["a"])).await;
    tokio::join!(large.complete(&long), silent.complete("silent"));
    let mut slow = connect_slowly(&server, says::v117("slow", &["a"])).await;
    tokio::join!(large.complete(&long), silent.complete("silent"), slow.complete("slow"));

    silent.send(says::v117("silent", &["b"])).await;
    for (name, stream) in [(&*long, &mut large), ("silent", &mut silent), ("slow", &mut slow)] {
        let lock = stream.expect("lock").await;
        stream.send(says::ack(name, &lock)).await;
    }
    let update = large.expect("update").await;
    large.send(says::ack(&long, &update)).await;
    silent.expect("update").await;
    assert_eq!(silent.next().await.expect_err("its limit expired").code(), Code::DeadlineExceeded);
    // The order was not even written to this stream.
    let update = slow.expect("update").await;
    slow.send(says::ack("slow", &update)).await;
    slow.expect("unlock").await;
}

#[tokio::test]
async fn metrics_show_the_length_of_the_log_and_the_duration_of_appends() {
    let port = testkit::free_port();
    let _server = Server::alone(&["--enable-metrics=true", &format!("--metrics-port={port}")]).await;
    testkit::wait_until("both series have a value", support::DEADLINE, || async {
        let text = support::get(port, "/metrics").await;
        let value = |name: &str| text.lines().find_map(|line| line.strip_prefix(name)?.trim().parse::<f64>().ok());
        let names = ["dapr_placement_raft_log_entries ", "dapr_placement_raft_append_seconds_count "];
        names.iter().all(|name| value(name).is_some_and(|value| value > 0.0)).then_some(())
    })
    .await;
}
