//! Component: a building block (state store, pub/sub, secret store, …) and its settings.

use crate::declare::{declare, resource};
use crate::name_value_pair::{Auth, NameValuePair};

resource! {
    kind = "Component", version = "v1alpha1", plural = "components";

    /// A building block that sidecars load.
    pub struct Component {
        /// Type, version and settings of the building block.
        pub spec: Option<ComponentSpec> = ("spec", Zero),
        /// Where the secrets of `spec.metadata` are resolved.
        pub auth: Option<Auth> = ("auth", Zero),
        /// App IDs that load it; empty means every app of the namespace.
        pub scopes: Option<Vec<String>> = ("scopes", OmitZero),
    }
}

declare! {
    /// Type, version and settings of a building block.
    pub struct ComponentSpec {
        /// Category and name, for example `state.redis`.
        pub type_name: String = ("type", Zero),
        /// Version of the implementation, usually `v1`.
        pub version: String = ("version", Zero),
        /// Whether sidecars start although the component does not.
        pub ignore_errors: Option<bool> = ("ignoreErrors", Zero),
        /// Settings of the implementation.
        pub metadata: Vec<NameValuePair> = ("metadata", Null),
        /// How long the component may take to start (a Go duration; 5s when unset).
        pub init_timeout: Option<String> = ("initTimeout", Zero),
    }
}
