//! Why a member cannot start.

use openraft::ConfigError;
use openraft::errors::{Fatal, RaftError};
use runtime::BoxError;

use crate::log::faults::Faults;
use crate::log::store::OpenError;
use crate::types::{StorageError, Types};

/// Why a node cannot start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The store cannot be read or written.
    #[error("cannot read raft state")]
    Storage(#[from] StorageError),
    /// The store cannot be used, for example because it is damaged or has a newer format.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The durable state is unreadable.
    #[error("cannot open the stored state")]
    State(#[source] BoxError),
    /// The settings are invalid.
    #[error("invalid Raft settings")]
    Config(#[from] ConfigError),
    /// openraft cannot use the log, or the settings.
    #[error("cannot start raft")]
    Refused(#[from] RaftError<Types, ConfigError>),
    /// With `--force-new-cluster`, the node got no certificate.
    #[error("cannot ask the other members whether their cluster still has a quorum")]
    Transport(#[from] tonic::Status),
    /// Raft stopped during the start.
    #[error("raft stopped")]
    Fatal(#[from] Fatal<Types>),
}

impl StartError {
    /// Records this error in `faults` if it indicates a problem with the store, such as damage or a full disk.
    pub fn note_in(&self, faults: &Faults) {
        match self {
            Self::Storage(error) => faults.note(error),
            Self::Open(error) => error.note_in(faults),
            // No file has reported an error, so openraft must have found the log and the state to be inconsistent.
            Self::Refused(RaftError::Fatal(Fatal::StorageError(error))) if faults.worst().is_none() => {
                faults.damaged(format!("the log and the state do not fit together: {error}"));
            }
            Self::State(_) | Self::Config(_) | Self::Refused(_) | Self::Transport(_) | Self::Fatal(_) => {}
        }
    }
}
