//! The defaults leak nothing and let no pod start without its sidecar, also with the values of the last release.

use programs::upstream::V1_19;
use serde_json::{Value, json};

use crate::cluster::Cluster;
use crate::notes::notes_on;
use crate::render::{Copy, Objects, arguments, chart_folder, container, object, pod, render, render_chart, reusing};
use crate::upstream_chart::defaults_of;

const FORMER: &str = include_str!("golden/former-values.yaml");
const ASKED: &str = "--set=dapr_rbac.secretReader.enabled=true";

/// The namespaces in which the ServiceAccount `default` may read Secrets.
fn readers(objects: &Objects) -> Vec<&str> {
    let of = |kind: &str, name: &str| -> Vec<_> {
        objects.keys().filter(|key| key.0 == kind && key.2 == name).map(|key| key.1.as_str()).collect()
    };
    assert_eq!(of("Role", "secret-reader"), of("RoleBinding", "dapr-secret-reader"));
    of("Role", "secret-reader")
}

fn binding_of(release: &str) -> Cluster {
    let annotations = json!({ "meta.helm.sh/release-name": release });
    let metadata = json!({ "name": "dapr-secret-reader", "namespace": "default", "annotations": annotations });
    Cluster::with([
        &json!({ "apiVersion": "rbac.authorization.k8s.io/v1", "kind": "RoleBinding", "metadata": metadata }),
    ])
}

/// What the guard demands of a pod that lacks its sidecar. `None` if there is no guard.
fn guard(objects: &Objects) -> Option<&Value> {
    let (_, policy) = objects.iter().find(|(key, _)| key.0 == "ValidatingAdmissionPolicy")?;
    Some(&policy["spec"]["validations"][0]["expression"])
}

fn serves_backlog(objects: &Objects) -> bool {
    arguments(container(objects, "dapr-scheduler-server")).contains(&"--serve-backlog=true".into())
}

#[test]
fn a_new_installation_has_the_role_for_secrets_only_if_asked() {
    assert!(readers(&render(&[])).is_empty());
    assert_eq!(readers(&render(&[ASKED])), ["default"]);
    assert_eq!(readers(&render(&["--set=dapr_rbac.secretReader.namespace=shop"])), ["shop"]);
}

#[test]
fn an_upgrade_keeps_the_role_for_secrets_of_its_own_release() {
    let installed = binding_of("dapr");
    assert_eq!(readers(&installed.render(&["--is-upgrade"])), ["default"]);
    for off in ["dapr_rbac.secretReader.enabled=false", "dapr_rbac.secretReader.enabled=null", "global.hardened=true"] {
        assert!(readers(&installed.render(&["--is-upgrade", "--set", off])).is_empty(), "{off}");
    }
    assert!(readers(&binding_of("other").render(&["--is-upgrade"])).is_empty());
    assert!(readers(&Cluster::with([]).render(&["--is-upgrade"])).is_empty());
}

#[test]
fn the_namespace_with_the_authority_never_has_the_role_for_secrets() {
    let (installed, in_default) = (binding_of("dapr"), "--namespace=default");
    let upgrade = [&installed.flags()[..], &["--is-upgrade", in_default]].concat();
    for (chart, flags) in [
        (Copy::of_the_chart(), &[ASKED, in_default][..]),
        (Copy::of_the_chart(), &[ASKED, "--set=dapr_rbac.secretReader.namespace="]),
        (Copy::of_the_chart(), &["--set=dapr_rbac.secretReader.namespace=dapr-system"]),
        (Copy::of_the_chart(), &upgrade),
        (Copy::of_the_chart(), &[&upgrade[..], &[ASKED]].concat()),
        (reusing(FORMER), &upgrade),
    ] {
        assert!(readers(&render_chart(&chart.folder(), flags)).is_empty(), "{flags:?}");
        let notes = notes_on("2027-01-01", &chart, flags);
        assert!(notes.contains("gets no Role secret-reader"), "{flags:?}: {notes}");
        assert_eq!(notes.contains("Replace the root"), flags.contains(&"--is-upgrade"), "{flags:?}: {notes}");
    }
}

#[test]
fn the_guard_is_on_wherever_it_can_tell_that_the_injector_was_away() {
    let (default, upstreams) = (render(&[]), "dapr_sidecar_injector.injectorImage.name=ghcr.io/dapr/injector:1.19.0");
    assert!(guard(&default).unwrap().as_str().unwrap().contains("sidecar-injector.dapr.io/skipped"));
    let strict = render(&["--set", upstreams, "--set=dapr_sidecar_injector.guard=deny"]);
    assert_eq!(guard(&strict), Some(&json!("false")));
    for flag in ["--set=dapr_sidecar_injector.guard=none", &format!("--set={upstreams}"), "--kube-version=1.29.0"] {
        let objects = render(&[flag]);
        let is_warned = objects.values().any(|it| it["data"]["warnings"].to_string().contains("the default guard"));
        assert_eq!((guard(&objects), is_warned), (None, !flag.contains("guard=none")), "{flag}");
    }
}

#[test]
fn reused_values_of_the_last_release_get_the_new_defaults() {
    let (default, reused) = (render(&[]), reusing(FORMER));
    let objects = render_chart(&reused.folder(), &[]);
    assert_eq!(guard(&objects), guard(&default));
    assert!(!serves_backlog(&objects) && !serves_backlog(&default));
    let strict = render_chart(&reused.folder(), &["--set=dapr.dapr_sidecar_injector.guard=deny"]);
    assert_eq!(guard(&strict), Some(&json!("false")));
    for values in [FORMER.into(), defaults_of(&V1_19).to_string()] {
        let reused = reusing(&values);
        let upgrade = |cluster: &Cluster, set| {
            readers(&render_chart(&reused.folder(), &[&cluster.flags()[..], &["--is-upgrade", set]].concat())).len()
        };
        let (installed, harmless) = (binding_of("dapr"), "--set=global.logAsJson=true");
        assert_eq!([upgrade(&installed, harmless), upgrade(&Cluster::with([]), harmless)], [1, 0]);
        assert_eq!(upgrade(&installed, "--set=dapr.dapr_rbac.secretReader.enabled=false"), 0);
    }
    let notes = notes_on("2027-01-01", &reused, &[]);
    for part in ["dapr_sidecar_injector.guard=none", "dapr_scheduler.serveBacklog=true", "--reset-then-reuse-values"] {
        assert!(notes.contains(part), "{part}: {notes}");
    }
    assert!(serves_backlog(&render(&["--set=dapr_scheduler.serveBacklog=true"])));
}

#[test]
fn the_values_for_production_spread_the_replicas_and_make_backups() {
    let file = chart_folder().join("examples/production.yaml");
    let objects = render(&["--values", file.to_str().unwrap()]);
    assert!(objects.keys().all(|key| key.2 != "dapr-chart-warnings"));
    object(&objects, "CronJob", "dapr-scheduler-backup");
    for workload in crate::render::WORKLOADS {
        let pod = pod(&objects, workload);
        assert_eq!(pod["priorityClassName"], "system-cluster-critical", "{workload}");
        assert!(pod["affinity"]["podAntiAffinity"].to_string().contains("kubernetes.io/hostname"), "{workload}");
    }
}
