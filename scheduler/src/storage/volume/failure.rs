//! Classifies errors from the files of the jobs as damage, a full volume or a failing disk.

use std::fmt::Display;
use std::io;
use std::path::Path;

use raft::Faults;

use crate::core::DiskError;

/// Records an error of the LSM tree at `path` in the replica's `faults`, and converts it for the caller. Every error
/// other than an I/O error counts as damage.
pub(super) fn failure(faults: &Faults, path: &Path, error: impl Into<lsm_tree::Error>) -> DiskError {
    let error = match error.into() {
        // `lsm-tree` gets this error when it seeks to the trailer of a table file that is too short to have one.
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
