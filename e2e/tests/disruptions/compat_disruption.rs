//! Deletes each pod of the control plane in turn while applications make calls and get jobs.

use anyhow::{Result, ensure};
use cluster::access::Access;
use e2e::compat::app_group::RELEASES;
use e2e::compat::bundle::Bundle;
use e2e::compat::replicas::replace_in_each_service;
use e2e::traffic::jobs::JobApp;
use e2e::traffic::{REPLACED_PODS, Traffic};
use e2e::trial::with_kept_namespace;
use e2e::trial::{Sidecar, Watched};
use futures::future::try_join_all;
use quickstart::applications::{APPLICATIONS, NAMESPACE};
use serde_json::Value;

e2e::tests! {
    WHOLE_CONTROL_PLANE.with(&[AllSidecars]).timed().in_series(REPLACED_PODS).about(SIDECARS_PEERS) => [
        no_call_fails_while_each_control_plane_pod_is_deleted_in_turn,
    ],
}

/// Checks that every sidecar is connected to placement.
async fn sidecars_are_connected(access: &Access) -> Result<()> {
    for (app, _) in APPLICATIONS.into_iter().filter(|(app, _)| *app != "order-service") {
        for pod in access.pod_names(NAMESPACE, app).await? {
            let metadata = Sidecar::new(access, NAMESPACE, &pod).metadata().await?;
            let placement = metadata.pointer("/actorRuntime/placement").and_then(Value::as_str).unwrap_or_default();
            ensure!(placement.contains("placement: connected"), "the sidecar of {pod} reports: {placement}");
        }
    }
    Ok(())
}

async fn no_call_fails_while_each_control_plane_pod_is_deleted_in_turn() -> Result<()> {
    with_kept_namespace(REPLACED_PODS, async |trial| {
        let access = &trial.access;
        let apps = try_join_all(RELEASES.map(|release| JobApp::with_actors(trial, release))).await?;
        let watched = Watched::with_applications(access, Vec::new()).await?;
        let (bundle, connected) = (Bundle::read(access).await?, watched.reconnections().await?);
        let mut traffic = Traffic::begin(trial, apps).await?;
        replace_in_each_service(access, &mut traffic, usize::MAX).await?;
        traffic.end().await?;
        assert_eq!(Bundle::read(access).await?.ca(), bundle.ca(), "the CA changed");
        sidecars_are_connected(access).await?;
        watched.reconnect(&connected).await
    })
    .await
}
