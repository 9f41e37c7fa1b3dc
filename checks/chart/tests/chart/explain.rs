//! `injector explain --values` needs no Helm, and must assume the settings that the chart gives the injector.

use injector::args::{Args, Config, Environment};
use serde_json::{Value, json};

use crate::render::{acceptance_values, arguments, container, render, variable};

/// The configuration of the injector that the chart renders with these values.
fn rendered(values: &Value) -> Config {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), values.to_string()).unwrap();
    let objects = render(&["--values", file.path().to_str().unwrap()]);
    let injector = container(&objects, "dapr-sidecar-injector");
    let of_variables = injector["env"].as_array().unwrap().iter().filter_map(|variable| {
        let flag = variable["name"].as_str()?.strip_prefix("DAPRCP_INJECTOR_")?;
        Some(format!("--{}={}", flag.to_lowercase().replace('_', "-"), variable["value"].as_str()?))
    });
    let flags: Vec<String> = arguments(injector).into_iter().chain(of_variables).collect();
    let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
    let value_of = |name: &str| variable(injector, name).or((name == "NAMESPACE").then_some("dapr-system"));
    let environment =
        Environment { variable: &|name| value_of(name).map(str::to_owned), resolv_conf: &|| Ok(String::new()) };
    runtime::args::try_parse::<Args>("injector", &flags).unwrap().into_config(&environment).unwrap()
}

#[test]
fn explain_assumes_what_the_chart_renders() {
    let changed = json!({
        "global": {
            "registry": "r.example", "tag": "1.18.12", "emptyDirSizeLimit": "8Mi", "actors": { "maxLeaseDuration": "45s" },
        },
        "dapr_sentry": { "trustDomain": "corp.example" },
        "dapr_sidecar_injector": {
            "nativeSidecar": true, "nativeSidecarFirst": true, "tcpKeepalive": true, "sidecarGoMemLimit": true,
            "sidecarRunAsUser": 7, "sidecarRunAsGroup": 8, "sidecarImagePullPolicy": "Always",
            "sidecarReadOnlyRootFilesystem": false, "enableK8sDownwardAPIs": true, "kubeClusterDomain": "corp.local",
            "ignoreEntrypointTolerations": r#"[{"key":"a"}]"#, "allowedServiceAccounts": "a:b",
            "allowedServiceAccountsPrefixNames": "c:d*", "resources": { "sidecarContainer": { "limits": { "cpu": 1 } } },
            "annotationDefaults": { "dapr.io/log-level": "debug" },
        },
    });
    let off = json!({ "enabled": false });
    for values in [
        json!({}),
        changed,
        json!({ "global": { "hardened": true, "actors": { "lease": false } } }),
        json!({ "global": { "actors": off, "scheduler": off }, "dapr_sidecar_injector": { "image": { "name": "a/b:1" } } }),
        json!({ "dapr_scheduler": { "oneReplicaPerSidecar": true } }),
        json!({ "dapr_scheduler": { "replicas": 1 } }),
        json!({ "dapr_scheduler": { "implementation": "upstream" } }),
        json!({ "dapr_scheduler": { "etcdEmbed": false, "etcdClientEndpoints": ["etcd:2379"] } }),
        serde_yaml::from_str(&std::fs::read_to_string(acceptance_values()).unwrap()).unwrap(),
    ] {
        let assumed = injector::explain::assumed_config(vec![values.clone()], "dapr-system").unwrap();
        let settings = |config: Config| format!("{:#?}", (config.installation, config.allowed_accounts));
        assert_eq!(settings(assumed), settings(rendered(&values)), "{values}");
    }
}
