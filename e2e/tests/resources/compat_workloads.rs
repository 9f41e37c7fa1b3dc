//! Services of workloads, and pods without their sidecar, with a real API server and its controllers. The test upgrades
//! the chart to enable the watchdog.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster::manifests::objects;
use cluster::pods::is_ready;
use cluster::wait_for;
use e2e::compat::change_values;
use e2e::trial::{App, Trial, holds_for, with_namespace};
use k8s_openapi::api::core::v1::{Pod, Service};
use kube::api::Api;
use programs::modules::e2e_folder;
use serde_json::{Value, json};

e2e::tests! {
    OWN_NAMESPACE.about(&[Operator]) => [services_select_their_pods_have_one_owner_and_are_deleted_with_the_annotation],
    WHOLE_CONTROL_PLANE.about(&[Operator]) => [the_watchdog_evicts_only_pods_whose_controller_replaces_them],
}

/// The operator may be restarted meanwhile. It deletes a Service 30 s after the workload no longer needs it.
const TIMEOUT: Duration = Duration::from_mins(2);
/// How long a Service that must not change is observed.
const WATCHED: Duration = Duration::from_secs(8);

/// Returns the Deployments in a file.
fn deployments(file: &str) -> Result<Vec<Value>> {
    objects(&e2e_folder().join("tests/resources/workloads").join(file))
}

async fn service(trial: &Trial, name: &str) -> Result<Option<Service>> {
    Ok(Api::<Service>::namespaced(trial.access.client(), trial.namespace).get_opt(name).await?)
}

/// Waits until a Service satisfies `wanted`.
async fn service_is(trial: &Trial, name: &str, wanted: impl Fn(&Service) -> bool) -> Result<Service> {
    wait_for(&format!("Service {name} is as wanted"), TIMEOUT, async || {
        let found = service(trial, name).await?.with_context(|| format!("there is no Service {name}"))?;
        ensure!(wanted(&found), "it is {}", json!(found));
        Ok(Some(found))
    })
    .await
}

fn is_owned_by(service: &Service, workload: &str) -> bool {
    let owners = service.metadata.owner_references.as_deref().unwrap_or_default();
    owners.iter().map(|owner| owner.name.as_str()).eq([workload])
}

fn annotate(deployment: &mut Value, name: &str, value: &str) {
    deployment["spec"]["template"]["metadata"]["annotations"][name] = value.into();
}

/// A workload whose selector is an expression can be called. If the operator changes its Service, fields of other
/// writers stay.
async fn catalog_is_found(trial: &Trial) -> Result<()> {
    let mut catalog = deployments("expressions.yaml")?.remove(0);
    trial.apply(catalog.clone()).await?;
    let caller = trial.deploy(&App::new("caller")).await?.remove(0);
    wait_for("catalog answers a call", TIMEOUT, async || {
        let answer = caller.ask("GET", "/v1.0/invoke/catalog/method/healthz", None).await?;
        ensure!(answer.status == 204, "it answered {}: {}", answer.status, answer.body);
        Ok(Some(()))
    })
    .await?;
    let label = ["label", "service", "catalog-dapr", "example.com/team=shop", "-n", trial.namespace];
    trial.cluster.kubectl(&label)?;
    annotate(&mut catalog, "dapr.io/metrics-port", "9999");
    trial.apply(catalog).await?;
    let has_port = |service: &Service| {
        service.spec.iter().flat_map(|spec| spec.ports.iter().flatten()).any(|port| port.port == 9999)
    };
    let changed = service_is(trial, "catalog-dapr", has_port).await?;
    let labels = changed.metadata.labels.unwrap_or_default();
    ensure!(labels.get("example.com/team").is_some_and(|team| team == "shop"), "the label is gone: {labels:?}");
    Ok(())
}

/// If two workloads have the same app id, the running one has the Service, and the other one gets a warning. Further
/// changes of either do not write the Service.
async fn the_running_cart_keeps_the_service(trial: &Trial) -> Result<()> {
    let carts = deployments("one-app-id.yaml")?;
    for cart in &carts {
        trial.apply(cart.clone()).await?;
    }
    let owned = service_is(trial, "cart-dapr", |service| is_owned_by(service, "cart-primary")).await?;
    let selector = owned.spec.and_then(|spec| spec.selector).unwrap_or_default();
    ensure!(json!(selector) == json!({ "app": "cart-primary" }), "it selects {selector:?}");
    wait_for("the other one gets a warning", TIMEOUT, async || {
        let warnings = trial.warnings("Deployment", "cart").await?;
        let names_both = |text: &String| text.contains("Deployment cart ") && text.contains("Deployment cart-primary ");
        ensure!(warnings.iter().any(names_both), "its warnings are {warnings:?}");
        Ok(Some(()))
    })
    .await?;
    for mut cart in carts {
        cart["metadata"]["labels"] = json!({ "touched": "yes" });
        trial.apply(cart).await?;
    }
    holds_for(WATCHED, async || {
        let now = service(trial, "cart-dapr").await?.context("Service cart-dapr is gone")?.metadata.resource_version;
        ensure!(now == owned.metadata.resource_version, "Service cart-dapr was written to");
        Ok(())
    })
    .await
}

/// A workload that no longer uses Dapr loses its Service, but continues to run.
async fn a_service_that_was_given_up_goes(trial: &Trial) -> Result<()> {
    let mut leaving = App::new("leaving").replicas(0).deployment();
    trial.apply(leaving.clone()).await?;
    service_is(trial, "leaving-dapr", |service| is_owned_by(service, "leaving")).await?;
    annotate(&mut leaving, "dapr.io/enabled", "false");
    trial.apply(leaving).await?;
    wait_for("Service leaving-dapr is deleted", TIMEOUT, async || {
        Ok(service(trial, "leaving-dapr").await?.is_none().then_some(()))
    })
    .await
}

async fn services_select_their_pods_have_one_owner_and_are_deleted_with_the_annotation() -> Result<()> {
    with_namespace("workloads", async |trial| {
        tokio::try_join!(
            catalog_is_found(trial),
            the_running_cart_keeps_the_service(trial),
            a_service_that_was_given_up_goes(trial)
        )
        .map(drop)
    })
    .await
}

/// Creates pods as if no injector had been running: they ask for a sidecar but have none. The ReplicaSet replaces its
/// pod, which then gets a sidecar. The other pod has no controller.
async fn create_pods_without_sidecar(trial: &Trial, app: &App) -> Result<()> {
    let mut set = app.deployment();
    set["kind"] = "ReplicaSet".into();
    let asking = set.clone();
    set["spec"]["template"]["metadata"]["annotations"] = json!({});
    let alone = json!({
        "apiVersion": "v1", "kind": "Pod", "metadata": { "name": "alone", "labels": { "app": "alone" } },
        "spec": set["spec"]["template"]["spec"],
    });
    trial.apply(set).await?;
    trial.apply(alone).await?;
    for label in [app.id.as_str(), "alone"] {
        wait_for(&format!("{label} runs"), TIMEOUT, async || {
            Ok(trial.access.pods(trial.namespace, label).await?.iter().any(is_ready).then_some(()))
        })
        .await?;
    }
    trial.apply(asking).await?;
    let asks = ["dapr.io/enabled=true", &format!("dapr.io/app-id={}", app.id)];
    let annotate = ["annotate", "pod", "--all", "-n", trial.namespace];
    trial.cluster.kubectl(&[&annotate[..], &asks[..]].concat()).map(drop)
}

async fn forgotten_pods_come_back_with_a_sidecar(trial: &Trial) -> Result<()> {
    let app = App::new("forgotten");
    create_pods_without_sidecar(trial, &app).await?;
    let before = trial.access.pod_names(trial.namespace, &app.id).await?;
    change_values(&json!({ "dapr": { "dapr_operator": { "watchInterval": "1s" } } })).await?;
    wait_for("the pod is evicted", TIMEOUT, async || {
        let now = trial.access.pod_names(trial.namespace, &app.id).await?;
        ensure!(now != before, "{now:?} is still there");
        Ok(Some(()))
    })
    .await?;
    trial.ready(&app).await?.remove(0).is_undisturbed().await?;
    let alone = Api::<Pod>::namespaced(trial.access.client(), trial.namespace).get("alone").await?;
    ensure!(alone.metadata.deletion_timestamp.is_none(), "a pod without a controller was evicted");
    Ok(())
}

async fn the_watchdog_evicts_only_pods_whose_controller_replaces_them() -> Result<()> {
    with_namespace("forgotten", forgotten_pods_come_back_with_a_sidecar).await
}
