//! Upstream's charts, from the Go modules of its releases.

use std::fs;

use programs::upstream::{Release, V1_11, V1_19};
use serde_json::{Value, json};

use crate::render::{Copy, Objects, crate_folder, helm_template, render_chart};

/// What upstream's chart renders for a file of `cases/`.
pub fn render_upstream(case: &str) -> Objects {
    let values = crate_folder().join("tests/chart/cases").join(case);
    render_chart(&V1_19.chart().unwrap(), &["--values", values.to_str().unwrap()])
}

/// The defaults of a release's chart and its subcharts, which `--reuse-values` takes over.
pub fn defaults_of(release: &Release) -> Value {
    let copy = Copy::of(&release.chart().unwrap());
    fs::write(copy.folder().join("templates/values.yaml"), "{{ toYaml .Values }}").unwrap();
    let output = helm_template([copy.folder().to_str().unwrap(), "--show-only", "templates/values.yaml"]);
    assert!(output.status.success(), "helm template: {}", String::from_utf8_lossy(&output.stderr));
    serde_yaml::from_slice(&output.stdout).unwrap()
}

/// Those of 1.11 with the differences of 1.8.4, whose module the proxy lacks: images have no names, there is a
/// dashboard, and some keys do not exist yet.
pub fn defaults_of_1_8() -> Value {
    const LATER: [(&str, &str); 5] = [
        ("global", "actors argoRolloutServiceReconciler issuerFilenames k8sLabels operator rbac"),
        ("dapr_operator", "serviceReconciler watchNamespace"),
        ("dapr_sentry", "tokenAudience"),
        (
            "dapr_sidecar_injector",
            "allowedServiceAccounts allowedServiceAccountsPrefixNames ignoreEntrypointTolerations",
        ),
        (
            "dapr_sidecar_injector",
            "enabled sidecarDropALLCapabilities sidecarReadOnlyRootFilesystem sidecarRunAsNonRoot",
        ),
    ];
    let mut values = defaults_of(&V1_11);
    for (part, keys) in LATER {
        for key in keys.split(' ') {
            values[part].as_object_mut().unwrap().remove(key).unwrap();
        }
    }
    values["dapr_dashboard"] = json!({ "image": { "name": "dashboard", "tag": "0.10.0" }, "replicaCount": 1 });
    for part in ["dapr_operator", "dapr_placement", "dapr_sentry", "dapr_sidecar_injector"] {
        values[part]["image"]["name"] = json!("");
    }
    values["dapr_sidecar_injector"]["injectorImage"]["name"] = json!("");
    let global = values["global"].clone();
    for (_, subchart) in values.as_object_mut().unwrap().iter_mut().filter(|(name, _)| *name != "global") {
        subchart.as_object_mut().unwrap().remove("component");
        subchart["global"] = global.clone();
    }
    values
}
