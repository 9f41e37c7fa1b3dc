//! The checker in `e2e/robustness`.

use std::path::PathBuf;

use anyhow::Result;

use crate::cache::{Cache, Entry};
use crate::command;
use crate::modules::{e2e_folder, go_build, go_compiling};
use crate::samples::add_sources;

const NAME: &str = "robustness";

/// Returns the program. If it is not in the cache, runs its own tests and builds it.
pub fn build(cache: &Cache) -> Result<PathBuf> {
    let (module, mut recipe) = (e2e_folder().join(NAME), Vec::new());
    add_sources(&module, &mut recipe)?;
    let folder = cache.get(&Entry { name: NAME, version: "1", recipe: &recipe }, |to, log| {
        command::logged(go_compiling("test").arg("./...").current_dir(&module), log)?;
        command::logged(go_build("-s -w", &to.join(NAME)).current_dir(&module), log)
    })?;
    Ok(folder.join(NAME))
}
