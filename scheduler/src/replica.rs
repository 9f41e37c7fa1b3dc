//! This replica's member of the cluster, with its copy of the jobs.

use raft::{Durable as _, Leadership, Machine, Node};
use tokio::task::JoinError;

pub use crate::clock::simulate_clock;
use crate::replicated_state::ReplicatedState;

/// Clones share both.
#[derive(Clone)]
pub struct Replica {
    pub node: Node,
    pub machine: Machine<ReplicatedState>,
}

impl Replica {
    /// Id of this replica in Raft.
    pub fn id(&self) -> u64 {
        self.node.number()
    }

    /// The format of the cluster, as far as this replica knows it.
    pub fn format(&self) -> u32 {
        self.machine.with(|state| state.format())
    }

    /// Runs something that takes long, or may wait for the disk.
    pub async fn compute<T: Send + 'static>(&self, run: impl FnOnce() -> T + Send + 'static) -> Result<T, JoinError> {
        self.node.compute(run).await
    }

    /// Whether this replica leads, and has applied all entries of earlier leaders.
    pub fn leads(&self) -> bool {
        matches!(*self.node.leadership().borrow(), Leadership::Leading { .. }) && self.node.leads_until().is_some()
    }
}
