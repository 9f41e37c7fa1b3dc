//! Measures what advice costs for repetitive objects near the largest size that is checked. Upstream gives no advice.

use anyhow::Result;
use bytes::Bytes;
use serde_json::{Value, json};

use super::load::Caller;
use crate::load::load_runtime;
use crate::minimal_cluster::Cluster;
use crate::report::{Report, Unit};
use crate::sides::Side;

/// The kernel counts CPU time in steps of 10 ms, so a single review is too short.
const REVIEWS: u32 = 20;

#[derive(Debug)]
struct AdviceCost {
    /// Seconds for one review.
    cpu: f64,
    /// Bytes by which the first review has raised the peak of the resident memory.
    memory: f64,
}

pub fn measure(cluster: &Cluster, report: &mut Report) {
    let reviews = [
        ("4,000 misspelt policies", similar_policies()),
        ("9,000 scopes", component(9_000, 1)),
        ("3,000 unknown keys", component(0, 3_000)),
    ];
    for (name, review) in reviews {
        let review = Bytes::from(review.to_string());
        let what = format!("advice on {name} in {} KiB", review.len() >> 10);
        let runs = report.measure(&what, &[Side::Ours], 1, |_| cost(cluster, &review));
        report.add(format!("CPU time for {what}"), Unit::Seconds, runs.medians(|cost| cost.cpu));
        report.add("memory for that", Unit::Bytes, runs.medians(|cost| cost.memory));
    }
}

/// Starts a new injector, because a used one has free memory from earlier reviews.
fn cost(cluster: &Cluster, review: &Bytes) -> Result<AdviceCost> {
    let (server, runtime) = (cluster.injector(Side::Ours)?.start()?, load_runtime()?);
    let caller = Caller::for_advice(&server)?;
    let ask = |review: &Bytes| runtime.block_on(caller.clone().ask(review.clone()));
    // The first advice also loads the rules.
    ask(&component(0, 1).to_string().into())?;
    let before = server.usage()?;
    ask(review)?;
    let memory = server.usage()?.peak - before.rss;
    (1..REVIEWS).try_for_each(|_| ask(review))?;
    let cpu = server.usage()?.cpu.saturating_sub(before.cpu) / REVIEWS;
    Ok(AdviceCost { cpu: cpu.as_secs_f64(), memory })
}

fn review(kind: &str, spec: &Value, scopes: &[String]) -> Value {
    let object = json!({
        "apiVersion": "dapr.io/v1alpha1", "kind": kind, "metadata": {"name": "costly"}, "spec": spec, "scopes": scopes,
    });
    json!({"request": {"object": object}})
}

/// Thousands of targets name a policy that is missing among similar ones.
pub fn similar_policies() -> Value {
    let name = |at: usize| format!("{}x{}", "t".repeat(at), "t".repeat(99 - at));
    let timeouts: Value = (0..81).filter(|at| *at != 40).map(|at| (name(at), "5s")).collect();
    let apps: Value = (0..4000).map(|number| (number.to_string(), json!({"timeout": name(40)}))).collect();
    review("Resiliency", &json!({"policies": {"timeouts": timeouts}, "targets": {"apps": apps}}), &[])
}

fn component(scopes: usize, unknown_keys: usize) -> Value {
    let scopes: Vec<String> = (0..scopes).map(|number| format!("app-{number}")).collect();
    let keys: Value =
        (0..unknown_keys).map(|number| json!({"name": format!("redisHots{number}"), "value": "a"})).collect();
    review("Component", &json!({"type": "state.redis", "version": "v1", "metadata": keys}), &scopes)
}
