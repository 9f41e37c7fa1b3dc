//! Installs what the sample application with Dapr's Python SDK needs.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result};

use crate::cache::{Cache, Entry};
use crate::command;
use crate::conda::PYTHON;
use crate::modules::e2e_folder;

/// The application in `e2e/samples/python-sdk`, ready to run.
#[derive(Debug)]
pub struct PythonApp {
    pub interpreter: PathBuf,
    pub script: PathBuf,
    /// The folder with the pinned packages, for `PYTHONPATH`.
    pub packages: PathBuf,
}

impl PythonApp {
    /// Installs Python and the packages, unless they are in the cache.
    pub fn install(cache: &Cache) -> Result<Self> {
        let (folder, interpreter) = (e2e_folder().join("samples/python-sdk"), PYTHON.install(cache)?.join("python"));
        let requirements = folder.join("requirements.txt");
        let recipe = fs::read(&requirements).with_context(|| format!("read {}", requirements.display()))?;
        let packages =
            cache.get(&Entry { name: "python-sdk", version: PYTHON.version, recipe: &recipe }, |to, log| {
                let mut pip = Command::new(&interpreter);
                pip.args(["-m", "pip", "install", "--no-deps", "--only-binary=:all:", "--root-user-action=ignore"]);
                command::logged(pip.arg("--target").arg(to).arg("--requirement").arg(&requirements), log)
            })?;
        Ok(Self { interpreter, script: folder.join("app.py"), packages })
    }
}
