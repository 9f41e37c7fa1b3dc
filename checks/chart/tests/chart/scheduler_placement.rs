//! `global.scheduler.placement.enabled`. The case `scheduler-placement.yaml` compares it with upstream's chart.

use serde_json::json;

use crate::render::{Objects, arguments, container, object, refusal, render, template_of};

pub const ON: &str = "global.scheduler.placement.enabled=true";
const SCHEDULER: &str = "dapr-scheduler-server";

fn flags(objects: &Objects) -> Vec<String> {
    arguments(container(objects, SCHEDULER)).into_iter().filter(|flag| flag.starts_with("--placement")).collect()
}

fn of_placement(objects: &Objects) -> Vec<String> {
    let keys = objects.keys().filter(|(_, _, name)| name.contains("placement"));
    keys.map(|(kind, _, name)| format!("{kind}/{name}")).collect()
}

#[test]
fn the_scheduler_takes_the_port_and_the_services_of_placement() {
    let objects = render(&["--set", ON, "--set", "global.ha.enabled=true,global.networkPolicy.enabled=true"]);
    let leader = "--placement-leader-address=dapr-placement-server-api.dapr-system.svc.cluster.local:50006";
    assert_eq!(flags(&objects), ["--placement-enabled=true", "--placement-port=50005", leader]);
    let ports = container(&objects, SCHEDULER)["ports"].as_array().unwrap();
    assert!(ports.contains(&json!({ "name": "placement", "containerPort": 50005 })), "{ports:?}");
    assert_eq!(of_placement(&objects), ["Service/dapr-placement-server", "Service/dapr-placement-server-api"]);
    let api = json!({ "name": "api", "port": 50005, "targetPort": 50005, "appProtocol": "tls" });
    let both = json!([api, { "name": "scheduler", "port": 50006, "appProtocol": "tls" }]);
    for (name, ports) in [("dapr-placement-server", json!([api])), ("dapr-placement-server-api", both)] {
        let spec = &object(&objects, "Service", name)["spec"];
        assert_eq!((&spec["ports"], &spec["publishNotReadyAddresses"]), (&ports, &json!(null)));
        let selects = |pods: &Objects| {
            let labels = &template_of(pods, SCHEDULER)["metadata"]["labels"];
            spec["selector"].as_object().unwrap().iter().all(|(key, value)| labels[key] == *value)
        };
        assert!(selects(&objects), "{spec}");
        assert!(!selects(&render(&[])), "{spec} selects a scheduler that lacks the port");
    }
    let open = &object(&objects, "NetworkPolicy", SCHEDULER)["spec"]["ingress"][0];
    assert_eq!(*open, json!({ "ports": [{ "protocol": "TCP", "port": 50006 }, { "protocol": "TCP", "port": 50005 }] }));
}

#[test]
fn upstreams_scheduler_gets_only_its_own_flag_and_no_service_of_placement() {
    let objects = render(&["--set", ON, "--set", "dapr_scheduler.etcdEmbed=false"]);
    assert_eq!(flags(&objects), ["--placement-enabled=true"]);
    assert_eq!(of_placement(&objects), [""; 0]);
}

#[test]
fn without_the_value_no_flag_is_passed() {
    for objects in [render(&[]), render(&["--set", "global.scheduler.placement=null"])] {
        assert_eq!(flags(&objects), [""; 0]);
        object(&objects, "StatefulSet", "dapr-placement-server");
    }
}

#[test]
fn values_that_contradict_it_are_refused() {
    for (set, named) in [
        ("global.scheduler.enabled=false", "placement.enabled requires global.scheduler.enabled"),
        ("global.actors.enabled=false", "placement.enabled requires global.actors.enabled"),
        ("global.actors.serviceName=other", "placement.enabled requires global.actors.serviceName=placement"),
        ("dapr_scheduler.image.name=mirror.example/scheduler@sha256:00", "set dapr_scheduler.implementation"),
    ] {
        let message = refusal(&["--set", ON, "--set", set]);
        assert!(message.contains(named), "{set}: {message}");
    }
}
