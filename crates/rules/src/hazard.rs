//! Decides when it is too risky to replace an app's pod. The operator's evictions and `kubectl dapr restart` share
//! this.
//!
//! A [`Purpose`] is the reason to replace a pod, and a [`Hazard`] is a reason to leave it running. [`Hazard::stops`]
//! says which hazard blocks which purpose.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

/// The annotation with which a workload or a pod opts out of being evicted or restarted.
pub const SKIP: &str = "restart.dapr.io/skip";

/// Whether the object has the annotation [`SKIP`]. Any value but `false` opts out, so a typo does not remove the
/// protection.
pub fn opts_out(metadata: &ObjectMeta) -> bool {
    let value = metadata.annotations.as_ref().and_then(|all| all.get(SKIP));
    value.is_some_and(|value| !value.trim().eq_ignore_ascii_case("false"))
}

/// Why a pod is to be replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// The operator's watchdog has found that the pod asks for a sidecar and has none.
    Watchdog,
    /// The sidecar is stranded: it has lost its connection to placement, and does not reconnect.
    Stranded,
    /// The sidecar is stranded without a lease, and its actors have moved to other pods. An actor may now run in two
    /// pods at once.
    ActorsMoved,
    /// The sidecar does not trust the current root certificate, and will lose its connections when the old root
    /// expires.
    OldRoot,
    /// The sidecar does not trust the current root certificate, and the old root expires within days.
    EndingRoot,
    /// `kubectl dapr restart` does a rolling restart of the pod's workload.
    Restart,
}

/// A reason why replacing a pod could do more harm than good. The message of each variant is shown to the user.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the messages say it")]
pub enum Hazard {
    #[error("it has the annotation {SKIP}")]
    OptedOut,
    #[error("nothing would create the pod again")]
    BarePod,
    #[error("a new pod would have a template that is not rolled out yet")]
    HeldBack,
    #[error("no sidecar injector is ready")]
    NoInjector,
    #[error("{0} has no ready replica, so a new sidecar would not become ready")]
    ServiceDown(&'static str),
    #[error("the selectors of the injector's webhook do not match it")]
    NotSelected,
    #[error("its sidecar was not injected, so a new pod would have the same sidecar")]
    NotInjected,
    #[error("a Job would lose its work")]
    Job,
    /// The pod's controller cannot be read. Contains the controller's kind.
    #[error("its {0} cannot be read, so there is no way to wait for a replacement")]
    UnknownController(String),
    /// Another object, such as an Argo Rollout, owns the workload. Contains the owner's kind.
    #[error("it belongs to a {0}, which manages its pods")]
    Owned(String),
    #[error("new pods of its controller keep coming back with the same fault")]
    ComesBack,
    #[error("its controller lacks a pod, or has one that is not ready")]
    Incomplete,
    #[error("its only pod stops before the new one starts")]
    OneReplica,
    #[error("no sidecar of its namespace is connected to placement, so a new pod may not become ready")]
    NoPlacement,
    #[error("the operator waits a while for the replacement of another pod, and then goes on by itself")]
    EarlierReplacement,
    #[error("dapr.io/sidecar-image pins its sidecar")]
    Pinned,
    #[error("its rollouts are paused")]
    Paused,
    #[error("rollingUpdate.partition keeps some of its pods from being replaced")]
    Partitioned,
    #[error("with the strategy OnDelete, a restart replaces no pod")]
    OnDelete,
    #[error("with the strategy Recreate, all its pods stop at once")]
    Recreate,
    /// The workload has an update strategy of a later Kubernetes. Contains the strategy's name.
    #[error("with the unknown strategy {0}, all its pods may stop at once")]
    UnknownStrategy(String),
    #[error("its rolling update lets all its pods stop at once")]
    AllUnavailable,
}

impl Hazard {
    /// Whether this hazard prevents replacing a pod for `purpose`. docs/internals/operator.md shows the same rules as a
    /// table.
    pub fn stops(&self, purpose: Purpose) -> bool {
        use Purpose::{ActorsMoved, EndingRoot, OldRoot, Restart, Stranded, Watchdog};
        match self {
            Self::OptedOut
            | Self::BarePod
            | Self::HeldBack
            | Self::NoInjector
            | Self::NotSelected
            | Self::ComesBack => true,
            Self::Incomplete | Self::ServiceDown(_) => !matches!(purpose, ActorsMoved | Restart),
            Self::Job | Self::UnknownController(_) | Self::EarlierReplacement => {
                !matches!(purpose, Watchdog | ActorsMoved)
            }
            Self::NotInjected => matches!(purpose, OldRoot | EndingRoot | Restart),
            Self::Owned(_) | Self::OneReplica => matches!(purpose, Stranded | OldRoot | Restart),
            Self::NoPlacement => matches!(purpose, Stranded | ActorsMoved),
            Self::Pinned
            | Self::Paused
            | Self::Partitioned
            | Self::OnDelete
            | Self::Recreate
            | Self::UnknownStrategy(_)
            | Self::AllUnavailable => purpose == Restart,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Hazard::*;
    use super::Purpose::*;

    #[test]
    fn the_manual_has_the_table() {
        let page =
            std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/internals/operator.md")).unwrap();
        for (words, hazards) in [
            ("opts out", vec![OptedOut]),
            ("no controller", vec![BarePod]),
            ("holds back", vec![HeldBack]),
            ("No injector", vec![NoInjector, NotSelected]),
            ("no ready replica", vec![ServiceDown("")]),
            ("same fault", vec![ComesBack]),
            ("lacks a ready pod", vec![Incomplete]),
            ("another workload", vec![EarlierReplacement]),
            ("a Job", vec![Job, UnknownController(String::new())]),
            ("not injected", vec![NotInjected]),
            ("only pod", vec![OneReplica]),
            ("owns", vec![Owned(String::new())]),
            ("connected to placement", vec![NoPlacement]),
            ("pins", vec![Pinned]),
            ("paused", vec![Paused, Partitioned, OnDelete]),
            ("Recreate", vec![Recreate, UnknownStrategy(String::new()), AllUnavailable]),
        ] {
            for hazard in hazards {
                let cells = [Watchdog, Stranded, ActorsMoved, OldRoot, EndingRoot, Restart]
                    .map(|purpose| if hazard.stops(purpose) { " stops |" } else { " |" })
                    .concat();
                assert!(page.lines().any(|row| row.contains(words) && row.ends_with(&cells)), "{hazard:?}:{cells}");
            }
        }
    }
}
