//! Settings of the installation, which are the same for all sidecars.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{ResourceRequirements, Toleration};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;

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
    /// The service that distributes actors.
    pub actors: Actors,
    /// `name:address` of the service for reminders.
    pub reminders: Option<String>,
    /// Whether sidecars get the address of the scheduler.
    pub scheduler: bool,
    pub security: Security,
    /// Whether to set `DAPR_HOST_IP`.
    pub downward_apis: bool,
    /// Which sidecars are native ones by default.
    pub native_sidecars: NativeSidecars,
    /// Whether native sidecars start before the pod's init containers.
    pub native_sidecar_first: bool,
    /// Whether pods get sysctls for short TCP keepalives.
    pub tcp_keepalive: bool,
    /// Whether `GOMEMLIMIT` follows from a sidecar's memory limit.
    pub go_mem_limit: bool,
    pub empty_dir_size_limit: Option<Quantity>,
    /// If a pod has one of these tolerations, the sidecar's `command` is set.
    pub entrypoint_tolerations: Vec<Toleration>,
    pub default_resources: Option<ResourceRequirements>,
    /// Values for pods without the annotation. Keys include `dapr.io/`.
    pub annotation_defaults: BTreeMap<String, String>,
    /// Annotations that this release does not know, and the flags of daprd that get their values.
    pub annotation_flags: BTreeMap<String, String>,
    /// Default mount path of the sockets of components.
    pub sockets_folder: String,
}

impl Installation {
    /// Address of a Service of the control plane.
    pub fn service(&self, name: &str, port: u32) -> String {
        format!("{name}.{}.svc.{}:{port}", self.namespace, self.cluster_domain)
    }
}

/// Which sidecars are init containers with `restartPolicy: Always`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NativeSidecars {
    Never,
    /// Those of Jobs, which would otherwise not end.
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
    /// `IfNotPresent` for unknown values.
    fn from(text: &str) -> Self {
        match text {
            "Always" => Self::Always,
            "Never" => Self::Never,
            _ => Self::IfNotPresent,
        }
    }
}

/// The service that distributes actors.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Actors {
    /// None, unless a pod names an address of placement.
    Off,
    /// Placement at this address.
    Placement(String),
    /// Another service, as `name:address`.
    Other(String),
}

/// Fields of the security context that the installation determines.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Security {
    pub run_as_non_root: bool,
    pub read_only_root_filesystem: bool,
    pub run_as_user: Option<i64>,
    pub run_as_group: Option<i64>,
    pub drop_all_capabilities: bool,
}
