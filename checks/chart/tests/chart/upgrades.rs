//! Upgrades: the chart refuses those that would cut off running applications, and never changes an immutable field.

use std::path::Path;

use serde_json::{Value, json};

use crate::cluster::Cluster;
use crate::render::{Objects, acceptance_values, arguments, container, object, refusal, render};
use crate::upstream_chart::render_upstream;

const ALLOWED: &str = "global.allowDisruptiveUpgrade=true";
const ROOT: &str = "-----BEGIN CERTIFICATE-----\nMTIz\n-----END CERTIFICATE-----\n";
/// Of the bytes `123`, which the certificate above holds.
const ROOT_SHA256: &str = "A665A45920422F9D417E4867EFDC4FB8A04A1F3FFF1FA07E998E86F7F7A27AE3";

fn configuration(mtls: &Value) -> Value {
    json!({
        "apiVersion": "dapr.io/v1alpha1", "kind": "Configuration", "metadata": { "name": "daprsystem" },
        "spec": { "mtls": mtls },
    })
}

fn trust_bundle(root: &str) -> Value {
    let root = serde_json::to_value(k8s_openapi::ByteString(root.as_bytes().to_vec())).unwrap();
    json!({ "apiVersion": "v1", "kind": "Secret", "metadata": { "name": "dapr-trust-bundle" }, "data": { "ca.crt": root } })
}

fn authority(root: &str) -> String {
    json!({ "root": { "certPEM": root }, "issuer": { "certPEM": "i", "keyPEM": "k" } }).to_string()
}

#[test]
fn another_trust_domain_is_refused_with_both_names_and_the_value_that_allows_it() {
    let installed =
        Cluster::with([&configuration(&json!({ "enabled": true, "controlPlaneTrustDomain": "corp.example" }))]);
    let message = installed.refusal(&[]);
    for part in ["is cluster.local", "has corp.example", ALLOWED] {
        assert!(message.contains(part), "{part}: {message}");
    }
    installed.render(&["--set", ALLOWED]);
    installed.render(&["--set", "dapr_sentry.trustDomain=corp.example"]);
    installed.render(&["--set", "global.mtls.controlPlaneTrustDomain=corp.example"]);
}

#[test]
fn switching_mtls_on_or_off_is_refused() {
    for enabled in [true, false] {
        let installed = Cluster::with([&configuration(&json!({ "enabled": enabled }))]);
        let [same, other] = [enabled, !enabled].map(|value| format!("global.mtls.enabled={value}"));
        let message = installed.refusal(&["--set", &other]);
        assert!(message.contains(&format!("enabled is {}", !enabled)) && message.contains(ALLOWED), "{message}");
        installed.render(&["--set", &other, "--set", ALLOWED]);
        installed.render(&["--set", &same]);
        installed.render(&["--set-string", &same]);
    }
}

#[test]
fn another_certificate_authority_is_refused_with_both_fingerprints() {
    let installed = Cluster::with([&trust_bundle(ROOT)]);
    let other = format!("dapr_sentry.tls={}", authority(&ROOT.replace("MTIz", "NDU2")));
    let message = installed.refusal(&["--set-json", &other]);
    assert!(message.contains(ROOT_SHA256) && message.contains(ALLOWED), "{message}");
    installed.render(&["--set-json", &other, "--set", ALLOWED]);
    let same = format!("dapr_sentry.tls={}", authority(ROOT.trim_end()));
    installed.render(&["--set-json", &same]);
    installed.render(&[]);
}

#[test]
fn where_the_cluster_cannot_be_seen_values_say_what_it_has() {
    for (installed, set, named) in [
        (
            json!({ "mtls": { "controlPlaneTrustDomain": "corp.example" } }),
            versioned!("global.tag="),
            "has corp.example",
        ),
        (json!({ "mtls": { "enabled": true } }), "global.mtls.enabled=false", "global.mtls.enabled is false"),
        (
            json!({ "trustAnchors": "x" }),
            "dapr_sentry.tls.root.certPEM=y,dapr_sentry.tls.issuer.certPEM=i,dapr_sentry.tls.issuer.keyPEM=k",
            "certPEM has the certificate",
        ),
    ] {
        let installed = format!("global.installed={installed}");
        let message = refusal(&["--set-json", &installed, "--set", set]);
        assert!(message.contains(named), "{set}: {message}");
        render(&["--set-json", &installed, "--set", set, "--set", ALLOWED]);
    }
}

#[test]
fn a_second_installation_is_refused_with_the_name_of_the_first() {
    let owned = |release: &str, namespace: &str| {
        let annotations = json!({ "meta.helm.sh/release-name": release, "meta.helm.sh/release-namespace": namespace });
        let metadata = json!({ "name": "dapr-sentry", "annotations": annotations });
        Cluster::with([
            &json!({ "apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRole", "metadata": metadata }),
        ])
    };
    for (release, namespace) in [("other", "dapr-system"), ("dapr", "elsewhere")] {
        let message = owned(release, namespace).refusal(&[]);
        assert!(message.contains(&format!("release {release} in namespace {namespace}")), "{message}");
    }
    owned("dapr", "dapr-system").render(&[]);
}

fn running(image: &str) -> Value {
    let containers = json!([{ "name": "mine", "image": "a/b:1" }, { "name": "dapr-operator", "image": image }]);
    json!({
        "apiVersion": "apps/v1", "kind": "Deployment", "metadata": { "name": "dapr-operator" },
        "spec": { "template": { "spec": { "containers": containers } } },
    })
}

fn node(images: &[&str]) -> Value {
    let images: Vec<Value> = images.iter().map(|image| json!({ "names": [image] })).collect();
    json!({ "apiVersion": "v1", "kind": "Node", "metadata": { "name": "n" }, "status": { "images": images } })
}

#[test]
fn images_that_no_node_can_have_do_not_replace_a_control_plane_that_runs() {
    let upstreams = running("ghcr.io/dapr/operator:1.17.5");
    let cluster = Cluster::with([&upstreams, &node(&[versioned!("localhost/dapr/operator:")])]);
    let message = cluster.refusal(&["--set", "global.registry=mirror.example/dapr"]);
    for part in [versioned!("localhost/dapr/injector:"), "global.controlPlane.registry", ALLOWED] {
        assert!(message.contains(part), "{part}: {message}");
    }
    for solution in ["global.controlPlane.registry=mine.example/dapr", ALLOWED] {
        cluster.render(&["--set", solution]);
    }
    let services = ["operator", "sentry", "placement", "injector", "scheduler"];
    let ours = services.map(|name| format!("localhost/dapr/{name}:{}", versioned!("")));
    Cluster::with([&upstreams, &node(&ours.each_ref().map(String::as_str))]).render(&[]);
    Cluster::with([&running(versioned!("localhost/dapr/operator:"))]).render(&[]);
}

#[test]
fn the_authority_is_handed_over_before_helm_would_delete_it() {
    let mut bundle = trust_bundle(ROOT);
    bundle["metadata"]["annotations"] = json!({ "meta.helm.sh/release-name": "dapr" });
    let external = ["--set", "dapr_sentry.tls.external=true"];
    let message = Cluster::with([&bundle]).refusal(&external);
    let command = "kubectl annotate secret dapr-trust-bundle --namespace dapr-system helm.sh/resource-policy=keep";
    assert!(message.contains(command), "{message}");
    bundle["metadata"]["annotations"]["helm.sh/resource-policy"] = json!("keep");
    Cluster::with([&bundle]).render(&external);
    bundle["metadata"]["annotations"] = json!({ "meta.helm.sh/release-name": "certificates" });
    Cluster::with([&bundle]).render(&external);
    Cluster::with([&trust_bundle(ROOT)]).render(&external);
}

/// `dapr upgrade` and `dapr mtls renew-certificate` put the certificate authority into the values of the release.
#[test]
fn an_upgrade_from_upstream_does_not_forget_the_authority_in_the_values() {
    let [installed, later] = ["2026-01-01T00:00:00Z", "2026-02-01T00:00:00Z"];
    let wrote = |manager: &str, time: &str, part: &str| json!({ "manager": manager, "operation": "Update", "time": time, "fieldsV1": { part: {} } });
    let written_by = |writes: [Value; 2]| {
        let mut bundle = trust_bundle(ROOT);
        bundle["metadata"]["managedFields"] = json!(writes);
        bundle
    };
    let sentry = wrote("sentry", "2026-01-01T00:00:09Z", "f:data");
    for manager in ["dapr", "helm"] {
        let after_installation = written_by([wrote(manager, installed, "f:metadata"), sentry.clone()]);
        Cluster::with([&after_installation]).render(&["--is-upgrade"]);
    }
    let after_upgrade_by_helm = written_by([sentry.clone(), wrote("helm", later, "f:metadata")]);
    Cluster::with([&after_upgrade_by_helm]).render(&["--is-upgrade"]);

    let same = format!("dapr_sentry.tls={}", authority(ROOT));
    let ours = render(&[]);
    for bundle in [
        written_by([sentry, wrote("dapr", later, "f:metadata")]),
        written_by([wrote("helm", installed, "f:metadata"), wrote("dapr", later, "f:data")]),
        written_by([wrote("helm", installed, "f:data"), wrote("kubectl-label", later, "f:metadata")]),
    ] {
        let cluster = Cluster::with([&bundle]);
        let message = cluster.refusal(&["--is-upgrade"]);
        assert!(message.contains("helm get values dapr --namespace dapr-system"), "{message}");
        cluster.render(&["--is-upgrade", "--set-json", &same]);
        cluster.render(&["--is-upgrade", "--set", ALLOWED]);
        // This control plane's sentry restores it.
        Cluster::with([&bundle, object(&ours, "Deployment", "dapr-sentry")]).render(&["--is-upgrade"]);
    }
}

#[test]
fn the_right_to_secrets_is_not_taken_away_from_resources_that_refer_to_some() {
    let component = |namespace: &str, store: &str| {
        json!({
            "apiVersion": "dapr.io/v1alpha1", "kind": "Component",
            "metadata": { "name": "c", "namespace": namespace }, "auth": { "secretStore": store },
            "spec": { "metadata": [{ "name": "password", "secretKeyRef": { "key": "k", "name": "s" } }] },
        })
    };
    let components = [component("shop", ""), component("fuse", "kubernetes"), component("vaulted", "vault")];
    let installed = render(&[]);
    let role = object(&installed, "ClusterRole", "dapr-operator-admin");
    let cluster = Cluster::with(components.iter().chain([role]));
    for narrowing in ["global.hardened=true", "dapr_operator.secretNamespaces={elsewhere}"] {
        let message = cluster.refusal(&["--set", narrowing]);
        assert!(message.contains("refer: fuse, shop. Add"), "{message}");
        cluster.render(&["--set", narrowing, "--set", ALLOWED]);
    }
    cluster.render(&["--set", "global.hardened=true,dapr_operator.secretNamespaces={fuse,shop}"]);
    // Once it is narrow, no Component holds an upgrade up.
    let narrow = render(&["--set", "global.hardened=true"]);
    let role = object(&narrow, "ClusterRole", "dapr-operator-admin");
    Cluster::with(components.iter().chain([role])).render(&["--set", "global.hardened=true"]);
}

#[test]
fn a_role_in_a_missing_namespace_is_refused() {
    let namespace = |name: &str| json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": { "name": name } });
    let cluster = Cluster::with([&namespace("default"), &namespace("shop")]);
    let message = cluster.refusal(&["--set", "dapr_operator.secretNamespaces={shop,fuse}"]);
    assert!(message.contains("names fuse, which does not exist"), "{message}");
    let message = cluster.refusal(&["--set", "global.rbac.namespaces={fuse}"]);
    assert!(message.contains("global.rbac.namespaces names fuse"), "{message}");
    cluster.render(&["--set", "dapr_operator.secretNamespaces={shop},global.rbac.namespaces={shop}"]);
}

#[test]
fn an_upgrade_needs_no_permission_to_read_namespaces() {
    let metadata = json!({ "name": "default" });
    let forbidden = json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": metadata, "code": 403 });
    Cluster::with([&forbidden]).render(&[]);
}

#[test]
fn cluster_wide_rights_are_not_taken_away_from_namespaces_with_applications() {
    let component = |namespace: &str| {
        let metadata = json!({ "name": "c", "namespace": namespace });
        json!({ "apiVersion": "dapr.io/v1alpha1", "kind": "Component", "metadata": metadata })
    };
    let components = ["dapr-system", "shop", "fuse"].map(component);
    let wide = render(&[]);
    let role = object(&wide, "ClusterRole", "dapr-operator-admin");
    let cluster = Cluster::with(components.iter().chain([role]));
    let narrow = "global.rbac.namespaces={shop}";
    let message = cluster.refusal(&["--set", narrow]);
    assert!(message.contains("Configurations: fuse. Add"), "{message}");
    cluster.render(&["--set", narrow, "--set", ALLOWED]);
    cluster.render(&["--set", "global.rbac.namespaces={shop,fuse}"]);
    let installed = render(&["--set", narrow]);
    let role = object(&installed, "ClusterRole", "dapr-operator-admin");
    Cluster::with(components.iter().chain([role])).render(&["--set", narrow]);
}

#[test]
fn jobs_of_upstreams_scheduler_are_taken_over_by_as_many_replicas() {
    let scheduler = |objects: &Objects| Cluster::with([object(objects, "StatefulSet", "dapr-scheduler-server")]);
    let upstreams = scheduler(&render_upstream("default.yaml"));
    let one = ["--set", "dapr_scheduler.replicas=1"];
    let message = upstreams.refusal(&one);
    assert!(message.contains("dapr_scheduler.replicas is 1") && message.contains("of 3 replicas"), "{message}");
    upstreams.render(&[]);
    upstreams.render(&[one, ["--set", ALLOWED]].concat());
    scheduler(&render(&[])).render(&one);
}

/// The immutable fields of a StatefulSet.
fn immutable(objects: &Objects, name: &str) -> Value {
    let mut set = object(objects, "StatefulSet", name)["spec"].clone();
    for mutable in ["replicas", "template"] {
        set.as_object_mut().unwrap().remove(mutable);
    }
    // An empty list equals a missing one.
    if set["volumeClaimTemplates"] == json!([]) {
        set.as_object_mut().unwrap().remove("volumeClaimTemplates");
    }
    set
}

#[test]
fn every_profile_upgrades_to_every_other_without_an_immutable_field() {
    let on = "global.ha.enabled=true";
    let off = "global.ha.enabled=false";
    let memory = "dapr_scheduler.cluster.inMemoryStorage=true,dapr_placement.cluster.forceInMemoryLog=true";
    let installed = [
        render(&["--set", on]),
        render(&["--set", off]),
        render_upstream("ha.yaml"),
        render_upstream("namespaced.yaml"),
    ];
    for before in installed {
        let cluster = Cluster::with(before.values().filter(|object| object["kind"] == "StatefulSet"));
        for profile in [on, off, memory] {
            let after = cluster.render(&["--set", profile]);
            for set in ["dapr-placement-server", "dapr-scheduler-server"] {
                assert_eq!(immutable(&after, set), immutable(&before, set), "{set}: {profile}");
                every_mount_has_its_volume(&after, set);
            }
        }
    }
}

fn every_mount_has_its_volume(objects: &Objects, set: &str) {
    let spec = &object(objects, "StatefulSet", set)["spec"];
    let names = |list: &Value, path: &str| -> Vec<Value> {
        list.as_array().into_iter().flatten().map(|item| item.pointer(path).unwrap().clone()).collect()
    };
    let mut volumes = names(&spec["template"]["spec"]["volumes"], "/name");
    volumes.extend(names(&spec["volumeClaimTemplates"], "/metadata/name"));
    for mounted in names(&container(objects, set)["volumeMounts"], "/name") {
        assert_eq!(volumes.iter().filter(|name| **name == mounted).count(), 1, "{set}: {mounted}");
    }
}

/// A single replica is a Raft member, so others can join it. It keeps no log: with the log of a larger cluster it would
/// wait for the members that were removed.
#[test]
fn a_single_placement_replica_is_a_raft_member_without_a_log() {
    for (replicas, keeps_log) in [("1", false), ("3", true), ("5", true)] {
        let objects = render(&["--set", &format!("dapr_placement.replicas={replicas}")]);
        let arguments = arguments(container(&objects, "dapr-placement-server"));
        for (flag, present) in [("--id", true), ("--initial-cluster", true), ("--raft-logstore-path", keeps_log)] {
            assert_eq!(arguments.contains(&flag.to_owned()), present, "{replicas}: {flag}");
        }
    }
}

#[test]
fn a_renderer_that_sees_no_cluster_is_told_of_the_volume_claims() {
    let claims = |set: &str| {
        let objects = render(&["--set", set]);
        object(&objects, "StatefulSet", "dapr-placement-server")["spec"]["volumeClaimTemplates"].is_array()
    };
    assert!(!claims("global.ha.enabled=true,dapr_placement.volumeclaims.enabled=false"));
    assert!(claims("global.ha.enabled=false,dapr_placement.volumeclaims.enabled=true"));
}

#[test]
fn an_upgrade_with_the_same_values_changes_nothing() {
    let values = acceptance_values();
    let values = ["--values", Path::to_str(&values).unwrap()];
    let installed = render(&values);
    assert_eq!(Cluster::with(installed.values()).render(&values), installed);
}

#[test]
fn an_installed_scheduler_requests_more_cpu_only_when_asked() {
    let cluster = Cluster::with(render(&["--set", "dapr_scheduler.resources.requests.cpu=25m"]).values());
    let cpu = |flags: &[&str]| {
        container(&cluster.render(flags), "dapr-scheduler-server")["resources"]["requests"]["cpu"].clone()
    };
    assert_eq!(cpu(&[]), "25m");
    assert_eq!(cpu(&["--set", "dapr_scheduler.resources.requests.cpu=200m"]), "200m");
}
