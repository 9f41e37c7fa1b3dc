//! Gathers the facts for `check`, all at once. It changes nothing: the two requests that test webhooks are dry runs.

use std::sync::Arc;

use futures::FutureExt as _;
use futures::future::{join_all, try_join_all};
use http::Method;
use serde_json::{Value, json};

use crate::cluster::{Cluster, collection};
use crate::core::check::{Definition, Facts, Prerequisites, Probe, RIGHTS, Report, Right, Setup};
use crate::core::health::Apps;
use crate::core::pod::Pod;
use crate::core::resource::Survey;
use crate::core::role::Role;
use crate::core::seen::{Seen, Unseen, optional};
use crate::core::words::text;
use crate::health::Asked;
use crate::{control_plane, health, inventory};

const REQUESTS: &str = "dapr_injector_sidecar_injection_requests_total";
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
    let all = collection("apiextensions.k8s.io/v1", "customresourcedefinitions", None);
    Definition { installed: cluster.object(&all, text(&released["metadata"]["name"])).await, released }
}

async fn dry_run(cluster: &Cluster, plural: &str, object: &Value) -> Seen<()> {
    let path = collection(text(&object["apiVersion"]), plural, Some(&cluster.namespace)) + "?dryRun=All";
    match cluster.send(Method::POST, &path, Some(object)).await {
        Err(Unseen::Absent) => {
            Err(Unseen::Failed(format!("the namespace {} or the kind does not exist", cluster.namespace)))
        }
        answer => answer.map(drop),
    }
}

/// The injector is called for it, but has nothing to refuse or to count as a fault, whoever the user is. It meets the
/// Pod Security Standard `restricted`.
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

/// The requests that each replica of the injector has counted. A counter may be missing until the first request.
async fn requests(cluster: &Cluster, pods: &[Pod]) -> Vec<Seen<f64>> {
    let pages = join_all(pods.iter().map(|pod| control_plane::metrics(cluster, pod))).await;
    pages.into_iter().map(|page| Ok(page?.sum(REQUESTS).unwrap_or_default())).collect()
}

/// Whether a replica counts a request during a dry run.
async fn is_counted(cluster: &Cluster) -> Seen<bool> {
    let early = cluster.within_part(0.6);
    let mut pods = control_plane::pods(&early, Role::Injector).await?;
    pods.retain(|pod| pod.running().is_some());
    let before = requests(&early, &pods).await;
    let answer = dry_run(cluster, "pods", &probe_pod()).await;
    let after = requests(cluster, &pods).await;
    let grown: Vec<Seen<bool>> = before.into_iter().zip(after).map(|(before, after)| Ok(before? < after?)).collect();
    if grown.contains(&Ok(true)) {
        return Ok(true);
    }
    answer.and(grown.into_iter().find(Result::is_err).unwrap_or(Ok(false)))
}

/// One dry run has all the time, so that it is late only if the webhook makes it wait.
async fn injection(cluster: &Cluster) -> Probe {
    let pod = probe_pod();
    let (answer, was_counted) = tokio::join!(dry_run(cluster, "pods", &pod), is_counted(cluster));
    Probe { namespace: cluster.namespace.clone(), answer, was_counted }
}

async fn conversion(cluster: &Cluster) -> Seen<()> {
    let subscription = json!({
        "apiVersion": "dapr.io/v1alpha1",
        "kind": "Subscription",
        "metadata": {"generateName": "dapr-check-"},
        "spec": {"pubsubname": "none", "topic": "none", "route": "/none"},
    });
    dry_run(cluster, "subscriptions", &subscription).await
}

/// `scope`: the namespace of the apps; `None` for all.
pub async fn health(cluster: &Cluster, kubernetes: String, scope: Option<&str>, asked: Asked<'_>) -> (Report, Apps) {
    let survey = inventory::survey(cluster, scope).map(Arc::new).boxed().shared();
    let facts = facts(cluster, kubernetes, survey.clone()).boxed().shared();
    let apps = async {
        // On a busy cluster, the requests to many sidecars must not make the other checks late.
        let _ = cluster.within_part(0.5).in_time(facts.clone().map(Ok)).await;
        health::apps(cluster, &*survey.await, scope, asked).await
    };
    let (facts, apps) = tokio::join!(facts.clone(), apps);
    (Report::health(&facts).with_apps(&apps, facts.now), apps)
}

pub async fn readiness(cluster: &Cluster, kubernetes: String, scope: Option<&str>) -> Report {
    let facts = facts(cluster, kubernetes, inventory::survey(cluster, scope).map(Arc::new));
    let (facts, prerequisites) = tokio::join!(facts, prerequisites(cluster));
    Report::readiness(&facts, &prerequisites)
}

async fn facts(cluster: &Cluster, kubernetes: String, survey: impl Future<Output = Arc<Survey>>) -> Facts {
    let webhooks = collection("admissionregistration.k8s.io/v1", "mutatingwebhookconfigurations", None);
    let (definitions, services, injector_webhook, injection, conversion, anchors, issuer_chain, backups, survey) = tokio::join!(
        join_all(CRDS.map(|yaml| definition(cluster, yaml))),
        control_plane::services(cluster),
        cluster.object(&webhooks, Role::Injector.workload()),
        injection(cluster),
        conversion(cluster),
        control_plane::anchors(cluster),
        control_plane::issuer_chain(cluster),
        cluster.own_object("batch/v1", "cronjobs", "dapr-scheduler-backup"),
        survey,
    );
    Facts {
        now: jiff::Timestamp::now(),
        namespace: cluster.dapr_namespace().into(),
        kubernetes,
        definitions,
        services,
        injector_webhook,
        injection,
        conversion,
        anchors,
        issuer_chain,
        backups,
        faulty_objects: survey.faulty(),
        pods: survey.listed_pods(),
    }
}

async fn is_denied(cluster: &Cluster, right: Right) -> Seen<Option<&'static str>> {
    let namespace = if right.is_namespaced { cluster.dapr_namespace() } else { "" };
    let asked = json!({"verb": "create", "group": right.group, "resource": right.resource, "namespace": namespace});
    let review = json!({"spec": {"resourceAttributes": asked}});
    let path = collection("authorization.k8s.io/v1", "selfsubjectaccessreviews", None);
    let answer = cluster.send(Method::POST, &path, Some(&review)).await?;
    Ok((answer["status"]["allowed"] != true).then_some(right.resource))
}

async fn prerequisites(cluster: &Cluster) -> Prerequisites {
    let (denied, nodes, storage_classes, setup) = tokio::join!(
        try_join_all(RIGHTS.map(|right| is_denied(cluster, right))),
        cluster.list("/api/v1/nodes", Some),
        cluster.list("/apis/storage.k8s.io/v1/storageclasses", Some),
        setup(cluster),
    );
    Prerequisites { denied: denied.map(|denied| denied.into_iter().flatten().collect()), nodes, storage_classes, setup }
}

async fn setup(cluster: &Cluster) -> Seen<Setup> {
    let own = async |plural| cluster.list(&collection("v1", plural, Some(cluster.dapr_namespace())), Some).await;
    let of_dapr = |pod: Value| {
        pod["metadata"]["annotations"].as_object()?.keys().any(|key| key.starts_with("dapr.io/")).then_some(pod)
    };
    let (pods, namespaces, policies, subscriptions, system, quotas, ranges, claims, trust_bundle) = tokio::join!(
        cluster.list("/api/v1/pods", of_dapr),
        cluster.list("/api/v1/namespaces", Some),
        cluster.list("/apis/dapr.io/v1alpha1/workflowaccesspolicies", Some),
        cluster.list("/apis/dapr.io/v2alpha1/subscriptions", Some),
        cluster.own_object("dapr.io/v1alpha1", "configurations", "daprsystem"),
        own("resourcequotas"),
        own("limitranges"),
        own("persistentvolumeclaims?labelSelector=app%3Ddapr-scheduler-server"),
        control_plane::published(cluster),
    );
    let (policies, system) = (optional(policies)?.unwrap_or_default(), optional(system)?.unwrap_or_default());
    Ok(Setup {
        pods: pods?,
        namespaces: namespaces?,
        policies,
        subscriptions: optional(subscriptions)?.unwrap_or_default(),
        system,
        quotas: [quotas?, ranges?].concat(),
        claims: claims?,
        // The row `root` reports a ConfigMap that cannot be read, and the differences do not need it.
        trust_bundle: trust_bundle.unwrap_or_default(),
    })
}
