//! Defaults for annotations that a pod lacks: from its Namespace, else from the installation.

use std::collections::BTreeMap;

use injector::core::annotations::{ALL, APP_ID, CONFIG, ENABLED};
use injector::core::defaults::{NamespaceDefaults, default_problem};
use injector::core::{ClusterState, Reviewed};
use proptest::prelude::*;
use serde_json::{Value, json};

use crate::support::{chart_env, config, patched, reviewed};

type Annotations = BTreeMap<String, String>;

/// A pod and the defaults that apply to it.
#[derive(Debug, Clone, Default)]
struct Levels {
    pod: Annotations,
    namespace: Annotations,
    installation: Annotations,
}

impl Levels {
    fn pod(&self) -> Value {
        let own = [(ENABLED.key, "true"), (APP_ID.key, "web")].map(|(key, value)| (key.to_owned(), value.to_owned()));
        let annotations: Annotations = self.pod.clone().into_iter().chain(own).collect();
        json!({
            "metadata": {"annotations": annotations},
            "spec": {"containers": [{"name": "app"}], "volumes": [{"name": "v", "emptyDir": {}}]},
        })
    }

    fn answered(&self) -> Reviewed {
        let mut installation = config(&chart_env(), &[]).unwrap().installation;
        installation.annotation_defaults = self.installation.clone();
        let namespace = NamespaceDefaults::of(&json!({"metadata": {"annotations": self.namespace}}));
        let cluster = ClusterState {
            components: BTreeMap::from([("shop".to_owned(), Vec::new())]),
            namespaces: Some(namespace.into_iter().map(|defaults| ("shop".to_owned(), defaults)).collect()),
            ..ClusterState::default()
        };
        reviewed(&installation, &cluster, &self.pod())
    }

    fn patched(&self) -> Value {
        patched(&self.pod(), &self.answered())
    }

    fn findings(&self) -> Vec<String> {
        self.answered().findings.iter().map(ToString::to_string).collect()
    }
}

fn annotations(pairs: &[(&str, &str)]) -> Annotations {
    pairs.iter().map(|(key, value)| (format!("dapr.io/{key}"), (*value).to_owned())).collect()
}

fn value<'a>(pod: &'a Value, flag: &str) -> &'a Value {
    let args = pod["spec"]["containers"][1]["args"].as_array().unwrap();
    &args[args.iter().position(|arg| arg == flag).unwrap() + 1]
}

#[test]
fn the_pod_overrides_its_namespace_which_overrides_the_installation() {
    let levels = Levels {
        pod: annotations(&[("log-level", "error")]),
        namespace: annotations(&[("log-level", "warn"), ("metrics-port", "9200")]),
        installation: annotations(&[("log-level", "debug"), ("metrics-port", "9100"), ("grpc-port", "50010")]),
    };
    let pod = levels.patched();
    let found = ["--log-level", "--metrics-port", "--dapr-grpc-port", "--dapr-internal-grpc-port"];
    assert_eq!(found.map(|flag| value(&pod, flag).as_str().unwrap()), ["error", "9200", "50010", "50002"]);
    assert_eq!(
        pod["metadata"]["annotations"],
        levels.pod()["metadata"]["annotations"],
        "the pod keeps its own annotations"
    );
    assert_eq!(levels.findings(), Vec::<String>::new());
}

#[test]
fn a_pod_without_annotations_for_resources_gets_those_of_the_installation() {
    let resources = json!({"requests": {"cpu": "100m", "memory": "64Mi"}, "limits": {"cpu": "500m"}});
    let config = config(&chart_env(), &["--sidecar-resources", &resources.to_string()]).unwrap();
    let pod = Levels::default().pod();
    let patched = patched(&pod, &reviewed(&config.installation, &ClusterState::default(), &pod));
    assert_eq!(patched["spec"]["containers"][1]["resources"], resources);
}

#[test]
fn a_default_configuration_is_written_to_the_pod_for_sentry_and_the_operator() {
    let mut levels = Levels { namespace: annotations(&[("config", "tracing")]), ..Levels::default() };
    assert_eq!(levels.patched()["metadata"]["annotations"][CONFIG.key], "tracing");
    levels.pod = annotations(&[("config", "")]);
    assert_eq!(levels.patched()["metadata"]["annotations"][CONFIG.key], "");
}

#[test]
fn an_invalid_default_of_a_namespace_is_ignored_with_a_warning_for_each_pod() {
    let levels =
        Levels { namespace: annotations(&[("log-level", "loud"), ("debug-port", "41000")]), ..Levels::default() };
    assert_eq!(value(&levels.patched(), "--log-level"), "info");
    let findings = levels.findings();
    assert!(findings.len() == 1 && findings[0].starts_with("dapr.io/log-level of the Namespace: \"loud\" is not"));
}

#[test]
fn a_default_whose_flag_an_older_sidecar_does_not_know_gets_a_warning() {
    let timeout = annotations(&[("actors-disseminate-timeout", "10s")]);
    let mut levels = Levels { installation: timeout, ..Levels::default() };
    assert_eq!(levels.findings(), Vec::<String>::new());
    let wanted = "dapr.io/actors-disseminate-timeout: daprd \"1.17.5\" has no flag --actors-disseminate-timeout: \
                  the sidecar exits at its start";
    for image in ["ghcr.io/dapr/daprd:1.17.5", "registry:5000/daprd:1.17.5@sha256:0123456789abcdef"] {
        levels.pod = annotations(&[("sidecar-image", image)]);
        assert_eq!(levels.findings(), [wanted], "{image}");
    }
}

#[test]
fn the_startup_timeout_of_placement_gets_a_warning_with_a_sidecar_before_1_19() {
    let timeout = ("actors-placement-startup-timeout", "10s");
    let mut levels = Levels { pod: annotations(&[timeout]), ..Levels::default() };
    assert_eq!(levels.findings(), Vec::<String>::new());
    levels.pod = annotations(&[timeout, ("sidecar-image", "ghcr.io/dapr/daprd:1.18.9")]);
    let wanted = "dapr.io/actors-placement-startup-timeout: daprd \"1.18.9\" has no flag \
                  --actors-placement-startup-timeout: the sidecar exits at its start";
    assert_eq!(levels.findings(), [wanted]);
}

/// Annotations that may be defaults, with values.
fn defaults() -> impl Strategy<Value = Annotations> {
    let values =
        ["", "true", "false", "1", "8080", "5s", "1Mi", "debug", "grpc", "A=1,B=x", "A=s:k", "v:/x", "app", "::1"];
    let pair = (proptest::sample::select(ALL.to_vec()), proptest::sample::select(values.to_vec()));
    proptest::collection::vec(pair, 0..8).prop_map(|pairs| {
        let pairs = pairs.into_iter().filter(|(annotation, value)| default_problem(annotation.key, value).is_none());
        pairs.map(|(annotation, value)| (annotation.key.to_owned(), value.to_owned())).collect()
    })
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_default_has_the_effect_of_the_same_annotation_on_the_pod(
        (pod, namespace, installation) in (defaults(), defaults(), defaults())
    ) {
        let mut all = installation.clone();
        all.extend(namespace.clone());
        all.extend(pod.clone());
        let said = Levels { pod: all, ..Levels::default() };
        let meant = Levels { pod, namespace, installation };
        prop_assert_eq!(&meant.patched()["spec"], &said.patched()["spec"]);
    }

    #[test]
    fn every_annotation_takes_its_default_from_the_nearest_level(at in 0..ALL.len(), value in "[a-z0-9]{0,4}") {
        let key = ALL[at].key;
        prop_assume!(default_problem(key, &value).is_none());
        let of = |value: &str| Annotations::from([(key.to_owned(), value.to_owned())]);
        let levels = Levels { namespace: of(&value), installation: of(ALL[at].default), ..Levels::default() };
        let said = Levels { pod: of(&value), ..Levels::default() };
        prop_assert_eq!(&levels.patched()["spec"], &said.patched()["spec"]);
    }
}

#[test]
fn an_annotation_of_a_later_release_becomes_the_flag_that_the_installation_names() {
    let flags = r#"--annotation-flags={"dapr.io/slots":"--pull-slots","dapr.io/log-level":"--other"}"#;
    let configured = config(&chart_env(), &[flags, r#"--annotation-defaults={"dapr.io/slots":1}"#]).unwrap();
    assert!(configured.warnings.concat().contains("dapr.io/log-level is built in"));
    for (own, added) in [
        (("log-level", "warn"), &["--pull-slots=1"][..]),
        (("slots", "2 --x"), &["--pull-slots=2 --x"]),
        (("slots", ""), &[]),
    ] {
        let pod = Levels { pod: annotations(&[own]), ..Levels::default() }.pod();
        let answer = reviewed(&configured.installation, &ClusterState::default(), &pod);
        let args = patched(&pod, &answer)["spec"]["containers"][1]["args"].take();
        let joined = args.as_array().unwrap().iter().filter_map(Value::as_str).filter(|word| word.contains('='));
        assert_eq!((joined.collect::<Vec<_>>(), answer.findings), (added.to_vec(), Vec::new()));
    }
    let error = config(&chart_env(), &[r#"--annotation-flags={"dapr.io/slots":"--a=b"}"#]).unwrap_err().to_string();
    assert!(error.contains("dapr.io/slots: \"--a=b\" is not a flag"), "{error}");
}
