//! Records and snapshots reach all members.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use raft::{MAX_RECORD, NotReplicated, Work};
use testkit::disk::Disk;

use crate::support::{self, Net, Running, THREE, blank, cluster, leader, let_pass, options, stored, until, whole};

#[tokio::test(start_paused = true)]
async fn every_member_signals_that_a_record_was_applied() {
    let members = cluster(&Net::default(), &THREE).await;
    leader(&members).await.write("new").await;
    for member in &members {
        let has_it = || member.machine.with(|records| records.0 == ["new"]);
        let waits = async {
            while !has_it() {
                member.machine.applied().await;
            }
        };
        tokio::time::timeout(support::DEADLINE, waits).await.expect("a signal");
    }
}

#[tokio::test(start_paused = true)]
async fn the_largest_record_reaches_all_members_and_a_larger_one_is_refused() {
    let members = cluster(&Net::default(), &THREE).await;
    let leads = leader(&members).await;
    let refusal = leads.node.propose(vec![b'x'; MAX_RECORD + 1].into()).await.expect_err("it is too large");
    assert!(matches!(refusal, NotReplicated::TooLarge { bytes } if bytes == MAX_RECORD + 1), "{refusal}");
    leads.write(&"x".repeat(MAX_RECORD)).await;
    let sizes = |member: &Running| member.machine.with(|records| records.0.iter().map(String::len).collect::<Vec<_>>());
    until("all have it", || members.iter().all(|member| sizes(member) == [MAX_RECORD])).await;
}

#[tokio::test(start_paused = true)]
async fn a_large_record_is_replicated_although_it_travels_for_longer_than_a_heartbeat_interval() {
    let net = Net::default();
    let members = cluster(&net, &THREE).await;
    net.delay_large_messages();
    let text = "x".repeat(2 << 20);
    let written = tokio::time::timeout(support::DEADLINE, leader(&members).await.write(&text)).await;
    written.expect("a majority has it");
    until("all have it", || members.iter().all(|member| member.records() == [text.as_str()])).await;
}

/// A member that makes snapshots after a few entries.
fn brief(name: &str, members: &[&str]) -> raft::Options {
    raft::Options { snapshot_after: Some(20), ..options(name, members) }
}

/// Writes 100 entries of this size, waits for their snapshots, and returns them.
async fn write_many(leader: &Running, size: usize) -> Vec<String> {
    let written: Vec<_> = (0..100).map(|n| format!("{n} {}", "x".repeat(size))).collect();
    for text in &written {
        leader.write(text).await;
    }
    // Snapshots are made in the background.
    let_pass(Duration::from_secs(1)).await;
    written
}

#[tokio::test(start_paused = true)]
async fn a_new_member_gets_a_snapshot_of_entries_that_the_log_lacks() {
    let net = Net::default();
    let snapshots = [0, 1].map(|_| Arc::<AtomicUsize>::default());
    let [one, other] = snapshots.each_ref().map(|count| {
        let count = count.clone();
        blank().when_done(move |work, _| {
            count.fetch_add(usize::from(work == Work::Snapshot), Ordering::Relaxed);
        })
    });
    let mut members = vec![Running::start(&net, brief("a", &["a"]), &one).await];
    until("it leads", || members[0].leads()).await;
    // The snapshot takes several parts, and each entry is larger than an append with several entries may be.
    let written = write_many(&members[0], 40_000).await;
    members.push(Running::start(&net, brief("b", &["a", "b"]), &other).await);
    whole(&members, 2).await;
    until("it has everything", || members[1].records() == written).await;
    assert!(snapshots.iter().all(|count| count.load(Ordering::Relaxed) > 0), "{snapshots:?}");
    leader(&members).await.write("more").await;
    until("it has the next", || members[1].records().len() == 101).await;
}

/// The new member repeats its request for a vote every 2 s. The snapshot takes twice as long.
#[tokio::test(start_paused = true)]
async fn a_new_member_that_asks_again_does_not_interrupt_its_snapshot() {
    let net = Net::default();
    let mut members = vec![Running::start(&net, brief("a", &["a"]), &blank()).await];
    until("it leads", || members[0].leads()).await;
    let written = write_many(&members[0], 120_000).await;
    net.delay_large_messages();
    members.push(Running::start(&net, brief("b", &["a", "b"]), &blank()).await);
    whole(&members, 2).await;
    until("it has everything", || members[1].records() == written).await;
}

/// Voters that do not hear of their leader for 3 s stand for election. The snapshot takes longer.
#[tokio::test(start_paused = true)]
#[ignore = "a heavy load: run `make test-compat`"]
async fn a_voter_that_gets_a_large_snapshot_does_not_replace_its_leader() {
    let (net, disk) = (Net::default(), Disk::default());
    let mut members = Vec::new();
    for (name, store) in THREE.iter().zip([blank(), blank(), stored(&disk)]) {
        members.push(Running::start(&net, brief(name, &THREE), &store).await);
    }
    whole(&members, 3).await;
    members.pop().expect("c").kill().await;
    let leads = leader(&members).await;
    let term = leads.node.status().term;
    let written = write_many(leads, 120_000).await;
    net.delay_large_messages();
    let returned = Running::start(&net, brief("c", &THREE), &stored(&disk)).await;
    until("it has everything", || returned.records() == written).await;
    assert!(leads.leads());
    assert_eq!(leads.node.status().term, term);
}

/// For each attempt the leader reads the whole snapshot, and applies no entry meanwhile.
#[tokio::test(start_paused = true)]
async fn a_lost_member_is_not_sent_one_snapshot_after_another() {
    let (net, disk) = (Net::default(), Disk::default());
    let mut members = Vec::new();
    for (name, store) in [("a", blank()), ("b", blank()), ("c", stored(&disk))] {
        members.push(Running::start(&net, brief(name, &THREE), &store).await);
    }
    whole(&members, 3).await;
    members.pop().expect("c").kill().await;
    let written = write_many(leader(&members).await, 1).await;
    let_pass(Duration::from_mins(1)).await;
    assert_eq!(net.snapshots(), 1);
    let returns = Running::start(&net, brief("c", &THREE), &stored(&disk)).await;
    until("it has all records", || returns.records() == written).await;
}
