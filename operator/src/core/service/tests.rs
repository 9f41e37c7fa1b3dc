use super::*;

fn workload(annotations: &[(&str, &str)]) -> Workload {
    let base = [("dapr.io/enabled", "true"), ("dapr.io/app-id", "order")];
    let text = |(key, value): &(&str, &str)| ((*key).to_owned(), (*value).to_owned());
    Workload {
        key: WorkloadKey { kind: WorkloadKind::Deployment, namespace: "fuse".into(), name: "order-service".into() },
        uid: "u".into(),
        created: 0,
        is_deleted: false,
        replicas: 1,
        selector: serde_json::from_value(json!({ "matchLabels": { "app": "order" } })).unwrap(),
        labels: [("app".to_owned(), "order".to_owned())].into(),
        annotations: base.iter().chain(annotations).map(text).collect(),
    }
}

fn service(annotations: &[(&str, &str)]) -> Value {
    let workload = workload(annotations);
    new_service(&workload, &claim(&workload).unwrap().unwrap(), Mtls::On)
}

fn updated(service: &Value, annotations: &[(&str, &str)]) -> Value {
    let (workload, mut service) = (workload(annotations), service.clone());
    set_owned_fields(&mut service, &workload, &claim(&workload).unwrap().unwrap(), Mtls::On);
    service
}

fn keys(map: &Value) -> Vec<&str> {
    let mut keys: Vec<&str> = map.as_object().unwrap().keys().map(String::as_str).collect();
    keys.sort_unstable();
    keys
}

#[test]
fn a_service_is_what_upstream_writes() {
    assert_eq!(
        service(&[]),
        json!({
            "apiVersion": "v1",
            "kind": "Service",
            "metadata": {
                "name": "order-dapr",
                "namespace": "fuse",
                "labels": { "dapr.io/enabled": "true" },
                "annotations": {
                    "dapr.io/app-id": "order",
                    "prometheus.io/probe": "true",
                    "prometheus.io/scrape": "true",
                    "prometheus.io/port": "9090",
                    "prometheus.io/path": "/",
                },
                "ownerReferences": [{
                    "apiVersion": "apps/v1", "kind": "Deployment", "name": "order-service", "uid": "u",
                    "controller": true, "blockOwnerDeletion": true,
                }],
            },
            "spec": {
                "clusterIP": "None",
                "selector": { "app": "order" },
                "ports": [
                    { "name": "dapr-http", "protocol": "TCP", "appProtocol": "http", "port": 80, "targetPort": 3500 },
                    { "name": "dapr-grpc", "protocol": "TCP", "appProtocol": "grpc", "port": 50001, "targetPort": 50001 },
                    { "name": "dapr-internal", "protocol": "TCP", "appProtocol": "tls", "port": 50002, "targetPort": 50002 },
                    { "name": "dapr-metrics", "protocol": "TCP", "appProtocol": "http", "port": 9090, "targetPort": 9090 },
                ],
            },
        })
    );
}

#[test]
fn the_protocol_of_the_internal_port_follows_mutual_tls() {
    let (workload, mut service) = (workload(&[]), service(&[]));
    set_owned_fields(&mut service, &workload, &claim(&workload).unwrap().unwrap(), Mtls::Off);
    assert_eq!(service["spec"]["ports"][2]["appProtocol"], "grpc");
}

#[test]
fn grpc_and_internal_ports_follow_their_annotations_and_bad_numbers_fall_back() {
    let ports = |annotations: &[(&str, &str)]| -> Vec<i64> {
        let service = service(annotations);
        service["spec"]["ports"].as_array().unwrap().iter().map(|port| port["port"].as_i64().unwrap()).collect()
    };
    let given = [("dapr.io/grpc-port", "1"), ("dapr.io/internal-grpc-port", "2"), ("dapr.io/metrics-port", "3")];
    assert_eq!(ports(&given), [80, 1, 2, 3]);
    let bad = [("dapr.io/grpc-port", "x"), ("dapr.io/internal-grpc-port", ""), ("dapr.io/metrics-port", "1.5")];
    assert_eq!(ports(&bad), [80, 50001, 50002, 9090]);
    let service = service(&[("dapr.io/metrics-port", "3")]);
    assert_eq!(service["metadata"]["annotations"]["prometheus.io/port"], "3");
}

#[test]
fn prometheus_annotations_need_enabled_metrics_and_the_app_id_annotation_does_not() {
    let service = service(&[("dapr.io/enable-metrics", "false")]);
    assert_eq!(service["spec"]["ports"].as_array().unwrap().len(), 4, "the port stays");
    assert_eq!(keys(&service["metadata"]["annotations"]), ["dapr.io/app-id"]);
}

#[test]
fn custom_annotations_are_trimmed_and_never_override() {
    let custom = " a = 1 ,b=2=3, dapr.io/app-id=evil, =x, nothing, a=9, prometheus.io/port=1, c=, dapr.io/other=o";
    let service = service(&[("dapr.io/sidecar-svc-annotations", custom)]);
    let annotations = &service["metadata"]["annotations"];
    assert_eq!((&annotations["a"], &annotations["b"], &annotations["c"]), (&json!("1"), &json!("2=3"), &json!("")));
    assert_eq!(annotations["dapr.io/app-id"], "order");
    assert_eq!(annotations["dapr.io/other"], "o");
    assert_eq!(annotations["prometheus.io/port"], "9090");
    assert_eq!(annotations.get(""), None);
    let no_metrics = [("dapr.io/enable-metrics", "false"), ("dapr.io/sidecar-svc-annotations", "prometheus.io/port=1")];
    assert_eq!(self::service(&no_metrics)["metadata"]["annotations"]["prometheus.io/port"], "1");
    assert_eq!(self::service(&[("dapr.io/sidecar-svc-annotations", "")]), self::service(&[]));
}

#[test]
fn enabled_values_false_0_and_unset_do_not_create_a_service() {
    assert_eq!(claim(&workload(&[])).unwrap().unwrap().app_id, "order");
    for off in ["false", "0", ""] {
        assert_eq!(claim(&workload(&[("dapr.io/enabled", off)])), Ok(None));
    }
    let deleted = Workload { is_deleted: true, ..workload(&[]) };
    assert_eq!(claim(&deleted), Ok(None));
}

#[test]
fn empty_or_illegal_app_ids_produce_an_error_and_no_service() {
    assert_eq!(claim(&workload(&[("dapr.io/app-id", "")])), Err(NoService::NoAppId));
    for illegal in ["Order", "a.b", "-a", &"a".repeat(59)] {
        let refusal = claim(&workload(&[("dapr.io/app-id", illegal)])).unwrap_err();
        assert_eq!(refusal, NoService::AppId { app_id: illegal.to_owned() });
    }
}

#[test]
fn a_selector_with_expressions_becomes_labels_that_find_the_pods() {
    let of = |selector_json: Value, labels: &[(&str, &str)]| -> Result<String, NoService> {
        let labels = labels.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        let found = selector(&serde_json::from_value(selector_json).unwrap(), &labels)?;
        Ok(found.into_iter().map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>().join(","))
    };
    let one = json!({ "matchExpressions": [{ "key": "a", "operator": "In", "values": ["x"] }] });
    assert_eq!(of(one.clone(), &[]), Ok("a=x".to_owned()), "an equality needs no template");
    let several = json!({ "matchLabels": { "b": "y" }, "matchExpressions": [
        { "key": "a", "operator": "In", "values": ["x", "z"] }] });
    assert_eq!(of(several.clone(), &[("a", "z"), ("b", "y"), ("c", "0")]), Ok("a=z,b=y".to_owned()));
    assert_eq!(of(several.clone(), &[("a", "other"), ("b", "y")]), Err(NoService::Selector));
    assert_eq!(of(several, &[("a", "z")]), Err(NoService::Selector));
    let exists = json!({ "matchExpressions": [{ "key": "a", "operator": "Exists" }] });
    assert_eq!(of(exists, &[("a", "x"), ("c", "0")]), Ok("a=x".to_owned()));
    let absent = json!({ "matchExpressions": [{ "key": "canary", "operator": "DoesNotExist" }] });
    assert_eq!(of(absent.clone(), &[("a", "x")]), Ok("a=x".to_owned()));
    assert_eq!(of(absent, &[]), Err(NoService::Selector), "an empty selector finds nothing");
    let unknown = json!({ "matchExpressions": [{ "key": "a", "operator": "Like", "values": ["x"] }] });
    assert_eq!(of(unknown, &[("a", "x")]), Err(NoService::Selector));
}

/// What the API server and other controllers add.
fn as_found(mut service: Value) -> Value {
    let meta = &mut service["metadata"];
    meta["resourceVersion"] = json!("5");
    meta["labels"]["argocd.argoproj.io/instance"] = json!("shop");
    meta["annotations"]["cloud.google.com/neg-status"] = json!("{}");
    let spec = &mut service["spec"];
    spec["clusterIPs"] = json!(["None"]);
    spec["ipFamilies"] = json!(["IPv6", "IPv4"]);
    spec["type"] = json!("ClusterIP");
    spec["trafficDistribution"] = json!("PreferClose");
    spec["ports"][0]["later"] = json!("x");
    service["status"] = json!({ "loadBalancer": {} });
    service
}

#[test]
fn what_others_add_to_a_service_changes_nothing() {
    let present = as_found(service(&[]));
    assert_eq!(updated(&present, &[]), present);
}

#[test]
fn a_change_of_the_workload_leaves_what_others_added() {
    let present = as_found(service(&[]));
    let wanted = as_found(service(&[("dapr.io/metrics-port", "9999")]));
    assert_eq!(updated(&present, &[("dapr.io/metrics-port", "9999")]), wanted);
}

#[test]
fn own_annotations_that_are_not_wanted_any_more_go_and_others_stay() {
    let custom = [("dapr.io/sidecar-svc-annotations", "a=1,b=2")];
    let mut present = as_found(service(&custom));
    assert_eq!(updated(&present, &custom), present);
    let fewer = updated(&present, &[("dapr.io/sidecar-svc-annotations", "b=2")]);
    assert_eq!(fewer["metadata"]["annotations"].get("a"), None);
    assert_eq!(fewer["metadata"]["annotations"]["b"], "2");
    present["metadata"]["annotations"]["c"] = json!("somebody's");
    let none = updated(&present, &[("dapr.io/enable-metrics", "false")]);
    assert_eq!(keys(&none["metadata"]["annotations"]), ["c", "cloud.google.com/neg-status", "dapr.io/app-id"]);
}

#[test]
fn a_service_that_was_turned_into_something_else_is_turned_back() {
    let mut present = as_found(service(&[]));
    present["spec"] = json!({ "type": "ExternalName", "externalName": "elsewhere", "ports": "odd" });
    let spec = updated(&present, &[])["spec"].clone();
    assert_eq!((&spec["type"], spec.get("externalName")), (&json!("ClusterIP"), None));
    assert_eq!(spec["ports"], service(&[])["spec"]["ports"]);
    assert_eq!(updated(&json!(null), &[])["spec"]["clusterIP"], "None");
}
