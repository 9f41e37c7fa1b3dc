//! The row about an upgrade that has ended between its hooks.

use k8s_openapi::api::discovery::v1::EndpointSlice;

use super::*;

const STABLE: &str = "dapr-placement-server-api";

fn slice(name: &str, service: &str, endpoints: &Value) -> EndpointSlice {
    let metadata = json!({"name": name, "labels": {"kubernetes.io/service-name": service}});
    typed(&json!({"metadata": metadata, "addressType": "IPv4", "endpoints": endpoints}))
}

#[test]
fn what_the_second_hook_would_undo_is_a_warning() {
    let held = |facts: &mut Facts| of(facts, Role::Scheduler).is_held = true;
    assert_named(held, &["unfinished-upgrade: Warning: does not update the pods of dapr-scheduler-server"]);
    let left = slice("dapr-placement-server-upgrade", "dapr-placement-server", &json!([{"addresses": ["10.96.0.9"]}]));
    assert_named(|facts| facts.endpoint_slices = Ok(vec![left]), &["unfinished-upgrade: Warning: is diverted"]);
    assert_named(|facts| facts.endpoint_slices = Err(Unseen::Forbidden("list".into())), &[]);
}

#[test]
fn a_service_of_placement_without_pods_fails_only_if_actors_are_placed() {
    let (empty, starting) = (slice("a", STABLE, &Value::Null), json!([{"addresses": ["10.244.1.7"]}]));
    let mut facts = Facts { endpoint_slices: Ok(vec![empty.clone(), slice("b", STABLE, &starting)]), ..healthy() };
    assert_rows(&Report::health(&facts), &[]);
    facts.endpoint_slices = Ok(vec![empty, slice("b", "dapr-api", &starting)]);
    let failed = ["unfinished-upgrade: Failed: new sidecars cannot reach placement"];
    assert_rows(&Report::health(&facts), &failed);

    // Helm keeps this Service when actors are turned off.
    let placement = of(&mut facts, Role::Placement);
    (placement.wanted, placement.replicas) = (None, Vec::new());
    assert_rows(&Report::health(&facts), &[]);
    let places = sample::pod_with("scheduler", "1.18.3", &["--placement-enabled=true"]);
    each(&mut facts, Role::Scheduler, |replica| replica.pod = places.clone());
    assert_rows(&Report::health(&facts), &failed);
}
