//! Errors of reading or writing the stored trust bundle, in Kubernetes or in files.

/// Why a read or write failed.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    #[error("failed to get trust bundle {object}: not found")]
    Missing { object: String },
    /// The store has changed since the snapshot was read.
    #[error("{object} was changed by another writer")]
    Conflict { object: String },
    /// The API server refused the request, or did not answer.
    #[error("failed to {verb} trust bundle {object}")]
    Api {
        verb: &'static str,
        object: String,
        #[source]
        source: Box<kube::Error>,
    },
    #[error("failed to {verb} {path}")]
    File {
        verb: &'static str,
        path: String,
        #[source]
        source: std::io::Error,
    },
}
