//! Property tests of streams that survive a change of leaders: three replicas, one state machine at a time, and
//! sidecars that act by their tables. For any order of events, no actor has two owners, no sidecar gets an order that
//! it cannot handle, and in the end all have one table.
//!
//! The simulation in `tests/sim` shows the same for whole replicas. Here proptest chooses the events one by one, so
//! that it can reduce a failure to the few that cause it. The sidecars are simpler, because no message and no turn
//! takes time, and stricter: after the loss of a stream between UPDATE and UNLOCK, they continue with the actors that
//! both tables give them.

mod sidecar;
mod world;

use actor_placement::core::{OrderKind, Phase};
use proptest::prelude::*;
use world::{ACTORS, Op, World, op};

proptest! {
    #![proptest_config(ProptestConfig { cases: testkit::few_or_all(32, 600), ..ProptestConfig::default() })]

    #[test]
    fn any_order_of_failures_is_survived(ops in proptest::collection::vec(op(), 0..160)) {
        let mut world = World::new();
        for op in &ops {
            world.happen(op);
        }
        world.heal();
    }
}

/// A 1.18 sidecar has all actors by version 1. A 1.17 sidecar joins, and version 2 gives it half of them. Both
/// acknowledged the LOCK, and Raft replicates the table.
fn second_table_is_being_replicated() -> World {
    let mut world = World::new();
    world.connect(0, 1);
    world.settle(&[1], &[0]);
    world.connect(1, 2);
    world.pass_time();
    world.deliver(1);
    world.deliver(2);
    world.act(0);
    world.act(1);
    assert_eq!((world.machine.phase(), world.machine.version()), (Phase::Commit, 2));
    world
}

/// UPDATE is on its way to both sidecars.
fn handing_out_the_second_table() -> World {
    let mut world = second_table_is_being_replicated();
    world.commit();
    assert_eq!(world.machine.phase(), Phase::Update);
    world
}

#[test]
fn a_replica_is_lost_while_a_table_is_being_sent() {
    let mut world = handing_out_the_second_table();
    world.break_link(1);
    world.settle(&[2], &[1]);
    // The sidecar that is connected is not left locked, and the other one loses no actor.
    assert_eq!(world.sidecars[1].lock, None);
    assert!((0..ACTORS).all(|actor| world.sidecars[0].runs(actor)));
    world.relink(1);
    world.settle(&[1, 2], &[0, 1]);
    assert_eq!(world.machine.counts().held, 0);
    // Several changes in quick succession share a round.
    world.continue_for(4, &[1, 2], &[0, 1]);
    assert!((0..ACTORS).any(|actor| world.sidecars[1].runs(actor)));
    world.heal();
}

#[test]
fn a_table_that_is_committed_after_the_loss_of_a_replica_is_not_sent() {
    let mut world = second_table_is_being_replicated();
    world.break_link(1);
    world.settle(&[2], &[1]);
    assert_eq!(world.sidecars[1].lock, None);
    assert!((0..ACTORS).all(|actor| world.sidecars[0].runs(actor)));
    world.heal();
}

/// Its disk may have time for only one record in a round.
#[test]
fn after_a_late_commit_the_next_table_waits_for_no_other_record() {
    let mut world = second_table_is_being_replicated();
    while world.machine.phase() == Phase::Commit {
        world.pass_time();
    }
    for _ in 0..2 {
        for sidecar in [0, 1].repeat(5) {
            world.deliver(sidecar + 1);
            world.act(sidecar);
        }
        world.commit();
    }
    assert_eq!(world.machine.table().hosts.len(), 2);
    world.heal();
}

#[test]
fn an_isolated_replica_ends_its_streams_before_their_actors_move() {
    let mut world = second_table_is_being_replicated();
    world.settle(&[1, 2], &[0, 1]);
    world.break_link(1);
    world.continue_for(60, &[2], &[1]);
    assert!(world.sidecars[0].stream.is_none());
    assert!((0..ACTORS).all(|actor| world.sidecars[1].runs(actor)));
    world.heal();
}

#[test]
fn a_new_leader_waits_for_the_hosts_of_an_unsettled_table() {
    let mut world = handing_out_the_second_table();
    world.deliver(2);
    world.act(1);
    world.kill(0, true);
    (0..2).for_each(|_| world.pass_time());
    world.elect(2);
    world.settle(&[2], &[1]);
    // The new leader has not heard of the other replica yet: its sidecar acts by version 1 or 2.
    assert_eq!(world.sidecars[1].lock, Some(2));
    assert!((0..ACTORS).all(|actor| world.sidecars[0].runs(actor)));
    world.relink(1);
    world.settle(&[1, 2], &[0, 1]);
    assert!((0..ACTORS).any(|actor| world.sidecars[1].runs(actor)));
    world.heal();
}

/// Sidecar 0 moves from replica 1, which is unreachable, to replica 2, which is then lost.
#[test]
fn the_late_end_of_an_older_stream_does_not_end_the_hold_for_a_newer_one() {
    let mut world = World::new();
    world.connect(0, 1);
    world.connect(1, 0);
    world.continue_for(8, &[0, 1, 2], &[0, 1]);
    world.break_link(1);
    world.stop(0);
    world.connect(0, 2);
    world.continue_for(8, &[0, 2], &[0, 1]);
    assert!((0..ACTORS).any(|actor| world.sidecars[0].runs(actor)));
    world.kill(2, true);
    world.relink(1);
    world.continue_for(6, &[0, 1], &[1]);
    assert!((0..ACTORS).any(|actor| world.sidecars[0].runs(actor)), "its turns are not over yet");
    world.heal();
}

/// While the leader does not reach replica 1, sidecar 0 moves from there to replica 2. Then replica 1 leads.
#[test]
fn a_new_leader_does_not_take_the_end_of_an_old_stream_for_the_end_of_the_host() {
    let mut world = World::new();
    world.connect(0, 1);
    world.connect(1, 1);
    world.continue_for(8, &[1], &[0, 1]);
    world.break_link(1);
    world.stop(0);
    world.connect(0, 2);
    world.settle(&[2], &[0]);
    assert!((0..ACTORS).any(|actor| world.sidecars[0].runs(actor)));
    world.kill(0, true);
    (0..2).for_each(|_| world.pass_time());
    world.elect(1);
    // Checks that no actor has two owners.
    world.settle(&[1], &[1]);
    world.relink(2);
    assert_eq!(world.machine.counts().held, 0);
    world.settle(&[1, 2], &[0, 1]);
    assert!((0..ACTORS).any(|actor| world.sidecars[0].runs(actor)));
    world.heal();
}

/// The host's pod ends while there is no leader, and the next leader is lost before it can act on that.
#[test]
fn a_host_that_left_before_the_leader_changed_twice_is_not_held_for_long() {
    let mut world = World::new();
    world.connect(0, 1);
    world.connect(1, 2);
    world.continue_for(8, &[1, 2], &[0, 1]);
    world.happen(&Op::StepDown);
    world.stop(0);
    (0..2).for_each(|_| world.pass_time());
    world.elect(2);
    world.relink(1);
    world.happen(&Op::StepDown);
    (0..2).for_each(|_| world.pass_time());
    world.elect(0);
    world.relink(1);
    world.relink(2);
    world.continue_for(8, &[1, 2], &[1]);
    assert!((0..ACTORS).all(|actor| world.sidecars[1].runs(actor)));
    world.heal();
}

/// Shows that the model reaches the situations that it is meant for.
#[test]
fn the_model_kills_leaders_during_rounds() {
    let mut world = World::new();
    world.connect(0, 1);
    world.connect(1, 2);
    world.deliver(1);
    world.act(0);
    assert_eq!(world.machine.phase(), Phase::Commit);
    world.commit();
    world.deliver(1);
    assert!(world.sidecars[0].inbox.iter().any(|o| o.kind() == OrderKind::Update));
    world.kill(0, true);
    assert!(world.sidecars[0].stream.is_some(), "streams on other replicas survive the leader");
    (0..2).for_each(|_| world.pass_time());
    world.elect(1);
    world.relink(2);
    world.heal();
}
