//! Paths as files of a repository write them.

use std::path::{Component, Path, PathBuf};

/// Resolves `.` and `..` by the text alone.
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
