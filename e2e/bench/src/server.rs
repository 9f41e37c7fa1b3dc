//! A service as a child process, and its use of CPU time and memory.

use std::fs::{self, File};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use cluster::http;
use cluster::process::{stat_fields, status_kib};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;
use testkit::free_port;

use crate::quantiles::count_of;

/// Clock ticks per second in `/proc/<pid>/stat`. The kernel's ABI fixes this value.
const USER_HZ: u64 = 100;
/// Time limit for a service to become ready.
const READY: Duration = Duration::from_mins(1);
const POLL: Duration = Duration::from_millis(20);
/// Name of the log in the service's folder.
const LOG: &str = "log";
/// Bytes of the log that an error includes.
const TAIL: usize = 3_000;

#[derive(Debug, Clone, Copy)]
pub struct Ports {
    pub grpc: u16,
    pub health: u16,
    pub metrics: u16,
    /// Port of what only this service has: Raft, the peers of etcd, or a webhook.
    pub other: u16,
}

impl Ports {
    fn free() -> Self {
        let [grpc, health, metrics, other] = [(); 4].map(|()| free_port());
        Self { grpc, health, metrics, other }
    }

    /// Flags that all services have in common.
    pub fn flags(self) -> Vec<String> {
        vec![
            format!("--port={}", self.grpc),
            "--listen-address=127.0.0.1".into(),
            format!("--healthz-port={}", self.health),
            format!("--metrics-port={}", self.metrics),
        ]
    }
}

/// Memory is in bytes.
#[derive(Debug, Clone, Copy, Default)]
pub struct Usage {
    /// CPU time in user and kernel mode.
    pub cpu: Duration,
    /// `VmHWM`: the peak resident memory since the start.
    pub peak: f64,
    /// `VmRSS`: the resident memory at the moment.
    pub rss: f64,
}

/// Kills the process when dropped.
#[derive(Debug)]
pub struct Server {
    child: Child,
    command: ServerCommand,
    pub ports: Ports,
}

/// How to start a service, like [`std::process::Command`].
#[derive(Debug)]
pub struct ServerCommand {
    pub program: PathBuf,
    /// Folder for the files and the log of the service.
    pub folder: TempDir,
    pub ports: Ports,
    arguments: Vec<String>,
    environment: Vec<(String, String)>,
}

impl ServerCommand {
    /// Chooses free ports and sets the common flags.
    pub fn new(program: PathBuf) -> Result<Self> {
        let command = Self::without_flags(program)?;
        Ok(Self { arguments: command.ports.flags(), ..command })
    }

    /// Chooses free ports for a program that is no service of the control plane.
    pub fn without_flags(program: PathBuf) -> Result<Self> {
        let folder = tempfile::tempdir().context("make a folder for a service")?;
        Ok(Self { program, folder, ports: Ports::free(), arguments: Vec::new(), environment: Vec::new() })
    }

    /// Runs `launcher argument program flags…`. The launcher must replace itself by the program.
    #[must_use]
    pub fn launched_by(mut self, launcher: &Path, argument: &str) -> Self {
        self.arguments.splice(..0, [argument.into(), self.program.display().to_string()]);
        Self { program: launcher.into(), ..self }
    }

    #[must_use]
    pub fn flag(mut self, flag: impl Into<String>) -> Self {
        self.arguments.push(flag.into());
        self
    }

    /// Adds an environment variable. The service inherits none.
    #[must_use]
    pub fn variable(mut self, name: &str, value: &str) -> Self {
        self.environment.push((name.into(), value.into()));
        self
    }

    /// Path of a file in the service's folder.
    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Writes a file in the service's folder, and returns its path.
    pub fn write(&self, name: &str, content: &str) -> Result<String> {
        let path = self.path(name);
        let written = fs::create_dir_all(path.with_file_name("")).and_then(|()| fs::write(&path, content));
        written.with_context(|| format!("write {}", path.display()))?;
        Ok(path.display().to_string())
    }

    /// Starts the service and waits until it is ready.
    pub fn start(self) -> Result<Server> {
        let mut server = self.spawn()?;
        server.wait_until_ready()?;
        Ok(server)
    }

    /// Starts the service without waiting.
    pub fn spawn(self) -> Result<Server> {
        Ok(Server { child: self.spawn_process()?, ports: self.ports, command: self })
    }

    fn spawn_process(&self) -> Result<Child> {
        let log = self.path(LOG);
        let file = File::create(&log).with_context(|| format!("create {}", log.display()))?;
        Command::new(&self.program)
            .args(&self.arguments)
            .env_clear()
            .envs(self.environment.iter().cloned())
            .current_dir(self.folder.path())
            .stdin(Stdio::null())
            .stdout(file.try_clone()?)
            .stderr(file)
            .spawn()
            .with_context(|| format!("start {}", self.program.display()))
    }
}

impl Server {
    /// Waits until the service is healthy and accepts connections of sidecars.
    pub fn wait_until_ready(&mut self) -> Result<()> {
        self.wait_for_answer("/healthz", self.ports.health, |answer| answer.status == 200)?;
        self.wait_until("accepts gRPC", |ports| TcpStream::connect(("127.0.0.1", ports.grpc)).is_ok())
    }

    /// Ends the process with SIGKILL.
    pub fn kill(&mut self) {
        // The process may have ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }

    /// Sends SIGTERM to the process, which must still run.
    pub fn terminate(&self) -> Result<()> {
        self.signal(Signal::TERM)
    }

    pub fn signal(&self, signal: Signal) -> Result<()> {
        kill_process(Pid::from_child(&self.child), signal).with_context(|| format!("send {signal:?} to a service"))
    }

    /// Whether the process has ended.
    pub fn has_ended(&mut self) -> Result<bool> {
        Ok(self.child.try_wait()?.is_some())
    }

    /// Starts the service again after its end, with the same files.
    pub fn restart(&mut self) -> Result<()> {
        self.child = self.command.spawn_process()?;
        Ok(())
    }

    /// Waits until the answer to an HTTP request satisfies `wanted`.
    pub fn wait_for_answer(&mut self, path: &str, port: u16, wanted: impl Fn(&http::Answer) -> bool) -> Result<()> {
        self.wait_until(path, |_| http::get("127.0.0.1", port, path).is_ok_and(|answer| wanted(&answer)))
    }

    /// `condition` describes `is_met` in the error after the time limit.
    fn wait_until(&mut self, condition: &str, is_met: impl Fn(Ports) -> bool) -> Result<()> {
        let deadline = Instant::now() + READY;
        loop {
            if is_met(self.ports) {
                return Ok(());
            }
            if let Some(status) = self.child.try_wait()? {
                bail!("the service exited with {status}:\n{}", self.log_tail());
            }
            if Instant::now() > deadline {
                bail!("the service is not ready ({condition}) after {READY:?}:\n{}", self.log_tail());
            }
            sleep(POLL);
        }
    }

    /// Returns the body of an answer from the health port, without blocking the load. Fails unless the status is 200.
    pub async fn get(&self, path: &str) -> Result<String> {
        let url = format!("http://127.0.0.1:{}{path}", self.ports.health);
        let http::Answer { status, body } = http::request("GET", &url, String::new()).await?;
        ensure!(status == 200, "GET {path}: {status}: {body}");
        Ok(body)
    }

    /// Address of the gRPC server.
    pub fn address(&self) -> String {
        format!("127.0.0.1:{}", self.ports.grpc)
    }

    /// Address of the gRPC server.
    pub fn socket_address(&self) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.ports.grpc).into()
    }

    /// Path of a file in the service's folder.
    pub fn path(&self, name: &str) -> PathBuf {
        self.command.path(name)
    }

    /// CPU time and memory since the start of the process.
    pub fn usage(&self) -> Result<Usage> {
        let folder = Path::new("/proc").join(self.child.id().to_string());
        let read = |file: &str| {
            let path = folder.join(file);
            fs::read_to_string(&path).with_context(|| format!("read {}:\n{}", path.display(), self.log_tail()))
        };
        let usage = parse(&read("stat")?, &read("status")?);
        usage.with_context(|| format!("parse {}/stat and status", folder.display()))
    }

    /// The output since the last start.
    pub fn log(&self) -> String {
        String::from_utf8_lossy(&fs::read(self.path(LOG)).unwrap_or_default()).into_owned()
    }

    pub fn log_tail(&self) -> String {
        let text = self.log();
        text[text.ceil_char_boundary(text.len().saturating_sub(TAIL))..].to_owned()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.kill();
    }
}

fn parse(stat: &str, status: &str) -> Option<Usage> {
    // `utime` and `stime`, the fields 14 and 15.
    let mut ticks = stat_fields(stat).skip(11).map_while(|ticks| ticks.parse::<u64>().ok());
    let ticks = ticks.next()? + ticks.next()?;
    let bytes = |name| status_kib(status, name).map(|kib| count_of(kib << 10));
    Some(Usage { cpu: Duration::from_millis(ticks * 1000 / USER_HZ), peak: bytes("VmHWM")?, rss: bytes("VmRSS")? })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_files_in_proc_are_parsed() {
        let stat = "7 (a) b) S 1 2 3 4 5 6 7 8 9 10 150 50 0 0 20 0";
        let status = "Name:\ta\nVmHWM:\t  300 kB\nVmRSS:\t  200 kB\nRssAnon:\t  100 kB\n";
        let usage = parse(stat, status).unwrap();
        assert_eq!(usage.cpu, Duration::from_secs(2));
        assert_eq!((usage.peak, usage.rss), (307_200.0, 204_800.0));
    }

    #[test]
    fn the_usage_of_this_process_can_be_read() {
        let read = |file: &str| fs::read_to_string(format!("/proc/self/{file}")).unwrap();
        let usage = parse(&read("stat"), &read("status")).unwrap();
        assert!(usage.peak >= usage.rss && usage.rss > 0.0, "{usage:?}");
    }
}
