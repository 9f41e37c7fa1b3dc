//! Asks the API server whether the [`Controller`] that a pod names exists with that UID, which shows that the admission
//! review is not forged. Nothing is cached, so a leaked UID is useless as soon as its controller is deleted.

use std::time::Duration;

use kube::api::{ApiResource, DynamicObject, GroupVersionKind};
use kube::{Api, Client};
use tokio::time::error::Elapsed;
use tokio::time::{Instant, timeout_at};

use crate::core::controller::Controller;
use crate::permits::{Permits, Waiter};

/// Max number of concurrent lookups for admission reviews. At 20 ms each, that is enough for 800 pods a second.
const AT_ONCE: usize = 16;
/// Delay after a failed lookup before the next one takes its place. It limits the load that forged reviews can put on
/// the API server.
pub const PAUSE: Duration = Duration::from_millis(100);

/// Verifies the controllers of pods, with a limit on concurrent lookups.
pub struct Owners {
    client: Client,
    permits: Permits,
}

/// Why a controller could not be verified. The text may only be logged. `Missing` is the same for a wrong name and a
/// wrong UID, so that no response reveals which controllers exist.
#[derive(Debug, thiserror::Error)]
pub enum LookupError {
    #[error("no controller has this name and UID")]
    Missing,
    #[error("too many lookups are waiting")]
    Busy,
    #[error("the API server did not answer in time")]
    Timeout(#[from] Elapsed),
    #[error(transparent)]
    Api(#[from] kube::Error),
}

impl Owners {
    /// `connections` is the server's max number of connections, from which the max number of waiting reviews follows.
    pub fn new(client: Client, connections: usize) -> Self {
        Self { client, permits: Permits::new(AT_ONCE, connections) }
    }

    pub async fn verify(&self, controller: &Controller, waiter: Waiter<'_>) -> Result<(), LookupError> {
        let mut permit = self.permits.take(waiter).await.ok_or(LookupError::Busy)?;
        // Set the pause before the lookup and clear it on success, so that it also applies if the client cancels its
        // request.
        permit.pause = PAUSE;
        look_up(&self.client, controller, waiter.deadline).await?;
        permit.pause = Duration::ZERO;
        Ok(())
    }
}

/// Fetches the controller's metadata with one GET, and checks that its UID matches.
pub async fn look_up(client: &Client, controller: &Controller, deadline: Instant) -> Result<(), LookupError> {
    let Controller { api_version, kind, plural, namespace, name, uid } = controller;
    let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
    let resource = ApiResource::from_gvk_with_plural(&GroupVersionKind::gvk(group, version, kind), plural);
    let api: Api<DynamicObject> = Api::namespaced_with(client.clone(), namespace, &resource);
    let found = timeout_at(deadline, api.get_metadata_opt(name)).await??;
    if found.is_some_and(|found| found.metadata.uid.as_ref() == Some(uid)) { Ok(()) } else { Err(LookupError::Missing) }
}
