//! Adds time to each `fsync` and `fdatasync` of a replica, as a network disk does. `e2e/bench/go/slow-sync` does this
//! in the same way for both sides. The replica keeps its process id, so its CPU time is only its own.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result};
use programs::command;
use programs::progress::say;

use crate::go_programs;
use crate::server::ServerCommand;

/// Time that is added to each call, as Go writes it.
const DELAY: &str = "2ms";

#[derive(Debug)]
pub struct SlowDisk {
    launcher: PathBuf,
}

impl SlowDisk {
    /// Returns `None`, and says why, if this machine cannot delay the calls.
    pub fn if_available() -> Result<Option<Self>> {
        let launcher = go_programs::build("slow-sync")?;
        match command::output(Command::new(&launcher).arg(DELAY)) {
            Ok(seconds) => {
                let seconds: f64 = seconds.trim().parse().context("read the measured delay of fsync")?;
                say(format!("a delay of {DELAY} adds {:.2} ms to an fsync", seconds * 1e3));
                Ok(Some(Self { launcher }))
            }
            Err(error) => {
                say(format!("the rows with a slow disk are left out, because fsync cannot be delayed here: {error:#}"));
                Ok(None)
            }
        }
    }

    pub fn apply(&self, command: ServerCommand) -> ServerCommand {
        command.launched_by(&self.launcher, DELAY)
    }
}
