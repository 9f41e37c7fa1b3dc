//! Follows the printed fix of each rule's example to the letter, and expects that no finding is left. A fix that
//! only replaces an annotation must also leave daprd with the same settings.

use rules::Finding;
use rules::rule::ALL;
use rules::sidecar::options::Options;
use rules::sidecar::pod::Pod;
use serde_json::{Value, json};

use crate::documents;
use crate::examples::{RIGHT, example, findings_in, without};

/// What a reader does who is told the words on the left. A changed fix needs a new line here.
///
/// `PLACE = YAML` sets or appends, and `PLACE` alone removes. A place is a JSON pointer into the list of objects, `.` for
/// the finding's field, `..` for its parent, or `@NAME` for the annotation `dapr.io/NAME` of the last object's pods.
const EDITS: &str = r#"
add version: v1 | ./version = v1
add an entry with the name authType | ./- = {name: authType, value: none}
write a duration such as 5s | . = 5s
put it into a Secret, and use secretKeyRef | . | ../secretKeyRef = {name: a, key: b}
create the Secret "valkey" with the key "password" | /- = {apiVersion: v1, kind: Secret, metadata: {name: valkey}, data: {password: YQ==}}
write key: "password" | ./key = password
let one of the stores read a Kubernetes Secret | /0/auth
move it to the namespace of its apps | /0/metadata/namespace = other
keep actorStateStore in only one store | .
give it a state store with actorStateStore: "true" | /0/spec/metadata/- = {name: actorStateStore, value: "true"}
such as state.postgresql or state.redis | /0/spec/type = state.redis | /0/spec/metadata/0/name = redisHost
write a schedule such as "0 3 * * *" | . = "0 3 * * *"
scope it to an app with one replica | /1/spec/replicas = 1
remove consumerID from the Component | /0/spec/metadata/1
remove the key | ..
remove ignoreErrors | .
put the value in quotes | . = "8080"
remove or rename one of them | ..
write one of these values | . = oldest
write the name of the server's Service | . = valkey:6379
unless that is meant, write the name of the namespace | . = valkey.shop.svc:6379
store the value without it | /1/data/password = ZXhhbXBsZQ==
create a Component "events" of a type pubsub.* | /- = {apiVersion: dapr.io/v1alpha1, kind: Component, metadata: {name: events}, spec: {type: pubsub.in-memory, version: v1, metadata: []}}
join them into one, with routes.rules | /1 | /0/spec/routes/rules = [{match: event.data.audit, path: /audit}]
keep one of the two forms | /0/spec/route
add routes.default | /0/spec/routes/default = /a
write a CEL expression such as event.type == "order" | . = event.type == "order"
add dapr.io/app-port to the app's pods | @app-port = "80"
add a Resiliency with an inbound retry for the pub/sub | /- = {apiVersion: dapr.io/v1alpha1, kind: Resiliency, metadata: {name: a}, spec: {policies: {retries: {few: {maxRetries: 3}}}, targets: {components: {events: {inbound: {retry: few}}}}}}
add the topic to allowedTopics | /0/spec/metadata/0/value = payments,orders
apply it as dapr.io/v2alpha1 | /1/apiVersion = dapr.io/v2alpha1
name the callers in scopes | /0/scopes = [cart]
define "few" in spec.policies.retries | /0/spec/policies/retries = {few: {maxRetries: 3}}
set maxRetries | /0/spec/policies/retries/steady/maxRetries = 3
set duration, or | ../duration = 5s
name it in the pods' dapr.io/config | @config = settings
write only host:port | . = collector:4318
enable mTLS | /0/spec/mtls/enabled = true
remove spec.mtls | .
move it to the annotations of the pod template | /0/metadata/annotations | /0/spec/template/metadata = {annotations: {dapr.io/enabled: "true", dapr.io/app-id: cart}}
set dapr.io/app-id to at most 58 lower-case | . = cart-api
change one of the settings | . = "8080"
correct the value | . = 512Mi
add it to the pod | /0/spec/template/spec/volumes = [{name: certs}]
create the Secret "cart-token" with the key "token" | /- = {apiVersion: v1, kind: Secret, metadata: {name: cart-token}, data: {token: YQ==}}
add the annotation dapr.io/disable-builtin-k8s-secret-store: "true" | @disable-builtin-k8s-secret-store = "true"
add dapr.io/sidecar-cpu-request | @sidecar-cpu-request = 1m
give each app its own dapr.io/app-id | . = other
remove it, | .
then delete the pod | /0
add dapr.io/enable-app-health-check: "true" | @enable-app-health-check = "true"
or declare the port | /0/spec/template/spec/containers/0/ports/- = {containerPort: 80}
add the annotation dapr.io/enable-native-sidecar: "true" | @enable-native-sidecar = "true"
restart the app's pods | /1/status/conditions/0/lastTransitionTime = "2026-01-02T00:00:00Z"
rename the HTTPEndpoint | . = partner
"#;

/// The JSON pointer of the finding's field.
fn place(objects: &[Value], finding: &Finding) -> String {
    let is_it =
        |one: &Value| one["kind"] == *finding.object.kind_name && one["metadata"]["name"] == *finding.object.name;
    let (plain, quoted) = finding.field.split_once("[\"").unwrap_or((&finding.field, ""));
    let key = quoted.trim_end_matches("\"]").replace('/', "~1");
    let steps = plain.split(['.', '[', ']']).chain([&*key]).filter(|step| !step.is_empty());
    steps.fold(format!("/{}", objects.iter().rposition(is_it).unwrap()), |pointer, step| pointer + "/" + step)
}

/// `None` removes the value, and returns it.
fn set(objects: &mut Value, pointer: &str, value: Option<Value>) -> Option<Value> {
    let (parent, key) = pointer.rsplit_once('/').unwrap();
    match (objects.pointer_mut(parent).unwrap_or_else(|| panic!("no {parent}")), value) {
        (Value::Array(items), None) => return Some(items.remove(key.parse().unwrap())),
        (Value::Array(items), Some(value)) if key == "-" => items.push(value),
        (Value::Array(items), Some(value)) => items[key.parse::<usize>().unwrap()] = value,
        (map, None) => return map.as_object_mut().unwrap().remove(&key.replace("~1", "/")),
        (map, Some(value)) => map[key.replace("~1", "/")] = value,
    }
    None
}

/// `write "WORD"` replaces the name that the problem quotes: that of a field, or a value or a part of it.
fn write(objects: &mut Value, field: &str, problem: &str, word: &str) {
    let (parent, key) = field.rsplit_once('/').unwrap();
    let wrong = problem.split('"').nth(1).or(problem.rsplit(' ').next()).unwrap();
    if key.replace("~1", "/") == wrong {
        let value = set(objects, field, None);
        set(objects, &format!("{parent}/{}", word.replace('/', "~1")), value);
    } else {
        let old = objects.pointer(field).and_then(Value::as_str).filter(|old| old.contains('='));
        let new = old.map_or_else(|| word.into(), |old| old.replace(wrong, word));
        set(objects, field, Some(new.into()));
    }
}

fn follow(objects: Vec<Value>, finding: &Finding) -> Vec<Value> {
    let (field, last, mut objects) = (place(&objects, finding), objects.len() - 1, Value::from(objects));
    if let Some(word) = finding.fix.strip_prefix("write \"").and_then(|rest| rest.strip_suffix('"')) {
        write(&mut objects, &field, &finding.problem, word);
    }
    let mut known = EDITS.lines().filter_map(|line| line.split_once(" | "));
    for edit in
        known.find(|(words, _)| finding.fix.contains(words)).into_iter().flat_map(|(_, edits)| edits.split(" | "))
    {
        let (at, value) = edit.split_once(" = ").map_or((edit, None), |(at, yaml)| (at, documents(yaml).pop()));
        let annotation = format!("/{last}/spec/template/metadata/annotations/dapr.io~1");
        let marks = [("..", field.rsplit_once('/').unwrap().0), (".", &field), ("@", &annotation), ("", "")];
        let pointer = marks.iter().find_map(|(mark, start)| Some(format!("{start}{}", at.strip_prefix(mark)?)));
        set(&mut objects, &pointer.unwrap(), value);
    }
    if let Some((key, value)) = finding.fix.strip_prefix("remove it, and set ").and_then(|rest| rest.split_once(": ")) {
        objects[last]["spec"]["template"]["metadata"]["annotations"][key] = serde_json::from_str(value).unwrap();
    }
    serde_json::from_value(objects).unwrap()
}

/// The protocol of the app, and the limits for bodies and headers in bytes, as daprd's `cmd/daprd/options` computes them
/// from the flags of the workload's sidecar.
fn settings(workload: &Value) -> (Option<&'static str>, [f64; 2]) {
    let pod: Pod = serde_json::from_value(workload["spec"]["template"].clone()).unwrap();
    let options = Options::of(&pod);
    let bytes = |new: Option<&str>, old: Option<i64>, unit: f64| match (
        new,
        old.map_or(4.0, |old| old.to_string().parse().unwrap()),
    ) {
        (Some(new), _) => literals::quantity::parse(new).unwrap(),
        (None, old) => old * if old > 0.0 { unit } else { 1.0 },
    };
    let api = &options.api;
    let body = bytes(api.max_body_size, api.http_max_request_size, 1024.0 * 1024.0);
    (options.app_protocol(), [body, bytes(api.read_buffer_size, api.http_read_buffer_size, 1024.0)])
}

#[test]
fn the_fix_of_a_deprecated_annotation_leaves_daprd_with_the_same_settings() {
    let yaml = without(&example(&rules::rule::DEPRECATED_ANNOTATION), RIGHT);
    for given in [
        "app-ssl=true",
        "app-ssl=true app-protocol=grpc",
        "app-ssl=true app-protocol=h2c",
        "app-ssl=true app-protocol=https",
        "app-ssl=false",
        "http-max-request-size=200",
        "http-max-request-size=-1",
        "http-max-request-size=200 max-body-size=8Mi",
        "http-read-buffer-size=16",
        "http-read-buffer-size=0",
    ] {
        let mut objects = documents(&yaml);
        let annotations = &mut objects[0]["spec"]["template"]["metadata"]["annotations"];
        *annotations = json!({"dapr.io/enabled": "true", "dapr.io/app-id": "cart"});
        for (key, value) in given.split(' ').filter_map(|pair| pair.split_once('=')) {
            annotations[format!("dapr.io/{key}")] = value.into();
        }
        let found = findings_in(objects.clone(), &yaml).remove(0);
        let edited = follow(objects.clone(), &found);
        assert_eq!(settings(&edited[0]), settings(&objects[0]), "{given}: {}", found.fix);
        assert!(findings_in(edited, &yaml).is_empty(), "{given}: {}", found.fix);
    }
}

#[test]
fn the_printed_fix_of_each_example_leaves_no_finding() {
    let mut left = Vec::new();
    for rule in ALL {
        let yaml = without(&example(rule), RIGHT);
        let found = findings_in(documents(&yaml), &yaml).remove(0);
        let edited = follow(documents(&yaml), &found);
        assert!(edited != documents(&yaml), "{}: add a line for `{}` to EDITS", rule.code, found.fix);
        let after = findings_in(edited, &yaml);
        left.extend(after.iter().map(|finding| format!("after `{}`: {finding}", found.fix)));
    }
    assert!(left.is_empty(), "{left:#?}");
}
