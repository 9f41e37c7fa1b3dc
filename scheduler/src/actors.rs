//! Actor placement in the scheduler. It runs the crate `actor_placement` on the same Raft log as the jobs
//! (docs/adr/0006-placement-in-the-scheduler.md).
//!
//! Every replica runs that crate's *hub*, its central task, because any replica may become the leader. Only replicas
//! with `--placement-enabled` accept placement streams from sidecars.
//!
//! | module | contents |
//! |---|---|
//! | `consensus` | adapts the scheduler's log and leadership for the hub |
//! | `detection` | detects a separate placement service, to which the scheduler yields |
//! | `sidecars` | what sidecars say about placement on their streams of jobs |
//! | `ring_port` | the port of the placement service, for sidecars before 1.19 |

mod consensus;
mod detection;
mod ring_port;
mod sidecars;

use std::sync::Arc;

use actor_placement::Placement;
use actor_placement::clock::Clock;
use actor_placement::consensus::Consensus;
use actor_placement::hub::{Gate, HubOptions, HubParts};
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use raft::Credentials;
use runtime::{BoxError, CancellationToken, TaskSet};
use tokio::sync::watch;

use self::detection::Source;
use self::ring_port::{RingPort, RingService};
pub use self::sidecars::Sidecars;
use crate::args::Config;
use crate::core::{HostList, Offer, OfferState};
use crate::replica::Replica;

/// The number of virtual nodes per host on the hash ring. It is the default of the placement service's
/// `--replicationFactor`.
const REPLICATION_FACTOR: i64 = 100;

/// The parts of actor placement that other components need before its tasks are started.
pub struct Actors {
    metrics: actor_placement::metrics::Metrics,
    /// 1 while this replica accepts `ReportActorTypes`.
    serves: Gauge,
    /// What the connected sidecars have said about placement. `None` without `--placement-enabled`.
    pub sidecars: Option<Sidecars>,
    offer: watch::Sender<Offer>,
}

/// The parts of the scheduler that actor placement depends on.
pub struct Surroundings {
    pub replica: Replica,
    pub peers: Credentials,
    /// Address of this replica for sidecars.
    pub address: Arc<str>,
    /// The list of the scheduler's replicas, not of actor hosts.
    pub hosts: watch::Receiver<HostList>,
}

impl Actors {
    pub fn new(config: &Config, registry: &mut Registry) -> Self {
        let (serves, incapable) = (Gauge::default(), Gauge::default());
        let own = registry.sub_registry_with_prefix("dapr_scheduler_placement");
        own.register("leader", "1 if sidecars may report their actor types to this replica", serves.clone());
        if !config.placement.is_enabled {
            let metrics = actor_placement::metrics::Metrics::unregistered();
            return Self { metrics, serves, sidecars: None, offer: watch::Sender::default() };
        }
        own.register("incapable_sidecars", "Streams of jobs whose sidecars are older than 1.19", incapable.clone());
        Self {
            metrics: actor_placement::metrics::Metrics::register_in_scheduler(registry),
            serves,
            sidecars: Some(Sidecars::new(incapable, config.placement.port.is_some())),
            offer: watch::Sender::new(Offer { state: OfferState::Waiting, address: config.placement.address.clone() }),
        }
    }

    pub fn offer(&self) -> watch::Receiver<Offer> {
        self.offer.subscribe()
    }

    pub async fn start(
        self,
        tasks: &mut TaskSet,
        config: &Config,
        around: Surroundings,
        admission: &grpc_server::Admission,
    ) -> Result<Placement, BoxError> {
        let Self { metrics, serves, sidecars, offer } = self;
        let Surroundings { replica, peers, address, hosts } = around;
        let (consensus, changes) = Consensus::new(replica.node.clone(), replica);
        tasks.spawn("scheduler.placement-leadership", |stop| {
            consensus::publish_leadership(consensus.clone(), changes, stop)
        });
        let (settings, replicas) = (config.placement.settings, config.store.members.len());
        let options = HubOptions { settings, replication_factor: REPLICATION_FACTOR, replicas };
        let gate = watch::Sender::<Gate>::default();
        let parts = HubParts { gate: gate.subscribe(), consensus, clock: Clock::start(), metrics };
        let placement = Placement::start(tasks, options, parts, config.workload.as_ref());
        let Some(sidecars) = sidecars else { return Ok(placement) };

        placement.follow(tasks, peers.clone());
        let keeper = Gatekeeper { address, hosts: hosts.clone(), offer: offer.subscribe(), gate, serves };
        tasks.spawn("scheduler.placement-gate", |stop| keeper.run(stop));
        let source = Source::new(config, peers, sidecars.clone()).await?;
        tasks.spawn("scheduler.placement-detection", |stop| source.run(offer, stop));
        if let Some(port) = config.placement.port {
            let port = RingPort::new(
                config,
                port,
                admission,
                RingService { placement: placement.service.clone(), sidecars, hosts },
            );
            tasks.spawn("scheduler.placement-port", |stop| port.run(stop));
        }
        Ok(placement)
    }
}

/// The task that tells the hub which placement protocols this replica may serve. It recomputes that whenever the list
/// of replicas or this replica's own offer to place actors changes.
struct Gatekeeper {
    address: Arc<str>,
    hosts: watch::Receiver<HostList>,
    offer: watch::Receiver<Offer>,
    gate: watch::Sender<Gate>,
    serves: Gauge,
}

impl Gatekeeper {
    async fn run(mut self, stop: CancellationToken) -> Result<(), BoxError> {
        loop {
            let gate = self.hosts.borrow_and_update().gate(&self.address, &self.offer.borrow_and_update());
            self.gate.send_if_modified(|known| std::mem::replace(known, gate) != gate);
            self.serves.set(gate.rendezvous.into());
            // Closed channels are ignored, because the senders are dropped only when all tasks stop.
            tokio::select! {
                biased;
                () = stop.cancelled() => return Ok(()),
                Ok(()) = self.offer.changed() => {}
                Ok(()) = self.hosts.changed() => {}
            }
        }
    }
}
