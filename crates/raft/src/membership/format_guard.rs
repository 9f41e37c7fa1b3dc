//! Refuses to add a member that cannot read the cluster's storage format, or a newer format that is about to be
//! adopted.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{RwLock, RwLockReadGuard};
use tokio::time::Instant;
use tonic::Status;

use crate::log::store::Store;

/// How long a format stays required after all members were found to support it. The record that raises the format must
/// be proposed within this time.
const RAISE_TIMEOUT: Duration = Duration::from_secs(10);

/// The format that all members were found to read, and when.
type Found = Option<(u32, Instant)>;

/// Checks the formats of joining members on the leader. Clones share the same state.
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

    /// Fails if the member `name`, which can read formats up to `newest`, may not join. Hold the returned guard until
    /// the member is added.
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

    /// Requires `format` of all members that join within `RAISE_TIMEOUT`. Returns false, and changes nothing, if a
    /// member is being added right now.
    pub fn expect(&self, format: u32) -> bool {
        self.found.try_write().map(|mut found| *found = Some((format, Instant::now()))).is_ok()
    }
}
