//! The reasons why the jobs in the data folder of upstream's scheduler cannot be migrated.

use std::io;

/// Why the takeover of a data folder fails.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A file is missing, or the disk fails.
    #[error("upstream's data folder cannot be read")]
    Io(#[from] io::Error),
    #[error("upstream's scheduler still runs on its data folder")]
    InUse,
    /// etcd's database, the file `member/snap/db`, is damaged.
    #[error("upstream's database is corrupt: {0}")]
    Database(&'static str),
    /// A file of etcd's write-ahead log, in `member/wal`, is damaged.
    #[error("upstream's log is corrupt: {0}")]
    Log(&'static str),
    /// There is a gap between the database and the log. That happens if the etcd member had fallen behind, and was
    /// killed while it received a snapshot from another one.
    #[error("upstream's database ends before log entry {0}, which the log lacks")]
    MissingEntries(u64),
    #[error(
        "the jobs of upstream's scheduler take {size} bytes, and there is room for {max}: give the scheduler more \
         memory or a larger volume, or roll back to upstream's scheduler and delete some jobs first"
    )]
    NoRoom { size: usize, max: usize },
}
