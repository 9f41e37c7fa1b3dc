//! What the sidecars on this replica say about placement when they open a stream of jobs.

use std::collections::BTreeMap;
use std::sync::{Arc, Once};

use parking_lot::Mutex;
use prometheus_client::metrics::gauge::Gauge;
use proto::scheduler::v1::WatchJobsRequestInitial;
use runtime::log_limiter::cut;
use tokio::sync::Notify;

/// Placement addresses that count, of one stream and of all. Clients choose them.
const MOST_OF_STREAM: usize = 8;
const MOST: usize = 32;
/// Longest DNS name, and a port.
const LONGEST_ADDRESS: usize = 260;

/// Clones share the state.
#[derive(Clone)]
pub struct Sidecars(Arc<Shared>);

struct Shared {
    known: Mutex<Known>,
    changed: Notify,
    incapable: Gauge,
    /// Whether sidecars before 1.19 can be served.
    has_ring_port: bool,
    warned: Once,
}

#[derive(Default)]
struct Known {
    /// Streams of sidecars that know `ReportActorTypes`.
    capable: usize,
    /// With the number of streams that name each.
    addresses: BTreeMap<String, usize>,
}

/// Counts a stream until it is dropped.
pub struct Registration {
    sidecars: Sidecars,
    is_capable: bool,
    addresses: Vec<String>,
}

impl Sidecars {
    pub(super) fn new(incapable: Gauge, has_ring_port: bool) -> Self {
        let (known, changed, warned) = (Mutex::default(), Notify::new(), Once::new());
        Self(Arc::new(Shared { known, changed, incapable, has_ring_port, warned }))
    }

    pub fn register(&self, initial: &WatchJobsRequestInitial) -> Registration {
        let (shared, is_capable) = (&*self.0, initial.supports_scheduler_placement);
        let named = initial.placement_addresses.iter().take(MOST_OF_STREAM);
        let addresses: Vec<_> = named.filter(|address| address.len() <= LONGEST_ADDRESS).cloned().collect();
        let mut known = shared.known.lock();
        let before = (known.capable > 0, known.addresses.len());
        known.capable += usize::from(is_capable);
        for address in &addresses {
            *known.addresses.entry(address.clone()).or_default() += 1;
        }
        if before != (known.capable > 0, known.addresses.len()) {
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
        Registration { sidecars: self.clone(), is_capable, addresses }
    }

    /// Whether any sidecar may need this scheduler for its actors, and the placement addresses of all.
    pub(super) fn read(&self) -> (bool, Vec<String>) {
        let known = self.0.known.lock();
        (known.capable > 0 || self.0.has_ring_port, known.addresses.keys().take(MOST).cloned().collect())
    }

    /// Returns when [`Self::read`] has more to tell.
    pub(super) async fn changed(&self) {
        self.0.changed.notified().await;
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        let shared = &self.sidecars.0;
        let mut known = shared.known.lock();
        known.capable -= usize::from(self.is_capable);
        shared.incapable.dec_by((!self.is_capable).into());
        for address in &self.addresses {
            let Some(streams) = known.addresses.get_mut(address) else { continue };
            *streams -= 1;
            if *streams == 0 {
                known.addresses.remove(address);
            }
        }
    }
}
