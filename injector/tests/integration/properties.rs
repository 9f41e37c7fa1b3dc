//! Properties of the answer for generated pods: injection is idempotent and deterministic and removes nothing, and
//! every request gets an answer.

use std::collections::BTreeMap;
use std::time::Duration;

use injector::core::allowed_users::AllowedUsers;
use injector::core::annotations::ALL;
use injector::core::components::ComponentResource;
use injector::core::{Advice, ClusterState, Outcome, ReviewContext, Reviewed, advise, review};
use proptest::prelude::*;
use serde_json::{Value, json};

use crate::support::{self, chart_env, config, names, patched};

/// Every annotation, and one unknown key.
fn key() -> impl Strategy<Value = &'static str> {
    let novelty = std::iter::once("dapr.io/novelty");
    proptest::sample::select(ALL.iter().map(|annotation| annotation.key).chain(novelty).collect::<Vec<_>>())
}

fn value() -> impl Strategy<Value = String> {
    prop_oneof![
        Just(String::new()),
        Just("true".to_owned()),
        Just("false".to_owned()),
        "-?[0-9]{1,20}",
        "[a-z]{1,3}[:=,][a-z/]{1,5}(,[A-Z]=[a-z:]{0,3}){0,3}",
        "[0-9.]{1,4}(m|Mi|Gi|k|)",
        "(app|comp|v1|v2)(,(app|comp|v1:/a|v2:/b)){0,2}",
        "\\PC{0,24}",
    ]
}

fn container() -> impl Strategy<Value = Value> {
    let env = proptest::option::of(proptest::collection::vec("(DAPR_HTTP_PORT|APP_PROTOCOL|X)", 0..3));
    let mounts = proptest::option::of(proptest::collection::vec("(v1|v2|dapr-unix-domain-socket)", 0..2));
    ("(app|comp|side)[0-9]?", env, mounts).prop_map(|(name, env, mounts)| {
        let env =
            env.map(|names| names.into_iter().map(|name| json!({"name": name, "value": "1"})).collect::<Vec<_>>());
        let mounts = mounts.map(|names| {
            names.into_iter().map(|name| json!({"name": name, "mountPath": format!("/{name}")})).collect::<Vec<_>>()
        });
        json!({"name": name, "image": "i", "env": env, "volumeMounts": mounts, "unknownField": {"keep": [1, 2]}})
    })
}

fn pod() -> impl Strategy<Value = Value> {
    let annotations = proptest::collection::btree_map(key(), value(), 0..12);
    let volumes = proptest::option::of(proptest::collection::vec(
        "(v1|v2|dapr-identity-token|dapr-components-unix-domain-socket)",
        0..3,
    ));
    let labels = proptest::option::of(proptest::collection::btree_map("[a-z]{1,5}", "[a-z]{1,5}", 0..3));
    let containers = proptest::collection::vec(container(), 0..4);
    let init = proptest::option::of(proptest::collection::vec(container(), 0..2));
    (annotations, volumes, labels, containers, init).prop_map(|(annotations, volumes, labels, containers, init)| {
        let mut all: BTreeMap<String, String> =
            annotations.into_iter().map(|(key, value)| (key.to_owned(), value)).collect();
        all.insert("dapr.io/enabled".to_owned(), "true".to_owned());
        all.insert("dapr.io/app-id".to_owned(), "app".to_owned());
        let volumes = volumes
            .map(|names| names.into_iter().map(|name| json!({"name": name, "emptyDir": {}})).collect::<Vec<_>>());
        json!({
            "apiVersion": "v1", "kind": "Pod",
            "metadata": {"annotations": all, "labels": labels, "futureField": "kept"},
            "spec": {"containers": containers, "initContainers": init, "volumes": volumes, "futureSpec": {"a": null}},
        })
    })
}

fn components() -> Vec<ComponentResource> {
    let component = |name: &str, json: &str| ComponentResource {
        name: name.to_owned(),
        container: Some(json.to_owned()),
        scopes: Vec::new(),
    };
    vec![
        component(
            "c1",
            r#"{"image":"i1","volumeMounts":[{"name":"new","mountPath":"/n"},{"name":"v1","mountPath":"/v"}]}"#,
        ),
        component("app", r#"{"image":"i2"}"#),
        component("c3", "nonsense"),
    ]
}

fn answered(pod: &Value) -> Reviewed {
    support::answered(&config(&chart_env(), &[]).unwrap(), pod, &components())
}

fn injected(pod: &Value) -> Value {
    patched(pod, &answered(pod))
}

/// Whether `after` has everything in `before`. A list must start with the former one.
fn survives(before: &Value, after: &Value) -> bool {
    match (before, after) {
        (Value::Object(before), Value::Object(after)) => {
            before.iter().all(|(key, value)| after.get(key).is_some_and(|found| survives(value, found)))
        }
        (Value::Array(before), Value::Array(after)) => {
            before.len() <= after.len() && before.iter().zip(after).all(|(before, after)| survives(before, after))
        }
        // An absent list or map may have been created.
        (Value::Null, Value::Null | Value::Array(_) | Value::Object(_)) => true,
        (before, after) => before == after,
    }
}

/// Where the injector adds something to a pod, as JSON pointers. `0` stands for every index.
const ADDED: [&str; 18] = [
    "/metadata/labels",
    "/metadata/labels/dapr.io~1sidecar-injected",
    "/metadata/labels/dapr.io~1app-id",
    "/metadata/labels/dapr.io~1metrics-enabled",
    "/spec/volumes",
    "/spec/volumes/-",
    "/spec/containers",
    "/spec/containers/-",
    "/spec/containers/0/env",
    "/spec/containers/0/env/-",
    "/spec/containers/0/volumeMounts",
    "/spec/containers/0/volumeMounts/-",
    "/spec/initContainers",
    "/spec/initContainers/-",
    "/spec/initContainers/0/env",
    "/spec/initContainers/0/env/-",
    "/spec/initContainers/0/volumeMounts",
    "/spec/initContainers/0/volumeMounts/-",
];

/// Any JSON value.
fn anything() -> impl Strategy<Value = Value> {
    let odd =
        [json!(null), json!(true), json!(-1), json!(1e300), json!([]), json!([null]), json!({}), json!({"": null})];
    prop_oneof![proptest::sample::select(odd.to_vec()), "\\PC{0,12}".prop_map(Value::from)]
}

/// Replaces the value at the position `at`, counted depth first, by `by`. Changes nothing if there are fewer values.
fn replace(value: &mut Value, at: &mut usize, by: &Value) {
    if *at == 0 {
        value.clone_from(by);
        *at = usize::MAX;
        return;
    }
    *at -= 1;
    match value {
        Value::Array(items) => items.iter_mut().for_each(|item| replace(item, at, by)),
        Value::Object(fields) => fields.values_mut().for_each(|field| replace(field, at, by)),
        _ => {}
    }
}

/// Whether the places to which the patch adds are objects. The API server sends no other pods, but serde also accepts
/// an empty list as a struct without fields.
fn has_objects_in_place(spec: &Value) -> bool {
    let containers = ["containers", "initContainers"].map(|list| spec[list].as_array());
    spec.is_object() && containers.into_iter().flatten().flatten().all(Value::is_object)
}

fn with_context<T>(ask: impl FnOnce(&ReviewContext<'_>) -> T) -> T {
    let config = config(&chart_env(), &[]).unwrap();
    let components = BTreeMap::from([("shop".to_owned(), components())]);
    let cluster = ClusterState { components, ..ClusterState::default() };
    ask(&support::context(&config.installation, &AllowedUsers::new(Vec::new()), &cluster))
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn injection_is_idempotent(pod in pod()) {
        let again = answered(&injected(&pod));
        prop_assert_eq!(again.outcome, Outcome::HasSidecar);
        prop_assert!(again.answer.patch().is_none());
    }

    #[test]
    fn injection_removes_nothing(pod in pod()) {
        let after = injected(&pod);
        prop_assert!(survives(&pod, &after), "{pod}\n{after}");
    }

    #[test]
    fn injection_changes_no_other_field(pod in pod()) {
        let patch = json!(answered(&pod).answer.patch());
        for operation in patch.as_array().unwrap() {
            let parts = operation["path"].as_str().unwrap().split('/');
            let parts = parts.map(|part| if part.parse::<usize>().is_ok() { "0" } else { part });
            let place = parts.collect::<Vec<_>>().join("/");
            prop_assert!(operation["op"] == "add" && ADDED.contains(&place.as_str()), "{operation}");
        }
    }

    #[test]
    fn an_injected_pod_has_one_sidecar_and_unique_volumes(pod in pod()) {
        let after = injected(&pod);
        let spec = &after["spec"];
        let sidecars = [names(&spec["containers"]), names(&spec["initContainers"])].concat();
        prop_assert_eq!(sidecars.iter().filter(|name| **name == "daprd").count(), 1);
        let before = names(&pod["spec"]["volumes"]);
        let mut added: Vec<_> = names(&spec["volumes"]).into_iter().skip(before.len()).collect();
        added.sort_unstable();
        let count = added.len();
        added.dedup();
        prop_assert_eq!(added.len(), count, "{}", spec["volumes"]);
        prop_assert!(added.iter().all(|name| !before.contains(name)), "{}", spec["volumes"]);
    }

    #[test]
    fn the_same_pod_gets_the_same_patch(pod in pod()) {
        prop_assert_eq!(answered(&pod).answer.to_json(), answered(&pod).answer.to_json());
    }

    #[test]
    fn every_value_of_an_argument_follows_its_flag(pod in pod()) {
        let after = injected(&pod);
        let lists = [&after["spec"]["containers"], &after["spec"]["initContainers"]];
        let mut containers = lists.into_iter().filter_map(Value::as_array).flatten();
        let args = containers.find(|container| container["name"] == "daprd").unwrap()["args"].as_array().unwrap();
        let at = args.iter().position(|arg| arg == "--app-id").unwrap();
        prop_assert_eq!(&args[at + 1], "app");
    }

    #[test]
    fn any_bytes_are_answered(body in proptest::collection::vec(any::<u8>(), 0..200)) {
        let reviewed = with_context(|context| review(&body, context));
        prop_assert!(matches!(reviewed.outcome, Outcome::Denied(_)));
        prop_assert!(with_context(|context| advise(&body, context, Advice::Deny)).answer.is_allowed());
    }

    #[test]
    fn any_value_in_any_place_of_a_review_is_answered(pod in pod(), mut at in 0..120_usize, by in anything()) {
        let user = json!({"username": "system:serviceaccount:kube-system:job-controller", "groups": ["a"]});
        let request = json!({"uid": "u", "kind": {"kind": "Pod"}, "namespace": "shop", "userInfo": user, "object": pod});
        let mut asked = json!({"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "request": request});
        replace(&mut asked, &mut at, &by);
        let reviewed = with_context(|context| review(asked.to_string().as_bytes(), context));
        if reviewed.answer.patch().is_some() && has_objects_in_place(&asked["request"]["object"]["spec"]) {
            patched(&asked["request"]["object"], &reviewed);
        }
    }

    #[test]
    fn any_value_in_any_place_of_a_workload_is_answered(pod in pod(), mut at in 0..120_usize, by in anything()) {
        let mut workload = json!({"kind": "Deployment", "metadata": {"name": "a"}, "spec": {"template": pod}});
        replace(&mut workload, &mut at, &by);
        let asked = json!({"request": {"uid": "u", "namespace": "shop", "object": workload}}).to_string();
        prop_assert!(with_context(|context| advise(asked.as_bytes(), context, Advice::Warn)).answer.is_allowed());
    }
}

fn annotated(text: &str, spec: &Value) -> Value {
    let annotations = json!({"dapr.io/enabled": "true", "dapr.io/app-id": "a", "dapr.io/volume-mounts": text});
    json!({"metadata": {"annotations": annotations}, "spec": spec})
}

#[test]
fn a_pod_larger_than_any_that_runs_is_refused_with_the_reason() {
    for (text, spec, wanted) in [
        ("x".repeat(256 << 10), json!({}), "the pod has more than 262144 bytes of annotations"),
        (String::new(), json!({"containers": vec![json!({}); 1001]}), "the pod has more than 1000 containers"),
        (String::new(), json!({"tolerations": vec![json!({}); 100_000]}), "the pod has more than 100000 values"),
    ] {
        let outcome = answered(&annotated(&text, &spec)).outcome;
        assert!(matches!(&outcome, Outcome::Denied(denial) if denial.to_string() == wanted), "{wanted}: {outcome:?}");
    }
}

/// The API server waits for 10 s by default, and nothing interrupts a review.
#[test]
fn long_lists_do_not_delay_the_review() {
    let volumes: Vec<_> = (0..40_000).map(|number| json!({"name": number.to_string()})).collect();
    let mounts: Vec<_> = (0..18_000).map(|number| format!("39999:/{number}")).collect();
    let pod = annotated(&mounts.join(","), &json!({"containers": [{"name": "app"}], "volumes": volumes}));
    let begun = testkit::clock::ThreadTime::now();
    assert_eq!(answered(&pod).outcome, Outcome::Injected);
    assert!(begun.elapsed() < Duration::from_secs(10), "{:?}", begun.elapsed());
}

#[test]
fn the_core_is_pure() {
    testkit::assert_core_is_pure(env!("CARGO_MANIFEST_DIR"));
}
