//! The control plane runs in a namespace that enforces the Pod Security level `restricted`, and serves applications:
//! with default values and user ids as on OpenShift, with hardened values, and with rights in chosen namespaces only.
//! The nodes enforce the NetworkPolicies of the hardened values.

use std::os::unix::fs::MetadataExt;

use anyhow::{Context, Result, ensure};
use cluster::control_plane::helm::{NAMESPACE as SYSTEM, RELEASE, WAIT, chart};
use cluster::options::Up;
use cluster::{Cluster, control_plane, nodes};
use e2e::compat::pages::{SECURITY, yaml_blocks};
use e2e::compat::replicas::{PLACEMENT, SCHEDULER};
use e2e::compat::{SENTRY, control_plane_is_rolled_out, restart, restart_applications, values_file};
use e2e::trial::objects::{shared_secret, store_with_prefix_from_secret};
use e2e::trial::script::script;
use e2e::trial::{App, Trial, with_namespace};
use programs::command::output;
use programs::ours::chart_folder;
use quickstart::applications::{NAMESPACE, deploy_applications};
use quickstart::test_blocks;
use serde_json::{Value, json};

e2e::tests! {
    EMPTY_CLUSTER.with(&[PolicyController]).about(SERVICES).reading(&[SECURITY]) => [
        both_profiles_work_where_the_level_restricted_is_enforced,
    ],
}

const TRIAL: &str = "compat-hardened";
/// From the range that OpenShift gives to a namespace.
const RANDOM_ID: u32 = 1_000_730_000;
const LEVEL: &str = "pod-security.kubernetes.io/enforce";

pub fn enforce(cluster: &Cluster, namespace: &str) -> Result<()> {
    cluster.kubectl(&["label", "namespace", namespace, "--overwrite", &format!("{LEVEL}=restricted")]).map(drop)
}

/// Does to all pods what OpenShift does to those that name no ids.
fn assign_ids(cluster: &Cluster) -> Result<()> {
    let ids = json!({ "runAsUser": RANDOM_ID, "runAsGroup": 0, "fsGroup": RANDOM_ID });
    let patch = json!({ "spec": { "template": { "spec": { "securityContext": ids } } } }).to_string();
    for workload in cluster.kubectl(&["get", "deploy,statefulset", "--namespace", SYSTEM, "--output=name"])?.lines() {
        cluster.kubectl(&["patch", workload, "--namespace", SYSTEM, "--patch", &patch])?;
    }
    Ok(())
}

/// Adds values to those of the release.
fn upgrade(cluster: &Cluster, values: &str) -> Result<()> {
    let mut helm = cluster.helm();
    helm.args(["upgrade", RELEASE]).arg(chart_folder()).args(["--namespace", SYSTEM]);
    helm.args(["--reuse-values", "--set", values]).args(WAIT);
    output(&mut helm).map(drop)
}

/// Deploys an application that itself meets the level `restricted`, and uses its state store.
async fn serves(trial: &Trial, id: &str) -> Result<()> {
    let app = App::new(id);
    trial.apply(restricted(&app)).await?;
    let sidecars = trial.ready(&app).await?;
    ensure!(!sidecars.is_empty(), "{} has no sidecar", app.id);
    sidecars[0].keeps_state("store").await
}

pub fn restricted(app: &App) -> Value {
    let mut deployment = app.deployment();
    deployment["spec"]["template"]["spec"]["containers"][0]["securityContext"] = json!({
        "runAsNonRoot": true, "allowPrivilegeEscalation": false, "capabilities": { "drop": ["ALL"] },
        "seccompProfile": { "type": "RuntimeDefault" },
    });
    deployment
}

fn install_as_on_openshift(cluster: &Cluster) -> Result<()> {
    let values = values_file(&json!({
        "dapr_placement": { "replicas": 3, "fsGroup": null },
        "dapr_scheduler": { "securityContext": { "fsGroup": null } },
    }))?;
    cluster.kubectl(&["create", "namespace", SYSTEM])?;
    enforce(cluster, SYSTEM)?;
    // No pod may start before it has its ids, because it could not write to its volume.
    cluster.kubectl(&[&["cordon"], &nodes::ALL[..]].concat())?;
    let options = Up { values: vec![values.path().to_owned()], ..Up::default() };
    chart(&options, cluster.mode(), cluster.record().helm.clone(), &cluster.admin())?.install_objects()?;
    assign_ids(cluster)?;
    cluster.kubectl(&["delete", "replicasets,pods", "--all", "--namespace", SYSTEM])?;
    cluster.kubectl(&[&["uncordon"], &nodes::ALL[..]].concat())?;
    control_plane_is_rolled_out(cluster)
}

/// Tries the ports of placement and the scheduler for sidecars and for Raft from a new pod.
pub async fn reaches(trial: &Trial, name: &str, open: &str) -> Result<()> {
    let mut attempts = Vec::new();
    for (app, ports) in [(PLACEMENT, [50005, 8201]), (SCHEDULER, [50006, 2380])] {
        let address = trial.access.pods(SYSTEM, app).await?.pop().and_then(|pod| pod.status?.pod_ip);
        let address = address.with_context(|| format!("{app} has no address"))?;
        let connect =
            |port| format!("read -t 3 < <(exec 2>&- 3<>/dev/tcp/{address}/{port} && echo) && printf '{port} '");
        attempts.extend(ports.map(connect));
    }
    trial.load_script_image()?;
    let spec =
        json!({ "restartPolicy": "Never", "containers": [script("connect", &(attempts.join("\n") + "\necho"))] });
    trial.apply(json!({ "apiVersion": "v1", "kind": "Pod", "metadata": { "name": name }, "spec": spec })).await?;
    let kubectl = |arguments: &[&str]| trial.cluster.kubectl(&[&["--namespace", trial.namespace], arguments].concat());
    kubectl(&["wait", "pod", name, "--for=jsonpath={.status.phase}=Succeeded", "--timeout=1m"])?;
    let reached = kubectl(&["logs", name])?;
    ensure!(reached.trim() == open, "{name} the policies, a pod reaches {reached:?} instead of {open:?}");
    Ok(())
}

/// Leaves the samples only what the manual's policy allows, their backends, and the calls of the tests.
pub fn isolate_the_samples(cluster: &Cluster) -> Result<()> {
    let mut blocks = yaml_blocks(SECURITY)?.into_iter();
    let documented = blocks.find(|block| block.contains("kind: NetworkPolicy")).context("the manual has no policy")?;
    let mut documented: Value = serde_yaml::from_str(&documented)?;
    documented["metadata"]["namespace"] = NAMESPACE.into();
    let of_backends =
        json!({ "key": "kubernetes.io/metadata.name", "operator": "NotIn", "values": [NAMESPACE, SYSTEM] });
    let own = json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy",
        "metadata": { "name": "own-traffic", "namespace": NAMESPACE },
        "spec": {
            "podSelector": {}, "policyTypes": ["Ingress", "Egress"],
            "ingress": [{ "ports": [{ "port": 8080 }, { "port": 9090 }] }],
            "egress": [
                { "to": [{ "namespaceSelector": { "matchExpressions": [of_backends] } }], "ports": [{ "port": 1024, "endPort": 65535 }] },
                { "ports": [{ "port": 6443 }] },
            ],
        },
    });
    let file = values_file(&json!({ "apiVersion": "v1", "kind": "List", "items": [documented, own] }))?;
    cluster.kubectl(&["apply", "--filename", &file.path().display().to_string()]).map(drop)
}

async fn both_profiles_work(trial: &Trial) -> Result<()> {
    let cluster = &trial.cluster;
    install_as_on_openshift(cluster)?;
    trial.wait_for_injection().await?;
    trial.apply(shared_secret("one")).await?;
    trial.apply_dapr("Component", "store", store_with_prefix_from_secret(trial)?).await?;
    for pod in control_plane::pods(&trial.access).await? {
        let user = std::fs::metadata(pod.process.with_context(|| format!("{} has no process", pod.name))?)?.uid();
        ensure!(user == RANDOM_ID && pod.restarts == 0, "{} runs as {user}, after {} restarts", pod.name, pod.restarts);
    }
    serves(trial, "default").await.context("with default values")?;
    deploy_applications(&trial.access, None).await?;
    reaches(trial, "before", "50005 8201 50006 2380").await?;

    // Namespaces of other tests may still exist.
    let allowed = "global.allowDisruptiveUpgrade=true";
    let namespaces = format!("{{{NAMESPACE},{TRIAL}}}");
    upgrade(cluster, &format!("global.hardened=true,dapr_operator.secretNamespaces={namespaces},{allowed}"))?;
    reaches(trial, "after", "50005 50006").await?;
    isolate_the_samples(cluster)?;
    // Open connections outlast a new policy.
    restart_applications(&trial.access, cluster).await?;
    ensure!(test_blocks(&trial.access).await?, "a building block failed with NetworkPolicies");
    cluster.kubectl(&["delete", "networkpolicies", "--all", "--namespace", NAMESPACE])?;
    enforce(cluster, TRIAL)?;
    serves(trial, "restricted").await.context("with hardened values")?;

    upgrade(cluster, &format!("global.rbac.namespaces={namespaces}"))?;
    // The chart changes only the roles of sentry, and running watches keep their rights.
    restart(cluster, SENTRY)?;
    serves(trial, "namespaced").await.context("with rights in chosen namespaces")
}

async fn both_profiles_work_where_the_level_restricted_is_enforced() -> Result<()> {
    with_namespace(TRIAL, both_profiles_work).await
}
