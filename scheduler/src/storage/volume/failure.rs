//! What an error of the files means for the replica.

use std::fmt::Display;
use std::io;
use std::path::Path;

use raft::Faults;

use crate::core::DiskError;

/// Notes in `faults` what the error means.
pub(super) fn failure(faults: &Faults, path: &Path, error: impl Into<lsm_tree::Error>) -> DiskError {
    let error = match error.into() {
        // That comes from seeking the end of a table that is too short to have one.
        lsm_tree::Error::Io(error) if error.kind() == io::ErrorKind::InvalidInput => damaged("a table is too short"),
        lsm_tree::Error::Io(error) => error,
        lsm_tree::Error::Unrecoverable => damaged("a table is missing, or its end cannot be read"),
        lsm_tree::Error::ChecksumMismatch { .. } => damaged("a block has a wrong checksum"),
        other => damaged(format!("{other:?}")),
    };
    let what = format!("{}: {error}", path.display());
    faults.note_at(path, &error);
    DiskError(what)
}

pub(super) fn damaged(what: impl Display) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what.to_string())
}
