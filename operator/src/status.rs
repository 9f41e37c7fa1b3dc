//! The errors that the gRPC API returns to sidecars, and their status codes. Codes and texts are upstream's where
//! sidecars or tests rely on them (docs/compatibility/operator.md#refusals).

use identity::AppId;
use tonic::{Code, Status};

use crate::core::encoding::object::ObjectKey;
use crate::pod_reader::PodsUnreadable;
use crate::resource_store::Unavailable;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    #[error("failed to determine identity")]
    NoIdentity,
    #[error("identity does not match requested namespace exp={requested} got={identity}")]
    OtherNamespace { requested: String, identity: String },
    /// A failed authorization of the method `ConfigurationUpdate`. Upstream adds this prefix to the text for that
    /// method only.
    #[error("failed to authorize configuration update request: rpc error: code = PermissionDenied desc = {0}")]
    Configuration(Box<Refusal>),
    /// The namespace is outside `--watch-namespace`.
    #[error("{action}: unable to get: {namespace} because of unknown namespace for the cache")]
    Unwatched {
        /// The prefix of the message, such as "error getting components".
        action: &'static str,
        namespace: String,
    },
    #[error("error getting configuration {0}: Configuration.dapr.io \"{name}\" not found", name = .0.name)]
    NoConfiguration(ObjectKey),
    /// The Resiliency does not exist, or its scopes exclude the caller.
    #[error("resiliency {0} not found")]
    NoResiliency(ObjectKey),
    /// No pod of the app names the Configuration, which may or may not exist.
    #[error("configuration {key} is not assigned to app {app_id}")]
    NotAssigned { key: ObjectKey, app_id: AppId },
    /// The watch knows no pod of the app that names the Configuration, and listing the pods from the API server failed.
    /// The same call may succeed later.
    #[error("configuration {key} is not assigned to app {app_id}: the pods of this app cannot be read")]
    NoPod { key: ObjectKey, app_id: AppId },
    #[error("error processing configuration secrets: {0}")]
    ConfigurationSecrets(String),
    /// The store cannot answer yet. The same call may succeed later.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
    #[error(transparent)]
    PodsUnreadable(#[from] PodsUnreadable),
    #[error("operator is shutting down")]
    ShuttingDown,
    #[error("request is larger than 4 KiB, which no request of this service needs")]
    TooLarge,
    #[error("request cannot be read: {0}")]
    Malformed(&'static str),
    #[error("unknown method {0}")]
    UnknownMethod(String),
}

impl Refusal {
    fn code(&self) -> Code {
        match self {
            Self::NoIdentity | Self::OtherNamespace { .. } | Self::Configuration(_) | Self::NotAssigned { .. } => {
                Code::PermissionDenied
            }
            Self::NoResiliency(_) => Code::NotFound,
            // Upstream uses this code too. A starting sidecar exits on it at once, which is right, because retrying
            // would not help.
            Self::Unwatched { .. } | Self::NoConfiguration(_) | Self::ConfigurationSecrets(_) => Code::Unknown,
            // Sidecars retry these.
            Self::Unavailable(_) | Self::NoPod { .. } | Self::PodsUnreadable(_) | Self::ShuttingDown => {
                Code::Unavailable
            }
            Self::TooLarge => Code::ResourceExhausted,
            Self::Malformed(_) => Code::InvalidArgument,
            // To a newer sidecar this means that there are no objects of the kind.
            Self::UnknownMethod(_) => Code::Unimplemented,
        }
    }
}

impl From<Refusal> for Status {
    fn from(refusal: Refusal) -> Self {
        Self::new(refusal.code(), refusal.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_refusal_has_upstreams_code_and_text() {
        let other = Refusal::OtherNamespace { requested: "a".into(), identity: "b".into() };
        let rows = [
            (Refusal::NoIdentity, Code::PermissionDenied, "failed to determine identity"),
            (other.clone(), Code::PermissionDenied, "identity does not match requested namespace exp=a got=b"),
            (
                Refusal::Configuration(Box::new(other)),
                Code::PermissionDenied,
                "failed to authorize configuration update request: rpc error: code = PermissionDenied desc = identity does not match requested namespace exp=a got=b",
            ),
            (
                Refusal::NoConfiguration(ObjectKey {
                    namespace: identity::Namespace::parse("a").unwrap(),
                    name: "c".into(),
                }),
                Code::Unknown,
                "error getting configuration a/c: Configuration.dapr.io \"c\" not found",
            ),
            (
                Refusal::Unwatched { action: "error getting components", namespace: "a".into() },
                Code::Unknown,
                "error getting components: unable to get: a because of unknown namespace for the cache",
            ),
            (Refusal::ConfigurationSecrets("x".into()), Code::Unknown, "error processing configuration secrets: x"),
            (
                Unavailable::NotLoaded { kind: "Component" }.into(),
                Code::Unavailable,
                "Component resources are not loaded yet",
            ),
            (Refusal::ShuttingDown, Code::Unavailable, "operator is shutting down"),
            (
                Refusal::TooLarge,
                Code::ResourceExhausted,
                "request is larger than 4 KiB, which no request of this service needs",
            ),
            (Refusal::Malformed("it is compressed"), Code::InvalidArgument, "request cannot be read: it is compressed"),
            (Refusal::UnknownMethod("/a/B".into()), Code::Unimplemented, "unknown method /a/B"),
        ];
        for (refusal, code, text) in rows {
            let status = Status::from(refusal);
            assert_eq!((status.code(), status.message()), (code, text));
        }
    }
}
