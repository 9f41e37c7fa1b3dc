//! Counts, for metrics, the due jobs of each destination (an app or actor type) that has no connected sidecar. These
//! jobs are not loaded from disk, so the dispatcher does not know them.

use std::collections::{BTreeMap, HashMap};

use jiff::Timestamp;

use crate::core::model::key::{Destination, Recipients};
use crate::core::model::reserved_types::app_of_workflows;
use crate::core::state::job_view::JobView;

/// Maximum number of due jobs that are counted per destination.
const MAX_EACH: usize = 10_000;
/// Once this many jobs have been counted in one pass, the remaining destinations keep their previous counts.
const MAX_COUNTED: usize = 100_000;
/// Maximum number of apps and actor types that are reported per namespace. It needs a limit because tenants choose the
/// names.
const NAMED_EACH: usize = 100;
/// Maximum number of apps and actor types that are reported in total.
const NAMED: usize = 2_000;

/// Due jobs of an app, or due reminders of an actor type. The steps of workflows count as jobs of their app.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Waiting {
    pub destination: Destination,
    pub jobs: usize,
}

/// The number of due jobs of each destination without a stream, as of the last count.
#[derive(Debug, Default)]
pub struct Undelivered(HashMap<Destination, usize>);

impl Undelivered {
    /// Counts the due jobs of `destinations`, which must be the ones without a stream. Returns the destinations whose
    /// count has grown since the last call, each with the increase.
    pub fn count(
        &mut self,
        jobs: &JobView,
        destinations: Vec<Destination>,
        now: Timestamp,
    ) -> Vec<(Destination, usize)> {
        let (known, mut room, mut added) = (std::mem::take(&mut self.0), MAX_COUNTED, Vec::new());
        for destination in destinations {
            let before = known.get(&destination).copied().unwrap_or_default();
            let due = if room > 0 { jobs.due(&destination, now).take(MAX_EACH).count() } else { before };
            room = room.saturating_sub(due);
            if due > before {
                added.push((destination.clone(), due - before));
            }
            self.0.insert(destination, due);
        }
        added
    }

    /// Returns the last counts, with workflow reminders added to their app, except those that only clean up old
    /// workflows. If there are too many entries, each namespace keeps those with the most jobs.
    pub fn waiting(&self) -> Vec<Waiting> {
        let mut sums = BTreeMap::<Destination, usize>::new();
        for (destination, due) in self.0.iter().filter(|(_, due)| **due > 0) {
            let recipients = match app_of_workflows(destination) {
                Some((_, "retentioner")) => continue,
                Some((app_id, _)) => Recipients::App(app_id.into()),
                None => destination.recipients.clone(),
            };
            *sums.entry(Destination { namespace: destination.namespace.clone(), recipients }).or_default() += due;
        }
        let mut all: Vec<_> = sums.into_iter().map(|(destination, jobs)| Waiting { destination, jobs }).collect();
        let mut ranked = Vec::new();
        for of_namespace in all.chunk_by_mut(|one, next| one.destination.namespace == next.destination.namespace) {
            of_namespace.sort_by_key(|waiting| std::cmp::Reverse(waiting.jobs));
            ranked.extend(of_namespace.iter().take(NAMED_EACH).cloned().enumerate());
        }
        ranked.sort_by_key(|(rank, _)| *rank);
        ranked.into_iter().take(NAMED).map(|(_, waiting)| waiting).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of_type(namespace: &str, name: &str) -> Destination {
        Destination { namespace: namespace.into(), recipients: Recipients::ActorType(name.into()) }
    }

    #[test]
    fn the_steps_of_workflows_count_for_their_app_but_their_clean_up_does_not() {
        let cart = Destination { namespace: "shop".into(), recipients: Recipients::App("cart".into()) };
        let internal = |kind| of_type("shop", &format!("dapr.internal.shop.cart.{kind}"));
        let due =
            [(cart.clone(), 1), (internal("workflow"), 2), (internal("activity"), 4), (internal("retentioner"), 8)];
        let due = due.into_iter().chain([(of_type("shop", "Cart"), 3), (of_type("shop", "Idle"), 0)]);
        let expected =
            [Waiting { destination: cart, jobs: 7 }, Waiting { destination: of_type("shop", "Cart"), jobs: 3 }];
        assert_eq!(Undelivered(due.collect()).waiting(), expected);
    }

    #[test]
    fn invented_actor_types_hide_no_other_namespace() {
        let invented = (0..30).flat_map(|at| (0..150).map(move |name| of_type(&format!("a{at}"), &name.to_string())));
        let due = invented.map(|destination| (destination, 9)).chain([(of_type("z", "Cart"), 1)]);
        let waiting = Undelivered(due.collect()).waiting();
        assert_eq!(waiting.len(), NAMED);
        assert!(waiting.iter().any(|one| &*one.destination.namespace == "z"));
    }
}
