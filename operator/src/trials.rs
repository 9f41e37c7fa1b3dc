//! The task that drives the *trials*, in which one sidecar, the canary, gets a changed Component before the others. It
//! checks periodically whether a change has passed, and reads a canary's pod to learn whether its sidecar has exited or
//! ignores the change.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use runtime::{BoxError, CancellationToken};
use tokio::task::JoinSet;

use crate::core::encoding::object::AppIdentity;
use crate::pod_reader::PodReader;
use crate::resource_store::ResourceStore;

/// Time between two checks whether a trial has passed, while any is running.
const STEP: Duration = Duration::from_millis(250);

pub async fn run(store: Arc<ResourceStore>, pods: PodReader, stop: CancellationToken) -> Result<(), BoxError> {
    let mut reads = JoinSet::new();
    let steps = async {
        loop {
            for namespace in store.trying.take().await {
                let mut canaries = BTreeSet::new();
                store.change(&namespace, |index, now| {
                    canaries = index.take_canaries(now);
                    index.advance(now)
                });
                for (id, connection) in canaries {
                    let app = AppIdentity { namespace: namespace.clone(), app_id: id.app_id };
                    let (store, pods) = (Arc::clone(&store), pods.clone());
                    // If the read fails, a later `take_canaries` returns this canary again.
                    reads.spawn(async move {
                        if let Ok(pods) = pods.any_of_app(&app).await {
                            store.change(&app.namespace, |index, now| index.observe_canary(connection, &pods, now));
                        }
                    });
                }
            }
            while reads.try_join_next().is_some() {}
            tokio::time::sleep(STEP).await;
        }
    };
    stop.run_until_cancelled(steps).await;
    Ok(())
}
