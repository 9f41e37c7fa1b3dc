//! The rows about the lease and stranded sidecars.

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

#[test]
fn the_lease_is_recommended_for_three_replicas_and_its_exceptions_are_named() {
    let mut facts = healthy();
    assert!(message_of(&facts, "actor-lease").unwrap().starts_with("off; note: global.actors.lease=true"));
    of(&mut facts, Role::Placement).wanted = Some(1);
    assert_eq!(message_of(&facts, "actor-lease").unwrap(), "off");
    each(&mut facts, Role::Placement, |replica| replica.pod = pod_with("p", "1.19.0", &["--actor-lease"]));
    let timer = "--actors-disseminate-timeout";
    facts.pods = Ok(vec![
        pod_with("good", "1.18.3", &[timer, "10s"]),
        pod_with("old", "1.17.5", &[]),
        pod_with("candidate", "1.18.0-rc.1", &[]),
        pod_with("patient", "1.19.2", &[timer, "1m"]),
    ]);
    let expected = [
        "on",
        "with a single replica, all actors stop if it stalls for 30 s",
        "daprd is too old for the lease in 1 pod (shop/old)",
        "the lease is not tested with the version of daprd in 1 pod (shop/candidate)",
        "dapr.io/actors-disseminate-timeout is not between 10s and 30s in 1 pod (shop/patient)",
    ];
    assert_eq!(message_of(&facts, "actor-lease").unwrap(), expected.join("; note: "));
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
