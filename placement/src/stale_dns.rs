//! Paces a rollout for sidecars that find placement through its headless Service, as those of older pods do.
//!
//! DNS names a deleted pod for 30 s, and a sidecar waits 20 s there. But it only asks DNS when its stream ends. So a
//! replica that has such sidecars keeps serving them until DNS has forgotten the pod that was replaced before it.
//! Afterwards it keeps its own address until they have reconnected.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use actor_placement::grpc::PlacementService;
use futures::future::join_all;
use grpc_server::{Connection, End, RequestBody, Service};
use http::{Request, Response};
use identity::Peer;
use parking_lot::Mutex;
use raft::Node;
use runtime::{BoxError, CancellationToken};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};

/// For how long clusters cache a name. A pod has left its Service before its successor tells its address.
pub const DNS_CACHE: Duration = Duration::from_secs(30);
/// A sidecar finishes its turns, and then tries the addresses one after the other.
const RECONNECTING: Duration = Duration::from_secs(5);
/// Raft announces no change of an address.
const LOOK_EVERY: Duration = Duration::from_millis(500);
const HEADLESS_SERVICE: &str = "dapr-placement-server";

pub struct StaleDns {
    node: Node,
    own_ip: Option<IpAddr>,
    /// Whether a sidecar has come through the headless Service.
    matters: AtomicBool,
    /// When a member last came, left or moved.
    changed: Mutex<Instant>,
}

impl StaleDns {
    pub fn new(node: Node, own_ip: Option<IpAddr>) -> Arc<Self> {
        Arc::new(Self { node, own_ip, matters: AtomicBool::new(false), changed: Mutex::new(Instant::now()) })
    }

    pub async fn follow_members(self: Arc<Self>, stop: CancellationToken) -> Result<(), BoxError> {
        let mut known = Vec::new();
        while stop.run_until_cancelled(sleep(LOOK_EVERY)).await.is_some() {
            let addresses = self.other_members();
            if addresses != known {
                (known, *self.changed.lock()) = (addresses, Instant::now());
            }
        }
        Ok(())
    }

    /// Waits for at most [`DNS_CACHE`]. Returns early if other replicas stop too, because they may need this one to end.
    pub async fn outlast(&self) {
        let (expiry, before) = (*self.changed.lock() + DNS_CACHE, self.node.status());
        let is_worth_it = || {
            let now = self.node.status();
            let stops_alone =
                now.quorum && now.missing.is_empty() && (now.term, now.voters) == (before.term, before.voters);
            stops_alone && now.voters > 1 && Instant::now() < expiry
        };
        if self.matters.load(Ordering::Relaxed) && is_worth_it() {
            let seconds = expiry.duration_since(Instant::now()).as_secs();
            tracing::info!(seconds, "stopping later, because DNS may still lead some sidecars to a deleted replica");
            while is_worth_it() {
                sleep(LOOK_EVERY).await;
            }
        }
    }

    /// For a replica that has closed its ports: while its pod exists, sidecars are refused at once and try the next
    /// address. If no other replica runs, they need the next pod instead.
    pub async fn keep_address(&self) {
        let (others, until) = (self.other_members(), Instant::now() + RECONNECTING);
        let listens = async |address| matches!(timeout(LOOK_EVERY, TcpStream::connect(address)).await, Ok(Ok(_)));
        while self.matters.load(Ordering::Relaxed)
            && Instant::now() < until
            && join_all(others.iter().cloned().map(listens)).await.contains(&true)
        {
            sleep(LOOK_EVERY).await;
        }
    }

    fn other_members(&self) -> Vec<String> {
        let others = self.node.members().into_values().filter(|member| member.name != self.node.member().name);
        others.map(|member| self.node.address_of(&member)).collect()
    }
}

/// Sidecars dial the name, or an address that it resolves to.
fn is_headless(host: &str, own_ip: Option<IpAddr>) -> bool {
    match host.trim_matches(['[', ']']).parse() {
        Ok(address) => Some(address) == own_ip,
        Err(_) => host.split('.').next() == Some(HEADLESS_SERVICE),
    }
}

/// The service for sidecars, or one of its connections, which notes how they have found it.
pub struct Observed<T>(pub Arc<T>, pub Arc<StaleDns>);

type SidecarConnection = <PlacementService as Service>::Connection;

impl Service for Observed<PlacementService> {
    type Connection = Observed<SidecarConnection>;

    fn connect(&self, peer: Peer, stop: CancellationToken) -> Self::Connection {
        Observed(Arc::new(self.0.connect(peer, stop)), self.1.clone())
    }
}

impl<C: Connection> Connection for Observed<C> {
    type Body = C::Body;

    fn call(
        self: Arc<Self>,
        request: Request<RequestBody>,
    ) -> impl Future<Output = Response<C::Body>> + Send + 'static {
        if request.uri().host().is_some_and(|host| is_headless(host, self.1.own_ip)) {
            self.1.matters.store(true, Ordering::Relaxed);
        }
        self.0.clone().call(request)
    }

    fn ended(&self, end: End) {
        self.0.ended(end);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_address_of_the_pod_and_the_name_of_the_headless_service_count() {
        for (host, own_ip, expected) in [
            ("10.244.1.7", "10.244.1.7", true),
            ("[fd00::7]", "fd00::7", true),
            ("dapr-placement-server.dapr-system.svc", "10.244.1.7", true),
            ("10.96.3.3", "10.244.1.7", false),
            ("dapr-placement-server-api.dapr-system.svc", "10.244.1.7", false),
        ] {
            assert_eq!(is_headless(host, own_ip.parse().ok()), expected, "{host}");
        }
    }
}
