//! Runs Helm or kubectl within limits of time, output and memory.

use std::fs::{self, File};
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use tempfile::TempDir;

use super::files::{self, MAX_MIB};

const MAX_MEMORY_MIB: u64 = 1024;
const POLL: Duration = Duration::from_millis(10);
/// A template sees no other variable. Version managers and Windows need these to start a program.
const VARIABLES: [&str; 3] = ["PATH", "HOME", "SystemRoot"];

pub struct Program {
    pub command: Command,
    /// Such as `helm template`.
    title: String,
    folder: TempDir,
}

impl Program {
    /// It runs in an empty folder, and has no kubeconfig.
    pub fn new(name: &str, subcommand: &str) -> Result<Self> {
        let folder = tempfile::tempdir().context("cannot create a temporary folder")?;
        let mut command = Command::new(name);
        command.arg(subcommand).current_dir(&folder).env_clear().env("KUBECONFIG", folder.path().join("kubeconfig"));
        command.envs(VARIABLES.iter().filter_map(|name| Some((name, std::env::var_os(name)?))));
        Ok(Self { command, title: format!("{name} {subcommand}"), folder })
    }

    /// It is deleted with the program.
    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// The program's errors are not shown, because they can quote a Secret.
    pub fn output(mut self, deadline: Instant) -> Result<String> {
        let (output, title) = (self.folder().join("output"), &self.title);
        self.command.stdin(Stdio::null()).stdout(File::create(&output)?).stderr(Stdio::null());
        let mut child = self.command.spawn().with_context(|| format!("cannot run `{title}`"))?;
        let status = watch(&mut child, &output, deadline);
        if status.is_err() {
            child.kill()?;
            child.wait()?;
        }
        let status = status.with_context(|| format!("`{title}` was stopped"))?;
        ensure!(status.success(), "`{title}` fails; run it to see why, or leave the folder out with --exclude");
        Ok(files::text("the output", File::open(output)?)?)
    }
}

fn watch(child: &mut Child, output: &Path, deadline: Instant) -> Result<ExitStatus> {
    loop {
        let status = child.try_wait()?;
        ensure!(output.metadata()?.len() <= MAX_MIB << 20, "it printed more than {MAX_MIB} MiB");
        if let Some(status) = status {
            return Ok(status);
        }
        ensure!(Instant::now() < deadline, "the time is over; --timeout gives more");
        ensure!(
            memory_kib(child).unwrap_or(0) <= MAX_MEMORY_MIB << 10,
            "it used more than {MAX_MEMORY_MIB} MiB of memory"
        );
        // Neither the size of a file nor the memory of a process can be awaited.
        std::thread::sleep(POLL);
    }
}

/// The resident memory. `None` where there is no `/proc`, so the limit holds only on Linux.
fn memory_kib(child: &Child) -> Option<u64> {
    let status = fs::read_to_string(format!("/proc/{}/status", child.id())).ok()?;
    status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?.split_whitespace().next()?.parse().ok()
}
