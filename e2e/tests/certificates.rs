//! Sentry: trust anchors, tokens, the rotation of the root, and external issuers.

pub mod compat_external_issuer;
pub mod compat_rotation;
pub mod compat_signed_workflows;
pub mod compat_standalone;
pub mod sign_jwt;
pub mod sign_trust;
