//! Processes of the tested programs.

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
    /// Starts a program without input. Its output is appended to the file `log` in this folder.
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

    /// Whether it has not ended yet.
    pub fn is_running(&mut self) -> bool {
        self.child.try_wait().expect("it is a child").is_none()
    }

    /// Waits until it ends by itself.
    pub async fn ends(&mut self, deadline: Duration) -> ExitStatus {
        let status = || ready(self.child.try_wait().expect("it is a child"));
        let ended = timeout(deadline, wait_until("the process ends", Duration::MAX, status)).await;
        ended.unwrap_or_else(|_| panic!("the process does not end within {deadline:?}: {}", self.log()))
    }

    /// Sends a signal. `name` as for `kill -s`, such as `STOP`.
    pub fn signal(&self, name: &str) {
        // The program `kill` is not on every machine.
        let sent = Command::new("sh").args(["-c", &format!("kill -s {name} {}", self.id())]).status();
        assert!(sent.expect("there is a shell").success(), "the process has ended: {}", self.log());
    }

    /// Ends it like a crash.
    pub fn kill(&mut self) {
        self.child.kill().expect("it is a child");
        self.child.wait().expect("it is a child");
    }

    /// Largest resident memory since the start (`VmHWM`), in MiB.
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

/// A size in `/proc/<process>/status`, such as `VmRSS`. `process` is an id or `self`.
pub fn memory_mib(process: &str, name: &str) -> u64 {
    let status = fs::read_to_string(format!("/proc/{process}/status")).expect("the process runs");
    let size = status.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':')).expect("a size");
    size.trim().trim_end_matches(" kB").parse::<u64>().expect("a number") / 1024
}
