//! Members that start, stop, fail, move and take over leadership.

use std::time::Duration;

use raft::{CampaignTask, NotReplicated, VOTER_LEASE};
use runtime::CancellationToken;
use testkit::disk::{Disk, Harm};
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::support::{
    self, Net, Running, THREE, blank, cluster, cluster_on, leader, let_pass, options, stored, take_leader, until, whole,
};

#[tokio::test(start_paused = true)]
async fn members_without_disks_that_restart_one_by_one_keep_the_log() {
    let net = Net::default();
    let mut members = cluster(&net, &THREE).await;
    leader(&members).await.write("kept").await;
    for _ in 0..3 {
        let restarted = members.remove(0);
        let name = restarted.node.member().name.clone();
        restarted.stop().await;
        members.push(Running::start(&net, options(&name, &THREE), &blank()).await);
        whole(&members, 3).await;
    }
    assert!(members.iter().all(|member| member.records() == ["kept"]));
}

/// The new leader has not heard of the slow member yet when the last one leaves.
#[tokio::test(start_paused = true)]
async fn a_slow_member_keeps_its_vote_when_another_one_leaves_right_after_an_election() {
    let net = Net::default();
    let mut members = cluster(&net, &THREE).await;
    let leaves = take_leader(&mut members);
    net.slow_down(&members[0].node.member().name);
    // The other member confirms the record first, so it takes leadership over.
    leaves.write("last").await;
    leaves.stop().await;
    let voters: Vec<_> = members.iter().map(|member| member.node.status().voters).collect();
    assert_eq!(voters, [3, 3]);
}

/// As in a rolling update. The leader was told a moment ago that the restarted member stops.
#[tokio::test(start_paused = true)]
async fn a_restarted_member_keeps_its_vote_when_the_next_one_stops() {
    let (net, disks) = (Net::default(), THREE.map(|_| Disk::default()));
    let mut members = cluster_on(&net, &THREE, &disks).await;
    let leading = take_leader(&mut members);
    let restarted = members.remove(0);
    let name = restarted.node.member().name.clone();
    restarted.stop().await;
    let disk = &disks[THREE.iter().position(|known| *known == name).expect("one of them")];
    members.extend([leading, Running::start(&net, options(&name, &THREE), &stored(disk)).await]);
    whole(&members, 3).await;
    members.remove(0).stop().await;
    let voters: Vec<_> = members.iter().map(|member| member.node.status().voters).collect();
    assert_eq!(voters, [3, 3]);
}

/// Each member stops before the previous one has joined again.
#[tokio::test(start_paused = true)]
async fn the_last_member_with_a_log_continues_alone() {
    let net = Net::default();
    let mut members = cluster(&net, &THREE).await;
    leader(&members).await.write("kept").await;
    members.remove(0).stop().await;
    members.remove(0).stop().await;
    whole(&members, 1).await;
    leader(&members).await.write("alone").await;
    for name in ["a", "b"] {
        members.push(Running::start(&net, options(name, &THREE), &blank()).await);
    }
    whole(&members, 3).await;
    assert!(members.iter().all(|member| member.records() == ["kept", "alone"]));
}

#[tokio::test(start_paused = true)]
async fn members_that_all_have_new_addresses_find_each_other() {
    let net = Net::default();
    let disks = [Disk::default(), Disk::default(), Disk::default()];
    for port in [1, 2] {
        let address = |name: &str| format!("{name}:{port}");
        let list: raft::Members = THREE.iter().map(|name| ((*name).to_owned(), address(name))).collect();
        let mut members = Vec::new();
        for (name, disk) in THREE.iter().zip(&disks) {
            let me = raft::Member { name: (*name).to_owned(), address: address(name) };
            let moved = raft::Options { me, members: list.clone(), ..options(name, &THREE) };
            members.push(Running::start(&net, moved, &stored(disk)).await);
        }
        whole(&members, 3).await;
        leader(&members).await.write("here").await;
        for member in members {
            member.kill().await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_that_the_others_do_not_list_may_return_with_another_address() {
    let (net, disk) = (Net::default(), Disk::default());
    let mut members = vec![Running::start(&net, options("a", &["a"]), &blank()).await];
    members.push(Running::start(&net, options("b", &["a", "b"]), &blank()).await);
    members.push(Running::start(&net, options("c", &["a", "c"]), &stored(&disk)).await);
    whole(&members, 3).await;
    members.pop().expect("c").kill().await;
    let me = raft::Member { name: "c".into(), address: "c:2".into() };
    let moved = raft::Options { me, ..options("c", &["a", "c"]) };
    members.push(Running::start(&net, moved, &stored(&disk)).await);
    leader(&members).await.write("here").await;
    until("it has the record", || members[2].records() == ["here"]).await;
}

#[tokio::test(start_paused = true)]
async fn a_cluster_grows_to_five_and_shrinks_to_one_as_members_start_and_stop() {
    let net = Net::default();
    let mut members = cluster(&net, &["a"]).await;
    let five = ["a", "b", "c", "d", "e"];
    for name in &five[1..] {
        members.push(Running::start(&net, options(name, &five), &blank()).await);
    }
    whole(&members, 5).await;
    leader(&members).await.write("kept").await;
    let stays = members.remove(0);
    futures::future::join_all(members.into_iter().map(Running::stop)).await;
    let members = [stays];
    whole(&members, 1).await;
    leader(&members).await.write("alone").await;
}

/// Kubernetes does this when high availability is switched off, and replaces a replica only after it has ended.
#[tokio::test(start_paused = true)]
async fn members_that_all_stop_do_not_wait_for_each_other() {
    for names in [&THREE[..], &["a", "b", "c", "d", "e"]] {
        let members = cluster(&Net::default(), names).await;
        let since = Instant::now();
        futures::future::join_all(members.into_iter().map(Running::stop)).await;
        assert!(since.elapsed() < Duration::from_secs(3), "it took {:?}", since.elapsed());
    }
}

/// Kubernetes stops all members at once if only one remains and its pod changes, too.
#[tokio::test(start_paused = true)]
async fn a_member_that_stops_after_the_others_continues_alone_until_they_return() {
    for names in [&THREE[..], &["a", "b", "c", "d", "e"]] {
        let net = Net::default();
        let disks: Vec<_> = names.iter().map(|_| Disk::default()).collect();
        let mut members = cluster_on(&net, names, &disks).await;
        // Another member leads afterwards.
        members.remove(0).stop().await;
        members.push(Running::start(&net, options("a", names), &stored(&disks[0])).await);
        whole(&members, names.len()).await;
        leader(&members).await.write("kept").await;
        let remains = members.pop().expect("a");
        let last = async {
            let left = tokio::time::timeout(support::DEADLINE, remains.node.until_majority(1)).await;
            left.expect("the others leave");
            remains.stop().await;
        };
        tokio::join!(last, futures::future::join_all(members.into_iter().map(Running::stop)));
        let mut members = vec![Running::start(&net, options("a", &["a"]), &stored(&disks[0])).await];
        until("it leads", || members[0].leads()).await;
        members[0].write("alone").await;
        for (name, disk) in names.iter().zip(&disks).skip(1) {
            members.push(Running::start(&net, options(name, names), &stored(disk)).await);
        }
        whole(&members, names.len()).await;
        until("all have everything", || members.iter().all(|member| member.records() == ["kept", "alone"])).await;
    }
}

/// With five votes, of which two are lost, the cluster would not survive another loss.
#[tokio::test(start_paused = true)]
async fn of_five_members_two_may_stop_and_another_one_be_killed() {
    let net = Net::default();
    let mut members = cluster(&net, &["a", "b", "c", "d", "e"]).await;
    members.remove(4).stop().await;
    members.remove(3).stop().await;
    whole(&members, 3).await;
    members.remove(0).kill().await;
    leader(&members).await.write("goes on").await;
}

/// The leader has heard of the killed members a moment ago, but must not rely on them.
#[tokio::test(start_paused = true)]
async fn of_five_members_two_may_be_killed_while_another_one_restarts() {
    let names = ["a", "b", "c", "d", "e"];
    let (net, disks) = (Net::default(), names.map(|_| Disk::default()));
    let mut members = cluster_on(&net, &names, &disks).await;
    let leading = take_leader(&mut members);
    let restarted = members.remove(0);
    let name = restarted.node.member().name.clone();
    for killed in members.drain(..2) {
        killed.kill().await;
    }
    restarted.stop().await;
    let disk = &disks[names.iter().position(|known| *known == name).expect("one of them")];
    members.extend([leading, Running::start(&net, options(&name, &names), &stored(disk)).await]);
    whole(&members, 3).await;
}

/// Three of five members remain. They must be a majority, although one of them was away when the others left.
#[tokio::test(start_paused = true)]
async fn of_five_members_two_may_be_killed_after_another_one_stopped_to_restart() {
    let names = ["a", "b", "c", "d", "e"];
    let (net, disks) = (Net::default(), names.map(|_| Disk::default()));
    let mut members = cluster_on(&net, &names, &disks).await;
    members.pop().expect("e").stop().await;
    for killed in members.drain(..2) {
        killed.kill().await;
    }
    members.push(Running::start(&net, options("e", &names), &stored(&disks[4])).await);
    leader(&members).await.write("goes on").await;
}

#[tokio::test(start_paused = true)]
async fn a_silent_member_that_no_list_names_loses_its_vote() {
    let net = Net::default();
    let mut members = vec![Running::start(&net, options("a", &["a"]), &blank()).await];
    members.push(Running::start(&net, options("b", &["a", "b"]), &blank()).await);
    members.push(Running::start(&net, options("c", &["a", "c"]), &blank()).await);
    whole(&members, 3).await;
    assert!(members[0].leads());
    members.pop().expect("c").kill().await;
    let_pass(Duration::from_secs(5)).await;
    whole(&members, 3).await;
    whole(&members, 2).await;
}

#[tokio::test(start_paused = true)]
async fn a_leader_hands_its_last_entries_over() {
    let net = Net::default();
    let mut members = cluster(&net, &THREE).await;
    let leaves = take_leader(&mut members);
    leaves.write("last").await;
    leaves.stop().await;
    leader(&members).await.write("next").await;
    until("all have both", || members.iter().all(|member| member.records() == ["last", "next"])).await;
}

/// They would be missing in the log of the next leader.
#[tokio::test(start_paused = true)]
async fn a_leader_that_hands_over_takes_no_more_records_and_members() {
    let net = Net::default();
    let alone = Running::start(&net, options("a", &["a"]), &blank()).await;
    until("it leads", || alone.leads()).await;
    alone.node.transfer_leadership().await;
    let refusal = alone.node.propose("late".into()).await.expect_err("it is about to stop");
    assert!(matches!(refusal, NotReplicated::HandingOver), "{refusal}");
    let _late = Running::start(&net, options("b", &["a", "b"]), &blank()).await;
    let_pass(Duration::from_secs(5)).await;
    assert_eq!(alone.node.members().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn leadership_is_handed_over_in_one_election_although_disks_are_slow() {
    let (net, disks) = (Net::default(), THREE.map(|_| Disk::default()));
    let mut members = cluster_on(&net, &THREE, &disks).await;
    // A leader that was elected less than this time ago votes for no successor.
    let_pass(VOTER_LEASE).await;
    let leads = take_leader(&mut members);
    let elections = net.elections();
    for disk in &disks {
        disk.harm(Some(Harm::Slow(Duration::from_millis(300))));
    }
    let since = Instant::now();
    leads.node.transfer_leadership().await;
    // Followers of a lost leader start an election after 2.8 s at the earliest.
    assert!(since.elapsed() < Duration::from_millis(2800), "it took {:?}", since.elapsed());
    leader(&members).await;
    assert_eq!(net.elections(), elections + 1);
}

/// Kubernetes stops several members at about the same time if it reduces their number.
#[tokio::test(start_paused = true)]
async fn a_member_that_is_elected_while_it_stops_hands_leadership_over() {
    let net = Net::default();
    let mut members = cluster(&net, &THREE).await;
    let leads = take_leader(&mut members);
    let next = members.pop().expect("a follower");
    // A leader that was elected less than this time ago votes for no successor.
    let_pass(VOTER_LEASE).await;
    // The other follower confirms the record later, so this one takes leadership over. It gets its votes late.
    net.slow_down(&members[0].node.member().name);
    net.slow_down(&leads.node.member().name);
    leads.write("last").await;
    let during_the_election = async {
        let_pass(Duration::from_millis(100)).await;
        next.stop().await;
    };
    tokio::join!(leads.stop(), during_the_election);
    whole(&members, 1).await;
    members[0].write("goes on").await;
}

/// The member that was isolated first has the older log, and must still win the vote of the third one.
#[tokio::test(start_paused = true)]
async fn any_majority_elects_a_leader() {
    let net = Net::default();
    let members = cluster(&net, &THREE).await;
    for _ in 0..6 {
        let cut_off = leader(&members).await.node.member().name.clone();
        net.mend();
        net.cut_off(&cut_off);
        let led = || members.iter().any(|member| member.leads() && member.node.member().name != cut_off);
        until("another leader", led).await;
    }
}

/// It would start an election in a new term.
#[tokio::test(start_paused = true)]
async fn a_member_that_was_cut_off_replaces_no_leader_when_it_returns() {
    let net = Net::default();
    let members = cluster(&net, &THREE).await;
    let mut tasks = JoinSet::new();
    for member in &members {
        tasks.spawn(CampaignTask::new(member.node.clone()).run(CancellationToken::new()));
    }
    let term = leader(&members).await.node.status().term;
    let follower = members.iter().find(|member| !member.leads()).expect("two follow");
    net.cut_off(&follower.node.member().name);
    let_pass(Duration::from_secs(10)).await;
    assert!(!follower.node.status().quorum);
    net.mend();
    whole(&members, 3).await;
    let_pass(Duration::from_secs(5)).await;
    whole(&members, 3).await;
    assert_eq!(leader(&members).await.node.status().term, term);
}

/// It would become a leader that writes nothing.
#[tokio::test(start_paused = true)]
async fn a_member_that_is_about_to_stop_stands_for_no_election() {
    let mut members = cluster(&Net::default(), &THREE).await;
    let lost = take_leader(&mut members);
    let term = lost.node.status().term;
    for member in &members {
        member.node.transfer_leadership().await;
    }
    lost.kill().await;
    let_pass(Duration::from_secs(10)).await;
    assert_eq!([0, 1].map(|index| members[index].node.status().term), [term; 2]);
}

/// Voters keep to a lost leader for 1.8 s.
#[tokio::test(start_paused = true)]
async fn a_lost_leader_is_replaced_as_soon_as_voters_may_vote() {
    for _ in 0..10 {
        let mut members = cluster(&Net::default(), &THREE).await;
        let mut tasks = JoinSet::new();
        for member in &members {
            tasks.spawn(CampaignTask::new(member.node.clone()).run(CancellationToken::new()));
        }
        let lost = take_leader(&mut members);
        let since = Instant::now();
        lost.kill().await;
        leader(&members).await;
        assert!(since.elapsed() < Duration::from_millis(2200), "it took {:?}", since.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_does_not_leave_the_election_to_one_with_a_shorter_log() {
    let net = Net::default();
    let mut members = cluster(&net, &THREE).await;
    let mut tasks = JoinSet::new();
    for member in &members {
        tasks.spawn(CampaignTask::new(member.node.clone()).run(CancellationToken::new()));
    }
    let lost = take_leader(&mut members);
    let first = members.iter().min_by_key(|member| member.node.number()).expect("two remain");
    net.cut_off(&first.node.member().name);
    lost.write("only the other follower has this").await;
    let since = Instant::now();
    lost.kill().await;
    net.mend();
    leader(&members).await;
    assert!(since.elapsed() < VOTER_LEASE + Duration::from_millis(200), "it took {:?}", since.elapsed());
}

/// Otherwise a slow disk would cause one election after another.
#[tokio::test(start_paused = true)]
async fn a_member_does_not_stand_for_election_while_its_disk_stores_its_vote_for_another_one() {
    let (net, disks) = (Net::default(), THREE.map(|_| Disk::default()));
    let mut members = cluster_on(&net, &THREE, &disks).await;
    let mut tasks = JoinSet::new();
    for member in &members {
        tasks.spawn(CampaignTask::new(member.node.clone()).run(CancellationToken::new()));
    }
    let lost = take_leader(&mut members);
    let elections = net.elections();
    // The member with the lower node id stands first.
    let voter = members.iter().max_by_key(|member| member.node.number()).expect("two remain").node.member();
    let disk = &disks[THREE.iter().position(|name| *name == voter.name).expect("one of them")];
    lost.kill().await;
    disk.harm(Some(Harm::Hangs));
    // The voter is asked after 1.8 s and would stand itself after 2.1 s. The candidate waits for 1 s.
    let_pass(Duration::from_millis(2300)).await;
    disk.harm(None);
    leader(&members).await;
    assert_eq!(net.elections(), elections + 1);
}

/// A leader lists a new voter before a majority has stored it.
#[tokio::test(start_paused = true)]
async fn a_member_whose_vote_was_lost_with_the_leader_joins_again() {
    let net = Net::default();
    let mut members = cluster(&net, &THREE).await;
    let lost = take_leader(&mut members);
    net.cut_off_from_others("d");
    let new = Running::start(&net, options("d", &["a", "b", "c", "d"]), &blank()).await;
    until("it is a member without a vote", || lost.node.members().contains_key(&new.node.number())).await;
    // The new member asks again after 2 s. By then the leader has no majority, but can still prove that it leads.
    let_pass(Duration::from_millis(1700)).await;
    net.mend();
    for member in &members {
        net.cut_off(&member.node.member().name);
    }
    let_pass(Duration::from_millis(2400)).await;
    assert_eq!((lost.node.status().voters, members[0].node.status().voters), (4, 3));
    // The others elect a leader before the new member misses the lost one.
    net.mend();
    net.cut_off(&lost.node.member().name);
    members.push(new);
    whole(&members, 4).await;
}

/// In a cluster of one, a second voter that the leader cannot reach would cost the majority.
#[tokio::test(start_paused = true)]
async fn a_member_with_a_wrong_address_gets_no_vote() {
    let net = Net::default();
    let members = cluster(&net, &["a"]).await;
    let mut lost = options("b", &["a", "b"]);
    lost.me.address = "nowhere:1".into();
    let _lost = Running::start(&net, lost, &blank()).await;
    net.remove("nowhere:1");
    let_pass(Duration::from_secs(10)).await;
    members[0].write("goes on").await;
    assert_eq!(members[0].node.status().voters, 1);
}

/// Each start without a log makes a new member.
#[tokio::test(start_paused = true)]
async fn a_member_that_cannot_be_reached_is_listed_once_however_often_it_loses_its_log() {
    let net = Net::default();
    let members = cluster(&net, &["a"]).await;
    for _ in 0..3 {
        let mut lost = options("b", &["a", "b"]);
        lost.me.address = "nowhere:1".into();
        let lost = Running::start(&net, lost, &blank()).await;
        net.remove("nowhere:1");
        until("it is a member", || members[0].node.members().contains_key(&lost.node.number())).await;
        lost.kill().await;
    }
    assert_eq!(members[0].node.members().len(), 2);
}
