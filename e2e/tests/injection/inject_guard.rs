//! With the guard, no annotated pod starts without its sidecar, even if no injector runs.

use anyhow::Result;
use e2e::compat::{INJECTOR, replicas, scale};
use e2e::trial::{App, with_namespace};

e2e::tests! {
    WHOLE_CONTROL_PLANE.short() => [pods_wait_for_the_injector_instead_of_starting_without_a_sidecar],
}

async fn pods_wait_for_the_injector_instead_of_starting_without_a_sidecar() -> Result<()> {
    with_namespace("guarded", async |trial| {
        let (cluster, app) = (&trial.cluster, App::new("patient"));
        let replicas = replicas(cluster, INJECTOR)?;
        trial
            .with_guard(async || {
                scale(cluster, INJECTOR, 0)?;
                trial.warns_about_annotated_pods().await?;
                trial.refuses_annotated_pods().await?;
                trial.keeps_waiting(&app).await?;
                scale(cluster, INJECTOR, replicas)?;
                trial.ready(&app).await.map(drop)
            })
            .await
    })
    .await
}
