//! Actor placement in the scheduler. The simulation of the placement service covers the rounds of both protocols.

mod host;

use std::collections::BTreeSet;
use std::net::SocketAddr;

use proto::placement::v1::placement_client::PlacementClient;
use proto::placement::v1::{Host as RingHost, HostOperation};
use proto::scheduler::v1::watch_jobs_request::WatchJobRequestType;
use proto::scheduler::v1::{Host, WatchJobsRequestInitial};
use testkit::ring::Ring;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Code;

pub use self::host::ActorHost;
use crate::ONE_CLUSTER;
use crate::server::{Server, peers};
use crate::sidecar::{DEADLINE, Hosts, Sidecar, Stream, once};

const ENABLED: &str = "--placement-enabled";

async fn start(flags: &[&str]) -> Server {
    Server::start_in(tempfile::tempdir().expect("a folder"), flags).await
}

/// Opens a stream of jobs as a sidecar of 1.19 does. `address`: where it hosts the actor type `a`.
pub async fn watch_jobs(sidecar: &mut Sidecar, address: Option<&str>, placement: &[String]) -> Stream {
    let initial = WatchJobsRequestInitial {
        app_id: sidecar.app_id.clone(),
        namespace: sidecar.namespace.clone(),
        actor_types: vec!["a".into()],
        actor_address: address.map(Into::into),
        supports_scheduler_placement: true,
        placement_addresses: placement.into(),
        ..WatchJobsRequestInitial::default()
    };
    sidecar.open(WatchJobRequestType::Initial(initial)).await.expect("the stream opens")
}

/// Waits for a list with a leader, and returns its address.
pub async fn leader(hosts: &mut Hosts) -> String {
    loop {
        if let Some(leader) = hosts.next_whole().await.into_iter().find(|host| host.leader) {
            return leader.address;
        }
    }
}

/// Waits for a list that sends sidecars to their placement address.
async fn until_elsewhere(hosts: &mut Hosts) {
    while hosts.next_whole().await.iter().any(|host| host.scheduler_placement_enabled) {}
}

#[tokio::test]
async fn without_the_flag_sidecars_are_sent_to_the_placement_service() {
    let server = start(&[]).await;
    let mut sidecar = server.sidecar("app").await;
    let hosts = sidecar.hosts().await.next_whole().await;
    assert!(matches!(hosts[..], [Host { leader: false, scheduler_placement_enabled: false, .. }]), "{hosts:?}");
    let refusal = ActorHost::try_open(&sidecar, "h1", &["a"]).await.err().expect("it is refused");
    assert_eq!(
        (refusal.code(), refusal.message()),
        (Code::Unimplemented, "placement is not enabled on this scheduler")
    );
}

#[tokio::test]
async fn hosts_get_the_tables_of_their_namespace_and_a_restart_keeps_the_hosts_in_them() {
    let server = start(&[ENABLED, "--etcd-snapshot-count=1"]).await;
    let mut sidecar = server.sidecar("app").await;
    let mut hosts = sidecar.hosts().await;
    let waiting = hosts.next_whole().await;
    assert!(matches!(waiting[..], [Host { leader: false, scheduler_placement_enabled: true, .. }]), "{waiting:?}");
    let _jobs = watch_jobs(&mut sidecar, None, &[]).await;
    assert_eq!(leader(&mut hosts).await, server.scheduler.address.to_string());

    let stranger = Sidecar { namespace: "other".into(), ..sidecar.clone() };
    let (mut first, mut other) =
        (ActorHost::open(&sidecar, "h1", &["a"]).await, ActorHost::open(&stranger, "h9", &["a"]).await);
    let (mut second, third) =
        (ActorHost::open(&sidecar, "h2", &["a", "b"]).await, ActorHost::open(&sidecar, "h3", &["c"]).await);
    first.until("a: h1 h2, b: h2, c: h3").await;
    drop(third);
    second.until("a: h1 h2, b: h2").await;
    other.until("a: h9").await;

    let server = Server::start_in(server.stop().await, &[ENABLED]).await;
    let mut sidecar = server.sidecar("app").await;
    let _jobs = watch_jobs(&mut sidecar, None, &[]).await;
    assert_eq!(ActorHost::open(&sidecar, "h1", &["a"]).await.first_tables().await, "a: h1 h2, b: h2");
}

#[tokio::test]
async fn the_metrics_of_placement_have_upstreams_names() {
    let port = testkit::free_port();
    let server = start(&[ENABLED, "--enable-metrics=true", &format!("--metrics-port={port}")]).await;
    let mut sidecar = server.sidecar("app").await;
    let _jobs = watch_jobs(&mut sidecar, None, &[]).await;
    let mut host = ActorHost::open(&sidecar, "h1", &["a"]).await;
    host.until("a: h1").await;
    for name in [
        "dapr_scheduler_placement_dissemination_latency",
        "dapr_scheduler_placement_disseminations_total",
        "dapr_scheduler_placement_incapable_sidecars",
        "dapr_scheduler_placement_leader",
        "dapr_scheduler_placement_streams_connected",
        "dapr_scheduler_placement_table_updates_total",
    ] {
        let is_served = || async {
            let (_, _, text) = testkit::http::get(port, "/metrics", &[]).await.expect("the server answers");
            text.contains(&format!("# TYPE {name} ")).then_some(())
        };
        testkit::wait_until(name, DEADLINE, is_served).await;
    }
}

#[tokio::test]
async fn an_older_sidecar_moves_its_namespace_to_the_port_of_the_placement_service() {
    let port = testkit::free_port();
    let server = start(&[ENABLED, &format!("--placement-port={port}")]).await;
    let mut sidecar = server.sidecar("app").await;
    // The scheduler must not take its own port for a placement service.
    let _jobs = watch_jobs(&mut sidecar, None, &[format!("127.0.0.1:{port}")]).await;
    let mut hosts = sidecar.hosts().await;
    leader(&mut hosts).await;
    let mut newer = ActorHost::open(&sidecar, "h1", &["a"]).await;
    newer.until("a: h1").await;

    let mut tasks = JoinSet::new();
    let mut older = on_ring(&mut tasks, port, "h2").await;
    assert_eq!(newer.end().await.code(), Code::FailedPrecondition);
    until_elsewhere(&mut hosts).await;
    assert_eq!(*older.borrow(), BTreeSet::new(), "h1 may still run actors");
    let _back = on_ring(&mut tasks, port, "h1").await;
    let has_both = older.wait_for(|hosts| hosts.iter().eq(["h1", "h2"]));
    tokio::time::timeout(DEADLINE, has_both).await.expect("in time").expect("the stream is open");
}

/// A host of the type `a` on the older protocol. Returns the hosts in its last table.
async fn on_ring(tasks: &mut JoinSet<()>, port: u16, name: &str) -> watch::Receiver<BTreeSet<String>> {
    let connect = || async { PlacementClient::connect(format!("http://127.0.0.1:{port}")).await.ok() };
    let mut client = testkit::wait_until("the port is open", DEADLINE, connect).await;
    let (id, namespace, entities) = ("app".into(), "ns".into(), vec!["a".into()]);
    let report = RingHost { name: name.into(), id, namespace, entities, operation: 1, ..RingHost::default() };
    let ((up, messages), (table, tables)) = (mpsc::channel(8), watch::channel(BTreeSet::new()));
    up.send(report.clone()).await.expect("the queue is new");
    let mut orders = client.report_dapr_status(ReceiverStream::new(messages)).await.expect("a stream").into_inner();
    tasks.spawn(async move {
        while let Ok(Some(order)) = orders.message().await {
            if let Some(mut tables) = order.tables {
                table.send_replace(tables.entries.remove("a").unwrap_or_default().load_map.into_keys().collect());
            }
            let operation = HostOperation::from_str_name(&order.operation.to_uppercase()).expect("an operation").into();
            drop(up.send(RingHost { operation, version: Some(order.version), ..report.clone() }).await);
        }
    });
    tables
}

#[tokio::test]
async fn a_placement_service_that_a_sidecar_names_has_the_actors_for_as_long_as_it_runs() {
    let (server, port) = (start(&[ENABLED]).await, testkit::free_port());
    let mut sidecar = server.sidecar("app").await;
    let _jobs = watch_jobs(&mut sidecar, None, &[]).await;
    let mut hosts = sidecar.hosts().await;
    leader(&mut hosts).await;
    let mut host = ActorHost::open(&sidecar, "h1", &["a"]).await;
    host.until("a: h1").await;

    // It accepts connections and is silent, like a placement service that is overloaded.
    let placement = TcpListener::bind(("127.0.0.1", port)).await.expect("the port is free");
    let _named = watch_jobs(&mut sidecar, None, &[format!("127.0.0.1:{port}")]).await;
    assert_eq!(host.end().await.message(), "scheduler lost placement leadership");
    until_elsewhere(&mut hosts).await;
    let refusal = ActorHost::try_open(&sidecar, "h1", &["a"]).await.err().expect("it is refused");
    assert_eq!(refusal.message(), r#"scheduler "dapr-scheduler-server-0" is not the placement leader"#);
    drop(placement);
    leader(&mut hosts).await;
    ActorHost::open(&sidecar, "h1", &["a"]).await.until("a: h1").await;
}

#[tokio::test]
async fn the_loss_of_the_leader_disturbs_no_host_of_another_replica() {
    let (_alone, peers) = (ONE_CLUSTER.lock().await, peers());
    let start = |number| Server::replica_with(number, &peers, &[ENABLED, "--placement-leader-address=any:443"]);
    let mut servers = Vec::from(<[_; 3]>::from(tokio::join!(start(0), start(1), start(2))));
    let vote = || async { servers.iter().all(|server| server.scheduler.node.status().voters == 3).then_some(()) };
    testkit::wait_until("all replicas have votes", DEADLINE, vote).await;
    servers.sort_by_key(Server::leads);
    let (mut sidecars, mut jobs, mut hosts) = (Vec::new(), Vec::new(), Vec::new());
    for (server, name) in servers.iter().zip(["h1", "h2", "h3"]) {
        let mut sidecar = server.sidecar("app").await;
        jobs.push(watch_jobs(&mut sidecar, None, &[]).await);
        hosts.push(ActorHost::open(&sidecar, name, &["a"]).await);
        sidecars.push(sidecar);
    }
    assert_eq!(leader(&mut sidecars[0].hosts().await).await, "any:443");
    for host in &mut hosts {
        host.until("a: h1 h2 h3").await;
    }
    let updates = hosts[0].updates();

    // `stop` does not wait until the last messages are sent, as the process does.
    let stopping = servers.pop().expect("the leader");
    stopping.scheduler.tasks.stop_token().cancel();
    assert_eq!(hosts[2].end().await.message(), "placement is shutting down");
    stopping.stop().await;
    let elected = || async { servers.iter().any(Server::leads).then_some(()) };
    testkit::wait_until("another replica leads", DEADLINE, elected).await;
    let mut back = ActorHost::open(&sidecars[1], "h3", &["a"]).await;
    assert_eq!(back.first_tables().await, "a: h1 h2 h3");
    let _new = ActorHost::open(&sidecars[1], "h4", &["b"]).await;
    hosts[0].until("a: h1 h2 h3, b: h4").await;
    assert_eq!(hosts[0].updates(), updates + 1, "only the type of the new host has changed");
}

#[tokio::test]
async fn a_host_whose_connection_is_silent_is_held_and_one_that_hangs_up_is_not() {
    let server = start(&[ENABLED]).await;
    let (mut sidecar, mut tasks) = (server.sidecar("app").await, JoinSet::new());
    let _jobs = watch_jobs(&mut sidecar, None, &[]).await;
    let (distant, is_cut) = cable(&mut tasks, server.scheduler.address).await;
    let distant = Sidecar::connect(distant, "app").await.expect("it listens");
    let mut near = ActorHost::open(&sidecar, "h1", &["a"]).await;
    let (mut silent, leaving) =
        (ActorHost::open(&distant, "h2", &["a"]).await, ActorHost::open(&sidecar, "h3", &["a"]).await);
    near.until("a: h1 h2 h3").await;
    drop(leaving);
    silent.until("a: h1 h2").await;
    is_cut.send_replace(true);
    let is_held = || async {
        let namespaces = server.scheduler.placement.hub.summaries().await?;
        let hosts: Vec<_> = namespaces[0].hosts.iter().map(|(host, stream)| (&*host.name, stream.is_some())).collect();
        assert_eq!(hosts.len(), 2, "h2 has left the table at once");
        hosts.contains(&("h2", false)).then_some(())
    };
    testkit::wait_until("the host is held", DEADLINE, is_held).await;
}

/// Forwards one connection until it is cut, and then keeps it open.
async fn cable(tasks: &mut JoinSet<()>, server: SocketAddr) -> (SocketAddr, watch::Sender<bool>) {
    let (listener, (cut, mut is_cut)) =
        (TcpListener::bind("127.0.0.1:0").await.expect("a port"), watch::channel(false));
    let address = listener.local_addr().expect("it is bound");
    tasks.spawn(async move {
        let (mut near, _) = listener.accept().await.expect("a connection");
        let mut far = TcpStream::connect(server).await.expect("it listens");
        tokio::select! {
            _ = tokio::io::copy_bidirectional(&mut near, &mut far) => {}
            () = async { drop(is_cut.wait_for(|is_cut| *is_cut).await) } => {}
        }
        std::future::pending::<()>().await;
    });
    (address, cut)
}

#[tokio::test]
async fn a_reminder_goes_to_the_host_that_owns_its_actor_by_the_hash_in_use() {
    let addresses = [1, 2, 3].map(|number| std::sync::Arc::<str>::from(format!("10.0.0.{number}:50002")));
    let (ring, actors) = (Ring::new(&addresses), ["actor-1", "actor-2", "actor-3", "actor-4", "actor-5", "0"]);
    let on_ring = actors.map(|id| addresses.iter().position(|host| Some(host) == ring.owner(id)).expect("an owner"));
    // Owners by Dapr 1.19's own hash.
    let by_rendezvous = [1, 2, 0, 0, 2, 1];
    assert_ne!(on_ring, by_rendezvous);
    for (flags, owners) in [(&[][..], on_ring), (&[ENABLED][..], by_rendezvous)] {
        let server = start(flags).await;
        let (mut sidecar, mut streams) = (server.sidecar("app").await, Vec::new());
        sidecar.hosts().await.next().await;
        for address in &addresses {
            streams.push(watch_jobs(&mut sidecar, Some(address), &[]).await);
        }
        for (id, owner) in actors.into_iter().zip(owners) {
            sidecar.schedule(&sidecar.reminders("a", id), id, once("0s")).await.expect("it is stored");
            assert_eq!(streams[owner].next().await.name, id, "{flags:?}");
        }
        // A sidecar before 1.19 may own any actor.
        streams.push(watch_jobs(&mut sidecar, None, &[]).await);
        for name in ["w", "x", "y", "z"] {
            sidecar.schedule(&sidecar.reminders("a", "0"), name, once("0s")).await.expect("it is stored");
        }
        for stream in &mut streams {
            stream.next().await;
        }
    }
}
