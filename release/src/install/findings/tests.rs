use std::process::Command;

use provision::command::output;
use serde::Deserialize as _;
use serde_json::json;

use super::*;
use crate::dist::Dist;
use crate::{CONTROL_PLANE, chart};

fn refusal<T>(result: Result<T>) -> String {
    result.err().map(|error| error.to_string()).unwrap_or_default()
}

#[test]
fn images_are_built_only_for_the_nodes_with_linux() {
    let node = |system, architecture, provider| {
        let info = json!({ "operatingSystem": system, "architecture": architecture });
        json!({ "spec": { "providerID": provider }, "status": { "nodeInfo": info } })
    };
    let cloud = Nodes::of(&[node("windows", "amd64", "azure:///a"), node("linux", "arm64", "azure:///b")]).unwrap();
    assert_eq!((cloud.architectures, cloud.kind), ([Architecture::Arm64].into(), None));
    let local = Nodes::of(&[node("linux", "amd64", "kind://podman/shop/shop-control-plane")]).unwrap();
    assert_eq!(local.kind, Some(Kind { engine: "podman".into(), cluster: "shop".into() }));
    assert!(refusal(Nodes::of(&[node("linux", "s390x", "")])).contains("linux/s390x"));
}

#[test]
fn only_a_helm_release_of_this_control_plane_is_upgraded() {
    let running = |namespace, implementation: Value, labels: Value, annotations: Value| {
        let template = json!({ "metadata": { "labels": { "dapr.io/implementation": implementation } } });
        let metadata = json!({ "namespace": namespace, "labels": labels, "annotations": annotations });
        json!({ "metadata": metadata, "spec": { "template": template } })
    };
    let (helm, none) = (json!({ "meta.helm.sh/release-name": "mesh" }), Value::Null);
    let ours = |namespace, labels| running(namespace, "rust".into(), labels, helm.clone());
    let place = |all: &[Value]| Release::of(all, "new").map(|it| format!("{}/{}", it.namespace, it.name)).unwrap();
    assert_eq!([place(&[]), place(&[ours("old", none.clone())])], ["new/dapr", "old/mesh"]);
    for (all, words) in [
        (vec![running("a", none.clone(), none.clone(), helm.clone())], "docs/migrate.md"),
        (vec![ours("a", json!({ "helm.toolkit.fluxcd.io/name": "dapr" }))], "Flux owns"),
        (vec![running("a", "rust".into(), none.clone(), json!({ "argocd.argoproj.io/tracking-id": "x" }))], "Argo CD"),
        (vec![running("a", "rust".into(), none.clone(), none.clone())], "Helm has not installed"),
        (vec![ours("a", none.clone()), ours("b", none.clone())], "each have a control plane"),
    ] {
        assert!(refusal(Release::of(&all, "new")).contains(words), "{words}");
    }
}

#[test]
fn a_downgrade_and_a_parent_chart_are_refused() {
    let refusal_of = |chart: &str, version: &str, commit: Option<&str>| {
        let (chart, version, commit) = (chart.into(), version.into(), commit.map(Into::into));
        let history = Some(History { chart, version, commit, was_deployed: true, values: Value::Null });
        let release = Release { name: "dapr".into(), namespace: "a".into(), history };
        refusal(release.ensure_upgradable("1.19.10301", |commit| commit == "older"))
    };
    for version in ["1.18.12", "1.19.2+7", "1.19.3", "1.19.3+1", "1.19.10301"] {
        assert_eq!(refusal_of("dapr", version, Some("older")), "", "{version}");
    }
    for version in ["1.19.3+2", "1.19.10302", "1.19.4", "1.20.0"] {
        assert!(refusal_of("dapr", version, None).contains("is newer"), "{version}");
    }
    assert!(refusal_of("dapr", "1.19.3", Some("later")).contains("commit later"));
    assert!(refusal_of("platform", "0.1.0", None).contains("parent chart platform"));
}

#[test]
fn values_that_override_an_image_or_scale_a_raft_cluster_are_refused() {
    let folder = tempfile::tempdir().unwrap();
    let dist = Dist::of("r.example/a".parse().unwrap(), folder.path().into());
    let digests = CONTROL_PLANE.map(|service| (service, format!("sha256:{:064}", 1))).into();
    chart::write(&dist, &digests, folder.path()).unwrap();
    let render = |value: &str| -> Vec<Value> {
        let mut helm = Command::new(chart::helm().unwrap());
        let text = output(helm.args(["template", "--set", value]).arg(folder.path().join(dist.chart_package())));
        serde_yaml::Deserializer::from_str(&text.unwrap()).map(|it| Value::deserialize(it).unwrap()).collect()
    };
    for (value, overridden) in [
        ("global.tag=1.18.12", ""),
        ("dapr_scheduler.implementation=upstream", ""),
        ("global.controlPlane.registry=null", ""),
        ("global.controlPlane.registry=other.example", "dapr-operator gets the image other.example/operator"),
        ("dapr.global.controlPlane.tag=old", "dapr-operator gets"),
        ("global.controlPlane.pinDigests=false", "dapr-operator gets"),
        ("dapr_sidecar_injector.injectorImage.name=own", "dapr-sidecar-injector gets"),
        ("dapr_scheduler.image.name=other.example/own:1", "dapr-scheduler-server gets"),
    ] {
        let said = refusal(ensure_own_images(&render(value), &dist.registry, &digests));
        assert!(said.contains(overridden) && said.is_empty() == overridden.is_empty(), "{value}: {said}");
    }
    let (old, scaled) = (render("global.controlPlane.tag=old"), render("dapr_scheduler.replicas=5"));
    assert!(refusal(ensure_same_replicas(&old, &scaled)).contains("from 3 to 5"));
    assert_eq!(refusal(ensure_same_replicas(&old, &render("global.tag=1.18.12"))), "");
    assert_eq!(refusal(ensure_same_replicas(&render("global.tag=1.18.12"), &scaled)), "");
}
