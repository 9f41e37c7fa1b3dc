//! Starts and stops long-running programs. Most of them continue to run after the command that started them.
//!
//! The state folder records each process with its id, its start time and the machine's boot id. Only a process that
//! matches all three gets signals, because the kernel may reuse an id.

use std::ffi::OsString;
use std::fs::{self, File};
use std::ops::Deref;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use programs::progress::say;
use tempfile::TempDir;

use crate::http::{self, LOOPBACK};
use crate::process::Identity;
use crate::state::State;

const POLL: Duration = Duration::from_millis(50);
/// Time limit for a server to answer its first request.
const READY: Duration = Duration::from_mins(1);

/// A program to start.
#[derive(Debug, Clone)]
pub struct Program {
    /// Name of its log and its record.
    pub name: String,
    pub path: PathBuf,
    pub args: Vec<String>,
    /// Environment variables besides `PATH` and `HOME`. No others are inherited.
    pub env: Vec<(String, String)>,
}

impl Program {
    pub fn new(name: &str, path: impl Into<PathBuf>) -> Self {
        Self { name: name.into(), path: path.into(), args: Vec::new(), env: Vec::new() }
    }

    #[must_use]
    pub fn args<S: Into<String>>(mut self, args: impl IntoIterator<Item = S>) -> Self {
        self.args.extend(args.into_iter().map(Into::into));
        self
    }

    #[must_use]
    pub fn env(mut self, name: &str, value: impl Into<String>) -> Self {
        self.env.push((name.into(), value.into()));
        self
    }

    /// Adds the flags with which a service of the control plane listens at these ports of loopback, without metrics.
    #[must_use]
    pub fn on_loopback(self, grpc_port: u16, health_port: u16) -> Self {
        self.args(["--listen-address=127.0.0.1", "--enable-metrics=false"])
            .args([format!("--port={grpc_port}"), format!("--healthz-port={health_port}")])
    }
}

/// The programs that are recorded in a state folder.
#[derive(Debug, Clone)]
pub struct Processes {
    records: PathBuf,
    logs: PathBuf,
    /// Home folder of all programs, which is removed together with the cluster.
    home: PathBuf,
    sessions: Sessions,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Sessions {
    /// Each program has its own session, so it continues to run after the command.
    Own,
    /// All programs are in the session of the command, so Ctrl-C stops them too.
    Shared,
}

impl Processes {
    pub fn of(state: &State) -> Result<Self> {
        Self::with_sessions(state, Sessions::Own)
    }

    fn with_sessions(state: &State, sessions: Sessions) -> Result<Self> {
        let (records, logs, home) = (state.folder("processes")?, state.folder("logs")?, state.folder("home")?);
        Ok(Self { records, logs, home, sessions })
    }

    /// Does nothing if the program already runs.
    pub fn start(&self, program: &Program) -> Result<()> {
        if self.is_alive(&program.name) {
            return Ok(());
        }
        let log =
            File::create(self.log(&program.name)).with_context(|| format!("create the log of {}", program.name))?;
        let mut words: Vec<OsString> = Vec::new();
        // setsid replaces itself by the program, so the process id stays the same.
        if self.sessions == Sessions::Own {
            words.push("setsid".into());
        }
        words.push(program.path.clone().into());
        let mut command = Command::new(&words[0]);
        command.args(&words[1..]).args(&program.args).env_clear().current_dir("/");
        command.env("PATH", path_for_children()).env("HOME", &self.home);
        command.envs(program.env.iter().map(|(name, value)| (name, value)));
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        let child = command.spawn().with_context(|| format!("start {}", program.name))?;
        let pid = i32::try_from(child.id()).context("process id")?;
        let identity = Identity::of(pid)
            .with_context(|| format!("{} exited at once:\n{}", program.name, self.log_tail(&program.name)))?;
        let record = self.record(&program.name);
        fs::write(&record, serde_json::to_vec(&identity)?).with_context(|| format!("write {}", record.display()))?;
        reap_in_background(child);
        Ok(())
    }

    /// Starts a program, and waits until it answers a GET request for this path at a port of loopback with `status`.
    pub fn start_server(&self, program: &Program, port: u16, path: &str, status: u16) -> Result<()> {
        self.start(program)?;
        let answers = || http::get(LOOPBACK, port, path).is_ok_and(|answer| answer.status == status);
        self.wait_ready(&program.name, READY, answers)
    }

    /// Returns `None` if the program does not run.
    pub fn identity(&self, name: &str) -> Option<Identity> {
        let text = fs::read(self.record(name)).ok()?;
        serde_json::from_slice::<Identity>(&text).ok().filter(Identity::is_alive)
    }

    pub fn is_alive(&self, name: &str) -> bool {
        self.identity(name).is_some()
    }

    /// Does nothing if the program does not run.
    pub fn stop(&self, name: &str) -> Result<()> {
        if let Some(identity) = self.identity(name) {
            identity.end().with_context(|| format!("stop {name}"))?;
        }
        let _ = fs::remove_file(self.record(name));
        Ok(())
    }

    /// Names of all recorded programs, whether they run or not.
    pub fn names(&self) -> Vec<String> {
        let entries = fs::read_dir(&self.records).into_iter().flatten().flatten();
        let mut names: Vec<String> = entries.filter_map(|e| Some(e.path().file_stem()?.to_str()?.to_owned())).collect();
        names.sort();
        names
    }

    /// Path of the log.
    pub fn log(&self, name: &str) -> PathBuf {
        self.logs.join(format!("{name}.log"))
    }

    /// Waits until `ready` returns true. If the program exits before, the error has the end of its log.
    pub fn wait_ready(&self, name: &str, deadline: Duration, mut ready: impl FnMut() -> bool) -> Result<()> {
        let until = Instant::now() + deadline;
        loop {
            if ready() {
                return Ok(());
            }
            if !self.is_alive(name) {
                bail!("{name} exited; end of {}:\n{}", self.log(name).display(), self.log_tail(name));
            }
            if Instant::now() > until {
                bail!(
                    "{name} is not ready after {} s; end of {}:\n{}",
                    deadline.as_secs(),
                    self.log(name).display(),
                    self.log_tail(name)
                );
            }
            sleep(POLL);
        }
    }

    /// End of the log.
    pub fn log_tail(&self, name: &str) -> String {
        let text = fs::read(self.log(name)).unwrap_or_default();
        let start = text.len().saturating_sub(2_000);
        String::from_utf8_lossy(&text[start..]).into_owned()
    }

    fn record(&self, name: &str) -> PathBuf {
        self.records.join(format!("{name}.json"))
    }
}

/// The programs of one test, with a folder for their files. Dropping this stops them and removes the folder, so also if
/// the test fails. Ctrl-C stops them too.
#[derive(Debug)]
pub struct TemporaryProcesses {
    processes: Processes,
    folder: TempDir,
}

impl TemporaryProcesses {
    pub fn new() -> Result<Self> {
        let folder = tempfile::tempdir().context("make a folder for the programs of a test")?;
        Ok(Self { processes: Processes::with_sessions(&State::at(folder.path().into()), Sessions::Shared)?, folder })
    }

    pub fn folder(&self) -> &Path {
        self.folder.path()
    }
}

impl Deref for TemporaryProcesses {
    type Target = Processes;

    fn deref(&self) -> &Processes {
        &self.processes
    }
}

impl Drop for TemporaryProcesses {
    fn drop(&mut self) {
        for name in self.names() {
            if let Err(error) = self.stop(&name) {
                say(format!("{name} could not be stopped: {error:#}"));
            }
        }
    }
}

/// Waits for the end of the child in a thread, because otherwise it would remain as a zombie.
fn reap_in_background(mut child: std::process::Child) {
    std::thread::spawn(move || {
        let _ = child.wait();
    });
}

fn path_for_children() -> String {
    format!("/usr/local/sbin:/usr/sbin:/sbin:{}", std::env::var("PATH").unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::process::stat_fields;

    fn processes(folder: &Path) -> Processes {
        Processes::of(&State::at(folder.into())).unwrap()
    }

    #[test]
    fn a_program_runs_until_it_is_stopped() {
        let folder = tempfile::tempdir().unwrap();
        let all = processes(folder.path());
        all.start(&Program::new("long", "sleep").args(["1000"])).unwrap();
        assert!(all.is_alive("long"));
        let identity = all.identity("long").unwrap();
        all.stop("long").unwrap();
        assert!(!all.is_alive("long") && !identity.is_alive());
    }

    #[test]
    fn a_temporary_program_shares_the_session_of_the_test_and_ends_with_it() {
        let all = TemporaryProcesses::new().unwrap();
        all.start(&Program::new("long", "sleep").args(["1000"])).unwrap();
        let (identity, folder) = (all.identity("long").unwrap(), all.folder().to_owned());
        let session = session(identity.pid);
        drop(all);
        assert!(!identity.is_alive() && !folder.exists());
        assert_eq!(session, self::session(i32::try_from(std::process::id()).unwrap()));
    }

    /// Field 6 of `/proc/<pid>/stat`. It is 0 if the session began outside of this PID namespace, as in a container.
    fn session(pid: i32) -> i32 {
        let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap();
        stat_fields(&stat).nth(3).unwrap().parse().unwrap()
    }

    #[test]
    fn a_process_with_a_reused_id_gets_no_signal() {
        let folder = tempfile::tempdir().unwrap();
        let all = processes(folder.path());
        let mut stranger = Command::new("sleep").arg("1000").spawn().unwrap();
        let pid = i32::try_from(stranger.id()).unwrap();
        let mut record = Identity::of(pid).unwrap();
        record.started += 1;
        fs::write(folder.path().join("processes/old.json"), serde_json::to_vec(&record).unwrap()).unwrap();
        all.stop("old").unwrap();
        assert!(Identity::of(pid).is_some());
        stranger.kill().unwrap();
        stranger.wait().unwrap();
    }

    #[test]
    fn the_error_for_a_program_that_exits_early_has_its_log() {
        let folder = tempfile::tempdir().unwrap();
        let all = processes(folder.path());
        let started = all.start(&Program::new("short", "sh").args(["-c", "echo why; exit 1"]));
        let error = started.and_then(|()| all.wait_ready("short", Duration::from_secs(20), || false)).unwrap_err();
        assert!(error.to_string().contains("why"), "{error}");
    }
}
