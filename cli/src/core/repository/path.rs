//! Normalizes the paths that the files of a repository use to refer to each other.

use std::path::{Component, Path, PathBuf};

/// Resolves `.` and `..` lexically, without looking at the file system or following symbolic links. A `..` with no
/// folder before it is dropped.
pub fn clean(path: &Path) -> PathBuf {
    let mut clean = PathBuf::new();
    for part in path.components() {
        match part {
            Component::ParentDir => drop(clean.pop()),
            Component::CurDir => {}
            _ => clean.push(part),
        }
    }
    clean
}
