//! Why the stored trust anchors, issuer chain and issuer key do not form a valid bundle.

use crate::core::keys::{KeyError, PrivateKeyError};

/// An error in the X.509 part of a trust bundle. Where upstream's sentry has the same error, the message is modelled on
/// upstream's.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BundleError {
    #[error("failed to decode {part}: no certificates found")]
    NoCertificates { part: BundlePart },
    #[error("failed to decode {part}: certificate {position}: {reason}")]
    Certificate {
        part: BundlePart,
        /// Position of the certificate in the PEM text, counted from 1.
        position: usize,
        reason: String,
    },
    #[error("certificate in trust anchor is not self-signed: {0}")]
    NotSelfSigned(KeyError),
    /// The issuer name of a trust anchor differs from its subject.
    #[error("certificate in trust anchor is not self-signed: its issuer is not its subject")]
    ForeignIssuerName,
    /// A certificate of the issuer chain is not signed by the next one.
    #[error("certificate chain is not valid")]
    Chain,
    /// An intermediate or root certificate may not sign certificates.
    #[error("{role} certificate is not valid for signing: it lacks CA:TRUE, or keyCertSign among its key usages")]
    NotAnAuthority {
        /// `intermediate` or `root`.
        role: &'static str,
    },
    /// A certificate has more CA certificates below it than its path length constraint allows.
    #[error(
        "issuer chain does not belong to trust anchors: too many intermediates for path length constraint {allowed}: {found} below the {role} certificate"
    )]
    PathLength {
        /// `intermediate` or `root`.
        role: &'static str,
        /// The path length constraint.
        allowed: u32,
        /// Number of CA certificates below it.
        found: usize,
    },
    /// The issuer chain contains only roots.
    #[error("issuer chain is empty after re-encoding")]
    EmptyChain,
    #[error(transparent)]
    Key(#[from] PrivateKeyError),
    #[error("issuer key does not match issuer certificate")]
    KeyMismatch,
    /// No trust anchor signs a certificate of the chain.
    #[error("issuer chain does not belong to trust anchors: certificate signed by unknown authority")]
    UnknownAuthority,
    /// The issuer, an intermediate or the trust anchor is not valid now.
    #[error("issuer chain does not belong to trust anchors: certificate has expired or is not yet valid")]
    Expired,
    /// The extended key usage of the issuer, an intermediate or the trust anchor excludes TLS servers, so the API
    /// server would refuse the webhooks.
    #[error("issuer chain does not belong to trust anchors: certificate specifies an incompatible key usage")]
    Purpose,
}

/// The part of a bundle that an error is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BundlePart {
    /// `ca.crt`.
    Anchors,
    /// `issuer.crt`.
    IssuerChain,
}

impl std::fmt::Display for BundlePart {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Anchors => "trust anchors",
            Self::IssuerChain => "issuer chain",
        })
    }
}
