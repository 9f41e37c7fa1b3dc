//! Gathers the facts for the command `check`, with concurrent requests. `core::check` then evaluates them. Nothing in
//! the cluster is changed: the requests that test the webhooks are dry runs.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{join, join_all, try_join_all};
use k8s_openapi::api::admissionregistration::v1::MutatingWebhookConfiguration;
use k8s_openapi::api::authorization::v1::{ResourceAttributes, SelfSubjectAccessReview};
use k8s_openapi::api::batch::v1::CronJob;
use k8s_openapi::api::core::v1 as k8s;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use k8s_openapi::api::rbac::v1::RoleBinding;
use k8s_openapi::api::storage::v1::StorageClass;
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::api::{ApiResource, GroupVersionKind};
use rules::Kind;
use serde_json::{Value, json};

use crate::cluster::Cluster;
use crate::collection::resource_of;
use crate::core::check::{
    Definition, Facts, Manifests, Prerequisites, Probe, RIGHTS, Report, Right, SECRET_READER, Setup, WARNINGS,
    backlog_user, is_settling,
};
use crate::core::facts::certificate::{self, RetiredRoots};
use crate::core::facts::pod::Pod;
use crate::core::facts::resource::Survey;
use crate::core::facts::role::Role;
use crate::core::facts::seen::{Seen, Unseen, optional};
use crate::core::output::words::text;
use crate::health::Asked;
use crate::{control_plane, health, inventory};

/// The injector's counter of admission requests.
const REQUESTS: &str = "dapr_injector_sidecar_injection_requests_total";
/// The pause before the facts are gathered again, while a webhook fails whose pod has only just become ready.
const RETRY_AFTER: Duration = Duration::from_millis(500);
/// A dry run that times out proves a hanging webhook only if it had at least `LEAST_WAIT`, and if plain reads took no
/// more than the fraction `QUICK` of that time.
const LEAST_WAIT: Duration = Duration::from_secs(2);
const QUICK: f32 = 0.25;
const CRDS: [&str; 7] = [
    include_str!("../../charts/dapr/crds/components.yaml"),
    include_str!("../../charts/dapr/crds/configuration.yaml"),
    include_str!("../../charts/dapr/crds/httpendpoints.yaml"),
    include_str!("../../charts/dapr/crds/mcpservers.yaml"),
    include_str!("../../charts/dapr/crds/resiliency.yaml"),
    include_str!("../../charts/dapr/crds/subscription.yaml"),
    include_str!("../../charts/dapr/crds/workflowaccesspolicy.yaml"),
];

async fn definition(cluster: &Cluster, yaml: &str) -> Definition {
    let released: Value = serde_yaml::from_str(yaml).expect("the chart's CRDs are YAML");
    let all = cluster.objects::<CustomResourceDefinition>(None).json();
    Definition { installed: all.get(text(&released["metadata"]["name"])).await, released }
}

/// Reads all CRDs. Also returns whether the API server answered so quickly that a timeout of a dry run can be blamed on
/// a webhook.
async fn definitions(cluster: &Cluster) -> (Vec<Definition>, bool) {
    let time = cluster.time_left();
    let definitions = join_all(CRDS.map(|yaml| definition(cluster, yaml))).await;
    (definitions, time >= LEAST_WAIT && cluster.time_left() > time.mul_f32(1.0 - QUICK))
}

async fn dry_run(cluster: &Cluster, resource: &ApiResource, object: &Value) -> Seen<()> {
    match cluster.json_objects(resource, Some(&cluster.namespace)).dry_run(object).await {
        Err(Unseen::Absent) => {
            Err(Unseen::Failed(format!("the namespace {} or the kind does not exist", cluster.namespace)))
        }
        answer => answer,
    }
}

/// The pod whose dry run tests the injector's webhook. Its annotation `dapr.io/enabled: "false"` makes the API server
/// call the injector, but gives the injector nothing to reject or to count as a failure, whoever the user is. The pod
/// meets the Pod Security Standard `restricted`.
fn probe_pod() -> Value {
    let security = json!({
        "runAsNonRoot": true,
        "allowPrivilegeEscalation": false,
        "capabilities": {"drop": ["ALL"]},
        "seccompProfile": {"type": "RuntimeDefault"},
    });
    json!({
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"generateName": "dapr-check-", "annotations": {"dapr.io/enabled": "false"}},
        "spec": {"containers": [{"name": "none", "image": "none", "securityContext": security}]},
    })
}

async fn dry_run_pod(cluster: &Cluster) -> Seen<()> {
    dry_run(cluster, &resource_of(Kind::Pod), &probe_pod()).await
}

/// The number of admission requests that each replica of the injector has counted. The counter may be missing until the
/// first request, which counts as 0.
async fn requests(cluster: &Cluster, pods: &[Pod]) -> Vec<Seen<f64>> {
    let pages = join_all(pods.iter().map(|pod| control_plane::metrics(cluster, pod))).await;
    pages.into_iter().map(|page| Ok(page?.sum(REQUESTS).unwrap_or_default())).collect()
}

/// Makes a dry run of a pod, and returns whether the request counter of any injector replica rose meanwhile.
async fn is_counted(cluster: &Cluster) -> Seen<bool> {
    let early = cluster.within_part(0.6);
    let mut pods = control_plane::pods(&early, Role::Injector).await?;
    pods.retain(|pod| pod.running().is_some());
    let before = requests(&early, &pods).await;
    let answer = dry_run_pod(cluster).await;
    let after = requests(cluster, &pods).await;
    let grown: Vec<Seen<bool>> = before.into_iter().zip(after).map(|(before, after)| Ok(before? < after?)).collect();
    if grown.contains(&Ok(true)) {
        return Ok(true);
    }
    answer.and(grown.into_iter().find(Result::is_err).unwrap_or(Ok(false)))
}

/// Tests the injector's webhook with two concurrent dry runs. One is wrapped in reads of the injector's request
/// counters. The other starts at once and gets the whole timeout, so that it times out only if the webhook hangs.
async fn injection(cluster: &Cluster) -> Probe {
    let (answer, was_counted) = tokio::join!(dry_run_pod(cluster), is_counted(cluster));
    Probe { namespace: cluster.namespace.clone(), answer, was_counted }
}

/// Tests the conversion webhook with a dry run of a Subscription in the old version `v1alpha1`.
async fn conversion(cluster: &Cluster) -> Seen<()> {
    let subscription = json!({
        "apiVersion": "dapr.io/v1alpha1",
        "kind": "Subscription",
        "metadata": {"generateName": "dapr-check-"},
        "spec": {"pubsubname": "none", "topic": "none", "route": "/none"},
    });
    let former_version = GroupVersionKind::gvk("dapr.io", "v1alpha1", Kind::Subscription.name());
    dry_run(cluster, &ApiResource::from_gvk_with_plural(&former_version, Kind::Subscription.plural()), &subscription)
        .await
}

/// Runs the checks of an installed control plane, and judges the health of the apps. `kubernetes` is the API server's
/// version. `scope` is the namespace of the apps, or `None` for all.
pub async fn health(cluster: &Cluster, kubernetes: String, scope: Option<&str>) -> Report {
    let survey = inventory::survey(cluster, scope).map(Arc::new).boxed().shared();
    let facts = settled_facts(cluster, kubernetes, survey.clone()).boxed().shared();
    let apps = async {
        // Give the other checks a head start of up to half the time. On a busy cluster, the requests to many sidecars
        // could otherwise make them time out.
        let _ = cluster.within_part(0.5).in_time(facts.clone().map(Ok)).await;
        health::apps(cluster, &*survey.await, scope, Asked::All).await
    };
    let (facts, apps) = tokio::join!(facts.clone(), apps);
    Report::health(&facts).with_apps(&apps, facts.now)
}

/// Runs the checks of `check --pre`: whether this release can be installed, or can replace the installed one.
pub async fn readiness(
    cluster: &Cluster,
    kubernetes: String,
    scope: Option<&str>,
    manifests: Option<&Manifests>,
) -> Report {
    let facts = facts(cluster, kubernetes, inventory::survey(cluster, scope).map(Arc::new));
    let (facts, prerequisites) = tokio::join!(facts, prerequisites(cluster));
    Report::readiness(&facts, &prerequisites).with_changes(manifests, &facts)
}

/// Gathers the facts, and retries while a webhook fails whose pod has only just become ready. Only another request can
/// show that the API server reaches it by now.
pub async fn settled_facts(
    cluster: &Cluster,
    kubernetes: String,
    survey: impl Future<Output = Arc<Survey>> + Clone,
) -> Facts {
    // Retries stop well before the deadline, so that a last attempt does not replace good answers with timeouts.
    let early = cluster.within_part(0.75);
    let mut latest = facts(cluster, kubernetes.clone(), survey.clone()).await;
    while is_settling(&latest) {
        let (kubernetes, survey) = (kubernetes.clone(), survey.clone());
        let again = async {
            tokio::time::sleep(RETRY_AFTER).await;
            Ok(facts(cluster, kubernetes, survey).await)
        };
        let Ok(newer) = early.in_time(again).await else { break };
        latest = newer;
    }
    latest
}

/// The namespaces that have the chart's RoleBinding for reading Secrets.
async fn secret_readers(cluster: &Cluster) -> Seen<Vec<String>> {
    let named = cluster.objects::<RoleBinding>(None).with_fields(&format!("metadata.name={SECRET_READER}"));
    Ok(optional(named.list(|binding| binding.metadata.namespace).await)?.unwrap_or_default())
}

/// KEDA's autoscalers that ask the scheduler's `/backlog`. There are none if KEDA is not installed.
async fn backlog_users(cluster: &Cluster) -> Seen<Vec<String>> {
    let of_kind = async |kind| {
        let resource = ApiResource::from_gvk(&GroupVersionKind::gvk("keda.sh", "v1alpha1", kind));
        optional(cluster.json_objects(&resource, None).list(|autoscaler| backlog_user(&autoscaler)).await)
    };
    Ok(try_join_all(["ScaledObject", "ScaledJob"].map(of_kind)).await?.into_iter().flatten().flatten().collect())
}

async fn facts(cluster: &Cluster, kubernetes: String, survey: impl Future<Output = Arc<Survey>>) -> Facts {
    let (
        (definitions, is_quick),
        services,
        endpoint_slices,
        injector_webhook,
        injection,
        conversion,
        published,
        issuer_chain,
        backups,
        budgets,
        hooks,
        warnings,
        (secret_readers, backlog_users),
        survey,
    ) = tokio::join!(
        definitions(cluster),
        control_plane::services(cluster),
        cluster.own_objects::<EndpointSlice>().list(Some),
        cluster.objects::<MutatingWebhookConfiguration>(None).get(Role::Injector.workload()),
        injection(cluster),
        conversion(cluster),
        control_plane::published(cluster),
        control_plane::issuer_chain(cluster),
        cluster.own_objects::<CronJob>().get("dapr-scheduler-backup"),
        cluster.own_objects().list(Some),
        cluster.own_objects().with_labels("app=dapr-upgrade").list(Some),
        cluster.own_objects::<k8s::ConfigMap>().get(WARNINGS),
        join(secret_readers(cluster), backlog_users(cluster)),
        survey,
    );
    Facts {
        now: jiff::Timestamp::now(),
        namespace: cluster.dapr_namespace().into(),
        kubernetes,
        definitions,
        is_quick: is_quick && services.is_ok(),
        services,
        endpoint_slices,
        injector_webhook,
        injection,
        conversion,
        retired_roots: published.as_ref().map(RetiredRoots::of).unwrap_or_default(),
        anchors: published.map(|config_map| certificate::published(&config_map)),
        issuer_chain,
        backups,
        budgets: budgets.unwrap_or_default(),
        hooks: hooks.unwrap_or_default(),
        chart_warnings: warnings.ok().and_then(|it| it.data?.remove("warnings")).unwrap_or_default(),
        secret_readers,
        backlog_users,
        faulty_objects: survey.faulty(),
        pods: survey.listed_pods(),
    }
}

async fn is_denied(cluster: &Cluster, right: Right) -> Seen<Option<&'static str>> {
    let namespace = if right.is_namespaced { cluster.dapr_namespace() } else { "" };
    let [verb, group, resource, namespace] =
        ["create", right.group, right.resource, namespace].map(|text| Some(text.to_owned()));
    let asked = ResourceAttributes { verb, group, resource, namespace, ..ResourceAttributes::default() };
    let mut review = SelfSubjectAccessReview::default();
    review.spec.resource_attributes = Some(asked);
    let answer = cluster.objects::<SelfSubjectAccessReview>(None).create(&review).await?;
    Ok(answer.status.is_none_or(|status| !status.allowed).then_some(right.resource))
}

async fn prerequisites(cluster: &Cluster) -> Prerequisites {
    let (denied, nodes, storage_classes, setup) = tokio::join!(
        try_join_all(RIGHTS.map(|right| is_denied(cluster, right))),
        cluster.objects::<k8s::Node>(None).list(Some),
        cluster.objects::<StorageClass>(None).list(Some),
        setup(cluster),
    );
    Prerequisites { denied: denied.map(|denied| denied.into_iter().flatten().collect()), nodes, storage_classes, setup }
}

async fn setup(cluster: &Cluster) -> Seen<Setup> {
    let of_dapr = |pod: k8s::Pod| {
        let has_annotation = pod.metadata.annotations.as_ref()?.keys().any(|key| key.starts_with("dapr.io/"));
        has_annotation.then_some(pod)
    };
    let of_scheduler = format!("app={}", Role::Scheduler.workload());
    let of_kind = |kind, namespace| cluster.json_objects(&resource_of(kind), namespace);
    let (pods, namespaces, policies, subscriptions, system, quotas, ranges, claims, trust_bundle) = tokio::join!(
        cluster.objects(None).mentioning_dapr().list(of_dapr),
        cluster.objects::<k8s::Namespace>(None).list(Some),
        of_kind(Kind::WorkflowAccessPolicy, None).list(Some),
        of_kind(Kind::Subscription, None).list(Some),
        of_kind(Kind::Configuration, Some(cluster.dapr_namespace())).get("daprsystem"),
        cluster.own_objects::<k8s::ResourceQuota>().list(Some),
        cluster.own_objects::<k8s::LimitRange>().list(Some),
        cluster.own_objects::<k8s::PersistentVolumeClaim>().with_labels(&of_scheduler).list(Some),
        control_plane::published(cluster),
    );
    let (policies, system) = (optional(policies)?.unwrap_or_default(), optional(system)?.unwrap_or_default());
    Ok(Setup {
        pods: pods?,
        namespaces: namespaces?,
        policies,
        subscriptions: optional(subscriptions)?.unwrap_or_default(),
        system,
        quotas: quotas?,
        ranges: ranges?,
        claims: claims?,
        // A read error is ignored here: the check `root` reports it, and the checks for differences from upstream do
        // not need this ConfigMap.
        trust_bundle: trust_bundle.unwrap_or_default(),
    })
}
