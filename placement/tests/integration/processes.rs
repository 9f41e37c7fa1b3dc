//! Three placement processes with logs on disk, of which some are suspended or killed.

use std::time::Duration;

use proto::placement::v1::{Host, PlacementOrder};
use testkit::wait_until;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tonic::Status;

use crate::support::cluster::ONE_CLUSTER;
use crate::support::process::{Process, free_address};
use crate::support::{Stream, hosts_of, says};

/// Time for an election, and the 6 s for which the hosts of a silent replica are held.
const PATIENCE: Duration = Duration::from_secs(40);

struct Cluster([Process; 3]);

impl Cluster {
    async fn start() -> Self {
        Self::holding_for("0s").await
    }

    async fn holding_for(hold: &str) -> Self {
        let peers = [0, 1, 2].map(|index| format!("p{index}={}", free_address())).join(",");
        let start = async |index: usize| {
            let flags =
                [format!("--id=p{index}"), format!("--initial-cluster={peers}"), format!("--disseminate-hold={hold}")];
            Process::member(&flags).await
        };
        let cluster = Self([start(0).await, start(1).await, start(2).await]);
        cluster.whole().await;
        cluster
    }

    /// Waits until all replicas are voters and have a leader.
    async fn whole(&self) {
        for process in &self.0 {
            wait_until("a voter among three", PATIENCE, || async {
                let voters = process.metric("dapr_placement_raft_voters ").await;
                let [votes, quorum] = ["dapr_placement_raft_votes ", "dapr_placement_raft_quorum "];
                let well = process.metric(votes).await == Some(1.0) && process.metric(quorum).await == Some(1.0);
                (well && voters == Some(3.0)).then_some(())
            })
            .await;
        }
    }

    /// Index of the leader. Ignores the replica `except`.
    async fn leader(&self, except: Option<usize>) -> usize {
        wait_until("a leader", PATIENCE, || async {
            for index in (0..3).filter(|index| Some(*index) != except) {
                if self.0[index].metric("dapr_placement_leader_status ").await == Some(1.0) {
                    return Some(index);
                }
            }
            None
        })
        .await
    }

    async fn connect(&self, index: usize, first: Host) -> Stream {
        let open = || async { Stream::open(self.0[index].address.port(), first.clone()).await.ok() };
        wait_until("the replica takes streams", PATIENCE, open).await
    }
}

/// Acknowledges orders until an unlocked table has exactly these hosts.
async fn until_hosts(stream: &mut Stream, name: &str, hosts: &[&str]) -> PlacementOrder {
    let mut update = PlacementOrder::default();
    let obey = async {
        loop {
            let order = stream.next_whenever().await.expect("an order");
            stream.send(says::ack(name, &order)).await;
            match order.operation.as_str() {
                "update" => update = order,
                "unlock" if hosts_of(&update, "a") == hosts => return update,
                _ => {}
            }
        }
    };
    let found = timeout(PATIENCE, obey).await;
    assert!(found.is_ok(), "{name} has no table with {hosts:?} in time");
    found.unwrap_or_default()
}

/// Suspends a replica until its host's actors have moved to another host. After it continues, it must not act by its
/// old state.
async fn suspend(cluster: &Cluster, index: usize) {
    let other = (index + 1) % 3;
    let mut stays = cluster.connect(other, says::v117("stays", &["a"])).await;
    until_hosts(&mut stays, "stays", &["stays"]).await;
    let mut moves = cluster.connect(index, says::v117("moves", &["a"])).await;
    let both = ["moves", "stays"];
    let (table, _) = tokio::join!(until_hosts(&mut moves, "moves", &both), until_hosts(&mut stays, "stays", &both));

    let replica = &cluster.0[index];
    replica.suspend();
    // The kernel accepts a report and a new stream while the process is suspended.
    moves.send(says::v117("moves", &["a", "b"])).await;
    let (port, mut late) = (replica.address.port(), JoinSet::new());
    late.spawn(async move { Stream::open(port, says::v117("late", &["a"])).await?.next_whenever().await });
    cluster.leader(Some(index)).await;
    until_hosts(&mut stays, "stays", &["stays"]).await;

    replica.running.signal("CONT");
    let next = timeout(PATIENCE, moves.next_whenever()).await.expect("the stream ends");
    assert_eq!(next.expect_err("no order").message(), "lost leadership");
    let late: Result<PlacementOrder, Status> = late.join_next().await.expect("a task").expect("no panic");
    // The stream may be refused, or accepted and then ended.
    if let Ok(order) = late {
        assert!(order.version > table.version, "an outdated order: {order:?}");
    }
    wait_until("the replica noticed its suspension", PATIENCE, || async {
        let pauses = replica.metric("dapr_placement_pauses_total ").await?;
        let leads = replica.metric("dapr_placement_leader_status ").await?;
        (pauses > 0.5 && leads < 0.5).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_suspended_leader_does_not_lead_beside_its_successor() {
    let _alone = ONE_CLUSTER.lock().await;
    let cluster = Cluster::start().await;
    let leader = cluster.leader(None).await;
    suspend(&cluster, leader).await;
    cluster.whole().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_suspended_follower_keeps_no_stream() {
    let _alone = ONE_CLUSTER.lock().await;
    let cluster = Cluster::start().await;
    let leader = cluster.leader(None).await;
    suspend(&cluster, (leader + 1) % 3).await;
    assert_eq!(cluster.leader(None).await, leader);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replicas_that_are_killed_in_a_round_continue_from_their_disks() {
    let _alone = ONE_CLUSTER.lock().await;
    let mut cluster = Cluster::start().await;
    let mut version = 0;
    for killed in [vec![cluster.leader(None).await], vec![0, 1, 2]] {
        let mut first = cluster.connect(0, says::v117("first", &["a"])).await;
        version = until_hosts(&mut first, "first", &["first"]).await.version.max(version);
        let mut second = cluster.connect(1, says::v117("second", &["a"])).await;
        assert_eq!(second.next().await.expect("an order").operation, "lock");
        for index in &killed {
            cluster.0[*index].running.kill();
        }
        for index in killed {
            cluster.0[index].start_again().await;
        }
        cluster.whole().await;
        drop((first, second));
        let mut first = cluster.connect(2, says::v117("first", &["a"])).await;
        let table = until_hosts(&mut first, "first", &["first"]).await;
        assert!(table.version >= version, "{} after {version}", table.version);
    }
}

/// As in the shutdown of a node. A host that was held would stay in the table for longer than the test waits.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_host_that_closed_its_stream_leaves_the_table_when_its_replica_stops() {
    let _alone = ONE_CLUSTER.lock().await;
    let mut cluster = Cluster::holding_for("10m").await;
    for (round, after_leader) in [0, 1, 0].into_iter().enumerate() {
        let index = (cluster.leader(None).await + after_leader) % 3;
        // Each round has a namespace of its own, because the held host of the last one keeps others from joining.
        let of = |name: &str| Host { namespace: format!("round-{round}"), ..says::v117(name, &["a"]) };
        let mut stays = cluster.connect((index + 1) % 3, of("stays")).await;
        let (mut stops, mut runs) =
            (cluster.connect(index, of("stops")).await, cluster.connect(index, of("runs")).await);
        let all = ["runs", "stays", "stops"];
        tokio::join!(
            until_hosts(&mut stays, "stays", &all),
            until_hosts(&mut stops, "stops", &all),
            until_hosts(&mut runs, "runs", &all)
        );
        stops.half_close();
        while stops.next_whenever().await.is_ok() {}
        cluster.0[index].running.signal("TERM");
        let answers = async {
            while let Ok(order) = runs.next_whenever().await {
                runs.send(says::ack("runs", &order)).await;
            }
        };
        tokio::join!(until_hosts(&mut stays, "stays", &["runs", "stays"]), answers);
        cluster.0[index].running.kill();
        cluster.0[index].start_again().await;
        cluster.whole().await;
    }
}
