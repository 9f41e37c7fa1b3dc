//! Changes the number of placement's replicas with Helm, with their Raft logs on volumes and in memory, and switches HA
//! off and on, while applications make calls.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Result, ensure};
use cluster::access::{Access, Port};
use cluster::control_plane::{HEALTH_PORT, NAMESPACE};
use cluster::{Cluster, wait_for};
use e2e::compat;
use e2e::quickstart::load::Load;
use programs::progress::say;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

const PLACEMENT: &str = "dapr-placement-server";
/// Calls of each kind per second.
const RATE: u32 = 20;
/// Time limit for all replicas to have votes. New members receive the log and get their votes one after the other.
const VOTE_LIMIT: Duration = Duration::from_mins(2);
/// How long calls are observed after the last change. After the others they are observed during the next one.
const OBSERVED: Duration = Duration::from_secs(30);

/// Helm values, which are added to the acceptance values, and the number of replicas that placement then has.
fn changes() -> [(Value, usize); 7] {
    let on_volumes = |count: usize| (json!({ "dapr_placement": { "replicas": count } }), count);
    let in_memory = |count: usize| {
        (json!({ "dapr_placement": { "replicas": count, "cluster": { "forceInMemoryLog": true } } }), count)
    };
    let ha = |enabled: bool| {
        // `null` removes the number in the acceptance values, which would apply with and without HA.
        json!({ "global": { "ha": { "enabled": enabled } }, "dapr_placement": { "replicas": null } })
    };
    // A single replica always has its log in memory.
    [on_volumes(5), on_volumes(3), (ha(false), 1), in_memory(3), in_memory(5), (ha(false), 1), (ha(true), 3)]
}

/// Waits until exactly these replicas have votes in one cluster, and there is a leader.
async fn placement_has(access: &Access, replicas: usize) -> Result<()> {
    wait_for(&format!("{replicas} replicas with votes"), VOTE_LIMIT, async || {
        let pods = access.pod_names(NAMESPACE, PLACEMENT).await?;
        ensure!(pods.len() == replicas, "there are {} pods", pods.len());
        let mut clusters = BTreeSet::new();
        for pod in &pods {
            let port = Port { namespace: NAMESPACE, pod, number: HEALTH_PORT };
            let ready = access.ask_json(port, "GET", "/readyz", None).await?;
            ensure!(ready["voters"] == replicas, "{pod}: {ready}");
            clusters.insert(ready["cluster"].to_string());
        }
        ensure!(clusters.len() == 1, "there are several clusters: {clusters:?}");
        Ok(Some(()))
    })
    .await?;
    say(format!("placement has {replicas} replicas with votes"));
    Ok(())
}

/// Makes all changes. After the last one, placement has as many replicas as before.
async fn change_placement(access: &Access, load: &Load) -> Result<()> {
    for (values, replicas) in changes() {
        say(format!("changing to {values}"));
        compat::change_values(&json!({ "dapr": values })).await?;
        placement_has(access, replicas).await?;
        load.print().await?;
    }
    sleep(OBSERVED).await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "rolls placement out seven times under load: run `make test-compat`"]
async fn no_call_fails_while_placement_is_scaled_and_ha_is_switched() -> Result<()> {
    let access = Access::running().await?;
    let load = Load::of(access.clone()).await?;
    load.start_reminder().await?;
    load.start_without_failures(RATE).await?;
    let began = Instant::now();
    let outcome = change_placement(&access, &load).await;
    // On a busy machine the load makes fewer calls.
    let expected = u64::from(RATE) * began.elapsed().as_secs() * 8 / 10;
    load.stop().await?;
    if let Err(failure) = &outcome {
        compat::print_failure(&Cluster::current()?, failure);
        compat::restore_values().await?;
    }
    load.stop_reminder().await?;
    outcome?;
    for (kind, tally) in load.tallies().await? {
        tally.check(&kind, expected, &[])?;
    }
    Ok(())
}
