//! Why a workload is left to its owner.

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Hazard {
    #[error("its sidecar was not injected, so a new pod would have the same")]
    NotInjected,
    #[error("a Job would lose its work")]
    Job,
    #[error("nothing would create the pod again")]
    BarePod,
    /// With the kind of the owner, or of a controller that is not known.
    #[error("it belongs to a {0}, which decides about its pods")]
    Owned(String),
    #[error("dapr.io/sidecar-image pins its sidecar")]
    Pinned,
    #[error("its rollouts are paused")]
    Paused,
    #[error("a partition keeps some of its pods")]
    Partitioned,
    #[error("with the strategy OnDelete, a restart replaces no pod")]
    OnDelete,
    #[error("with the strategy Recreate, all its pods stop at once")]
    Recreate,
    #[error("its rolling update lets all its pods stop at once")]
    AllUnavailable,
    #[error("its only pod stops before the new one starts")]
    OneReplica,
}
