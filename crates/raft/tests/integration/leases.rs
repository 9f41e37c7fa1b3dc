//! A leader whose disk or network fails stops leading before another one is elected.

use std::time::Duration;

use raft::LEADER_LEASE;
use testkit::disk::{Disk, Harm};

use crate::support::{self, Net, Running, cluster_on, leader, let_pass, options, stored, take_leader, until};

/// Starts three members, each on a disk that can fail.
async fn three(net: &Net) -> (Vec<Running>, Vec<Disk>) {
    let disks = vec![Disk::default(), Disk::default(), Disk::default()];
    (cluster_on(net, &["a", "b", "c"], &disks).await, disks)
}

fn leading(members: &[Running]) -> usize {
    members.iter().position(Running::leads).expect("somebody leads")
}

#[tokio::test(start_paused = true)]
async fn a_leader_whose_append_never_returns_stops_leading_before_another_one_leads() {
    let net = Net::default();
    let (mut members, disks) = three(&net).await;
    let stuck = leading(&members);
    disks[stuck].harm(Some(Harm::Hangs));
    let stuck = members.remove(stuck);
    let _proposal = stuck.begin_to_write("held up");
    until("another leader", || {
        let others = members.iter().any(Running::leads);
        assert!(!(others && stuck.leads()), "two members lead");
        assert!(!(others && stuck.node.leads_until().is_some()), "two members can prove that they lead");
        others
    })
    .await;
    assert!(!stuck.node.status().quorum, "{:?}", stuck.node.status());
    leader(&members).await.write("goes on").await;
}

/// Otherwise the service would decide without records that are committed a moment later.
#[tokio::test(start_paused = true)]
async fn a_leader_that_continues_after_a_failure_first_applies_what_it_wrote_before() {
    let net = Net::default();
    let (members, disks) = three(&net).await;
    let (leads, disk) = (&members[leading(&members)], &disks[leading(&members)]);
    let term = leads.node.status().term;
    net.delay_large_messages();
    disk.harm(Some(Harm::Hangs));
    let _hanging = leads.begin_to_write("held up");
    let_pass(Duration::from_millis(5100)).await;
    // Each needs a message of its own.
    let _proposals = ["first", "second"].map(|text| leads.begin_to_write(text.repeat(300_000)));
    until("it does not lead", || !leads.leads()).await;
    disk.harm(None);
    until("it leads again", || leads.leads()).await;
    assert_eq!((leads.node.status().term, leads.records().len()), (term, 3));
}

#[tokio::test(start_paused = true)]
async fn a_node_whose_disk_hangs_for_half_a_minute_stops_itself() {
    let net = Net::default();
    let disk = Disk::default();
    let mut alone = Running::start(&net, options("a", &["a"]), &stored(&disk)).await;
    until("it leads", || alone.leads()).await;
    disk.harm(Some(Harm::Hangs));
    let _proposal = alone.begin_to_write("held up");
    until("it does not lead", || !alone.leads()).await;
    assert!(alone.ended().await.contains("log store hangs"));
}

/// Otherwise the process would wait for SIGKILL after SIGTERM.
#[tokio::test(start_paused = true)]
async fn a_node_can_be_stopped_while_its_disk_hangs() {
    let disk = Disk::default();
    let alone = Running::start(&Net::default(), options("a", &["a"]), &stored(&disk)).await;
    until("it leads", || alone.leads()).await;
    disk.harm(Some(Harm::Hangs));
    let _proposal = alone.begin_to_write("held up");
    until("it does not lead", || !alone.leads()).await;
    let stopped = tokio::time::timeout(Duration::from_secs(5), alone.kill()).await;
    stopped.expect("it stops in time");
}

#[tokio::test(start_paused = true)]
async fn a_node_whose_disk_is_full_stops_itself_and_the_others_continue() {
    let net = Net::default();
    let (mut members, disks) = three(&net).await;
    let full = leading(&members);
    disks[full].harm(Some(Harm::Full));
    let mut full = members.remove(full);
    assert!(full.node.propose("no space".into()).await.is_err());
    let reason = full.ended().await;
    assert!(reason.contains("torage"), "{reason}");
    leader(&members).await.write("goes on").await;
}

#[tokio::test(start_paused = true)]
async fn an_isolated_leader_has_no_proof_after_its_lease() {
    let net = Net::default();
    let mut members = support::cluster(&net, &["a", "b", "c"]).await;
    let cut_off = take_leader(&mut members);
    let until = cut_off.node.leads_until().expect("it leads");
    assert!(until <= tokio::time::Instant::now() + LEADER_LEASE);
    net.cut_off(&cut_off.node.member().name);
    let_pass(LEADER_LEASE + Duration::from_millis(1)).await;
    assert_eq!(cut_off.node.leads_until(), None);
    let new = leader(&members).await;
    assert!(!cut_off.leads());
    new.write("goes on").await;
}

/// As behind a firewall that accepts no connections from other nodes.
#[tokio::test(start_paused = true)]
async fn a_member_that_nobody_reaches_does_not_replace_the_leader() {
    let net = Net::default();
    let members = support::cluster(&net, &["a", "b", "c"]).await;
    let leads = leader(&members).await;
    let term = leads.node.status().term;
    let unreached = members.iter().find(|member| !member.leads()).expect("a follower");
    net.cut_off_from_others(&unreached.node.member().name);
    let_pass(Duration::from_secs(20)).await;
    assert!(leads.leads());
    assert_eq!(leads.node.status().term, term);
}
