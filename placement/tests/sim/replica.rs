//! One running replica: everything that `placement::start` starts, without sockets.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use actor_placement::clock::Clock;
use actor_placement::consensus::{Leadership, node_id};
use actor_placement::core::{Bounds, Settings};
use actor_placement::grpc::{PlacementService, ServiceOptions};
use actor_placement::hub::{Gate, Hub, HubHandle, HubOptions, HubParts};
use actor_placement::ledgers::Ledgers;
use actor_placement::link::LinksTask;
use actor_placement::metrics::Metrics;
use futures::FutureExt as _;
use identity::{ControlPlaneService, Namespace, SpiffeId, TrustDomain};
use placement::raft::{Replica, ReplicaOptions};
use prometheus_client::registry::Registry;
use raft::{Discovery, NodeId, Status as NodeStatus, Store, Suspension};
use runtime::{BoxError, CancellationToken};
use testkit::disk::Disk;
use testkit::seeds::message;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::chance::roll;
use super::fleet::{Fleet, id};
use super::lease::{LEASED_HOLD, TIMER};
use super::link::Uplinks;
use super::long_calls::DRAIN_LIMIT;
use super::wire::{Listener, Network};
use super::world::Report;
use super::{Fault, HOLD};

/// How often drift is applied to a clock.
const DRIFT_STEP: Duration = Duration::from_millis(200);

pub struct Start<'a> {
    pub index: usize,
    /// Number of the process.
    pub life: u64,
    pub fleet: Fleet,
    /// Whether it is started with `--force-new-cluster`.
    pub forced: bool,
    pub leases: bool,
    pub fault: Fault,
    pub disk: &'a Disk,
    pub network: &'a Arc<Network>,
    pub reports: &'a mpsc::UnboundedSender<Report>,
}

pub struct Process {
    pub index: usize,
    pub life: u64,
    pub fleet: Fleet,
    replica: Replica,
    hub: HubHandle,
    pub service: PlacementService,
    tasks: JoinSet<()>,
    suspension: Suspension,
    suspended_at: Option<Duration>,
    clock: Clock,
    fault: Fault,
}

/// Makes a clock run faster, by `per_mille` seconds in a thousand.
async fn drift(clock: Clock, per_mille: u32) {
    loop {
        tokio::time::sleep(DRIFT_STEP).await;
        clock.leap(DRIFT_STEP * per_mille / 1000);
    }
}

/// Entries after which a snapshot is made. A cluster writes some dozens in its minute.
const SNAPSHOT_AFTER: std::ops::Range<u64> = 4..60;

fn options(index: usize, fleet: &Fleet, forced: bool, seed: u64) -> ReplicaOptions {
    let spread = SNAPSHOT_AFTER.end - SNAPSHOT_AFTER.start;
    let domain = TrustDomain::parse("cluster.local").expect("a trust domain");
    let namespace = Namespace::parse("dapr-system").expect("a namespace");
    ReplicaOptions {
        id: id(index),
        members: fleet.members(),
        discovery: Discovery::default(),
        log_path: None,
        force_new_cluster: forced,
        snapshot_after: Some(SNAPSHOT_AFTER.start + roll(seed, &[8]) % spread),
        identity: SpiffeId::control_plane(domain, namespace, ControlPlaneService::Placement),
    }
}

/// In half of the seeds each host takes a record of its own, so that tables take several, like those of thousands of
/// hosts.
fn bounds(seed: u64) -> Bounds {
    let bounds = Bounds::default();
    if roll(seed, &[15]).is_multiple_of(2) { Bounds { record_bytes: 1, ..bounds } } else { bounds }
}

/// Namespaces are never forgotten here, because the invariants identify tables by version.
fn settings(seed: u64, fault: Fault, leases: bool) -> Settings {
    let mut settings =
        Settings { hold: HOLD, leases, leased_hold: LEASED_HOLD, bounds: bounds(seed), ..Settings::default() };
    settings.drain_limit = DRAIN_LIMIT;
    match fault {
        Fault::DroppedWhileDraining => settings.drain_limit = Duration::ZERO,
        Fault::SkippedHold => settings.hold = Duration::ZERO,
        Fault::ShortLeasedHold => (settings.hold, settings.leased_hold) = (TIMER / 2, TIMER / 2),
        Fault::SkippedDrain => settings.limits.v116_drain = Duration::ZERO,
        Fault::HastyLimit => settings.limits.disseminate = Duration::from_millis(3900),
        _ => {}
    }
    settings
}

impl Process {
    /// Fails if the disk fails.
    pub async fn start(start: Start<'_>) -> Result<Self, BoxError> {
        let Start { index, life, fleet, forced, leases, fault, disk, network, reports } = start;
        let plug = disk.plug_in();
        let store = Store::open_on(plug.clone(), plug.settling())?;
        let options = options(index, &fleet, forced, network.seed());
        let suspension = Suspension::default();
        let (replica, raft_tasks, leadership) =
            suspension.include(Replica::start_on(options, store, network.wire(index))).await?;
        let metrics = Metrics::register(&mut Registry::default());
        let clock = Clock::start();
        let (refused, unknown) = (metrics.refused.clone(), metrics.unknown.clone());
        let (settings, consensus) = (settings(network.seed(), fault, leases), replica.consensus().clone());
        let (hub, handle) = Hub::new(
            HubOptions { settings, replication_factor: 100, replicas: fleet.size },
            HubParts { gate: Gate::always_open(), consensus, clock: clock.clone(), metrics },
        );
        let service = ServiceOptions { node: id(index), replica: node_id(&id(index)), operator: None };
        let (service, readers) = PlacementService::new(service, handle.clone(), refused, unknown);
        let (links_task, links) = LinksTask::new(handle.clone(), replica.consensus().leadership());
        let address = replica.node().member().address.clone();
        network.up(index, Listener { address, service: replica.node().service(), links });
        let mut process = Self {
            index,
            life,
            fleet,
            replica,
            hub: handle,
            service,
            tasks: JoinSet::new(),
            suspension,
            suspended_at: None,
            clock: clock.clone(),
            fault,
        };
        for (_, task) in raft_tasks.into_futures(&CancellationToken::new()) {
            process.run(reports, |_| task);
        }
        process.run(reports, |stop| leadership.run(stop));
        process.run(reports, |stop| hub.run(stop));
        process.run(reports, |stop| readers.run(stop));
        process.run(reports, |stop| links_task.run(stop));
        if fault == Fault::Panic {
            process.run(reports, |_| async move {
                assert_eq!(index, usize::MAX, "the injected fault");
                Ok(())
            });
        }
        process.report_leadership(reports.clone());
        let (replica, hub, network) = (process.replica.clone(), process.hub.clone(), network.clone());
        // Also while the process is suspended.
        process.tasks.spawn(drift(clock.clone(), network.drift(index)));
        let uplinks = Uplinks { index, replica, hub, network, fault, clock };
        process.tasks.spawn(process.suspension.include(uplinks.run()));
        Ok(process)
    }

    /// If the task ends, the process does.
    fn run<F>(&mut self, reports: &mpsc::UnboundedSender<Report>, task: impl FnOnce(CancellationToken) -> F)
    where
        F: Future<Output = Result<(), BoxError>> + Send + 'static,
    {
        let (task, reports, index, life) = (task(CancellationToken::new()), reports.clone(), self.index, self.life);
        self.tasks.spawn(self.suspension.include(async move {
            // tokio catches panics, and another replica could replace this one unnoticed.
            let report = match AssertUnwindSafe(task).catch_unwind().await {
                Ok(ended) => Report::Died { index, life, why: format!("{ended:?}") },
                Err(panic) => Report::Panicked { index, why: message(&*panic).to_owned() },
            };
            drop(reports.send(report));
        }));
    }

    pub fn leap(&self, length: Duration) {
        self.clock.leap(length);
    }

    fn report_leadership(&mut self, reports: mpsc::UnboundedSender<Report>) {
        let (mut leadership, index) = (self.replica.consensus().leadership(), self.index);
        self.tasks.spawn(async move {
            while leadership.changed().await.is_ok() {
                drop(reports.send(Report::Led(index, leadership.borrow_and_update().is_leading())));
            }
        });
    }

    /// Stops in order, as after SIGTERM: hands over leadership, and its vote if possible. Then reports that the process
    /// may end.
    pub fn leave(&mut self, reports: mpsc::UnboundedSender<Report>) {
        let (service, hub, replica, index) = (self.service.clone(), self.hub.clone(), self.replica.clone(), self.index);
        self.tasks.spawn(self.suspension.include(async move {
            service.leave();
            hub.leave().await;
            replica.transfer_leadership().await;
            hub.end_streams().await;
            replica.node().leave().await;
            drop(reports.send(Report::Left(index)));
        }));
    }

    /// Suspends all tasks of this replica, as SIGSTOP suspends a process.
    pub fn suspend(&mut self, now: Duration) {
        self.suspension.begin();
        self.suspended_at.get_or_insert(now);
    }

    /// Continues all tasks, in either order.
    pub fn resume(&mut self, now: Duration, backwards: bool) {
        let Some(since) = self.suspended_at.take() else { return };
        if self.fault == Fault::StandingClock {
            self.clock.stand_still(now.saturating_sub(since));
        }
        self.suspension.end(backwards);
    }

    /// Ends the process. What it wrote remains.
    pub async fn stop(mut self, network: &Network) {
        network.down(self.index);
        self.tasks.abort_all();
        // Raft ends only if its tasks run.
        self.suspension.end(false);
        self.replica.node().shutdown().await;
        while self.tasks.join_next().await.is_some() {}
    }

    pub fn leads(&self) -> bool {
        self.leader_id().is_some()
    }

    /// Term and node id, while a majority follows this replica.
    pub fn leader_id(&self) -> Option<(u64, NodeId)> {
        let Leadership::Leading { term, .. } = *self.replica.consensus().leadership().borrow() else { return None };
        Some((term, self.replica.node().number()))
    }

    pub fn ledgers(&self) -> Ledgers {
        self.replica.consensus().ledgers()
    }

    pub fn status(&self) -> NodeStatus {
        self.replica.node().status()
    }
}
