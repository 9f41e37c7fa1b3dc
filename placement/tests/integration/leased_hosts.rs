//! For how long the leader holds hosts that have a lease, and how the next leader knows them.

use std::time::Duration;

use actor_placement::core::{Dissemination, Event, Host, Message, Moment, Operation, Settings, SidecarVersion};

use crate::support::namespace::{Namespace, host, id};

fn open(namespace: &mut Namespace, seq: u64, leased: bool) {
    namespace.wait(3000);
    let host = Host { leased, ..host(seq, &["a"], 20) };
    namespace.step(Event::Opened { stream: id(seq), host, sidecar_version: SidecarVersion::V118 });
}

/// Host 9 is on another replica. A host that is late in a round loses its stream at once.
fn with_two_hosts(leased: bool) -> Namespace {
    let mut namespace = Namespace::with(Settings { drain_limit: Duration::ZERO, ..Settings::default() });
    for seq in [1, 9] {
        open(&mut namespace, seq, leased);
        namespace.settle(&[1, 9]);
    }
    namespace
}

/// The whole seconds until no host is held.
fn held_for(namespace: &mut Namespace) -> usize {
    let is_held = |_: &usize| {
        namespace.wait(1000);
        namespace.settle(&[1, 2]);
        namespace.machine.counts().held > 0
    };
    (0..100).take_while(is_held).count() + 1
}

#[test]
fn only_a_leased_host_is_held_longer_also_by_the_next_leader() {
    for (leased, seconds) in [(false, 30), (true, 60)] {
        let mut namespace = with_two_hosts(leased);
        let ledger = namespace.ledger.clone();
        namespace.step(Event::Lost { replica: 2 });
        assert_eq!(held_for(&mut namespace), seconds);
        namespace.machine = Dissemination::restore(Settings::default(), &ledger, Moment::at(namespace.now));
        assert_eq!(held_for(&mut namespace), seconds);
    }
}

#[test]
fn a_leased_host_that_is_late_in_a_round_is_held_and_another_one_is_not() {
    for leased in [false, true] {
        let mut namespace = with_two_hosts(leased);
        open(&mut namespace, 2, leased);
        namespace.settle(&[1, 2]);
        namespace.wait(5000);
        assert_eq!((namespace.ended.len(), namespace.machine.counts().held), (1, leased.into()));
    }
}

#[test]
fn the_log_learns_when_a_host_gains_or_loses_its_lease() {
    let mut namespace = with_two_hosts(false);
    for (seq, leased) in [(2, true), (3, false)] {
        let host = Host { leased, ..host(1, &["a"], 20) };
        namespace.step(Event::Opened { stream: id(seq), host, sidecar_version: SidecarVersion::V118 });
        namespace.wait(3000);
        namespace.settle(&[seq, 9]);
        assert_eq!(namespace.ledger.hosts.values().map(|entry| entry.leased).collect::<Vec<_>>(), [leased, false]);
    }
}

fn types_of(namespace: &Namespace, seq: u64) -> Vec<String> {
    let entry = namespace.machine.table().hosts.get(&host(seq, &[], 20).name);
    entry.iter().flat_map(|entry| &entry.entities).map(ToString::to_string).collect()
}

#[test]
fn a_held_host_delays_only_its_own_actor_types_also_under_the_next_leader() {
    for has_new_leader in [false, true] {
        let mut namespace = with_two_hosts(true);
        namespace.step(Event::Lost { replica: 2 });
        if has_new_leader {
            namespace.machine =
                Dissemination::restore(Settings::default(), &namespace.ledger, Moment::at(namespace.now));
        }
        for (seq, types) in [(2, &["a"][..]), (3, &["b"]), (4, &[])] {
            namespace.open(seq, types, (SidecarVersion::V118, 20));
            namespace.settle(&[1, 2, 3, 4]);
        }
        let message = Message { operation: Operation::Report, version: None, entities: vec!["a".into(), "c".into()] };
        namespace.step(Event::Received { stream: id(4), message });
        let hosted = |namespace: &mut Namespace, millis| {
            namespace.wait(millis);
            namespace.settle(&[1, 2, 3, 4]);
            [2, 3, 4].map(|seq| types_of(namespace, seq).concat())
        };
        assert_eq!(hosted(&mut namespace, 1000), ["", "b", "c"]);
        let version = namespace.machine.version();
        assert_eq!(hosted(&mut namespace, 47_000), ["", "b", "c"]);
        assert_eq!(
            (namespace.machine.version(), namespace.machine.counts().waiting),
            (version, 2),
            "no round is needed"
        );
        assert_eq!(hosted(&mut namespace, 4000), ["a", "b", "ac"]);
    }
}

#[test]
fn the_hold_follows_the_longest_lease() {
    assert_eq!([30, 120].map(|lease| Settings::hold_after(Duration::from_secs(lease)).as_secs()), [60, 222]);
}
