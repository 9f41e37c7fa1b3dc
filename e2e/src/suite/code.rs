//! Identifies what a run has tested, so that only results of the same code add up.

use std::fs;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::Path;
use std::process::Command;

use cluster::options::Up;
use programs::command::output;

/// These change the tested programs, or how thoroughly they are tested.
const VARIABLES: [&str; 7] = [
    "DAPRCP_PROFILE",
    "DAPRCP_SCHEDULER",
    "DAPRCP_SIDECAR",
    "DAPRCP_ROLLOUTS",
    "DAPRCP_PULL",
    "DAPRCP_MIRROR",
    "PROPTEST_CASES",
];

/// A hash of the files of a repository and of the settings. A commit alone does not change it. `None` without git.
///
/// The manual counts, because tests run its commands. Untracked files at the top, such as a log of the run, do not.
pub fn fingerprint(repository: &Path, options: &Up) -> Option<u64> {
    let list =
        |flags: &[&str]| output(Command::new("git").args(["ls-files", "-z"]).args(flags).current_dir(repository)).ok();
    let names = list(&[])? + &list(&["--others", "--exclude-standard", "*/*"])?;
    let mut names: Vec<_> = names.split('\0').collect();
    names.sort_unstable();
    let mut hash = DefaultHasher::new();
    for file in names.into_iter().filter_map(|name| Some((name, fs::read(repository.join(name)).ok()?))) {
        file.hash(&mut hash);
    }
    (format!("{options:?}"), VARIABLES.map(std::env::var_os)).hash(&mut hash);
    Some(hash.finish())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn contents_and_settings_count_but_neither_the_index_nor_a_log() {
        let folder = tempfile::tempdir().unwrap();
        let git = |line: &str| output(Command::new("git").args(line.split(' ')).current_dir(&folder)).unwrap();
        let after_writing = |file: &str, text: &str| {
            fs::write(folder.path().join(file), text).unwrap();
            fingerprint(folder.path(), &Up::default()).unwrap()
        };
        git("init");
        fs::create_dir(folder.path().join("src")).unwrap();
        let first = after_writing("src/a.rs", "one");
        git("add src");
        assert_eq!(after_writing("run.log", "text"), first);
        assert_ne!(fingerprint(folder.path(), &Up { no_chart: true, ..Up::default() }), Some(first));
        assert_ne!(after_writing("src/a.rs", "two"), first);
    }
}
