//! What the examples do not show: partial views, the other cases of a rule, and what must not be reported.

mod substitution;
mod topics;

use rules::{Finding, Inventory, Kind, Origin, Positions, Severity};
use serde_json::{Value, json};

use crate::{NAMESPACE, inventory, object};

fn resource(kind: &str, spec: &Value) -> Value {
    let version = if kind == "Subscription" { "dapr.io/v2alpha1" } else { "dapr.io/v1alpha1" };
    json!({"apiVersion": version, "kind": kind, "metadata": {"name": "it"}, "spec": spec})
}

fn component(type_name: &str, keys: &Value) -> Value {
    let keys: Value =
        keys.as_object().unwrap().iter().map(|(name, value)| json!({"name": name, "value": value})).collect();
    resource("Component", &json!({"type": type_name, "version": "v1", "metadata": keys}))
}

fn deployment(name: &str, annotations: &Value) -> Value {
    let mut all = json!({"dapr.io/enabled": "true", "dapr.io/app-id": name});
    all.as_object_mut().unwrap().extend(annotations.as_object().unwrap().clone());
    let template = json!({"metadata": {"annotations": all}, "spec": {"containers": [{"name": "app", "image": "app"}]}});
    json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": name}, "spec": {"template": template}})
}

fn with(mut json: Value, field: &str, value: Value) -> Value {
    *field.split('.').fold(&mut json, |at, name| &mut at[name]) = value;
    json
}

fn lines(findings: &[Finding]) -> Vec<String> {
    findings.iter().map(Finding::to_string).collect()
}

/// The findings in a cluster that has only these objects.
fn in_cluster(objects: impl IntoIterator<Item = Value>) -> Vec<String> {
    let mut inventory = Inventory::default();
    objects.into_iter().for_each(|json| inventory.add(object(json)));
    Kind::all().for_each(|kind| inventory.mark_listed(kind, None));
    lines(&rules::analyze(&inventory))
}

#[track_caller]
fn assert_one(found: &[String], wanted: &str) {
    assert!(found.len() == 1 && found[0].contains(wanted), "wanted {wanted}, found {found:#?}");
}

const REFERENCES: &str = "
apiVersion: dapr.io/v1alpha1
kind: Component
metadata: {name: carts}
spec:
  type: state.redis
  version: v1
  metadata: [{name: redisHost, secretKeyRef: {name: valkey}}, {name: redisPassword, secretKeyRef: {name: ../other}}]
scopes: [cart]
---
apiVersion: dapr.io/v2alpha1
kind: Subscription
metadata: {name: orders}
spec: {pubsubname: events, topic: orders, route: /orders}
";

#[test]
fn an_object_is_missing_only_if_it_is_known_to_be_absent() {
    let problems =
        |inventory: &Inventory| rules::analyze(inventory).into_iter().map(|found| found.problem).collect::<Vec<_>>();
    let mut view = inventory(REFERENCES);
    view.mark_listed(Kind::Component, Some("another"));
    view.mark_listed(Kind::Deployment, None);
    let impossible = "there is no Secret \"../other\" in namespace \"shop\"";
    assert_eq!(problems(&view), [impossible]);

    assert_eq!(view.wanted_secrets(), [(NAMESPACE.to_owned(), "valkey".to_owned())]);
    view.mark_absent(Kind::Secret, NAMESPACE, "valkey");
    view.mark_listed(Kind::Component, Some(NAMESPACE));
    let [secret, pubsub] =
        ["Secret \"valkey\"", "Component \"events\""].map(|it| format!("there is no {it} in namespace \"shop\""));
    assert_eq!(problems(&view), [&secret, impossible, &pubsub]);
}

#[test]
fn of_a_secret_only_the_names_of_its_keys_are_kept() {
    let metadata = json!({"name": "valkey", "annotations": {"copy": "hunter2"}});
    let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "data": {"a": "hunter2"}, "stringData": {"b": "hunter2"}});
    let kept = object(secret);
    assert_eq!(kept.json()["data"], json!({"a": false, "b": false}));
    assert!(!format!("{kept:?}").contains("hunter2"));
}

#[test]
fn an_annotation_suppresses_rules_by_code() {
    let wrong = component("state.redis", &json!({"redisHost": "a", "redisPassword": "b", "colour": "c"}));
    let annotations = json!({rules::SUPPRESS_ANNOTATION: "DAPR9999, dapr1008"});
    assert_eq!(rules::check(&object(wrong.clone())).len(), 2);
    assert_one(&lines(&rules::check(&object(with(wrong, "metadata.annotations", annotations)))), "DAPR1005");
}

#[test]
fn valid_components_cause_no_finding() {
    for (type_name, keys) in [
        ("binarystore.azure.blobstorage", json!({"any": 1})),
        ("search.meilisearch", json!({"any": 1})),
        ("vector.meilisearch", json!({"any": 1})),
        (
            "state.Redis",
            json!({"REDISHOST": "a", "redisDB": 1, "enableTLS": true, "dialTimeout": "500", "keyPrefix": "shop"}),
        ),
        ("state.postgres", json!({"connectionString": "host=db user=shop", "actorStateStore": "true"})),
        (
            "bindings.azure.storagequeues",
            json!({"storageAccount": "a", "queue": "b", "direction": "input", "route": "/q"}),
        ),
        (
            "pubsub.kafka",
            json!({"brokers": "a", "authRequired": false, "backOffMaxRetries": 3, "consumerID": "{podName}"}),
        ),
        ("pubsub.pulsar", json!({"host": "pulsar:6650", "orders.avroschema": "{}"})),
        ("bindings.graphql", json!({"endpoint": "http://a", "header:x-own": "b"})),
    ] {
        assert_eq!(lines(&rules::check(&object(component(type_name, &keys)))), [""; 0], "{type_name}");
    }
}

#[test]
fn one_object_alone_shows_these_mistakes() {
    let resiliency =
        |policies: Value, targets: Value| resource("Resiliency", &json!({"policies": policies, "targets": targets}));
    let configuration = |spec: Value| resource("Configuration", &spec);
    let memory = || component("state.in-memory", &json!({}));
    let rule = json!({"pubsubname": "a", "topic": "b", "routes": {"rules": [{"match": "evnt.a", "path": "/"}], "default": "/"}});
    let applied =
        json!({"kubectl.kubernetes.io/last-applied-configuration": with(memory(), "scope", json!(["a"])).to_string()});
    for (json, wanted) in [
        (with(memory(), "spec.scopes", json!(["a"])), "the scopes at the top of the object"),
        (
            with(memory(), "metadata.annotations", applied),
            "DAPR1001 scope: there is no field \"scope\"; write \"scopes\"",
        ),
        (with(memory(), "metadata.namspace", json!("a")), "write \"namespace\""),
        (with(memory(), "kind", json!("Components")), "write \"Component\""),
        (with(memory(), "apiVersion", json!("dapr.oi/v1alpha1")), "write \"dapr.io/v1alpha1\""),
        (with(memory(), "apiVersion", json!(null)), "write \"dapr.io/v1alpha1\""),
        (with(memory(), "scopes", json!("a")), "it is a string, but must be a list"),
        (with(memory(), "spec.version", json!("v1.0")), "has no version \"v1.0\"; write v1"),
        (with(memory(), "spec.initTimeout", json!("5")), "the default of 5s applies"),
        (
            component("binding.s3", &json!({})),
            "error: Component shop/it: DAPR1003 spec.type: there is no component type \"binding.s3\"; write \"bindings.aws.s3\"",
        ),
        (component("state.own", &json!({})), "warning: Component shop/it: DAPR1003"),
        (component("state.postgresql", &json!({"connectionString": "postgres://a:b@db/c"})), "DAPR1008"),
        (component("state.in-memory", &json!({"outboxPublishTopic": "a"})), "add outboxPublishPubsub"),
        (component("pubsub.in-memory", &json!({"publishingScopes": "a=b;c"})), "\"c\" has no \"=\""),
        (resource("Subscription", &rule), "no variable \"evnt\"; write \"event\""),
        (resource("Subscription", &json!({"pubsubname": "a", "topic": "b"})), "there is no route"),
        (resiliency(json!({"retries": {"a": {"policy": "linear"}}}), json!({})), "write constant or exponential"),
        (
            resiliency(json!({"retries": {"a": {"matching": {"httpStatusCodes": "429, 500"}}}}), json!({})),
            "\" 500\" is not a status code",
        ),
        (
            resiliency(json!({"circuitBreakers": {"a": {"trip": "consecutiveFailure > 5"}}}), json!({})),
            "write \"consecutiveFailures\"",
        ),
        (
            resiliency(json!({"circuitBreakers": {"a": {}}}), json!({"actors": {"A": {"circuitBreaker": "a"}}})),
            "set circuitBreakerScope",
        ),
        (resiliency(json!({}), json!({"apps": {"a": {"retry": "few"}}})), "warning: Resiliency shop/it: DAPR3004"),
        (configuration(json!({"tracing": {"samplingRate": "10%"}})), "one request in 10,000"),
        (configuration(json!({"accessControl": {"defaultAction": "allowed"}})), "it is read as deny"),
        (
            configuration(json!({"accessControl": {"policies": [{"appId": "a", "trustDomain": "b"}]}})),
            "has no namespace",
        ),
        (configuration(json!({"secrets": {"scopes": [{"storeName": "a"}, {"storeName": "a"}]}})), "has two scopes"),
        (configuration(json!({"api": {"denied": [{"name": "state", "version": "v1"}]}})), "add protocol"),
        (configuration(json!({"features": [{"name": "HotRelaod", "enabled": true}]})), "write \"HotReload\""),
        (deployment("a", &json!({"dapr.io/enabled": "yes", "note": null})), "no sidecar is injected"),
        (deployment("a", &json!({"dapr.io/enabled": true})), "put the value in quotes"),
        (deployment("a", &json!({"dapr.io/app-port": "x", "note": null})), "DAPR5005"),
    ] {
        assert_one(&lines(&rules::check(&object(json))), wanted);
    }
}

#[test]
fn an_app_must_get_what_its_resources_refer_to() {
    let apps = || ["cart", "orders"].map(|name| deployment(name, &json!({"dapr.io/app-port": "80"})));
    let named = |json, name: &str, scopes: Value| with(with(json, "metadata.name", name.into()), "scopes", scopes);
    let bus =
        || named(component("pubsub.in-memory", &json!({"subscriptionScopes": "orders="})), "bus", json!(["orders"]));
    let subscription = |scopes| {
        named(resource("Subscription", &json!({"pubsubname": "bus", "topic": "a", "route": "/"})), "s", scopes)
    };
    let found = |objects: [Value; 2]| in_cluster(apps().into_iter().chain(objects));

    assert_one(
        &found([bus(), subscription(json!(["cart"]))]),
        "app \"cart\" is not in the scopes of Component \"bus\"",
    );
    assert_one(&found([bus(), subscription(json!(["orders"]))]), "does not let app \"orders\" subscribe");
    assert_eq!(found([bus(), subscription(json!([]))]), [""; 0]);
    let store = |name, scopes| named(component("state.in-memory", &json!({"actorStateStore": "true"})), name, scopes);
    assert_one(&found([store("bus", json!([])), subscription(json!([]))]), "has the type \"state.in-memory\"");
    assert_one(&found([store("a", json!(["cart"])), store("b", json!([]))]), "Component shop/b: DAPR1016");
    assert_one(&found([store("a", json!([])), store("b", json!(["cart"]))]), "Component shop/b: DAPR1016");
}

#[test]
fn the_mistake_of_a_workload_is_not_repeated_for_its_pods() {
    let workload = deployment("cart", &json!({"dapr.io/config": "absent"}));
    let pod = |name: &str| {
        let pod = with(with(workload["spec"]["template"].clone(), "kind", "Pod".into()), "apiVersion", "v1".into());
        with(with(pod, "metadata.name", name.into()), "metadata.ownerReferences", json!([{"kind": "ReplicaSet"}]))
    };
    assert_one(&in_cluster([pod("a"), pod("b"), workload.clone()]), "Deployment shop/cart: DAPR4001");
    assert_one(&in_cluster([pod("a"), pod("b")]), "Pod shop/a: DAPR4001");
}

#[test]
fn service_account_and_namespace_count_for_the_token_of_a_pod() {
    let account = json!({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "default"}, "automountServiceAccountToken": false});
    let defaults = json!({"name": NAMESPACE, "annotations": {"dapr.io/disable-builtin-k8s-secret-store": "true"}});
    let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": defaults});
    let app = deployment("cart", &json!({}));
    assert_one(
        &in_cluster([account.clone(), app.clone()]),
        "its ServiceAccount has automountServiceAccountToken: false",
    );
    assert_eq!(in_cluster([account, app, namespace]), [""; 0]);
}

#[test]
fn a_finding_concerns_the_apps_that_get_its_object() {
    let wrong = component("state.reddis", &json!({}));
    let [for_all, scoped] =
        [wrong.clone(), with(wrong, "scopes", json!(["cart"]))].map(|json| rules::check(&object(json)).remove(0));
    assert_eq!(for_all.severity, Severity::Error);
    assert!(for_all.concerns(NAMESPACE, "orders") && !for_all.concerns("another", "orders"));
    assert!(scoped.concerns(NAMESPACE, "cart") && !scoped.concerns(NAMESPACE, "orders"));
}

#[test]
fn a_port_is_a_number_however_it_is_written() {
    let declaring = |port: Value| {
        let containers = json!([{"name": "app", "ports": [{"containerPort": port}]}]);
        let app =
            with(deployment("a", &json!({"dapr.io/app-port": "80"})), "spec.template.spec.containers", containers);
        lines(&rules::check(&object(app)))
    };
    assert_eq!([declaring(json!(80.0)), declaring(json!(null))].concat(), [""; 0]);
    assert_one(&declaring(json!(8080)), "declare 8080, not 80");
}

#[test]
fn a_missing_secret_keeps_a_configuration_from_its_sidecars() {
    let header = json!({"name": "key", "secretKeyRef": {"name": "absent", "key": "a"}});
    let otel = json!({"endpointAddress": "a:1", "protocol": "grpc", "isSecure": false, "headers": [header]});
    let configuration = resource("Configuration", &json!({"tracing": {"samplingRate": "1", "otel": otel}}));
    let app = deployment("cart", &json!({"dapr.io/config": "it"}));
    assert_one(&in_cluster([configuration, app]), "sidecars that name it do not start");
}

/// A pod of the app `cart` that has been ready since ten o'clock, and its Configuration.
fn running(version: &str, hot_reload: Option<bool>) -> [Value; 2] {
    let pod = json!({
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": "cart", "annotations": {"dapr.io/enabled": "true", "dapr.io/config": "it"}},
        "spec": {"initContainers": [{"name": "daprd", "image": format!("host:5000/daprd:{version}")}]},
        "status": {"conditions": [{"type": "Ready", "status": "True", "lastTransitionTime": "2026-01-01T10:00:00Z"}]},
    });
    let features: Value = hot_reload.iter().map(|enabled| json!({"name": "HotReload", "enabled": enabled})).collect();
    [pod, resource("Configuration", &json!({ "features": features }))]
}

#[test]
fn a_sidecar_misses_new_resources_of_the_kinds_that_it_does_not_reload() {
    let both = ["Component", "Resiliency"];
    for (version, hot_reload, missed) in [
        ("1.17.5", None, &both[..]),
        ("1.17.5", Some(true), &both[1..]),
        ("1.18.0", None, &[]),
        ("1.18.0", Some(false), &both),
        ("edge", None, &[]),
    ] {
        let resiliency = resource("Resiliency", &json!({"policies": {}, "targets": {}}));
        let new = [component("state.in-memory", &json!({})), resiliency]
            .map(|json| with(json, "metadata.creationTimestamp", "2026-01-01T11:00:00Z".into()));
        let found = in_cluster(running(version, hot_reload).into_iter().chain(new));
        let kinds: Vec<_> = found.iter().filter_map(|line| line.strip_prefix("warning: ")?.split(' ').next()).collect();
        assert_eq!(kinds, missed, "{version} {hot_reload:?}: {found:?}");
    }
}

#[test]
fn only_a_later_change_of_the_content_is_missed_and_only_in_the_scopes() {
    let found = |generation: u8, field: &str, time: &str, app: &str| {
        let written = json!([{"time": format!("2026-01-01T{time}:00Z"), "fieldsV1": {field: {}}}]);
        let metadata = json!({"name": "it", "generation": generation, "managedFields": written});
        let store = with(with(component("state.in-memory", &json!({})), "metadata", metadata), "scopes", json!([app]));
        in_cluster(running("1.16.5", None).into_iter().chain([store, deployment("other", &json!({}))]))
    };
    assert_one(&found(2, "f:spec", "11:00", "cart"), "info: Component shop/it: DAPR6001 it was written after");
    let unchanged = [
        found(1, "f:spec", "11:00", "cart"),
        found(2, "f:status", "11:00", "cart"),
        found(2, "f:spec", "10:00", "cart"),
        found(2, "f:spec", "11:00", "other"),
    ];
    assert_eq!(unchanged.concat(), [""; 0]);
}

#[test]
fn rarer_mistakes_of_one_object_are_found_too() {
    let configuration = |spec: Value| resource("Configuration", &spec);
    let policy = |verb| json!({"appId": "a", "namespace": "b", "trustDomain": "c", "operations": [{"name": "/", "action": "allow", "httpVerb": [verb]}]});
    let access = |policies: &[Value]| configuration(json!({"accessControl": {"policies": policies}}));
    let scope = |scope: Value| configuration(json!({"secrets": {"scopes": [scope]}}));
    let otel = json!({"endpointAddress": "a:1", "protocol": "otlp", "isSecure": false});
    let breaker = json!({"policies": {"circuitBreakers": {"a": {"trip": "requests >"}}}, "targets": {}});
    let first_version = json!({
        "apiVersion": "dapr.io/v1alpha1",
        "kind": "Subscription",
        "metadata": {"name": "it", "annotations": {"dapr.io/v2alpha1-form": r#"{"rules": [{"match": "true"}]}"#}},
        "spec": {"pubsubname": "a", "topic": "b", "route": "/"},
    });
    for (json, wanted) in [
        (configuration(json!({"tracing": {"samplingRate": "1", "otel": otel}})), "write http or grpc"),
        (access(&[policy("GET"), policy("PUT")]), "\"a\" has two policies"),
        (access(&[policy("get")]), "write \"GET\""),
        (scope(json!({"storeName": "a", "defaultAccess": "none"})), "\"none\" is not a valid access"),
        (scope(json!({"storeName": "a", "allowedSecrets": ["b"], "deniedSecrets": ["c"]})), "deniedSecrets is ignored"),
        (with(configuration(json!({})), "metadata", json!({})), "the object has no name"),
        (resource("Subscription", &json!({"pubsubname": "a", "topic": "b", "routes": null})), "there is no route"),
        (resource("Resiliency", &breaker), "this is not CEL"),
        (first_version, "the stored Subscription has routing rules"),
    ] {
        assert_one(&lines(&rules::check(&object(json))), wanted);
    }
}

#[test]
fn rarer_mistakes_between_objects_are_found_too() {
    let app = || with(deployment("cart", &json!({"dapr.io/config": "it"})), "spec.replicas", 2.into());
    let configuration = |spec: Value| resource("Configuration", &spec);
    let pipeline =
        || configuration(json!({"httpPipeline": {"handlers": [{"name": "it", "type": "middleware.http.uppercase"}]}}));
    let for_another = with(component("middleware.http.uppercase", &json!({})), "scopes", json!(["other"]));
    let caller =
        json!({"accessControl": {"policies": [{"appId": "carts", "namespace": NAMESPACE, "trustDomain": "public"}]}});
    let target = resource("Resiliency", &json!({"policies": {}, "targets": {"components": {"absent": {}}}}));
    let store = component("state.in-memory", &json!({"actorStateStore": "true"}));
    for (objects, wanted) in [
        (vec![pipeline()], "DAPR4003 spec.httpPipeline.handlers[0].name: there is no Component \"it\""),
        (vec![pipeline(), for_another, deployment("other", &json!({}))], "app \"cart\" is not in the scopes"),
        (vec![configuration(caller)], "there is no app \"carts\" in namespace \"shop\"; write \"cart\""),
        (vec![configuration(json!({})), target], "DAPR3001 spec.targets.components.absent"),
        (vec![configuration(json!({})), store], "each of the 2 pods of app \"cart\" has its own store"),
    ] {
        assert_one(&in_cluster(objects.into_iter().chain([app()])), wanted);
    }
}

#[test]
fn an_object_in_two_files_is_a_mistake_only_if_they_differ() {
    let found = |second: &str| {
        let mut inventory = Inventory::default();
        for (file, type_name) in [("a.yaml", "state.in-memory"), ("b.yaml", second)] {
            let origin = Origin { file: file.into(), positions: Positions::default() };
            inventory.add(object(component(type_name, &json!({}))).with_origin(origin));
        }
        lines(&rules::analyze(&inventory))
    };
    assert_one(&found("pubsub.in-memory"), "another Component \"it\" is defined in a.yaml");
    assert_eq!(found("state.in-memory"), [""; 0]);
}

#[test]
fn scopes_in_a_namespace_without_apps_are_checked_only_on_request() {
    let mut inventory = Inventory::default();
    inventory.add(object(with(component("state.in-memory", &json!({})), "scopes", json!(["cart"]))));
    Kind::all().for_each(|kind| inventory.mark_listed(kind, None));
    let codes =
        |inventory: &Inventory| rules::analyze(inventory).iter().map(|found| found.rule.code).collect::<Vec<_>>();
    assert_eq!(codes(&inventory), ["DAPR1013"]);
    inventory.always_check_scopes();
    assert_eq!(codes(&inventory), ["DAPR1013", "DAPR1014"]);
}

#[test]
fn the_condition_of_an_effect_does_not_follow_the_word_otherwise() {
    let resiliency = resource("Resiliency", &json!({"targets": {"apps": {"cart": {"retry": "twice"}}}}));
    for json in [resiliency, component("state.our-own-store", &json!({}))] {
        let text = lines(&rules::check(&object(json))).join("\n");
        assert!(text.contains(", unless ") && !text.contains("otherwise unless"), "{text}");
    }
}

#[test]
fn a_pluggable_component_may_have_a_name_like_a_built_in_one() {
    let yaml = "
{apiVersion: dapr.io/v1alpha1, kind: Component, metadata: {name: a}, spec: {type: state.myredis, version: v1, metadata: []}}
---
apiVersion: v1
kind: Pod
metadata: {name: app, annotations: {dapr.io/enabled: 'true', dapr.io/pluggable-components: store}}
spec: {containers: [{name: app}, {name: store}]}";
    assert_eq!(rules::analyze(&inventory(yaml)), []);
}

#[test]
fn a_value_is_a_warning_only_if_the_component_fails_with_it() {
    let kafka = |key: &str, value: &str| {
        component("pubsub.kafka", &with(json!({"brokers": "a", "authType": "None"}), key, value.into()))
    };
    let optional = with(kafka("authType", "passwrd"), "spec.ignoreErrors", true.into());
    for (json, severity, wanted) in [
        (kafka("authType", "passwrd"), Severity::Warning, "write \"password\""),
        (optional, Severity::Info, "sidecars start without the component"),
        (kafka("saslMechanism", "SCRAM-SHA-256"), Severity::Info, "write \"SHA-256\""),
        (kafka("brokers", ""), Severity::Warning, "brokers is empty"),
        (kafka("brokers", "a:1,127.0.0.1:2"), Severity::Info, "DAPR1031"),
        (component("state.postgresql", &json!({})), Severity::Warning, "needs the key connectionString"),
        (component("state.sqlite", &json!({"connectionString": ""})), Severity::Info, "connectionString is empty"),
    ] {
        let found = rules::check(&object(json));
        assert!(found[0].severity == severity && found[0].summary().contains(wanted), "{wanted}: {found:#?}");
    }
    for json in [
        kafka("authType", "certificate"),
        kafka("saslMechanism", "plaintext"),
        kafka("brokers", "localhost.example.com:1"),
        component("state.postgresql", &json!({"host": "db"})),
        component("state.sqlite", &json!({"url": "a.db"})),
    ] {
        assert_eq!(lines(&rules::check(&object(json))), [""; 0]);
    }
}

#[test]
fn a_placeholder_in_a_file_is_no_credential_and_no_wrong_value() {
    for text in ["${PASSWORD}", "$PASSWORD", "<password>", "{{ a }}", "#{a}#", "__A__", "YOUR_PASSWORD", "*****"] {
        let json = component("state.redis", &json!({"redisHost": "a", "redisPassword": text, "redisDB": text}));
        let origin = Origin { file: "a.yaml".into(), positions: Positions::default() };
        assert_eq!(lines(&rules::check(&object(json).with_origin(origin))), [""; 0], "{text}");
    }
}

#[test]
fn one_mistake_gives_one_finding() {
    let secret = json!([{"name": "keyPrefix", "secretKeyRef": {"name": "A_B"}}]);
    let store = with(component("state.in-memory", &json!({})), "spec.metadata", secret);
    let untyped = resource("Component", &json!({"type": "state.in-memory", "metadata": []}));
    let subscription = |route: &str| resource("Subscription", &json!({"pubsubname": "it", "topic": "a", route: "/"}));
    for (objects, wanted) in [
        (vec![with(store.clone(), "auth.secretstore", "env".into())], "write \"secretStore\""),
        (vec![with(store, "spec.auth.secretStore", "env".into())], "the auth at the top"),
        (vec![with(untyped, "version", "v1".into())], "spec.version, move it there"),
        (vec![component("state.redis", &json!({"host": "a"}))], "write \"redisHost\""),
        (vec![component("pubsb.in-memory", &json!({})), subscription("route")], "write \"pubsub.in-memory\""),
        (vec![component("pubsub.in-memory", &json!({})), subscription("Route")], "write \"route\""),
    ] {
        assert_one(&in_cluster(objects.into_iter().chain([deployment("cart", &json!({}))])), wanted);
    }
}

#[test]
fn the_injectors_warnings_about_images_components_and_defaults_are_found_too() {
    let old = json!({"dapr.io/sidecar-image": "daprd:1.16.5", "dapr.io/actors-disseminate-timeout": "20s"});
    assert_one(&in_cluster([deployment("cart", &old)]), "error: Deployment shop/cart: DAPR5004");

    let with_component = |more: Value, mount_path: &str| {
        let mut annotations = json!({"dapr.io/pluggable-components": "app"});
        annotations.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        let mut workload = with(deployment("cart", &annotations), "spec.template.spec.volumes", json!([{"name": "a"}]));
        workload["spec"]["template"]["spec"]["containers"][0]["volumeMounts"] =
            json!([{"name": "a", "mountPath": mount_path}]);
        in_cluster([workload])
    };
    assert_eq!(with_component(json!({}), "/a"), [""; 0]);
    assert_one(
        &with_component(json!({"dapr.io/enable-native-sidecar": "true"}), "/a"),
        "info: Deployment shop/cart: DAPR5004",
    );
    assert_one(&with_component(json!({}), "/tmp/dapr-components-sockets"), "mounts another volume");
    let mounted = json!({"dapr.io/volume-mounts": "a:/tmp/dapr-components-sockets"});
    assert_one(&with_component(mounted, "/a"), "two volumes are mounted");

    let metadata = json!({"name": NAMESPACE, "annotations": {"dapr.io/log-levl": "debug"}});
    let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": metadata});
    assert_one(&in_cluster([namespace]), "info: Namespace shop/shop: DAPR5003");
    let declared = with(
        component("state.in-memory", &json!({})),
        "metadata.annotations",
        json!({"dapr.io/component-container": "{"}),
    );
    assert_one(&lines(&rules::check(&object(declared))), "info: Component shop/it: DAPR5005");
}

#[test]
fn mistakes_from_public_repositories_get_one_finding_with_a_fix_that_leads_somewhere() {
    let redis = |keys| component("pubsub.redis", &keys);
    let target = |targets| resource("Resiliency", &json!({"policies": {"timeouts": {"t": "5s"}}, "targets": targets}));
    let wildcard =
        json!({"accessControl": {"policies": [{"appId": "*", "namespace": "shop", "trustDomain": "public"}]}});
    let pod = |field: &str, value| with(deployment("a", &json!({})), &format!("spec.template.spec.{field}"), value);
    let (error, warning, note) = (Severity::Error, Severity::Warning, Severity::Info);
    for (json, severity, fix) in [
        (resource("Configuration", &json!({"mtls": {"enabled": false}})), error, "remove spec.mtls"),
        (target(json!({"apps": {"cart": {"outbound": {"timeout": "t"}}}})), error, "up one level"),
        (target(json!({"components": {"store": {"timeout": "t"}}})), error, "into inbound or outbound"),
        (redis(json!({"redisHost": "a:1", "deadLetterTopic": "b"})), warning, "of the Subscription"),
        (redis(json!({"redisHost": "a:1", "initTimeout": "5s"})), warning, "spec.initTimeout"),
        (redis(json!({"redisHost": "a:1", "redisPassword": "{env:A}"})), warning, "envRef"),
        (redis(json!({"redisHost": "redis://:hunter2@a:1"})), warning, "only host:port"),
        (
            component("pubsub.kafka", &json!({"brokers": "a:1", "authType": "password", "saslUsername": "a"})),
            warning,
            "saslPassword",
        ),
        (component("pubsub.rabbitmq", &json!({"host": "amqp://a:hunter2@r:5672"})), note, "secretKeyRef"),
        (
            with(redis(json!({"redisHost": "a:1"})), "metadata.annotations", json!({"dapr.io/scopes": "a"})),
            note,
            "field scopes",
        ),
        (resource("Configuration", &wildcard), note, "defaultAction"),
        (with(pod("hostNetwork", json!(true)), "kind", json!("DaemonSet")), note, "dnsPolicy: ClusterFirstWithHostNet"),
        (
            pod("containers", json!([{"name": "proxy", "ports": [{"containerPort": 9090}]}])),
            note,
            "dapr.io/metrics-port",
        ),
    ] {
        let found = rules::analyze(&inventory(&json.to_string()));
        assert!(matches!(&found[..], [one] if one.severity == severity && one.fix.contains(fix)), "{json}: {found:#?}");
        assert!(!lines(&found).concat().contains("hunter2"));
    }
}

#[test]
fn a_field_that_the_api_server_has_kept_exists() {
    let newer = with(component("state.in-memory", &json!({})), "spec.priority", json!(3));
    let applied = with(newer.clone(), "scope", json!(["a"])).to_string();
    let live =
        with(newer, "metadata.annotations", json!({"kubectl.kubernetes.io/last-applied-configuration": applied}));
    assert_one(&lines(&rules::check(&rules::Object::accepted(live, NAMESPACE).unwrap())), "no field \"scope\"");
}
