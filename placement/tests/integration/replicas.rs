//! Three replicas in one process: elections, streams on every replica, and changes of members.

use std::time::Duration;

use actor_placement::core::REPLICA_LEASE;
use testkit::clock::stepped;
use testkit::wait_until;
use tonic::Code;

use crate::support::cluster::Cluster;
use crate::support::{DEADLINE, Stream, hosts_of, says};

/// A member that no list names loses its vote after 10 s without an answer.
const GONE_DEADLINE: Duration = Duration::from_secs(30);

#[tokio::test]
async fn three_replicas_elect_one_leader_and_only_it_shows_the_state() {
    let _clock = stepped();
    let cluster = Cluster::of(3).await;
    let leader = cluster.leader().await;
    assert_eq!(cluster.server(leader).state().await, serde_json::json!({}));
    assert_eq!(cluster.server((leader + 1) % 3).state().await, serde_json::Value::Null);
}

/// One stream on each replica, the leader's first. All have the table of version 3.
async fn one_stream_each(cluster: &Cluster, leader: usize) -> [Stream; 3] {
    let mut first = cluster.connect(leader, says::v117("h0", &["a"])).await;
    first.complete("h0").await;
    let mut second = cluster.connect((leader + 1) % 3, says::v117("h1", &["a"])).await;
    tokio::join!(first.complete("h0"), second.complete("h1"));
    let mut third = cluster.connect((leader + 2) % 3, says::v117("h2", &["a"])).await;
    let tables = tokio::join!(first.complete("h0"), second.complete("h1"), third.complete("h2"));
    assert_eq!(hosts_of(&tables.0, "a"), ["h0", "h1", "h2"]);
    assert_eq!((tables.0.version, &tables.0), (3, &tables.1));
    assert_eq!(tables.0, tables.2);
    cluster.settled(3).await;
    [first, second, third]
}

#[tokio::test]
async fn streams_on_all_replicas_have_one_table_and_an_end_on_one_is_seen_by_all() {
    let _clock = stepped();
    let cluster = Cluster::of(3).await;
    let leader = cluster.leader().await;
    let [mut first, second, mut third] = one_stream_each(&cluster, leader).await;
    drop(second);
    let (one, other) = tokio::join!(first.complete("h0"), third.complete("h2"));
    assert_eq!((hosts_of(&one, "a"), one.version), (vec!["h0".to_owned(), "h2".to_owned()], 4));
    assert_eq!(one, other);
    third.send(says::v117("h2", &["a", "b"])).await;
    let (one, _) = tokio::join!(first.complete("h0"), third.complete("h2"));
    assert_eq!(hosts_of(&one, "b"), ["h2"]);
}

#[tokio::test]
async fn the_loss_of_the_leader_ends_no_stream_elsewhere_and_moves_no_actor() {
    let _clock = stepped();
    let mut cluster = Cluster::of(3).await;
    let leader = cluster.leader().await;
    let [_, mut second, mut third] = one_stream_each(&cluster, leader).await;
    cluster.kill(leader).await;
    // The sidecar of the lost leader connects to a follower, and gets the same table from the next leader.
    let mut first = cluster.connect((leader + 1) % 3, says::v117("h0", &["a"])).await;
    let again = first.complete("h0").await;
    assert_eq!((again.version, hosts_of(&again, "a").len()), (3, 3));
    // All take part in the next round. Its orders are the first that the other sidecars get.
    let mut new = cluster.connect((leader + 2) % 3, says::v117("h3", &["a"])).await;
    let tables = tokio::join!(first.complete("h0"), second.complete("h1"), third.complete("h2"), new.complete("h3"),);
    assert_eq!((tables.1.version, hosts_of(&tables.1, "a").len()), (4, 4));
    assert_eq!(tables.1, tables.2);
}

#[tokio::test]
async fn a_sidecar_that_is_locked_when_the_leader_is_lost_gets_its_table_from_the_next_leader() {
    let _clock = stepped();
    let mut cluster = Cluster::of(3).await;
    let leader = cluster.leader().await;
    let mut new = cluster.connect((leader + 1) % 3, says::v117("new", &["a"])).await;
    new.complete("new").await;
    let mut old = cluster.connect((leader + 2) % 3, says::v116("old", &["a"])).await;
    let (lock, old_lock) = (new.expect("lock").await, old.expect("lock").await);
    assert_eq!((lock.version, old_lock.version), (2, 2));
    cluster.kill(leader).await;
    // 1.16 counts its orders: the LOCK must be followed by one UPDATE and one UNLOCK, without a second LOCK.
    let rest_of_round = async {
        let update = old.expect("update").await;
        old.expect("unlock").await;
        update
    };
    // If the new leader hears of one replica later, there is a round for each.
    let both = async {
        loop {
            let update = new.complete("new").await;
            if hosts_of(&update, "a") == ["new", "old"] {
                break update;
            }
        }
    };
    let (update, seen) = tokio::join!(both, rest_of_round);
    assert!(update.version > 2, "{}", update.version);
    assert_eq!(seen, update);
}

#[tokio::test]
async fn a_replica_that_is_cut_off_ends_its_streams_within_three_seconds_of_its_lease() {
    let _clock = stepped();
    let mut cluster = Cluster::of(3).await;
    let leader = cluster.leader().await;
    let cut_off = (leader + 1) % 3;
    let mut host = cluster.connect(cut_off, says::v117("h", &["a"])).await;
    host.complete("h").await;
    cluster.kill(leader).await;
    cluster.kill((leader + 2) % 3).await;
    let since = tokio::time::Instant::now();
    assert_eq!(host.next().await.expect_err("the stream ends").message(), "lost leadership");
    let max = REPLICA_LEASE + Duration::from_secs(3);
    assert!(since.elapsed() > REPLICA_LEASE && since.elapsed() < max + Duration::from_secs(1), "{:?}", since.elapsed());
    let port = cluster.server(cut_off).placement.address.port();
    let refused = Stream::open(port, says::v117("h", &["a"])).await.err().expect("a refusal");
    let text = format!("node id={} is not a leader. Only the leader can serve requests", cluster.id(cut_off));
    assert_eq!((refused.code(), refused.message()), (Code::FailedPrecondition, text.as_str()));
}

#[tokio::test]
async fn a_new_leader_keeps_the_version_and_the_hosts_of_the_lost_one() {
    let _clock = stepped();
    let mut cluster = Cluster::of(3).await;
    let leader = cluster.leader().await;
    let mut stays = cluster.server(leader).connect(says::v117("stays", &["a"])).await;
    stays.complete("stays").await;
    let mut gone = cluster.server(leader).connect(says::v117("gone", &["a"])).await;
    let (first, second) = tokio::join!(stays.complete("stays"), gone.complete("gone"));
    assert_eq!((first.version, second.version), (2, 2));
    cluster.settled(2).await;
    cluster.kill(leader).await;

    let leader = cluster.leader().await;
    // Both hosts are held. The first to reconnect gets the table with both, and the version does not decrease.
    let mut stays = cluster.server(leader).connect(says::v117("stays", &["a"])).await;
    let update = stays.complete("stays").await;
    assert_eq!((update.version, hosts_of(&update, "a")), (2, vec!["gone".to_owned(), "stays".to_owned()]));
    // The hold of the absent host expires, and a round removes it from the table.
    let update = stays.complete("stays").await;
    assert_eq!((update.version, hosts_of(&update, "a")), (3, vec!["stays".to_owned()]));
}

#[tokio::test]
async fn no_host_gains_actors_while_another_one_is_held() {
    let _clock = stepped();
    let mut cluster = Cluster::of(3).await;
    let leader = cluster.leader().await;
    let mut held = cluster.server(leader).connect(says::v117("held", &["a"])).await;
    held.complete("held").await;
    cluster.kill(leader).await;
    let leader = cluster.leader().await;
    let mut new = cluster.server(leader).connect(says::v117("new", &["a"])).await;
    let metrics = &cluster.server(leader).placement.metrics;
    let gauges = || (metrics.queued.get(), metrics.held.get(), metrics.waiting_namespaces.get());
    wait_until("the new host waits", DEADLINE, async || (gauges() == (1, 1, 1)).then_some(())).await;
    let update = new.complete("new").await;
    assert_eq!(hosts_of(&update, "a"), ["new"]);
}

#[tokio::test]
async fn version_and_hosts_survive_a_full_stop_with_a_log_path() {
    let _clock = stepped();
    let mut cluster = Cluster::of(3).await;
    let leader = cluster.leader().await;
    let mut host = cluster.server(leader).connect(says::v117("h", &["a"])).await;
    host.complete("h").await;
    cluster.settled(1).await;
    for index in 0..3 {
        cluster.kill(index).await;
    }
    for index in 0..3 {
        cluster.servers[index] = Some(cluster.start(index).await);
    }
    cluster.whole().await;
    let leader = cluster.leader().await;
    let mut host = cluster.server(leader).connect(says::v117("h", &["a"])).await;
    let update = host.complete("h").await;
    assert_eq!(hosts_of(&update, "a"), ["h"]);
    assert!(update.version >= 1);
    let mut other = cluster.server(leader).connect(says::v117("other", &["a"])).await;
    let (update, _) = tokio::join!(host.complete("h"), other.complete("other"));
    assert!(update.version > 1, "the version continues: {}", update.version);
}

#[tokio::test]
async fn a_replica_that_lost_its_disk_rejoins_and_becomes_a_voter_again() {
    let _clock = stepped();
    let mut cluster = Cluster::of(3).await;
    let leader = cluster.leader().await;
    let lost = (leader + 1) % 3;
    cluster.kill(lost).await;
    cluster.folders[lost] = tempfile::tempdir().expect("an empty disk");
    cluster.servers[lost] = Some(cluster.start(lost).await);
    cluster.whole().await;
    // It has a vote: without the third replica, the two still are a majority.
    let third = (leader + 2) % 3;
    cluster.kill(third).await;
    let mut host = cluster.server(leader).connect(says::v117("h", &["a"])).await;
    host.complete("h").await;
}

#[tokio::test]
async fn a_leader_that_stops_hands_leadership_over_and_no_stream_ends() {
    let _clock = stepped();
    let cluster = Cluster::of(3).await;
    let leader = cluster.leader().await;
    let [mut first, mut second, mut third] = one_stream_each(&cluster, leader).await;
    let replica = cluster.server(leader).placement.replica.clone();
    tokio::time::timeout(Duration::from_secs(10), replica.transfer_leadership()).await.expect("in time");
    let next = cluster.leader().await;
    assert_ne!(next, leader);
    // No host is held: a new host gets its table at once.
    let mut new = cluster.connect(next, says::v117("h3", &["a"])).await;
    let tables = tokio::join!(first.complete("h0"), second.complete("h1"), third.complete("h2"), new.complete("h3"),);
    assert_eq!((tables.0.version, hosts_of(&tables.0, "a").len()), (4, 4));
}

#[tokio::test]
async fn invalid_bytes_on_the_raft_port_have_no_effect() {
    let _clock = stepped();
    let cluster = Cluster::of(1).await;
    let mut host = cluster.connect(0, says::v117("h", &["a"])).await;
    host.complete("h").await;
    cluster.tell_raft(0, &[0x05, 0, 1, 2, 3, 255, 254]).await;
    let mut new = cluster.connect(0, says::v117("new", &["a"])).await;
    let (update, _) = tokio::join!(host.complete("h"), new.complete("new"));
    assert_eq!((update.version, hosts_of(&update, "a").len()), (2, 2));
}

#[tokio::test]
async fn the_last_replica_leaves_no_hosts_behind_when_upstreams_placement_takes_over() {
    let _clock = stepped();
    let cluster = Cluster::of(1).await;
    let mut host = cluster.connect(0, says::v117("h", &["a"])).await;
    host.complete("h").await;
    cluster.settled(1).await;
    // The beginning of a request for a vote.
    cluster.tell_raft(0, b"\x01\x88\xa4Addr").await;
    let replica = &cluster.server(0).placement.replica;
    assert_eq!(replica.consensus().ledgers()["default"].hosts.len(), 1);
    replica.transfer_leadership().await;
    assert!(replica.consensus().ledgers()["default"].hosts.is_empty());
}

/// During a rollback, a majority of upstream's replicas runs before the last replica of this kind is replaced.
#[tokio::test]
async fn a_replica_has_no_streams_while_upstreams_placement_leads() {
    let _clock = stepped();
    let cluster = Cluster::of(1).await;
    let mut host = cluster.connect(0, says::v117("h", &["a"])).await;
    host.complete("h").await;
    cluster.tell_raft(0, b"\0\x89\xa4Addr").await;
    assert_eq!(host.next().await.expect_err("the stream ends").message(), "lost leadership");
    let port = cluster.server(0).placement.address.port();
    let refused = Stream::open(port, says::v117("h", &["a"])).await.err().expect("a refusal");
    assert_eq!(refused.code(), Code::FailedPrecondition);
    // Upstream's leader is silent.
    let mut host = cluster.connect(0, says::v117("h", &["a"])).await;
    host.complete("h").await;
}

#[tokio::test]
async fn a_cluster_grows_from_one_to_three_and_then_survives_the_loss_of_its_first_member() {
    let _clock = stepped();
    let mut cluster = Cluster::new(3).await;
    cluster.servers.push(Some(cluster.start_among(0, 1).await));
    let mut first = cluster.connect(0, says::v117("h0", &["a"])).await;
    first.complete("h0").await;
    for (index, voters) in [(1, 2), (2, 3)] {
        cluster.servers.push(Some(cluster.start(index).await));
        cluster.voters(voters).await;
    }
    let mut second = cluster.connect(1, says::v117("h1", &["a"])).await;
    let tables = tokio::join!(first.complete("h0"), second.complete("h1"));
    assert_eq!((tables.0.version, &tables.0), (2, &tables.1), "the stream of the first replica did not end");
    cluster.settled(2).await;
    cluster.kill(0).await;
    let mut first = cluster.connect(2, says::v117("h0", &["a"])).await;
    let again = first.complete("h0").await;
    assert_eq!((again.version, hosts_of(&again, "a").len()), (2, 2));
    // The orders of the next round are the first that the other sidecar gets.
    let mut third = cluster.connect(1, says::v117("h2", &["a"])).await;
    let (_, next, _) = tokio::join!(first.complete("h0"), second.complete("h1"), third.complete("h2"));
    assert_eq!((next.version, hosts_of(&next, "a").len()), (3, 3));
}

#[tokio::test]
async fn a_cluster_grows_from_three_to_five_and_shrinks_to_one() {
    let _clock = stepped();
    let mut cluster = Cluster::new(5).await;
    for index in 0..3 {
        cluster.servers.push(Some(cluster.start_among(index, 3).await));
    }
    cluster.voters(3).await;
    for (index, voters) in [(3, 4), (4, 5)] {
        cluster.servers.push(Some(cluster.start(index).await));
        cluster.voters(voters).await;
    }
    let mut host = cluster.connect(0, says::v117("h", &["a"])).await;
    host.complete("h").await;
    // Four replicas stop at once, as in a StatefulSet that is scaled to one.
    let leave = async |index: usize| {
        let replica = cluster.server(index).placement.replica.clone();
        replica.transfer_leadership().await;
        replica.node().leave().await;
    };
    tokio::join!(leave(1), leave(2), leave(3), leave(4));
    for index in 1..5 {
        cluster.kill(index).await;
    }
    cluster.voters(1).await;
    let mut new = cluster.connect(0, says::v117("new", &["a"])).await;
    let tables = tokio::join!(host.complete("h"), new.complete("new"));
    assert_eq!(hosts_of(&tables.0, "a"), ["h", "new"]);
    // The remaining replica gets the new list. Others may return later with their old logs.
    cluster.kill(0).await;
    cluster.servers[0] = Some(cluster.start_among(0, 1).await);
    cluster.voters(1).await;
    cluster.servers[1] = Some(cluster.start(1).await);
    cluster.voters(2).await;
}

/// When HA is switched off, the new replica has the name and the address of the old leader.
#[tokio::test]
async fn a_replica_that_stops_gives_its_streams_to_no_other_cluster() {
    let _clock = stepped();
    let mut cluster = Cluster::new(2).await;
    cluster.servers.push(Some(cluster.start_among(0, 1).await));
    cluster.servers.push(Some(cluster.start(1).await));
    cluster.voters(2).await;
    let mut host = cluster.connect(1, says::v117("h", &["a"])).await;
    host.complete("h").await;
    // A replica that stops does not stand for election, so the old leader remains its leader.
    cluster.server(1).placement.replica.transfer_leadership().await;
    cluster.kill(0).await;
    cluster.folders[0] = tempfile::tempdir().expect("an empty folder");
    cluster.servers[0] = Some(cluster.start_among(0, 1).await);
    cluster.server(0).until_leading().await;
    assert_eq!(host.next().await.expect_err("the stream ends").message(), "lost leadership");
}

#[tokio::test]
async fn replicas_that_all_get_other_ports_find_each_other() {
    let _clock = stepped();
    let mut cluster = Cluster::of(3).await;
    let leader = cluster.leader().await;
    let mut host = cluster.connect(leader, says::v117("h", &["a"])).await;
    host.complete("h").await;
    cluster.settled(1).await;
    for index in 0..3 {
        cluster.kill(index).await;
    }
    cluster.change_ports();
    for index in 0..3 {
        cluster.servers[index] = Some(cluster.start(index).await);
    }
    cluster.whole().await;
    cluster.settled(1).await;
}

#[tokio::test]
async fn a_silent_member_that_no_list_names_has_no_vote_until_it_returns() {
    let _clock = stepped();
    let mut cluster = Cluster::of(4).await;
    cluster.kill(3).await;
    for index in 0..3 {
        cluster.kill(index).await;
        cluster.servers[index] = Some(cluster.start_among(index, 3).await);
        cluster.leader().await;
    }
    cluster.voters_within(3, GONE_DEADLINE).await;
    cluster.servers[3] = Some(cluster.start(3).await);
    cluster.voters(4).await;
}

#[tokio::test]
async fn a_single_replica_with_a_log_path_continues_after_a_restart() {
    let _clock = stepped();
    let mut cluster = Cluster::of(1).await;
    let mut host = cluster.connect(0, says::v117("h", &["a"])).await;
    host.complete("h").await;
    cluster.settled(1).await;
    cluster.kill(0).await;
    cluster.servers[0] = Some(cluster.start(0).await);
    cluster.leader().await;
    let mut host = cluster.connect(0, says::v117("h", &["a"])).await;
    let update = host.complete("h").await;
    assert_eq!((update.version, hosts_of(&update, "a")), (1, vec!["h".to_owned()]));
}

#[tokio::test]
async fn a_stream_is_refused_if_the_lease_ends_between_its_request_and_its_first_message() {
    let _clock = stepped();
    let mut cluster = Cluster::of(3).await;
    drop(cluster.connect(0, says::v117("early", &[])).await);
    let mut late = Stream::silent(cluster.server(0).placement.address.port()).await.expect("there is a lease");
    cluster.kill(1).await;
    cluster.kill(2).await;
    let has_ended =
        async || (cluster.server(0).placement.metrics.lease_age.get() > REPLICA_LEASE.as_secs_f64()).then_some(());
    wait_until("the lease ends", DEADLINE, has_ended).await;
    late.send(says::v117("late", &["a"])).await;
    assert!(late.next().await.expect_err("a refusal").message().contains("is not a leader"));
}
