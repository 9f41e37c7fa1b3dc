//! Prints the metrics that the acceptance manifests' user watches.

use anyhow::Result;
use cluster::access::{Access, Port};
use cluster::control_plane;
use cluster::scrape::Scrape;
use serde_json::Value;

use crate::applications::{APPLICATIONS, NAMESPACE};
use crate::table::print_columns;

/// Ports of the sidecar for its metrics, and for its metadata outside of the pod.
const METRICS_PORT: u16 = 9090;
const PUBLIC_PORT: u16 = 3501;

/// Metrics of sidecars that the table shows.
const OF_SIDECARS: [&str; 5] = [
    "dapr_http_server_request_count",
    "dapr_http_client_roundtrip_latency",
    "dapr_component_pubsub_ingress_count",
    "dapr_component_pubsub_egress_count",
    "dapr_component_state_count",
];
/// daprd 1.18 has no such metric, but reports the number in its metadata.
const ACTIVE_ACTORS: &str = "dapr_runtime_actor_active_count";
/// Metric of the injector.
pub const INJECTIONS: &str = "dapr_sidecar_injection_requests_total";

/// Returns a table with the current values.
pub async fn table(access: &Access) -> Result<String> {
    let mut sidecars = Scrape::default();
    let mut actors = 0;
    for (app, _) in APPLICATIONS {
        for pod in access.pod_names(NAMESPACE, app).await? {
            let port = |number| Port { namespace: NAMESPACE, pod: &pod, number };
            let scraped = access.ask(port(METRICS_PORT), "GET", "/metrics", None).await?;
            sidecars = sidecars.with(Scrape::of(&scraped.body));
            actors += active_actors(&access.ask_json(port(PUBLIC_PORT), "GET", "/v1.0/metadata", None).await?);
        }
    }
    let mut lines = Vec::new();
    for name in OF_SIDECARS {
        let value = match (sidecars.sum(name), sidecars.mean(name)) {
            (Some(count), Some(mean)) => format!("{count} calls, mean {mean:.1} ms"),
            (Some(sum), None) => sum.to_string(),
            (None, _) => "no series yet".into(),
        };
        lines.push(vec![name.to_owned(), value]);
    }
    let active = match sidecars.sum(ACTIVE_ACTORS) {
        Some(sum) => sum.to_string(),
        None => format!("{actors} by the sidecars' metadata (daprd 1.18 has no such metric)"),
    };
    lines.push(vec![ACTIVE_ACTORS.to_owned(), active]);
    let injector = control_plane::scrape(access, "dapr-sidecar-injector").await?;
    let injections = injector.sum(INJECTIONS).map_or("no series yet".into(), |sum| sum.to_string());
    lines.push(vec![INJECTIONS.to_owned(), injections]);
    Ok(print_columns(&["METRIC", "NOW, ALL PODS TOGETHER"], &lines))
}

/// Returns the number of active actors in a sidecar's metadata, without the internal ones for workflows.
fn active_actors(metadata: &Value) -> u64 {
    let types = metadata.pointer("/actorRuntime/activeActors").and_then(Value::as_array);
    let own = types.into_iter().flatten().filter(|t| !t["type"].as_str().unwrap_or("").starts_with("dapr.internal."));
    own.filter_map(|t| t["count"].as_u64()).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn internal_workflow_actors_do_not_count() {
        let metadata = serde_json::json!({ "actorRuntime": { "activeActors": [
            { "type": "OrderActor", "count": 7 }, { "type": "dapr.internal.fuse.payment-service.workflow", "count": 2 },
        ] } });
        assert_eq!(active_actors(&metadata), 7);
    }
}
