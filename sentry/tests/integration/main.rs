//! Tests of sentry through its public API.
#![allow(clippy::unwrap_used, clippy::panic, reason = "assertions of a test")]

mod audit;
mod authorities;
mod bundle_decision;
mod external_issuer;
mod forged_tokens;
mod herd;
mod hostile;
mod images;
mod jwks;
mod kubernetes;
mod metric_names;
mod metric_values;
mod oidc_rules;
mod purity;
mod real_authorities;
mod relying_party;
mod root_rotation;
mod rotation_process;
mod standalone;
mod stored_bundles;
mod support;
mod system_configuration;
mod token_reviews;
