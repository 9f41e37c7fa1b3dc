//! By default an actor has one owner also when a node fails: the lease is on, placement has three replicas, and the
//! operator may evict pods.

use serde_json::json;

use crate::cluster::Cluster;
use crate::notes::notes_on;
use crate::render::{Copy, Objects, arguments, container, object, refusal, render, render_chart, reusing};

const PLACEMENT: &str = "dapr-placement-server";

/// The flags about the lease that a workload gets as variables.
fn lease_flags(objects: &Objects, workload: &str) -> Vec<String> {
    let variables = container(objects, workload)["env"].as_array().unwrap().iter().filter_map(|variable| {
        let (_service, flag) = variable["name"].as_str()?.strip_prefix("DAPRCP_")?.split_once('_')?;
        Some(format!("--{}={}", flag.to_lowercase().replace('_', "-"), variable["value"].as_str()?))
    });
    variables.filter(|flag| flag.contains("-lease")).collect()
}

/// The number of replicas of placement, and whether they have claims and a log on disk.
fn placement(objects: &Objects) -> (u64, bool, bool) {
    let spec = &object(objects, "StatefulSet", PLACEMENT)["spec"];
    let has_log = arguments(container(objects, PLACEMENT)).iter().any(|flag| flag.starts_with("--raft-logstore-path"));
    (spec["replicas"].as_u64().unwrap(), spec["volumeClaimTemplates"].is_array(), has_log)
}

fn running(replicas: u64) -> Cluster {
    let metadata = json!({ "name": PLACEMENT, "namespace": "dapr-system" });
    let spec = json!({ "replicas": replicas, "template": { "metadata": {}, "spec": { "containers": [{}] } } });
    Cluster::with([&json!({ "apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": metadata, "spec": spec })])
}

#[test]
fn the_lease_is_on_wherever_actors_are_placed_and_one_value_limits_it() {
    let reused = reusing(include_str!("golden/former-values.yaml"));
    for objects in [render(&[]), render_chart(&reused.folder(), &[]), render(&["--set=global.actors.lease=null"])] {
        assert_eq!(lease_flags(&objects, PLACEMENT), ["--actor-lease=true", "--max-lease-duration=30s"]);
        assert_eq!(lease_flags(&objects, "dapr-sidecar-injector"), ["--max-lease-duration=30s"]);
    }
    let objects = render(&["--set=global.scheduler.placement.enabled=true,global.actors.maxLeaseDuration=2m"]);
    let flags = ["--placement-actor-lease=true", "--placement-max-lease-duration=2m"];
    assert_eq!(lease_flags(&objects, "dapr-scheduler-server"), flags);
    assert_eq!(lease_flags(&objects, "dapr-sidecar-injector"), ["--max-lease-duration=2m"]);
    let objects = render(&["--set=global.actors.lease=false"]);
    assert_eq!(lease_flags(&objects, PLACEMENT)[0], "--actor-lease=false");
    assert_eq!(lease_flags(&objects, "dapr-sidecar-injector"), ["--max-lease-duration=0s"]);
}

#[test]
fn a_new_placement_has_three_replicas_and_claims_only_with_ha() {
    let objects = render(&[]);
    assert_eq!(placement(&objects), (3, false, false));
    object(&objects, "PodDisruptionBudget", "dapr-placement-server-disruption-budget");
    for set in ["global.ha.enabled=true", "dapr_placement.ha=true", "dapr_placement.replicas=3"] {
        assert_eq!(placement(&render(&["--set", set])), (3, true, true), "{set}");
    }
    assert_eq!(placement(&render(&["--set=dapr_placement.replicas=1"])), (1, false, false));
}

#[test]
fn an_upgrade_keeps_the_replicas_that_run_and_says_how_to_get_three() {
    let (single, advice) = (running(1), "--set dapr_placement.replicas=3");
    for (cluster, set, replicas, is_advised) in [
        (&single, "global.logAsJson=true", 1, true),
        (&single, "dapr_placement.replicas=1", 1, false),
        (&single, "dapr_placement.replicas=3", 3, false),
        (&single, "global.ha.enabled=true", 3, false),
        (&running(3), "global.logAsJson=true", 3, false),
        (&running(0), "global.logAsJson=true", 3, false),
    ] {
        let flags = ["--is-upgrade", "--set", set];
        assert_eq!(placement(&cluster.render(&flags)), (replicas, false, false), "{set}");
        let notes = notes_on("2027-01-01", &Copy::of_the_chart(), &[&cluster.flags()[..], &flags].concat());
        assert_eq!(notes.contains(advice), is_advised, "{set}: {notes}");
    }
}

#[test]
fn the_operator_may_evict_pods_if_there_are_actors() {
    let may_evict = |set| {
        object(&render(&["--set", set]), "ClusterRole", "dapr-operator-admin").to_string().contains("pods/eviction")
    };
    assert_eq!(["global.actors.enabled=true", "global.actors.enabled=false"].map(may_evict), [true, false]);
}

#[test]
fn a_lease_below_30_seconds_is_refused_with_what_is_allowed() {
    for found in ["29s", "0m", "junk"] {
        let error = refusal(&[&format!("--set=global.actors.maxLeaseDuration={found}")]);
        assert!(error.contains(&format!("is \"{found}\"; allowed is a duration from 30s on")), "{error}");
    }
    for allowed in ["10800s", "1h", "1m30s"] {
        let objects = render(&[&format!("--set=global.actors.maxLeaseDuration={allowed}")]);
        assert_eq!(lease_flags(&objects, PLACEMENT)[1], format!("--max-lease-duration={allowed}"));
    }
}
