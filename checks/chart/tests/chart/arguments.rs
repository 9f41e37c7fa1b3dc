//! Arguments and environment variables that the chart passes to the services. `golden/arguments.json` has them for each
//! case and for the acceptance values.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::render::{acceptance_values, arguments, container, crate_folder, refusal, render, template_of};

const COMPONENTS: [(&str, &str); 5] = [
    ("operator", "dapr-operator"),
    ("sentry", "dapr-sentry"),
    ("injector", "dapr-sidecar-injector"),
    ("placement", "dapr-placement-server"),
    ("scheduler", "dapr-scheduler-server"),
];

#[test]
fn what_the_chart_passes_to_our_binaries_is_recorded() {
    let mut recorded: BTreeMap<&str, BTreeMap<&str, Value>> = BTreeMap::new();
    for case in ["default", "ha", "namespaced", "everything", "acceptance"] {
        let file = match case {
            "acceptance" => acceptance_values(),
            _ => crate_folder().join(format!("tests/chart/cases/{case}.yaml")),
        };
        // Debug mode precedes the binary's own arguments with the debugger's.
        let no_debug = ["--set", "dapr_placement.debug.enabled=false"];
        let objects = render(&[["--values", file.to_str().unwrap()].as_slice(), &no_debug].concat());
        for (component, workload) in COMPONENTS {
            // With an external etcd, the scheduler is upstream's.
            if template_of(&objects, workload)["metadata"]["labels"]["dapr.io/implementation"] != "rust" {
                continue;
            }
            let container = container(&objects, workload);
            let environment: BTreeMap<&str, &Value> = container["env"]
                .as_array()
                .unwrap()
                .iter()
                .map(|variable| (variable["name"].as_str().unwrap(), &variable["value"]))
                .collect();
            let passed = json!({ "args": arguments(container), "env": environment });
            recorded.entry(component).or_default().insert(case, passed);
        }
    }
    let text = serde_json::to_string_pretty(&recorded).unwrap() + "\n";
    testkit::golden(env!("CARGO_MANIFEST_DIR"), "tests/chart/golden/arguments.json", &text);
}

#[test]
fn oidc_without_tls_says_so_to_sentry() {
    let objects = render(&["--set", "dapr_sentry.oidc.enabled=true,dapr_sentry.oidc.tls.enabled=false"]);
    let arguments = arguments(container(&objects, "dapr-sentry"));
    assert!(arguments.contains(&"--oidc-server-tls-enabled=false".to_owned()), "{arguments:?}");
}

#[test]
fn impossible_values_are_refused_by_name() {
    for (set, named) in [
        ("global.ha.podAntiAffinityPolicy=x", "global.ha.podAntiAffinityPolicy must be either"),
        ("global.actors.serviceName=x", "global.actors.serviceName is \"x\""),
        ("dapr_sidecar_injector.sidecarRunAsUser=0", "sidecarRunAsUser must positive"),
        (
            "dapr_sidecar_injector.sidecarRunAsUser=5,dapr_sidecar_injector.sidecarRunAsNonRoot=false",
            "sidecarRunAsUser must be 0",
        ),
        ("global.ha.enabled=yes", "/global/ha/enabled"),
        ("dapr.dapr_sentry.jwt.enabled=yes", "/dapr/dapr_sentry/jwt/enabled"),
        ("dapr_operator.replicas=-1", "/dapr_operator/replicas"),
        ("dapr_operator.replicaCount=abc", "/dapr_operator/replicaCount"),
        ("global.prometheus.port=99999999", "/global/prometheus/port"),
        ("dapr_sidecar_injector.webhookFailurePolicy=Foo", "/dapr_sidecar_injector/webhookFailurePolicy"),
        ("global.imagePullPolicy=Foo", "/global/imagePullPolicy"),
        ("dapr_sentry.service.type=Foo", "/dapr_sentry/service/type"),
        ("global.seccompProfile=Foo", "/global/seccompProfile"),
        ("dapr_scheduler.cluster.storageSize=16GB", "/dapr_scheduler/cluster/storageSize"),
        ("global.ha.disruption.maximumUnavailable=a", "/global/ha/disruption/maximumUnavailable"),
        ("global.ha.disruption.maximumUnavailable=150%", "/global/ha/disruption/maximumUnavailable"),
        ("global.mtls.workloadCertTTL=1d", "/global/mtls/workloadCertTTL"),
        ("global.mtls.controlPlaneTrustDomain=a/b", "/global/mtls/controlPlaneTrustDomain"),
        ("global.tolerations[0].value=true", "/global/tolerations/0/value"),
        ("dapr_operator.resources.requests.cpu=much", "/dapr_operator/resources/requests/cpu"),
        ("dapr_operator.logLevel=loud", "/dapr_operator/logLevel"),
        ("dapr_sentry.tls.root.certPEM=x,dapr_sentry.tls.issuer.certPEM=x", "missing: dapr_sentry.tls.issuer.keyPEM"),
        ("dapr_scheduler.replicas=2", "/dapr_scheduler/replicas"),
        ("dapr_scheduler.implementation=upstream,dapr_scheduler.replicas=5", "upstream's scheduler always has 3"),
        ("dapr_scheduler.etcdEmbed=false,dapr_scheduler.appSpaceQuota=64Mi", "upstream's scheduler has no such limit"),
        ("dapr_scheduler.etcdEmbed=false,dapr_scheduler.maxJobSize=1Gi", "maxJobSize is set, but upstream's scheduler"),
        ("dapr_scheduler.etcdEmbed=false,dapr_scheduler.namespaceSpaceQuota=1Gi", "namespaceSpaceQuota is set, but"),
        ("dapr_scheduler.namespaceSpaceQuota=1GB", "/dapr_scheduler/namespaceSpaceQuota"),
        ("dapr_scheduler.autoRepair=off", "/dapr_scheduler/autoRepair"),
        ("dapr_scheduler.implementation=rust,dapr_scheduler.etcdEmbed=false", "that scheduler uses no etcd"),
        ("global.labels.team=The Shop", "/global/labels/team"),
        ("global.nodeSelector.example.com/pool=x", "/global/nodeSelector/example"),
        ("global.labels.app=x", "global.labels must not have the key app"),
        (
            "dapr_operator.deploymentAnnotations.dapr\\.io/control-plane=x",
            "dapr_operator.deploymentAnnotations must not",
        ),
    ] {
        let message = refusal(&["--set", set]);
        assert!(message.contains(named), "{set}: {message}");
    }
}

#[test]
fn large_numbers_are_written_out() {
    let objects = render(&["--set-json", "dapr_scheduler={\"etcdSnapshotCount\":20000000}"]);
    let arguments = arguments(container(&objects, "dapr-scheduler-server"));
    assert!(arguments.contains(&"--etcd-snapshot-count=20000000".to_owned()), "{arguments:?}");
}
