//! The state folder, with all files of the running cluster.
//!
//! It is outside of the repository. `e2e down` removes it.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::mode::{Mode, Platform, Provider};

/// Path of the state folder, instead of the default.
pub const STATE_VARIABLE: &str = "DAPRCP_STATE";
/// File with the [`ClusterRecord`].
const RECORD_FILE: &str = "cluster.json";
const PROVIDER_FILE: &str = "provider.json";
/// Each command that writes to the folder begins with one of these.
const FIRST_FILES: [&str; 3] = [PROVIDER_FILE, "processes", "podman/storage.conf"];

#[derive(Debug, Clone)]
pub struct State {
    root: PathBuf,
}

/// Information about the running cluster for later commands.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ClusterRecord {
    pub mode: Mode,
    /// Kubeconfig of the administrator.
    pub kubeconfig: PathBuf,
    /// A `kubectl` of the cluster's version.
    pub kubectl: PathBuf,
    pub helm: PathBuf,
    #[serde(flatten)]
    pub platform: Platform,
}

impl State {
    /// The state folder of this user, or the one in [`STATE_VARIABLE`].
    pub fn of_user() -> Result<Self> {
        if let Some(named) = std::env::var_os(STATE_VARIABLE).filter(|v| !v.is_empty()) {
            return Self::named(Path::new(&named));
        }
        if rustix::process::geteuid().is_root() {
            return Ok(Self::at(PathBuf::from("/var/lib/dapr-control-plane")));
        }
        if let Some(xdg) = std::env::var_os("XDG_STATE_HOME").filter(|v| !v.is_empty()) {
            return Ok(Self::at(PathBuf::from(xdg).join("dapr-control-plane")));
        }
        let home = std::env::var_os("HOME").context("neither XDG_STATE_HOME nor HOME is set")?;
        Ok(Self::at(PathBuf::from(home).join(".local/state/dapr-control-plane")))
    }

    /// Refuses a folder with other files, which would be removed with the cluster.
    fn named(root: &Path) -> Result<Self> {
        let state = Self::at(std::path::absolute(root)?);
        let is_ours = FIRST_FILES.iter().any(|name| state.path(name).exists());
        if let Some(found) = state.entries().unwrap_or_default().first().filter(|_| !is_ours) {
            bail!(
                "{STATE_VARIABLE} names a folder that has {} and no cluster; name a new or empty one, because \
                 `make stop` removes all its files",
                found.display()
            );
        }
        Ok(state)
    }

    /// All in the folder, except what an empty file system has. What marks it as ours comes last, so that an interrupted
    /// removal can be repeated.
    pub fn entries(&self) -> Result<Vec<PathBuf>> {
        let all = fs::read_dir(&self.root).with_context(|| format!("list {}", self.root.display()))?;
        let mut all: Vec<_> =
            all.flatten().map(|entry| entry.path()).filter(|path| !path.ends_with("lost+found")).collect();
        all.sort_by_key(|path| FIRST_FILES.iter().any(|name| path.ends_with(name)));
        Ok(all)
    }

    pub fn at(root: PathBuf) -> Self {
        Self { root }
    }

    pub fn root(&self) -> &Path {
        &self.root
    }

    /// Returns a path in the folder.
    pub fn path(&self, name: impl AsRef<Path>) -> PathBuf {
        self.root.join(name)
    }

    /// Returns a subfolder, and creates it if it does not exist.
    pub fn folder(&self, name: impl AsRef<Path>) -> Result<PathBuf> {
        let path = self.path(name);
        fs::create_dir_all(&path).with_context(|| format!("create {}", path.display()))?;
        Ok(path)
    }

    /// Creates the folder. Other users cannot list it, but can open the files of [`State::write`] in it.
    pub fn create(&self) -> Result<()> {
        fs::create_dir_all(&self.root).with_context(|| format!("create {}", self.root.display()))?;
        fs::set_permissions(&self.root, fs::Permissions::from_mode(0o711))?;
        Ok(())
    }

    /// Writes a file that all users may read.
    pub fn write(&self, name: impl AsRef<Path>, text: impl AsRef<[u8]>) -> Result<PathBuf> {
        self.write_mode(name, text, 0o644)
    }

    /// Writes a file that only the owner may read.
    pub fn write_secret(&self, name: impl AsRef<Path>, text: impl AsRef<[u8]>) -> Result<PathBuf> {
        self.write_mode(name, text, 0o600)
    }

    fn write_mode(&self, name: impl AsRef<Path>, text: impl AsRef<[u8]>, mode: u32) -> Result<PathBuf> {
        let path = self.path(name);
        if let Some(parent) = path.parent() {
            fs::create_dir_all(parent).with_context(|| format!("create {}", parent.display()))?;
        }
        let partial = path.with_extension("partial");
        fs::write(&partial, text).with_context(|| format!("write {}", partial.display()))?;
        fs::set_permissions(&partial, fs::Permissions::from_mode(mode))?;
        fs::rename(&partial, &path).with_context(|| format!("move {} into place", path.display()))?;
        Ok(path)
    }

    /// Reads a value that [`State::save`] wrote. Returns `None` if there is none.
    pub fn load<T: DeserializeOwned>(&self, name: &str) -> Result<Option<T>> {
        let path = self.path(name);
        let text = match fs::read(&path) {
            Ok(text) => text,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(error).with_context(|| format!("read {}", path.display())),
        };
        let value = serde_json::from_slice(&text)
            .with_context(|| format!("{} is damaged; `make stop` removes it with the cluster", path.display()))?;
        Ok(Some(value))
    }

    /// Stores a value for later commands.
    pub fn save<T: Serialize>(&self, name: &str, value: &T) -> Result<()> {
        let text = serde_json::to_vec_pretty(value).with_context(|| format!("print {name}"))?;
        self.write_secret(name, text).map(drop)
    }

    /// Returns `None` if no cluster is running.
    pub fn record(&self) -> Result<Option<ClusterRecord>> {
        self.load(RECORD_FILE)
    }

    /// The engine that has the nodes, or had them when their start was interrupted.
    pub fn provider(&self) -> Result<Option<Provider>> {
        self.load(PROVIDER_FILE)
    }

    pub fn save_provider(&self, provider: Provider) -> Result<()> {
        self.save(PROVIDER_FILE, &provider)
    }

    /// Records that the cluster is running.
    pub fn save_record(&self, record: &ClusterRecord) -> Result<()> {
        self.save(RECORD_FILE, record)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_named_folder_is_empty_or_has_a_cluster() {
        let folder = tempfile::tempdir().unwrap();
        State::named(&folder.path().join("new")).unwrap();
        fs::create_dir(folder.path().join("lost+found")).unwrap();
        let state = State::named(folder.path()).unwrap();
        state.write("notes.txt", "mine").unwrap();
        assert!(State::named(folder.path()).unwrap_err().to_string().contains("notes.txt"));
        state.save_provider(Provider::Docker).unwrap();
        State::named(folder.path()).unwrap();
    }
}
