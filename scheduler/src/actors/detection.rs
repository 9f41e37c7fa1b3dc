//! Detects whether a separate placement service runs, in which case the scheduler must not place actors.
//!
//! In Kubernetes it watches for that service's pods. Elsewhere it probes the placement addresses that sidecars name.
//! [`Presence`] turns the results into this replica's offer to place actors.

use std::collections::BTreeSet;
use std::error::Error as _;
use std::time::Duration;

use futures::future::join_all;
use identity::client::{Connector, endpoint};
use identity::{ControlPlaneService, SpiffeId};
use informer::{Collection, Event, Informer, Object};
use k8s_openapi::api::core::v1::Pod;
use kube::api::ApiResource;
use proto::placement::v1::placement_client::PlacementClient;
use raft::Credentials;
use runtime::{BoxError, CancellationToken};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tonic::Code;

use super::Sidecars;
use super::ring_port::SERVED_BY_SCHEDULER;
use crate::args::Config;
use crate::core::{Offer, OfferState, Presence, Sighting};
use crate::replica::clock;

/// The label selector for the pods of a placement service, whether this project's or upstream's.
const PODS: &str = "app=dapr-placement-server";
/// The usual interval between two checks.
const INTERVAL: Duration = Duration::from_secs(5);
/// The interval between checks while a placement service has just gone missing, but does not count as gone yet.
const INTERVAL_IN_DOUBT: Duration = Duration::from_millis(400);
/// Minimum time between two checks.
const PAUSE: Duration = Duration::from_millis(100);
/// Time limit for connecting to an address, and for its answer.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

pub enum Source {
    /// Watches the pods, in Kubernetes. Tenants choose the addresses that sidecars name, so a scheduler in a cluster
    /// must not connect to them.
    Pods(Box<Informer>),
    Addresses(Prober),
}

impl Source {
    pub async fn new(config: &Config, peers: Credentials, sidecars: Sidecars) -> Result<Self, BoxError> {
        let (trust_domain, namespace) = (config.identity.trust_domain(), config.identity.namespace());
        let Some(kube) = &config.kube else {
            let identity =
                SpiffeId::control_plane(trust_domain.clone(), namespace.clone(), ControlPlaneService::Placement);
            return Ok(Self::Addresses(Prober { peers, identity, sidecars }));
        };
        let pods = Collection::new(&ApiResource::erase::<Pod>(&())).in_namespace(Some(namespace.as_str()));
        let client = runtime::kube_client_without_retries(kube, "scheduler").await?;
        Ok(Self::Pods(Box::new(Informer::new(client, pods.with_labels(PODS).metadata_only()))))
    }

    /// Keeps the state of `offer` up to date.
    pub async fn run(self, offer: watch::Sender<Offer>, stop: CancellationToken) -> Result<(), BoxError> {
        match self {
            Self::Addresses(prober) => {
                let peers = prober.peers.clone();
                let look = async {
                    stop.run_until_cancelled(follow(&offer, prober)).await;
                    Ok(())
                };
                peers.when_ready(stop.clone(), look).await?;
            }
            Self::Pods(informer) => {
                let (seen, sightings) = watch::channel(Sighting::Unknown);
                let mut pods = BTreeSet::new();
                let update = move |event| {
                    match event {
                        Event::Apply(name) => drop(pods.insert(name)),
                        Event::Delete(key) => drop(pods.remove(&key.name)),
                        Event::Reset(names) => pods = names.into_iter().collect(),
                        Event::Absent => return,
                    }
                    seen.send_replace(if pods.is_empty() { Sighting::Absent } else { Sighting::Present });
                };
                let name = |pod: &Object<'_>| Some(pod.key.name.clone());
                tokio::select! {
                    biased;
                    () = informer.run(name, update, stop) => {}
                    () = follow(&offer, sightings) => {}
                }
            }
        }
        Ok(())
    }
}

trait Lookout {
    async fn look(&mut self) -> Sighting;

    /// Returns when something has changed that may give `look` a different result.
    async fn changed(&mut self);
}

async fn follow(offer: &watch::Sender<Offer>, mut lookout: impl Lookout) {
    let mut presence = Presence::default();
    loop {
        let sighting = lookout.look().await;
        let state = presence.observe(clock::read().uptime, sighting);
        if offer.send_if_modified(|offer| std::mem::replace(&mut offer.state, state) != state) {
            match state {
                OfferState::Serving => tracing::info!("no placement service runs: this scheduler places actors"),
                // Upstream's tests wait for this text.
                OfferState::Yielded => tracing::info!(
                    "actor placement stays with the placement service and this scheduler withholds its placement leader"
                ),
                OfferState::Off | OfferState::Waiting => {}
            }
        }
        sleep(PAUSE).await;
        drop(timeout(if presence.is_in_doubt() { INTERVAL_IN_DOUBT } else { INTERVAL }, lookout.changed()).await);
    }
}

impl Lookout for watch::Receiver<Sighting> {
    async fn look(&mut self) -> Sighting {
        *self.borrow_and_update()
    }

    async fn changed(&mut self) {
        // The error can be ignored, because the sender is dropped only together with this task.
        drop(watch::Receiver::changed(self).await);
    }
}

pub struct Prober {
    peers: Credentials,
    /// SPIFFE ID of a placement service.
    identity: SpiffeId,
    sidecars: Sidecars,
}

impl Lookout for Prober {
    async fn look(&mut self) -> Sighting {
        let (is_needed, addresses) = self.sidecars.read();
        let answers = join_all(addresses.iter().map(|address| self.is_placement(address))).await;
        match (answers.contains(&true), is_needed) {
            (true, _) => Sighting::Present,
            (false, true) => Sighting::Absent,
            (false, false) => Sighting::Unknown,
        }
    }

    async fn changed(&mut self) {
        self.sidecars.changed().await;
    }
}

impl Prober {
    /// Whether a placement service answers at `address`, tested by opening an empty stream. A server that completes the
    /// handshake and then stays silent counts as one. A scheduler's own placement port does not.
    async fn is_placement(&self, address: &str) -> bool {
        let Ok(endpoint) = endpoint(address) else { return false };
        let connecting =
            endpoint.connect_with_connector(Connector::new(self.peers.security.client(self.identity.clone())));
        let Ok(Ok(channel)) = timeout(PROBE_TIMEOUT, connecting).await else { return false };
        match timeout(PROBE_TIMEOUT, PlacementClient::new(channel).report_dapr_status(futures::stream::empty())).await {
            Ok(Ok(response)) => !response.metadata().contains_key(SERVED_BY_SCHEDULER),
            Ok(Err(status)) => {
                let is_answer = status.source().is_none();
                is_answer
                    && status.code() != Code::Unimplemented
                    && !status.metadata().contains_key(SERVED_BY_SCHEDULER)
            }
            Err(_elapsed) => true,
        }
    }
}
