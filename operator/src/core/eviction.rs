//! Decides whether it is safe to evict a pod now, from the state of its controller's other pods and from the outcome of
//! earlier evictions. A reason against an eviction is a [`Hazard`]. Whether a hazard prevents the eviction depends on
//! the eviction's purpose (docs/internals/operator.md#exemptions-from-eviction).
//!
//! The modules `watchdog`, `old_roots` and `stranded` decide which pods should be evicted in the first place.

pub mod controller;
pub mod label_selector;
pub mod old_roots;
pub mod stranded;
pub mod watchdog;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use rules::hazard::{Hazard, Purpose};

use super::Uptime;

/// How long the replacement of an evicted pod may take to become ready. After that it is reported as overdue. This is
/// also the base of the backoff for which a missing replacement blocks evictions in other workloads.
pub const PATIENCE: Duration = Duration::from_mins(5);
/// How often further missing replacements can double [`PATIENCE`] in that backoff. The maximum is about five hours.
const MAX_DOUBLINGS: usize = 6;
/// Interval between checks of whether the replacement of an evicted pod is ready.
const LOOK_EVERY: Duration = Duration::from_secs(5);
/// Interval between those checks once the replacement is overdue.
const LOOK_AT_OVERDUE_EVERY: Duration = Duration::from_mins(1);
/// Once this many of a controller's replacement pods had to be evicted too, evicting evidently does not help, and
/// further evictions have the hazard `ComesBack`.
const MAX_COMEBACKS: u32 = 3;
/// How long a controller's record is kept after its last eviction, unless a replacement is still awaited.
const REMEMBERED: Duration = Duration::from_hours(1);

/// One of a controller's pods. Terminating pods are not represented.
#[derive(Clone, Debug)]
pub struct Replica {
    pub uid: String,
    pub is_ready: bool,
    /// Whether this pod has the fault for which pods are being evicted.
    pub is_due: bool,
}

/// The pods of one controller, and how many it should have.
#[derive(Clone, Debug, Default)]
pub struct Replicas {
    pub pods: Vec<Replica>,
    pub wanted: usize,
    /// Whether the controller creates no further pod while one is unready, as a StatefulSet with `OrderedReady` does.
    pub is_ordered: bool,
}

impl Replicas {
    fn ready(&self) -> usize {
        self.pods.iter().filter(|pod| pod.is_ready).count()
    }

    pub fn are_ready(&self) -> bool {
        self.ready() >= self.wanted
    }

    /// Why one of these pods should not be evicted now: the controller lacks a ready pod, or the pod is its only ready
    /// one. `of_ready_pod` says whether the pod to evict is ready.
    ///
    /// The check needs no history, so it also works for a new leader of the operator. Unready pods that are all due for
    /// eviction do not block each other, because their fault may be what keeps them unready.
    pub fn hazard(&self, of_ready_pod: bool) -> Option<Hazard> {
        let counted = self.pods.iter().filter(|pod| pod.is_ready || (pod.is_due && !of_ready_pod));
        let expected = if self.is_ordered && !of_ready_pod { self.pods.len() } else { self.wanted };
        if counted.count() < expected {
            return Some(Hazard::Incomplete);
        }
        (of_ready_pod && self.ready() <= 1).then_some(Hazard::OneReplica)
    }
}

#[derive(Clone, Debug)]
pub struct Eviction {
    pub purpose: Purpose,
    pub namespace: String,
    pub pod: String,
    pub controller: OwnerReference,
    pub at: Uptime,
}

#[derive(Debug)]
struct Record {
    last: Eviction,
    /// The UIDs of the controller's pods at its first eviction.
    originals: BTreeSet<String>,
    /// How many evicted pods were not among the `originals`. They count as replacements that had the same fault.
    comebacks: u32,
    /// When to check next whether the replacement is ready. Set only while the replacement of a ready pod is awaited.
    next_look: Option<Uptime>,
}

/// The earlier evictions, by the UID of their controller.
#[derive(Debug, Default)]
pub struct History(BTreeMap<String, Record>);

impl History {
    /// Records an eviction. `uid` is the evicted pod's UID, and `replicas` are its controller's pods before the
    /// eviction.
    pub fn record(&mut self, eviction: Eviction, uid: &str, replicas: &Replicas) {
        let record = self.0.entry(eviction.controller.uid.clone()).or_insert_with(|| Record {
            last: eviction.clone(),
            originals: replicas.pods.iter().map(|pod| pod.uid.clone()).collect(),
            comebacks: 0,
            next_look: None,
        });
        record.comebacks += u32::from(!record.originals.contains(uid));
        // Only a ready pod's replacement is awaited. If the app was broken before, a failing replacement says nothing
        // about the chances of other apps.
        if replicas.pods.iter().any(|pod| pod.uid == uid && pod.is_ready) {
            record.next_look = Some(eviction.at + LOOK_EVERY);
        }
        record.last = eviction;
    }

    /// Returns the evictions whose replacement is due for a readiness check, and schedules their next check. Also drops
    /// expired records.
    pub fn take_due_looks(&mut self, now: Uptime) -> Vec<Eviction> {
        self.0.retain(|_, record| record.next_look.is_some() || now < record.last.at + REMEMBERED);
        let due = self.0.values_mut().filter(|record| record.next_look.is_some_and(|at| at <= now));
        due.map(|record| {
            let pause = if now < record.last.at + PATIENCE { LOOK_EVERY } else { LOOK_AT_OVERDUE_EVERY };
            record.next_look = Some(now + pause);
            record.last.clone()
        })
        .collect()
    }

    /// Records that the replacement of the evicted pod is ready.
    pub fn replaced(&mut self, eviction: &Eviction) {
        if let Some(record) = self.0.get_mut(&eviction.controller.uid) {
            record.next_look = None;
        }
    }

    fn unreplaced(&self) -> impl Iterator<Item = &Eviction> {
        self.0.values().filter(|record| record.next_look.is_some()).map(|record| &record.last)
    }

    /// The evictions whose replacement is still not ready after [`PATIENCE`].
    pub fn overdue(&self, now: Uptime) -> impl Iterator<Item = &Eviction> {
        self.unreplaced().filter(move |eviction| eviction.at + PATIENCE <= now)
    }

    /// Whether any replacement is not ready yet, but is still within [`PATIENCE`].
    pub fn is_in_progress(&self, now: Uptime) -> bool {
        self.unreplaced().any(|eviction| now < eviction.at + PATIENCE)
    }

    /// Whether the controller with this UID keeps creating pods that have to be evicted too.
    pub fn comes_back(&self, controller: &str) -> bool {
        self.0.get(controller).is_some_and(|record| record.comebacks >= MAX_COMEBACKS)
    }

    /// Whether evictions in `namespace` must wait, because replacements of earlier evictions are not ready.
    ///
    /// A missing replacement may have a cause that affects all pods, and each further one makes that likelier. So the
    /// wait is [`PATIENCE`], doubled for each further one: one missing replacement blocks other namespaces for 5
    /// minutes, and its own for 10. Each other namespace counts only with its earliest, so that a tenant cannot block
    /// the others again and again.
    pub fn holds_up(&self, namespace: &str, now: Uptime) -> bool {
        let (mut first_of, mut own) = (BTreeMap::new(), Vec::new());
        for eviction in self.unreplaced() {
            let first = first_of.entry(&eviction.namespace).or_insert(eviction.at);
            *first = eviction.at.min(*first);
            own.extend((eviction.namespace == namespace).then_some(eviction.at));
        }
        let doublings = (first_of.len() + own.len()).saturating_sub(1).min(MAX_DOUBLINGS);
        first_of.into_values().chain(own).max().is_some_and(|last| now < last + PATIENCE * (1 << doublings))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_in_many_namespaces_slow_all_down_and_many_in_one_only_that_one() {
        let minutes = |failed: &[&str], namespace| {
            let mut history = History::default();
            let pods = vec![Replica { uid: "p".into(), is_ready: true, is_due: true }];
            for (number, namespace) in failed.iter().enumerate() {
                let controller = OwnerReference { uid: number.to_string(), ..OwnerReference::default() };
                let eviction = Eviction {
                    purpose: Purpose::OldRoot,
                    namespace: (*namespace).into(),
                    pod: "p".into(),
                    controller,
                    at: Uptime::ZERO,
                };
                history.record(eviction, "p", &Replicas { pods: pods.clone(), ..Replicas::default() });
            }
            (0..1000).find(|minute| !history.holds_up(namespace, Duration::from_mins(*minute))).unwrap()
        };
        assert_eq!([minutes(&[], "z"), minutes(&["a"], "z"), minutes(&["a", "b", "c"], "z")], [0, 5, 20]);
        assert_eq!([minutes(&["a"; 50], "z"), minutes(&["a"], "a"), minutes(&["a"; 50], "a")], [5, 10, 320]);
    }
}
