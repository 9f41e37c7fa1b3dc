//! Runs a tested program as a child process, with its output in a log file.

use std::fs::{self, OpenOptions};
use std::future::ready;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use tokio::time::timeout;

use crate::wait_until;

/// A running program, which is killed when this is dropped.
pub struct Process {
    child: Child,
    log: PathBuf,
}

impl Process {
    /// Starts a program with an empty stdin. Its stdout and stderr are appended to the file `log` in `folder`.
    pub fn start(program: &mut Command, folder: &Path) -> Self {
        let log = folder.join("log");
        let file = OpenOptions::new().create(true).append(true).open(&log).expect("a log can be made");
        program.stdin(Stdio::null()).stdout(file.try_clone().expect("an open file can be shared")).stderr(file);
        Self { child: program.spawn().expect("the program can be started"), log }
    }

    /// Id of the process.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// The output of this process, and of earlier ones with the same folder.
    pub fn log(&self) -> String {
        fs::read_to_string(&self.log).expect("the log is text")
    }

    /// Whether the process is still running.
    pub fn is_running(&mut self) -> bool {
        self.child.try_wait().expect("it is a child").is_none()
    }

    /// Waits for the process to exit by itself. Panics with its log if that takes longer than `deadline`.
    pub async fn ends(&mut self, deadline: Duration) -> ExitStatus {
        let status = || ready(self.child.try_wait().expect("it is a child"));
        let ended = timeout(deadline, wait_until("the process ends", Duration::MAX, status)).await;
        ended.unwrap_or_else(|_| panic!("the process does not end within {deadline:?}: {}", self.log()))
    }

    /// Sends a signal to the process. `name` is written as for `kill -s`, such as `STOP`.
    pub fn signal(&self, name: &str) {
        // Use the shell's built-in `kill`, because not every machine has the program of that name.
        let sent = Command::new("sh").args(["-c", &format!("kill -s {name} {}", self.id())]).status();
        assert!(sent.expect("there is a shell").success(), "the process has ended: {}", self.log());
    }

    /// Kills the process with SIGKILL to simulate a crash, and waits until it is gone.
    pub fn kill(&mut self) {
        self.child.kill().expect("it is a child");
        self.child.wait().expect("it is a child");
    }

    /// The peak resident memory of the process (`VmHWM`), in MiB.
    pub fn most_memory_mib(&self) -> u64 {
        memory_mib(&self.id().to_string(), "VmHWM")
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        drop(self.child.kill());
        drop(self.child.wait());
    }
}

/// Reads a memory size such as `VmRSS` from `/proc/<process>/status`, in MiB. `process` is a process id or `self`.
pub fn memory_mib(process: &str, name: &str) -> u64 {
    let status = fs::read_to_string(format!("/proc/{process}/status")).expect("the process runs");
    let size = status.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':')).expect("a size");
    size.trim().trim_end_matches(" kB").parse::<u64>().expect("a number") / 1024
}
