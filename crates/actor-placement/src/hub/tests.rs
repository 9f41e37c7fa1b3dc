//! Tests of a leader with a simulated follower.

use std::collections::BTreeSet;

use bytes::Bytes;
use futures::{FutureExt as _, StreamExt as _};
use http_body_util::BodyExt;
use hyper::body::Frame;
use identity::{ControlPlaneService, Namespace, Security, SpiffeId, TrustDomain};
use raft::{Node, Options, Store};
use testkit::disk::{Disk, Harm};
use testkit::wait_until;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::body::Body;
use tonic::{Code, Status};

use super::coordinator::GATHER;
use super::messages::{Announce, End, FollowerMessage, LeaderMessage, Orders, Stream, ToFollower, ToLeader};
use super::*;
use crate::clock::Clock;
use crate::consensus::{Consensus, node_id};
use crate::core::{
    Bounds, Host, Limits, Operation, OrderId, OrderKind, Protocol, STREAMS_GONE_AFTER, Settings, SidecarVersion,
};
use crate::ledgers::ReplicatedState;
use crate::link::{Links, LinksTask};
use crate::metrics::{HostNamespace, Metrics, OfReplica, OfSidecarVersion};

const DEADLINE: Duration = Duration::from_secs(20);
const ASK: Duration = Duration::from_millis(100);
const FOLLOWER: u64 = 7;

struct Leader {
    consensus: Consensus,
    gate: watch::Sender<Gate>,
    disk: Disk,
    clock: Clock,
    hub: HubHandle,
    links: Links,
    metrics: Metrics,
    _tasks: JoinSet<()>,
    /// On the real clock, the hub would take a busy machine for a suspension, and its follower for lost.
    _stepped: JoinSet<()>,
}

fn options() -> Options {
    let me = raft::Member { name: "p0".into(), address: "127.0.0.1:0".into() };
    Options {
        members: [(me.name.clone(), me.address.clone())].into(),
        me,
        discovery: raft::Discovery::default(),
        shrinking: raft::Shrinking::WhenMembersStop,
        bootstrap_delay: Duration::ZERO,
        force_new_cluster: false,
        snapshot_after: None,
    }
}

impl Leader {
    async fn start(settings: Settings) -> Self {
        let (stepped, disk, clock) = (testkit::clock::stepped(), Disk::default(), Clock::start());
        let plug = disk.plug_in();
        let store = Store::open_on(plug.clone(), plug.settling()).unwrap();
        let (domain, namespace) = (TrustDomain::parse("td").unwrap(), Namespace::parse("ns").unwrap());
        let identity = SpiffeId::control_plane(domain, namespace, ControlPlaneService::Placement);
        let wire = Arc::new(raft::Channels::new(Security::Plaintext, identity));
        let (node, machine, parts) = Node::start::<ReplicatedState>(options(), store, wire).await.unwrap();
        let (consensus, changes) = Consensus::new(node.clone(), machine);
        let (metrics, gate) = (Metrics::unregistered(), watch::Sender::new(Gate { ring: true, rendezvous: true }));
        let hub_parts = HubParts {
            consensus: consensus.clone(),
            clock: clock.clone(),
            metrics: metrics.clone(),
            gate: gate.subscribe(),
        };
        let (task, hub) = Hub::new(HubOptions { settings, replication_factor: 100, replicas: 1 }, hub_parts);
        let (links_task, links) = LinksTask::new(hub.clone(), consensus.leadership());
        let (mut tasks, stop) = (JoinSet::new(), CancellationToken::new());
        for (_, task) in parts.into_futures(&stop) {
            tasks.spawn(task);
        }
        tasks.spawn(task.run(stop.clone()));
        tasks.spawn(links_task.run(stop));
        let (following, mut of_raft) = (consensus.clone(), node.leadership());
        tasks.spawn(async move {
            loop {
                changes.send_replace(following.describe(*of_raft.borrow_and_update()));
                of_raft.changed().await?;
            }
        });
        let mut leadership = consensus.leadership();
        timeout(DEADLINE, leadership.wait_for(Leadership::is_leading)).await.unwrap().unwrap();
        let mut ended = JoinSet::new();
        ended.spawn(async move {
            while let Some(task) = tasks.join_next().await {
                task.unwrap().unwrap();
            }
        });
        Self { consensus, gate, disk, clock, hub, links, metrics, _tasks: ended, _stepped: stepped }
    }

    /// Connects a follower that carries these streams.
    async fn link(&self, streams: Vec<Stream>) -> Follower {
        let (to_leader, queue) = mpsc::channel(64);
        let to_follower = self.links.accept(ReceiverStream::new(queue).map(Ok).boxed()).await.unwrap();
        let follower = Follower { to_leader, to_follower };
        follower.say(FollowerMessage::Announce(Announce { replica: FOLLOWER, streams })).await;
        follower
    }

    /// Opens a stream of a 1.17 sidecar that this replica carries itself.
    async fn open(&self) -> (StreamId, NamespaceHandle, Body) {
        let (outbox, orders, _closed) = Outbox::new(Protocol::Ring);
        let stream = StreamId { replica: node_id("p0"), seq: 1 };
        let namespace: Arc<str> = "ns".into();
        let hub = self.hub.of_namespace(namespace.clone());
        let (host, sidecar_version) = (with_single_updates(1), SidecarVersion::V117);
        hub.send(Input::Opened { stream, namespace, host, sidecar_version, outbox }).await;
        (stream, hub, orders)
    }

    /// Another hub of this replica, which does only what the test calls.
    fn idle_hub(&self, replicas: usize) -> Hub {
        self.idle_hub_with(Settings::default(), replicas)
    }

    fn idle_hub_with(&self, settings: Settings, replicas: usize) -> Hub {
        let (consensus, clock, metrics) = (self.consensus.clone(), self.clock.clone(), self.metrics.clone());
        let options = HubOptions { settings, replication_factor: 100, replicas };
        Hub::new(options, HubParts { consensus, clock, metrics, gate: self.gate.subscribe() }).0
    }

    /// The hub of a follower whose only stream ended after its leader had stopped handling messages.
    fn follower_of_a_lost_leader(&self) -> Hub {
        let mut hub = self.idle_hub(3);
        hub.local.renew_lease(self.clock.now());
        let (stream, _orders) = open(&mut hub, 1);
        let _unread = connect(&mut hub, 1);
        hub.take(Input::Closed { stream, ending: Ending::HalfClosed });
        hub
    }

    /// Number of namespaces whose first round has started.
    async fn rounds(&self) -> usize {
        self.hub.summaries().await.unwrap().iter().filter(|namespace| namespace.version > 0).count()
    }

    async fn finished(&self, rounds: u64) {
        let finished = async || (self.metrics.rounds.get() == rounds).then_some(());
        wait_until("finished rounds", DEADLINE, finished).await;
    }
}

struct Follower {
    to_leader: mpsc::Sender<ToLeader>,
    to_follower: mpsc::Receiver<Result<ToFollower, Status>>,
}

impl Follower {
    async fn say(&self, message: FollowerMessage) {
        self.to_leader.send(ToLeader { message: Some(message) }).await.unwrap();
    }

    /// The leader's next message that is not a lease.
    async fn next(&mut self) -> LeaderMessage {
        let next = async {
            loop {
                match timeout(ASK, self.to_follower.recv()).await {
                    Err(_elapsed) => self.say(FollowerMessage::Ask(0)).await,
                    Ok(down) => match down.expect("the link lasts").unwrap().message.unwrap() {
                        LeaderMessage::Granted(_) => {}
                        message => return message,
                    },
                }
            }
        };
        timeout(DEADLINE, next).await.unwrap()
    }

    async fn next_orders(&mut self) -> Orders {
        loop {
            if let LeaderMessage::Orders(orders) = self.next().await {
                return orders;
            }
        }
    }

    async fn next_end(&mut self) -> End {
        loop {
            if let LeaderMessage::End(end) = self.next().await {
                return end;
            }
        }
    }
}

/// Opens a stream of a 1.17 sidecar that the hub carries itself.
fn open(hub: &mut Hub, seq: u64) -> (StreamId, Body) {
    let (outbox, orders, _closed) = Outbox::new(Protocol::Ring);
    let stream = StreamId { replica: node_id("p0"), seq };
    let state = StreamState::new(stream, host(seq), SidecarVersion::V117, hub.context.clock.now());
    hub.open(&"ns".into(), state, outbox);
    (stream, orders)
}

fn acknowledgement(operation: Operation, version: u64) -> Message {
    Message { operation, version: Some(version), entities: Vec::new() }
}

async fn next_frame(orders: &mut Body) -> Frame<Bytes> {
    timeout(DEADLINE, orders.frame()).await.unwrap().unwrap().unwrap()
}

/// Connects a follower to a leader, and returns its messages for that leader.
fn connect(hub: &mut Hub, link: u64) -> mpsc::Receiver<ToLeader> {
    let (to_leader, messages) = mpsc::channel(64);
    hub.take(Input::LeaderConnected(Uplink::new(link, to_leader, oneshot::channel().0)));
    messages
}

/// Reads the waiting messages of a follower. Returns for each announced stream whether it has ended, and the time of
/// the last request for a lease.
fn read(messages: &mut mpsc::Receiver<ToLeader>) -> (Vec<bool>, u64) {
    let (mut ended, mut asked) = (Vec::new(), 0);
    while let Ok(ToLeader { message: Some(message) }) = messages.try_recv() {
        match message {
            FollowerMessage::Announce(announce) => ended.extend(announce.streams.iter().map(|stream| stream.ended)),
            FollowerMessage::Ask(time) => asked = time,
            other => panic!("{other:?}"),
        }
    }
    (ended, asked)
}

fn host(seq: u64) -> Host {
    let name: Arc<str> = format!("h{seq}").into();
    Host { id: name.clone(), name, port: 0, api_level: 20, leased: false, entities: vec!["a".into()] }
}

/// A host without an API level, which gets no extra UPDATE before its first table.
fn with_single_updates(seq: u64) -> Host {
    Host { api_level: 0, ..host(seq) }
}

/// A new stream of a 1.17 sidecar.
fn stream(namespace: &str, seq: u64) -> Stream {
    let (id, now) = (StreamId { replica: FOLLOWER, seq }, Moment::default());
    messages::describe(
        now,
        &namespace.into(),
        &StreamState::new(id, with_single_updates(seq), SidecarVersion::V117, now),
    )
}

#[tokio::test]
async fn a_link_holds_an_order_for_each_of_thousands_of_namespaces() {
    const NAMESPACES: u64 = 3000;
    let leader = Leader::start(Settings::default()).await;
    let streams = (0..NAMESPACES).map(|seq| stream(&format!("ns{seq}"), seq)).collect();
    let mut follower = leader.link(streams).await;
    wait_until("a round in each namespace", DEADLINE, || async {
        follower.say(FollowerMessage::Ask(0)).await;
        (leader.rounds().await as u64 == NAMESPACES).then_some(())
    })
    .await;
    let mut locked = BTreeSet::new();
    while locked.len() as u64 != NAMESPACES {
        locked.extend(follower.next_orders().await.seqs);
    }
}

#[tokio::test]
async fn streams_that_end_for_one_reason_end_by_one_message() {
    let limits = Limits { lock: Duration::from_millis(200), ..Settings::default().limits };
    let leader = Leader::start(Settings { limits, ..Settings::default() }).await;
    let mut follower = leader.link((0..100).map(|seq| stream("ns", seq)).collect()).await;
    assert_eq!(follower.next_orders().await.seqs.len(), 100);
    let End { seqs, code, .. } = follower.next_end().await;
    assert_eq!((seqs.len(), code), (100, Code::DeadlineExceeded.into()));
    assert_eq!(leader.metrics.timeouts.get_or_create(&OfSidecarVersion { sidecar_version: "1.17" }).get(), 100);
}

/// A 1.16 sidecar unlocks itself 15 s after a LOCK, and a later UNLOCK would leave it blocked.
#[tokio::test]
async fn a_lock_that_is_older_than_the_leader_ends_in_time() {
    let leader = Leader::start(Settings::default()).await;
    let limit = Settings::default().limits.v116_unlock;
    let (id, start) = (StreamId { replica: FOLLOWER, seq: 1 }, Moment::default());
    let state =
        StreamState { lock: 1, locked: Some(start), ..StreamState::new(id, host(1), SidecarVersion::V116, start) };
    let locked = messages::describe(start + limit, &"ns".into(), &state);
    // The round waits for the other sidecar.
    let mut follower = leader.link(vec![locked, stream("ns", 2)]).await;
    assert_eq!(follower.next_end().await.seqs, [1]);
}

#[tokio::test]
async fn an_acknowledgement_in_time_counts_even_if_it_is_read_late() {
    let lock = Duration::from_millis(200);
    let limits = Limits { lock, ..Settings::default().limits };
    let leader = Leader::start(Settings { limits, ..Settings::default() }).await;
    let (stream, hub, mut orders) = leader.open().await;
    assert!(next_frame(&mut orders).await.is_data());
    let message = acknowledgement(Operation::Lock, 1);
    hub.send(Input::Received { stream, message }).await;
    // The hub runs on this thread, so it cannot read anything until the limit has expired.
    tokio::time::advance(lock + Duration::from_millis(2)).await;
    assert!(next_frame(&mut orders).await.is_data(), "the stream was ended");
}

#[tokio::test]
async fn a_suspended_replica_ends_its_streams_before_it_handles_messages() {
    let leader = Leader::start(Settings::default()).await;
    let (stream, hub, mut orders) = leader.open().await;
    for operation in [Operation::Lock, Operation::Update, Operation::Unlock] {
        assert!(next_frame(&mut orders).await.is_data());
        let message = acknowledgement(operation, 1);
        hub.send(Input::Received { stream, message }).await;
    }
    leader.finished(1).await;
    leader.clock.leap(Duration::from_secs(10));
    let message = Message { operation: Operation::Report, version: None, entities: vec!["b".into()] };
    hub.send(Input::Received { stream, message }).await;
    assert!(next_frame(&mut orders).await.is_trailers(), "an order");
}

#[tokio::test]
async fn sidecars_that_waited_for_the_first_leader_share_a_round() {
    let leader = Leader::start(Settings::default()).await;
    let mut hub = leader.idle_hub(3);
    hub.follow_leadership();
    let mut orders = Vec::new();
    for seq in [1, 2] {
        orders.push(open(&mut hub, seq).1);
        leader.clock.leap(GATHER / 3);
        hub.tick();
    }
    assert!(orders.iter_mut().all(|body| body.frame().now_or_never().is_none()), "the round does not wait");
    leader.clock.leap(GATHER / 2);
    hub.tick();
    assert!(orders.iter_mut().all(|body| body.frame().now_or_never().is_some()), "not all are locked");
    assert_eq!(hub.summaries().unwrap()[0].version, 1);
}

/// The process was suspended after Raft had confirmed its leadership, and before the hub heard of that.
#[tokio::test]
async fn a_leadership_from_before_a_suspension_saves_no_stream() {
    let leader = Leader::start(Settings::default()).await;
    let mut hub = leader.idle_hub(1);
    hub.notice_suspension(leader.clock.now());
    hub.local.renew_lease(leader.clock.now());
    let (_, mut orders) = open(&mut hub, 1);
    leader.clock.leap(Duration::from_secs(10));
    hub.follow_leadership();
    assert!(hub.coordinator.is_some());
    assert!(next_frame(&mut orders).await.is_trailers(), "an order");
}

/// The process was suspended after Raft had committed the table.
#[tokio::test]
async fn a_table_from_before_a_suspension_is_not_sent() {
    let leader = Leader::start(Settings::default()).await;
    let mut hub = leader.idle_hub(1);
    hub.follow_leadership();
    let (stream, mut orders) = open(&mut hub, 1);
    assert!(next_frame(&mut orders).await.is_data(), "no LOCK");
    hub.take(Input::Received { stream, message: acknowledgement(Operation::Lock, 1) });
    let committed = timeout(DEADLINE, Coordinator::next_proposed(hub.coordinator.as_mut())).await.unwrap();
    leader.clock.leap(Duration::from_secs(10));
    hub.proposed(committed.unwrap().unwrap());
    assert!(next_frame(&mut orders).await.is_trailers(), "an order");
}

/// Otherwise the next leader would hold the host, and no other one would gain actors meanwhile.
#[tokio::test]
async fn the_end_of_a_stream_is_reported_until_a_leader_has_received_it() {
    let leader = Leader::start(Settings::default()).await;
    let mut hub = leader.follower_of_a_lost_leader();
    // The second leader is lost before it answers.
    assert_eq!(read(&mut connect(&mut hub, 2)).0, [true]);
    let mut messages = connect(&mut hub, 3);
    assert_eq!(read(&mut messages).0, [true]);
    leader.clock.leap(CHECK_INTERVAL);
    hub.check();
    let (_, asked) = read(&mut messages);
    hub.take(Input::LeaderMessage { link: 3, message: LeaderMessage::Granted(asked) });
    assert!(read(&mut connect(&mut hub, 4)).0.is_empty());
}

/// The sidecar may have moved to another replica long ago.
#[tokio::test]
async fn the_end_of_a_stream_is_not_reported_after_the_lease_has_expired() {
    let leader = Leader::start(Settings::default()).await;
    let mut hub = leader.follower_of_a_lost_leader();
    leader.clock.leap(STREAMS_GONE_AFTER);
    hub.check();
    assert!(read(&mut connect(&mut hub, 2)).0.is_empty());
}

#[tokio::test]
async fn a_leader_starts_no_round_while_it_hands_leadership_over() {
    let leader = Leader::start(Settings::default()).await;
    let mut follower = leader.link(vec![stream("first", 1)]).await;
    follower.next_orders().await;
    // Sends to the hub itself, because a message on the link could arrive after the number of rounds was read.
    let rounds_after_opening = async |namespace: &str, seq: u64| {
        let message = FollowerMessage::Opened(stream(namespace, seq));
        leader.hub.send(Input::FollowerMessage { replica: FOLLOWER, link: 0, message }).await;
        leader.rounds().await
    };
    assert_eq!(rounds_after_opening("second", 2).await, 2);
    leader.hub.send(Input::Enter(Stage::Leaving)).await;
    assert_eq!(rounds_after_opening("third", 3).await, 2, "sidecars got a LOCK");
}

#[tokio::test]
async fn sidecars_that_have_the_new_table_are_unlocked_while_leadership_is_handed_over() {
    let leader = Leader::start(Settings::default()).await;
    let (own, hub, mut orders) = leader.open().await;
    let mut follower = leader.link(vec![stream("other", 2)]).await;
    for (kind, operation) in [(OrderKind::Lock, Operation::Lock), (OrderKind::Update, Operation::Update)] {
        assert!(next_frame(&mut orders).await.is_data());
        assert_eq!(messages::read_order(&follower.next_orders().await), Some(OrderId { kind, version: 1 }));
        if kind == OrderKind::Update {
            leader.hub.send(Input::Enter(Stage::Leaving)).await;
            // The hub answers after it has read that.
            assert_eq!(leader.rounds().await, 2);
        }
        let message = acknowledgement(operation, 1);
        follower.say(FollowerMessage::Received(messages::received(2, &message))).await;
        hub.send(Input::Received { stream: own, message }).await;
    }
    assert!(next_frame(&mut orders).await.is_data(), "the sidecar of this replica stays locked");
    assert_eq!(
        messages::read_order(&follower.next_orders().await),
        Some(OrderId { kind: OrderKind::Unlock, version: 1 })
    );
}

#[tokio::test]
async fn a_panic_in_one_namespace_ends_only_its_streams() {
    let leader = Leader::start(Settings::default()).await;
    // The next version overflows, which panics.
    let poisoned = Stream { lock: u64::MAX, ..stream("bad", 1) };
    let mut follower = leader.link(vec![poisoned, stream("good", 2)]).await;
    let end = follower.next_end().await;
    assert_eq!((end.seqs, end.code), (vec![1], Code::Internal.into()));
    follower.say(FollowerMessage::Opened(stream("bad", 3))).await;
    let mut locked = BTreeSet::new();
    while locked.len() < 2 {
        locked.extend(follower.next_orders().await.seqs);
    }
    assert_eq!(locked, [2, 3].into());
    assert_eq!(leader.metrics.failed_namespaces.get(), 1);
}

#[tokio::test]
async fn a_namespace_that_stays_empty_leaves_neither_metrics_nor_replicated_state() {
    let settings = Settings { forget: Duration::from_millis(200), ..Settings::default() };
    let leader = Leader::start(settings).await;
    let mut follower = leader.link(vec![stream("ns", 1)]).await;
    follower.next_orders().await;
    let label = HostNamespace { host_namespace: "ns".into() };
    let has_metrics = || leader.metrics.runtimes.get(&label).is_some();
    assert!(has_metrics());
    follower.say(FollowerMessage::Closed(1)).await;
    wait_until("no metrics", DEADLINE, async || (!has_metrics()).then_some(())).await;
    assert!(leader.consensus.ledgers().is_empty());
}

#[tokio::test]
async fn no_namespace_can_use_up_the_room_of_the_others() {
    let all_table_bytes = 30 * host(100).entry().unwrap().table_bytes("h100");
    let bounds = Bounds { all_table_bytes, ..Bounds::default() };
    let leader = Leader::start(Settings { bounds, ..Settings::default() }).await;
    let mut follower = leader.link(Vec::new()).await;
    for (namespace, first) in [("greedy", 100), ("late", 200)] {
        for seq in first..first + 25 {
            follower.say(FollowerMessage::Opened(stream(namespace, seq))).await;
        }
    }
    let mut refused = Vec::new();
    while refused.len() < 5 + 19 {
        let end = follower.next_end().await;
        assert_eq!(end.code, i32::from(Code::ResourceExhausted), "{}", end.text);
        refused.extend(end.seqs);
    }
    assert_eq!(refused, (120..125).chain(206..225).collect::<Vec<_>>());
    follower.say(FollowerMessage::Opened(stream("modest", 300))).await;
    while follower.next_orders().await.seqs != [300] {}
}

#[tokio::test]
async fn followers_and_suspensions_are_counted() {
    let leader = Leader::start(Settings::default()).await;
    let metrics = &leader.metrics;
    let _follower = leader.link(Vec::new()).await;
    let label = OfReplica { replica: FOLLOWER.to_string() };
    let age = || metrics.link_age.get(&label).map(|age| age.get());
    wait_until("the age of a link", DEADLINE, async || age().filter(|age| *age > 0.0)).await;
    assert_eq!(metrics.linked_replicas.get(), 1);
    leader.clock.leap(Duration::from_secs(2));
    wait_until("a pause", DEADLINE, async || (metrics.pauses.get() == 1).then_some(())).await;
    wait_until("no link, for it was silent", DEADLINE, async || age().is_none().then_some(())).await;
}

#[tokio::test]
async fn the_lease_of_a_leader_whose_disk_hangs_grows_old() {
    let leader = Leader::start(Settings::default()).await;
    let mut follower = leader.link(vec![stream("ns", 1)]).await;
    let Orders { version, .. } = follower.next_orders().await;
    assert!(leader.metrics.lease_age.get() < 1.0);
    leader.disk.harm(Some(Harm::Hangs));
    let operation = acknowledgement(Operation::Lock, version);
    follower.say(FollowerMessage::Received(messages::received(1, &operation))).await;
    wait_until("an old lease", DEADLINE, async || (leader.metrics.lease_age.get() > 2.0).then_some(())).await;
}

#[tokio::test]
async fn a_sidecar_keeps_its_lease_if_the_keepalive_has_ended_its_stream() {
    let leader = Leader::start(Settings::default()).await;
    let stream = |seq| StreamId { replica: node_id("p0"), seq };
    let silent = |stream| Input::Cut { stream, cut: Cut::Silent, ending: Ending::HalfClosed };
    let expired = |stream| Input::Closed { stream, ending: Ending::HalfClosed };
    for (end, leased) in [(silent as fn(_) -> _, 1), (expired, 0)] {
        let mut hub = leader.idle_hub(3);
        hub.local.renew_lease(leader.clock.now());
        let open = |hub: &mut Hub, seq| {
            let (outbox, orders, _closed) = Outbox::new(Protocol::Ring);
            let state = StreamState::new(stream(seq), host(1), SidecarVersion::V118, leader.clock.now());
            hub.open(&"ns".into(), state, outbox);
            orders
        };
        for seq in 1..=3 {
            let _orders = open(&mut hub, seq);
            let mut lock = translator::Delivery::new(OrderId { kind: OrderKind::Lock, version: 1 }, Bytes::new());
            assert!(hub.local.deliver(stream(seq), &mut lock).is_ok());
            hub.take(end(stream(seq)));
        }
        let _last = open(&mut hub, 4);
        assert_eq!((hub.local.count(), hub.local.count_leased()), (1, leased));
    }
}

/// Another replica may lead by then, and give the actors of their hosts to others.
#[tokio::test]
async fn a_leader_whose_disk_hangs_ends_its_own_streams() {
    let leader = Leader::start(Settings::default()).await;
    let (stream, hub, mut orders) = leader.open().await;
    assert!(next_frame(&mut orders).await.is_data());
    leader.disk.harm(Some(Harm::Hangs));
    let message = acknowledgement(Operation::Lock, 1);
    hub.send(Input::Received { stream, message }).await;
    // It still leads, and gives orders, for as long as the disk may only be slow.
    let mut leadership = leader.consensus.leadership();
    timeout(DEADLINE, leadership.wait_for(|now| !now.is_leading())).await.unwrap().unwrap();
    let rest = timeout(STREAMS_GONE_AFTER, BodyExt::collect(orders)).await.unwrap().unwrap();
    let end = Status::from_header_map(rest.trailers().unwrap()).unwrap();
    assert_eq!(end.message(), "lost leadership");
}

#[tokio::test]
async fn a_slow_disk_shows_as_time_for_which_a_table_waits_to_be_replicated() {
    let leader = Leader::start(Settings::default()).await;
    let mut follower = leader.link(vec![stream("ns", 1)]).await;
    let Orders { version, .. } = follower.next_orders().await;
    leader.disk.harm(Some(Harm::Slow(Duration::from_millis(700))));
    let operation = acknowledgement(Operation::Lock, version);
    follower.say(FollowerMessage::Received(messages::received(1, &operation))).await;
    wait_until("a table that waits", DEADLINE, async || (leader.metrics.commit_seconds.get() > 0.0).then_some(()))
        .await;
}
