//! Named values and references to secrets, shared by several resources.

use crate::declare::declare;
use crate::values::SecretValue;

declare! {
    /// A named value: given in place, or taken from a secret or an environment variable.
    pub struct NameValuePair {
        /// Name of the property.
        pub name: String = ("name", Zero),
        /// Value of the property, in plain text.
        pub value: Option<SecretValue> = ("value", Null),
        /// Secret that holds the value; it wins over `value`.
        pub secret_key_ref: Option<SecretKeyRef> = ("secretKeyRef", Zero),
        /// Environment variable of the sidecar that holds the value.
        pub env_ref: Option<String> = ("envRef", OmitZero),
    }

    /// A key of a secret in a secret store.
    pub struct SecretKeyRef {
        /// Name of the secret.
        pub name: String = ("name", Zero),
        /// Key within the secret; empty means the name of the secret.
        pub key: Option<String> = ("key", Zero),
    }

    /// Where references to secrets are resolved.
    pub struct Auth {
        /// Name of the secret store; empty means Kubernetes Secrets.
        pub secret_store: String = ("secretStore", Zero),
    }
}
