//! Identifies the files and the settings on which a test has run.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::fs;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;
use std::time::SystemTime;

use cluster::options::Up;
use serde::{Deserialize, Serialize};

use crate::compat::pages;

/// The variables that change the tested programs, or how thoroughly they are tested.
const VARIABLES: [&str; 15] = [
    "DAPRCP_CASES",
    "DAPRCP_PROFILE",
    "DAPRCP_PROGRAMS",
    "DAPRCP_SCHEDULER",
    "DAPRCP_SIDECAR",
    "DAPRCP_ROLLOUTS",
    "DAPRCP_PULL",
    "DAPRCP_MIRROR",
    "HELM",
    "PROPTEST_CASES",
    "PROPTEST_RNG_SEED",
    "RUSTFLAGS",
    "SIM_SEED",
    "SIM_SEEDS",
    "UPDATE_GOLDEN",
];

/// Ends the name of a page's second entry in a snapshot, which ignores the page's prose.
pub const CODE_BLOCKS: &str = " (code blocks)";
/// Stands for the hash of a file whose contents are not known. Such a file always counts as changed.
const UNKNOWN: u64 = u64::MAX;

fn hash(value: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::new().hash_one(value)
}

/// A hash of the flags and variables that affect every test. Results with different settings never add up.
pub fn settings(options: &Up) -> u64 {
    hash((format!("{options:?}"), VARIABLES.map(std::env::var_os)))
}

/// The hash of each file of a repository, by its relative path.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Snapshot(pub BTreeMap<String, u64>);

impl Snapshot {
    /// Reads the working tree, so a commit alone changes nothing. Untracked files at the top, such as a log of the run,
    /// are left out. Returns `None` without git.
    pub fn of(repository: &Path) -> Option<Self> {
        let list = |flags: &[&str]| {
            let listed =
                Command::new("git").args(["ls-files", "-z"]).args(flags).current_dir(repository).output().ok()?;
            listed.status.success().then_some(listed.stdout)
        };
        let names = [list(&[])?, list(&["--others", "--exclude-standard", "*/*"])?].concat();
        let mut files = BTreeMap::new();
        for name in names.split(|byte| *byte == 0).filter(|name| !name.is_empty()) {
            let (path, name) = (repository.join(OsStr::from_bytes(name)), String::from_utf8_lossy(name).into_owned());
            let (Ok(contents), Ok(metadata)) = (fs::read(&path), path.metadata()) else {
                // Unless the file was deleted, it is for example a link to a folder, or another repository.
                files.extend(path.symlink_metadata().is_ok().then_some((name, UNKNOWN)));
                continue;
            };
            let is_executable = metadata.permissions().mode() & 0o100 != 0;
            files.insert(name.clone(), hash((&contents, is_executable)));
            if path.extension().is_some_and(|extension| extension == "md") {
                let text = String::from_utf8_lossy(&contents);
                files.insert(format!("{name}{CODE_BLOCKS}"), hash(pages::without_prose(&text)));
            }
        }
        Some(Self(files))
    }

    /// Returns a copy in which the files that were written or removed since a time differ from any contents.
    pub fn with_unknown_writes_since(&self, time: SystemTime, repository: &Path) -> Self {
        let is_untouched = |name: &str| {
            let written = repository.join(name.trim_end_matches(CODE_BLOCKS)).metadata().and_then(|it| it.modified());
            // A time in the future comes from a wrong clock.
            written.is_ok_and(|written| written < time || written > SystemTime::now())
        };
        Self(
            self.0
                .iter()
                .map(|(name, hash)| (name.clone(), if is_untouched(name) { *hash } else { UNKNOWN }))
                .collect(),
        )
    }

    pub fn id(&self) -> u64 {
        hash(&self.0)
    }

    pub fn files(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    /// The files that were added, changed or removed since an earlier snapshot.
    pub fn changes_since<'a>(&'a self, earlier: &'a Self) -> BTreeSet<&'a str> {
        let is_same =
            |file: &str| self.0.get(file).is_some_and(|hash| *hash != UNKNOWN && earlier.0.get(file) == Some(hash));
        self.files().chain(earlier.files()).filter(|file| !is_same(file)).collect()
    }
}

#[cfg(test)]
mod tests {
    use programs::command::output;

    use super::*;

    #[test]
    fn contents_and_modes_count_but_neither_the_index_nor_a_log() {
        let folder = tempfile::tempdir().unwrap();
        let run = |script: &str| output(Command::new("sh").args(["-ec", script]).current_dir(&folder)).unwrap();
        run("git init; mkdir src");
        for (script, changes) in [
            ("echo one >src/a.rs", "src/a.rs"),
            ("git add src; echo text >run.log", ""),
            ("echo two >src/a.rs", "src/a.rs"),
            ("chmod +x src/a.rs", "src/a.rs"),
            ("mv src/a.rs src/b.rs", "src/a.rs, src/b.rs"),
            (r"printf '```sh\nls\n```\n' >src/a.md", "src/a.md, src/a.md (code blocks)"),
            ("echo Prose. >>src/a.md", "src/a.md"),
            ("sed -i s/ls/pwd/ src/a.md", "src/a.md, src/a.md (code blocks)"),
            ("sed -i '1i <!-- Not run by a test: why -->' src/a.md", "src/a.md, src/a.md (code blocks)"),
            (r"echo one >src/$(printf 'caf\351')", "src/caf\u{fffd}"),
            ("ln -s nowhere src/link", "src/link"),
            ("true", "src/link"),
            ("rm src/link; git init src/other", "src/link, src/other/"),
        ] {
            let before = Snapshot::of(folder.path()).unwrap();
            run(script);
            let after = Snapshot::of(folder.path()).unwrap();
            assert_eq!(Vec::from_iter(after.changes_since(&before)).join(", "), changes, "{script}");
        }
    }

    #[test]
    fn flags_are_settings() {
        assert_ne!(settings(&Up { no_chart: true, ..Up::default() }), settings(&Up::default()));
    }
}
