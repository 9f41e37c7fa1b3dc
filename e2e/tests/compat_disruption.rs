//! Deletes each pod of the control plane in turn while applications make calls. `watch_disruption` does so with one pod
//! of each service, and observes the calls for a shorter time.
//!
//! The file has one test, because no other test may run meanwhile.

use std::time::Duration;

use anyhow::{Result, ensure};
use cluster::access::Access;
use cluster::{control_plane, wait_for};
use e2e::compat::bundle::Bundle;
use e2e::disruption::Disruption;
use e2e::quickstart::applications::{APPLICATIONS, NAMESPACE};
use e2e::quickstart::load::Load;
use e2e::trial::Sidecar;
use serde_json::Value;
use tokio::time::sleep;

/// How long the calls are observed after the last deletion. After the others they are observed during the next one.
const OBSERVED: Duration = Duration::from_secs(30);
/// daprd waits up to a minute between attempts to reconnect to the operator.
const RECONNECT_LIMIT: Duration = Duration::from_mins(2);
const REMINDER_LIMIT: Duration = Duration::from_secs(30);

/// Sum of the sidecars' streams in all replicas of the operator.
async fn operator_streams(access: &Access) -> Result<f64> {
    let metrics = control_plane::scrape(access, "dapr-operator").await?;
    Ok(metrics.sum("dapr_operator_streams").unwrap_or(0.0))
}

/// Number of streams that the applications' sidecars should have: in 1.18 one for each kind. The current number may
/// include streams of other tests.
async fn streams_of_applications(access: &Access) -> Result<f64> {
    let mut streams = 0.0;
    for (app, _) in APPLICATIONS {
        for _pod in access.pod_names(NAMESPACE, app).await? {
            streams += 7.0;
        }
    }
    Ok(streams)
}

/// Waits until the operator has as many streams as are due. An earlier test or a deletion may have ended some.
async fn operator_has_its_streams(access: &Access) -> Result<()> {
    let due = streams_of_applications(access).await?;
    wait_for("all sidecars are connected to the operator", RECONNECT_LIMIT, async || {
        let now = operator_streams(access).await?;
        ensure!(now >= due, "it has {now} streams, {due} are due");
        Ok(Some(()))
    })
    .await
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

/// Checks the reminder that was registered before all restarts.
async fn reminders_still_fire(load: &Load) -> Result<()> {
    load.wait_for_reminder(REMINDER_LIMIT).await?;
    load.stop_reminder().await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "deletes each pod of the control plane: run `make test-compat`"]
async fn no_call_fails_while_each_control_plane_pod_is_deleted_in_turn() -> Result<()> {
    let access = Access::running().await?;
    let load = Load::of(access.clone()).await?;
    let bundle = Bundle::read(&access).await?;
    operator_has_its_streams(&access).await?;
    load.start_reminder().await?;
    let mut disruption = Disruption::begin(&access).await?;
    for service in control_plane::SERVICES {
        for pod in access.pod_names(control_plane::NAMESPACE, service.app).await? {
            disruption.delete(service.app, &pod).await?;
            load.print().await?;
        }
    }
    sleep(OBSERVED).await;
    disruption.end().await?;

    assert_eq!(Bundle::read(&access).await?.ca(), bundle.ca(), "the CA changed");
    sidecars_are_connected(&access).await?;
    operator_has_its_streams(&access).await?;
    reminders_still_fire(&load).await
}
