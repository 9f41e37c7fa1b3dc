//! Errors in the options of the `jwks` token validator, and in the key set that they name.

use crate::core::tokens::jwks::JwksError;

/// Why the validator's options are invalid.
#[derive(Debug, thiserror::Error)]
pub enum JwksOptionError {
    #[error("token validator jwks: property 'location' must not be empty (option 'source')")]
    NoSource,
    #[error("token validator jwks: option {option}: {found:?} is neither a duration nor a number of seconds")]
    Duration { option: &'static str, found: String },
    #[error("token validator jwks: option allowControlPlaneIdentities: {found:?} is neither true nor false")]
    ControlPlane { found: String },
    #[error("token validator jwks: source: {0}")]
    Keys(#[from] JwksError),
    #[error("token validator jwks: source is neither an URL, nor a file, nor JSON, nor base64 of JSON")]
    Inline,
    #[error("token validator jwks: {path} cannot be read")]
    File {
        path: String,
        #[source]
        source: std::io::Error,
    },
    #[error("token validator jwks: option caCertificate: {0}")]
    Ca(String),
}
