//! The settings of the Dapr installation that apply to all sidecars. They come from the injector's flags and
//! environment variables, which the chart sets.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{ResourceRequirements, Toleration};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use literals::duration::GoDuration;

#[derive(Debug, Clone)]
#[expect(clippy::struct_excessive_bools, reason = "independent settings")]
pub struct Installation {
    /// Namespace of the control plane.
    pub namespace: String,
    /// Trust domain of the control plane.
    pub trust_domain: String,
    /// SPIFFE ID of sentry, the audience of the sidecars' tokens.
    pub sentry_id: String,
    pub cluster_domain: String,
    pub image: String,
    pub pull_policy: PullPolicy,
    /// The service that tells sidecars where each actor runs.
    pub actors: Actors,
    /// The longest `dapr.io/actors-disseminate-timeout` that a sidecar gets. `None` means no limit.
    pub max_lease: Option<GoDuration>,
    /// Value of the sidecars' flag `--reminders-service`, as `name:address`. `None` omits the flag.
    pub reminders: Option<String>,
    /// Whether sidecars get the address of the scheduler.
    pub scheduler: bool,
    /// The oldest daprd that gets one job stream for each replica of that scheduler. `None` leaves all with their default.
    pub one_job_stream_since: Option<[u32; 3]>,
    pub security: Security,
    /// Whether sidecars get their pod's IP address in `DAPR_HOST_IP`.
    pub downward_apis: bool,
    /// Which pods get a native sidecar if they do not set `dapr.io/enable-native-sidecar`.
    pub native_sidecars: NativeSidecars,
    /// Whether native sidecars start before the pod's init containers.
    pub native_sidecar_first: bool,
    /// Whether pods get sysctls for short TCP keepalives.
    pub tcp_keepalive: bool,
    /// Whether to set `GOMEMLIMIT` from the sidecar's memory limit.
    pub go_mem_limit: bool,
    pub empty_dir_size_limit: Option<Quantity>,
    /// In pods with one of these tolerations, the sidecar gets an explicit `command`, which bypasses the entry point of
    /// its image.
    pub entrypoint_tolerations: Vec<Toleration>,
    pub default_resources: Option<ResourceRequirements>,
    /// Default values for annotations that neither a pod nor its Namespace sets, by the full key including `dapr.io/`.
    pub annotation_defaults: BTreeMap<String, String>,
    /// Further annotations from `--annotation-flags`, each with the daprd flag that gets its value. They allow flags
    /// that are newer than this injector.
    pub annotation_flags: BTreeMap<String, String>,
    /// Default mount path of the folder with the sockets of pluggable components.
    pub sockets_folder: String,
}

impl Installation {
    /// The fully qualified `host:port` of a Service in the control plane's namespace.
    pub fn service(&self, name: &str, port: u32) -> String {
        format!("{name}.{}.svc.{}:{port}", self.namespace, self.cluster_domain)
    }
}

/// Which pods get a native sidecar, which is an init container with `restartPolicy: Always`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NativeSidecars {
    Never,
    /// Only the pods of Jobs, which an ordinary sidecar would keep from completing.
    Jobs,
    Always,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PullPolicy {
    Always,
    Never,
    IfNotPresent,
}

impl PullPolicy {
    /// Value of `imagePullPolicy`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Always => "Always",
            Self::Never => "Never",
            Self::IfNotPresent => "IfNotPresent",
        }
    }
}

impl From<&str> for PullPolicy {
    /// Parses a value of `imagePullPolicy`. Unknown values mean `IfNotPresent`.
    fn from(text: &str) -> Self {
        match text {
            "Always" => Self::Always,
            "Never" => Self::Never,
            _ => Self::IfNotPresent,
        }
    }
}

/// The service that tells sidecars where each actor runs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Actors {
    /// Actors are disabled, except in pods that set `dapr.io/placement-host-address`.
    Off,
    /// Placement at this address.
    Placement(String),
    /// Another service, as `name:address`.
    Other(String),
}

/// The fields of the sidecar's security context that the installation determines.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Security {
    pub run_as_non_root: bool,
    pub read_only_root_filesystem: bool,
    pub run_as_user: Option<i64>,
    pub run_as_group: Option<i64>,
    pub drop_all_capabilities: bool,
}
