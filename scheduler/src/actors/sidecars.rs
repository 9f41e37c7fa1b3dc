//! Tracks what the sidecars on this replica say about actor placement when they open a job stream: whether they support
//! placement by the scheduler, as those from Dapr 1.19 on do, and which placement addresses they are configured with.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Once};

use identity::Peer;
use parking_lot::Mutex;
use prometheus_client::metrics::gauge::Gauge;
use proto::scheduler::v1::WatchJobsRequestInitial;
use runtime::CancellationToken;
use runtime::log_limiter::cut;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::core::cluster::newcomers::Newcomers;

/// Maximum number of placement addresses that are taken from one stream. Clients choose them, so they need a limit.
const MAX_OF_STREAM: usize = 8;
/// Maximum number of placement addresses that are probed in total.
const MAX_PROBED: usize = 32;
/// Maximum length of an address in bytes: the longest DNS name, plus a port.
const LONGEST_ADDRESS: usize = 260;

/// Identifies a pod by its IP address and SPIFFE ID; neither is unique alone. `None` for a peer without an identity.
type Origin = Option<(IpAddr, String)>;

fn origin(peer: &Peer) -> Origin {
    Some((peer.remote_addr().ip(), peer.id().ok()?.to_string()))
}

/// The registry of the connected sidecars. Clones share the state.
#[derive(Clone)]
pub struct Sidecars(Arc<Shared>);

struct Shared {
    known: Mutex<Known>,
    changed: Notify,
    incapable: Gauge,
    /// Whether `--placement-port` is set, without which sidecars before 1.19 cannot be served.
    has_ring_port: bool,
    warned: Once,
    started: Instant,
}

#[derive(Default)]
struct Known {
    /// Sidecars that know `ReportActorTypes`, with the number of their streams.
    capable: BTreeMap<Origin, usize>,
    /// The sidecars that do not know `ReportActorTypes`, with the number of their streams.
    older: BTreeMap<Origin, usize>,
    /// The tokens that [`Sidecars::while_older`] has handed out.
    presumed_older: BTreeMap<Origin, CancellationToken>,
    /// The placement addresses that sidecars name, each with the number of streams that name it.
    addresses: BTreeMap<String, usize>,
    newcomers: Newcomers<Origin>,
}

impl Known {
    fn streams(&mut self, are_capable: bool) -> &mut BTreeMap<Origin, usize> {
        if are_capable { &mut self.capable } else { &mut self.older }
    }

    fn is_older(&self, origin: &Origin) -> bool {
        origin.is_some() && self.older.contains_key(origin) && !self.capable.contains_key(origin)
    }

    /// Cancels the token from `while_older` if `origin` no longer counts as an older sidecar. Call this whenever one of
    /// its streams opens or ends.
    fn reconsider(&mut self, origin: &Origin) {
        if !self.is_older(origin)
            && let Some(token) = self.presumed_older.remove(origin)
        {
            token.cancel();
        }
    }
}

/// Keeps a job stream in the registry until this value is dropped.
pub struct Registration {
    sidecars: Sidecars,
    origin: Origin,
    is_capable: bool,
    addresses: Vec<String>,
}

impl Sidecars {
    pub(super) fn new(incapable: Gauge, has_ring_port: bool) -> Self {
        let (known, changed, warned) = (Mutex::default(), Notify::new(), Once::new());
        Self(Arc::new(Shared { known, changed, incapable, has_ring_port, warned, started: Instant::now() }))
    }

    pub fn register(&self, peer: Option<&Peer>, initial: &WatchJobsRequestInitial) -> Registration {
        let (shared, is_capable) = (&*self.0, initial.supports_scheduler_placement);
        let named = initial.placement_addresses.iter().take(MAX_OF_STREAM);
        let addresses: Vec<_> = named.filter(|address| address.len() <= LONGEST_ADDRESS).cloned().collect();
        let mut known = shared.known.lock();
        let before = (known.capable.is_empty(), known.addresses.len());
        let origin = peer.and_then(origin);
        *known.streams(is_capable).entry(origin.clone()).or_default() += 1;
        known.reconsider(&origin);
        for address in &addresses {
            *known.addresses.entry(address.clone()).or_default() += 1;
        }
        if before != (known.capable.is_empty(), known.addresses.len()) {
            shared.changed.notify_one();
        }
        if !is_capable {
            shared.incapable.inc();
            if !shared.has_ring_port {
                shared.warned.call_once(|| {
                    let (namespace, app_id) = (cut(&initial.namespace), cut(&initial.app_id));
                    tracing::warn!(namespace, app_id, "sidecars before 1.19 have no actors here: set --placement-port");
                });
            }
        }
        Registration { sidecars: self.clone(), origin, is_capable, addresses }
    }

    /// Returns whether any sidecar may need this scheduler to place its actors, and the placement addresses to probe.
    pub(super) fn read(&self) -> (bool, Vec<String>) {
        let known = self.0.known.lock();
        (!known.capable.is_empty() || self.0.has_ring_port, known.addresses.keys().take(MAX_PROBED).cloned().collect())
    }

    /// Whether to treat this peer as a sidecar before 1.19, which needs the ring protocol. That is so if its job
    /// streams say so, or if it has none here and keeps connecting although `WatchHosts` tells sidecars to use the
    /// scheduler's own protocol (`is_advertised`). It is always so for a peer without an identity, because those cannot
    /// be told apart.
    pub(super) fn needs_ring(&self, peer: &Peer, is_advertised: bool) -> bool {
        let (origin, mut known) = (origin(peer), self.0.known.lock());
        if origin.is_none() || known.is_older(&origin) {
            return true;
        }
        !known.capable.contains_key(&origin) && is_advertised && known.newcomers.admit(origin, self.0.started.elapsed())
    }

    /// If this peer has job streams and all are from a sidecar before 1.19, returns a token that is cancelled when that
    /// stops being true.
    pub fn while_older(&self, peer: &Peer) -> Option<CancellationToken> {
        let (origin, mut known) = (origin(peer), self.0.known.lock());
        known.is_older(&origin).then(|| known.presumed_older.entry(origin).or_default().clone())
    }

    /// Returns when a new stream may have changed the result of [`Self::read`].
    pub(super) async fn changed(&self) {
        self.0.changed.notified().await;
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        let shared = &self.sidecars.0;
        let mut known = shared.known.lock();
        count_down(known.streams(self.is_capable), &self.origin);
        known.reconsider(&self.origin);
        if !self.is_capable {
            shared.incapable.dec();
        }
        for address in &self.addresses {
            count_down(&mut known.addresses, address);
        }
    }
}

fn count_down<K: Ord>(counts: &mut BTreeMap<K, usize>, key: &K) {
    let Some(count) = counts.get_mut(key) else { return };
    *count -= 1;
    if *count == 0 {
        counts.remove(key);
    }
}
