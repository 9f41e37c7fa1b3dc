//! HTTPEndpoint: an HTTP service outside the mesh that apps invoke by name.

use crate::declare::{declare, resource, texts};
use crate::name_value_pair::{Auth, NameValuePair, SecretKeyRef};
use crate::values::SecretValue;

resource! {
    kind = "HTTPEndpoint", version = "v1alpha1", plural = "httpendpoints";

    /// An HTTP service outside the mesh.
    pub struct HttpEndpoint {
        /// Address of the service, and headers and TLS of the calls.
        pub spec: Option<HttpEndpointSpec> = ("spec", Zero),
        /// Where secrets of headers and TLS documents are resolved.
        pub auth: Option<Auth> = ("auth", Zero),
        /// App IDs that load it; empty means every app of the namespace.
        pub scopes: Option<Vec<String>> = ("scopes", OmitZero),
    }
}

declare! {
    /// Address of the service, and headers and TLS of the calls.
    pub struct HttpEndpointSpec {
        /// URL that paths are appended to.
        pub base_url: String = ("baseUrl", Zero),
        /// Headers of every call.
        pub headers: Option<Vec<NameValuePair>> = ("headers", Null),
        /// TLS certificates and settings of the calls.
        pub client_tls: Option<ClientTls> = ("clientTLS", Omit),
    }

    /// TLS documents of a client.
    pub struct ClientTls {
        /// Certificates that the server's chain must end in.
        pub root_ca: Option<TlsDocument> = ("rootCA", Null),
        /// Certificate of the client.
        pub certificate: Option<TlsDocument> = ("certificate", Null),
        /// Key of the client's certificate.
        pub private_key: Option<TlsDocument> = ("privateKey", Null),
        /// How often the server may renegotiate TLS.
        #[schemars(extend("x-crdgen-default" = "Never"))]
        pub renegotiation: Option<Renegotiation> = ("renegotiation", Null),
    }

    /// A PEM document, in place or in a secret.
    pub struct TlsDocument {
        /// The document, in plain text.
        pub value: Option<SecretValue> = ("value", Omit),
        /// Secret that holds the document.
        pub secret_key_ref: Option<SecretKeyRef> = ("secretKeyRef", Omit),
    }
}

texts! {
    /// How often a server may renegotiate TLS.
    Renegotiation {
        /// Never.
        Never = "Never",
        /// Once for each connection.
        OnceAsClient = "OnceAsClient",
        /// As often as it likes.
        FreelyAsClient = "FreelyAsClient",
    }
}
