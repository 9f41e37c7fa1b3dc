//! Delays a replica's shutdown during a rollout, for the sake of sidecars that find placement through its headless
//! Service, as those of older pods do.
//!
//! DNS caches return the address of a deleted pod for 30 s, and a sidecar that dials it waits 20 s for a timeout. But a
//! sidecar resolves the name only when its stream ends. So a replica with such sidecars keeps serving them until the
//! caches have dropped the pod that was replaced before it. After closing its ports, it keeps its pod and IP address
//! until they have had time to reconnect.

use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use actor_placement::grpc::{PlacementService, RING_PATH};
use futures::future::{join, join_all};
use grpc_server::{Connection, End, LastRead, RequestBody, Service};
use http::{Request, Response};
use identity::Peer;
use parking_lot::Mutex;
use raft::Node;
use runtime::{BoxError, CancellationToken};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};
use tonic::body::Body;

use crate::diversion::{self, DNS_CACHE, Diversion, HEADLESS_SERVICE};

/// Time allowed for a sidecar to reconnect: it finishes its actor calls, and then tries the addresses one after the
/// other.
const RECONNECTING: Duration = Duration::from_secs(5);
/// Polling interval. The addresses of the members are polled, because Raft does not announce their changes.
const LOOK_EVERY: Duration = Duration::from_millis(500);

pub struct StaleDns {
    node: Node,
    own_ip: Option<IpAddr>,
    sidecars: Sidecars,
    /// Whether sidecars that depend on DNS were still connected when the replica began to end its streams.
    left_sidecars: AtomicBool,
    /// When another Raft member last joined, left or changed its address. Initially the start of this replica.
    changed: Mutex<Instant>,
}

impl StaleDns {
    pub fn new(node: Node, own_ip: Option<IpAddr>) -> Arc<Self> {
        Arc::new(Self {
            node,
            own_ip,
            sidecars: Sidecars::default(),
            left_sidecars: AtomicBool::new(false),
            changed: Mutex::new(Instant::now()),
        })
    }

    pub async fn run(self: Arc<Self>, stop: CancellationToken) -> Result<(), BoxError> {
        let diversion = self.sidecars.diversion.follow(diversion::resolve);
        stop.run_until_cancelled(join(diversion, self.follow_members())).await;
        Ok(())
    }

    async fn follow_members(&self) {
        let mut known = Vec::new();
        loop {
            sleep(LOOK_EVERY).await;
            let addresses = self.other_members();
            if addresses != known {
                (known, *self.changed.lock()) = (addresses, Instant::now());
            }
        }
    }

    /// Delays the shutdown until kube-proxy has removed this pod and, if connected sidecars depend on DNS, until the
    /// caches are up to date. That takes at most [`DNS_CACHE`] in all. It does not wait for DNS if this is the only
    /// voter, or if other replicas are missing or stopping too, because they may need this one to exit.
    pub async fn outlast(&self) {
        let before = self.node.status();
        let is_worth_it = || {
            let now = self.node.status();
            let stops_alone =
                now.quorum && now.missing.is_empty() && (now.term, now.voters) == (before.term, before.voters);
            self.sidecars.depend_on_dns() && stops_alone && now.voters > 1
        };
        wait_for_caches(&self.changed, is_worth_it).await;
        self.left_sidecars.store(self.sidecars.depend_on_dns(), Ordering::Relaxed);
    }

    /// Keeps the process alive for up to [`RECONNECTING`] after its ports have closed, if it had sidecars that depend
    /// on DNS. While the pod exists, their connections to it are refused at once instead of timing out, and they try
    /// the next address. Returns early if no other replica is listening, because the sidecars then need this pod's
    /// replacement.
    pub async fn keep_address(&self) {
        let (others, until) = (self.other_members(), Instant::now() + RECONNECTING);
        let listens = async |address| matches!(timeout(LOOK_EVERY, TcpStream::connect(address)).await, Ok(Ok(_)));
        while self.left_sidecars.load(Ordering::Relaxed)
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

/// Waits for kube-proxy, and then until [`DNS_CACHE`] has passed since `changed`, the last change of the members. The
/// second wait ends early when `is_worth_it` returns false.
async fn wait_for_caches(changed: &Mutex<Instant>, is_worth_it: impl Fn() -> bool) {
    let began = Instant::now();
    // A follower may learn the address of the previously replaced pod only after its own shutdown has begun. So
    // `changed` is read again each time, but counts as no later than `began`.
    let expiry = || began.min(*changed.lock()) + DNS_CACHE;
    let waits = || is_worth_it() && Instant::now() < expiry();
    sleep(runtime::PROXY_DELAY).await;
    if waits() {
        let seconds = expiry().duration_since(Instant::now()).as_secs();
        tracing::info!(seconds, "delaying shutdown, because DNS may still point some sidecars at a deleted replica");
        while waits() {
            sleep(LOOK_EVERY).await;
        }
    }
}

type Counter = Arc<AtomicUsize>;

/// Counts the open connections of sidecars that have come through the headless Service, or may have.
#[derive(Default)]
struct Sidecars {
    diversion: Diversion,
    /// Connections that dialled the name of the headless Service or this pod's address.
    headless: Counter,
    /// Other connections, opened while an upgrade may have pointed the headless Service's name at the ClusterIP. They
    /// count only if such a diversion was seen, which DNS may reveal after they have connected.
    early: Counter,
}

impl Sidecars {
    /// Counts a new connection. Returns the counter to decrement when it closes, or `None` if it cannot depend on DNS.
    fn add(&self, dials_headless: bool) -> Option<Counter> {
        let counter = if dials_headless { &self.headless } else { self.diversion.may_last().then_some(&self.early)? };
        counter.fetch_add(1, Ordering::Relaxed);
        Some(counter.clone())
    }

    /// Whether a connected sidecar would look up the headless Service in DNS to reconnect.
    fn depend_on_dns(&self) -> bool {
        let has_any = |counter: &Counter| counter.load(Ordering::Relaxed) > 0;
        has_any(&self.headless) || (self.diversion.was_seen() && has_any(&self.early))
    }
}

/// Whether the host in a request's URI shows that the sidecar used the headless Service. Such a sidecar dials either
/// the name of that Service, or the pod address that the name resolved to.
fn is_headless(host: &str, own_ip: Option<IpAddr>) -> bool {
    match host.trim_matches(['[', ']']).parse() {
        Ok(address) => Some(address) == own_ip,
        Err(_) => host.split('.').next() == Some(HEADLESS_SERVICE),
    }
}

/// Wraps the gRPC service for sidecars, to count the connections that came through the headless Service.
pub struct Observed(pub PlacementService, pub Arc<StaleDns>);

pub struct SidecarConnection {
    service: PlacementService,
    peer: Peer,
    stale_dns: Arc<StaleDns>,
    counted_in: OnceLock<Option<Counter>>,
    last_read: LastRead,
}

impl Service for Observed {
    type Connection = SidecarConnection;

    fn connect(&self, peer: Peer, _stop: CancellationToken) -> SidecarConnection {
        SidecarConnection {
            service: self.0.clone(),
            peer,
            stale_dns: self.1.clone(),
            counted_in: OnceLock::new(),
            last_read: LastRead::default(),
        }
    }
}

impl Connection for SidecarConnection {
    type Body = Body;

    async fn call(self: Arc<Self>, request: Request<RequestBody>) -> Response<Body> {
        // Count only the streams of sidecars. The operator dials pod addresses too, but a stale address does not block
        // it.
        if request.uri().path() == RING_PATH {
            let dials_headless = request.uri().host().is_some_and(|host| is_headless(host, self.stale_dns.own_ip));
            self.counted_in.get_or_init(|| self.stale_dns.sidecars.add(dials_headless));
        }
        self.service.answer(&self.peer, request, self.last_read.clone()).await
    }

    fn last_read(&self) -> Option<LastRead> {
        Some(self.last_read.clone())
    }

    fn ended(&self, _end: End) {
        if let Some(Some(counter)) = self.counted_in.get() {
            counter.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The members last changed `ago` seconds before the signal, and with `again` also a second after it.
    async fn waited(ago: u64, again: bool, is_worth_it: bool) -> Duration {
        let changed = Mutex::new(Instant::now());
        sleep(Duration::from_secs(ago)).await;
        let signal = Instant::now();
        let learn = async {
            sleep(Duration::from_secs(1)).await;
            if again {
                *changed.lock() = Instant::now();
            }
        };
        tokio::join!(wait_for_caches(&changed, || is_worth_it), learn);
        signal.elapsed()
    }

    #[tokio::test(start_paused = true)]
    async fn a_stopping_replica_outlasts_dns_also_if_it_learns_a_new_address_after_its_signal() {
        assert_eq!(waited(10, false, true).await, Duration::from_secs(20));
        assert_eq!(waited(100, true, true).await, DNS_CACHE);
        assert_eq!(waited(100, false, true).await, runtime::PROXY_DELAY);
        assert_eq!(waited(10, true, false).await, runtime::PROXY_DELAY);
    }

    /// One sidecar connects `after` so many seconds. DNS needs 3 s for an answer, and a diversion ends after 10 s.
    async fn depends_on_dns(is_diverted: bool, after: u64, dials_headless: bool) -> bool {
        let (sidecars, began) = (Sidecars::default(), Instant::now());
        let dns = async |name| {
            sleep(Duration::from_secs(3)).await;
            let is_stable = name != HEADLESS_SERVICE || (is_diverted && began.elapsed() < Duration::from_secs(10));
            vec![IpAddr::from(if is_stable { [10, 96, 3, 3] } else { [10, 244, 1, 7] })]
        };
        let connect = async {
            sleep(Duration::from_secs(after)).await;
            sidecars.add(dials_headless);
        };
        tokio::join!(sidecars.diversion.follow(&dns), connect);
        sidecars.depend_on_dns()
    }

    #[tokio::test(start_paused = true)]
    async fn a_sidecar_at_the_stable_address_counts_if_it_came_during_a_diversion_also_before_dns_told_of_that() {
        for (after, expected) in [(1, true), (5, true), (40, true), (42, false)] {
            assert_eq!(depends_on_dns(true, after, false).await, expected, "after {after} s");
            assert!(!depends_on_dns(false, after, false).await, "after {after} s");
            assert!(depends_on_dns(false, after, true).await, "after {after} s");
        }
    }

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
