//! The kinds of objects that rules read.

/// A kind of object.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[expect(missing_docs, reason = "the names of Kubernetes")]
pub enum Kind {
    Component,
    Configuration,
    HttpEndpoint,
    McpServer,
    Resiliency,
    Subscription,
    WorkflowAccessPolicy,
    Deployment,
    StatefulSet,
    DaemonSet,
    CronJob,
    Job,
    HorizontalPodAutoscaler,
    ServiceAccount,
    Pod,
    ReplicaSet,
    Secret,
    Namespace,
    /// Another kind with a pod template, or an unknown kind in the group `dapr.io`.
    Other,
}

/// Name, preferred version and plural of each kind.
const TABLE: [(Kind, &str, &str, &str); 18] = [
    (Kind::Component, "Component", "dapr.io/v1alpha1", "components"),
    (Kind::Configuration, "Configuration", "dapr.io/v1alpha1", "configurations"),
    (Kind::HttpEndpoint, "HTTPEndpoint", "dapr.io/v1alpha1", "httpendpoints"),
    (Kind::McpServer, "MCPServer", "dapr.io/v1alpha1", "mcpservers"),
    (Kind::Resiliency, "Resiliency", "dapr.io/v1alpha1", "resiliencies"),
    (Kind::Subscription, "Subscription", "dapr.io/v2alpha1", "subscriptions"),
    (Kind::WorkflowAccessPolicy, "WorkflowAccessPolicy", "dapr.io/v1alpha1", "workflowaccesspolicies"),
    (Kind::Deployment, "Deployment", "apps/v1", "deployments"),
    (Kind::StatefulSet, "StatefulSet", "apps/v1", "statefulsets"),
    (Kind::DaemonSet, "DaemonSet", "apps/v1", "daemonsets"),
    (Kind::CronJob, "CronJob", "batch/v1", "cronjobs"),
    (Kind::Job, "Job", "batch/v1", "jobs"),
    (Kind::HorizontalPodAutoscaler, "HorizontalPodAutoscaler", "autoscaling/v2", "horizontalpodautoscalers"),
    (Kind::ServiceAccount, "ServiceAccount", "v1", "serviceaccounts"),
    (Kind::Pod, "Pod", "v1", "pods"),
    (Kind::ReplicaSet, "ReplicaSet", "apps/v1", "replicasets"),
    (Kind::Secret, "Secret", "v1", "secrets"),
    (Kind::Namespace, "Namespace", "v1", "namespaces"),
];

pub(crate) const DAPR_GROUP: &str = "dapr.io";

impl Kind {
    /// The kinds to list in a cluster. Secrets are read one by one.
    pub const LISTED: &[Self] = &[
        Self::Component,
        Self::Configuration,
        Self::HttpEndpoint,
        Self::McpServer,
        Self::Resiliency,
        Self::Subscription,
        Self::WorkflowAccessPolicy,
        Self::Deployment,
        Self::StatefulSet,
        Self::DaemonSet,
        Self::CronJob,
        Self::Job,
        Self::HorizontalPodAutoscaler,
        Self::ServiceAccount,
        Self::Pod,
    ];

    /// All kinds but [`Kind::Other`].
    pub fn all() -> impl Iterator<Item = Self> {
        TABLE.iter().map(|(kind, ..)| *kind)
    }

    /// Any version of the kind's group will do.
    pub fn of(api_version: &str, name: &str) -> Self {
        let is_it = |kind: &Self| kind.name() == name && group(kind.api_version()) == group(api_version);
        Self::all().find(is_it).unwrap_or(Self::Other)
    }

    /// The value of `kind`.
    pub fn name(self) -> &'static str {
        TABLE.get(self as usize).map_or("", |row| row.1)
    }

    /// The value of `apiVersion` in which to read it.
    pub fn api_version(self) -> &'static str {
        TABLE.get(self as usize).map_or("", |row| row.2)
    }

    /// Its name in the paths of the API server.
    pub fn plural(self) -> &'static str {
        TABLE.get(self as usize).map_or("", |row| row.3)
    }

    /// Whether it is one of Dapr's resources.
    pub fn is_dapr(self) -> bool {
        group(self.api_version()) == DAPR_GROUP
    }

    /// Whether its `scopes` select the apps that get it.
    pub fn has_scopes(self) -> bool {
        self.is_dapr() && self != Self::Configuration
    }
}

/// Empty for the core group.
pub(crate) fn group(api_version: &str) -> &str {
    match api_version.split_once('/') {
        Some((group, _)) => group,
        None if api_version == DAPR_GROUP => DAPR_GROUP,
        None => "",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_has_its_own_row_and_belongs_to_its_group() {
        for (kind, name, api_version, _) in TABLE {
            assert_eq!((kind.name(), Kind::of(api_version, name)), (name, kind));
        }
        assert_eq!(Kind::of("dapr.io/v1", "Component"), Kind::Component);
        assert_eq!(Kind::of("kustomize.config.k8s.io/v1alpha1", "Component"), Kind::Other);
    }
}
