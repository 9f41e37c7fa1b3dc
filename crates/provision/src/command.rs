//! Runs programs and waits for them to exit. If a program fails, the functions that capture or log its output quote the
//! end of that output in their error.

use std::fs::File;
use std::io::Write;
use std::path::Path;
use std::process::{Command, ExitStatus, Output, Stdio};
use std::sync::OnceLock;
use std::thread;
use std::time::Duration;

use anyhow::{Context, Error, Result, bail};
use rustix::process::{Pid, Signal, kill_process};

use crate::retry::Permanent;

/// Max number of bytes, from the end of a program's output, that are quoted in an error.
const ERROR_TAIL: usize = 4_000;
const POLL: Duration = Duration::from_millis(50);

/// The error that `abandon` was first called with. Once it is set, all threads terminate their long-running programs.
static ABANDONED: OnceLock<String> = OnceLock::new();

/// Runs the command, and returns its standard output. Fails if the command does not exit successfully.
pub fn output(command: &mut Command) -> Result<String> {
    finish(command, None)
}

/// Like [`output`], but writes `input` to the command's standard input.
pub fn output_with_input(command: &mut Command, input: &str) -> Result<String> {
    finish(command, Some(input))
}

/// Runs a long-running command, and appends its standard output and error to the file `log`. The command is terminated
/// if any thread calls [`abandon`].
pub fn logged(command: &mut Command, log: &Path) -> Result<()> {
    logged_while(command, log, || Ok(()))
}

/// Like [`logged`], but also calls `check` twenty times a second, and terminates the command as soon as `check` fails.
pub fn logged_while(command: &mut Command, log: &Path, check: impl FnMut() -> Result<()>) -> Result<()> {
    let file =
        File::options().create(true).append(true).open(log).with_context(|| format!("open log {}", log.display()))?;
    let earlier = usize::try_from(file.metadata()?.len())?;
    let status = status_while(command.stdout(file.try_clone()?).stderr(file), check)?;
    if !status.success() {
        let text = std::fs::read(log).unwrap_or_default();
        let own = tail(text.get(earlier..).unwrap_or_default());
        bail!("`{}` exited with {status}; end of {}:\n{own}", shown(command), log.display());
    }
    Ok(())
}

/// Runs a command whose output the caller has redirected, and returns its exit status. Terminates the command and fails
/// if `check` fails or any thread calls [`abandon`].
pub fn status_while(command: &mut Command, mut check: impl FnMut() -> Result<()>) -> Result<ExitStatus> {
    let shown = shown(command);
    let mut child = command.stdin(Stdio::null()).spawn().with_context(|| format!("start `{shown}`"))?;
    loop {
        if let Some(status) = child.try_wait()? {
            return Ok(status);
        }
        let abandoned = ABANDONED.get().map(|cause| Error::msg(Permanent(cause.clone())));
        if let Some(error) = abandoned.or_else(|| check().err()) {
            kill_process(Pid::from_child(&child), Signal::TERM)?;
            child.wait()?;
            return Err(error);
        }
        thread::sleep(POLL);
    }
}

/// Makes all threads terminate the commands that they run with [`status_while`] or [`logged`], because this process
/// will fail anyway. Returns the `cause` of the first call, as an error that is not retried.
pub fn abandon(cause: &Error) -> Error {
    Error::msg(Permanent(ABANDONED.get_or_init(|| format!("{cause:#}")).clone()))
}

/// Whether the command succeeds. Discards its output.
pub fn succeeds(command: &mut Command) -> bool {
    command
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .status()
        .is_ok_and(|status| status.success())
}

/// Looks for `program` in `PATH`, and then in the `sbin` folders.
pub fn find(program: &str) -> Option<std::path::PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path)
        .chain(["/usr/sbin", "/sbin", "/usr/local/sbin"].map(Into::into))
        .map(|folder| folder.join(program))
        .find(|candidate| candidate.is_file())
}

fn finish(command: &mut Command, input: Option<&str>) -> Result<String> {
    let shown = shown(command);
    command.stdin(if input.is_some() { Stdio::piped() } else { Stdio::null() });
    let mut child =
        command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().with_context(|| format!("start `{shown}`"))?;
    if let (Some(text), Some(mut pipe)) = (input, child.stdin.take()) {
        // If a program exits without reading all of its input, its exit status is the better error.
        let _ = pipe.write_all(text.as_bytes());
    }
    let Output { status, stdout, stderr } = child.wait_with_output().with_context(|| format!("wait for `{shown}`"))?;
    if !status.success() {
        bail!("`{shown}` exited with {status}: {}", tail(if stderr.is_empty() { &stdout } else { &stderr }));
    }
    String::from_utf8(stdout).with_context(|| format!("`{shown}` wrote invalid UTF-8"))
}

/// The command line for error messages, without the program's folder.
fn shown(command: &Command) -> String {
    let program = Path::new(command.get_program());
    let mut text = program.file_name().unwrap_or_default().to_string_lossy().into_owned();
    for argument in command.get_args() {
        text.push(' ');
        text.push_str(&argument.to_string_lossy());
    }
    text
}

fn tail(bytes: &[u8]) -> String {
    let start = bytes.len().saturating_sub(ERROR_TAIL);
    String::from_utf8_lossy(&bytes[start..]).trim().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_error_contains_the_output_of_the_program() {
        let error = output(Command::new("sh").args(["-c", "echo because >&2; exit 3"])).unwrap_err();
        let text = format!("{error:#}");
        assert!(text.contains("because") && text.contains('3'), "{text}");
    }

    #[test]
    fn the_error_has_nothing_of_an_earlier_attempt_in_the_same_log() {
        let log = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&log, "connection refused\n").unwrap();
        let error = logged(Command::new("sh").args(["-c", "echo because; exit 3"]), log.path()).unwrap_err();
        assert!(error.to_string().ends_with(":\nbecause"), "{error}");
    }

    #[test]
    fn a_failed_check_ends_the_program() {
        let error = status_while(Command::new("sleep").arg("1h"), || bail!("hopeless")).unwrap_err();
        assert_eq!(error.to_string(), "hopeless");
    }

    #[test]
    fn the_program_gets_the_input() {
        assert_eq!(output_with_input(&mut Command::new("cat"), "hello").unwrap(), "hello");
    }
}
