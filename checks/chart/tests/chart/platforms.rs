//! The values for GitOps tools, Cilium and strict policies. `e2e/tests/installation/compat_gitops.rs` installs them.

use serde_json::{Value, json};

use crate::render::{WORKLOADS, object, pod, render};

#[test]
fn an_empty_dir_in_place_of_a_claim_is_limited_to_the_size_of_that_claim() {
    let set = "global.emptyDirSizeLimit=64Mi,dapr_scheduler.cluster.inMemoryStorage=true";
    let objects = render(&["--set", set]);
    let empty_dirs = |workload| -> Value {
        let volumes = pod(&objects, workload)["volumes"].as_array().unwrap();
        volumes.iter().filter_map(|volume| volume.get("emptyDir")).cloned().collect()
    };
    let of_scheduler = json!([{ "medium": "Memory", "sizeLimit": "16Gi" }, { "sizeLimit": "64Mi" }]);
    assert_eq!(empty_dirs("dapr-scheduler-server"), of_scheduler);
}

#[test]
fn annotations_of_workloads_and_the_retention_of_claims_replace_no_pod() {
    let set = "global.workloadAnnotations.skip=true,\
               dapr_scheduler.cluster.persistentVolumeClaimRetentionPolicy.whenScaled=Delete";
    let (objects, mut expected) = (render(&["--set", set]), render(&[]));
    for ((.., name), workload) in expected.iter_mut().filter(|(_, it)| it["spec"]["template"].is_object()) {
        workload["metadata"]["annotations"] = json!({ "skip": "true" });
        if name == "dapr-scheduler-server" {
            workload["spec"]["persistentVolumeClaimRetentionPolicy"] = json!({ "whenScaled": "Delete" });
        }
    }
    assert_eq!(objects, expected);
}

#[test]
fn on_request_only_the_pods_that_need_a_token_ask_for_it() {
    let objects = render(&["--set", "global.explicitTokenMounts=true"]);
    for name in WORKLOADS {
        assert_eq!(pod(&objects, name)["automountServiceAccountToken"], name != "dapr-placement-server", "{name}");
    }
}

#[test]
fn addresses_that_cilium_does_not_match_are_warned_of_until_its_policies_are_on() {
    let addresses = r#"global.networkPolicy={"enabled":true,"apiServerCIDRs":["10.0.0.1/32"],
        "webhookFrom":[{"ipBlock":{"cidr":"10.0.0.0/8"}}]}"#;
    let with = |more: &[&str]| render(&[&["--set-json", addresses], more].concat());
    let cilium = "--api-versions=cilium.io/v2/CiliumNetworkPolicy";
    let warnings = object(&with(&[cilium]), "ConfigMap", "dapr-chart-warnings").to_string();
    assert!(warnings.contains("apiServerCIDRs") && warnings.contains("ciliumWebhooks"), "{warnings}");
    let mended = with(&[cilium, "--set=global.networkPolicy.cilium=true,global.networkPolicy.ciliumWebhooks=true"]);
    assert!(with(&[]).keys().chain(mended.keys()).all(|(.., name)| name != "dapr-chart-warnings"));
    let rule = &object(&mended, "CiliumNetworkPolicy", "dapr-operator-webhook")["spec"]["ingress"][0];
    assert_eq!(rule["toPorts"], json!([{ "ports": [{ "port": "19443", "protocol": "TCP" }] }]));
}

#[test]
fn each_service_has_values_for_its_connections_and_threads() {
    let keys = ["operator", "sentry", "sidecar_injector", "placement", "scheduler"];
    let set = keys.map(|key| format!("dapr_{key}.maxConnections=2000000,dapr_{key}.workerThreads=8"));
    let objects = render(&["--set-json", &set.join(",")]);
    for workload in WORKLOADS {
        let container = &pod(&objects, workload)["containers"][0];
        let service = container["command"][0].as_str().unwrap()[1..].to_uppercase();
        for (flag, value) in [("MAX_CONNECTIONS", "2000000"), ("WORKER_THREADS", "8")] {
            let variable = json!({ "name": format!("DAPRCP_{service}_{flag}"), "value": value });
            assert!(container["env"].as_array().unwrap().contains(&variable), "{workload} lacks {variable}");
        }
    }
}
