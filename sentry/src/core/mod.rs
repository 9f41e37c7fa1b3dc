//! Sentry's decisions about certificates, tokens and the trust bundle, as pure functions.
//!
//! Time and random numbers are arguments. Times are Unix seconds, as in certificates.
//!
//! The modules about the CA build on each other in this order: [`bundle`], [`authority`], [`rotation`], and then
//! [`reconcile`] and [`external`].

pub mod authority;
pub mod bundle;
pub mod external;
pub mod issuance;
pub mod keys;
pub mod reconcile;
pub mod rotation;
pub mod tokens;
