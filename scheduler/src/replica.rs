//! One replica of the scheduler: its Raft node, its copy of the jobs, and its clock.
//!
//! The submodules cover its life cycle from `opening` to `stopping`, its address for sidecars, and its timekeeping.

pub mod address;
pub(crate) mod clock;
pub mod clock_skew;
pub(crate) mod opening;
pub(crate) mod readiness;
pub mod scaling;
pub mod stopping;

use std::sync::Arc;

use raft::{Faults, Leadership, Machine, Node};
use tokio::task::JoinError;

pub use crate::replica::clock::{Clock, simulate_clock};
use crate::storage::replicated_state::ReplicatedState;
use crate::storage::volume::Volume;

/// A handle to this replica. Clones share all state.
#[derive(Clone)]
pub struct Replica {
    pub node: Node,
    pub machine: Machine<ReplicatedState>,
    pub volume: Arc<dyn Volume>,
    pub faults: Faults,
    pub clock: Clock,
}

impl Replica {
    pub fn new(node: Node, machine: Machine<ReplicatedState>, volume: Arc<dyn Volume>, faults: Faults) -> Self {
        Self { node, machine, volume, faults, clock: Clock::default() }
    }

    /// Id of this replica in Raft.
    pub fn id(&self) -> u64 {
        self.node.number()
    }

    /// Runs `run` on a blocking thread. Use it for work that takes long or may wait for the disk.
    pub async fn compute<T: Send + 'static>(&self, run: impl FnOnce() -> T + Send + 'static) -> Result<T, JoinError> {
        self.node.compute(run).await
    }

    /// Whether this replica leads with a valid leader lease, and has applied all entries of earlier leaders.
    pub fn leads(&self) -> bool {
        matches!(*self.node.leadership().borrow(), Leadership::Leading { .. }) && self.node.leads_until().is_some()
    }
}
