//! Settings of the kernel that a node changes for the whole machine.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use anyhow::Result;
use programs::progress::say;

use crate::state::State;

const FILE: &str = "kernel.json";
/// systemd sets those of `fs`, the kubelet the others.
const SETTINGS: [&str; 8] = [
    "fs/file-max",
    "fs/nr_open",
    "kernel/keys/root_maxbytes",
    "kernel/keys/root_maxkeys",
    "kernel/panic",
    "kernel/panic_on_oops",
    "vm/overcommit_memory",
    "vm/panic_on_oom",
];
/// Instances of inotify, as kind recommends.
const WATCHERS: u32 = 512;

type Values = BTreeMap<String, String>;

/// Records the settings before the first node starts.
pub fn save(state: &State) -> Result<()> {
    state.save(FILE, &read(Path::new("/proc/sys")))
}

/// Says what to do if pods may fail with "too many open files". The nodes share this limit with the whole machine.
pub fn warn_of_few_watchers() {
    let found = fs::read_to_string("/proc/sys/fs/inotify/max_user_instances").unwrap_or_default();
    if let Ok(limit @ ..WATCHERS) = found.trim().parse() {
        say(format!(
            "pods may fail with \"too many open files\", because only {limit} instances of inotify are allowed; to \
             prevent that: sudo sysctl fs.inotify.max_user_instances={WATCHERS}"
        ));
    }
}

/// Restores what [`save`] recorded. Prints the command for each setting that this user may not change.
pub fn restore(state: &State) -> Result<()> {
    for command in write(Path::new("/proc/sys"), &state.load(FILE)?.unwrap_or_default()) {
        say(format!("a node changed a setting of the kernel; to restore it: {command}"));
    }
    Ok(())
}

fn read(root: &Path) -> Values {
    let value = |name: &str| Some((name.to_owned(), fs::read_to_string(root.join(name)).ok()?.trim().to_owned()));
    SETTINGS.into_iter().filter_map(value).collect()
}

/// Returns a command for each setting that could not be written.
fn write(root: &Path, saved: &Values) -> Vec<String> {
    let now = read(root);
    let changed = saved.iter().filter(|(name, value)| now.get(*name) != Some(value));
    let refused = changed.filter(|(name, value)| fs::write(root.join(name), value).is_err());
    refused.map(|(name, value)| format!("sudo sysctl {}={value}", name.replace('/', "."))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_changed_setting_is_restored_or_named() {
        let root = tempfile::tempdir().unwrap();
        for name in ["vm/overcommit_memory", "kernel/panic"] {
            fs::create_dir(root.path().join(name).parent().unwrap()).unwrap();
            fs::write(root.path().join(name), "0\n").unwrap();
        }
        let saved = read(root.path());
        fs::write(root.path().join("vm/overcommit_memory"), "1\n").unwrap();
        fs::remove_dir_all(root.path().join("kernel")).unwrap();
        assert_eq!(write(root.path(), &saved), ["sudo sysctl kernel.panic=0"]);
        assert_eq!(read(root.path())["vm/overcommit_memory"], "0");
    }
}
