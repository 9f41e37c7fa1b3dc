//! All decisions of sentry, as pure functions.
//!
//! Time and random numbers are arguments. Times are Unix seconds, as in certificates.

pub mod approval;
pub mod bundle;
pub mod bundle_error;
pub mod ca_certificate;
pub mod certificate_id;
pub mod certificate_request;
pub mod csr;
pub mod dns_names;
pub mod external;
pub mod go_url;
pub mod held_roots;
pub mod identity_request;
pub mod images;
pub mod issuer_failure;
pub mod issuer_record;
pub mod jwks;
pub mod jws;
pub mod jwt;
pub mod keys;
pub mod lineage;
pub mod oidc;
pub mod pod_identity;
pub mod profile;
pub mod reconcile;
pub mod redirect;
pub mod refusal;
pub mod removed_roots;
pub mod rotation;
pub mod signer;
pub mod snapshot;
pub mod validity;
