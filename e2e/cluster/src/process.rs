//! A process on this machine: its identity, signals, and files in `/proc`.

use std::fs;
use std::time::Duration;

use anyhow::{Result, ensure};
use rustix::process::{Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal};
use serde::{Deserialize, Serialize};

use crate::wait_until;

/// Time limit for a process to end after SIGTERM.
const STOP_DEADLINE: Duration = Duration::from_secs(15);

/// Identifies a process uniquely, even if its id is reused.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    pub pid: i32,
    /// Start time in clock ticks since boot, from `/proc/<pid>/stat`.
    pub started: u64,
    /// Id of the boot.
    pub boot: String,
}

impl Identity {
    /// Returns the process that currently has this id.
    pub fn of(pid: i32) -> Option<Self> {
        Some(Self { pid, started: start_time(pid)?, boot: boot_id()? })
    }

    pub fn is_alive(&self) -> bool {
        Self::of(self.pid).as_ref() == Some(self)
    }

    /// Sends a signal if the process still runs.
    pub fn signal(&self, signal: Signal) {
        let Some(pid) = Pid::from_raw(self.pid) else { return };
        // An open handle keeps referring to the same process, so the identity is checked after opening it.
        if let Ok(handle) = pidfd_open(pid, PidfdFlags::empty())
            && self.is_alive()
        {
            let _ = pidfd_send_signal(handle, signal);
        }
    }

    /// Sends SIGTERM, then SIGKILL, and waits until the process has ended.
    pub fn end(&self) -> Result<()> {
        self.signal(Signal::TERM);
        if wait_until(STOP_DEADLINE, || !self.is_alive()) {
            return Ok(());
        }
        self.kill()
    }

    /// Sends SIGKILL, and waits until the process has ended.
    pub fn kill(&self) -> Result<()> {
        self.signal(Signal::KILL);
        ensure!(wait_until(STOP_DEADLINE, || !self.is_alive()), "process {} does not exit", self.pid);
        Ok(())
    }
}

/// Suspended processes. They continue when this is dropped.
#[derive(Debug)]
pub struct Suspended(Vec<Identity>);

impl Suspended {
    pub fn suspend(processes: Vec<Identity>) -> Self {
        for process in &processes {
            process.signal(Signal::STOP);
        }
        Self(processes)
    }
}

impl Drop for Suspended {
    fn drop(&mut self) {
        for process in &self.0 {
            process.signal(Signal::CONT);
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
    fn a_killed_process_is_alive_until_its_last_thread_has_ended() {
        let stat = |state: &str, threads: u32| {
            format!("7 (a b) {state} 1 7 7 0 -1 4194560 0 0 0 0 0 0 0 0 20 0 {threads} 0 1234 0 0")
        };
        assert_eq!(started(&stat("S", 9)), Some(1234));
        assert_eq!(started(&stat("Z", 2)), Some(1234));
        assert_eq!(started(&stat("Z", 1)), None);
    }
}
