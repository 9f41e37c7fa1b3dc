//! Where the key of the CA goes, and how the jobs of an export are restored.

mod exports;

use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value, json};

use crate::api_server::{ApiServer, World};
use crate::{assert_has, run};

fn imitation() -> Value {
    json!({"kind": "Deployment", "metadata": {"name": "dapr-operator", "namespace": "tenant"}})
}

/// A control plane in the namespace `platform`.
fn installed() -> World {
    let issuer = BASE64_STANDARD.encode(rcgen::generate_simple_self_signed([]).unwrap().cert.pem());
    let annotations = json!({"meta.helm.sh/release-namespace": "by-helm"});
    let metadata = json!({"name": "dapr-trust-bundle", "namespace": "platform", "annotations": annotations});
    let objects = vec![
        imitation(),
        json!({"kind": "ClusterRoleBinding", "metadata": {"name": "dapr-sentry"}, "subjects": [{"namespace": "platform"}]}),
        json!({"kind": "Secret", "metadata": metadata, "data": {"issuer.crt": issuer}}),
    ];
    World { objects, ..World::default() }
}

#[test]
fn a_backup_is_restored_only_where_it_came_from_or_where_the_user_says() {
    let folder = tempfile::tempdir().unwrap();
    let writes = |world: World, command: &str, said: &str| {
        let (asked, server) = (Arc::clone(&world.asked), ApiServer::start(world));
        let (code, text) = run(server.dapr(command).env_remove("DAPR_NAMESPACE").current_dir(&folder));
        assert_eq!(code, 0, "{text}");
        assert_has(&text, &[said]);
        asked.lock().unwrap().iter().filter(|request| !request.starts_with("GET")).cloned().collect::<String>()
    };
    writes(installed(), "backup monday --only ca", "saved the CA");
    let empty = || World {
        objects: vec![imitation(), json!({"kind": "Namespace", "metadata": {"name": "platform"}})],
        ..World::default()
    };
    assert_eq!(writes(empty(), "restore monday --dry-run", "would write the CA"), "");
    let restores = |command: &str, namespace: &str| {
        let written = writes(empty(), command, &format!("target: the namespace {namespace} at http"));
        assert_eq!(written, format!("POST /api/v1/namespaces/{namespace}/secrets "));
    };
    restores("restore monday", "platform");
    restores("restore monday --dapr-namespace other", "other");
    let server = ApiServer::start(empty());
    let refusal = |command| run(server.dapr(command).env_remove("DAPR_NAMESPACE").current_dir(&folder)).1;
    assert_has(&refusal("restore monday --dry-run --dapr-namespace other"), &["other does not exist"]);
    std::fs::write(folder.path().join("monday/namespace"), "plat").unwrap();
    assert_has(&refusal("restore monday"), &["is cut off"]);
    // Release 1.19.0 does not write it.
    std::fs::remove_file(folder.path().join("monday/namespace")).unwrap();
    restores("restore monday", "by-helm");
}

#[test]
fn a_terminated_backup_leaves_no_key_behind() {
    let (folder, server) =
        (tempfile::tempdir().unwrap(), ApiServer::start(World { hanging: vec!["/pods"], ..installed() }));
    let mut backup =
        server.dapr("backup monday --dapr-namespace platform --timeout 1m").current_dir(&folder).spawn().unwrap();
    let has_key = || folder.path().read_dir().unwrap().any(|draft| draft.unwrap().path().join("ca.json").exists());
    // The --timeout ends the program, and with it this wait.
    while !has_key() {
        assert_eq!(backup.try_wait().unwrap(), None);
        std::thread::sleep(Duration::from_millis(10));
    }
    Command::new("/bin/sh").args(["-c", &format!("kill {}", backup.id())]).status().unwrap();
    assert_eq!((backup.wait().unwrap().code(), has_key()), (Some(2), false));
}

fn sentry(trust_domain: &str) -> Value {
    let metadata = json!({"name": "dapr-sentry-0", "namespace": "platform", "labels": {"app": "dapr-sentry"}});
    let container = json!({"name": "dapr-sentry", "args": ["--trust-domain", trust_domain]});
    json!({"kind": "Pod", "metadata": metadata, "spec": {"containers": [container]}})
}

#[test]
fn a_restore_names_the_values_to_install_with_and_ends_with_the_pods_that_are_cut_off() {
    let folder = tempfile::tempdir().unwrap();
    let said = |world: World, command: &str| {
        let (code, text) =
            run(ApiServer::start(world).dapr(command).env("DAPR_NAMESPACE", "platform").current_dir(&folder));
        assert_eq!(code, 0, "{text}");
        text
    };
    let mut release = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    serde_json::to_writer(
        &mut release,
        &json!({"config": {"dapr_scheduler": {"replicas": 5, "etcdClientPassword": "Zq"}}}),
    )
    .unwrap();
    let release = BASE64_STANDARD.encode(BASE64_STANDARD.encode(release.finish().unwrap()));
    let labels = json!({"owner": "helm", "status": "deployed", "name": "plane"});
    let annotations = json!({"meta.helm.sh/release-name": "plane"});
    let mut before = installed();
    before.objects.extend([
        sentry("shop.example"),
        json!({"kind": "Deployment", "metadata": {"name": "dapr-sentry", "namespace": "platform", "annotations": annotations}}),
        json!({"kind": "Secret", "metadata": {"name": "v1", "namespace": "platform", "labels": labels}, "data": {"release": release}}),
    ]);
    said(before, "backup monday --only ca");
    let values = std::fs::read_to_string(folder.path().join("monday/values.yaml")).unwrap();
    assert!(values.contains("replicas: 5") && values.contains("shop.example") && !values.contains("Zq"), "{values}");
    assert_has(&said(World::default(), "restore monday"), &["--values monday/values.yaml", "etcdClientPassword"]);

    let mut cart = crate::shop::app_pod("cart-0", "cart", "");
    cart["spec"]["containers"][0]["env"] = json!([{"name": "DAPR_CONTROLPLANE_TRUST_DOMAIN", "value": "shop.example"}]);
    let after = World { objects: vec![sentry("cluster.local"), cart], ..World::default() };
    let restart = "kubectl dapr restart --namespace shop --app cart";
    assert_has(&said(after, "restore monday"), &["is cluster.local, but was shop.example", "shop/cart-0", restart]);
}
