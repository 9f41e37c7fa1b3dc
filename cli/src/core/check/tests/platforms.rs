//! Tests of the rows about rendered manifests, generated disruption budgets and the chart's warnings.
//! `e2e/tests/installation/compat_gitops.rs` tests them with the real chart.

use super::*;

pub(super) fn workload(role: Role, argument: &str) -> Value {
    let (name, metadata) = (role.workload(), json!({"name": role.workload(), "namespace": "dapr-system"}));
    let labels = json!({"app": name, "dapr.io/implementation": "rust"});
    let pod = json!({"metadata": {"labels": labels}, "spec": {"containers": [{"name": name, "args": [argument]}]}});
    json!({"kind": "Deployment", "metadata": metadata, "spec": {"replicas": 1, "template": pod}})
}

fn object(kind: &str, name: &str, (key, value): (&str, Value)) -> Value {
    json!({"kind": kind, "metadata": {"name": name}, key: value})
}

#[test]
fn each_change_of_what_running_sidecars_rely_on_is_named() {
    let mut facts = healthy();
    let flags = ["--enable-mtls", "--sentry-address", "dapr-sentry.dapr-system.svc.cluster.local:443"];
    let mut daprd = sample::pod_with("cart-0", "1.18.11", &flags).container.unwrap();
    (daprd.trust_domain, daprd.anchors) = (Some("cluster.local".into()), facts.anchors.clone().unwrap());
    app(&mut facts).container = Some(daprd);
    let slice = json!({"metadata": {"labels": {"kubernetes.io/service-name": "dapr-sentry"}}});
    facts.endpoint_slices = Ok(vec![typed(&slice)]);
    each(&mut facts, Role::Scheduler, |replica| replica.pod.is_ours = false);

    let sentry = workload(Role::Sentry, "--trust-domain=cluster.local");
    let service = |port: u16| object("Service", "dapr-sentry", ("spec", json!({"ports": [{"port": port}]})));
    let mtls = |is_on: bool| object("Configuration", "daprsystem", ("spec", json!({"mtls": {"enabled": is_on}})));
    let mut moved = sentry.clone();
    moved["metadata"]["namespace"] = "default".into();
    let other_ca = object("ConfigMap", "dapr-trust-bundle", ("data", json!({"ca.crt": root(300)})));
    let mut claiming = workload(Role::Placement, "");
    claiming["spec"]["volumeClaimTemplates"] = json!([{"spec": {"resources": {"requests": {"storage": "1Gi"}}}}]);
    for (changed, expected) in [
        (mtls(true), None),
        (claiming, Some("manifests-volumes: Failed: from none to 1Gi")),
        (workload(Role::Operator, "--watch-namespace=dapr-system,shop"), None),
        (moved, Some("manifests-namespace: Failed: namespace default")),
        (workload(Role::Sentry, "--trust-domain=a.b"), Some("manifests-trust-domain: Failed: cluster.local to a.b")),
        (mtls(false), Some("manifests-mtls: Failed: off, so 1 pod (shop/cart-0)")),
        (other_ca, Some("manifests-ca: Failed: another CA")),
        (service(80), Some("manifests-services: Warning: dapr-sentry:443")),
        (workload(Role::Operator, "--watch-namespace=dapr-system"), Some("manifests-namespaces: Failed: shop/cart-0")),
        (workload(Role::Scheduler, ""), Some("manifests-jobs: Failed: 3 schedulers are replaced by 1")),
    ] {
        let manifests = Manifests::new(vec![json!({"items": [sentry, service(443)]}), Value::Null, changed]).unwrap();
        assert_rows(&Report::default().with_changes(Some(&manifests), &facts), expected.as_slice());
    }
}

#[test]
fn manifests_that_cannot_be_judged_are_refused() {
    let mut odd = workload(Role::Sentry, "");
    odd["spec"]["template"]["spec"]["containers"][0]["ports"] = json!([{"containerPort": "50001"}]);
    for (document, part) in [(odd, "\"50001\""), (json!({"global": {}}), "not values"), (Value::Null, "is empty")] {
        assert!(Manifests::new(vec![document]).unwrap_err().contains(part), "{part}");
    }
}

#[test]
fn a_hook_that_hangs_and_the_warnings_in_manifests_are_notes() {
    let job = |name, status| typed(&object("Job", name, ("status", status)));
    let hooks = vec![job("done", json!({"completionTime": "2026-01-01T00:00:00Z"})), job("prepare", json!({}))];
    let facts = Facts { hooks, ..healthy() };
    let warnings = object("ConfigMap", WARNINGS, ("data", json!({"warnings": "> Warning: a.b"})));
    let manifests = Manifests::new(vec![workload(Role::Sentry, ""), warnings]).unwrap();
    let rows = Report::health(&facts).with_changes(Some(&manifests), &facts).checks;
    let said =
        ["upgrade-job", "manifests-warning-1"].map(|id| &rows.iter().find(|row| row.id == id).unwrap().verdict.message);
    assert_eq!(said, ["note: the hook prepare has not finished", "note: a.b"]);
}

#[test]
fn overlapping_budgets_and_the_warnings_of_the_chart_are_notes() {
    let budget = |name, selector| typed(&object("PodDisruptionBudget", name, ("spec", json!({"selector": selector}))));
    let mut facts = healthy();
    each(&mut facts, Role::Sentry, |replica| _ = replica.pod.labels.insert("app".into(), "dapr-sentry".into()));
    facts.budgets =
        vec![budget("dapr-sentry-budget", json!({"matchLabels": {"app": "dapr-sentry"}})), budget("none", Value::Null)];
    let before = Report::health(&facts).checks;
    facts.budgets.push(budget("generated", json!({})));
    facts.chart_warnings = "> Warning: unknown:\n    a.b\n\n> Warning: two\n> lines.".into();
    let report = Report::health(&facts);
    let new: Vec<_> = report.checks.iter().filter(|row| !before.contains(row)).map(|row| &row.verdict).collect();
    let overlap = "note: no drain can evict sentry, because these budgets overlap: generated, dapr-sentry-budget";
    assert_eq!(
        new.iter().map(|it| &it.message).collect::<Vec<_>>(),
        ["note: unknown: a.b", "note: two lines.", overlap]
    );
    assert_link_exists(new[2].link.unwrap());
    assert!(report.passes_strictly() && report.checks.len() == before.len() + 3);
}

#[test]
fn a_sidecar_that_expects_another_trust_domain_or_namespace_fails_the_check() {
    let status = |trust_domain: &str, namespace: &str| {
        let mut facts = healthy();
        let sentry = facts.services.as_mut().unwrap().iter_mut().find(|it| it.role == Role::Sentry).unwrap();
        sentry.replicas[0].pod = sample::pod_with("sentry-0", "1.19.3", &["--trust-domain", "new"]);
        let daprd = facts.pods.as_mut().unwrap()[0].container.as_mut().unwrap();
        (daprd.trust_domain, daprd.control_plane_namespace) = (Some(trust_domain.into()), Some(namespace.into()));
        Report::health(&facts).checks.iter().find(|row| row.id == "sidecar-identity").unwrap().verdict.status
    };
    assert_eq!(
        [status("new", "shop"), status("old", "shop"), status("new", "other")],
        [Status::Ok, Status::Failed, Status::Failed]
    );
}
