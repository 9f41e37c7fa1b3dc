//! If a 1.18 sidecar lost a stream between UPDATE and UNLOCK, its next stream releases the actor types that stayed
//! blocked (docs/compatibility/placement.md#actor-types-that-stay-blocked).
//!
//! Tests the state machine alone. The simulation has a model of the sidecar.

use actor_placement::core::{Event, Moment, Operation, SidecarVersion, StreamState};

use crate::support::namespace::{Namespace, host, id};

const V118: (SidecarVersion, u32) = (SidecarVersion::V118, 20);

#[test]
fn a_new_1_18_stream_gets_the_types_before_its_first_table_and_is_unlocked_after_both() {
    // Without mTLS, 1.18 counts as 1.17.
    for who in [V118, (SidecarVersion::V117, 20)] {
        let mut namespace = Namespace::new();
        namespace.open(1, &["a"], who);
        assert_eq!(namespace.sent(1), ["lock"]);
        namespace.ack(1, Operation::Lock);
        assert_eq!(namespace.sent(1), ["types", "update"]);
        namespace.ack(1, Operation::Update);
        assert_eq!(namespace.sent(1), [""; 0], "the sidecar acknowledged the types, not the table");
        namespace.ack(1, Operation::Update);
        assert_eq!(namespace.sent(1), ["unlock"]);
    }
}

#[test]
fn later_rounds_of_a_1_18_stream_have_one_update() {
    let mut namespace = Namespace::new();
    namespace.open(1, &["a"], V118);
    namespace.settle(&[1]);
    namespace.open(2, &["a"], V118);
    namespace.ack(1, Operation::Lock);
    namespace.ack(2, Operation::Lock);
    assert_eq!((namespace.sent(1), namespace.sent(2)), (vec!["lock", "update"], vec!["lock", "types", "update"]));
}

#[test]
fn a_1_18_stream_that_needs_no_round_gets_the_types_too() {
    let mut namespace = Namespace::new();
    namespace.open(1, &["a"], V118);
    namespace.settle(&[1]);
    namespace.open(2, &[], V118);
    assert_eq!(namespace.sent(2), ["lock", "types", "update", "unlock"]);
    namespace.settle(&[1, 2]);
    assert_eq!(namespace.sent(1), [""; 0]);
}

#[test]
fn no_other_client_gets_an_update_without_hosts() {
    let others =
        [(SidecarVersion::V117, 0), (SidecarVersion::V116, 20), (SidecarVersion::OpLess, 0), (SidecarVersion::V118, 0)];
    for who in others {
        let mut namespace = Namespace::new();
        namespace.open(1, &["a"], who);
        if who.0 == SidecarVersion::OpLess {
            namespace.ack(1, Operation::Unknown);
        } else if who.0 != SidecarVersion::V116 {
            namespace.ack(1, Operation::Lock);
        }
        let sent = namespace.sent(1);
        assert!(sent.contains(&"update") && !sent.contains(&"types"), "{who:?}: {sent:?}");
        namespace.open(2, &[], who);
        assert!(!namespace.sent(2).contains(&"types"), "{who:?}");
    }
}

#[test]
fn an_abandoned_round_sends_the_types_again() {
    let mut namespace = Namespace::new();
    namespace.open(9, &["a"], V118);
    namespace.settle(&[9]);
    namespace.open(1, &["a"], V118);
    namespace.ack(9, Operation::Lock);
    namespace.ack(1, Operation::Lock);
    assert_eq!(namespace.sent(1), ["lock", "types", "update"]);
    // The other replica is lost while its host may have either table.
    namespace.step(Event::Lost { replica: 2 });
    assert_eq!(namespace.sent(1), ["lock"]);
    namespace.ack(1, Operation::Lock);
    assert_eq!(namespace.sent(1), ["types", "update"]);
}

#[test]
fn after_a_change_of_leaders_a_stream_gets_the_types_only_if_it_was_never_unlocked() {
    let state = |seq, table| {
        let (host, locked) = (host(seq, &["a"], 20), Some(Moment::default()));
        StreamState {
            lock: 7,
            locked,
            table,
            ..StreamState::new(id(seq), host, SidecarVersion::V118, Moment::default())
        }
    };
    let mut namespace = Namespace::new();
    namespace.step(Event::Resumed { streams: vec![state(1, Some(6)), state(2, None)] });
    assert_eq!((namespace.sent(1), namespace.sent(2)), (vec!["lock"], vec!["lock"]));
    namespace.ack(1, Operation::Lock);
    namespace.ack(2, Operation::Lock);
    assert_eq!((namespace.sent(1), namespace.sent(2)), (vec!["update"], vec!["types", "update"]));
}
