//! Starts the process again in place. Kubernetes would wait up to five minutes before it restarts a container.

use std::os::unix::process::CommandExt as _;
use std::process::Command;
use std::{env, io};

use raft::Faults;

/// Why the process has started again. It only passes this variable to itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, thiserror::Error)]
pub enum Restart {
    #[default]
    #[error("the store is opened again")]
    Plain,
    /// A leader has removed this replica.
    #[error("the store is set aside")]
    Replace,
    #[error("the store becomes that of a new cluster")]
    Force,
    /// The store stays closed for a while.
    #[error("the store is damaged: {0}")]
    Damaged(String),
    #[error("the volume is full")]
    Full,
}

impl Restart {
    pub const VARIABLE: &str = "DAPRCP_SCHEDULER_RESTART";

    /// What follows from a task that has failed, if its store is to blame.
    pub fn after(faults: &Faults) -> Option<Self> {
        faults.damage().map(Self::Damaged).or_else(|| faults.was_full().then_some(Self::Full))
    }

    pub fn parse(text: &str) -> Self {
        match text {
            "replace" => Self::Replace,
            "force" => Self::Force,
            "full" => Self::Full,
            _ => text.strip_prefix("damaged:").map_or(Self::Plain, |what| Self::Damaged(what.to_owned())),
        }
    }

    fn text(&self) -> String {
        match self {
            Self::Plain => String::new(),
            Self::Replace => "replace".into(),
            Self::Force => "force".into(),
            Self::Full => "full".into(),
            Self::Damaged(what) => format!("damaged:{}", what.replace('\0', "")),
        }
    }

    /// Returns only if that fails.
    pub fn exec(&self) -> io::Error {
        tracing::info!(reason = %self, "starting again");
        runtime::logging::flush();
        let mut args = env::args_os();
        let name = args.next().unwrap_or_default();
        match env::current_exe() {
            Ok(program) => Command::new(program).arg0(name).args(args).env(Self::VARIABLE, self.text()).exec(),
            Err(error) => error,
        }
    }
}
