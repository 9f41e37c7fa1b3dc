//! Which hooks an upgrade gets. `e2e/tests/upgrades/compat_upgrade.rs` runs them.

use serde_json::{Value, json};

use crate::cluster::Cluster;
use crate::objects::assert_fields_exist;
use crate::render::{Objects, arguments, object, render};
use crate::scheduler_placement::ON;
use crate::upstream_chart::render_upstream;

const HA: &str = "global.ha.enabled=true";
const REGISTRY: &str = "global.controlPlane.registry=mine.example/dapr";

fn definitions() -> Vec<Value> {
    crds::definitions().into_iter().map(|definition| definition.object).collect()
}

fn hooks(installed: &Objects, definitions: &[Value], values: &[&str]) -> Objects {
    let flags: Vec<_> = values.iter().flat_map(|value| ["--set", value]).collect();
    hooks_with(installed, definitions, &flags)
}

fn hooks_with(installed: &Objects, definitions: &[Value], flags: &[&str]) -> Objects {
    let cluster = Cluster::with(installed.values().chain(definitions));
    let mut objects = cluster.render(&[&["--is-upgrade", "--set", REGISTRY], flags].concat());
    objects.retain(|_, object| object["metadata"]["annotations"]["helm.sh/hook"].is_string());
    objects
}

/// The arguments of each Job, without those that all have.
fn commands(hooks: &Objects) -> Vec<String> {
    let jobs = hooks.values().rev().filter(|object| object["kind"] == "Job");
    let lines = jobs.map(|job| arguments(&job["spec"]["template"]["spec"]["containers"][0]).join(" "));
    lines.map(|line| line.replace("upgrade ", "").replace(" --namespace=dapr-system", "")).collect()
}

#[test]
fn placement_is_held_if_it_cannot_roll_and_kept_until_the_scheduler_replaces_it() {
    let ours = |values: &str| render(&["--set", REGISTRY, "--set", values]);
    let mut interrupted = ours(HA);
    for set in interrupted.values_mut().filter(|object| object["kind"] == "StatefulSet") {
        set["metadata"]["annotations"] = json!({ "dapr.io/update-strategy": "{}" });
    }
    let diverted = |values: &str| {
        let mut objects = ours(values);
        for service in objects.values_mut().filter(|it| it["kind"] == "Service" && it["spec"]["clusterIP"] == "None") {
            service["metadata"]["annotations"] = json!({ "dapr.io/diverted": "true" });
        }
        objects
    };
    let newer = "global.controlPlane.tag=1.19.1";
    let cases: [(Objects, &[&str], Option<&str>); 14] = [
        (render_upstream("default.yaml"), &[], Some("--placement=replace --scheduler")),
        (render_upstream("default.yaml"), &["dapr_scheduler.implementation=upstream"], Some("--placement=replace")),
        (ours(HA), &[ON], Some("--placement=remove")),
        (render_upstream("scheduler-placement.yaml"), &[ON], Some("--placement=keep --scheduler")),
        (ours(ON), &[], Some("--placement=replace")),
        (ours(ON), &[ON, newer], None),
        (ours("dapr_placement.replicas=1"), &[newer], Some("--placement=replace")),
        (ours("dapr_placement.replicas=1"), &["global.logAsJson=true"], None),
        (ours("global.ha.enabled=false"), &[newer], None),
        (ours(HA), &[HA, newer], None),
        (interrupted, &[HA], Some("--placement=replace --scheduler")),
        (diverted(HA), &[HA], Some("--placement=keep")),
        (diverted(ON), &[ON], Some("--placement=keep")),
        (diverted(ON), &[], Some("--placement=replace")),
    ];
    for (number, (installed, values, flags)) in cases.into_iter().enumerate() {
        let expected: Vec<_> = flags.iter().flat_map(|it| [format!("prepare {it}"), format!("finish {it}")]).collect();
        assert_eq!(commands(&hooks(&installed, &definitions(), values)), expected, "case {number}");
    }
}

/// Helm's user may lack that right, and could then not grant it.
#[test]
fn the_right_for_restricted_endpoints_is_granted_only_on_openshift_and_only_if_placement_changes() {
    let openshift = "--api-versions=security.openshift.io/v1";
    let roles = |installed: &str, flags: &[&str]| {
        let hooks = hooks_with(&render_upstream(installed), &definitions(), flags);
        let roles = hooks.values().filter(|object| object["kind"] == "Role");
        roles.map(|role| role.to_string().contains("endpointslices/restricted")).collect::<Vec<_>>()
    };
    assert_eq!(roles("default.yaml", &[openshift]), [true, true]);
    assert_eq!(roles("default.yaml", &[]), [false, false]);
    assert_eq!(roles("scheduler-placement.yaml", &[openshift, "--set", ON]), [false, false]);
}

#[test]
fn only_the_first_hook_does_without_a_critical_priority_class_and_only_if_that_is_new() {
    let classes = |installed: &str, wanted: &str| {
        let installed =
            render(&["--set", &format!("{REGISTRY},dapr_placement.replicas=1,global.priorityClassName={installed}")]);
        let values = ["global.controlPlane.tag=1.19.1", &format!("global.priorityClassName={wanted}")];
        let hooks = hooks(&installed, &definitions(), &values);
        let pod = |job| &object(&hooks, "Job", job)["spec"]["template"]["spec"];
        ["dapr-upgrade-prepare", "dapr-upgrade-finish"].map(|job| pod(job)["priorityClassName"] == wanted)
    };
    assert_eq!(classes("", "system-node-critical"), [false, true]);
    assert_eq!(classes("system-node-critical", "system-node-critical"), [true, true]);
    assert_eq!(classes("", "high"), [true, true]);
}

/// The CRDs that the first hook gets.
fn applied(hooks: &Objects) -> Vec<Value> {
    let files = object(hooks, "ConfigMap", "dapr-upgrade")["data"].as_object().unwrap();
    files.values().map(|file| serde_json::from_str(file.as_str().unwrap()).unwrap()).collect()
}

#[test]
fn an_installation_applies_only_definitions_that_lack_a_field() {
    let install = |change: &dyn Fn(&mut Value), flags: &[&str]| {
        let mut left = definitions().remove(0);
        change(&mut left["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"]["properties"]);
        let mut objects = Cluster::with([&left]).render(flags);
        objects.retain(|_, object| object["metadata"]["annotations"]["helm.sh/hook"] == "pre-install");
        objects
    };
    let older = |fields: &mut Value| {
        fields["metadata"]["items"]["properties"].as_object_mut().unwrap().remove("envRef").unwrap();
    };
    let hooks = install(&older, &[]);
    assert_eq!(commands(&hooks), ["prepare --placement=keep --crds=/crds"]);
    assert_eq!(applied(&hooks), definitions()[..1]);
    assert_eq!(install(&older, &["--set=global.upgradeHooks=false"]), Objects::new());
    assert_eq!(install(&|fields| fields["later"] = json!({ "type": "string" }), &[]), Objects::new());
    assert_eq!(install(&|fields| fields["type"]["maxLength"] = 9.into(), &[]), Objects::new());
}

#[test]
fn an_upgrade_applies_a_missing_or_other_definition() {
    let (installed, mut other) = (render(&["--set", REGISTRY]), definitions());
    other[0]["spec"]["versions"][0]["schema"] = json!({});
    for found in [&other, &definitions()[1..]] {
        let hooks = hooks(&installed, found, &[]);
        assert_eq!(commands(&hooks), ["prepare --placement=keep --crds=/crds"]);
        assert_eq!(applied(&hooks), definitions()[..1]);
        assert!(hooks.keys().all(|(kind, ..)| kind != "Role"), "it may delete pods");
    }
}

#[test]
fn there_are_none_without_a_cluster_or_an_image_that_has_the_command() {
    let upstreams = render_upstream("default.yaml");
    for value in ["global.upgradeHooks=false", "dapr_operator.image.name=a.example/operator:1.19.0"] {
        assert_eq!(hooks(&upstreams, &[], &[value]), Objects::new(), "{value}");
    }
    assert_eq!(
        commands(&hooks(&upstreams, &[], &["dapr_operator.image.name=mine.example/dapr/operator@sha256:00"])).len(),
        2
    );
    assert_eq!(render(&["--is-upgrade"]), render(&[]));
}

#[test]
fn every_field_exists_and_helm_deletes_all_but_the_rights_of_the_second_hook() {
    let hooks =
        hooks(&render_upstream("default.yaml"), &[], &["global.networkPolicy.enabled=true,global.nodeSelector.pool=a"]);
    assert_fields_exist(&hooks);
    object(&hooks, "NetworkPolicy", "dapr-upgrade");
    for (key, hook) in &hooks {
        let policy = &hook["metadata"]["annotations"]["helm.sh/hook-delete-policy"];
        let stays = hook["kind"] != "Job" && hook["metadata"]["name"] == "dapr-upgrade-finish";
        assert_eq!(
            policy,
            if stays { "before-hook-creation" } else { "before-hook-creation,hook-succeeded" },
            "{key:?}"
        );
    }
}
