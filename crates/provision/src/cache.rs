//! A cache for built and downloaded programs, outside the repository.
//!
//! An entry's folder is named after a hash of its *recipe*, the inputs of its build, so a changed input gives a new
//! entry. An entry is built in a temporary folder and renamed when it is complete, so an interrupted build leaves no
//! entry. Each entry has a file lock, so two commands never build the same one at the same time.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use aws_lc_rs::digest::{SHA256, digest};

use crate::progress::{say, step};
use crate::retry::retried;

/// Environment variable that overrides the cache's folder. The default is
/// `${XDG_CACHE_HOME:-$HOME/.cache}/dapr-control-plane`.
pub const CACHE_VARIABLE: &str = "DAPRCP_CACHE";

#[derive(Debug, Clone)]
pub struct Cache {
    root: PathBuf,
}

/// Identifies the result of a build.
#[derive(Debug)]
pub struct Entry<'a> {
    /// Name of the program or package, which is the first part of the folder's name.
    pub name: &'a str,
    /// Version of the program or package, which is the second part of the folder's name.
    pub version: &'a str,
    /// Everything else that affects the result: module files, flags, file lists.
    pub recipe: &'a [u8],
}

impl Entry<'_> {
    fn key(&self) -> String {
        format!("{}-{}-{}", self.name, self.version, &hex::encode(digest(&SHA256, self.recipe))[..12])
    }
}

impl Cache {
    /// The cache of this user, or the one in [`CACHE_VARIABLE`].
    pub fn of_user() -> Result<Self> {
        let root = if let Some(named) = std::env::var_os(CACHE_VARIABLE) {
            PathBuf::from(named)
        } else if let Some(xdg) = std::env::var_os("XDG_CACHE_HOME").filter(|v| !v.is_empty()) {
            PathBuf::from(xdg).join("dapr-control-plane")
        } else {
            let home = std::env::var_os("HOME").context("neither XDG_CACHE_HOME nor HOME is set")?;
            PathBuf::from(home).join(".cache/dapr-control-plane")
        };
        Ok(Self::at(root))
    }

    pub fn at(root: PathBuf) -> Self {
        Self { root }
    }

    pub fn root(&self) -> &Path {
        &self.root
    }

    pub fn has(&self, entry: &Entry<'_>) -> bool {
        self.root.join(entry.key()).is_dir()
    }

    /// Returns the folder of an entry, which `build` creates if it does not exist.
    ///
    /// `build` gets an empty folder, and a log file for the output of its programs. It is retried after a temporary
    /// error, such as a timeout or a lost connection.
    pub fn get(&self, entry: &Entry<'_>, build: impl Fn(&Path, &Path) -> Result<()>) -> Result<PathBuf> {
        let key = entry.key();
        let place = self.root.join(&key);
        if place.is_dir() {
            return Ok(place);
        }
        fs::create_dir_all(&self.root).with_context(|| format!("create {}", self.root.display()))?;
        let lock = File::create(self.root.join(format!("{key}.lock")))?;
        lock.lock().with_context(|| format!("lock cache entry {key}"))?;
        if place.is_dir() {
            return Ok(place);
        }
        let what = format!("{} {}", entry.name, entry.version);
        let started = std::time::Instant::now();
        let partial = self.root.join(format!("{key}.partial"));
        let log = self.root.join(format!("{key}.log"));
        let attempt = || {
            if partial.exists() {
                fs::remove_dir_all(&partial).with_context(|| format!("remove broken build {}", partial.display()))?;
            }
            fs::create_dir_all(&partial)?;
            build(&partial, &log)
        };
        step(&format!("preparing {what}"), || retried(attempt)).with_context(|| format!("prepare {what}"))?;
        fs::rename(&partial, &place).with_context(|| format!("move {} into place", place.display()))?;
        let took = started.elapsed().as_secs();
        say(format!("{what} is ready after {took} s"));
        Ok(place)
    }
}

#[cfg(test)]
mod tests {
    use anyhow::bail;

    use super::*;

    const ENTRY: Entry<'_> = Entry { name: "thing", version: "1", recipe: b"r" };

    #[test]
    fn a_finished_entry_is_not_built_again() {
        let folder = tempfile::tempdir().unwrap();
        let cache = Cache::at(folder.path().into());
        let first = cache.get(&ENTRY, |to, _| Ok(fs::write(to.join("f"), "x")?)).unwrap();
        let second = cache.get(&ENTRY, |_, _| bail!("built twice")).unwrap();
        assert_eq!(first, second);
        assert_eq!(fs::read_to_string(second.join("f")).unwrap(), "x");
    }

    #[test]
    fn an_interrupted_build_starts_again_in_an_empty_folder() {
        let folder = tempfile::tempdir().unwrap();
        let cache = Cache::at(folder.path().into());
        let broken = cache.get(&ENTRY, |to, _| {
            fs::write(to.join("half"), "x")?;
            bail!("broke off")
        });
        assert!(broken.is_err());
        let place = cache.get(&ENTRY, |to, _| Ok(fs::write(to.join("whole"), "x")?)).unwrap();
        assert!(place.join("whole").exists() && !place.join("half").exists());
    }

    #[test]
    fn a_changed_recipe_makes_a_new_entry() {
        let folder = tempfile::tempdir().unwrap();
        let cache = Cache::at(folder.path().into());
        let one = cache.get(&ENTRY, |_, _| Ok(())).unwrap();
        let two = cache.get(&Entry { recipe: b"s", ..ENTRY }, |_, _| Ok(())).unwrap();
        assert_ne!(one, two);
    }
}
