//! JSON Web Tokens: those that sentry issues and their OIDC discovery, and those that it verifies with a key set.

pub mod jwks;
pub mod jws;
pub mod jwt;
pub mod oidc;
pub mod redirect;
