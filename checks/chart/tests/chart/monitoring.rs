//! Objects of the Prometheus Operator: none by default, only metrics that exist, and a runbook for every alert.

use std::collections::BTreeSet;
use std::fs;

use serde_json::Value;

use crate::render::{Objects, chart_folder, container, crate_folder, object, refusal, render};

const ON: &str = "global.prometheus.podMonitor.enabled=true,global.prometheus.alerts.enabled=true";

fn monitoring(objects: &Objects) -> Vec<(&str, &str)> {
    let ours = objects.iter().filter(|(_, object)| object["apiVersion"] == "monitoring.coreos.com/v1");
    ours.map(|((kind, _, name), _)| (kind.as_str(), name.as_str())).collect()
}

#[test]
fn there_is_none_by_default_and_none_without_metrics() {
    assert!(monitoring(&render(&[])).is_empty());
    let message = refusal(&["--set", ON, "--set", "global.prometheus.enabled=false"]);
    assert!(message.contains("need global.prometheus.enabled"), "{message}");
}

#[test]
fn every_replica_is_scraped_and_prometheus_finds_the_objects_by_their_labels() {
    let objects = render(&["--set", ON, "--set", "global.prometheus.podMonitor.labels.release=kps"]);
    let expected = [
        ("PodMonitor", "dapr-control-plane"),
        ("PodMonitor", "dapr-sidecars"),
        ("PrometheusRule", "dapr-control-plane"),
    ];
    assert_eq!(monitoring(&objects), expected);
    let monitor = object(&objects, "PodMonitor", "dapr-control-plane");
    assert_eq!(monitor["metadata"]["labels"]["release"], "kps");
    let selected = monitor["spec"]["selector"]["matchExpressions"][0]["values"].as_array().unwrap();
    assert_eq!(selected.len(), 5);
    for workload in selected {
        let ports = container(&objects, workload.as_str().unwrap())["ports"].as_array().unwrap();
        assert!(
            ports.iter().any(|port| port["name"] == monitor["spec"]["podMetricsEndpoints"][0]["port"]),
            "{workload}"
        );
    }
}

#[test]
fn services_that_are_off_have_no_alerts() {
    let groups = |set: &str| -> Vec<Value> {
        let objects = render(&["--set", ON, "--set", set]);
        let groups = &object(&objects, "PrometheusRule", "dapr-control-plane")["spec"]["groups"];
        groups.as_array().unwrap().iter().map(|group| group["name"].clone()).collect()
    };
    let all = ["dapr-operator", "dapr-sentry", "dapr-injector", "dapr-placement", "dapr-scheduler"];
    assert_eq!(groups("global.tag=x"), all);
    assert_eq!(groups("dapr_scheduler.implementation=upstream"), all[..4]);
    assert_eq!(groups("global.prometheus.alerts.apps=true")[5..], ["dapr-apps"]);
    let off = "global.actors.enabled=false,dapr_sidecar_injector.enabled=false,global.scheduler.enabled=false";
    assert_eq!(groups(off), ["dapr-operator", "dapr-sentry"]);
}

/// Returns the rules of all alerts.
pub fn alert_rules() -> Vec<Value> {
    ["files/alerts.yaml", "files/app-alerts.yaml"].map(rules_in).concat()
}

fn rules_in(path: &str) -> Vec<Value> {
    let file = fs::read_to_string(chart_folder().join(path)).unwrap();
    let file: Value = serde_yaml::from_str(&file).unwrap();
    let groups = file["groups"].as_array().unwrap();
    groups.iter().flat_map(|group| group["rules"].as_array().unwrap().clone()).collect()
}

/// Files that name the metrics of the services.
const NAMED: [&str; 8] = [
    "crates/runtime/src/metrics.rs",
    "operator/tests/golden/metrics.txt",
    "sentry/tests/golden/metrics.txt",
    "injector/tests/golden/metrics.txt",
    "injector/tests/integration/webhook.rs",
    "placement/tests/golden/metrics.txt",
    "scheduler/tests/integration/metric_names.rs",
    "scheduler/tests/integration/process.rs",
];

/// Asserts that each query names a metric of the services, and only such ones.
pub fn assert_metrics_exist<'a>(queries: impl Iterator<Item = &'a str>) {
    let is_name = |c: char| c.is_ascii_alphanumeric() || c == '_';
    let words = |text: &str| -> BTreeSet<String> {
        let words = text.split(|c| !is_name(c)).filter(|word| word.starts_with("dapr_") || word.starts_with("etcd_"));
        words.map(|word| word.trim_end_matches("_bucket").to_owned()).collect()
    };
    let existing: BTreeSet<String> = NAMED
        .iter()
        .flat_map(|file| words(&fs::read_to_string(crate_folder().join("../..").join(file)).unwrap()))
        .collect();
    let queries: Vec<&str> = queries.collect();
    assert!(queries.len() > 10, "{queries:?}");
    for query in queries {
        let asked = words(query);
        assert!(!asked.is_empty() && asked.is_subset(&existing), "{query}");
    }
}

#[test]
fn alerts_ask_for_metrics_that_the_services_have() {
    assert_metrics_exist(rules_in("files/alerts.yaml").iter().map(|rule| rule["expr"].as_str().unwrap()));
}

#[test]
fn every_alert_links_to_its_runbook_which_has_its_severity() {
    let page = fs::read_to_string(crate_folder().join("../../docs/monitoring.md")).unwrap();
    let sections = page.split("\n### ").skip(1).map(|section| section.split_once("\n\n").unwrap());
    let documented: BTreeSet<_> = sections
        .map(|(name, text)| {
            (name, format!("docs/monitoring.md#{}", name.to_lowercase()), text.starts_with("**Critical"))
        })
        .collect();
    let rules = alert_rules();
    let existing = rules.iter().map(|rule| {
        let link = rule["annotations"]["runbook_url"].as_str().unwrap_or_default().to_owned();
        (rule["alert"].as_str().unwrap(), link, rule["labels"]["severity"] == "critical")
    });
    let existing: BTreeSet<_> = existing.collect();
    let different: Vec<_> = documented.symmetric_difference(&existing).collect();
    assert!(different.is_empty(), "{different:#?}");
}

#[test]
fn links_to_runbooks_begin_with_their_base() {
    for (base, expected) in
        [("", ""), ("https://git.example/dapr", "https://git.example/dapr/"), ("http://a/", "http://a/")]
    {
        let objects = render(&["--set", ON, "--set", &format!("global.prometheus.alerts.runbookBaseUrl={base}")]);
        let groups = object(&objects, "PrometheusRule", "dapr-control-plane")["spec"]["groups"].as_array().unwrap();
        for rule in groups.iter().flat_map(|group| group["rules"].as_array().unwrap()) {
            let link = rule["annotations"]["runbook_url"].as_str().unwrap();
            assert!(link.starts_with(&format!("{expected}docs/monitoring.md#")), "{link}");
        }
    }
    let message = refusal(&["--set", "global.prometheus.alerts.runbookBaseUrl=git.example"]);
    assert!(message.contains("runbookBaseUrl"), "{message}");
}
