//! The errors of opening a store, and the faults that they show.

use std::io;
use std::path::Path;

use crate::core::Fault;
use crate::log::faults::Faults;

/// Why the database cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The folder cannot be created.
    #[error("cannot create raft log folder {path}")]
    Folder {
        /// Path of the folder.
        path: String,
        /// Error of the file system.
        #[source]
        source: io::Error,
    },
    /// The file cannot be opened, or is not a database.
    #[error("cannot open raft log {path}")]
    Database {
        /// Path of the file, or `memory`.
        path: String,
        /// Error of the database.
        #[source]
        source: Box<redb::Error>,
    },
    /// The log is corrupt in a way that no crash explains.
    #[error("raft log {path} is corrupt: {what}")]
    Damaged {
        /// Path of the folder.
        path: String,
        /// Which file is damaged, and where.
        what: String,
    },
    /// The store must not take part in Raft.
    #[error(transparent)]
    Condemned(#[from] Fault),
    /// A later release wrote the store.
    #[error("the store has format {found}, and this release reads only up to format {supported}: use a later release")]
    Format {
        /// Format of the store.
        found: u32,
        /// The newest format of this release.
        supported: u32,
    },
    /// The database file was copied or restored without the folder of its write-ahead log.
    #[error("the store has format {format}, but its log {path} is missing")]
    LogMissing {
        /// Path of the folder.
        path: String,
        /// Format of the store.
        format: u32,
    },
}

impl OpenError {
    /// Records this error in `faults` if it indicates a problem with the store, such as damage or a full disk.
    pub fn note_in(&self, faults: &Faults) {
        match self {
            Self::Damaged { path, what } => faults.damaged(format!("{path}: {what}")),
            Self::Condemned(fault) => faults.found(fault.clone()),
            Self::LogMissing { path, .. } => faults.damaged(format!("{path} is missing")),
            Self::Database { path, source } => match &**source {
                redb::Error::Io(error) => faults.note_at(Path::new(path), error),
                redb::Error::Corrupted(what) => faults.damaged(format!("{path}: {what}")),
                // No release has ever written an older version of redb's format, so the version number must be corrupt.
                error @ redb::Error::UpgradeRequired(_) => faults.damaged(format!("{path}: {error}")),
                _ => {}
            },
            Self::Folder { source, .. } if source.kind() != io::ErrorKind::NotFound => faults.note(source),
            Self::Folder { .. } | Self::Format { .. } => {}
        }
    }
}
