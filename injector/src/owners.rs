//! Asks the API server whether the [`Controller`] of a review exists. Nothing is cached, so a UID is worthless as soon as
//! its controller is deleted.

use std::time::Duration;

use kube::api::{ApiResource, DynamicObject, GroupVersionKind};
use kube::{Api, Client};
use tokio::time::error::Elapsed;
use tokio::time::{Instant, timeout_at};

use crate::core::controller::Controller;
use crate::turns::{Turns, Waiter};

/// Concurrent lookups for reviews. At 20 ms each, they suffice for 800 pods a second.
const AT_ONCE: usize = 16;
/// Pause after a failed lookup, so that forged reviews cause few of them.
pub const PAUSE: Duration = Duration::from_millis(100);

/// Verifies the controllers of pods whose answer depends on it.
pub struct Owners {
    client: Client,
    turns: Turns,
}

/// Only for the log. In an answer it would tell anybody which controllers exist.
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
    /// `connections`: the server's limit.
    pub fn new(client: Client, connections: usize) -> Self {
        Self { client, turns: Turns::new(AT_ONCE, connections) }
    }

    pub async fn verify(&self, controller: &Controller, waiter: Waiter<'_>) -> Result<(), LookupError> {
        let mut turn = self.turns.take(waiter).await.ok_or(LookupError::Busy)?;
        // Set beforehand, because a client can cancel its review.
        turn.pause = PAUSE;
        look_up(&self.client, controller, waiter.deadline).await?;
        turn.pause = Duration::ZERO;
        Ok(())
    }
}

/// One GET of the controller's metadata.
pub async fn look_up(client: &Client, controller: &Controller, deadline: Instant) -> Result<(), LookupError> {
    let Controller { api_version, kind, plural, namespace, name, uid } = controller;
    let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
    let resource = ApiResource::from_gvk_with_plural(&GroupVersionKind::gvk(group, version, kind), plural);
    let api: Api<DynamicObject> = Api::namespaced_with(client.clone(), namespace, &resource);
    let found = timeout_at(deadline, api.get_metadata_opt(name)).await??;
    if found.is_some_and(|found| found.metadata.uid.as_ref() == Some(uid)) { Ok(()) } else { Err(LookupError::Missing) }
}
