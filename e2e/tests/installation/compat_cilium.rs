//! The acceptance manifests on the oldest supported Kubernetes with Cilium and without kube-proxy. The values are hardened,
//! and the namespaces of the control plane and of the applications deny all traffic by default.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster::control_plane::helm::RELEASE;
use cluster::control_plane::{NAMESPACE as SYSTEM, SERVICES};
use cluster::mode::{Cni, IpFamily, Platform};
use cluster::{Cluster, nodes, wait_for};
use e2e::compat::pages::SECURITY;
use e2e::compat::replicas::fault_of_replacing;
use e2e::compat::{change_values, control_plane_is_rolled_out, restart, restart_applications};
use e2e::suite::needs::{Needs, WHOLE_CONTROL_PLANE};
use e2e::suite::program::Program;
use e2e::traffic::Traffic;
use e2e::trial::{App, Trial, with_namespace};
use programs::command::{output, output_with_input};
use programs::ours::{chart_folder, workspace};
use programs::progress::say;
use quickstart::applications::{NAMESPACE, create_probe_pod};
use quickstart::test_blocks;
use serde_json::{Value, json};
use tokio::task::block_in_place;

use crate::installation::compat_hardened::{isolate_the_samples, reaches};

const PLATFORM: Platform = Platform { ip_family: IpFamily::Ipv4, cni: Cni::Cilium, oldest_kubernetes: true };

e2e::tests! {
    WITH_CILIUM.about(&[]) => [the_oldest_api_server_accepts_what_the_tests_of_the_chart_render],
    WITH_CILIUM.about(SIDECARS_PEERS).reading(&[SECURITY]) => [building_blocks_and_rollouts_work_under_default_deny],
    WITH_CILIUM.about(&[Operator]) => [webhooks_on_another_node_need_ciliums_identities],
    WITH_CILIUM.about(&[Plugin]) => [a_backend_without_pods_is_called_unreachable],
}

const WITH_CILIUM: Needs = WHOLE_CONTROL_PLANE.on(PLATFORM).values(values).with(&[Program::Cilium]).timed();
const TRIAL: &str = "cilium";
const TIMEOUT: Duration = Duration::from_mins(2);

fn values() -> Value {
    let every_address = json!([{ "ipBlock": { "cidr": "0.0.0.0/0" } }]);
    let policy = json!({ "cilium": true, "ciliumWebhooks": true, "webhookFrom": every_address });
    json!({ "dapr": {
        "global": { "hardened": true, "networkPolicy": policy },
        "dapr_operator": { "secretNamespaces": [NAMESPACE] },
    } })
}

fn kubectl(cluster: &Cluster, line: &str) -> Result<String> {
    output(&mut cluster.kubectl_command(line.split(' ')))
}

fn deny_by_default(cluster: &Cluster, namespace: &str) -> Result<()> {
    cluster.admin().apply(&json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy",
        "metadata": { "name": "default-deny", "namespace": namespace },
        "spec": { "podSelector": {}, "policyTypes": ["Ingress", "Egress"] },
    }))
}

fn the_oldest_api_server_accepts_what_the_tests_of_the_chart_render() -> Result<()> {
    let cluster = Cluster::current()?;
    let (found, oldest) = (kubectl(&cluster, "get --raw /version")?, PLATFORM.kubernetes().version);
    ensure!(found.contains(oldest), "the API server is not {oldest}: {found}");
    // One of the cases has a Role there.
    cluster.admin().apply(&cluster::reset::namespace_of_a_test("apps"))?;
    let cases = fs::read_dir(workspace().join("checks/chart/tests/chart/cases"))?;
    for case in cases.flatten().map(|file| file.path()).chain([chart_folder().join("examples/strict-values.yaml")]) {
        let mut helm = cluster.helm();
        helm.args(["template", RELEASE, "--kube-version", oldest]).arg(chart_folder()).arg("--values").arg(&case);
        let line = "apply --server-side --force-conflicts --dry-run=server --validate=strict --filename=-";
        let accepted = output_with_input(&mut cluster.kubectl_command(line.split(' ')), &output(&mut helm)?);
        say(format!("{}: {} objects", case.display(), accepted.context(case.display().to_string())?.lines().count()));
    }
    Ok(())
}

async fn building_blocks_and_rollouts_work_under_default_deny() -> Result<()> {
    with_namespace(TRIAL, async |trial| {
        let (access, cluster) = (&trial.access, &trial.cluster);
        let daemons = kubectl(cluster, "get daemonsets --namespace=kube-system --output=name")?;
        ensure!(daemons.trim() == "daemonset.apps/cilium", "the nodes run {daemons}");
        [SYSTEM, NAMESPACE].into_iter().try_for_each(|namespace| deny_by_default(cluster, namespace))?;
        isolate_the_samples(cluster)?;
        reaches(trial, "under", "50005 50006").await?;
        restart_applications(access, cluster).await?;
        ensure!(test_blocks(access).await?, "a building block failed, see the rows above");
        let mut traffic = Traffic::of_default_sidecar(trial).await?;
        for app in SERVICES.map(|service| service.app) {
            let kind = if app.ends_with("-server") { "statefulset" } else { "deployment" };
            let rollout = async { block_in_place(|| restart(cluster, &format!("{kind}/{app}"))) };
            traffic.through(fault_of_replacing(app), &format!("{app} is rolled out"), rollout).await?;
        }
        traffic.end().await
    })
    .await
}

/// Waits until both the injector and the conversion of Subscriptions answer the API server, or neither does.
async fn webhooks_answer(trial: &Trial, expected: bool) -> Result<()> {
    wait_for(&format!("the webhooks answer: {expected}"), TIMEOUT, async || {
        let injection = create_probe_pod(&trial.access, "probe").await;
        let path = format!("/apis/dapr.io/v1alpha1/namespaces/{NAMESPACE}/subscriptions/order-subscription");
        let conversion = kubectl(&trial.cluster, &format!("get --request-timeout=5s --raw {path}"));
        ensure!([injection.is_ok(), conversion.is_ok()] == [expected; 2], "{injection:?}, {conversion:?}");
        Ok(Some(()))
    })
    .await
}

async fn webhooks_on_another_node_need_ciliums_identities() -> Result<()> {
    with_namespace(TRIAL, async |trial| {
        let cluster = &trial.cluster;
        deny_by_default(cluster, SYSTEM)?;
        kubectl(cluster, &format!("cordon {}", nodes::CONTROL_PLANE))?;
        let beside = format!("pods -n {SYSTEM} --field-selector=spec.nodeName={}", nodes::CONTROL_PLANE);
        for app in ["dapr-operator", "dapr-sidecar-injector"] {
            kubectl(cluster, &format!("delete {beside} --selector=app={app}"))?;
        }
        control_plane_is_rolled_out(cluster)?;
        kubectl(cluster, &format!("uncordon {}", nodes::CONTROL_PLANE))?;
        let beside = kubectl(cluster, &format!("get {beside}"))?;
        ensure!(!beside.contains("operator") && !beside.contains("injector"), "beside the API server are {beside}");
        webhooks_answer(trial, true).await?;
        let mut without = values();
        without["dapr"]["global"]["networkPolicy"]["ciliumWebhooks"] = false.into();
        change_values(&without).await?;
        webhooks_answer(trial, false).await?;
        // A missing CRD calls for a hook, which must reach the API server too.
        kubectl(cluster, "delete crd mcpservers.dapr.io")?;
        change_values(&values()).await?;
        kubectl(cluster, "get crd mcpservers.dapr.io")?;
        webhooks_answer(trial, true).await
    })
    .await
}

async fn a_backend_without_pods_is_called_unreachable() -> Result<()> {
    with_namespace(TRIAL, async |trial| {
        kubectl(&trial.cluster, &format!("create service clusterip stopped --tcp=6379 --namespace={TRIAL}"))?;
        let metadata = json!([{ "name": "redisHost", "value": "stopped:6379" }]);
        let store = json!({ "spec": { "type": "state.redis", "version": "v1", "metadata": metadata } });
        trial.apply_dapr("Component", "store", store).await?;
        trial.apply(App::new("shop").deployment()).await?;
        wait_for("the plugin explains Cilium's error", TIMEOUT, async || {
            let report =
                crate::plugin::compat_check::json(trial, &["describe", "app", "shop", "-n", TRIAL]).await?.to_string();
            let is_ciliums = ["operation not permitted", "no route to host"].iter().any(|text| report.contains(text));
            ensure!(is_ciliums && report.contains("start its server"), "{report}");
            Ok(Some(()))
        })
        .await
    })
    .await
}
