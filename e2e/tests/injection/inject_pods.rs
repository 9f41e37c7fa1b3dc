//! What the injector does with pods and workloads. Most of them are created in dry runs, which store nothing.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster::access::{Access, Answer};
use cluster::manifests::apply;
use cluster::pods::{container_names, has_sidecar, sidecar};
use cluster::wait_for;
use e2e::trial::{App, with_namespace};
use k8s_openapi::api::core::v1::Pod;
use quickstart::applications::{NAMESPACE, create_in_dry_run, created, probe_pod};
use serde_json::{Value, json};

e2e::tests! {
    OWN_NAMESPACE.short() => [
        a_pod_without_the_annotation_is_untouched,
        an_annotated_pod_of_a_listed_requester_gets_its_sidecar,
        a_pod_of_an_unlisted_requester_is_admitted_bare_and_the_caller_is_told_why,
        the_controller_of_a_pod_without_a_sidecar_gets_an_event_with_the_reason,
        the_user_who_applies_a_workload_of_any_kind_gets_warnings_about_its_pods,
        a_controller_manager_without_accounts_for_its_controllers_has_sidecars_injected,
        the_annotations_of_a_namespace_are_defaults_of_the_pods_in_it,
        only_the_pod_of_a_controller_that_exists_gets_the_default_variables,
        only_the_pod_of_a_controller_that_exists_gets_the_containers_of_components,
        a_pod_without_annotations_for_resources_gets_those_in_the_users_values,
        the_users_annotations_take_effect_on_the_sidecar_of_order_service,
    ],
}

/// Time limit for the API server to apply a new role.
const ROLE_TIMEOUT: Duration = Duration::from_secs(20);
/// Time limit for the injector to notice a changed Namespace, or a Component in it.
const NAMESPACE_TIMEOUT: Duration = Duration::from_secs(20);
/// Time limit for a pod to be created, and for the Event about it.
const EVENT_TIMEOUT: Duration = Duration::from_secs(30);
/// Time limit for a warning about a workload. The injector skips its warnings while it is busy.
const WARNING_TIMEOUT: Duration = Duration::from_secs(20);

async fn create(access: &Access, user: Option<&str>, pod: &Value) -> Result<(Answer, Pod)> {
    let answer = create_in_dry_run(access, user, pod).await?;
    let pod = created(&answer)?;
    Ok((answer, pod))
}

async fn a_pod_without_the_annotation_is_untouched() -> Result<()> {
    let access = Access::running().await?;
    let mut plain = probe_pod("plain");
    plain["metadata"]["annotations"] = json!({ "dapr.io/app-id": "plain" });
    let (_, created) = create(&access, None, &plain).await?;
    assert_eq!(container_names(&created).collect::<Vec<_>>(), ["app"]);
    assert_eq!(created.metadata.labels, None);
    let spec = created.spec.context("the pod has no spec")?;
    ensure!(spec.containers[0].env.is_none(), "environment was added: {:?}", spec.containers[0].env);
    let volumes: Vec<_> = spec.volumes.iter().flatten().map(|v| v.name.as_str()).collect();
    ensure!(volumes.iter().all(|name| !name.starts_with("dapr")), "volumes were added: {volumes:?}");
    Ok(())
}

async fn an_annotated_pod_of_a_listed_requester_gets_its_sidecar() -> Result<()> {
    let access = Access::running().await?;
    let listed = Some("system:serviceaccount:kube-system:replicaset-controller");
    let (_, created) = create(&access, listed, &probe_pod("listed")).await?;
    ensure!(has_sidecar(&created), "no sidecar in {:?}", container_names(&created).collect::<Vec<_>>());
    Ok(())
}

/// Grants a user the right to create pods, and creates a pod as this user.
async fn create_as(access: &Access, user: &str, pod: &Value) -> Result<(Answer, Pod)> {
    let rbac = "rbac.authorization.k8s.io";
    let meta = json!({ "name": user, "namespace": NAMESPACE });
    let rules = json!([{ "apiGroups": [""], "resources": ["pods"], "verbs": ["create"] }]);
    apply(access, json!({ "apiVersion": format!("{rbac}/v1"), "kind": "Role", "metadata": meta, "rules": rules }))
        .await?;
    let binding = json!({
        "apiVersion": format!("{rbac}/v1"), "kind": "RoleBinding", "metadata": meta,
        "roleRef": { "apiGroup": rbac, "kind": "Role", "name": user },
        "subjects": [{ "apiGroup": rbac, "kind": "User", "name": user }],
    });
    apply(access, binding).await?;
    wait_for("the role takes effect", ROLE_TIMEOUT, async || match create(access, Some(user), pod).await {
        Err(error) if error.to_string().contains("cannot create resource") => Ok(None),
        created => created.map(Some),
    })
    .await
}

async fn a_pod_of_an_unlisted_requester_is_admitted_bare_and_the_caller_is_told_why() -> Result<()> {
    let name = "unlisted-creator";
    let user = format!("system:serviceaccount:{NAMESPACE}:{name}");
    let (answer, created) = create_as(&Access::running().await?, &user, &probe_pod("unlisted")).await?;
    ensure!(!has_sidecar(&created), "an unlisted requester got a sidecar");
    let is_warned = answer.warnings.iter().any(|warning| warning.contains(name));
    ensure!(is_warned, "no warning names the requester: {:?}", answer.warnings);
    let reason = created.metadata.annotations.unwrap_or_default().remove("sidecar-injector.dapr.io/skipped");
    let is_annotated = reason.as_ref().is_some_and(|reason| reason.contains(name));
    ensure!(is_annotated, "no annotation of the pod names the requester: {reason:?}");
    Ok(())
}

/// The controller drops the warning.
async fn the_controller_of_a_pod_without_a_sidecar_gets_an_event_with_the_reason() -> Result<()> {
    with_namespace("reported", async |trial| {
        trial.apply(App::new("almost").annotated("dapr.io/enabled", "yes").deployment()).await?;
        wait_for("the ReplicaSet gets an Event", EVENT_TIMEOUT, async || {
            let pods = trial.access.pods(trial.namespace, "almost").await?;
            let mut controllers = pods.iter().flat_map(|pod| pod.metadata.owner_references.iter().flatten());
            let controller = controllers.next().context("there is no pod yet")?;
            let warnings = trial.warnings(&controller.kind, &controller.name).await?;
            let has_reason = warnings.iter().any(|text| text.contains("\"yes\" is not \"true\""));
            ensure!(has_reason, "the warnings of {} {} are {warnings:?}", controller.kind, controller.name);
            Ok(Some(()))
        })
        .await
    })
    .await
}

/// Creates a workload in a dry run, and returns the warnings for its user. The dry run is repeated until it gets
/// a warning or is refused.
async fn warnings_about(access: &Access, workload: &Value) -> Result<String> {
    let [version, kind] = ["apiVersion", "kind"].map(|field| workload[field].as_str().unwrap_or_default());
    let url = format!("/apis/{version}/namespaces/{NAMESPACE}/{}s?dryRun=All", kind.to_lowercase());
    let answer = wait_for(&format!("the {kind} gets a warning"), WARNING_TIMEOUT, async || {
        let answer = access.raw("POST", &url, &[], Some(workload)).await?;
        Ok((answer.status != 201 || !answer.warnings.is_empty()).then_some(answer))
    })
    .await?;
    ensure!(answer.status == 201, "the {kind} was refused with {}: {}", answer.status, answer.body);
    Ok(answer.warnings.join("\n"))
}

async fn the_user_who_applies_a_workload_of_any_kind_gets_warnings_about_its_pods() -> Result<()> {
    let access = Access::running().await?;
    let mut odd = App::new("odd").annotated("dapr.io/app-port", "eighty").deployment();
    let mut template = odd["spec"]["template"].take();
    let lasting = json!({ "selector": { "matchLabels": { "app": "odd" } }, "template": template });
    template["spec"]["restartPolicy"] = "Never".into();
    let once = json!({ "template": template });
    let daily = json!({ "schedule": "@daily", "jobTemplate": { "spec": once } });
    for (version, kind, spec) in [
        ("apps/v1", "Deployment", &lasting),
        ("apps/v1", "StatefulSet", &lasting),
        ("apps/v1", "DaemonSet", &lasting),
        ("apps/v1", "ReplicaSet", &lasting),
        ("batch/v1", "Job", &once),
        ("batch/v1", "CronJob", &daily),
    ] {
        let workload = json!({ "apiVersion": version, "kind": kind, "metadata": { "name": "odd" }, "spec": spec });
        let warnings = warnings_about(&access, &workload).await?;
        ensure!(warnings.contains("eighty"), "{kind}: {warnings:?}");
    }
    let mut misplaced = App::new("misplaced").deployment();
    let annotations = misplaced["spec"]["template"]["metadata"]["annotations"].take();
    misplaced["metadata"]["annotations"] = annotations;
    let warnings = warnings_about(&access, &misplaced).await?;
    ensure!(warnings.contains("is set on the Deployment, not on its pods"), "{warnings:?}");
    Ok(())
}

async fn a_controller_manager_without_accounts_for_its_controllers_has_sidecars_injected() -> Result<()> {
    let user = "system:kube-controller-manager";
    let (_, created) = create_as(&Access::running().await?, user, &probe_pod("managed")).await?;
    ensure!(has_sidecar(&created), "no sidecar in {:?}", container_names(&created).collect::<Vec<_>>());
    Ok(())
}

fn arguments(pod: &Pod) -> Vec<String> {
    sidecar(pod).and_then(|container| container.args.clone()).unwrap_or_default()
}

async fn the_annotations_of_a_namespace_are_defaults_of_the_pods_in_it() -> Result<()> {
    with_namespace("defaults", async |trial| {
        trial.cluster.kubectl(&["annotate", "namespace", trial.namespace, "dapr.io/log-level=warn"])?;
        let mut pod = probe_pod("defaulted");
        pod["metadata"]["namespace"] = trial.namespace.into();
        wait_for("a sidecar has the Namespace's log level", NAMESPACE_TIMEOUT, async || {
            let (_, created) = create(&trial.access, None, &pod).await?;
            let arguments = arguments(&created);
            ensure!(arguments.windows(2).any(|pair| pair == ["--log-level", "warn"]), "{arguments:?}");
            Ok(Some(()))
        })
        .await
    })
    .await
}

async fn only_the_pod_of_a_controller_that_exists_gets_the_default_variables() -> Result<()> {
    with_namespace("variables", async |trial| {
        trial.cluster.kubectl(&["annotate", "namespace", trial.namespace, "dapr.io/env=PROXY=gate"])?;
        let has_default = |pod: &Pod| {
            sidecar(pod).into_iter().flat_map(|daprd| daprd.env.iter().flatten()).any(|it| it.name == "PROXY")
        };
        let (bare, mut pod) = (probe_pod("bare"), probe_pod("owned"));
        pod["metadata"]["ownerReferences"] = trial.idle_controller("apps/v1", "ReplicaSet").await?;
        wait_for("the pod of a ReplicaSet gets the variable", NAMESPACE_TIMEOUT, async || {
            Ok(has_default(&trial.dry_run_pod(&pod).await?).then_some(()))
        })
        .await?;
        pod["metadata"]["ownerReferences"][0]["uid"] = "00000000-0000-4000-8000-000000000000".into();
        for unverified in [&pod, &bare] {
            let created = trial.dry_run_pod(unverified).await?;
            ensure!(has_sidecar(&created) && !has_default(&created), "{:?}", sidecar(&created));
        }
        Ok(())
    })
    .await
}

/// Also shows that the chart lets the injector read each kind of controller.
async fn only_the_pod_of_a_controller_that_exists_gets_the_containers_of_components() -> Result<()> {
    with_namespace("owners", async |trial| {
        trial.declare_container("ledger", &json!({ "image": "example.com/ledger:1" })).await?;
        let has_ledger = |pod: &Pod| container_names(pod).any(|name| name == "ledger");
        let mut pod = probe_pod("owned");
        pod["metadata"]["annotations"]["dapr.io/inject-pluggable-components"] = "true".into();
        let mut bare = pod.clone();
        for (version, kind) in [
            ("apps/v1", "ReplicaSet"),
            ("apps/v1", "StatefulSet"),
            ("apps/v1", "DaemonSet"),
            ("batch/v1", "Job"),
            ("v1", "ReplicationController"),
        ] {
            pod["metadata"]["ownerReferences"] = trial.idle_controller(version, kind).await?;
            // The other replica of the injector may learn of the Component later.
            wait_for(&format!("the pod of a {kind} gets the container"), NAMESPACE_TIMEOUT, async || {
                Ok(has_ledger(&trial.dry_run_pod(&pod).await?).then_some(()))
            })
            .await?;
        }
        pod["metadata"]["ownerReferences"][0]["uid"] = "00000000-0000-4000-8000-000000000000".into();
        for unverified in [&pod, &bare] {
            let answer = trial.dry_run(unverified).await?;
            let is_refused = answer.status == 400 && answer.body.contains("owner could not be verified");
            ensure!(is_refused, "{}: {}", answer.status, answer.body);
        }
        bare["metadata"]["annotations"]["sidecar-injector.dapr.io/preview"] = "true".into();
        let preview = trial.dry_run_pod(&bare).await?;
        ensure!(has_sidecar(&preview) && !has_ledger(&preview), "{:?}", container_names(&preview).collect::<Vec<_>>());
        Ok(())
    })
    .await
}

async fn a_pod_without_annotations_for_resources_gets_those_in_the_users_values() -> Result<()> {
    let (_, created) = create(&Access::running().await?, None, &probe_pod("unannotated")).await?;
    let sidecar = sidecar(&created).context("the pod got no sidecar")?;
    let (requests, limits) = (json!({ "cpu": "100m", "memory": "64Mi" }), json!({ "cpu": "500m", "memory": "256Mi" }));
    assert_eq!(serde_json::to_value(&sidecar.resources)?, json!({ "requests": requests, "limits": limits }));
    Ok(())
}

async fn the_users_annotations_take_effect_on_the_sidecar_of_order_service() -> Result<()> {
    let access = Access::running().await?;
    let pods = access.pods(NAMESPACE, "order-service").await?;
    let pod = pods.first().context("order-service has no pod")?;
    let sidecar = sidecar(pod).context("order-service has no sidecar")?;
    let args = sidecar.args.clone().unwrap_or_default();
    for pair in [
        ["--app-id", "order-service"],
        ["--app-port", "8080"],
        ["--app-protocol", "grpc"],
        ["--log-level", "info"],
        ["--mode", "kubernetes"],
    ] {
        ensure!(args.windows(2).any(|window| window == pair), "{pair:?} is missing in {args:?}");
    }
    let resources = serde_json::to_value(&sidecar.resources)?;
    assert_eq!(resources["requests"], json!({ "cpu": "100m", "memory": "64Mi" }));
    assert_eq!(resources["limits"], json!({ "cpu": "500m", "memory": "256Mi" }));
    Ok(())
}
