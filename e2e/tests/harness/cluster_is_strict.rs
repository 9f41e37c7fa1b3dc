//! The local cluster is no kinder than others: in its administrator, its DNS and its volumes.

use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster::access::Access;
use cluster::nodes::WORKERS;
use cluster::{Cluster, wait_for};
use e2e::trial::script::script;
use e2e::trial::{Trial, with_namespace};
use programs::command::output;
use serde_json::{Value, json};

e2e::tests! {
    OWN_NAMESPACE.short() => [
        the_administrator_is_that_of_kubeadm,
        the_cluster_is_not_reached_through_a_proxy,
        names_of_the_cluster_are_cached_for_30_seconds,
        only_a_pod_with_fs_group_can_write_to_its_volume,
    ],
}

const TIMEOUT: Duration = Duration::from_mins(1);
/// Asks for the address of `kubernetes.default.svc.cluster.local`, and prints the lowest byte of the answer's TTL.
const ASK_DNS: &str = r"exec 3<>/dev/udp/10.96.0.10/53
printf '\0\1\1\0\0\1\0\0\0\0\0\0\12kubernetes\7default\3svc\7cluster\5local\0\0\1\0\1' | dd bs=512 iflag=fullblock status=none >&3
timeout 2 dd bs=512 count=1 status=none <&3 | tail --bytes=7 | od --address-radix=n --format=u1 --read-bytes=1";

async fn the_administrator_is_that_of_kubeadm() -> Result<()> {
    Access::running().await?;
    let groups = Cluster::current()?.kubectl(&["auth", "whoami", "--output=jsonpath={.status.userInfo.groups}"])?;
    assert_eq!(groups, r#"["kubeadm:cluster-admins","system:authenticated"]"#);
    Ok(())
}

/// Repeats the test above, which uses the client library and `kubectl`, with a proxy that refuses connections.
fn the_cluster_is_not_reached_through_a_proxy() -> Result<()> {
    let mut test = Command::new("/proc/self/exe");
    test.env(e2e::suite::TEST_VARIABLE, "cluster_is_strict::the_administrator_is_that_of_kubeadm");
    test.env_remove("NO_PROXY").env_remove("no_proxy");
    output(test.env("HTTPS_PROXY", format!("http://127.0.0.1:{}", testkit::free_port()))).map(drop)
}

/// Only a cache counts the time to live down.
async fn names_of_the_cluster_are_cached_for_30_seconds() -> Result<()> {
    let nodes = Cluster::current()?.nodes()?;
    wait_for("an answer comes from the cache", TIMEOUT, async || {
        let ttl: u8 = nodes.run(WORKERS[0], &["bash", "-c", ASK_DNS])?.trim().parse().context("no answer")?;
        ensure!((20..30).contains(&ttl), "its TTL is {ttl} s");
        Ok(Some(()))
    })
    .await
}

/// Returns the phase in which a pod ends that writes to a new volume.
async fn write_to_a_volume(trial: &Trial, name: &str, security: Value) -> Result<String> {
    let request = json!({ "accessModes": ["ReadWriteOnce"], "resources": { "requests": { "storage": "1Mi" } } });
    let mut container = script("write", "echo >/data/file");
    container["volumeMounts"] = json!([{ "name": "data", "mountPath": "/data" }]);
    let spec = json!({
        "restartPolicy": "Never", "securityContext": security, "containers": [container],
        "volumes": [{ "name": "data", "ephemeral": { "volumeClaimTemplate": { "spec": request } } }],
    });
    trial.apply(json!({ "apiVersion": "v1", "kind": "Pod", "metadata": { "name": name }, "spec": spec })).await?;
    wait_for(&format!("{name} ends"), TIMEOUT, async || {
        let phase =
            trial.cluster.kubectl(&["get", "pod", name, "-n", trial.namespace, "-ojsonpath={.status.phase}"])?;
        Ok(Some(phase).filter(|phase| phase == "Succeeded" || phase == "Failed"))
    })
    .await
}

async fn only_a_pod_with_fs_group_can_write_to_its_volume() -> Result<()> {
    with_namespace("volumes", async |trial| {
        trial.load_script_image()?;
        let with = write_to_a_volume(trial, "with", json!({ "fsGroup": 1234 }));
        let phases = tokio::try_join!(with, write_to_a_volume(trial, "without", json!({})))?;
        assert_eq!(phases, ("Succeeded".into(), "Failed".into()));
        Ok(())
    })
    .await
}
