//! Deletes one pod of each service while applications make calls. `compat_disruption` deletes all of them.

use anyhow::Result;
use e2e::compat::replicas::replace_in_each_service;
use e2e::traffic::{REPLACED_PODS, Traffic};
use e2e::trial::with_kept_namespace;

e2e::tests! {
    WHOLE_CONTROL_PLANE.timed().in_series(REPLACED_PODS).about(SERVICES) => [
        no_call_fails_while_a_pod_of_each_service_is_replaced,
    ],
}

async fn no_call_fails_while_a_pod_of_each_service_is_replaced() -> Result<()> {
    with_kept_namespace(REPLACED_PODS, async |trial| {
        let mut traffic = Traffic::of_default_sidecar(trial).await?;
        replace_in_each_service(&trial.access, &mut traffic, 1).await?;
        traffic.end().await
    })
    .await
}
