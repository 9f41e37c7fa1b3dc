//! Checks of the whole repository.

mod flags;
mod imports;
mod machine;
mod modules;
mod references;
mod released;
mod services;
mod toolchain;
mod touch_changed;

use std::fs;
use std::path::{Path, PathBuf};

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").canonicalize().expect("the crate lies in the repository")
}

/// Files with one of these extensions, with their text.
fn files(folder: &Path, extensions: &[&str]) -> Vec<(PathBuf, String)> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder).expect("a folder").map(|entry| entry.expect("an entry").path()) {
        let name = entry.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        if entry.is_dir() && name != "target" && !name.starts_with('.') {
            found.append(&mut files(&entry, extensions));
        } else if extensions.iter().any(|extension| entry.extension().is_some_and(|found| found == *extension)) {
            let text = fs::read_to_string(&entry).expect("text in UTF-8");
            found.push((entry, text));
        }
    }
    found
}
