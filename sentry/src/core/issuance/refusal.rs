//! Why a caller does not get the identity that it requested. Where upstream's sentry has the same error, the message is
//! the same.

/// Max size of a caller's token. Valid tokens are far smaller.
pub const MAX_TOKEN_BYTES: usize = 64 << 10;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    #[error("invalid request: {0}")]
    InvalidRequest(String),
    #[error("{0}")]
    TrustDomain(String),
    /// The API server refused the TokenReview.
    #[error("token review failed: {0}")]
    ReviewRefused(String),
    /// The TokenReview contains an error.
    #[error("invalid token: {0}")]
    InvalidToken(String),
    /// The token was issued for an audience other than sentry.
    #[error("token has the audience {found}, which is not sentry's")]
    Audience { found: String },
    /// The TokenReview says that the token is not authenticated.
    #[error("authentication failed")]
    Unauthenticated,
    #[error("provided token is not a properly structured service account token")]
    NotAServiceAccount,
    #[error("failed to parse Kubernetes token: {0}")]
    UnreadableToken(String),
    /// The token is not bound to a pod.
    #[error("kubernetes.io/pod/name claim is missing from Kubernetes token")]
    NoPodClaim,
    #[error("failed to get pod of identity")]
    NoSuchPod,
    /// The token's namespace differs from the requested one.
    #[error("namespace mismatch; received namespace: {0}")]
    Namespace(String),
    /// The pod's service account differs from the token's.
    #[error("pod service account mismatch")]
    ServiceAccount,
    /// A pod with the annotation `dapr.io/control-plane` runs outside the control plane's namespace.
    #[error("control plane service in namespace '{0}' is not allowed")]
    ControlPlaneNamespace(String),
    /// The annotation `dapr.io/control-plane` has an unknown value.
    #[error("unknown control plane service '{0}'")]
    UnknownControlPlane(String),
    /// A control-plane pod has the annotation `dapr.io/app-id`.
    #[error("control plane service '{0}' cannot have annotation 'dapr.io/app-id'")]
    ControlPlaneWithAppId(String),
    /// The request to the `jwks` validator is for an identity in the control plane's trust domain and namespace, and
    /// the option `allowControlPlaneIdentities` is off.
    #[error(
        "the jwks validator may not vouch for identities of the control plane; its option allowControlPlaneIdentities allows it"
    )]
    ControlPlaneByKeySet,
    /// The pod's app id differs from the requested one.
    #[error("app-id mismatch. expected: {expected}, received: {received}")]
    AppId { expected: String, received: String },
    /// The Configuration that the pod names does not exist.
    #[error("failed to get configuration")]
    NoSuchConfiguration,
    /// The pod's Configuration has an invalid trust domain.
    #[error("failed to parse trust domain {found:?}: {reason}")]
    ConfiguredTrustDomain { found: String, reason: String },
    #[error("the request does not contain a token")]
    NoToken,
    #[error("token has {found} bytes, allowed are {MAX_TOKEN_BYTES}")]
    TokenTooLong { found: usize },
    /// The JWKS does not verify the token.
    #[error("token validation failed: {0}")]
    Token(String),
}

impl Refusal {
    /// Value of `reason` in the audit log and the metrics.
    pub fn reason(&self) -> &'static str {
        match self {
            Self::InvalidRequest(_) => "invalid_request",
            Self::TrustDomain(_) | Self::ConfiguredTrustDomain { .. } => "trust_domain",
            Self::ReviewRefused(_)
            | Self::InvalidToken(_)
            | Self::Audience { .. }
            | Self::Unauthenticated
            | Self::Token(_) => "token",
            Self::NoToken => "no_token",
            Self::NotAServiceAccount | Self::UnreadableToken(_) | Self::NoPodClaim | Self::TokenTooLong { .. } => {
                "token_form"
            }
            Self::NoSuchPod => "no_pod",
            Self::Namespace(_) => "namespace",
            Self::ServiceAccount => "service_account",
            Self::ControlPlaneNamespace(_)
            | Self::UnknownControlPlane(_)
            | Self::ControlPlaneWithAppId(_)
            | Self::ControlPlaneByKeySet => "control_plane",
            Self::AppId { .. } => "app_id",
            Self::NoSuchConfiguration => "no_configuration",
        }
    }
}
