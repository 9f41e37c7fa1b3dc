//! Builds the programs in `e2e/bench/go`.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result};
use programs::cache::{Cache, Entry};
use programs::command;
use programs::modules::{e2e_folder, go_build};

/// Returns the program of this name, and builds it if it is not in the cache.
pub fn build(name: &str) -> Result<PathBuf> {
    let module = e2e_folder().join("bench/go");
    let mut recipe = Vec::new();
    for file in ["go.mod", "go.sum", &format!("{name}/main.go")].map(|file| module.join(file)) {
        recipe.extend(fs::read(&file).with_context(|| format!("read {}", file.display()))?);
    }
    let folder = Cache::of_user()?.get(&Entry { name, version: "1", recipe: &recipe }, |to, log| {
        command::logged(go_build("-s -w", &to.join(name)).arg(format!("./{name}")).current_dir(&module), log)
    })?;
    Ok(folder.join(name))
}
