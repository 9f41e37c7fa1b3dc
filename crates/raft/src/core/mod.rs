//! Decisions without clock, network or disk: how long a leader leads, which member founds a cluster, which members
//! lose their votes, when a member without a leader is ready, which follower may rest, whether a log is torn or
//! damaged, how healthy a member is, which store is the best, and which cluster has replaced another.

mod founding;
mod health;
mod leader_lease;
mod leaving;
mod lineage;
mod log_sizes;
mod readiness;
mod replacing;
mod report;
mod rest;
mod torn_write;

pub use founding::{Answer, ClusterView, Step, Wait, next_step};
pub use health::{Fault, Health};
pub use leader_lease::{Acknowledgements, Moment};
pub use leaving::{losing_votes, majority};
pub use lineage::Lineage;
pub use log_sizes::{LogLimits, LogSizes};
pub use readiness::Leaderless;
pub use replacing::{OldCluster, old_cluster};
pub use report::{Holdings, Report, Role, best_store};
pub use rest::{Progress, Rest};
pub use torn_write::{BrokenRecord, IntactRow};
