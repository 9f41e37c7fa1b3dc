//! Actor placement, as the placement service and the scheduler serve it. Each sidecar keeps one gRPC stream to a
//! replica and reports its actor types. When the table of hosts and their types changes, the leader sends it to all
//! sidecars of the namespace in a *round* of LOCK, UPDATE and UNLOCK.
//!
//! Start reading at [`core`], which makes all decisions and does no I/O. A service brings the Raft log, as a
//! [`Consensus`], and the ports; [`Placement::start`] runs the rest.
//!
//! | task | owns | receives from | sends to | ends when |
//! |---|---|---|---|---|
//! | `placement.hub` | state machines, queues of streams | readers, links, Raft, time | streams, links, Raft | stop |
//! | `placement.readers` | readers of streams | sidecars | hub | stop |
//! | `placement.links` | links of followers | followers | hub | stop |
//! | `placement.uplink` | the link to the leader | the leader | hub | stop |
//!
//! # Example
//!
//! The first host of a namespace starts a round:
//!
//! ```
//! use std::time::Duration;
//!
//! use actor_placement::core::{Command, Dissemination, Event, Host, Moment, Order, Settings, SidecarVersion, StreamId};
//!
//! let mut namespace = Dissemination::new(Settings::default());
//! let stream = StreamId { replica: 1, seq: 1 };
//! let entities = vec!["Cart".into()];
//! let host = Host { name: "10.0.0.5:50002".into(), id: "shop".into(), port: 0, api_level: 20, leased: false, entities };
//! let opened = Event::Opened { stream, host, sidecar_version: SidecarVersion::V117 };
//! let commands = namespace.step(Moment::at(Duration::from_secs(1)), opened);
//! assert_eq!(commands, [Command::Send { streams: vec![stream], order: Order::Lock(1) }]);
//! ```

#![allow(missing_docs, reason = "most items are public only for tests and simulations")]

pub mod clock;
pub mod consensus;
pub mod core;
pub mod grpc;
pub mod hub;
pub mod ledgers;
pub mod link;
pub mod metrics;
pub mod outbox;
mod readers;
pub mod status;
pub mod wire;

use identity::workload::WorkloadOptions;
use identity::{ControlPlaneService, SpiffeId};
use raft::Credentials;
use runtime::TaskSet;

use crate::consensus::{Consensus, node_id};
use crate::grpc::{PlacementService, ServiceOptions};
use crate::hub::{Hub, HubHandle, HubOptions, HubParts};
use crate::link::{Links, LinksTask, UplinkTask};

/// Handle to actor placement on one replica. Clones share the same hub, which is the task that owns all streams.
#[derive(Clone)]
pub struct Placement {
    pub hub: HubHandle,
    /// The gRPC service to serve on the ports that sidecars connect to.
    pub service: PlacementService,
    /// The gRPC service to serve on the Raft port. Followers forward their streams to the leader through it.
    pub links: Links,
    consensus: Consensus,
}

impl Placement {
    /// Spawns the hub and the tasks that read from sidecars and followers, which is all that a leader needs. `workload`
    /// describes the mTLS identity of this replica, and is `None` without mTLS.
    pub fn start(
        tasks: &mut TaskSet,
        options: HubOptions,
        parts: HubParts,
        workload: Option<&WorkloadOptions>,
    ) -> Self {
        let consensus = parts.consensus.clone();
        let (refused, unknown) = (parts.metrics.refused.clone(), parts.metrics.unknown.clone());
        let (task, hub) = Hub::new(options, parts);
        tasks.spawn("placement.hub", |stop| task.run(stop));
        let (task, links) = LinksTask::new(hub.clone(), consensus.leadership());
        tasks.spawn("placement.links", |stop| task.run(stop));
        let operator = workload.map(|own| {
            SpiffeId::control_plane(
                own.control_plane_trust_domain.clone(),
                own.control_plane_namespace.clone(),
                ControlPlaneService::Operator,
            )
        });
        let options =
            ServiceOptions { node: consensus.name().to_owned(), replica: node_id(consensus.name()), operator };
        let (service, readers) = PlacementService::new(options, hub.clone(), refused, unknown);
        tasks.spawn("placement.readers", |stop| readers.run(stop));
        Self { hub, service, links, consensus }
    }

    /// Spawns the task that connects to the leader, so that this replica can also serve sidecars as a follower.
    pub fn follow(&self, tasks: &mut TaskSet, peers: Credentials) {
        let uplink = UplinkTask::new(self.consensus.node().clone(), peers, self.hub.clone());
        tasks.spawn("placement.uplink", |stop| uplink.run(stop));
    }

    /// Begins the shutdown: refuses new streams and starts no more rounds. Call it before transferring Raft leadership.
    pub async fn leave(&self) {
        self.service.leave();
        self.hub.leave().await;
    }
}
