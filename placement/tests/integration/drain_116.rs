//! No host runs an actor while a 1.16 sidecar may still run a turn of it, although 1.16 acknowledges nothing
//! (docs/compatibility/placement.md#turns-that-116-still-runs).
//!
//! Tests the state machine alone. The simulation has a model of the sidecar.

use std::time::Duration;

use actor_placement::core::{
    Event, Limits, Message, Moment, Operation, OrderId, OrderKind, Settings, SidecarVersion, StreamState,
};

use crate::support::namespace::{self, Namespace, id};

const V116: (SidecarVersion, u32) = (SidecarVersion::V116, 20);
const V117: (SidecarVersion, u32) = (SidecarVersion::V117, 20);
const NOTHING: [&str; 0] = [];
/// Milliseconds after the delivery of a LOCK in which a 1.16 sidecar may still run turns.
const DRAIN: u64 = 3000;

/// Stream 1 is the only host of type "a". Then stream 2 joins with the same type.
fn joined(first: (SidecarVersion, u32), second: (SidecarVersion, u32)) -> Namespace {
    let mut namespace = Namespace::new();
    namespace.open(1, &["a"], first);
    namespace.settle(&[1]);
    namespace.open(2, &["a"], second);
    namespace
}

#[test]
fn only_a_host_that_gains_actors_from_1_16_is_unlocked_after_their_turns() {
    let mut namespace = joined(V116, V116);
    assert_eq!(namespace.sent(1), ["lock", "update", "unlock"]);
    assert_eq!(namespace.sent(2), ["lock", "update"]);
    namespace.wait(DRAIN - 100);
    assert_eq!(namespace.sent(2), NOTHING);
    namespace.wait(100);
    assert_eq!(namespace.sent(2), ["unlock"]);
    namespace.wait(60_000);
    assert_eq!((namespace.sent(1), namespace.sent(2)), (vec![], vec![]));
}

#[test]
fn no_host_gains_actors_from_1_16_before_its_lock_is_delivered() {
    let mut namespace = Namespace::new();
    namespace.open(9, &["a"], V116);
    namespace.settle(&[9]);
    namespace.slow = Some(9);
    namespace.open(2, &["a"], V117);
    namespace.ack(2, Operation::Lock);
    namespace.wait(3000);
    assert_eq!(namespace.sent(2), ["lock"]);
    // The link to the replica of stream 2 breaks.
    namespace.step(Event::Lost { replica: 2 });
    namespace.settle(&[2]);
    let hosts = &namespace.machine.table().hosts;
    assert_eq!(hosts.keys().map(|name| &**name).collect::<Vec<_>>(), ["10.0.0.9:50002"]);
}

#[test]
fn the_unlock_is_deferred_from_the_delivery_of_the_lock() {
    let mut namespace = Namespace::new();
    namespace.open(1, &["a"], V116);
    namespace.settle(&[1]);
    namespace.slow = Some(1);
    namespace.open(2, &["a"], V116);
    namespace.wait(1000);
    let order = OrderId { kind: OrderKind::Lock, version: namespace.machine.version() };
    namespace.step(Event::Delivered { streams: vec![id(1)], order });
    namespace.wait(DRAIN - 100);
    assert_eq!(namespace.sent(2), ["lock", "update"]);
    namespace.wait(100);
    assert_eq!(namespace.sent(2), ["unlock"]);
}

/// 1.16 unlocks itself 15 s after a LOCK. So it gets its UNLOCK before the others, if these end their turns for longer.
#[test]
fn a_1_16_host_that_was_unlocked_early_keeps_its_actors_when_its_replica_is_lost() {
    let limits = Limits::with_disseminate(Duration::from_secs(20));
    let mut namespace = Namespace::with(Settings { limits, ..Settings::default() });
    for seq in [9, 3] {
        namespace.open(seq, &["a"], V117);
        namespace.settle(&[9, 3]);
    }
    namespace.open(2, &["b"], V116);
    namespace.ack(9, Operation::Lock);
    namespace.ack(3, Operation::Lock);
    namespace.wait(15_000);
    assert_eq!(namespace.sent(2), ["lock", "update", "unlock"]);
    assert_eq!(namespace.sent(9), ["lock", "update"]);
    namespace.step(Event::Lost { replica: 1 });
    namespace.wait(10_000);
    namespace.settle(&[9]);
    assert_eq!(namespace.machine.table().hosts.len(), 3);
}

#[test]
fn the_unlock_stays_deferred_if_the_host_reconnects() {
    let mut namespace = joined(V116, V117);
    namespace.settle(&[1, 2]);
    namespace.open(9, &["a"], V117);
    namespace.settle(&[1, 2, 9]);
    let locked = Moment::at(namespace.now);
    namespace.step(Event::Lost { replica: 2 });
    let version = namespace.machine.version();
    let back = StreamState::new(id(9), namespace::host(9, &["a"], 20), SidecarVersion::V117, locked);
    namespace.step(Event::Resumed { streams: vec![StreamState { lock: version, locked: Some(locked), ..back }] });
    namespace.wait(DRAIN - 200);
    namespace.settle(&[1, 2]);
    assert_eq!(namespace.sent(9), NOTHING);
    namespace.wait(300);
    assert_eq!(namespace.sent(9)[0], "lock");
}

#[test]
fn the_unlock_is_deferred_for_a_host_whose_stream_ended_before_the_table_was_sent() {
    let mut namespace = joined(V116, V117);
    namespace.stall_log();
    namespace.ack(2, Operation::Lock);
    namespace.step(Event::Closed { stream: id(2) });
    namespace.mend_log();
    assert_eq!(namespace.machine.table().hosts.len(), 2);
    let host = namespace::host(2, &["a"], 20);
    namespace.step(Event::Opened { stream: id(3), host, sidecar_version: SidecarVersion::V117 });
    namespace.wait(DRAIN - 100);
    assert_eq!(namespace.sent(3), NOTHING);
    namespace.wait(200);
    assert_eq!(namespace.sent(3), ["lock", "types", "update", "unlock"]);
}

#[test]
fn the_unlock_of_a_1_17_host_is_deferred_too() {
    let mut namespace = joined(V116, V117);
    assert_eq!(namespace.sent(2), ["lock"]);
    namespace.ack(2, Operation::Lock);
    namespace.ack(2, Operation::Update);
    namespace.ack(2, Operation::Update);
    assert_eq!((namespace.sent(1), namespace.sent(2)), (vec!["lock", "update", "unlock"], vec!["types", "update"]));
    namespace.wait(DRAIN + 100);
    assert_eq!(namespace.sent(2), ["unlock"]);
}

#[test]
fn no_unlock_is_deferred_if_no_turns_of_1_16_may_run() {
    let mut namespace = joined(V117, V116);
    namespace.ack(1, Operation::Lock);
    namespace.ack(1, Operation::Update);
    assert_eq!(namespace.sent(2), ["lock", "update", "unlock"]);
    let mut namespace = Namespace::new();
    namespace.open(1, &["b"], V116);
    namespace.open(3, &[], V116);
    namespace.open(2, &["a"], V116);
    assert_eq!(namespace.sent(2), ["lock", "update", "unlock"]);
}

#[test]
fn a_departure_starts_a_round_while_an_unlock_is_deferred() {
    let mut namespace = Namespace::new();
    namespace.open(3, &["b"], V117);
    namespace.settle(&[3]);
    namespace.open(1, &["a"], V116);
    namespace.settle(&[1, 3]);
    namespace.open(2, &["a"], V116);
    namespace.settle(&[1, 3]);
    assert_eq!(namespace.sent(2), ["lock", "update"]);
    namespace.step(Event::Closed { stream: id(3) });
    namespace.wait(1000);
    assert_eq!(namespace.sent(1), ["lock", "update", "unlock"]);
    assert_eq!(namespace.sent(2), ["update"], "it still has its LOCK");
    namespace.wait(DRAIN + 100);
    assert_eq!(namespace.sent(2), ["unlock"]);
    assert!(namespace.machine.table().hosts.len() == 2);
}

#[test]
fn hosts_that_join_wait_for_deferred_unlocks() {
    let mut namespace = joined(V116, V116);
    assert_eq!((namespace.sent(1).len(), namespace.sent(2).len()), (3, 2));
    let host = namespace::host(3, &["a"], 20);
    namespace.step(Event::Opened { stream: id(3), host, sidecar_version: SidecarVersion::V116 });
    namespace.wait(DRAIN - 100);
    assert_eq!((namespace.sent(2), namespace.sent(3)), (vec![], vec![]));
    namespace.wait(200);
    assert_eq!(namespace.sent(2), ["unlock", "lock", "update", "unlock"]);
    assert_eq!(namespace.sent(3), ["lock", "update"]);
    namespace.wait(DRAIN + 100);
    assert_eq!(namespace.sent(3), ["unlock"]);
}

#[test]
fn the_unlock_of_hosts_that_gain_a_type_given_up_by_1_16_is_deferred() {
    let mut namespace = joined(V116, V116);
    namespace.wait(DRAIN + 100);
    assert_eq!((namespace.sent(1).len(), namespace.sent(2).len()), (3, 3));
    let message = Message { operation: Operation::Unknown, version: None, entities: vec!["b".into()] };
    namespace.step(Event::Received { stream: id(1), message });
    namespace.wait(1000);
    assert_eq!((namespace.sent(1), namespace.sent(2)), (vec!["lock", "update", "unlock"], vec!["lock", "update"]));
    namespace.wait(DRAIN + 100);
    assert_eq!(namespace.sent(2), ["unlock"]);
}
