//! Starts the process again in place. Kubernetes would wait up to five minutes before it restarts a container.

use std::os::unix::process::CommandExt as _;
use std::process::Command;
use std::{env, io};

use raft::{Fault, Faults};

/// Why the process has started again. It only passes this variable to itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, thiserror::Error)]
pub enum Restart {
    #[default]
    #[error("the store is opened again")]
    Plain,
    /// A leader has removed this replica.
    #[error("the store is set aside")]
    Replace,
    /// The same for a store with jobs that the leader may lack.
    #[error("the store is set aside and kept")]
    Rejoin,
    #[error("this store becomes that of a new cluster")]
    Force,
    /// By `scheduler repair`.
    #[error("the store is closed: {0}")]
    Closed(Fault),
    #[error("the store has failed: {0}")]
    Failed(Fault),
}

impl Restart {
    pub const VARIABLE: &str = "DAPRCP_SCHEDULER_RESTART";

    /// What follows from a task that has failed, if its store is to blame.
    pub fn after(faults: &Faults) -> Option<Self> {
        faults.worst().map(Self::Failed)
    }

    /// The fault for which the store stays closed.
    pub fn fault(&self) -> Option<&Fault> {
        if let Self::Closed(fault) | Self::Failed(fault) = self { Some(fault) } else { None }
    }

    /// Reads it as it is displayed.
    pub fn parse(text: &str) -> Self {
        let fault = text.split_once(": ").and_then(|(_, fault)| Fault::parse(fault));
        let closed = fault.into_iter().flat_map(|fault| [Self::Closed(fault.clone()), Self::Failed(fault)]);
        closed.chain([Self::Replace, Self::Rejoin, Self::Force]).find(|it| it.to_string() == text).unwrap_or_default()
    }

    /// Returns only if that fails.
    pub fn exec(&self) -> io::Error {
        tracing::info!(reason = %self, "starting again");
        runtime::logging::flush();
        let mut args = env::args_os();
        let name = args.next().unwrap_or_default();
        match env::current_exe() {
            Ok(program) => Command::new(program)
                .arg0(name)
                .args(args)
                .env(Self::VARIABLE, self.to_string().replace('\0', ""))
                .exec(),
            Err(error) => error,
        }
    }
}
