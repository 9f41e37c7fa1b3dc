//! Bounds of one namespace, on the state machine alone. An excessive client is refused without effect on others, a slow
//! Raft log leaves no sidecar locked, and an empty namespace is forgotten.

use std::time::Duration;

use actor_placement::core::{
    Bounds, Command, EndReason, Event, Host, Message, Moment, Operation, Order, Phase, Settings, SidecarVersion,
};

use crate::support::namespace::{Namespace, host, id};

const V117: (SidecarVersion, u32) = (SidecarVersion::V117, 20);
const V116: (SidecarVersion, u32) = (SidecarVersion::V116, 20);

fn hosts(namespace: &Namespace) -> Vec<&str> {
    namespace.machine.table().hosts.keys().map(|name| &**name).collect()
}

/// Has hosts 1 and 2 with one actor type each, and room in the table for one more such host.
fn nearly_full() -> Namespace {
    let entry = host(1, &["a"], 20).entry().expect("hosts with actor types are in the table");
    let table_bytes = 3 * entry.table_bytes("10.0.0.1:50002");
    let bounds = Bounds { table_bytes, ..Bounds::default() };
    let mut namespace = Namespace::with(Settings { bounds, ..Settings::default() });
    namespace.open(1, &["a"], V117);
    namespace.open(2, &["a"], V117);
    namespace.settle(&[1, 2]);
    namespace
}

#[test]
fn a_host_without_room_in_the_table_is_refused_and_is_accepted_once_another_left() {
    let mut namespace = nearly_full();
    namespace.open(3, &["a", "b"], V117);
    assert!(matches!(namespace.ended[..], [(3, EndReason::Excess(_))]), "{:?}", namespace.ended);
    assert_eq!((namespace.sent(1), namespace.sent(2)), (vec![], vec![]), "the others get no order");
    namespace.step(Event::Closed { stream: id(2) });
    namespace.settle(&[1]);
    namespace.open(4, &["a", "b"], V117);
    namespace.settle(&[1, 4]);
    assert_eq!(hosts(&namespace), ["10.0.0.1:50002", "10.0.0.4:50002"]);
}

#[test]
fn a_host_that_grows_beyond_the_table_loses_its_own_stream() {
    let mut namespace = nearly_full();
    let entities = vec!["a".into(), "b".into(), "c".into()];
    let message = Message { operation: Operation::Report, version: None, entities };
    namespace.step(Event::Received { stream: id(2), message });
    namespace.wait(1000);
    namespace.settle(&[1]);
    assert!(matches!(namespace.ended[..], [(2, EndReason::Excess(_))]), "{:?}", namespace.ended);
    assert_eq!(hosts(&namespace), ["10.0.0.1:50002"]);
}

#[test]
fn a_large_round_is_replicated_in_several_records_and_sent_after_the_last_one() {
    let bounds = Bounds { record_bytes: 1, ..Bounds::default() };
    let mut namespace = Namespace::with(Settings { bounds, ..Settings::default() });
    namespace.open(1, &["a"], V117);
    for seq in 2..6 {
        let (host, sidecar_version) = (host(seq, &["a"], 20), SidecarVersion::V117);
        namespace.step(Event::Opened { stream: id(seq), host, sidecar_version });
    }
    namespace.settle(&[1, 2, 3, 4, 5]);
    namespace.wait(2000);
    namespace.settle(&[1, 2, 3, 4, 5]);
    assert_eq!(hosts(&namespace).len(), 5);
    assert_eq!(namespace.ledger.hosts, namespace.machine.table().hosts);
}

/// Encoding a large table takes time that other namespaces lack.
#[test]
fn streams_that_open_without_end_share_a_large_table() {
    let types: Vec<_> = (0..1000).map(|index| format!("type-{index}")).collect();
    let types: Vec<_> = types.iter().map(String::as_str).collect();
    let mut namespace = Namespace::new();
    namespace.open(1, &types, V117);
    namespace.settle(&[1]);
    namespace.wait(1000);
    let mut tables = 0;
    for seq in 100..200 {
        namespace.now += Duration::from_millis(1);
        let (host, sidecar_version) = (host(seq, &[], 20), SidecarVersion::V117);
        let event = Event::Opened { stream: id(seq), host, sidecar_version };
        let commands = namespace.machine.step(Moment::at(namespace.now), event);
        tables += commands.iter().filter(|c| matches!(c, Command::Send { order: Order::Update(_), .. })).count();
    }
    assert!((2..20).contains(&tables), "{tables} tables for 100 streams");
    namespace.wait(100);
    assert_eq!(namespace.machine.counts().queued, 0, "the last ones do not wait for another event");
}

/// Each of them makes the next one slower.
#[test]
fn streams_with_one_host_name_are_limited() {
    let mut namespace = Namespace::new();
    let mut ended = 0;
    for seq in 0..1001 {
        let (host, sidecar_version) = (host(1, &[], 0), SidecarVersion::OpLess);
        let event = Event::Opened { stream: id(seq + 100), host, sidecar_version };
        let commands = namespace.machine.step(Moment::at(namespace.now), event);
        ended += commands.iter().filter(|command| matches!(command, Command::End { .. })).count();
    }
    assert_eq!(ended, 1);
}

#[test]
fn a_host_name_in_use_is_refused_to_another_app() {
    let mut namespace = Namespace::new();
    namespace.open(1, &["a"], V117);
    namespace.settle(&[1]);
    let thief = Host { id: "thief".into(), ..host(1, &["a"], 20) };
    namespace.step(Event::Opened { stream: id(2), host: thief.clone(), sidecar_version: SidecarVersion::V117 });
    assert!(matches!(namespace.ended[..], [(2, EndReason::NameTaken { .. })]), "{:?}", namespace.ended);
    namespace.step(Event::Closed { stream: id(1) });
    namespace.step(Event::Opened { stream: id(3), host: thief, sidecar_version: SidecarVersion::V117 });
    namespace.wait(2000);
    namespace.settle(&[3]);
    assert_eq!(&*namespace.machine.table().hosts["10.0.0.1:50002"].id, "thief", "the host left before");
}

#[test]
fn a_stalled_log_leaves_no_sidecar_locked() {
    for (old, joins) in [(V117, V117), (V116, V117), (V117, V116)] {
        let mut namespace = Namespace::new();
        namespace.open(1, &["a"], old);
        namespace.settle(&[1]);
        namespace.stall_log();
        namespace.open(2, &["a"], joins);
        namespace.settle(&[1, 2]);
        assert_eq!(namespace.machine.phase(), Phase::Commit);
        namespace.wait(2000);
        namespace.settle(&[1, 2]);
        assert_eq!((namespace.machine.phase(), namespace.ended.len()), (Phase::Idle, 0), "both are unlocked");
        assert_eq!(hosts(&namespace), ["10.0.0.1:50002"], "with the old table");
        namespace.wait(60_000);
        assert_eq!(namespace.machine.phase(), Phase::Idle, "no round starts");
        namespace.mend_log();
        namespace.settle(&[1, 2]);
        namespace.wait(5000);
        namespace.settle(&[1, 2]);
        assert_eq!(hosts(&namespace), ["10.0.0.1:50002", "10.0.0.2:50002"]);
        assert_eq!(namespace.ledger.hosts, namespace.machine.table().hosts);
    }
}

/// The round gives up after two seconds, but an alert needs a minute.
#[test]
fn a_stalled_log_is_reported_until_it_commits() {
    let mut namespace = Namespace::new();
    namespace.stall_log();
    namespace.open(1, &["a"], V117);
    namespace.settle(&[1]);
    let since = namespace.machine.commit_since();
    assert!(since.is_some());
    namespace.wait(2000);
    namespace.settle(&[1]);
    namespace.wait(60_000);
    assert_eq!((namespace.machine.phase(), namespace.machine.commit_since()), (Phase::Idle, since));
    namespace.mend_log();
    assert_eq!(namespace.machine.commit_since(), None);
}

/// Host 9 is lost while a table is being sent that gives some of its actors to host 1. It may still act by the table
/// before, also if the log then stalls.
#[test]
fn a_stalled_log_gives_no_host_the_actors_of_a_held_one() {
    let mut namespace = Namespace::new();
    namespace.open(1, &["a"], V117);
    namespace.settle(&[1]);
    namespace.open(9, &["b"], V117);
    namespace.settle(&[1, 9]);
    namespace.wait(3000);
    let entities = vec!["a".into(), "b".into()];
    let message = Message { operation: Operation::Report, version: None, entities };
    namespace.step(Event::Received { stream: id(1), message });
    namespace.ack(1, Operation::Lock);
    namespace.ack(9, Operation::Lock);
    let types = |namespace: &Namespace| namespace.machine.table().hosts["10.0.0.1:50002"].entities.len();
    assert_eq!((namespace.machine.phase(), types(&namespace)), (Phase::Update, 2));
    namespace.stall_log();
    namespace.step(Event::Lost { replica: 2 });
    namespace.settle(&[1]);
    assert_eq!(namespace.machine.phase(), Phase::Commit);
    namespace.wait(2000);
    namespace.settle(&[1]);
    assert_eq!((namespace.machine.phase(), types(&namespace)), (Phase::Idle, 1));
}

/// The next leader may start from the last replicated table, in which the host has actors.
#[test]
fn a_stalled_log_gives_no_host_the_actors_of_one_that_may_return_to_the_next_leader() {
    let mut namespace = Namespace::new();
    namespace.open(1, &["a"], V117);
    namespace.settle(&[1]);
    namespace.open(2, &["a"], V117);
    namespace.settle(&[1, 2]);
    let hosts = |namespace: &Namespace| namespace.machine.table().hosts.len();
    namespace.stall_log();
    namespace.step(Event::Closed { stream: id(2) });
    namespace.wait(1000);
    namespace.settle(&[1]);
    assert_eq!(namespace.machine.phase(), Phase::Commit);
    namespace.wait(2000);
    namespace.settle(&[1]);
    assert_eq!((namespace.machine.phase(), hosts(&namespace)), (Phase::Idle, 2));
    namespace.open(2, &["a"], V117);
    assert!(namespace.sent(2).is_empty(), "its removal may still be committed");
    namespace.mend_log();
    namespace.wait(1000);
    namespace.settle(&[1, 2]);
    assert_eq!((hosts(&namespace), namespace.ledger.hosts.len()), (2, 2));
}

#[test]
fn a_host_that_left_while_the_log_stalled_is_removed_from_the_replicated_state() {
    let mut namespace = Namespace::new();
    namespace.open(1, &["a"], V117);
    namespace.settle(&[1]);
    namespace.stall_log();
    namespace.open(2, &["a"], V117);
    namespace.settle(&[1, 2]);
    namespace.wait(2000);
    namespace.settle(&[1, 2]);
    namespace.step(Event::Closed { stream: id(2) });
    namespace.mend_log();
    namespace.wait(2000);
    let (version, entities) = (None, vec!["b".into()]);
    namespace
        .step(Event::Received { stream: id(1), message: Message { operation: Operation::Report, version, entities } });
    namespace.wait(2000);
    namespace.settle(&[1]);
    assert_eq!(namespace.ledger.hosts.keys().map(|name| &**name).collect::<Vec<_>>(), ["10.0.0.1:50002"]);
}

#[test]
fn an_empty_namespace_is_forgotten() {
    let mut namespace = Namespace::new();
    namespace.open(1, &["a"], V117);
    namespace.settle(&[1]);
    namespace.step(Event::Closed { stream: id(1) });
    namespace.wait(200_000);
    assert!(!namespace.machine.is_forgotten() && namespace.ledger.version > 0);
    namespace.wait(120_000);
    assert!(namespace.machine.is_forgotten());
    assert_eq!(namespace.ledger, actor_placement::core::Ledger::default());
    namespace.open(2, &["a"], V117);
    assert!(!namespace.machine.is_forgotten(), "a stream arrived before it was dropped");
    namespace.settle(&[2]);
    assert_eq!(namespace.ledger.hosts, namespace.machine.table().hosts);
}
