//! Helm changes the number of replicas of placement and the scheduler, and switches HA off and on, while applications
//! make calls and get jobs. Placement has its Raft log on volumes, and in memory.

use anyhow::Result;
use e2e::compat;
use e2e::compat::replicas::{PLACEMENT, SCHEDULER, voters};
use e2e::traffic::Traffic;
use e2e::traffic::bounds::Fault;
use e2e::trial::with_namespace;
use serde_json::{Value, json};

e2e::tests! {
    WHOLE_CONTROL_PLANE.timed().spoiling().about(&[Placement, Scheduler]) => [
        no_call_fails_and_no_job_is_lost_while_replicas_are_added_and_removed,
    ],
}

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

async fn no_call_fails_and_no_job_is_lost_while_replicas_are_added_and_removed() -> Result<()> {
    with_namespace("members", async |trial| {
        let (mut traffic, mut before) = (Traffic::of_default_sidecar(trial).await?, 3);
        for (mut values, replicas) in changes() {
            values["dapr_scheduler"] = json!({ "implementation": "rust", "replicas": replicas });
            let change = async {
                compat::change_values(&json!({ "dapr": values })).await?;
                voters(&trial.access, PLACEMENT, replicas).await?;
                voters(&trial.access, SCHEDULER, replicas).await
            };
            let fault = if before.min(replicas) == 1 { Fault::ResizedWithSingle } else { Fault::Resized };
            traffic.through(fault, &format!("{before} replicas become {replicas}"), change).await?;
            before = replicas;
        }
        traffic.end().await
    })
    .await
}
