//! The kinds of objects that the rules read, both Dapr's and Kubernetes' own, each with its API version and plural.

/// Declares [`Kind`] and [`DaprKind`] from the name, preferred version and plural of each kind.
macro_rules! kinds {
    (
        dapr { $($dapr:ident $dapr_name:literal $version:literal $dapr_plural:literal;)* }
        kubernetes { $($kind:ident $api_version:literal $plural:literal;)* }
    ) => {
        /// A kind of object.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[expect(missing_docs, reason = "the names of Kubernetes")]
        pub enum Kind {
            $($dapr,)*
            $($kind,)*
            /// Another kind with a pod template, or an unknown kind in the group `dapr.io`.
            Other,
        }

        /// A kind of Dapr's resources.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[expect(missing_docs, reason = "the names of Dapr")]
        pub enum DaprKind {
            $($dapr,)*
        }

        /// Kind, name, API version and plural, in the order of the variants of `Kind`. Dapr's kinds come first.
        const TABLE: &[(Kind, &str, &str, &str)] = &[
            $((Kind::$dapr, $dapr_name, concat!("dapr.io/", $version), $dapr_plural),)*
            $((Kind::$kind, stringify!($kind), $api_version, $plural),)*
        ];

        impl Kind {
            /// The kinds that an analysis lists in a cluster. ReplicaSets, Namespaces and Secrets are not among them;
            /// Secrets are read one by one.
            pub const LISTED: &[Self] = &[
                $(Self::$dapr,)*
                Self::Deployment,
                Self::StatefulSet,
                Self::DaemonSet,
                Self::CronJob,
                Self::Job,
                Self::HorizontalPodAutoscaler,
                Self::ServiceAccount,
                Self::Pod,
            ];
        }

        impl DaprKind {
            /// All of Dapr's kinds, in the order of [`DaprKind::index`].
            pub const ALL: [Self; [$($dapr_name),*].len()] = [$(Self::$dapr),*];

            /// The version in which to request this kind from the API server, without the group, such as `v1alpha1`.
            pub const fn version(self) -> &'static str {
                [$($version),*][self.index()]
            }
        }
    };
}

kinds! {
    dapr {
        Component "Component" "v1alpha1" "components";
        Configuration "Configuration" "v1alpha1" "configurations";
        HttpEndpoint "HTTPEndpoint" "v1alpha1" "httpendpoints";
        McpServer "MCPServer" "v1alpha1" "mcpservers";
        Resiliency "Resiliency" "v1alpha1" "resiliencies";
        Subscription "Subscription" "v2alpha1" "subscriptions";
        WorkflowAccessPolicy "WorkflowAccessPolicy" "v1alpha1" "workflowaccesspolicies";
    }
    kubernetes {
        Deployment "apps/v1" "deployments";
        StatefulSet "apps/v1" "statefulsets";
        DaemonSet "apps/v1" "daemonsets";
        CronJob "batch/v1" "cronjobs";
        Job "batch/v1" "jobs";
        HorizontalPodAutoscaler "autoscaling/v2" "horizontalpodautoscalers";
        ServiceAccount "v1" "serviceaccounts";
        Pod "v1" "pods";
        ReplicaSet "apps/v1" "replicasets";
        Secret "v1" "secrets";
        Namespace "v1" "namespaces";
    }
}

pub(crate) const DAPR_GROUP: &str = "dapr.io";

impl DaprKind {
    /// The position of this kind in [`DaprKind::ALL`].
    pub const fn index(self) -> usize {
        self as usize
    }

    /// Converts to the corresponding variant of [`Kind`].
    pub const fn kind(self) -> Kind {
        TABLE[self.index()].0
    }

    /// The value of the field `kind` in an object, such as `HTTPEndpoint`.
    pub const fn name(self) -> &'static str {
        TABLE[self.index()].1
    }

    /// The `apiVersion` in which to request this kind, such as `dapr.io/v1alpha1`.
    pub const fn api_version(self) -> &'static str {
        TABLE[self.index()].2
    }

    /// The resource name in the API server's URLs, such as `components`.
    pub const fn plural(self) -> &'static str {
        TABLE[self.index()].3
    }
}

impl Kind {
    /// All kinds but [`Kind::Other`].
    pub fn all() -> impl Iterator<Item = Self> {
        TABLE.iter().map(|(kind, ..)| *kind)
    }

    /// The kind of an object with this `apiVersion` and `kind`, or [`Kind::Other`]. Only the group in `api_version`
    /// must match; the version is ignored.
    pub fn of(api_version: &str, name: &str) -> Self {
        let is_it = |kind: &Self| kind.name() == name && group(kind.api_version()) == group(api_version);
        Self::all().find(is_it).unwrap_or(Self::Other)
    }

    /// The value of the field `kind` in an object, such as `Deployment`. Empty for [`Kind::Other`].
    pub fn name(self) -> &'static str {
        TABLE.get(self as usize).map_or("", |row| row.1)
    }

    /// The `apiVersion` in which to request this kind, such as `apps/v1`. Empty for [`Kind::Other`].
    pub fn api_version(self) -> &'static str {
        TABLE.get(self as usize).map_or("", |row| row.2)
    }

    /// The resource name in the API server's URLs, such as `deployments`. Empty for [`Kind::Other`].
    pub fn plural(self) -> &'static str {
        TABLE.get(self as usize).map_or("", |row| row.3)
    }

    /// Whether this is one of the known kinds of the API group `dapr.io`. False for [`Kind::Other`].
    pub fn is_dapr(self) -> bool {
        group(self.api_version()) == DAPR_GROUP
    }

    /// Whether objects of this kind have a field `scopes`, which lists the apps whose sidecars load them.
    pub fn has_scopes(self) -> bool {
        self.is_dapr() && self != Self::Configuration
    }
}

/// The API group in an `apiVersion`; empty for the core group. `dapr.io` without a version still counts as Dapr's
/// group.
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
        for &(kind, name, api_version, _) in TABLE {
            assert_eq!((kind.name(), Kind::of(api_version, name)), (name, kind));
        }
        assert_eq!(Kind::of("dapr.io/v1", "Component"), Kind::Component);
        assert_eq!(Kind::of("kustomize.config.k8s.io/v1alpha1", "Component"), Kind::Other);
    }
}
