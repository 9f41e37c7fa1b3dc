//! Why upstream's data folder cannot be taken over.

use std::io;

/// Why a folder cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A file is missing, or the disk fails.
    #[error("upstream's data folder cannot be read")]
    Io(#[from] io::Error),
    #[error("upstream's scheduler still runs on its data folder")]
    InUse,
    /// `member/snap/db`.
    #[error("upstream's database is damaged: {0}")]
    Database(&'static str),
    /// A file in `member/wal`.
    #[error("upstream's log is damaged: {0}")]
    Log(&'static str),
    /// The member had fallen behind, and was killed while it took a snapshot from another one.
    #[error("upstream's database ends before log entry {0}, which the log lacks")]
    MissingEntries(u64),
    #[error(
        "the jobs of upstream's scheduler take {size} bytes, and there is room for {most}: give the scheduler more \
         memory or a larger volume, or go back to upstream's, and delete some of them first"
    )]
    NoRoom { size: usize, most: usize },
    #[error("the job {0:?} is too large for a replica of an earlier release: finish the upgrade")]
    Large(String),
}
