//! Why logging cannot start.

use std::io;

/// Logging could not be started.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    /// `--log-level` has an unknown value.
    #[error("--log-level: {found:?} is not a level; allowed are debug, info, warn, error and fatal")]
    Level {
        /// The value of the flag.
        found: String,
    },
    /// A flag for log rotation is not a valid number.
    #[error("{flag}: {found:?} is not a whole number from 0 to {}", u32::MAX)]
    Number {
        /// The name of the flag.
        flag: &'static str,
        /// The value of the flag.
        found: String,
    },
    /// `--log-file-compression` has an unknown value.
    #[error("--log-file-compression: {found:?} is not a compression; allowed are none and gzip")]
    Compression {
        /// The value of the flag.
        found: String,
    },
    /// A log file cannot be opened.
    #[error("{flag}: cannot append to {path}: {source}")]
    File {
        /// The flag that names the file.
        flag: &'static str,
        /// The file as the flag names it.
        path: String,
        /// Error of the file system.
        source: io::Error,
    },
    /// Logging is already started.
    #[error("logging was started twice")]
    Twice,
}
