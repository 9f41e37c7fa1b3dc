//! The process of a replica: what `scheduler::start` and `scheduler::run` do, without sockets.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use identity::{ControlPlaneService, Namespace, Security, SpiffeId, TrustDomain};
use parking_lot::Mutex;
use prometheus_client::registry::Registry;
use proto::jobs::v1::links_client::LinksClient;
use raft::{
    Credentials, Discovery, Faults, Follower as _, LogLimits, Member, Node, Options, Origin, PeerService, Roster,
    Shrinking, Store, Suspension, Uplink,
};
use runtime::{BoxError, CancellationToken};
use scheduler::core::Quotas;
use scheduler::grpc::{Assigner, LeaderClient, SidecarService};
use scheduler::hub::{Hub, HubHandle, HubParts, LinksService};
use scheduler::job_store::JobStore;
use scheduler::metrics::Metrics;
use scheduler::repair::{RepairService, RepairTask, Restart, verify};
use scheduler::replica::scaling::{OTHERS_LEAVE_TIMEOUT, wait_for_turn};
use scheduler::replica::stopping::{self, AddressFate};
use scheduler::replica::{Replica, clock_skew};
use scheduler::storage::limits::Limits;
use scheduler::storage::volume::{Unusable, Volume};
use scheduler::storage::{codec, upkeep};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep, timeout};

use crate::drive::Drive;
use crate::network::{SERVICE, Wire};
use crate::stateful_set::Template;
use crate::world::{World, ms};
use crate::{HEALS, Mistake};

type Opened = (Replica, Store, Origin, raft::Tasks);

/// So short that a replica needs a snapshot after some seconds away.
const LOG: LogLimits = LogLimits { keep: 2 << 10, max: 64 << 10 };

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
        bootstrap_delay: ms(if template.replicas > 1 { 1000 } else { 0 }),
        force_new_cluster: template.forced == Some(from.ordinal),
        snapshot_after: Some(world.fixed("snapshots", 10..80)),
    }
}

/// Opens the store or its stand-in, as `scheduler::start` does.
async fn open(wire: &Wire, template: Template, drive: &Arc<Drive>, restart: &Restart) -> Result<Opened, BoxError> {
    let faults = Faults::default();
    let start = async |(store, volume): (Store, Arc<dyn Volume>), origin| -> Result<Opened, BoxError> {
        let store = store.watched_by(faults.clone()).with_origin(origin);
        let transport = Arc::new(wire.clone());
        let started = Node::start_durable(options(wire, template), store.clone(), volume.clone(), LOG, transport);
        let (node, machine, tasks) = Box::pin(started).await?;
        Ok((Replica::new(node, machine, volume, faults.clone()), store, origin, tasks))
    };
    match restart.fault() {
        Some(fault) => faults.found(fault.clone()),
        None => match async { start(drive.mount(&faults)?, drive.origin).await }.await {
            Err(_) if drive.is_full.load(Ordering::Relaxed) => faults.note(&std::io::ErrorKind::StorageFull.into()),
            Err(_) if faults.worst().is_some() => {}
            opened => return opened,
        },
    }
    wire.world.saw("stand-in");
    let memory = Store::open_on(redb::backends::InMemoryBackend::new(), Arc::new(|| async {}.boxed()))?;
    start((memory, Arc::new(Unusable)), Origin::StandIn).await
}

/// Runs a replica until it has stopped after SIGTERM, or must start again. Fails if a task ends for another reason.
async fn run(wire: &Wire, template: Template, opened: Opened, restart: Restart) -> Result<Option<Restart>, BoxError> {
    let ((replica, store, origin, tasks), metrics) = (opened, Metrics::register(&mut Registry::default()));
    let node = replica.node.clone();
    let limits = Limits::new(Path::new(""), Quotas { total: 1 << 30, ..Quotas::NONE }, 64 << 20);
    let (hub_task, hub) = Hub::new(HubParts {
        replica: replica.clone(),
        address: wire.from.address.as_str().into(),
        configured_replicas: template.replicas,
        one_replica_per_sidecar: wire.world.has_one_replica_per_sidecar(),
        offer: tokio::sync::watch::Sender::default().subscribe(),
        limits: limits.clone(),
        metrics: metrics.clone(),
    });
    let jobs = JobStore::new(replica.clone(), hub.clone(), limits.clone());
    let assigner = wire.world.has_one_replica_per_sidecar().then(|| Assigner::new(wire.from.address.as_str().into()));
    let sidecars = sidecar_service(&node, &jobs, &hub, metrics)?.with_assigner(assigner);
    let parts =
        Parts { replica: replica.clone(), hub: hub.clone(), jobs: jobs.clone(), peers: node.service(), sidecars };
    *wire.from.parts.lock() = Some(parts);

    let repair = repair_task(replica.clone(), (store.clone(), origin, restart), hub.clone(), limits);
    let (stop, (failure, mut failures)) = (CancellationToken::new(), mpsc::channel(1));
    let own_tasks = [
        hub_task.simulated(1 << wire.world.fixed("window", 11..24)).run(stop.clone()).boxed(),
        upkeep::run(replica.clone(), jobs.clone(), stop.clone()).boxed(),
        clock_skew::run(replica.clone(), jobs, stop.clone()).boxed(),
        verify::run(replica.clone(), store, stop.clone()).boxed(),
        repair.run(stop.clone()).boxed(),
    ];
    let raft_tasks = tasks.with_campaigns().into_futures(&stop).into_iter().map(|(_, task)| task);
    for task in own_tasks.into_iter().chain(raft_tasks) {
        let failure = failure.clone();
        wire.from.spawn(&wire.world, async move { drop(failure.send(task.await).await) });
    }
    drop(failure);
    spawn_models(wire, &replica, &hub, &stop);
    let failed = tokio::select! {
        biased;
        Some(ended) = failures.recv() => Some(ended.err().unwrap_or_else(|| "a task has ended".into())),
        () = leave(wire, &node, &hub) => None,
    };
    stop.cancel();
    let mut later = None;
    while let Some(ended) = failures.recv().await {
        later = later.or(ended.err());
    }
    node.shutdown().await;
    *wire.from.parts.lock() = None;
    let Some(error) = failed.or(later) else { return Ok(None) };
    error.downcast_ref().cloned().or_else(|| Restart::after(&replica.faults)).map(Some).ok_or(error)
}

fn sidecar_service(
    node: &Node,
    jobs: &JobStore,
    hub: &HubHandle,
    metrics: Metrics,
) -> Result<SidecarService, BoxError> {
    let identity =
        SpiffeId::control_plane(TrustDomain::parse("td")?, Namespace::parse("ns")?, ControlPlaneService::Scheduler);
    let leader = LeaderClient::new(jobs.clone(), node.clone(), Credentials { security: Security::Plaintext, identity });
    Ok(SidecarService::new(leader, hub.clone(), false, metrics))
}

fn repair_task(replica: Replica, start: (Store, Origin, Restart), hub: HubHandle, limits: Limits) -> RepairTask {
    let ((store, origin, restart), (_, calls)) = (start, RepairService::server());
    RepairTask { replica, store, origin, restart, is_automatic: true, hub, placement: None, limits, calls }
}

/// Starts the tasks that stand for real ones with sockets or files.
fn spawn_models(wire: &Wire, replica: &Replica, hub: &HubHandle, stop: &CancellationToken) {
    let mut tasks = vec![follow(wire.clone(), replica.node.clone(), hub.clone()).boxed()];
    tasks.push(take_over(replica.clone()).boxed());
    if wire.world.mistake == Some(Mistake::EndsStreams) {
        tasks.push(end_streams_without_leader(replica.node.clone(), hub.clone()).boxed());
    }
    for task in tasks {
        wire.from.spawn(&wire.world, stop.clone().run_until_cancelled_owned(task).map(drop));
    }
}

/// Starts a replica after a delay, and again in place whenever it asks for that.
pub fn start(wire: Wire, template: Template, mut drive: Arc<Drive>, delay: Duration) {
    wire.from.clone().spawn(&wire.world.clone(), async move {
        sleep(delay).await;
        let (world, mut next) = (&wire.world, Some(Restart::Plain));
        while let Some(restart) = next.filter(|_| !wire.from.sigterm.is_cancelled()) {
            if restart == Restart::Replace {
                world.saw("repair");
                drive = Drive::new(world, wire.from.ordinal, Origin::Replacement);
                world.set.lock().drives.insert(wire.from.ordinal, drive.clone());
            }
            let ended = async { run(&wire, template, open(&wire, template, &drive, &restart).await?, restart).await };
            next = Box::pin(ended).await.unwrap_or_else(|error| {
                world.violate(HEALS, &format!("{} fails: {}", wire.from.name(), runtime::error_chain(&*error)));
                None
            });
            if let Some(restart) = &next {
                world.note(format_args!("{} starts again: {restart}", wire.from.name()));
            }
        }
        wire.from.set_state(world, State::Ended);
    });
}

/// Waits for SIGTERM. Then come the steps of `scheduler::run`.
async fn leave(wire: &Wire, node: &Node, hub: &HubHandle) {
    wire.from.sigterm.cancelled().await;
    wait_for_turn(node, wire.world.template().replicas, OTHERS_LEAVE_TIMEOUT).await;
    stopping::leave(node, hub, None, AddressFate::Vanishes).await;
}

/// The takeover, where upstream's scheduler has left no jobs.
async fn take_over(replica: Replica) {
    while !replica.machine.with(|state| state.is_complete()) {
        if replica.leads() {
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
