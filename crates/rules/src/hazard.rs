//! Why a pod of a user is left alone, and whom each reason stops. The operator and `kubectl dapr restart` share this.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

/// The annotation with which a workload or a pod opts out.
pub const SKIP: &str = "restart.dapr.io/skip";

/// A mistyped value opts out too.
pub fn opts_out(metadata: &ObjectMeta) -> bool {
    let value = metadata.annotations.as_ref().and_then(|all| all.get(SKIP));
    value.is_some_and(|value| !value.trim().eq_ignore_ascii_case("false"))
}

/// Why a pod is to be replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// It lacks its sidecar.
    Watchdog,
    /// Its sidecar has lost placement.
    Stranded,
    /// The same, and it may run actors that other pods run too.
    ActorsMoved,
    /// Its sidecar lacks the current root.
    OldRoot,
    /// The same, shortly before it loses its connections.
    EndingRoot,
    /// `kubectl dapr restart` rolls its workload.
    Restart,
}

/// What may make things worse than they are.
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
    #[error("the selectors of the injector's webhook leave it out")]
    NotSelected,
    #[error("its sidecar was not injected, so a new pod would have the same")]
    NotInjected,
    #[error("a Job would lose its work")]
    Job,
    /// With the kind of the controller.
    #[error("its {0} cannot be read, so a replacement cannot be followed")]
    UnknownController(String),
    /// With the kind of the owner.
    #[error("it belongs to a {0}, which decides about its pods")]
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
    #[error("a partition keeps some of its pods")]
    Partitioned,
    #[error("with the strategy OnDelete, a restart replaces no pod")]
    OnDelete,
    #[error("with the strategy Recreate, all its pods stop at once")]
    Recreate,
    #[error("its rolling update lets all its pods stop at once")]
    AllUnavailable,
}

impl Hazard {
    /// The table in docs/restart.md.
    pub fn stops(&self, purpose: Purpose) -> bool {
        use Purpose::{ActorsMoved, EndingRoot, OldRoot, Restart, Stranded, Watchdog};
        match self {
            Self::OptedOut | Self::BarePod | Self::HeldBack => true,
            Self::NoInjector | Self::NotSelected | Self::ComesBack => purpose != ActorsMoved,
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
        let page = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/restart.md")).unwrap();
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
            ("Recreate", vec![Recreate, AllUnavailable]),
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
