//! The chart grants its services only rights that they use. The test gives a new installation a reason for each request,
//! and finds the requests in the audit log of the API server.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster::control_plane::helm::NAMESPACE;
use cluster::nodes::{AUDIT_LOG, CONTROL_PLANE};
use cluster::{Cluster, wait_for};
use e2e::compat::bundle;
use e2e::compat::replicas::{self, SCHEDULER};
use e2e::traffic::jobs::JobApp;
use e2e::trial::objects::{component, configuration, shared_secret, store_with_prefix_from_secret, subscription};
use e2e::trial::{App, Trial, with_namespace};
use quickstart::applications::probe_pod;
use serde_json::Value;
use serde_json::json;

e2e::tests! {
    NEW_INSTALLATION.chart_defaults().about(SERVICES) => [every_right_is_used],
}

const ACCOUNTS: [&str; 4] = ["dapr-operator", "dapr-sentry", "dapr-injector", "dapr-scheduler"];

/// The operator deletes a Service 30 s after its workload has given it up.
const TIMEOUT: Duration = Duration::from_secs(90);

/// Rights for which a test cannot give a reason.
const RARE: &[&str] = &[
    // An admission plugin checks these.
    "dapr-operator deployments/finalizers/update",
    "dapr-operator statefulsets/finalizers/update",
    // Only while its watch does not work.
    "dapr-injector configurations/get",
    // Only if a pod asks before its watch has delivered it.
    "dapr-sentry pods/get",
    // Only for the eviction of a stranded sidecar.
    "dapr-operator daemonsets/get",
    "dapr-operator mutatingwebhookconfigurations/get",
    "dapr-operator namespaces/get",
    "dapr-operator pods/eviction/create",
    "dapr-operator replicasets/get",
    "dapr-operator replicationcontrollers/get",
    // For a scheduler that places actors.
    "dapr-scheduler pods/list",
    "dapr-scheduler pods/watch",
];

/// Each right as `account resource/verb`.
fn granted(cluster: &Cluster) -> Result<BTreeSet<String>> {
    let of_dapr = ["--selector", "app.kubernetes.io/part-of=dapr", "--all-namespaces", "-o", "json"];
    let roles = cluster.kubectl(&[&["get", "clusterroles,roles"][..], &of_dapr].concat())?;
    let roles: Value = serde_json::from_str(&roles).context("understand the roles")?;
    let mut rights = BTreeSet::new();
    for role in roles["items"].as_array().into_iter().flatten() {
        let name = role["metadata"]["name"].as_str().unwrap_or_default();
        let Some(account) = ACCOUNTS.iter().find(|account| name.starts_with(*account)) else { continue };
        for rule in role["rules"].as_array().into_iter().flatten() {
            for resource in texts(&rule["resources"]) {
                rights.extend(texts(&rule["verbs"]).map(|verb| format!("{account} {resource}/{verb}")));
            }
        }
    }
    Ok(rights)
}

fn texts(list: &Value) -> impl Iterator<Item = &str> {
    list.as_array().into_iter().flatten().filter_map(Value::as_str)
}

/// `since`: a time in RFC 3339.
fn used(log: &str, since: &str) -> BTreeSet<String> {
    let events = log.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    let right = |event: Value| {
        let account = event["user"]["username"].as_str()?.rsplit(':').next()?;
        let object = &event["objectRef"];
        let part = object["subresource"].as_str().map(|part| format!("/{part}")).unwrap_or_default();
        Some(format!("{account} {}{part}/{}", object["resource"].as_str()?, event["verb"].as_str()?))
    };
    events.filter(|event| event["requestReceivedTimestamp"].as_str() > Some(since)).filter_map(right).collect()
}

/// Each gets a status. The unreadable Configuration also gets an Event.
async fn apply_each_kind(trial: &Trial) -> Result<()> {
    trial.apply(shared_secret("one")).await?;
    let rule = json!({ "callers": [{ "appID": "a" }], "workflows": [{ "name": "w", "operations": ["schedule"] }] });
    for (kind, name, fields) in [
        ("Component", "bus", component("pubsub.in-memory", json!([]))),
        ("Component", "store", store_with_prefix_from_secret(trial)?),
        ("Configuration", "unreadable", configuration("10")),
        ("Subscription", "orders", subscription("orders")),
        ("HTTPEndpoint", "plain", json!({ "spec": { "baseUrl": "http://127.0.0.1:9" } })),
        (
            "MCPServer",
            "tools",
            json!({ "spec": { "endpoint": { "streamableHTTP": { "url": "http://127.0.0.1:9" } } } }),
        ),
        ("WorkflowAccessPolicy", "guard", json!({ "spec": { "rules": [rule] } })),
    ] {
        trial.apply_dapr(kind, name, fields).await?;
    }
    Ok(())
}

/// The injector reads the controller of a pod that gets no sidecar.
async fn apply_each_controller(trial: &Trial) -> Result<()> {
    for (version, kind) in [
        ("v1", "ReplicationController"),
        ("apps/v1", "DaemonSet"),
        ("apps/v1", "ReplicaSet"),
        ("apps/v1", "StatefulSet"),
        ("batch/v1", "Job"),
    ] {
        let app = App::new(&kind.to_lowercase()).annotated("dapr.io/enabled", "yes").on_node(CONTROL_PLANE);
        let mut all = app.deployment();
        let mut spec = json!({ "template": all["spec"]["template"].take() });
        match version {
            "apps/v1" => spec["selector"] = all["spec"]["selector"].take(),
            "batch/v1" => spec["template"]["spec"]["restartPolicy"] = "Never".into(),
            _ => {}
        }
        trial.apply(json!({ "apiVersion": version, "kind": kind, "metadata": all["metadata"], "spec": spec })).await?;
    }
    Ok(())
}

async fn change_and_give_up_a_service(trial: &Trial, kind: &str) -> Result<()> {
    let app = App::new(&format!("leaving-{}", kind.to_lowercase())).replicas(0);
    let apply = async |name: &str, value: &str| {
        let mut workload = app.clone().annotated(name, value).deployment();
        workload["kind"] = kind.into();
        trial.apply(workload).await
    };
    for port in ["9091", "9092"] {
        apply("dapr.io/metrics-port", port).await?;
        let service = || trial.cluster.kubectl(&["get", "service", &format!("{}-dapr", app.id), "-n", trial.namespace]);
        wait_for("the Service has the port", TIMEOUT, async || Ok(service()?.contains(port).then_some(()))).await?;
    }
    apply("dapr.io/enabled", "false").await
}

async fn every_right_is_used() -> Result<()> {
    with_namespace("rights", async |trial| {
        let (cluster, granted) = (&trial.cluster, granted(&trial.cluster)?);
        let rare: BTreeSet<_> = RARE.iter().map(ToString::to_string).collect();
        ensure!(rare.is_subset(&granted), "these are not granted: {:?}", &rare - &granted);
        change_and_give_up_a_service(trial, "Deployment").await?;
        change_and_give_up_a_service(trial, "StatefulSet").await?;
        // The scheduler reads a namespace before it deletes its jobs.
        with_namespace("rights-gone", async |gone| JobApp::start(gone).await.map(drop)).await?;
        // The operator reads a pod before it reports that it has no sidecar, as those of the administrator have.
        trial.apply(probe_pod("bare")).await?;
        apply_each_kind(trial).await?;
        apply_each_controller(trial).await?;
        bundle::command(&trial.access, "start").await?;
        replicas::replace(&trial.access, SCHEDULER, &format!("{SCHEDULER}-0")).await?;
        let installed =
            cluster.kubectl(&["get", "namespace", NAMESPACE, "-ojsonpath={.metadata.creationTimestamp}"])?;
        wait_for("every right is used", TIMEOUT, async || {
            let log = cluster.nodes()?.run(CONTROL_PLANE, &["tail", "--lines=5000", AUDIT_LOG])?;
            let unused = &(&granted - &rare) - &used(&log, &installed);
            ensure!(unused.is_empty(), "no service used {unused:#?}");
            Ok(Some(()))
        })
        .await
    })
    .await
}
