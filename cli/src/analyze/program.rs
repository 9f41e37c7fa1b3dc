//! Runs Helm or kubectl for `analyze --render`, with limits on time, output size and memory, because the charts and
//! overlays may be untrusted.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use literals::text_file::MAX_MIB;
use tempfile::TempDir;

use super::files;

const MAX_MEMORY_MIB: u64 = 1024;
/// How often the running program is checked against the limits.
const POLL: Duration = Duration::from_millis(10);
/// The only environment variables that the program inherits, so that a template cannot read any other. Version managers
/// and Windows need these to start a program.
const VARIABLES: [&str; 3] = ["PATH", "HOME", "SystemRoot"];
/// Substrings of the program's error output, each with the explanation that is shown instead of that output.
const FAILURES: [(&str, &str); 6] = [
    ("missing in charts/", "a dependency is missing; run `helm dependency build`"),
    ("execution error at", "a template requires or refuses a value; give it with --values"),
    ("nil pointer evaluating", "a template reads a value that is not set; give it with --values"),
    ("YAML parse error", "a template produces invalid YAML; run that command yourself to see where"),
    ("parse error", "a template has a syntax error; run that command yourself to see where"),
    ("target for patch", "a patch matches no object; run that command yourself to see which"),
];

pub struct Program {
    pub command: Command,
    /// The program and its subcommand for messages, such as `helm template`.
    title: String,
    folder: TempDir,
}

impl Program {
    /// Prepares the command `name subcommand`. It will run in an empty temporary folder, and without a kubeconfig.
    pub fn new(name: &str, subcommand: &str) -> Result<Self> {
        let folder = tempfile::tempdir().context("cannot create a temporary folder")?;
        let mut command = Command::new(name);
        command.arg(subcommand).current_dir(&folder).env_clear().env("KUBECONFIG", folder.path().join("kubeconfig"));
        command.envs(VARIABLES.iter().filter_map(|name| Some((name, std::env::var_os(name)?))));
        Ok(Self { command, title: format!("{name} {subcommand}"), folder })
    }

    /// The temporary working folder, which is deleted when this `Program` is dropped.
    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// Runs the program and returns its standard output. It is killed if it exceeds the deadline or another limit. If
    /// it fails, only a fixed explanation is returned, because its own error text can quote a Secret.
    pub fn output(mut self, deadline: Instant) -> Result<String> {
        let (files, title) = (["output", "errors"].map(|name| self.folder().join(name)), &self.title);
        let [output, errors] = &files;
        self.command.stdin(Stdio::null()).stdout(File::create(output)?).stderr(File::create(errors)?);
        let mut child = self.command.spawn().with_context(|| format!("cannot run `{title}`"))?;
        let status = watch(&mut child, &files, deadline);
        if status.is_err() {
            child.kill()?;
            child.wait()?;
        }
        let status = status.with_context(|| format!("`{title}` was stopped"))?;
        let errors = String::from_utf8_lossy(&fs::read(errors)?).into_owned();
        let why = FAILURES
            .iter()
            .find(|(part, _)| errors.contains(part))
            .map_or("run that command yourself to see why", |(_, why)| why);
        ensure!(status.success(), "`{title}` fails: {why}, or leave the folder out with --exclude");
        Ok(files::text("the output", File::open(output)?)?)
    }
}

/// Waits for the child to exit. Fails as soon as it exceeds the deadline, or the limit of its output or memory.
fn watch(child: &mut Child, [output, errors]: &[PathBuf; 2], deadline: Instant) -> Result<ExitStatus> {
    loop {
        let status = child.try_wait()?;
        ensure!(
            output.metadata()?.len() + errors.metadata()?.len() <= MAX_MIB << 20,
            "it printed more than {MAX_MIB} MiB"
        );
        if let Some(status) = status {
            return Ok(status);
        }
        ensure!(Instant::now() < deadline, "it has not ended within the --timeout");
        ensure!(
            memory_kib(child).unwrap_or(0) <= MAX_MEMORY_MIB << 10,
            "it used more than {MAX_MEMORY_MIB} MiB of memory"
        );
        // Polling is needed, because there is no event to wait for when a file or the memory of a process grows.
        std::thread::sleep(POLL);
    }
}

/// The child's resident memory in KiB. `None` where there is no `/proc`, so the memory limit applies only on Linux.
fn memory_kib(child: &Child) -> Option<u64> {
    let status = fs::read_to_string(format!("/proc/{}/status", child.id())).ok()?;
    status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?.split_whitespace().next()?.parse().ok()
}
