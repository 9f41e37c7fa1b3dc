//! Founding a cluster, and what members without a log, with an old one or with a copied one do.

use std::time::Duration;

use openraft::storage::RaftLogStorage as _;
use raft::ClusterId;
use raft::Vote;
use testkit::disk::Disk;
use testkit::log::LogLines;

use crate::support::{
    Net, Running, THREE, blank, cluster, cluster_on, leader, let_pass, options, stored, take_leader, until, whole,
};

#[tokio::test(start_paused = true)]
async fn members_that_start_in_any_order_found_one_cluster() {
    for order in [["a", "b", "c"], ["c", "b", "a"], ["b", "c", "a"]] {
        let net = Net::default();
        let mut members = Vec::new();
        for name in order {
            members.push(Running::start(&net, options(name, &THREE), &blank()).await);
            let_pass(Duration::from_secs(1)).await;
        }
        whole(&members, 3).await;
        let clusters: std::collections::BTreeSet<_> = members.iter().map(|m| m.node.status().cluster).collect();
        assert_eq!(clusters.len(), 1);
    }
}

/// A member without a log cannot know whether the silent ones have one.
#[tokio::test(start_paused = true)]
async fn no_member_bootstraps_a_cluster_while_a_listed_one_is_silent() {
    let net = Net::default();
    let members = [
        Running::start(&net, options("a", &THREE), &blank()).await,
        Running::start(&net, options("b", &THREE), &blank()).await,
    ];
    let_pass(Duration::from_secs(30)).await;
    assert!(members.iter().all(|member| member.node.status().cluster.is_none()));
}

#[tokio::test(start_paused = true)]
async fn members_that_all_lost_their_logs_found_a_new_cluster() {
    let net = Net::default();
    let members = cluster(&net, &THREE).await;
    let before = members[0].node.status().cluster;
    for member in members {
        member.kill().await;
    }
    let members = cluster(&net, &THREE).await;
    assert_ne!(members[0].node.status().cluster, before);
}

/// The majority cannot return, and without a disk no member can continue from its log.
#[tokio::test(start_paused = true)]
async fn a_member_without_a_disk_stops_itself_when_most_others_lost_their_logs() {
    let net = Net::default();
    let mut members = cluster(&net, &THREE).await;
    let mut remains = members.pop().expect("c");
    for member in members.drain(..) {
        member.kill().await;
    }
    for name in ["a", "b"] {
        members.push(Running::start(&net, options(name, &THREE), &blank()).await);
    }
    let reason = remains.ended().await;
    assert!(reason.contains("lost their logs"), "{reason}");
    assert!(!members.iter().any(Running::leads), "the others wait for it");
    remains.kill().await;
    members.push(Running::start(&net, options("c", &THREE), &blank()).await);
    whole(&members, 3).await;
}

/// It was the only member of a cluster that grew, and it restarts with its first list.
#[tokio::test(start_paused = true)]
async fn a_member_that_lost_its_log_and_lists_only_itself_gives_up_its_second_cluster() {
    let net = Net::default();
    let delayed = || raft::Options { bootstrap_delay: Duration::from_secs(1), ..options("a", &["a"]) };
    let mut members = vec![Running::start(&net, delayed(), &blank()).await];
    for name in ["b", "c"] {
        members.push(Running::start(&net, options(name, &THREE), &blank()).await);
        whole(&members, members.len()).await;
    }
    leader(&members).await.write("kept").await;
    let first = members.remove(0);
    assert!(first.leads());
    first.kill().await;
    // The others have no leader yet, so no member contacts this one, and it bootstraps a cluster...
    let mut again = Running::start(&net, delayed(), &blank()).await;
    until("a second cluster", || again.node.status().cluster.is_some()).await;
    leader(&members).await;
    // ...which it gives up when the leader of the first one contacts it.
    until("it does not lead", || !again.leads()).await;
    let reason = again.ended().await;
    assert!(reason.contains("founded cluster"), "{reason}");
    again.kill().await;
    // The supervisor restarts the member. This time the leader contacts it before it bootstraps a cluster.
    members.push(Running::start(&net, delayed(), &blank()).await);
    whole(&members, 3).await;
    until("all have what was written", || members.iter().all(|member| member.records() == ["kept"])).await;
}

/// The old leader has lost its majority, so it contacts the new member but cannot add it.
#[tokio::test(start_paused = true)]
async fn a_new_member_does_not_wait_forever_for_a_leader_that_its_list_lacks() {
    let net = Net::default();
    let mut members = cluster(&net, &THREE).await;
    let old_leader = take_leader(&mut members);
    let name = members[0].node.member().name.clone();
    for member in members {
        member.kill().await;
    }
    until("the old leader has no majority", || !old_leader.leads()).await;
    let delayed = raft::Options { bootstrap_delay: Duration::from_secs(1), ..options(&name, &[name.as_str()]) };
    let new = Running::start(&net, delayed, &blank()).await;
    let_pass(Duration::from_secs(5)).await;
    assert!(!new.leads(), "the old leader contacts it");
    old_leader.kill().await;
    until("it bootstraps a cluster", || new.leads()).await;
}

/// As behind a firewall that lets only the leader open connections.
#[tokio::test(start_paused = true)]
async fn a_new_member_bootstraps_no_cluster_while_a_leader_that_it_does_not_reach_contacts_it() {
    let net = Net::default();
    let mut members = cluster(&net, &THREE).await;
    let leading = take_leader(&mut members);
    let lost = members.remove(0);
    let name = lost.node.member().name.clone();
    lost.kill().await;
    net.cut_off_from_others(&leading.node.member().name);
    let delayed = raft::Options { bootstrap_delay: Duration::from_secs(1), ..options(&name, &[name.as_str()]) };
    let new = Running::start(&net, delayed, &blank()).await;
    let_pass(Duration::from_secs(40)).await;
    assert!(leading.leads());
    assert_eq!(new.node.status().cluster, None);
}

/// High availability is switched off, so that one replica without a log remains, and then on again.
#[tokio::test(start_paused = true)]
async fn members_that_return_with_logs_wait_while_one_without_a_log_leads() {
    let net = Net::default();
    let disks = [Disk::default(), Disk::default(), Disk::default()];
    let mut members = cluster_on(&net, &THREE, &disks).await;
    leader(&members).await.write("kept").await;
    while let Some(member) = members.pop() {
        member.stop().await;
    }
    let alone = Running::start(&net, options("a", &["a"]), &blank()).await;
    until("it leads", || alone.leads()).await;
    for (name, disk) in THREE.iter().zip(&disks).skip(1) {
        members.push(Running::start(&net, options(name, &THREE), &stored(disk)).await);
    }
    let_pass(Duration::from_secs(10)).await;
    assert!(alone.leads() && !members.iter().any(Running::leads));
    alone.stop().await;
    members.push(Running::start(&net, options("a", &THREE), &stored(&disks[0])).await);
    whole(&members, 3).await;
    assert!(members.iter().all(|member| member.records() == ["kept"]));
}

#[tokio::test(start_paused = true)]
async fn a_cluster_without_a_majority_continues_only_by_force() {
    let net = Net::default();
    let disks = [Disk::default(), Disk::default(), Disk::default()];
    let members = cluster_on(&net, &THREE, &disks).await;
    leader(&members).await.write("kept").await;
    until("all have it", || members.iter().all(|member| member.records() == ["kept"])).await;
    for member in members {
        member.kill().await;
    }
    // The disks of b and c are lost.
    let (mut members, log) = (Vec::new(), LogLines::of("raft"));
    for (name, store) in [("a", stored(&disks[0])), ("b", blank()), ("c", blank())] {
        members.push(Running::start(&net, options(name, &THREE), &store).await);
    }
    let_pass(Duration::from_secs(3)).await;
    assert!(!members.iter().any(Running::leads));
    assert_eq!(log.all().iter().filter(|line| line.contains("most members lost their logs")).count(), 1);
    members.remove(0).kill().await;
    let forced = || raft::Options { force_new_cluster: true, ..options("a", &THREE) };
    members.push(Running::start(&net, forced(), &stored(&disks[0])).await);
    whole(&members, 3).await;
    assert!(members.iter().all(|member| member.records() == ["kept"]));
    // The flag may remain, because it has an effect only once.
    let cluster = members[0].node.status().cluster;
    members.pop().expect("a").kill().await;
    members.push(Running::start(&net, forced(), &stored(&disks[0])).await);
    whole(&members, 3).await;
    assert!(members.iter().all(|member| member.node.status().cluster == cluster));
}

/// As after a rollback to the settings of a recovery, with or without a volume.
#[tokio::test(start_paused = true)]
async fn force_does_not_split_a_cluster_that_has_a_majority() {
    for keeps_log in [true, false] {
        let (net, disks) = (Net::default(), THREE.map(|_| Disk::default()));
        let mut members = cluster_on(&net, &THREE, &disks).await;
        let cluster = members[0].node.status().cluster;
        members.remove(0).kill().await;
        // Names lead nowhere for as long as DNS caches them.
        net.cut_off("a");
        let store = if keeps_log { stored(&disks[0]) } else { blank() };
        let forced = raft::Options { force_new_cluster: true, ..options("a", &THREE) };
        let mend = async {
            let_pass(Duration::from_secs(30)).await;
            net.mend();
        };
        members.push(tokio::join!(Running::start(&net, forced, &store), mend).0);
        whole(&members, 3).await;
        assert!(members.iter().all(|member| member.node.status().cluster == cluster));
    }
}

/// It was set because a member was missing at the first start, and nobody removed it.
#[tokio::test(start_paused = true)]
async fn force_that_founded_a_cluster_has_no_effect_at_the_next_start() {
    let (net, disk) = (Net::default(), Disk::default());
    let forced = || raft::Options { force_new_cluster: true, ..options("a", &THREE) };
    let mut members = vec![Running::start(&net, forced(), &stored(&disk)).await];
    for name in ["b", "c"] {
        members.push(Running::start(&net, options(name, &THREE), &blank()).await);
    }
    whole(&members, 3).await;
    let cluster = members[0].node.status().cluster;
    members.remove(0).kill().await;
    net.cut_off("a");
    assert_eq!(Running::start(&net, forced(), &stored(&disk)).await.node.status().cluster, cluster);
}

/// It heard of a leader once, but got no entry before the others were lost.
#[tokio::test(start_paused = true)]
async fn a_member_that_has_only_a_vote_bootstraps_a_cluster_by_force() {
    let mut store = blank();
    store.identify().expect("readable");
    store.join(ClusterId::mint()).await.expect("written");
    store.save_vote(&Vote::new(raft::Term(7), 3)).await.expect("written");
    let forced = raft::Options { force_new_cluster: true, ..options("a", &THREE) };
    let forced = Running::start(&Net::default(), forced, &store).await;
    // The others are silent for longer than DNS caches their names.
    let_pass(Duration::from_secs(35)).await;
    until("it leads", || forced.leads()).await;
    forced.write("goes on").await;
}

/// A leader without a majority still contacts the members that it knows.
#[tokio::test(start_paused = true)]
async fn the_old_cluster_does_not_stop_a_member_that_continues_by_force() {
    let net = Net::default();
    let names = ["a", "b", "c", "d"];
    let disks: Vec<_> = names.iter().map(|_| Disk::default()).collect();
    let mut members = cluster_on(&net, &names, &disks).await;
    let _left = take_leader(&mut members);
    let name = members[0].node.member().name.clone();
    for member in members {
        member.kill().await;
    }
    let disk = &disks[names.iter().position(|known| *known == name).expect("a member")];
    let forced = raft::Options { force_new_cluster: true, ..options(&name, &names) };
    let forced = Running::start(&net, forced, &stored(disk)).await;
    until("it leads", || forced.leads()).await;
    let_pass(Duration::from_secs(10)).await;
    assert!(forced.leads());
}

/// As if the folder of the only member had been copied to a new one.
#[tokio::test(start_paused = true)]
async fn a_member_with_a_copy_of_another_ones_log_stops_itself() {
    let (net, disk) = (Net::default(), Disk::default());
    let original = Running::start(&net, options("a", &["a"]), &stored(&disk)).await;
    until("it leads", || original.leads()).await;
    original.kill().await;
    let mut copy = Running::start(&net, options("b", &["a", "b"]), &stored(&disk.copy())).await;
    let reason = copy.ended().await;
    assert!(reason.contains("copied from member a"), "{reason}");
    assert!(!copy.leads());
}
