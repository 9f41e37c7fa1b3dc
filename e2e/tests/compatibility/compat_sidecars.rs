//! Tests every building block with older sidecars: unmodified daprd 1.17 and 1.16, and 1.16 with a newer gRPC library.

use anyhow::{Context, Result, ensure};
use cluster::access::Access;
use cluster::pods::sidecar_image;
use e2e::trial::{App, with_namespace};
use programs::upstream::{V1_16, V1_16_PATCHED, V1_17, V1_18};
use quickstart::applications::{APPLICATIONS, NAMESPACE};
use quickstart::test_sidecar;
use serde_json::json;

e2e::tests! {
    WHOLE_CONTROL_PLANE.with(&[AllSidecars]).about(SERVICES) => [every_building_block_works_with_older_sidecars],
    OWN_NAMESPACE.with(&[AllSidecars]).about(SERVICES) => [
        every_sidecar_starts_with_headers_and_a_time_limit_for_traces,
    ],
}

async fn works_with(access: &Access, image: &str) -> Result<()> {
    let worked = test_sidecar(access, Some(image)).await.with_context(|| format!("with {image}"))?;
    for (app, _) in APPLICATIONS {
        for pod in access.pods(NAMESPACE, app).await? {
            let used = sidecar_image(&pod);
            ensure!(used == Some(image), "{app} ran with {used:?}, not with {image}");
        }
    }
    ensure!(worked, "a building block failed with {image}, see the rows above");
    Ok(())
}

async fn every_building_block_works_with_older_sidecars() -> Result<()> {
    let access = Access::running().await?;
    for release in [V1_17, V1_16, V1_16_PATCHED] {
        works_with(&access, &release.sidecar_image_name()).await?;
    }
    Ok(())
}

/// 1.16 expects these headers as a single text and this time limit as a number. It exits if it gets the forms for 1.17
/// and later.
async fn every_sidecar_starts_with_headers_and_a_time_limit_for_traces() -> Result<()> {
    let images = [
        V1_18.sidecar_image_name(),
        V1_17.sidecar_image_name(),
        V1_16.sidecar_image_name(),
        V1_16_PATCHED.sidecar_image_name(),
    ];
    with_namespace("compat-traces", async |trial| {
        let headers = json!([
            { "name": "x-region", "value": "eu" },
            { "name": "authorization", "secretKeyRef": { "name": "collector", "key": "token" } },
        ]);
        let otel = json!({
            "endpointAddress": "127.0.0.1:4317", "protocol": "grpc", "isSecure": false,
            "headers": headers, "timeout": "10s",
        });
        trial.apply_secret("collector", json!({ "token": "t" })).await?;
        let tracing = json!({ "spec": { "tracing": { "samplingRate": "1", "otel": otel } } });
        trial.apply_dapr("Configuration", "traced", tracing).await?;
        for (number, image) in images.iter().enumerate() {
            let app = App::new(&format!("traced-{number}")).configured("traced");
            let sidecars = trial.deploy(&app.annotated("dapr.io/sidecar-image", image)).await;
            let sidecar = sidecars.with_context(|| format!("with {image}"))?.remove(0);
            sidecar.is_undisturbed().await.with_context(|| format!("with {image}"))?;
        }
        Ok(())
    })
    .await
}
