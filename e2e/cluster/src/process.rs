//! A process on this machine: its identity, signals, and files in `/proc`.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use programs::progress::{say, side_by_side};
use rustix::io::Errno;
use rustix::process::{Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal};
use serde::{Deserialize, Serialize};

use crate::nodes::Nodes;
use crate::wait_until;

/// Time limit for a process to end after SIGTERM.
const STOP_DEADLINE: Duration = Duration::from_secs(15);

/// Identifies a process uniquely, even if its id is reused.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Identity {
    pub pid: i32,
    /// Start time in clock ticks since boot, from `/proc/<pid>/stat`.
    pub started: u64,
    /// Id of the boot.
    pub boot: String,
    /// For a process in a pod.
    #[serde(skip)]
    node: Option<(Nodes, String)>,
}

impl Identity {
    /// Returns the process that currently has this id.
    pub fn of(pid: i32) -> Option<Self> {
        Some(Self { pid, started: start_time(pid)?, boot: boot_id()?, node: None })
    }

    /// Lets the node send the signals that this user may not send.
    pub(crate) fn on_node(self, nodes: &Nodes, node: &str) -> Self {
        Self { node: Some((nodes.clone(), node.to_owned())), ..self }
    }

    pub fn is_alive(&self) -> bool {
        Self::of(self.pid).is_some_and(|now| now.started == self.started && now.boot == self.boot)
    }

    pub fn is_suspended(&self) -> bool {
        fs::read_to_string(format!("/proc/{}/stat", self.pid)).is_ok_and(|stat| stat_fields(&stat).next() == Some("T"))
    }

    /// Fails if the signal is refused, or if the process has ended.
    pub fn signal(&self, signal: Signal) -> Result<()> {
        let handle = pidfd_open(Pid::from_raw(self.pid).context("no process has the id 0")?, PidfdFlags::empty());
        // An open handle keeps referring to the same process, so the identity is checked after opening it.
        ensure!(self.is_alive(), "process {} has ended before it got {signal:?}", self.pid);
        match (pidfd_send_signal(handle?, signal), &self.node) {
            (Err(Errno::PERM), Some((nodes, node))) => {
                nodes.run(node, &["sh", "-c", &format!("kill -{} {}", signal.as_raw(), self.id_on_node()?)]).map(drop)
            }
            (sent, _) => sent.with_context(|| format!("send {signal:?} to process {}", self.pid)),
        }
    }

    fn signal_if_alive(&self, signal: Signal) -> Result<()> {
        self.signal(signal).or_else(|error| if self.is_alive() { Err(error) } else { Ok(()) })
    }

    /// The kernel lists an id for each namespace. The last one is that of the container.
    fn id_on_node(&self) -> Result<i32> {
        let status = fs::read_to_string(format!("/proc/{}/status", self.pid))?;
        let id = status.lines().find_map(|line| line.strip_prefix("NSpid:")?.split_whitespace().nth_back(1));
        Ok(id.with_context(|| format!("process {} is in no container of a node", self.pid))?.parse()?)
    }

    /// Sends SIGTERM, then SIGKILL, and waits until the process has ended.
    pub fn end(&self) -> Result<()> {
        self.signal_if_alive(Signal::TERM)?;
        if wait_until(STOP_DEADLINE, || !self.is_alive()) {
            return Ok(());
        }
        self.kill()
    }

    /// Sends SIGKILL, and waits until the process has ended.
    pub fn kill(&self) -> Result<()> {
        self.signal_if_alive(Signal::KILL)?;
        ensure!(wait_until(STOP_DEADLINE, || !self.is_alive()), "process {} does not exit", self.pid);
        Ok(())
    }
}

/// Suspended processes. They continue when this is dropped.
#[derive(Debug)]
pub struct Suspended(Vec<Identity>);

impl Suspended {
    /// Returns when the kernel has suspended all of them.
    pub fn suspend(processes: Vec<Identity>) -> Result<Self> {
        ensure!(!processes.is_empty(), "there is no process to suspend");
        let all = Self(processes);
        side_by_side(&all.0, |process| process.signal(Signal::STOP))?;
        ensure!(wait_until(STOP_DEADLINE, || all.0.iter().all(Identity::is_suspended)), "a process was not suspended");
        Ok(all)
    }
}

impl Drop for Suspended {
    fn drop(&mut self) {
        for process in &self.0 {
            if let Err(error) = process.signal_if_alive(Signal::CONT) {
                say(format!("a process stays suspended: {error:#}"));
            }
        }
    }
}

/// Returns all processes whose id satisfies `ours`.
pub fn find(ours: impl Fn(i32) -> bool) -> Vec<Identity> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    entries
        .filter_map(|entry| entry.file_name().to_str()?.parse::<i32>().ok())
        .filter(|pid| ours(*pid))
        .filter_map(Identity::of)
        .collect()
}

/// Returns the processes in the control group of a container or pod, which has its id in its name.
pub fn in_cgroup(id: &str) -> Vec<Identity> {
    // The systemd driver writes the id of a pod with underscores.
    let ids = [id.to_owned(), id.replace('-', "_")];
    let groups = |pid: i32| fs::read_to_string(format!("/proc/{pid}/cgroup"));
    find(|pid| !id.is_empty() && groups(pid).is_ok_and(|groups| ids.iter().any(|id| groups.contains(id))))
}

fn boot_id() -> Option<String> {
    Some(fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?.trim().to_owned())
}

/// Returns the fields of `/proc/<pid>/stat` from the third on. The second one, the name, may contain anything, so
/// fields are counted from its closing parenthesis.
pub fn stat_fields(stat: &str) -> impl Iterator<Item = &str> {
    stat.rsplit_once(')').map_or("", |(_, fields)| fields).split_whitespace()
}

/// Returns a size in KiB from `/proc/<pid>/status`, such as `VmRSS`.
pub fn status_kib(status: &str, field: &str) -> Option<u64> {
    let size = status.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':'))?;
    size.split_whitespace().next()?.parse().ok()
}

/// Returns `None` for a zombie, unless some of its threads are still ending: until then its files and ports are open.
fn start_time(pid: i32) -> Option<u64> {
    started(&fs::read_to_string(format!("/proc/{pid}/stat")).ok()?)
}

/// Field 22 of `/proc/<pid>/stat`.
fn started(stat: &str) -> Option<u64> {
    let fields: Vec<&str> = stat_fields(stat).collect();
    let (state, threads) = (*fields.first()?, *fields.get(17)?);
    if state == "Z" && matches!(threads, "0" | "1") {
        return None;
    }
    fields.get(19)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fault_that_cannot_be_caused_is_an_error() {
        let mut child = std::process::Command::new("sleep").arg("60").spawn().unwrap();
        let process = Identity::of(child.id().try_into().unwrap()).unwrap();
        assert!(!process.is_suspended());
        let suspended = Suspended::suspend(vec![process.clone()]).unwrap();
        assert!(process.is_suspended());
        drop(suspended);
        process.kill().unwrap();
        child.wait().unwrap();
        assert!(process.signal(Signal::KILL).is_err());
        assert!(Suspended::suspend(vec![process]).is_err() && Suspended::suspend(Vec::new()).is_err());
    }

    #[test]
    fn a_killed_process_is_alive_until_its_last_thread_has_ended() {
        let stat = |state: &str, threads: u32| {
            format!("7 (a b) {state} 1 7 7 0 -1 4194560 0 0 0 0 0 0 0 0 20 0 {threads} 0 1234 0 0")
        };
        assert_eq!(started(&stat("S", 9)), Some(1234));
        assert_eq!(started(&stat("Z", 2)), Some(1234));
        assert_eq!(started(&stat("Z", 1)), None);
    }
}
