//! What sentry knows of an external authority, such as OpenBao or cert-manager: the roots that the user has pinned, the
//! authority's answers and failures, and the record of the issuers that came from it.
//!
//! [`rotation`](super::rotation) reads these facts, and [`external`](super::external) decides with both when to ask for an
//! issuer.

pub mod certificate_request;
pub mod issuer_failure;
pub mod issuer_record;
mod pinned_roots;

pub use pinned_roots::PinnedRoots;
