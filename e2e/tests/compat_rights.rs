//! The chart grants its services only rights that they use. The audit log of the API server has their requests since
//! the start of the cluster, so this test runs after those that cause the requests.

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};
use cluster::Cluster;
use cluster::nodes::{AUDIT_LOG, CONTROL_PLANE};
use serde_json::Value;

const ACCOUNTS: [&str; 4] = ["dapr-operator", "dapr-sentry", "dapr-injector", "dapr-scheduler"];

/// Endings of rights that services need rarely.
const RARE: [&str; 5] = [
    // If a watch is forbidden or too old, and before a deletion.
    "/get",
    // Events report only problems.
    " events/create",
    // When a workload changes its annotations or is deleted.
    " services/update",
    " services/delete",
    // An admission plugin checks this right.
    "/finalizers/update",
];

/// Each right as `account resource/verb`.
fn granted(cluster: &Cluster) -> Result<BTreeSet<String>> {
    let of_dapr = ["--selector", "app.kubernetes.io/part-of=dapr", "--all-namespaces", "-o", "json"];
    let roles = cluster.kubectl(&[&["get", "clusterroles,roles"][..], &of_dapr].concat())?;
    let roles: Value = serde_json::from_str(&roles).context("understand the roles")?;
    let mut rights = BTreeSet::new();
    for role in roles["items"].as_array().into_iter().flatten() {
        let account = role["metadata"]["name"].as_str().unwrap_or_default().trim_end_matches("-admin");
        for rule in role["rules"].as_array().into_iter().flatten().filter(|_| ACCOUNTS.contains(&account)) {
            for resource in texts(&rule["resources"]) {
                rights.extend(texts(&rule["verbs"]).map(|verb| format!("{account} {resource}/{verb}")));
            }
        }
    }
    Ok(rights)
}

fn texts(list: &Value) -> impl Iterator<Item = &str> {
    list.as_array().into_iter().flatten().filter_map(Value::as_str)
}

fn used(log: &str) -> BTreeSet<String> {
    let events = log.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    let right = |event: Value| {
        let account = event["user"]["username"].as_str()?.rsplit(':').next()?;
        let object = &event["objectRef"];
        let part = object["subresource"].as_str().map(|part| format!("/{part}")).unwrap_or_default();
        Some(format!("{account} {}{part}/{}", object["resource"].as_str()?, event["verb"].as_str()?))
    };
    events.filter_map(right).collect()
}

#[test]
#[ignore = "needs a cluster that was in use since its start: run `make test-compat`"]
fn every_right_is_used() -> Result<()> {
    let cluster = Cluster::current()?;
    let log = cluster.nodes()?.run(CONTROL_PLANE, &["cat", AUDIT_LOG])?;
    let (granted, used) = (granted(&cluster)?, used(&log));
    ensure!(!granted.is_empty(), "no roles were found");
    let unused = granted.difference(&used).filter(|right| !RARE.iter().any(|rare| right.ends_with(rare)));
    let unused: Vec<_> = unused.collect();
    ensure!(unused.is_empty(), "no service used these rights: {unused:#?}");
    Ok(())
}
