//! Stops a cluster completely, even if it crashed or its start was interrupted.
//!
//! Only processes of this cluster are stopped: those of its nodes, the recorded ones, and those in its network
//! namespace.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use programs::progress::{say, side_by_side, step};
use rustix::mount::{UnmountFlags, unmount};

use crate::kind;
use crate::kind::engine::{self, Choice, Engine, PODMAN_FOLDER};
use crate::kind::{kernel, netns};
use crate::mode::Provider;
use crate::nodes::Nodes;
use crate::process::{Identity, find};
use crate::processes::Processes;
use crate::state::State;

/// These plain processes are stopped after all others, in this order.
const LAST: [&str; 3] = ["kube-controller-manager", "kube-apiserver", "etcd"];
/// The control group in which Podman creates those of its containers.
const PODMANS_CGROUP: &str = "libpod_parent";

/// Removes what an earlier run left, and creates `state`. A folder that never had a cluster stays as it is.
pub fn start_afresh(state: &State) -> Result<()> {
    if state.provider()?.is_some() || !Processes::of(state)?.names().is_empty() {
        down(state).context("remove what an earlier run left")?;
    }
    state.create()
}

/// Stops everything that belongs to the cluster, and removes `state`.
pub fn down(state: &State) -> Result<()> {
    if !state.root().exists() {
        return Ok(());
    }
    stop(state)?;
    state.entries()?.iter().try_for_each(|path| remove(path))?;
    // This fails if the user has mounted a disk there.
    drop(fs::remove_dir(state.root()));
    Ok(())
}

/// The same for a working cluster of our own Podman that another one will replace. Podman's folder stays, because the
/// image of the nodes takes most of a minute to load.
pub fn down_to_podmans_images(state: &State) -> Result<()> {
    stop(state)?;
    // The volumes of the nodes outlast them, and have several gigabytes.
    Engine::of(Provider::Podman, state).run(&["volume", "prune", "--force"])?;
    state.entries()?.iter().filter(|path| !path.ends_with(PODMAN_FOLDER)).try_for_each(|path| remove(path))
}

fn remove(path: &Path) -> Result<()> {
    let removed = if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) };
    removed.with_context(|| format!("remove {}", path.display()))
}

fn stop(state: &State) -> Result<()> {
    step("removing the cluster", || {
        stop_programs(&Processes::of(state)?)?;
        if let Some(provider) = provider(state)? {
            remove_nodes(&Engine::of(provider, state))?;
            if let Err(error) = kernel::restore(state) {
                say(format!("the settings of the kernel were not restored: {error:#}"));
            }
        }
        unmount_below(state.root())
    })
}

/// If the file that names the engine is damaged, the nodes are in the one that a start would choose.
fn provider(state: &State) -> Result<Option<Provider>> {
    state.provider().or_else(|_| match engine::choose()? {
        Choice::Engine(provider) => Ok(Some(provider)),
        Choice::NoEngine(_) => Ok(None),
    })
}

fn stop_programs(processes: &Processes) -> Result<()> {
    for name in processes.names().iter().filter(|name| !LAST.contains(&name.as_str())) {
        processes.stop(name)?;
    }
    LAST.into_iter().try_for_each(|name| processes.stop(name))
}

fn remove_nodes(engine: &Engine) -> Result<()> {
    if engine.provider != Provider::Podman {
        return kind::delete(engine);
    }
    // The kind of an interrupted run may still be starting nodes.
    kind::delete(engine).or_else(|_| end_processes_in_netns().and_then(|()| kind::delete(engine)))?;
    end_processes_in_netns()?;
    netns::delete()?;
    // After an interrupted test. Other containers may keep the control group.
    Nodes { engine: engine.clone() }.favour_over_machine(false)?;
    let hierarchies = fs::read_dir("/sys/fs/cgroup").into_iter().flatten().flatten().map(|entry| entry.path());
    for hierarchy in hierarchies.chain([PathBuf::from("/sys/fs/cgroup")]) {
        remove_empty_cgroups(&hierarchy.join(PODMANS_CGROUP));
    }
    Ok(())
}

fn end_processes_in_netns() -> Result<()> {
    side_by_side(&find(netns::contains), Identity::kill).map(drop)
}

/// Removes the group with those of its children that Podman made for its helpers. The kernel refuses to remove one
/// that is in use.
fn remove_empty_cgroups(group: &Path) {
    let _ = fs::remove_dir(group.join("conmon"));
    let _ = fs::remove_dir(group);
}

/// Unmounts everything below a folder, in reverse order.
fn unmount_below(folder: &Path) -> Result<()> {
    let table = fs::read_to_string("/proc/self/mountinfo").context("read the mount table")?;
    let mut points: Vec<PathBuf> =
        table.lines().filter_map(mount_point).filter(|p| p.starts_with(folder) && p != folder).collect();
    points.reverse();
    for point in points {
        unmount(&point, UnmountFlags::DETACH).with_context(|| format!("unmount {}", point.display()))?;
    }
    Ok(())
}

/// Returns the fifth field of a line in `mountinfo`, with its octal escapes decoded.
fn mount_point(line: &str) -> Option<PathBuf> {
    let field = line.split(' ').nth(4)?;
    Some(field.replace("\\040", " ").replace("\\011", "\t").replace("\\012", "\n").replace("\\134", "\\").into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_start_deletes_nothing_in_a_folder_without_a_cluster() {
        let folder = tempfile::tempdir().unwrap();
        let state = State::at(folder.path().into());
        let own = state.write("notes.txt", "mine").unwrap();
        start_afresh(&state).unwrap();
        assert!(own.exists());
        state.write("processes/etcd.json", "{}").unwrap();
        start_afresh(&state).unwrap();
        assert!(state.root().exists() && !state.path("processes/etcd.json").exists());
    }

    #[test]
    fn a_mount_point_may_contain_a_space() {
        let line = r"36 35 98:0 / /var/a\040b rw,noatime master:1 - ext3 /dev/root rw";
        assert_eq!(mount_point(line), Some(PathBuf::from("/var/a b")));
    }
}
