//! Members whose volumes were restored from snapshots.

use std::sync::Arc;
use std::time::Duration;

use raft::{Options, Shrinking};
use testkit::disk::Disk;

use crate::durable::{Site, agree};
use crate::journal::{FIRST, Journal, SHORT, Volume};
use crate::support::{Net, Running, THREE, kill_all, leader, let_pass, options, stored, until, whole};

const REPLACED: &str = "replaced: the leader lacks the acknowledged entries";

impl Site {
    fn snapshot(&self, at: usize) -> (Disk, Arc<Volume>) {
        (self.disks[at].copy(), self.volumes[at].copy())
    }

    fn restore(&mut self, at: usize, (disk, volume): &(Disk, Arc<Volume>)) {
        (self.disks[at], self.volumes[at]) = (disk.copy(), volume.copy());
    }
}

/// Writes each record in an append of its own. A member stores with each that the one before is committed.
async fn write(members: &[Running<Journal>], text: &str, count: usize) {
    for _ in 0..count {
        leader(members).await.write(text).await;
        agree(members).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_whose_disk_was_restored_from_an_older_copy_stops() {
    for is_idle in [true, false] {
        let (mut site, mut members) = Site::started(SHORT).await;
        let copy = (site.disks[2].copy(), site.volumes[2].copy());
        members[0].write("1").await;
        agree(&members).await;
        members.remove(2).kill().await;
        (site.disks[2], site.volumes[2]) = copy;
        if !is_idle {
            members[0].write("2").await;
        }
        let reason = site.final_fault(2).await;
        assert!(reason.contains("restored from an older copy"), "{reason}");
        members[0].write("3").await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_keeps_the_committed_entries_that_its_new_leader_lacks() {
    let (mut site, members) = Site::started(SHORT).await;
    let copy = (site.disks[1].copy(), site.volumes[1].copy());
    site.net.cut_off("c");
    for record in ["1", "2", "3"] {
        members[0].write(record).await;
    }
    for member in members {
        member.kill().await;
    }
    (site.disks[1], site.volumes[1]) = copy;
    site.net.mend();
    let members = [site.start(1).await, site.start(2).await];
    leader(&members).await.write("other").await;
    let reason = site.final_fault(0).await;
    assert!(reason.starts_with("replaced: the leader lacks the acknowledged entries"), "{reason}");
    assert_eq!(site.on_disk(0), [FIRST, "1", "2", "3"]);
}

/// Members `a` and `b` are restored twice from the same snapshots. That of `a` is the later one, so `a` wins the first
/// election both times.
#[tokio::test(start_paused = true)]
async fn a_member_with_other_entries_stops_although_the_same_member_has_led_in_both_histories() {
    // With few records the leader sends entries, and with many a snapshot.
    for (lost, kept) in [(3, 3), (3, 6), (6, 3), (3, 40)].repeat(2) {
        let (mut site, members) = Site::started(SHORT).await;
        let earlier = site.snapshot(1);
        write(&members, "before", 1).await;
        let later = site.snapshot(0);
        site.net.cut_off("c");
        write(&members[..2], "before", 1).await;
        kill_all(members).await;
        site.net.mend();
        for (record, count, size) in [("lost", lost, 3), ("kept", kept, 2)] {
            site.restore(0, &later);
            site.restore(1, &earlier);
            let mut members = vec![site.start(0).await, site.start(1).await];
            leader(&members).await;
            if size == 3 {
                members.push(site.start(2).await);
                whole(&members, 3).await;
            }
            write(&members, record, count).await;
            if size == 2 {
                until("the log is purged", || kept < 40 || members.iter().all(|it| it.node.status().log < 20)).await;
                let reason = site.final_fault(2).await;
                assert!(reason.starts_with(REPLACED), "{reason}");
                assert_eq!(site.on_disk(2).last().expect("a record"), "lost");
                write(&members, "later", 1).await;
                assert_eq!(members[0].journal().iter().filter(|it| *it == "kept").count(), kept);
            }
            kill_all(members).await;
        }
    }
}

/// The terms of the two histories are random, so either may have the higher one.
#[tokio::test(start_paused = true)]
async fn a_member_with_the_old_history_is_never_elected_and_as_an_old_leader_stops_nobody() {
    for has_kept_running in [false, true].repeat(3) {
        let (mut site, members) = Site::started(SHORT).await;
        let snapshots = [0, 1, 2].map(|at| site.snapshot(at));
        kill_all(members).await;
        let mut members = vec![site.start(0).await, site.start(1).await, site.start(2).await];
        write(&members, "lost", 3).await;
        let old = members.iter().position(Running::leads).expect("a leader");
        let others = [(old + 1) % 3, (old + 2) % 3];
        let mut left = members.remove(old);
        site.net.cut_off(&left.node.member().name);
        kill_all(members).await;
        for at in others {
            site.restore(at, &snapshots[at]);
        }
        let mut members = vec![site.start(others[0]).await, site.start(others[1]).await];
        write(&members, "kept", 3).await;
        // Without its leader, the new history has only one member.
        members.remove(members.iter().position(Running::leads).expect("a leader")).kill().await;
        if !has_kept_running {
            left.kill().await;
            left = site.start(old).await;
        }
        site.net.mend();
        let_pass(Duration::from_secs(8)).await;
        assert!(!left.leads() && !members[0].leads());
        assert_eq!(members[0].node.health(), raft::StoreHealth::Sound);

        let runs = members[0].node.member().name.clone();
        let absent = others.into_iter().find(|at| THREE[*at] != runs).expect("one of the two");
        members.push(site.start(absent).await);
        assert!(left.ended().await.starts_with(REPLACED));
        write(&members, "later", 1).await;
        assert_eq!(members[0].journal(), [FIRST, "kept", "kept", "kept", "later"]);
    }
}

#[tokio::test(start_paused = true)]
async fn members_that_start_together_go_on_from_the_latest_snapshot() {
    for latest in [0, 1, 2].repeat(2) {
        let (mut site, members) = Site::started(SHORT).await;
        let mut snapshots = Vec::new();
        for at in [(latest + 1) % 3, (latest + 2) % 3, latest] {
            write(&members, "1", 3).await;
            snapshots.push((at, site.snapshot(at)));
        }
        kill_all(members).await;
        for (at, snapshot) in &snapshots {
            site.restore(*at, snapshot);
        }
        let members = [site.start(0).await, site.start(1).await, site.start(2).await];
        write(&members, "later", 1).await;
        assert_eq!(members[0].journal().len(), 11);
    }
}

/// Grows a cluster from one member to three, stops it, and gives the first member the volume that it had alone.
async fn restored_after_growth() -> Site {
    let mut site = Site { net: Net::default(), disks: Default::default(), volumes: Default::default(), limits: SHORT };
    let store = stored(&site.disks[0]);
    let alone = Running::start_durable(&site.net, options("a", &["a"]), store, &site.volumes[0], SHORT).await;
    let members = vec![alone.expect("it starts")];
    write(&members, FIRST, 1).await;
    let snapshot = site.snapshot(0);
    kill_all(members).await;

    let members = vec![site.start(0).await, site.start(1).await, site.start(2).await];
    whole(&members, 3).await;
    write(&members, "later", 3).await;
    kill_all(members).await;
    site.restore(0, &snapshot);
    site
}

/// Starts the first member as the scheduler does, which removes no voter only because it stops.
async fn start_first(site: &Site) -> Running<Journal> {
    let options = Options { shrinking: Shrinking::WhenUnlisted, ..options("a", &THREE) };
    Running::start_durable(&site.net, options, stored(&site.disks[0]), &site.volumes[0], SHORT)
        .await
        .expect("it starts")
}

#[tokio::test(start_paused = true)]
async fn the_former_only_voter_does_not_elect_itself_if_another_answers_soon_with_more() {
    for delay in [0, 4] {
        let site = restored_after_growth().await;
        let first = start_first(&site).await;
        let_pass(Duration::from_secs(delay)).await;
        let members = [first, site.start(1).await];
        write(&members, "last", 1).await;
        assert_eq!(members[0].journal(), [FIRST, "later", "later", "later", "last"]);
    }
}

#[tokio::test(start_paused = true)]
async fn absent_members_do_not_block_the_former_only_voter_and_may_give_their_stores_up_afterwards() {
    let site = restored_after_growth().await;
    let first = [start_first(&site).await];
    write(&first, "new", 1).await;
    let mut late = site.start(1).await;
    assert!(late.ended().await.starts_with(REPLACED));
    late.node.retire().await.expect("the leader removes it, although the third member is absent");
}

#[tokio::test(start_paused = true)]
async fn a_member_with_the_volume_of_a_cluster_that_was_wiped_may_give_its_store_up() {
    let (former, members) = Site::started(SHORT).await;
    kill_all(members).await;
    let (mut site, mut members) = Site::started(SHORT).await;
    members.remove(2).kill().await;
    site.restore(2, &former.snapshot(2));
    write(&members, "new", 1).await;
    site.start(2).await.node.retire().await.expect("the leader removes it");
}

#[tokio::test(start_paused = true)]
async fn a_checkpoint_of_another_history_does_not_start_with_this_log() {
    let (mut site, members) = Site::started(raft::LogLimits { keep: u64::MAX, ..SHORT }).await;
    kill_all(members).await;
    let (snapshots, mut volumes) = ([0, 1].map(|at| site.snapshot(at)), Vec::new());
    for count in [1, 3] {
        site.restore(0, &snapshots[0]);
        site.restore(1, &snapshots[1]);
        let members = vec![site.start(0).await, site.start(1).await];
        write(&members, "1", count).await;
        members[0].node.checkpoint().await.expect("it is written");
        kill_all(members).await;
        volumes.push(site.volumes[0].clone());
    }
    let (options, store) = (options("a", &THREE), stored(&site.disks[0]));
    let started = Running::<Journal>::start_durable(&site.net, options, store, &volumes[0], SHORT).await;
    let error = runtime::error_chain(&started.err().expect("it is refused"));
    assert!(error.ends_with("they are from different copies of the store"), "{error}");
}
