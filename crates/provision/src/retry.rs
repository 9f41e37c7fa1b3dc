//! Repeats a step whose error looks temporary, such as a timeout or an unavailable server.

use std::fmt::{self, Display};
use std::thread;
use std::time::Duration;

use anyhow::{Error, Result};

use crate::progress::say;

/// Backoff before each retry, in seconds.
const PAUSES: [u64; 4] = [2, 5, 15, 30];

/// Lowercase substrings by which programs report a temporary error, such as a timeout, a lost connection or an
/// unavailable server. The bare word "timeout" is not listed, because errors quote command lines, whose flags may
/// contain it.
const TEMPORARY: [&str; 27] = [
    // Any program.
    "timed out",
    "connection refused",
    "connection reset",
    // Programs in Go.
    "client connection lost",
    "client.timeout",
    "deadline exceeded",
    "exceed context deadline",
    "handshake timeout",
    "i/o timeout",
    "unexpected eof",
    "\": eof",
    // Kubernetes and kind.
    "could not find a log line that matches",
    "currently unable to handle the request",
    "handler timeout",
    "no endpoints available for service",
    "request did not complete within",
    "unable to return a response in the time allotted",
    "was refused - did you specify",
    // Downloads.
    "502 bad gateway",
    "503 service unavailable",
    "504 gateway time",
    "could not connect to server",
    "could not get lock",
    "timeout was reached",
    // This repository's requests and waits.
    "client error (connect)",
    "deadline has elapsed",
    ": not within ",
];

/// Marks an error as not worth retrying, even if its text looks like that of a temporary one.
#[derive(Debug)]
pub struct Permanent(pub String);

impl Display for Permanent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Returns the last line of an error's text that reports a temporary error, such as a timeout, if there is one.
pub fn temporary_cause(text: &str) -> Option<&str> {
    text.lines().rfind(|line| TEMPORARY.iter().any(|words| line.to_lowercase().contains(words)))
}

/// Runs `step` up to five times, with backoff, until it succeeds. Only errors whose text looks temporary, such as a
/// timeout or a lost connection, are retried. Any other error, and one marked [`Permanent`], is returned at once.
pub fn retried<T>(step: impl FnMut() -> Result<T>) -> Result<T> {
    with_pauses(&PAUSES, step)
}

fn with_pauses<T>(pauses: &[u64], mut step: impl FnMut() -> Result<T>) -> Result<T> {
    let mut remaining = pauses.iter();
    loop {
        let error: Error = match step() {
            Err(error) if !error.is::<Permanent>() => error,
            ended => return ended,
        };
        let text = format!("{error:#}");
        let Some(cause) = temporary_cause(&text) else { return Err(error) };
        let Some(pause) = remaining.next() else {
            return Err(error.context(Permanent(format!("gave up after {} attempts", pauses.len() + 1))));
        };
        say(format!("trying again in {pause} s, after: {}", cause.trim()));
        thread::sleep(Duration::from_secs(*pause));
    }
}

#[cfg(test)]
mod tests {
    use anyhow::{Context, bail, ensure};

    use super::*;

    /// Returns the attempts at a step that fails once with this text.
    fn attempts(text: &str) -> usize {
        let mut attempts = 0;
        let ended = with_pauses(&[0; 4], || {
            attempts += 1;
            ensure!(attempts > 1, "`kubectl wait --timeout=5m` exited with 1: {text}");
            Ok(())
        });
        assert_eq!(ended.is_ok(), attempts > 1);
        attempts
    }

    #[test]
    fn only_a_timeout_or_a_lost_connection_is_tried_again() {
        for temporary in [
            r#"failed to download openapi: Get "https://127.0.0.1:6443/openapi/v2?timeout=32s": net/http: TLS handshake timeout"#,
            "The connection to the server 127.0.0.1:6443 was refused - did you specify the right host or port?",
            "Error: UPGRADE FAILED: context deadline exceeded",
        ] {
            assert_eq!(attempts(temporary), 2, "{temporary}");
        }
        for lasting in ["No space left on device", "403 Forbidden", r#"unknown field "spec.timeout""#] {
            assert_eq!(attempts(lasting), 1, "{lasting}");
        }
    }

    #[test]
    fn the_attempts_of_nested_steps_do_not_multiply() {
        let mut attempts = 0;
        let mut inner = || -> Result<()> {
            attempts += 1;
            bail!("connection refused")
        };
        let error = with_pauses(&[0; 2], || with_pauses(&[0; 2], &mut inner).context("outer")).unwrap_err();
        assert_eq!(format!("{error:#}"), "outer: gave up after 3 attempts: connection refused");
        assert_eq!(attempts, 3);
    }
}
