//! `values.yaml`, its schema, the index that the templates read, and the effect of single values.

use std::collections::BTreeSet;
use std::fs;

use programs::upstream::{V1_11, V1_16, V1_18, V1_19};
use serde_json::{Map, Value, json};
use upstream::chart::compare;

use crate::render::{arguments, chart_folder, container, object, render, render_chart, reusing, template_of, variable};
use crate::upstream_chart::{defaults_of, defaults_of_1_8, render_upstream};

fn defaults() -> Value {
    serde_yaml::from_str(&fs::read_to_string(chart_folder().join("values.yaml")).unwrap()).unwrap()
}

fn schema() -> Value {
    serde_json::from_str(&fs::read_to_string(chart_folder().join("values.schema.json")).unwrap()).unwrap()
}

#[test]
fn the_index_is_made_of_the_values_and_the_schema() {
    let mut known = known(&schema());
    known.as_object_mut().unwrap().remove("dapr");
    let index = json!({ "defaults": defaults(), "known": known, "without": without(&schema()) });
    let text = serde_json::to_string_pretty(&index).unwrap() + "\n";
    testkit::golden(env!("CARGO_MANIFEST_DIR"), "../../charts/dapr/files/values-index.json", &text);
}

/// The keys of a schema; `true` where any key may follow.
fn known(schema: &Value) -> Value {
    let Some(properties) = schema["properties"].as_object() else { return json!(true) };
    Value::Object(properties.iter().map(|(key, below)| (key.clone(), known(below))).collect())
}

/// What keys mean once `null` removed them, where that is not their default.
fn without(schema: &Value) -> Value {
    let mut found = Map::new();
    for (key, below) in schema["properties"].as_object().into_iter().flatten() {
        let meaning = below.get("default").cloned().unwrap_or_else(|| without(below));
        if below.get("default").is_some() || meaning != json!({}) {
            found.insert(key.clone(), meaning);
        }
    }
    Value::Object(found)
}

#[test]
fn the_schema_knows_every_key_of_the_values() {
    let mut unknown = Vec::new();
    compare(&defaults(), &known(&schema()), "", &mut unknown);
    assert!(unknown.is_empty(), "{unknown:?}");
}

/// `dapr mtls renew-certificate` may render upstream's chart with the values of this one.
#[test]
fn no_value_that_upstreams_chart_reads_is_missing() {
    let mut missing = Vec::new();
    compare(&defaults_of(&V1_19), &defaults(), "", &mut missing);
    // Helm copies `global` to each subchart.
    missing.retain(|path| !path.ends_with(".global"));
    assert_eq!(missing, ["dapr_sentry.tls.trustDomain"], "upstream's templates do not read this one");
}

#[test]
fn every_part_may_also_be_given_below_dapr() {
    let schema = schema();
    let properties = schema["properties"].as_object().unwrap();
    let parts: BTreeSet<&String> =
        properties.keys().filter(|key| !["dapr", "valuesVersion"].contains(&key.as_str())).collect();
    let below: BTreeSet<&String> = schema["properties"]["dapr"]["properties"].as_object().unwrap().keys().collect();
    assert_eq!(parts, below);
}

/// `helm upgrade --reuse-values` and `dapr mtls renew-certificate` put the values of the installed
/// chart in the place of this one's.
#[test]
fn values_of_an_older_chart_render_with_valid_images_and_the_authority_that_was_given() {
    let docker = "docker.io/daprio/daprd:edge";
    let github = "ghcr.io/dapr/daprd:edge";
    let releases = [(V1_11, docker), (V1_16, github), (V1_18, github), (V1_19, github)];
    let releases = releases.map(|(release, daprd)| (release.version, defaults_of(&release), daprd));
    for (version, old, daprd) in releases.into_iter().chain([("1.8.4", defaults_of_1_8(), docker)]) {
        let copy = reusing(&old.to_string());
        let authority =
            "dapr_sentry.tls.root.certPEM=R,dapr_sentry.tls.issuer.certPEM=I,dapr_sentry.tls.issuer.keyPEM=K";
        // The default until 1.16, in which sidecars of 1.18 cannot finish their turns.
        let old_default = "dapr_placement.disseminateTimeout=2s";
        let objects = render_chart(&copy.folder(), &["--set", authority, "--set", old_default]);
        let placement = arguments(container(&objects, "dapr-placement-server"));
        assert!(placement.contains(&"--disseminate-timeout=8s".to_owned()), "{version}: {placement:?}");
        for name in ["operator", "sentry", "placement-server", "sidecar-injector", "scheduler-server"] {
            let container = container(&objects, &format!("dapr-{name}"));
            // Until 1.17 the default was 3.
            assert_eq!(container["readinessProbe"]["initialDelaySeconds"], 1, "{version}: {name}");
            assert_eq!(container["securityContext"]["seccompProfile"]["type"], "RuntimeDefault", "{version}: {name}");
            let image = container["image"].as_str().unwrap();
            let short = name.trim_end_matches("-server").trim_start_matches("sidecar-");
            assert_eq!(image, format!("localhost/dapr/{short}:{}", versioned!("")), "{version}");
        }
        let sidecar = variable(container(&objects, "dapr-sidecar-injector"), "SIDECAR_IMAGE");
        assert_eq!(sidecar, Some(daprd), "{version}");
        // The image of upstream's scheduler is the older one, too. These flags are newer.
        let theirs = render_chart(&copy.folder(), &["--set", "dapr_scheduler.implementation=upstream"]);
        let scheduler = arguments(container(&theirs, "dapr-scheduler-server"));
        let is_newer = |flag: &&String| flag.starts_with("--workers") || flag.starts_with("--etcd-max-txn-ops");
        assert_eq!(scheduler.iter().find(is_newer), None, "{version}");
        assert_eq!(object(&objects, "ConfigMap", "dapr-trust-bundle")["data"]["ca.crt"], "R");
        let secret = &object(&objects, "Secret", "dapr-trust-bundle")["data"];
        assert_eq!(*secret, json!({ "ca.crt": "Ug==", "issuer.crt": "SQ==", "issuer.key": "Sw==" }));
    }
}

/// `golden/former-values.yaml` has the defaults of the release d72941c6.
#[test]
fn reused_values_of_the_former_release_bring_the_images_of_this_one() {
    let reused = |values: &str, arguments: &[&str]| render_chart(&reusing(values).folder(), arguments);
    let former = include_str!("golden/former-values.yaml");
    assert_eq!(reused(former, &[]), render(&[]));
    // The same with an older default sidecar.
    for chart in ["1.19.0", "1.19.0+1"] {
        let values = former.replacen("1.19.3", chart, 1).replacen("1.19.3", "1.19.0", 1);
        assert_eq!(reused(&values, &[]), reused(former, &[]), "{chart}");
    }
    let pinned = reused(former, &["--set", "global.tag=1.17.5"]);
    assert_eq!(
        variable(container(&pinned, "dapr-sidecar-injector"), "SIDECAR_IMAGE"),
        Some("ghcr.io/dapr/daprd:1.17.5")
    );
    let removed = reused(&former.replace("  scheduler:\n    enabled: true\n", "  scheduler:\n"), &[]);
    assert!(removed.keys().all(|(_, _, name)| name != "dapr-scheduler-server"), "`null` is forgotten");
}

#[test]
fn upstreams_injector_gets_upstreams_flags_and_the_right_that_it_needs() {
    let injector = "dapr-sidecar-injector";
    let pinned = "dapr_sidecar_injector.injectorImage.name=mirror.example/injector@sha256:00";
    let objects = render(&["--set", pinned, "--set", "global.rbac.namespaces={shop}"]);
    assert_eq!(
        arguments(container(&objects, injector)),
        arguments(container(&render_upstream("default.yaml"), injector))
    );
    let may_list = |objects| object(objects, "ClusterRole", "dapr-injector").to_string().contains("serviceaccounts");
    assert!(may_list(&objects) && !may_list(&render(&[])));
}

#[test]
fn sentry_gets_extra_arguments_last_and_reads_its_files_only_in_standalone_mode() {
    let objects =
        render(&["--set-json", r#"dapr_sentry={"extraArgs":["--jwt-issuer","a: \"b\""],"mode":"standalone"}"#]);
    assert!(arguments(container(&objects, "dapr-sentry")).ends_with(&["--jwt-issuer".into(), "a: \"b\"".into()]));
    let mode = |objects| template_of(objects, "dapr-sentry")["spec"]["volumes"][0]["secret"]["defaultMode"].clone();
    assert_eq!((mode(&objects), mode(&render(&[]))), (Value::Null, json!(0o440)));
}

#[test]
fn null_removes_a_key_as_in_helm() {
    let gone = |set: &str, kind: &str, name: &str| {
        let objects = render(&["--set", set]);
        assert!(objects.keys().all(|(k, _, n)| (k.as_str(), n.as_str()) != (kind, name)), "{set}: {kind} {name}");
    };
    gone("dapr.dapr_sidecar_injector.enabled=null", "Deployment", "dapr-sidecar-injector");
    gone("dapr_sidecar_injector.enabled=null", "Deployment", "dapr-sidecar-injector");
    gone("global.scheduler.enabled=null", "StatefulSet", "dapr-scheduler-server");
    let nothing = "dapr_sidecar_injector.ignoreEntrypointTolerations=null,dapr_sidecar_injector.kubeClusterDomain=null";
    let objects = render(&["--set", nothing, "--set", "global.k8sLabels.app\\.kubernetes\\.io/part-of=null"]);
    let injector = container(&objects, "dapr-sidecar-injector");
    for name in ["IGNORE_ENTRYPOINT_TOLERATIONS", "KUBE_CLUSTER_DOMAIN"] {
        assert_eq!(variable(injector, name), None, "{name}");
    }
    let labels = object(&objects, "Deployment", "dapr-operator")["metadata"]["labels"].as_object().unwrap();
    assert!(!labels.contains_key("app.kubernetes.io/part-of"), "{labels:?}");
    // Helm removes only keys that the chart has by default, and passes on the other ones as `null`.
    let users = "dapr_sidecar_injector.sidecarRunAsUser=null,global.labels.team=null,global.k8sLabels.team=null,\
                 global.nodeSelector.pool=null,dapr_operator.deploymentAnnotations.team=null,\
                 dapr_operator.extraEnvVars.TEAM=null";
    assert_eq!(render(&["--set", users]), render(&[]));
}

#[test]
fn null_never_weakens_what_protects() {
    let objects = render(&["--set", "global.mtls.enabled=null,dapr_operator.runAsNonRoot=null"]);
    assert_eq!(object(&objects, "Configuration", "daprsystem")["spec"]["mtls"]["enabled"], true);
    assert_eq!(container(&objects, "dapr-operator")["securityContext"]["runAsNonRoot"], true);
}

#[test]
fn a_dns_suffix_without_its_dot_gets_one() {
    let objects = render(&["--set", "global.dnsSuffix=hq.example"]);
    assert_eq!(objects, render(&["--set", "global.dnsSuffix=.hq.example"]));
    let address = &object(&objects, "Configuration", "daprsystem")["spec"]["mtls"]["sentryAddress"];
    assert_eq!(*address, "dapr-sentry.dapr-system.svc.hq.example:443");
    assert_eq!(variable(container(&objects, "dapr-sidecar-injector"), "DAPR_SENTRY_ADDRESS"), address.as_str());
}

/// A key that stands twice in a map is refused by the parsers of Flux and kustomize, and by ours; one
/// in a list of variables by server-side apply.
#[test]
fn labels_annotations_and_variables_stand_once_and_the_users_win() {
    let objects = render(&[
        "--set-json",
        r#"global.labels={"app.kubernetes.io/part-of":"platform","cost-centre":42}"#,
        "--set-json",
        r#"dapr_operator={"deploymentAnnotations":{"prometheus.io/scrape":"false"},
            "apiService":{"annotations":{"prometheus.io/scrape":"false"}},"extraEnvVars":{"NAMESPACE":"mine"}}"#,
    ]);
    let pod = &object(&objects, "Deployment", "dapr-operator")["spec"]["template"]["metadata"];
    assert_eq!(pod["labels"]["app.kubernetes.io/part-of"], "platform");
    assert_eq!(pod["labels"]["cost-centre"], "42");
    assert_eq!(pod["annotations"]["prometheus.io/scrape"], "false");
    assert_eq!(object(&objects, "Service", "dapr-api")["metadata"]["annotations"]["prometheus.io/scrape"], "false");
    let variables = container(&objects, "dapr-operator")["env"].as_array().unwrap().iter();
    let namespaces: Vec<_> = variables.filter(|variable| variable["name"] == "NAMESPACE").collect();
    assert_eq!(namespaces, [&json!({ "name": "NAMESPACE", "value": "mine" })]);
}

#[test]
fn one_value_moves_our_images_and_another_daprd() {
    let objects = render(&["--set", "global.controlPlane.registry=mine.example/x,global.registry=theirs.example"]);
    for name in ["dapr-operator", "dapr-sentry", "dapr-placement-server", "dapr-scheduler-server"] {
        let image = container(&objects, name)["image"].as_str().unwrap();
        assert!(image.starts_with("mine.example/x/") && image.ends_with(versioned!(":")), "{image}");
    }
    assert_eq!(container(&objects, "dapr-sidecar-injector")["image"], versioned!("mine.example/x/injector:"));
    let sidecar = variable(container(&objects, "dapr-sidecar-injector"), "SIDECAR_IMAGE");
    assert_eq!(sidecar, Some(versioned!("theirs.example/daprd:")));
    let slashes = render(&["--set", "global.controlPlane.registry=mine.example/x/,global.registry=theirs.example/"]);
    assert_eq!(slashes, objects);
    let whole = render(&["--set", "dapr_operator.image.name=a.example/op@sha256:00"]);
    assert_eq!(container(&whole, "dapr-operator")["image"], "a.example/op@sha256:00");
}

#[test]
fn a_label_tells_our_pods_from_upstreams() {
    let whole = "dapr_operator.image.name=ghcr.io/dapr/operator:1.18.3";
    for (set, workload, ours) in [
        ("global.tag=x", "dapr-placement-server", true),
        ("global.tag=x", "dapr-scheduler-server", true),
        ("dapr_scheduler.implementation=upstream", "dapr-scheduler-server", false),
        (whole, "dapr-operator", false),
        (whole, "dapr-sentry", true),
    ] {
        let objects = render(&["--set", set]);
        let labels = &template_of(&objects, workload)["metadata"]["labels"];
        assert_eq!(labels["dapr.io/implementation"] == "rust", ours, "{workload}: {labels}");
    }
}

#[test]
fn secrets_can_be_narrowed_to_namespaces() {
    let objects = render(&["--set", "dapr_operator.secretNamespaces={fuse,shop}"]);
    let cluster = serde_json::to_string(object(&objects, "ClusterRole", "dapr-operator-admin")).unwrap();
    assert!(!cluster.contains("secrets"), "{cluster}");
    for namespace in ["fuse", "shop"] {
        let key = |kind: &str| (kind.to_owned(), namespace.to_owned(), "dapr-operator-secrets".to_owned());
        let role = &objects[&key("Role")];
        assert_eq!(
            role["rules"],
            json!([{"apiGroups": [""], "resources": ["secrets"], "verbs": ["get", "list", "watch"]}])
        );
        let binding = &objects[&key("RoleBinding")];
        assert_eq!(binding["subjects"][0]["namespace"], "dapr-system");
    }
}

#[test]
fn the_charts_version_is_the_packages_with_a_number_for_later_releases() {
    let chart: Value = serde_yaml::from_str(&fs::read_to_string(chart_folder().join("Chart.yaml")).unwrap()).unwrap();
    let release = chart["version"].as_str().unwrap().split('+').next();
    assert_eq!(release, Some(env!("CARGO_PKG_VERSION")));
    assert_eq!(chart["appVersion"], env!("CARGO_PKG_VERSION"));
    assert!(defaults()["valuesVersion"].as_str().unwrap().starts_with(versioned!("", "+defaults.")));
}
