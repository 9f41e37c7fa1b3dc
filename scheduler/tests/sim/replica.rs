//! The process of a replica: what `scheduler::start` and `scheduler::run` do, without sockets.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use identity::{ControlPlaneService, Namespace, Security, SpiffeId, TrustDomain};
use parking_lot::Mutex;
use prometheus_client::registry::Registry;
use proto::jobs::v1::links_client::LinksClient;
use raft::{
    Credentials, Discovery, Follower as _, LogLimits, Member, Node, Options, PeerService, Roster, Shrinking,
    SuccessionTask, Suspension, Uplink,
};
use runtime::{BoxError, CancellationToken};
use scheduler::core::Quotas;
use scheduler::grpc::{LeaderClient, SidecarService};
use scheduler::hub::{Hub, HubHandle, HubParts, LinksService};
use scheduler::job_store::JobStore;
use scheduler::limits::Limits;
use scheduler::metrics::Metrics;
use scheduler::replica::Replica;
use scheduler::scaling::{OTHERS_LEAVE_LIMIT, wait_for_turn};
use scheduler::stopping::{self, AddressFate};
use scheduler::{codec, upkeep};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep, timeout};

use crate::drive::Drive;
use crate::network::{SERVICE, Wire};
use crate::stateful_set::Template;
use crate::world::{World, ms};
use crate::{HEALS, Mistake};

/// So short that a replica needs a snapshot after some seconds away.
const LOG: LogLimits = LogLimits { keep: 2 << 10, most: 64 << 10 };

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum State {
    #[default]
    Running,
    Suspended,
    Ended,
    /// Its machine is gone, and closes no connection.
    Lost,
}

/// What a started replica serves.
#[derive(Clone)]
pub struct Parts {
    pub replica: Replica,
    pub hub: HubHandle,
    pub jobs: JobStore,
    pub peers: PeerService,
    /// Only for streams. It would forward calls over sockets.
    pub sidecars: SidecarService,
}

/// A replica or a sidecar.
#[derive(Default)]
pub struct Process {
    pub ordinal: usize,
    pub address: String,
    pub sigterm: CancellationToken,
    state: Mutex<State>,
    parts: Mutex<Option<Parts>>,
    suspension: Suspension,
    ended: CancellationToken,
}

fn name(ordinal: usize) -> String {
    format!("scheduler-{ordinal}")
}

impl Process {
    pub fn new(ordinal: usize, address: String) -> Arc<Self> {
        Arc::new(Self { ordinal, address, ..Self::default() })
    }

    pub fn name(&self) -> String {
        name(self.ordinal)
    }

    pub fn state(&self) -> State {
        *self.state.lock()
    }

    /// Also true while it is suspended.
    pub fn runs(&self) -> bool {
        !self.ended.is_cancelled()
    }

    pub fn parts(&self) -> Option<Parts> {
        self.parts.lock().clone()
    }

    /// The task is suspended with the process, and ends with it.
    pub fn spawn(&self, world: &Arc<World>, task: impl Future<Output = ()> + Send + 'static) {
        let (ended, task) = (self.ended.clone(), self.suspension.include(task));
        world.spawn(async move {
            tokio::select! {
                biased;
                () = ended.cancelled() => {}
                () = task => {}
            }
        });
    }

    pub fn set_state(&self, world: &Arc<World>, state: State) {
        if !self.runs() {
            return;
        }
        world.note(format_args!("{} is {state:?}", self.name()));
        *self.state.lock() = state;
        if state == State::Suspended {
            return self.suspension.begin();
        }
        self.suspension.end(world.draw("backwards", 0..2) == 0);
        if state != State::Running {
            self.ended.cancel();
            // Its disk and the network ignore what Raft does until then.
            if let Some(Parts { replica, .. }) = self.parts.lock().take() {
                world.spawn(async move { replica.node.shutdown().await });
            }
        }
    }
}

/// The StatefulSet, as the API server shows it.
struct Wanted(Arc<World>);

impl std::fmt::Debug for Wanted {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Wanted")
    }
}

impl Roster for Wanted {
    fn unwanted(&self, mut names: Vec<String>) -> BoxFuture<'_, Vec<String>> {
        names.retain(|pod| !(0..self.0.template().replicas).any(|ordinal| name(ordinal) == *pod));
        Box::pin(std::future::ready(names))
    }
}

fn options(Wire { world, from, .. }: &Wire, template: Template) -> Options {
    let member = |ordinal| (name(ordinal), format!("{}:1", name(ordinal)));
    let (name, address) = member(from.ordinal);
    let own_ip = from.address.parse().ok().map(|own: SocketAddr| own.ip());
    Options {
        me: Member { name, address },
        members: (0..template.replicas).map(member).collect(),
        discovery: Discovery { own_ip, any_member: Some(SERVICE.into()) },
        shrinking: match world.mistake {
            Some(Mistake::Shrinks) => Shrinking::WhenMembersStop,
            _ => Shrinking::WhenUnwanted(Arc::new(Wanted(world.clone()))),
        },
        founding_delay: ms(if template.replicas > 1 { 1000 } else { 0 }),
        force_new_cluster: template.forced == Some(from.ordinal),
        snapshot_after: Some(world.fixed("snapshots", 10..80)),
    }
}

/// Runs a replica until it has stopped after SIGTERM. Fails if one of its tasks ends before.
async fn run(wire: &Wire, template: Template, drive: &Arc<Drive>) -> Result<(), BoxError> {
    let (store, volume) = drive.mount()?;
    let started = Node::start_durable(options(wire, template), store, volume, LOG, Arc::new(wire.clone()));
    let (node, machine, tasks) = started.await?;
    let (replica, metrics) = (Replica { node: node.clone(), machine }, Metrics::register(&mut Registry::default()));
    let limits = Limits::new(Path::new(""), Quotas { total: 1 << 30, each: usize::MAX }, 64 << 20);
    let (hub_task, hub) = Hub::new(HubParts {
        replica: replica.clone(),
        address: wire.from.address.as_str().into(),
        configured_replicas: template.replicas,
        offer: tokio::sync::watch::Sender::default().subscribe(),
        limits: limits.clone(),
        metrics: metrics.clone(),
    });
    let jobs = JobStore::new(replica.clone(), hub.clone(), limits);
    let identity =
        SpiffeId::control_plane(TrustDomain::parse("td")?, Namespace::parse("ns")?, ControlPlaneService::Scheduler);
    let leader = LeaderClient::new(jobs.clone(), node.clone(), Credentials { security: Security::Plaintext, identity });
    let sidecars = SidecarService::new(leader, hub.clone(), false, metrics);
    let parts =
        Parts { replica: replica.clone(), hub: hub.clone(), jobs: jobs.clone(), peers: tasks.service, sidecars };
    *wire.from.parts.lock() = Some(parts);

    let (stop, (failure, mut failures)) = (CancellationToken::new(), mpsc::channel(1));
    for task in [
        hub_task.run(stop.clone()).boxed(),
        upkeep::run(replica.clone(), jobs, stop.clone()).boxed(),
        tasks.leadership.run(stop.clone()).boxed(),
        tasks.candidacy.run(stop.clone()).boxed(),
        tasks.departed.run(stop.clone()).boxed(),
        SuccessionTask::new(node.clone()).run(stop.clone()).boxed(),
        tasks.membership.run(stop.clone()).boxed(),
    ] {
        let failure = failure.clone();
        wire.from.spawn(&wire.world, async move { drop(failure.send(task.await).await) });
    }
    drop(failure);
    wire.from.spawn(&wire.world, follow(wire.clone(), node.clone(), hub.clone()));
    wire.from.spawn(&wire.world, take_over(replica));
    if wire.world.mistake == Some(Mistake::EndsStreams) {
        wire.from.spawn(&wire.world, end_streams_without_leader(node.clone(), hub.clone()));
    }
    tokio::select! {
        biased;
        Some(ended) = failures.recv() => return ended.and(Err("a task has ended".into())),
        () = leave(wire, &node, &hub) => stop.cancel(),
    }
    while let Some(ended) = failures.recv().await {
        ended?;
    }
    node.shutdown().await;
    Ok(())
}

/// Starts a replica after a delay.
pub fn start(wire: Wire, template: Template, drive: Arc<Drive>, delay: Duration) {
    wire.from.clone().spawn(&wire.world.clone(), async move {
        sleep(delay).await;
        if !wire.from.sigterm.is_cancelled()
            && let Err(error) = run(&wire, template, &drive).await
        {
            wire.world.violate(HEALS, &format!("{} fails: {}", wire.from.name(), runtime::error_chain(&*error)));
        }
        wire.from.set_state(&wire.world, State::Ended);
    });
}

/// Waits for SIGTERM. Then come the steps of `scheduler::run`.
async fn leave(wire: &Wire, node: &Node, hub: &HubHandle) {
    wire.from.sigterm.cancelled().await;
    wait_for_turn(node, wire.world.template().replicas, OTHERS_LEAVE_LIMIT).await;
    stopping::leave(node, hub, None, AddressFate::Vanishes).await;
}

/// The takeover, where upstream's scheduler has left no jobs.
async fn take_over(replica: Replica) {
    while !replica.machine.with(|state| state.is_complete()) {
        if replica.leads() {
            upkeep::raise_format(&replica).await;
            drop(replica.node.propose(codec::takeover_end(0).into()).await);
        }
        sleep(ms(50)).await;
    }
}

/// Keeps a link to the leader, as `raft::UplinkTask` does.
async fn follow(wire: Wire, node: Node, hub: HubHandle) {
    for number in 1.. {
        sleep(ms(wire.world.draw(("link", wire.from.ordinal), 50..150))).await;
        let Some(leader) = node.leader() else { continue };
        let (to_leader, queue) = mpsc::channel(HubHandle::CAPACITY);
        let dial = async {
            let to = wire.dial(&leader).await.ok()?;
            to.parts().filter(|parts| parts.replica.node.status().cluster == node.status().cluster)?;
            let carry =
                |parts: Parts, queue| async { LinksClient::new(LinksService::server(parts.hub)).carry(queue).await };
            wire.open(&to, queue, carry).await.ok()
        };
        let Ok(Some(mut messages)) = timeout(ms(1000), dial).await else { continue };
        let (open, mut closed) = oneshot::channel();
        hub.connected(Uplink { number, to_leader, open }).await;
        while node.leader().as_ref() == Some(&leader) {
            tokio::select! {
                biased;
                _ = &mut closed => break,
                message = messages.recv() => match message {
                    Some(message) => hub.received(number, message).await,
                    None => break,
                },
                () = sleep(ms(50)) => {}
            }
        }
        hub.disconnected(number).await;
    }
}

/// See [`Mistake::EndsStreams`].
async fn end_streams_without_leader(node: Node, hub: HubHandle) {
    let mut had_leader = Instant::now();
    loop {
        if had_leader.elapsed() > ms(2800) {
            hub.end_streams().await;
            had_leader = Instant::now();
        } else if node.status().quorum {
            had_leader = Instant::now();
        }
        sleep(ms(100)).await;
    }
}
