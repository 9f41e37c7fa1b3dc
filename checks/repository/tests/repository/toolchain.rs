//! The `go` command downloads each version of Go that it is told to use, and two versions share no compiled packages.

use std::fs;

use crate::{files, root};

/// The versions that a text names in the form of `GOTOOLCHAIN` and of the line `toolchain` in a module file.
fn toolchains(text: &str) -> impl Iterator<Item = &str> {
    let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '.');
    words.map(|word| word.trim_end_matches('.')).filter(|word| word.starts_with("go1."))
}

#[test]
fn only_the_pinned_version_of_go_is_named() {
    let modules = fs::read_to_string(root().join("e2e/programs/src/modules.rs")).expect("a file of the repository");
    let constant = modules.lines().find(|line| line.starts_with("const TOOLCHAIN"));
    let pinned = constant.and_then(|line| toolchains(line).next()).expect("a pinned version");
    let mut sources = files(&root(), &["rs", "sh", "go", "mod"]);
    // These tests name versions that they never run.
    sources.retain(|(file, _)| !file.starts_with(root().join("checks/repository")));
    let mut others = Vec::new();
    for (file, text) in &sources {
        others
            .extend(toolchains(text).filter(|name| *name != pinned).map(|name| format!("{}: {name}", file.display())));
    }
    assert!(others.is_empty(), "modules.rs pins {pinned}, but these name another version:\n{}", others.join("\n"));
}
