//! The crate's decision logic, free of clock, network and disk access.
//!
//! It decides how long a leader's lease lasts, which member bootstraps a cluster, which voters are removed, when a
//! member without a leader is ready, which follower gets its entries in batches, and how far the log may be purged. For
//! recovery, it decides whether a broken log is an interrupted write or corruption, how healthy a member is, whether
//! two logs have diverged, which store is best to recover from, whether a cluster may be replaced, and which cluster
//! has replaced another.

mod batching;
mod bootstrap;
mod force_new_cluster;
mod health;
mod history;
mod leader_lease;
mod lineage;
mod log_sizes;
mod quorum;
mod readiness;
mod report;
mod torn_write;

pub use batching::{BatchDelay, Progress};
pub use bootstrap::{Answer, ClusterView, Step, Wait, next_step};
pub use force_new_cluster::{OldCluster, old_cluster};
pub use health::{Fault, StoreHealth};
pub use history::History;
pub use leader_lease::{Acknowledgements, Moment};
pub use lineage::Lineage;
pub use log_sizes::{LogLimits, LogSizes};
pub use quorum::{losing_votes, majority};
pub use readiness::Leaderless;
pub use report::{Holdings, Report, Role, best_store};
pub use torn_write::{BrokenRecord, IntactRow};
