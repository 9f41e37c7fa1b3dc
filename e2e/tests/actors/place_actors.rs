//! Actors on two hosts, one of which is deleted.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster::access::Access;
use cluster::wait_for;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{Api, DeleteParams};
use quickstart::applications::{NAMESPACE, port_of, wait_until_ready};

e2e::tests! {
    WHOLE_CONTROL_PLANE.short() => [actors_of_a_deleted_host_move_with_their_state],
}

/// Sidecars drain for up to 5 s, and the host's stream must end before its actors move.
const MOVE_TIMEOUT: Duration = Duration::from_secs(30);

async fn touch(access: &Access, pod: &str, actor: &str) -> Result<(u64, String)> {
    let state = access.ask_json(port_of(pod), "POST", &format!("/actor/{actor}/touch"), None).await?;
    let host = state["host"].as_str().context("the actor names no host")?;
    Ok((state["calls"].as_u64().context("the actor counts no calls")?, host.to_owned()))
}

async fn actors_of_a_deleted_host_move_with_their_state() -> Result<()> {
    let access = Access::running().await?;
    let pods = access.pod_names(NAMESPACE, "order-processor").await?;
    ensure!(pods.len() == 2, "order-processor has {} pods", pods.len());
    let run: u32 = rand::random();
    let actors: Vec<String> = (0..20).map(|n| format!("move-{run}-{n}")).collect();
    let mut hosts = BTreeMap::new();
    for actor in &actors {
        let (calls, host) = touch(&access, &pods[0], actor).await?;
        assert_eq!(calls, 1, "{actor}");
        hosts.insert(actor.clone(), host);
    }
    let used: BTreeSet<_> = hosts.values().collect();
    assert_eq!(used, pods.iter().collect(), "20 actors should use both hosts");

    Api::<Pod>::namespaced(access.client(), NAMESPACE).delete(&pods[1], &DeleteParams::default()).await?;
    for actor in &actors {
        let (calls, host) = wait_for(&format!("{actor} moves to another host"), MOVE_TIMEOUT, async || {
            Ok(Some(touch(&access, &pods[0], actor).await?).filter(|(_, host)| *host != pods[1]))
        })
        .await?;
        // The actor may have counted a call whose answer was lost with the host.
        ensure!(calls >= 2, "{actor} lost its state: {calls} calls counted on {host}");
    }
    wait_until_ready(&access).await
}
