//! Decisions without clock, network or disk: how long a leader leads, which member founds a cluster, which members
//! lose their votes, when a member without a leader is ready, which follower may rest, and whether a log is torn or
//! damaged.

mod founding;
mod leader_lease;
mod leaving;
mod log_sizes;
mod readiness;
mod replacing;
mod rest;
mod torn_write;

pub use founding::{Answer, ClusterView, Step, Wait, next_step};
pub use leader_lease::{Acknowledgements, Moment};
pub use leaving::{losing_votes, majority};
pub use log_sizes::{LogLimits, LogSizes};
pub use readiness::Leaderless;
pub use replacing::{OldCluster, old_cluster};
pub use rest::{Progress, Rest};
pub use torn_write::{BrokenRecord, IntactRow};
