//! Keeps members out of a cluster whose format they cannot read, also while this format is being raised.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{RwLock, RwLockReadGuard};
use tokio::time::Instant;
use tonic::Status;

use crate::log::store::Store;

/// For so long after all members were found to read a format, a record may be proposed that raises it.
const RAISE_TIMEOUT: Duration = Duration::from_secs(10);

/// The format that all members were found to read, and when.
type Found = Option<(u32, Instant)>;

/// Clones share the lock.
#[derive(Clone)]
pub struct FormatGuard {
    store: Store,
    /// Locked for reading while a member is added.
    found: Arc<RwLock<Found>>,
}

impl FormatGuard {
    pub fn new(store: Store) -> Self {
        Self { store, found: Arc::default() }
    }

    /// Fails if a member that reads formats up to `newest` may not join. Hold the guard until it is added.
    pub async fn admit(&self, name: &str, newest: u32) -> Result<RwLockReadGuard<'_, Found>, Status> {
        let found = self.found.read().await;
        let raising = found.filter(|(_, at)| at.elapsed() < RAISE_TIMEOUT).map_or(1, |(format, _)| format);
        let format = self.store.format().max(raising);
        if newest < format {
            let text =
                format!("the cluster has format {format}, and {name} reads only up to format {newest}: upgrade it");
            return Err(Status::failed_precondition(text));
        }
        Ok(found)
    }

    /// Admits no member below `format` for some time. Returns false if one is being added.
    pub fn expect(&self, format: u32) -> bool {
        self.found.try_write().map(|mut found| *found = Some((format, Instant::now()))).is_ok()
    }
}
