//! Admission control: decides which connections are served, and holds the limits for connections and requests.
//!
//! Limits that apply to the whole server are shared among namespaces. A namespace may use two thirds of what the others
//! leave free, so that no namespace can lock the others out. A server for clients without certificates limits its
//! connections by IP address instead.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use client_limits::{Bounds, is_local_proxy};
use identity::Peer;
use parking_lot::Mutex;
use runtime::CancellationToken;

use crate::anonymous::{AnonymousClients, AnonymousConnection, RunningCall};
use crate::arriving::ArrivingRequests;
use crate::counters::Counters;
use crate::open::{Full, Id, Key, Open};
use crate::pool::{Pool, Tenant};
use crate::unfinished::UnfinishedRequests;

/// Default limit on the total number of connections. One namespace may use two thirds of it, which is enough for ten
/// thousand sidecars with two connections each.
pub const CONNECTIONS: usize = 32_768;
/// Default limit for the connections of one identity from one address. A sidecar has two during its start and one
/// afterwards. Pods on the host network of a node share an address.
const CONNECTIONS_PER_PEER: usize = 128;
/// Default limit for the bytes of requests that are still arriving. Most requests have only a few hundred bytes.
const REQUEST_BYTES: usize = 64 << 20;
/// Default limit on the total number of calls in flight and open streams, not counting the first `Limits::free` of each
/// connection.
const REQUESTS: usize = 32_768;

/// Limits for one connection.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Limits {
    /// Maximum number of concurrent calls and streams.
    pub(crate) streams: u32,
    /// Number of concurrent calls and streams that do not count toward the namespace's share of all requests.
    pub(crate) free: usize,
    /// A peer that sends no request after its handshake is disconnected after this time.
    pub(crate) first_request: Duration,
    /// Whether a connection is closed once it becomes idle after a request. Otherwise an idle one is closed only to
    /// make room.
    pub(crate) closes_idle: bool,
    /// Time without traffic after which a PING is sent.
    pub(crate) keepalive_interval: Duration,
    /// Time limit for the answer to a PING.
    pub(crate) keepalive_timeout: Duration,
    /// Paths of the methods on whose streams a client may send thousands of small messages at once.
    pub(crate) bursting: &'static [&'static str],
}

/// Default limits of a connection. A sidecar has seven streams, and up to four concurrent list calls, one per kind.
const LIMITS: Limits = Limits {
    streams: 64,
    free: 12,
    first_request: Duration::from_mins(1),
    closes_idle: false,
    keepalive_interval: Duration::from_secs(30),
    keepalive_timeout: Duration::from_secs(20),
    bursting: &[],
};
/// Limits for clients without certificates, which send a single request. The timeout allows for clients that generate
/// an RSA key between the handshake and that request.
const ANONYMOUS_LIMITS: Limits = Limits { streams: 8, first_request: Duration::from_secs(15), ..LIMITS };

/// Decides which connections are served. Clones share the counts.
#[derive(Debug, Clone)]
pub struct Admission {
    open: Arc<Mutex<Open>>,
    request_bytes: Arc<Mutex<Pool>>,
    requests: Arc<Mutex<Pool>>,
    per_peer: usize,
    limits: Limits,
    /// Limits connections by address instead of by identity. Only set for a server whose clients have no certificates.
    anonymous: Option<AnonymousClients>,
    counters: Arc<Counters>,
}

impl Default for Admission {
    fn default() -> Self {
        Self {
            open: Arc::new(Mutex::new(Open::new(CONNECTIONS))),
            request_bytes: Arc::new(Mutex::new(Pool::new(REQUEST_BYTES))),
            requests: Arc::new(Mutex::new(Pool::new(REQUESTS))),
            per_peer: CONNECTIONS_PER_PEER,
            limits: LIMITS,
            anonymous: None,
            counters: Arc::default(),
        }
    }
}

/// An accepted connection. It counts until this is dropped.
#[derive(Debug)]
pub enum Admitted {
    /// The peer has a certificate, or is trusted without one.
    Peer(Counted),
    /// The client has no certificate.
    Anonymous(Arc<AnonymousConnection>),
}

/// An identified peer's connection, which counts toward the limits until this is dropped.
#[derive(Debug)]
pub struct Counted {
    open: Arc<Mutex<Open>>,
    id: Id,
    displaced: CancellationToken,
}

impl Admission {
    /// Creates the admission for a server whose clients have no certificates and send few requests. `bounds` takes the
    /// place of `total` and `per_peer`. At its address's limit, a new connection evicts an idle one of that address. At
    /// the total limit, it evicts one from the address with the most, preferably an idle one. It is refused if none may
    /// be evicted.
    pub fn of_anonymous_clients(bounds: Bounds) -> Self {
        Self { anonymous: Some(AnonymousClients::new(bounds)), limits: ANONYMOUS_LIMITS, ..Self::default() }
    }

    /// Limits the total number of connections. A namespace may use two thirds of what the others leave free. Default:
    /// 32,768.
    #[must_use]
    pub fn total(self, connections: usize) -> Self {
        Self { open: Arc::new(Mutex::new(Open::new(connections))), ..self }
    }

    /// Adds to the counters of `other`, so that its metrics cover this port too.
    #[must_use]
    pub fn counted_with(self, other: &Self) -> Self {
        Self { counters: Arc::clone(&other.counters), ..self }
    }

    /// Limits the connections of one identity from one address. The address of a proxy in this pod is exempt.
    /// Default: 128.
    #[must_use]
    pub fn per_peer(self, connections: usize) -> Self {
        Self { per_peer: connections, ..self }
    }

    /// Limits the concurrent calls and streams of a connection. Default: 64.
    #[must_use]
    pub fn streams(self, streams: u32) -> Self {
        Self { limits: Limits { streams, ..self.limits }, ..self }
    }

    /// Limits the bytes of all requests that are still arriving. A namespace can have two thirds of what the others
    /// leave. Default: 64 MiB.
    #[must_use]
    pub fn request_bytes(self, bytes: usize) -> Self {
        Self { request_bytes: Arc::new(Mutex::new(Pool::new(bytes))), ..self }
    }

    /// Limits the total number of calls in flight and open streams. The first `free` of each connection are exempt. A
    /// namespace may use two thirds of what the others leave free. Default: 32,768, with 12 exempt.
    #[must_use]
    pub fn requests(self, requests: usize, free: usize) -> Self {
        let limits = Limits { free, ..self.limits };
        Self { requests: Arc::new(Mutex::new(Pool::new(requests))), limits, ..self }
    }

    /// Time limit for the first request after the handshake. Default: 1 min.
    #[must_use]
    pub fn first_request(self, limit: Duration) -> Self {
        Self { limits: Limits { first_request: limit, ..self.limits }, ..self }
    }

    /// Closes a connection once it has become idle after a request. Use this if clients need their connection only
    /// while they have a stream.
    #[must_use]
    pub fn closing_idle(self) -> Self {
        Self { limits: Limits { closes_idle: true, ..self.limits }, ..self }
    }

    /// Sends a PING after `every` without traffic, and closes the connection if there is no answer within `timeout`.
    /// Default: 30 s and 20 s.
    #[must_use]
    pub fn keepalive(self, every: Duration, timeout: Duration) -> Self {
        Self { limits: Limits { keepalive_interval: every, keepalive_timeout: timeout, ..self.limits }, ..self }
    }

    /// Lets clients send thousands of small messages at once, which h2 otherwise takes for an attack. `paths` must name
    /// every method with a stream of requests, because only their unread bytes count toward [`Self::request_bytes`].
    #[must_use]
    pub fn with_bursts(self, paths: &'static [&'static str]) -> Self {
        Self { limits: Limits { bursting: paths, ..self.limits }, ..self }
    }

    pub(crate) fn limits(&self) -> Limits {
        self.limits
    }

    pub(crate) fn arriving_of(&self, peer: &Peer) -> ArrivingRequests {
        ArrivingRequests::new(Arc::clone(&self.request_bytes), peer, Arc::clone(&self.counters))
    }

    pub(crate) fn unfinished_of(&self, peer: &Peer) -> UnfinishedRequests {
        UnfinishedRequests::new(self.limits.free, Arc::clone(&self.requests), peer, Arc::clone(&self.counters))
    }

    /// Numbers of refused and closed connections, and of refused requests.
    pub fn counters(&self) -> &Counters {
        &self.counters
    }

    /// Number of open connections.
    pub fn connections(&self) -> usize {
        self.anonymous.as_ref().map_or_else(|| self.open.lock().count(), AnonymousClients::connections)
    }

    pub(crate) fn used_ratio(&self) -> f64 {
        self.open.lock().used_ratio()
    }

    /// Whether to refuse a connection before the TLS handshake, judging by its address alone. Counts the refusal.
    /// Always false on a server whose clients have certificates.
    pub(crate) fn refuses(&self, address: IpAddr) -> bool {
        let is_refused = self.anonymous.as_ref().is_some_and(|anonymous| anonymous.refuses(address));
        if is_refused {
            self.counters.refuse_for_peer(None, address);
        }
        is_refused
    }

    /// Admits a connection. Returns `None` if it would exceed a limit, and no other connection can be evicted for it.
    pub fn admit(&self, peer: &Peer) -> Option<Admitted> {
        if let Some(anonymous) = &self.anonymous {
            return anonymous.admit(peer, &self.counters).map(Arc::new).map(Admitted::Anonymous);
        }
        let key: Key = (peer.uri().map(|uri| uri.to_string().into()), peer.remote_addr().ip().to_canonical());
        let (tenant, displaced) = (Tenant::of(peer), CancellationToken::new());
        let max = if is_local_proxy(key.1) { usize::MAX } else { self.per_peer };
        let added = self.open.lock().add(key.clone(), tenant.clone(), max, displaced.clone());
        let id = added.map_err(|full| match full {
            Full::Peer => self.counters.refuse_for_peer(key.0.as_deref(), key.1),
            Full::Tenant(held) => self.counters.refuse_in_total(&tenant, held),
        });
        Some(Admitted::Peer(Counted { open: Arc::clone(&self.open), id: id.ok()?, displaced }))
    }
}

impl Admitted {
    /// Returns when this connection of a client without a certificate is evicted for a newer one, and must close
    /// immediately. Never returns for other connections.
    pub(crate) async fn displaced(&self) {
        match self {
            Self::Peer(_) => std::future::pending().await,
            Self::Anonymous(connection) => connection.displaced().await,
        }
    }

    /// Returns when this idle connection of an identified peer is evicted for a newer one, and should close gracefully.
    /// Never returns for clients without certificates.
    pub(crate) async fn has_given_way(&self) {
        match self {
            Self::Peer(counted) => counted.displaced.cancelled().await,
            Self::Anonymous(_) => std::future::pending().await,
        }
    }

    pub(crate) fn set_idle(&self, is_idle: bool) {
        if let Self::Peer(counted) = self {
            counted.open.lock().set_idle(counted.id, is_idle);
        }
    }

    /// Marks the connection of a client without a certificate as busy until the result is dropped. Returns `None` for
    /// other connections.
    pub(crate) fn call(&self) -> Option<RunningCall> {
        match self {
            Self::Peer(_) => None,
            Self::Anonymous(connection) => Some(connection.call()),
        }
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.open.lock().remove(self.id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn peer(address: &str) -> Peer {
        Peer::anonymous(address.parse().unwrap())
    }

    #[test]
    fn a_peer_at_its_limit_keeps_no_other_out() {
        let admission = Admission::default().per_peer(3);
        let held: Vec<_> = (0..3).map(|_| admission.admit(&peer("10.0.0.1:1")).unwrap()).collect();
        assert!(admission.admit(&peer("10.0.0.1:2")).is_none());
        assert_eq!(admission.counters().refused_for_peer(), 1);
        assert!(admission.admit(&peer("10.0.0.2:1")).is_some());
        drop(held);
        assert!(admission.admit(&peer("10.0.0.1:2")).is_some());
    }

    #[test]
    fn peers_behind_a_mesh_proxy_have_only_the_limit_of_their_tenant() {
        for proxy in ["127.0.0.6:1", "[::6]:1", "[::ffff:127.0.0.6]:1"] {
            let admission = Admission::default().total(90).per_peer(3);
            let held: Vec<_> = std::iter::from_fn(|| admission.admit(&peer(proxy))).collect();
            assert_eq!(held.len(), 60, "{proxy}");
        }
    }

    #[test]
    fn one_address_cannot_take_all_connections() {
        let admission = Admission::default().total(90);
        let greedy = |last: u8| {
            let address = peer(&format!("10.0.0.{last}:1"));
            std::iter::from_fn(|| admission.admit(&address)).collect::<Vec<_>>()
        };
        let (first, second) = (greedy(1), greedy(2));
        assert_eq!((first.len(), second.len()), (60, 20));
        assert!(admission.admit(&peer("10.0.0.3:1")).is_some());
        assert_eq!(admission.counters().refused_in_total(), 2);
    }

    #[test]
    fn a_flood_of_requests_has_a_limit_and_takes_nothing_from_ten_thousand_sidecars_of_its_namespace() {
        const STREAMS_AND_LISTS: usize = 7 + 4;
        let admission = Admission::default();
        let connection = || Arc::new(admission.unfinished_of(&peer("10.0.0.1:1")));
        let hostile = connection();
        let flood: Vec<_> = (0..100_000).map_while(|_| hostile.begin().ok()).collect();
        assert_eq!(flood.len(), 12 + 21_845);
        let sidecars: Vec<_> = (0..10_000).map(|_| connection()).collect();
        let each = sidecars.iter().flat_map(|sidecar| (0..STREAMS_AND_LISTS).map(move |_| sidecar.begin()));
        let requests: Vec<_> = each.filter_map(Result::ok).collect();
        assert_eq!(requests.len(), 10_000 * STREAMS_AND_LISTS);
        drop((flood, requests));
        assert_eq!((admission.requests.lock().taken(), admission.counters().refused_requests()), (0, 1));
    }

    #[test]
    fn a_stream_counts_only_while_its_connection_has_more_than_the_free_ones() {
        let admission = Admission::default().requests(9, 1);
        let connection = Arc::new(admission.unfinished_of(&peer("10.0.0.1:1")));
        let (first, _second) = (connection.begin().unwrap(), connection.begin().unwrap());
        assert_eq!(admission.requests.lock().taken(), 1);
        drop(first);
        assert_eq!(admission.requests.lock().taken(), 0);
    }

    #[test]
    fn ended_connections_are_forgotten() {
        let admission = Admission::default();
        drop(admission.admit(&peer("10.0.0.1:1")));
        assert_eq!(admission.connections(), 0);
    }
}
