//! The rows about the lease and stranded sidecars.

use super::platforms::workload;
use super::*;
use crate::core::sample::pod_with;

fn message_of(facts: &Facts, id: &str) -> Option<String> {
    Report::health(facts).checks.into_iter().find(|row| row.id == id).map(|row| row.verdict.message)
}

#[test]
fn stranded_sidecars_are_named_if_the_operator_looks_for_them() {
    let (mut facts, declared) = (healthy(), "# TYPE dapr_operator_stranded_sidecars gauge\n");
    assert_eq!(message_of(&facts, "sidecars-stranded"), None);
    reports(&mut facts, Role::Operator, declared);
    assert_eq!(message_of(&facts, "sidecars-stranded").unwrap(), "no sidecar is known to have lost placement");
    let series = "dapr_operator_stranded_sidecars{namespace=\"shop\",pod=\"cart-0\"} 1\n";
    of(&mut facts, Role::Operator).replicas[1].metrics = Ok(Metrics(format!("{declared}{series}")));
    assert_rows(&Report::health(&facts), &["sidecars-stranded: Warning: in 1 pod (shop/cart-0)"]);
}

fn with_placement(flags: &[&str]) -> Facts {
    let mut facts = Facts { pods: Ok(Vec::new()), ..healthy() };
    each(&mut facts, Role::Placement, |replica| replica.pod = pod_with("p", "1.19.3", flags));
    facts
}

fn status_of(facts: &Facts, id: &str) -> Option<Status> {
    Report::health(facts).checks.into_iter().find(|row| row.id == id).map(|row| row.verdict.status)
}

#[test]
fn a_lease_that_is_turned_off_or_has_a_single_replica_is_a_warning() {
    for (flags, replicas, status, words) in [
        (&["--actor-lease=true"][..], 3, Status::Ok, "on"),
        (&["--actor-lease=true"], 1, Status::Warning, "on, so all actors stop while the node of the only replica"),
        (&["--actor-lease=false"], 3, Status::Warning, "off, so actors can run on two hosts"),
        (&[], 1, Status::Ok, "off; note: an upgrade turns it on by default; note: if that keeps one replica, all"),
    ] {
        let mut facts = with_placement(flags);
        of(&mut facts, Role::Placement).wanted = Some(replicas);
        let message = message_of(&facts, "actor-lease").unwrap();
        assert!(message.starts_with(words), "{message}");
        assert_eq!(status_of(&facts, "actor-lease"), Some(status), "{message}");
    }
}

#[test]
fn the_pods_that_the_lease_does_not_protect_are_named() {
    let timer = "--actors-disseminate-timeout";
    let pods = vec![
        pod_with("good", "1.18.5", &[timer, "30s"]),
        pod_with("old", "1.17.5", &[]),
        pod_with("candidate", "1.18.0-rc.1", &[]),
        pod_with("hanging", "1.18.4", &[]),
        pod_with("hasty", "1.19.2", &[timer, "3s"]),
        pod_with("patient", "1.19.2", &[timer, "1m"]),
    ];
    let facts = |flags| Facts { pods: Ok(pods.clone()), ..with_placement(flags) };
    let expected = [
        "on",
        "daprd is too old for the lease in 1 pod (shop/old)",
        "the lease is not tested with the version of daprd in 1 pod (shop/candidate)",
        "daprd before 1.18.5 hangs at the end of its lease, until it is evicted, in 1 pod (shop/hanging)",
        "dapr.io/actors-disseminate-timeout is below 10s in 1 pod (shop/hasty)",
    ];
    assert_eq!(message_of(&facts(&["--actor-lease"]), "actor-lease").unwrap(), expected.join("; note: "));
    let named = "dapr.io/actors-disseminate-timeout is above 30s in 1 pod (shop/patient)";
    assert_eq!(message_of(&facts(&[]), "lease-duration").unwrap(), named, "an upgrade turns the lease on");
    for flags in [&["--max-lease-duration=60s"], &["--actor-lease=false"]] {
        assert_eq!(message_of(&facts(flags), "lease-duration"), None);
    }
}

#[test]
fn a_replica_is_named_while_one_of_its_sidecars_runs_with_a_withdrawn_lease() {
    let (mut facts, gauge) =
        (Facts { pods: Ok(Vec::new()), ..healthy() }, "dapr_placement_sidecars_with_withdrawn_lease");
    each(&mut facts, Role::Placement, |replica| replica.pod = pod_with("other", "1.19.0", &["--actor-lease"]));
    reports(&mut facts, Role::Placement, &format!("{gauge} 0\ndapr_placement_withdrawn_leases_total 4"));
    assert_eq!(message_of(&facts, "actor-lease").unwrap(), "on");
    let replica = &mut of(&mut facts, Role::Placement).replicas[1];
    (replica.pod.name, replica.metrics) = ("placement-1".into(), Ok(Metrics(format!("{gauge} 2"))));
    let message = message_of(&facts, "actor-lease").unwrap();
    assert!(message.contains("run without a lease") && message.contains("the log of placement-1, and"), "{message}");
}

#[test]
fn a_node_with_most_replicas_is_named() {
    let shared = "on; note: all actors stop while a is down, which has 2 of 3 replicas";
    for (nodes, expected) in [(["a", "b", "c"], "on"), (["a", "b", "a"], shared)] {
        let mut facts = with_placement(&["--actor-lease"]);
        for (replica, node) in of(&mut facts, Role::Placement).replicas.iter_mut().zip(nodes) {
            replica.pod.node = Some(node.into());
        }
        assert_eq!(message_of(&facts, "actor-lease").unwrap(), expected);
    }
}

#[test]
fn before_a_sync_the_limit_in_the_manifests_counts() {
    let patient = pod_with("patient", "1.19.2", &["--actors-disseminate-timeout", "1m"]);
    let facts = Facts { pods: Ok(vec![patient]), ..with_placement(&[]) };
    for (limit, warnings) in [("45s", 1), ("1m", 0), ("0s", 0)] {
        let injector = workload(Role::Injector, &format!("--max-lease-duration={limit}"));
        let manifests = Manifests::new(vec![workload(Role::Sentry, ""), injector]).unwrap();
        let rows = Report::health(&facts).with_changes(Some(&manifests), &facts).checks;
        assert_eq!(rows.iter().filter(|row| row.id == "lease-duration").count(), warnings, "{limit}");
    }
}
