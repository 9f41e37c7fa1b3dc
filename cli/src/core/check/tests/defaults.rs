//! The rows about setups that rely on something which the chart does not provide by default, and about leftovers.

use super::platforms::workload;
use super::*;

fn prerequisites(setup: Setup) -> Prerequisites {
    let (nodes, storage_classes) = (Ok(Vec::new()), Ok(Vec::new()));
    Prerequisites { denied: Ok(Vec::new()), nodes, storage_classes, setup: Ok(setup) }
}

/// The report of `check --pre`, without the rows about nodes and storage.
fn readiness(facts: &Facts, prerequisites: &Prerequisites) -> Report {
    let mut report = Report::readiness(facts, prerequisites);
    report.checks.retain(|row| !["nodes", "storage"].contains(&row.id.as_str()));
    report
}

#[test]
fn a_role_for_secrets_is_named_only_beside_the_ca() {
    assert_named(|f| f.secret_readers = Ok(vec!["shop".into()]), &[]);
    let beside = |f: &mut Facts| {
        f.secret_readers = Ok(vec!["dapr-system".into()]);
        app(f).namespace = "dapr-system".into();
    };
    assert_named(beside, &["secret-reader: Warning: 1 pod (dapr-system/cart-0)"]);
}

#[test]
fn manifests_fail_if_they_would_prune_the_role_for_secrets_of_apps() {
    let binding = json!({"kind": "RoleBinding", "metadata": {"name": SECRET_READER, "namespace": "shop"}});
    for (installed, rendered, expected) in [
        ("shop", Value::Null, Some("manifests-secret-reader: Failed: 1 pod (shop/cart-0)")),
        ("shop", binding.clone(), None),
        ("default", binding, Some("manifests-secret-reader: Failed: no pod with a sidecar")),
        ("dapr-system", Value::Null, None),
    ] {
        let facts = Facts { secret_readers: Ok(vec![installed.into()]), ..healthy() };
        let manifests = Manifests::new(vec![workload(Role::Sentry, ""), rendered]).unwrap();
        assert_rows(&Report::default().with_changes(Some(&manifests), &facts), expected.as_slice());
    }
}

#[test]
fn autoscalers_are_named_unless_the_backlog_is_opened() {
    let autoscaler = |url: &str| {
        let triggers = json!([{"type": "cron"}, {"metadata": {"url": url}}]);
        backlog_user(&json!({"metadata": {"namespace": "shop", "name": "cart"}, "spec": {"triggers": triggers}}))
    };
    assert_eq!(autoscaler("http://tickets/backlog?team=a"), None);
    let user = autoscaler("http://dapr-scheduler-server-a.dapr-system:9090/backlog?namespace=shop&app=cart").unwrap();
    for (flag, expected) in [
        ("--serve-backlog=true", None),
        ("--serve-backlog=false", Some("backlog: Warning: shop/cart")),
        ("--workers=1", Some("backlog: Warning: shop/cart")),
    ] {
        let fault = |f: &mut Facts| {
            f.backlog_users = Ok(vec![user.clone()]);
            let container = sample::pod_with("a", "1.18.3", &[flag]).container.unwrap();
            of(f, Role::Scheduler).replicas[0].pod.container = Some(container);
        };
        assert_named(fault, expected.as_slice());
    }
}

#[test]
fn what_cannot_be_read_is_said_only_before_an_upgrade() {
    let forbidden = || Err(Unseen::Forbidden("list them".into()));
    let facts = Facts { secret_readers: forbidden(), backlog_users: forbidden(), ..healthy() };
    assert_rows(&Report::health(&facts), &[]);
    let unknown = ["secret-reader: Unknown: may not", "backlog: Unknown: may not"];
    assert_rows(&readiness(&facts, &prerequisites(Setup::default())), &unknown);
}

#[test]
fn pods_that_would_lose_default_variables_are_named() {
    let pod = |name: &str, namespace: &str, owner: &str, variable: &str| {
        let owners = json!([{"apiVersion": "apps/v1", "kind": owner, "controller": true}]);
        let sidecar = json!({"name": "daprd", "env": [{"name": variable}]});
        let metadata = json!({"name": name, "namespace": namespace, "ownerReferences": owners});
        json!({"metadata": metadata, "spec": {"containers": [sidecar]}})
    };
    let defaults = json!({"name": "DAPRCP_INJECTOR_ANNOTATION_DEFAULTS", "value": r#"{"dapr.io/env": "ZONE=a"}"#});
    let mut own = pod("own", "shop", "TaskRun", "TOKEN");
    own["metadata"]["annotations"] = json!({"dapr.io/env": "TOKEN=b"});
    let pods = json!([
        {"spec": {"containers": [{"name": "dapr-sidecar-injector", "env": [defaults]}]}},
        own,
        pod("verified", "shop", "ReplicaSet", "TOKEN"),
        pod("without", "shop", "TaskRun", "OTHER"),
        pod("task", "shop", "TaskRun", "TOKEN"),
        pod("task", "bank", "TaskRun", "ZONE"),
    ]);
    let namespaces = json!([{"metadata": {"name": "shop", "annotations": {"dapr.io/env": "TOKEN=a,B=c"}}}]);
    let setup = Setup { pods: typed(&pods), namespaces: typed(&namespaces), ..Setup::default() };
    let expected = "default-variables: Warning: 2 pods (shop/task, bank/task)";
    assert_rows(&readiness(&healthy(), &prerequisites(setup)), &[expected]);
}

#[test]
fn an_installer_without_the_right_for_the_guard_is_told_the_value() {
    let denied = Ok(vec!["validatingadmissionpolicies"]);
    let report = readiness(&healthy(), &Prerequisites { denied, ..prerequisites(Setup::default()) });
    assert_rows(&report, &["rights: Warning: the admission policy needs"]);
}

#[test]
fn a_ca_that_was_left_is_named_with_the_command_of_the_manual() {
    let mut facts = Facts { injector_webhook: Err(Unseen::Absent), ..healthy() };
    facts.services.as_mut().unwrap().iter_mut().for_each(|service| service.wanted = None);
    let verdict = certificates::leftovers(&facts).unwrap();
    let fix = verdict.fix.unwrap();
    let command = &fix[fix.find("kubectl").unwrap()..];
    assert!(verdict.is_note && include_str!("../../../../../docs/install.md").contains(command), "{command}");
    facts.issuer_chain = Ok(certificates(-3));
    assert_rows(&readiness(&facts, &prerequisites(Setup::default())), &["leftovers: Failed: expired 3d ago"]);
    facts.issuer_chain = Err(Unseen::Absent);
    assert_eq!(certificates::leftovers(&facts), None);
}
