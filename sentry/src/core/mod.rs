//! Sentry's decisions about certificates, tokens and the trust bundle, as pure functions.
//!
//! Time and random numbers are arguments. Times are Unix seconds, as in certificates.

pub mod bundle;
pub mod external;
pub mod issuance;
pub mod keys;
pub mod rotation;
pub mod tokens;
