//! Restarts the process in place, with `exec`. If it exited instead, Kubernetes would wait up to five minutes before it
//! restarts the container.

use std::os::unix::process::CommandExt as _;
use std::process::Command;
use std::{env, io};

use raft::{Fault, Faults};

/// Why the process restarts, and so what the new process must do with the store. The value is passed in an environment
/// variable that is not meant for users.
#[derive(Clone, Debug, Default, PartialEq, Eq, thiserror::Error)]
pub enum Restart {
    #[default]
    #[error("the store is opened again")]
    Plain,
    /// Set the corrupt store aside, and start with an empty one. The leader has already removed this replica from the
    /// cluster.
    #[error("the store is set aside")]
    Replace,
    /// Like `Replace`, but the old store is kept for good, because it may have jobs that the leader lacks.
    #[error("the store is set aside and kept")]
    Rejoin,
    #[error("a new cluster is started from this store")]
    Force,
    /// `scheduler repair` has closed the store because of this fault, so it stays closed.
    #[error("the store is closed: {0}")]
    Closed(Fault),
    #[error("the store has failed: {0}")]
    Failed(Fault),
}

impl Restart {
    pub const VARIABLE: &str = "DAPRCP_SCHEDULER_RESTART";
    /// The variable that passes on the index of the last entry that was synced to the store. See
    /// [`raft::Store::reopen`].
    pub const SYNCED: &str = "DAPRCP_SCHEDULER_RESTART_SYNCED";

    /// The restart that should follow the failure of a task. `None` if the store has no fault, and so is not the cause.
    pub fn after(faults: &Faults) -> Option<Self> {
        faults.worst().map(Self::Failed)
    }

    /// The fault because of which the new process must keep the store closed, if any.
    pub fn fault(&self) -> Option<&Fault> {
        if let Self::Closed(fault) | Self::Failed(fault) = self { Some(fault) } else { None }
    }

    /// Parses the text that `Display` produces. Any other text gives `Plain`.
    pub fn parse(text: &str) -> Self {
        let fault = text.split_once(": ").and_then(|(_, fault)| Fault::parse(fault));
        let closed = fault.into_iter().flat_map(|fault| [Self::Closed(fault.clone()), Self::Failed(fault)]);
        closed.chain([Self::Replace, Self::Rejoin, Self::Force]).find(|it| it.to_string() == text).unwrap_or_default()
    }

    /// Replaces the process with a new instance that has the same arguments. Returns only if that fails.
    pub fn exec(&self, synced: Option<u64>) -> io::Error {
        tracing::info!(reason = %self, "starting again");
        runtime::logging::flush();
        let mut args = env::args_os();
        let name = args.next().unwrap_or_default();
        match env::current_exe() {
            Ok(program) => Command::new(program)
                .arg0(name)
                .args(args)
                .env(Self::VARIABLE, self.to_string().replace('\0', ""))
                .env(Self::SYNCED, synced.map(|index| index.to_string()).unwrap_or_default())
                .exec(),
            Err(error) => error,
        }
    }
}
