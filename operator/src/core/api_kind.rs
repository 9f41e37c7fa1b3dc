//! The seven kinds that sidecars list and watch.

use crds::go::Root;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ApiKind {
    Component,
    Configuration,
    HttpEndpoint,
    McpServer,
    Resiliency,
    /// Read as v2alpha1: the API server converts what is stored in v1alpha1.
    Subscription,
    WorkflowAccessPolicy,
}

impl ApiKind {
    pub const ALL: [Self; 7] = [
        Self::Component,
        Self::Configuration,
        Self::HttpEndpoint,
        Self::McpServer,
        Self::Resiliency,
        Self::Subscription,
        Self::WorkflowAccessPolicy,
    ];

    pub const fn index(self) -> usize {
        self as usize
    }

    /// The declaration of the kind.
    pub const fn root(self) -> &'static Root {
        match self {
            Self::Component => &crds::Component::ROOT,
            Self::Configuration => &crds::Configuration::ROOT,
            Self::HttpEndpoint => &crds::HttpEndpoint::ROOT,
            Self::McpServer => &crds::McpServer::ROOT,
            Self::Resiliency => &crds::Resiliency::ROOT,
            Self::Subscription => &crds::subscription::v2alpha1::Subscription::ROOT,
            Self::WorkflowAccessPolicy => &crds::WorkflowAccessPolicy::ROOT,
        }
    }

    pub const fn name(self) -> &'static str {
        self.root().kind
    }

    pub const fn plural(self) -> &'static str {
        self.root().plural
    }

    pub const fn version(self) -> &'static str {
        self.root().version
    }

    pub const fn api_version(self) -> &'static str {
        self.root().api_version
    }

    /// The beginning of an object in lists. Stream events leave it out.
    pub fn type_prefix(self) -> String {
        format!(r#"{{"kind":"{}","apiVersion":"{}","#, self.name(), self.api_version())
    }

    /// Whether the operator must remember what each sidecar has of this kind. Sidecars neither poll these kinds nor
    /// list them after a lost stream, and restart their runtime at every difference
    /// (docs/compatibility/operator.md#remembered-kinds).
    pub const fn is_remembered(self) -> bool {
        matches!(self, Self::Configuration | Self::HttpEndpoint | Self::Resiliency)
    }

    /// Whether streams get an event when a Secret is rotated. An HTTPEndpoint or Configuration would restart the
    /// sidecar's runtime, so it gets the new value at its next start (docs/compatibility/operator.md#rotated-secrets).
    pub const fn pushes_rotated_secrets(self) -> bool {
        matches!(self, Self::Component | Self::McpServer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_index_of_a_kind_is_its_place_in_the_list_of_all() {
        for (place, kind) in ApiKind::ALL.into_iter().enumerate() {
            assert_eq!(kind.index(), place);
        }
    }
}
