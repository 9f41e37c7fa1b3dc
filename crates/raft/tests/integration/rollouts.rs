//! Members that are replaced as Kubernetes does it: one after another, by readiness, and with new addresses.

use std::net::Ipv6Addr;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, join_all};
use parking_lot::Mutex;
use raft::{Discovery, Options, Roster, Shrinking, Store};
use testkit::disk::Disk;
use tokio::time::Instant;

use crate::support::{
    ANY_MEMBER, Net, Running, THREE, blank, cluster, cluster_on, leader, let_pass, options, stored, until, whole,
};

/// Names of the members that are wanted.
#[derive(Debug)]
struct Wanted(Mutex<Vec<&'static str>>);

impl Roster for Wanted {
    fn unwanted(&self, mut names: Vec<String>) -> BoxFuture<'_, Vec<String>> {
        names.retain(|name| !self.0.lock().contains(&name.as_str()));
        Box::pin(std::future::ready(names))
    }
}

/// Starts a member at a new IP address. Its name never leads to it.
async fn pod(net: &Net, name: &str, number: u16, store: &Store) -> Running {
    let own_ip = Some(Ipv6Addr::new(0xfd00, 0, 0, 0, 0, 0, 0, number).into());
    let discovery = Discovery { own_ip, any_member: Some(ANY_MEMBER.into()) };
    Running::start(net, Options { discovery, shrinking: Shrinking::WhenUnlisted, ..options(name, &THREE) }, store).await
}

async fn start_all(net: &Net, lists: &[(&str, &[&str])], shrinking: &Shrinking) -> Vec<Running> {
    let mut members = Vec::new();
    for (name, list) in lists {
        let options = Options { shrinking: shrinking.clone(), ..options(name, list) };
        members.push(Running::start(net, options, &blank()).await);
    }
    whole(&members, lists.len()).await;
    members
}

#[tokio::test(start_paused = true)]
async fn rollouts_that_go_by_readiness_need_no_dns_and_lose_no_vote_and_no_record() {
    for has_disks in [true, false] {
        let (net, disks) = (Net::default(), THREE.map(|_| Disk::default()));
        let store = |index: usize| if has_disks { stored(&disks[index]) } else { blank() };
        let mut members = Vec::new();
        for (number, (index, name)) in (0..).zip(THREE.iter().enumerate()) {
            members.push(pod(&net, name, number, &store(index)).await);
        }
        whole(&members, 3).await;
        let mut written = Vec::new();
        for (number, index) in (3..).zip([2, 1, 0].into_iter().cycle()).take(testkit::few_or_all(12, 60)) {
            written.push(number.to_string());
            leader(&members).await.write(&number.to_string()).await;
            members.remove(index).stop().await;
            let started = Instant::now();
            members.insert(index, pod(&net, THREE[index], number, &store(index)).await);
            until("it is ready", || members[index].node.is_ready()).await;
            assert!(started.elapsed() < Duration::from_secs(10), "it took {:?}", started.elapsed());
            assert_eq!(members[index].records(), written);
            assert!(members.iter().all(|member| member.node.status().voters == 3 && member.node.status().votes));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_whose_ip_address_does_not_work_is_reached_by_its_name() {
    let net = Net::default();
    let mut members = cluster(&net, &THREE).await;
    members.pop().expect("c").stop().await;
    members.push(pod(&net, "c", 1, &blank()).await);
    net.redirect("[fd00::1]:1", "c:1");
    until("it is ready", || members[2].node.is_ready()).await;
    assert!(members[2].node.status().votes);
}

#[tokio::test(start_paused = true)]
async fn a_member_is_not_ready_while_the_leader_does_not_reach_it() {
    let (net, disks) = (Net::default(), THREE.map(|_| Disk::default()));
    let mut members = cluster_on(&net, &THREE, &disks).await;
    members.pop().expect("c").kill().await;
    net.cut_off_from_others("c");
    members.push(Running::start(&net, options("c", &THREE), &stored(&disks[2])).await);
    let_pass(Duration::from_mins(1)).await;
    assert_eq!(members.iter().map(|member| member.node.is_ready()).collect::<Vec<_>>(), [true, true, false]);
    assert_eq!(leader(&members).await.node.status().missing, ["c"]);
    net.mend();
    until("it is ready", || members[2].node.is_ready()).await;
    until("none is missing", || members.iter().all(|member| member.node.status().missing.is_empty())).await;
}

/// Upstream's replicas are silent. Once two of them are replaced, they serve no sidecars.
#[tokio::test(start_paused = true)]
async fn a_rollout_continues_while_the_other_replicas_are_upstreams() {
    let net = Net::default();
    let first = pod(&net, "c", 1, &blank()).await;
    let_pass(Duration::from_secs(30)).await;
    assert!(!first.node.is_ready(), "DNS may be outdated");
    until("the first is ready", || first.node.is_ready()).await;
    let (started, second) = (Instant::now(), pod(&net, "b", 2, &blank()).await);
    until("the second is ready", || second.node.is_ready()).await;
    assert!(started.elapsed() < Duration::from_secs(5), "it took {:?}", started.elapsed());
    whole(&[first, second, pod(&net, "a", 3, &blank()).await], 3).await;
}

/// High availability is switched on again. The single replica has no log, and is replaced last.
#[tokio::test(start_paused = true)]
async fn a_rollout_continues_while_the_leader_belongs_to_another_cluster() {
    let (net, disks) = (Net::default(), THREE.map(|_| Disk::default()));
    for member in cluster_on(&net, &THREE, &disks).await {
        member.kill().await;
    }
    let _alone = cluster(&net, &["a"]).await;
    let returns = Running::start(&net, options("c", &THREE), &stored(&disks[2])).await;
    until("it is ready", || returns.node.is_ready()).await;
}

#[tokio::test(start_paused = true)]
async fn only_members_that_are_not_wanted_lose_their_votes() {
    let (net, wanted) = (Net::default(), Arc::new(Wanted(Mutex::new(THREE.into()))));
    // The list of the leader is that of a single replica, as while a cluster grows.
    let lists = [("a", &["a"][..]), ("b", &THREE), ("c", &THREE)];
    let mut members = start_all(&net, &lists, &Shrinking::WhenUnwanted(wanted.clone())).await;
    members.pop().expect("c").stop().await;
    let_pass(Duration::from_secs(30)).await;
    whole(&members, 3).await;
    *wanted.0.lock() = vec!["a"];
    members.pop().expect("b").stop().await;
    whole(&members, 1).await;
}

#[tokio::test(start_paused = true)]
async fn without_a_roster_members_lose_their_votes_only_if_the_list_of_the_leader_lacks_them() {
    for (list, voters) in [(&THREE[..], 3), (&["a"], 1)] {
        let lists = [("a", list), ("b", &THREE), ("c", &THREE)];
        let mut members = start_all(&Net::default(), &lists, &Shrinking::WhenUnlisted).await;
        join_all(members.drain(1..).map(Running::stop)).await;
        assert_eq!(members[0].node.status().voters, voters);
    }
}
