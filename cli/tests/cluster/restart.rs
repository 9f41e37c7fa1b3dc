//! `restart`, with a mock that plays the injector and the controllers.

use std::fs::File;
use std::io::{Seek as _, Write as _};
use std::sync::{Arc, Mutex};

use serde_json::{Value, json};

use crate::api_server::{ApiServer, World};
use crate::{assert_has, run, shop};

const NEW: &str = "daprd:1.19.2";

fn owner(kind: &str, name: &str) -> Value {
    json!([{"apiVersion": "apps/v1", "kind": kind, "name": name, "uid": name, "controller": true}])
}

/// A Deployment with its ReplicaSet and one pod, whose sidecar is of 1.18.3.
fn app(id: &str) -> [Value; 3] {
    let (mut pod, set) = (shop::app_pod(&format!("{id}-0"), id, "10.0.0.1"), format!("{id}-set"));
    let metadata = json!({"labels": {"app": id}, "annotations": pod["metadata"]["annotations"]});
    let template = json!({"metadata": metadata, "spec": {"containers": [{"name": "app"}]}});
    pod["metadata"]["uid"] = json!(id);
    pod["metadata"]["labels"] = json!({"app": id, "dapr.io/sidecar-injected": "true"});
    pod["metadata"]["ownerReferences"] = owner("ReplicaSet", &set);
    let set = json!({"namespace": "shop", "name": set, "uid": set, "ownerReferences": owner("Deployment", id)});
    let deployment = json!({
        "kind": "Deployment",
        "metadata": {"namespace": "shop", "name": id},
        "spec": {"template": template},
        "status": {"replicas": 1, "updatedReplicas": 1, "availableReplicas": 1},
    });
    [deployment, json!({"kind": "ReplicaSet", "metadata": set}), pod]
}

fn named<'a>(objects: &'a mut [Value], name: &str) -> &'a mut Value {
    objects.iter_mut().find(|object| object["metadata"]["name"] == name).unwrap()
}

/// Replaces the pod of an app. The sidecar of the app `broken` cannot be pulled.
fn roll_out(objects: &mut [Value], id: &str) -> Value {
    let pod = named(objects, &format!("{id}-0"));
    (pod["metadata"]["uid"], pod["spec"]["containers"][0]["image"]) = (json!("new"), json!(NEW));
    if id == "broken" {
        let state = json!({"waiting": {"reason": "ImagePullBackOff", "message": "no such tag"}});
        pod["status"] = json!({"containerStatuses": [{"name": "daprd", "state": state}]});
        named(objects, id)["status"]["availableReplicas"] = json!(0);
    }
    named(objects, id).clone()
}

/// The injector gives no sidecar to the app `unseen`. Returns the names of the restarted Deployments too.
fn cluster(ids: &[&str], change: impl FnOnce(&mut World)) -> (ApiServer, Arc<Mutex<Vec<String>>>) {
    let restarted = Arc::<Mutex<Vec<String>>>::default();
    let record = restarted.clone();
    let on_write = move |uri: &str, mut body: Value, objects: &mut Vec<Value>| {
        let (path, query) = uri.split_once('?').unwrap();
        if let Some((_, id)) = path.split_once("/deployments/") {
            assert!(query.contains("fieldManager=flux-client-side-apply"), "{uri}");
            assert!(
                body["spec"]["template"]["metadata"]["annotations"]["kubectl.kubernetes.io/restartedAt"].is_string()
            );
            record.lock().unwrap().push(id.to_owned());
            return roll_out(objects, id);
        }
        let annotations = body["metadata"]["annotations"].clone();
        assert!(query.contains("dryRun=All") && annotations["sidecar-injector.dapr.io/preview"] == "true", "{uri}");
        // The API server refuses a pod with a variable whose `valueFrom` is empty.
        if annotations["dapr.io/app-id"] != "unseen" && !body.to_string().contains(r#""valueFrom":{}"#) {
            body["spec"]["containers"].as_array_mut().unwrap().push(json!({"name": "daprd", "image": NEW}));
        }
        body
    };
    let objects = ids.iter().flat_map(|id| app(id)).collect();
    let mut world = World { objects, on_write: Some(Box::new(on_write)), ..World::default() };
    change(&mut world);
    (ApiServer::start(world), restarted)
}

fn typed(answer: &str) -> File {
    let mut file = tempfile::tempfile().unwrap();
    file.write_all(answer.as_bytes()).unwrap();
    file.rewind().unwrap();
    file
}

#[test]
fn the_plan_names_reasons_and_hazards_and_nothing_is_restarted_without_confirmation() {
    let (server, restarted) = cluster(&["bare", "cart", "current", "paused", "pinned"], |world| {
        named(&mut world.objects, "bare-0")["metadata"]["ownerReferences"] = json!([]);
        named(&mut world.objects, "paused")["spec"]["paused"] = json!(true);
        named(&mut world.objects, "pinned")["spec"]["template"]["metadata"]["annotations"]["dapr.io/sidecar-image"] =
            json!(NEW);
        roll_out(&mut world.objects, "current");
        roll_out(&mut world.objects, "pinned");
    });
    let (code, text) = run(&mut server.dapr("restart --dry-run"));
    assert!(code == 0 && !text.contains("current"), "{text}");
    assert_has(
        &text,
        &[
            "To restart:\n NAMESPACE WORKLOAD OUTDATED\n shop Deployment/cart image: daprd:1.18.3 instead of daprd:1.19.2\n",
            "shop Deployment/paused its rollouts are paused image:",
            "shop Deployment/pinned dapr.io/sidecar-image pins its sidecar -\n",
            "shop Pod/bare-0 nothing would create the pod again image:",
        ],
    );
    let json = server.dapr("restart --dry-run --app cart -o json").output().unwrap().stdout;
    let workloads = serde_json::from_slice::<Value>(&json).unwrap()["workloads"].take();
    assert_eq!(
        (&workloads[0]["name"], &workloads[0]["action"], &workloads[1]),
        (&json!("cart"), &json!("restart"), &Value::Null)
    );
    for answer in ["", "n\n"] {
        let (code, text) = run(server.dapr("restart").stdin(typed(answer)));
        assert!(code == 2 && text.contains("nothing was restarted"), "{text}");
    }
    assert_eq!(run(&mut server.dapr("restart --app typo --yes")).0, 2);
    assert!(restarted.lock().unwrap().is_empty());
}

#[test]
fn the_dry_run_keeps_the_fields_of_a_newer_kubernetes() {
    let from_file = json!({"fileKeyRef": {"volumeName": "settings", "path": "app.env", "key": "MODE"}});
    let app = json!({"name": "app", "env": [{"name": "MODE", "valueFrom": from_file}]});
    let (server, _) = cluster(&["bare", "cart"], |world| {
        named(&mut world.objects, "cart")["spec"]["template"]["spec"]["containers"][0] = app.clone();
        let bare = named(&mut world.objects, "bare-0");
        bare["metadata"]["ownerReferences"] = json!([]);
        bare["spec"]["containers"].as_array_mut().unwrap().push(app);
    });
    let (code, text) = run(&mut server.dapr("restart --dry-run"));
    assert_eq!(code, 0, "{text}");
    assert_has(&text, &["shop Deployment/cart image:", "shop Pod/bare-0 nothing would create the pod again image:"]);
}

#[test]
fn a_limited_run_is_resumed_by_the_next_one() {
    let (server, restarted) = cluster(&["a", "b", "c"], |_| {});
    let (code, text) = run(server.dapr("restart --limit 1").stdin(typed("y\n")));
    assert!(code == 0 && text.contains("Beyond the limit:") && text.contains("restarted; health: "), "{text}");
    assert_eq!(run(&mut server.dapr("restart --yes --selector app=c")).0, 0);
    assert_eq!(run(&mut server.dapr("restart --yes")).0, 0);
    assert_has(&run(&mut server.dapr("restart --yes")).1, &["No sidecar is outdated."]);
    assert_eq!(*restarted.lock().unwrap(), ["a", "c", "b"]);
}

#[test]
fn the_first_failure_stops_the_run_with_its_cause() {
    let (server, restarted) = cluster(&["broken", "cart"], |_| {});
    let (code, text) = run(&mut server.dapr("restart --yes --wait 1s"));
    assert_eq!((code, &*restarted.lock().unwrap()), (1, &vec!["broken".to_owned()]), "{text}");
    assert_has(
        &text,
        &["failed: daprd waits, ImagePullBackOff: no such tag", "fix: correct", "before 1 more workload."],
    );
}

#[test]
fn nothing_is_restarted_unless_the_injector_would_give_the_new_sidecar() {
    let (server, restarted) = cluster(&["unseen"], |_| {});
    let (code, text) = run(&mut server.dapr("restart --yes"));
    assert!(code == 1 && text.contains("Deployment/unseen a new pod gets no sidecar"), "{text}");
    assert!(restarted.lock().unwrap().is_empty());

    let (server, restarted) = cluster(&["cart"], |world| {
        let metadata = json!({"namespace": "dapr-system", "name": "dapr-sidecar-injector"});
        world
            .objects
            .push(json!({"kind": "Deployment", "metadata": metadata, "status": {"replicas": 2, "updatedReplicas": 1}}));
    });
    let (code, text) = run(&mut server.dapr("restart --yes"));
    assert!(code == 2 && text.contains("the injector's own rollout is not finished"), "{text}");
    assert!(restarted.lock().unwrap().is_empty());
}
