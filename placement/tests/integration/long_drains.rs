//! Who waits for a host that is late because it drains its actor calls, and for how long.

use std::time::Duration;

use actor_placement::core::{
    Dissemination, EndReason, Event, Message, Moment, Operation, Settings, SidecarVersion, StreamState,
};

use crate::support::namespace::{Namespace, host, id};

const V116: (SidecarVersion, u32) = (SidecarVersion::V116, 20);
const V117: (SidecarVersion, u32) = (SidecarVersion::V117, 20);
const V118: (SidecarVersion, u32) = (SidecarVersion::V118, 20);

/// Drains calls of the type `report`. It is on another replica.
const SLOW: u64 = 9;
/// Has the type `report` too.
const QUICK: u64 = 1;
/// Has only the type `cart`.
const OTHER: u64 = 2;
/// Joins with the type `report`.
const NEW: u64 = 3;

fn with_three_hosts(settings: Settings) -> Namespace {
    let mut namespace = Namespace::with(settings);
    for (seq, actor_type) in [(SLOW, "report"), (QUICK, "report"), (OTHER, "cart")] {
        namespace.open(seq, &[actor_type], V118);
        namespace.settle(&[SLOW, QUICK, OTHER]);
    }
    namespace.wait(3000);
    namespace
}

/// The slow host acknowledges the LOCK of the running round but not its UPDATE, whose timeout ends.
fn miss_the_update(namespace: &mut Namespace, prompt: &[u64]) {
    namespace.ack(SLOW, Operation::Lock);
    namespace.settle(prompt);
    namespace.wait(8100);
}

/// A host has joined, and the slow one has been late for that table since a moment ago.
fn during_a_drain(settings: Settings) -> Namespace {
    let mut namespace = with_three_hosts(settings);
    namespace.open(NEW, &["report"], V118);
    miss_the_update(&mut namespace, &[QUICK, OTHER, NEW]);
    namespace
}

/// Lets these streams acknowledge all their orders, and returns those whose last one was an UNLOCK.
fn unlocked(namespace: &mut Namespace, streams: &[u64]) -> Vec<u64> {
    namespace.settle(streams);
    streams.iter().copied().filter(|seq| namespace.is_unlocked(*seq)).collect()
}

fn table(namespace: &Namespace) -> Vec<u64> {
    let is_listed = |seq: &u64| namespace.machine.table().hosts.contains_key(&host(*seq, &[], 0).name);
    (1..=SLOW).filter(is_listed).collect()
}

#[test]
fn only_the_host_that_gains_actors_waits_and_only_until_the_drain_is_over() {
    let mut namespace = during_a_drain(Settings::default());
    assert_eq!(unlocked(&mut namespace, &[QUICK, OTHER, NEW]), [QUICK, OTHER]);
    namespace.wait(50_000);
    assert_eq!(unlocked(&mut namespace, &[NEW]), [0; 0]);
    assert_eq!((namespace.machine.draining().count(), namespace.ledger.has_long_drain), (1, true));
    let version = namespace.machine.version();
    namespace.ack(SLOW, Operation::Update);
    assert_eq!(unlocked(&mut namespace, &[NEW, SLOW]), [NEW, SLOW]);
    assert_eq!((namespace.machine.version(), namespace.ledger.has_long_drain), (version, false), "no further round");
    assert_eq!((table(&namespace), namespace.ended), (vec![QUICK, OTHER, NEW, SLOW], vec![]));
}

#[test]
fn other_hosts_join_and_leave_without_waiting_for_the_drain() {
    let mut namespace = during_a_drain(Settings::default());
    namespace.settle(&[QUICK, OTHER, NEW]);
    namespace.open(4, &["cart"], V118);
    assert_eq!(unlocked(&mut namespace, &[QUICK, OTHER, NEW, 4]), [QUICK, OTHER, 4]);
    namespace.step(Event::Closed { stream: id(QUICK) });
    namespace.wait(1000);
    assert_eq!(unlocked(&mut namespace, &[OTHER, NEW, 4]), [OTHER, 4]);
    assert_eq!(table(&namespace), [OTHER, NEW, 4, SLOW]);
}

#[test]
fn a_waiting_host_that_connects_again_still_waits() {
    let mut namespace = during_a_drain(Settings::default());
    namespace.settle(&[QUICK, OTHER, NEW]);
    let host = host(NEW, &["report"], 20);
    namespace.step(Event::Opened { stream: id(4), host, sidecar_version: SidecarVersion::V118 });
    assert_eq!(unlocked(&mut namespace, &[QUICK, OTHER, 4]), [QUICK, OTHER]);
    namespace.ack(SLOW, Operation::Update);
    assert_eq!(unlocked(&mut namespace, &[4]), [4]);
}

#[test]
fn nobody_waits_for_a_draining_host_that_dies_or_connects_again() {
    let host = host(SLOW, &["report"], 20);
    let again = Event::Opened { stream: id(4), host, sidecar_version: SidecarVersion::V118 };
    for event in [Event::Closed { stream: id(SLOW) }, again] {
        let mut namespace = during_a_drain(Settings::default());
        namespace.settle(&[QUICK, OTHER, NEW]);
        namespace.step(event);
        assert_eq!(unlocked(&mut namespace, &[QUICK, OTHER, NEW, 4]).get(2), Some(&NEW));
    }
}

#[test]
fn a_host_that_hangs_loses_its_stream_and_its_actors_at_the_limit() {
    for (seconds, is_waited_for) in [(60, true), (5, true), (0, false)] {
        let mut namespace =
            during_a_drain(Settings { drain_limit: Duration::from_secs(seconds), ..Settings::default() });
        namespace.settle(&[QUICK, OTHER, NEW]);
        namespace.wait((seconds * 1000).saturating_sub(500));
        assert_eq!(namespace.ended.is_empty(), is_waited_for, "{seconds} s");
        namespace.wait(2000);
        assert!(matches!(namespace.ended[..], [(SLOW, EndReason::DisseminationTimeout { .. })]), "{seconds} s");
        assert_eq!(unlocked(&mut namespace, &[QUICK, OTHER, NEW]), [QUICK, OTHER, NEW]);
        assert_eq!(table(&namespace), [QUICK, OTHER, NEW]);
    }
}

#[test]
fn a_host_that_is_late_again_does_not_stop_those_that_have_waited_for_it() {
    let mut namespace = during_a_drain(Settings::default());
    namespace.settle(&[QUICK, OTHER, NEW]);
    namespace.ack(SLOW, Operation::Update);
    namespace.settle(&[SLOW, NEW]);
    namespace.open(4, &["report"], V118);
    miss_the_update(&mut namespace, &[QUICK, OTHER, NEW, 4]);
    assert_eq!(unlocked(&mut namespace, &[QUICK, OTHER, NEW, 4]), [QUICK, OTHER, NEW]);
}

#[test]
fn a_host_that_gives_up_a_type_keeps_it_while_it_drains() {
    let mut namespace = with_three_hosts(Settings::default());
    let message = Message { operation: Operation::Report, version: None, entities: Vec::new() };
    namespace.step(Event::Received { stream: id(SLOW), message });
    namespace.wait(1000);
    miss_the_update(&mut namespace, &[QUICK, OTHER]);
    assert_eq!(unlocked(&mut namespace, &[QUICK, OTHER]), [QUICK, OTHER]);
    assert_eq!(table(&namespace), [QUICK, OTHER, SLOW]);
    namespace.ack(SLOW, Operation::Update);
    namespace.wait(3000);
    namespace.settle(&[SLOW, QUICK, OTHER]);
    assert_eq!(table(&namespace), [QUICK, OTHER]);
}

#[test]
fn a_1_17_sidecar_that_is_late_for_its_lock_gets_a_new_one_and_a_table_before_its_timer_ends() {
    let mut namespace = Namespace::new();
    namespace.open(SLOW, &["report"], V117);
    namespace.settle(&[SLOW]);
    namespace.open(NEW, &["report"], V117);
    namespace.settle(&[NEW]);
    namespace.wait(4600);
    assert_eq!(unlocked(&mut namespace, &[NEW]), [0; 0]);
    assert_eq!(namespace.sent(SLOW), ["lock", "lock", "update"]);
}

#[test]
fn a_1_16_sidecar_that_would_unlock_itself_during_the_drain_loses_its_stream() {
    let mut namespace = with_three_hosts(Settings::default());
    namespace.open(NEW, &["report"], V116);
    miss_the_update(&mut namespace, &[QUICK, OTHER]);
    namespace.settle(&[QUICK, OTHER]);
    namespace.wait(6500);
    assert_eq!(namespace.sent(NEW), ["lock", "update", "update"]);
    assert!(matches!(namespace.ended[..], [(NEW, EndReason::UnlockOverdue { .. })]));
}

#[test]
fn a_drain_is_over_when_a_replica_announces_a_new_stream_of_its_host() {
    let mut namespace = during_a_drain(Settings::default());
    namespace.settle(&[QUICK, OTHER, NEW]);
    let (now, host) = (Moment::at(namespace.now), host(SLOW, &["report"], 20));
    assert_eq!(namespace.machine.draining().count(), 1);
    namespace.step(Event::Resumed { streams: vec![StreamState::new(id(4), host, SidecarVersion::V118, now)] });
    assert_eq!(namespace.machine.draining().count(), 0);
}

#[test]
fn the_next_leader_waits_for_the_drain_too() {
    let mut namespace = during_a_drain(Settings::default());
    namespace.settle(&[QUICK, OTHER, NEW]);
    let (now, version) = (Moment::at(namespace.now), namespace.machine.version());
    let resumed = |seq, actor_type, locked: bool, table| {
        let state = StreamState::new(id(seq), host(seq, &[actor_type], 20), SidecarVersion::V118, Moment::default());
        Event::Resumed { streams: vec![StreamState { lock: version, locked: locked.then_some(now), table, ..state }] }
    };
    namespace.machine = Dissemination::restore(Settings::default(), &namespace.ledger, now);
    namespace.step(resumed(QUICK, "report", false, Some(version)));
    namespace.step(resumed(OTHER, "cart", false, Some(version)));
    namespace.step(resumed(NEW, "report", true, None));
    namespace.wait(1000);
    assert_eq!(unlocked(&mut namespace, &[NEW]), [0; 0], "the slow host is not known yet");
    namespace.step(resumed(SLOW, "report", true, Some(version - 2)));
    namespace.settle(&[QUICK, OTHER, NEW]);
    namespace.wait(4600);
    assert_eq!(unlocked(&mut namespace, &[QUICK, OTHER, NEW]), [OTHER]);
    namespace.ack(SLOW, Operation::Update);
    assert_eq!(unlocked(&mut namespace, &[QUICK, NEW, SLOW]), [QUICK, NEW, SLOW]);
}
