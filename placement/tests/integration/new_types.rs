//! The first host of an actor type learns of it before Raft has committed the table, so that its calls wait instead of
//! failing (docs/compatibility/placement.md#a-hosts-first-calls).

use std::sync::Arc;

use actor_placement::core::{Event, Message, Operation, SidecarVersion};

use crate::support::namespace::{Namespace, id};

const V118: (SidecarVersion, u32) = (SidecarVersion::V118, 20);

fn report(namespace: &mut Namespace, seq: u64, types: &[&str]) {
    let entities = types.iter().map(|name| Arc::from(*name)).collect();
    let message = Message { operation: Operation::Report, version: None, entities };
    namespace.step(Event::Received { stream: id(seq), message });
}

/// Stream 1 hosts the type `a`, and stream 2 hosts `had`. It then reports `types`, while the log commits nothing.
fn after_report(who: (SidecarVersion, u32), had: &[&str], types: &[&str]) -> Namespace {
    let mut namespace = Namespace::new();
    namespace.open(1, &["a"], V118);
    namespace.settle(&[1]);
    namespace.open(2, had, who);
    namespace.settle(&[1, 2]);
    namespace.wait(3000);
    namespace.stall_log();
    report(&mut namespace, 2, types);
    namespace
}

#[test]
fn the_first_host_of_a_type_hears_of_it_at_once_but_gets_its_table_only_after_the_commit() {
    // Without mTLS, 1.18 counts as 1.17.
    for who in [V118, (SidecarVersion::V117, 20)] {
        let mut namespace = after_report(who, &[], &["b"]);
        assert_eq!((namespace.sent(1), namespace.sent(2)), (vec!["lock"], vec!["lock", "new types"]));
        namespace.ack(1, Operation::Lock);
        namespace.ack(2, Operation::Lock);
        assert_eq!(namespace.sent(2), [""; 0]);
        namespace.mend_log();
        namespace.ack(1, Operation::Update);
        namespace.ack(2, Operation::Update);
        assert_eq!(namespace.sent(2), ["update"], "the sidecar acknowledged the types, not the table");
        namespace.ack(2, Operation::Update);
        assert_eq!(namespace.sent(2), ["unlock"]);
    }
}

#[test]
fn a_host_that_runs_actors_a_further_host_of_a_type_and_a_test_client_get_only_the_lock() {
    let cases: [(_, &[&str], &[&str]); 3] =
        [(V118, &["a"], &["a", "b"]), (V118, &[], &["a"]), ((SidecarVersion::V118, 0), &[], &["b"])];
    for (who, had, types) in cases {
        assert_eq!(after_report(who, had, types).sent(2), ["lock"], "{who:?} with {had:?} reports {types:?}");
    }
}

#[test]
fn a_host_that_gets_its_types_back_after_its_unlock_gets_another_round_although_the_table_is_the_same() {
    let mut namespace = Namespace::new();
    namespace.open(1, &["a"], V118);
    namespace.ack(1, Operation::Lock);
    report(&mut namespace, 1, &[]);
    namespace.settle(&[1]);
    let version = namespace.machine.version();
    report(&mut namespace, 1, &["a"]);
    namespace.wait(3000);
    assert_eq!((namespace.sent(1), namespace.machine.version()), (vec!["lock"], version + 1));
    namespace.ack(1, Operation::Lock);
    namespace.settle(&[1]);
    namespace.wait(3000);
    assert!(namespace.is_unlocked(1) && namespace.machine.version() == version + 1);
}
