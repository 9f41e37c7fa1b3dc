//! Decisions about the cluster of scheduler replicas: which replicas are announced to sidecars, whose clock is trusted,
//! whether the scheduler places actors, and when a store is repaired or cleaned up.

pub(crate) mod assignment;
pub(crate) mod authority;
pub(crate) mod clock_skew;
pub(crate) mod hosts;
pub(crate) mod newcomers;
pub(crate) mod orphans;
pub mod recovery;
pub(crate) mod room;
