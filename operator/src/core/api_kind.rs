//! The seven kinds of Dapr resources that sidecars list and watch, and how serving them differs from kind to kind.

use crds::go::Root;
pub use rules::DaprKind as ApiKind;

/// How a kind is served to sidecars.
pub trait Served: Copy {
    /// The declaration of the kind in the crate `crds`: its names, and the fields of upstream's Go type.
    fn root(self) -> &'static Root;

    /// The first bytes of an object's JSON: the opening brace, `kind` and `apiVersion`. Objects in lists have these two
    /// fields, and those in stream events do not.
    fn type_prefix(self) -> String {
        format!(r#"{{"kind":"{}","apiVersion":"{}","#, self.root().kind, self.root().api_version)
    }

    /// Whether the operator must remember which objects of this kind each sidecar has. This holds for Configurations,
    /// HTTPEndpoints and Resiliencies. Sidecars neither poll these kinds nor list them after a lost stream, and they
    /// restart their runtime whenever an event differs from their copy
    /// (docs/compatibility/operator.md#remembered-kinds).
    fn is_remembered(self) -> bool;

    /// Whether running sidecars get an event when a Secret that the object refers to changes. This holds for Components
    /// and MCPServers. An event for an HTTPEndpoint or Configuration would restart the sidecar's runtime, so a new
    /// value alone causes none, and the sidecar usually gets it at its next start
    /// (docs/compatibility/operator.md#rotated-secrets).
    fn pushes_rotated_secrets(self) -> bool;

    /// Whether changes of this kind are recorded in the *ledger*, from which a replica learns what a reconnecting
    /// sidecar has missed. That is needed where a list may not deliver them: sidecars never list the remembered kinds
    /// again, and a list of Components or MCPServers may be withheld, for example while a Secret cannot be read.
    fn is_in_ledger(self) -> bool {
        self.is_remembered() || self.pushes_rotated_secrets()
    }
}

impl Served for ApiKind {
    fn root(self) -> &'static Root {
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

    fn is_remembered(self) -> bool {
        matches!(self, Self::Configuration | Self::HttpEndpoint | Self::Resiliency)
    }

    fn pushes_rotated_secrets(self) -> bool {
        matches!(self, Self::Component | Self::McpServer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_has_the_names_of_its_declaration() {
        for kind in ApiKind::ALL {
            let Root { kind: name, version, api_version, plural, .. } = *kind.root();
            let names = (kind.name(), kind.version(), kind.api_version(), kind.plural());
            assert_eq!(names, (name, version, api_version, plural));
        }
    }
}
