//! Derives the injector's environment variables and flags from Helm values, so that `injector explain` needs no Helm.
//! It mirrors `charts/dapr/templates/injector/_env.tpl`, but only for the settings that affect sidecars.

use std::collections::BTreeMap;

use clap::Parser;
use literals::duration::GoDuration;
use serde_json::{Value, json};

use crate::args::Args;
use crate::core::annotations::SECCOMP_PROFILE;

const DEFAULTS: &str = include_str!("../../../charts/dapr/values.yaml");

/// Environment variables that are copied from one Helm value, each with the JSON pointer to that value.
const VARIABLES: [(&str, &str); 16] = [
    ("DAPR_CONTROL_PLANE_TRUST_DOMAIN", "/global/mtls/controlPlaneTrustDomain"),
    ("KUBE_CLUSTER_DOMAIN", "/dapr_sidecar_injector/kubeClusterDomain"),
    ("SIDECAR_IMAGE_PULL_POLICY", "/dapr_sidecar_injector/sidecarImagePullPolicy"),
    ("SIDECAR_RUN_AS_NON_ROOT", "/dapr_sidecar_injector/sidecarRunAsNonRoot"),
    ("SIDECAR_RUN_AS_USER", "/dapr_sidecar_injector/sidecarRunAsUser"),
    ("SIDECAR_RUN_AS_GROUP", "/dapr_sidecar_injector/sidecarRunAsGroup"),
    ("ENABLE_K8S_DOWNWARD_APIS", "/dapr_sidecar_injector/enableK8sDownwardAPIs"),
    ("SIDECAR_DROP_ALL_CAPABILITIES", "/dapr_sidecar_injector/sidecarDropALLCapabilities"),
    ("SIDECAR_READ_ONLY_ROOT_FILESYSTEM", "/dapr_sidecar_injector/sidecarReadOnlyRootFilesystem"),
    ("NATIVE_SIDECAR_ENABLED", "/dapr_sidecar_injector/nativeSidecar"),
    ("IGNORE_ENTRYPOINT_TOLERATIONS", "/dapr_sidecar_injector/ignoreEntrypointTolerations"),
    ("ALLOWED_SERVICE_ACCOUNTS", "/dapr_sidecar_injector/allowedServiceAccounts"),
    ("ALLOWED_SERVICE_ACCOUNTS_PREFIX_NAMES", "/dapr_sidecar_injector/allowedServiceAccountsPrefixNames"),
    ("ACTORS_ENABLED", "/global/actors/enabled"),
    ("ACTORS_SERVICE_NAME", "/global/actors/serviceName"),
    ("REMINDERS_SERVICE_NAME", "/global/reminders/serviceName"),
];

/// Pairs of environment variables: one names a service, and the other gets that service's address from `SERVICES`.
const ADDRESSES: [(&str, &str); 2] =
    [("ACTORS_SERVICE_NAME", "ACTORS_SERVICE_ADDRESS"), ("REMINDERS_SERVICE_NAME", "REMINDERS_SERVICE_ADDRESS")];
const SERVICES: [(&str, &str); 2] =
    [("placement", "dapr-placement-server-api:50005"), ("scheduler", "dapr-scheduler-server:50006")];

/// Environment variables and flags that the chart gives the injector.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent settings")]
pub struct ChartSettings {
    pub environment: BTreeMap<String, String>,
    pub mtls: bool,
    scheduler: bool,
    one_job_stream_since: Option<[u32; 3]>,
    native_sidecar_first: bool,
    max_lease_duration: Option<GoDuration>,
    tcp_keepalive: bool,
    go_mem_limit: bool,
    empty_dir_size_limit: String,
    annotations: String,
    flags: String,
    resources: String,
}

impl ChartSettings {
    /// Merges `values` over the chart's defaults, with later ones overriding earlier ones. `namespace` is the control
    /// plane's.
    pub fn of(values: Vec<Value>, namespace: &str) -> Self {
        let mut all: Value = serde_yaml::from_str(DEFAULTS).unwrap_or_default();
        for values in values {
            json_patch::merge(&mut all, &values);
            // A parent chart that has this one as a dependency keeps its values under the key `dapr`.
            if let Some(below) = values.get("dapr").filter(|below| below.is_object()) {
                json_patch::merge(&mut all, below);
            }
        }
        let trust_domain = all.pointer("/dapr_sentry/trustDomain").map(plain).filter(|domain| !domain.is_empty());
        if let Some(domain) = trust_domain {
            json_patch::merge(&mut all, &json!({"global": {"mtls": {"controlPlaneTrustDomain": domain}}}));
        }
        if all.pointer("/global/hardened") == Some(&Value::Bool(true)) {
            let mut hardened = json!({"dapr_sidecar_injector": {
                "sidecarDropALLCapabilities": true, "annotationDefaults": {SECCOMP_PROFILE.key: "RuntimeDefault"},
            }});
            let given = all.pointer("/dapr_sidecar_injector/annotationDefaults").cloned().unwrap_or_default();
            json_patch::merge(&mut hardened["dapr_sidecar_injector"]["annotationDefaults"], &given);
            json_patch::merge(&mut all, &hardened);
        }
        let text = |path: &str| all.pointer(path).map(plain).unwrap_or_default();
        let given = VARIABLES.map(|(name, path)| (name.to_owned(), text(path)));
        let mut environment: BTreeMap<String, String> =
            given.into_iter().filter(|(name, value)| is_set(name, value)).collect();
        for (name, address) in ADDRESSES {
            let service = environment.get(name).map(String::as_str);
            let found = SERVICES.iter().find(|(known, _)| Some(*known) == service);
            environment.extend(found.map(|(_, value)| (address.to_owned(), (*value).to_owned())));
        }
        let image = text("/dapr_sidecar_injector/image/name");
        let image = if image.contains('/') {
            image
        } else {
            format!("{}/{image}:{}", text("/global/registry"), text("/global/tag"))
        };
        environment.insert("SIDECAR_IMAGE".to_owned(), image);
        environment.insert("NAMESPACE".to_owned(), namespace.to_owned());
        let has_lease = text("/global/actors/lease") != "false";
        Self {
            environment,
            max_lease_duration: if has_lease { text("/global/actors/maxLeaseDuration") } else { "0s".into() }
                .parse()
                .ok(),
            mtls: text("/global/mtls/enabled") != "false",
            scheduler: text("/global/scheduler/enabled") != "false",
            one_job_stream_since: one_job_stream_since(&all["dapr_scheduler"]),
            native_sidecar_first: text("/dapr_sidecar_injector/nativeSidecarFirst") == "true",
            tcp_keepalive: text("/dapr_sidecar_injector/tcpKeepalive") == "true",
            go_mem_limit: text("/dapr_sidecar_injector/sidecarGoMemLimit") == "true",
            empty_dir_size_limit: text("/global/emptyDirSizeLimit"),
            annotations: text("/dapr_sidecar_injector/annotationDefaults"),
            flags: text("/dapr_sidecar_injector/annotationFlags"),
            resources: text("/dapr_sidecar_injector/resources/sidecarContainer"),
        }
    }

    pub fn args(&self) -> Args {
        let args = Args::parse_from(["injector"]);
        Args {
            scheduler_enabled: self.scheduler,
            one_job_stream_since: self.one_job_stream_since,
            native_sidecar_first: self.native_sidecar_first,
            max_lease_duration: self.max_lease_duration.unwrap_or(args.max_lease_duration),
            tcp_keepalive: self.tcp_keepalive,
            go_mem_limit: self.go_mem_limit,
            empty_dir_size_limit: self.empty_dir_size_limit.clone(),
            annotation_defaults: self.annotations.clone(),
            annotation_flags: self.flags.clone(),
            sidecar_resources: self.resources.clone(),
            ..args
        }
    }
}

/// The oldest daprd that gets only one job stream, as in the template `dapr.resolveJobStreams`, which gives the
/// reasons. `None` for upstream's scheduler, which an external etcd selects if `implementation` is not set.
fn one_job_stream_since(scheduler: &Value) -> Option<[u32; 3]> {
    let etcd = ["Endpoints", "Username", "Password", "PasswordSecret/name"];
    let text = |path: &str| scheduler.pointer(path).map(plain).filter(|text| text != "[]").unwrap_or_default();
    let is_external =
        text("/etcdEmbed") != "true" || etcd.iter().any(|it| !text(&format!("/etcdClient{it}")).is_empty());
    let is_ours = text("/implementation") == "rust" || text("/implementation").is_empty() && !is_external;
    let uses_one = text("/oneReplicaPerSidecar") == "true" || matches!(&*text("/replicas"), "0" | "1");
    is_ours.then_some(if uses_one { [1, 19, 3] } else { [1, 16, 5] })
}

/// Whether to pass this variable to the injector. Empty values are omitted, and so is a user or group ID of 0, as in
/// the chart.
fn is_set(name: &str, value: &str) -> bool {
    let is_root = value == "0" && name.starts_with("SIDECAR_RUN_AS_");
    !value.is_empty() && !is_root
}

/// A Helm value as text: a string without quotes, null as empty text, and everything else as JSON.
fn plain(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}
