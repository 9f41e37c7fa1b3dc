//! Decides which Kubernetes Events are created for the problems of Dapr resources. Each problem that a resource's
//! status names gets one Event when it appears, and the resource gets one when its last problem is gone. Each namespace
//! has a budget of Events. Beyond it, the Events for new problems are deferred, and those for resolved ones are
//! dropped.

use std::collections::BTreeMap;
use std::time::Duration;

use identity::Namespace;
use runtime::events::hash;

use super::condition::{NAMED, Problem};
use super::review::{Name, Verdict};
use crate::core::Uptime;

/// The sliding window of the budget. The Event recorder limits each namespace over the same time.
const WINDOW: Duration = Duration::from_mins(10);
/// Max Events about resources for a namespace within [`WINDOW`]. The recorder allows 50, and the remainder is left for
/// Events about workloads and pods.
const ERRORS: usize = 40;
/// A problem that is only a warning gets an Event only while the namespace has had fewer Events than this within
/// [`WINDOW`]. That leaves room for errors.
const WARNINGS: usize = 25;

/// An Event to create: the result of a resource's check, and its new problem, or `None` if all its problems are gone.
pub type News<'a> = (&'a Verdict, Option<&'a Problem>);

#[derive(Debug, Default)]
pub struct ProblemEvents(BTreeMap<Namespace, Reported>);

#[derive(Debug, Default)]
struct Reported {
    /// For each resource with problems: the hash of its UID, and the hashes of the problems that were already reported.
    problems: BTreeMap<Name, (u64, Vec<u64>)>,
    /// The times of the namespace's Events within the last [`WINDOW`].
    times: Vec<Uptime>,
}

impl ProblemEvents {
    /// Returns the Events to create for the latest `verdicts` of a namespace, and records them as sent. If the budget
    /// has deferred some, it also returns when to call again.
    pub fn news<'a>(
        &mut self,
        namespace: &Namespace,
        verdicts: &'a [Verdict],
        now: Uptime,
    ) -> (Vec<News<'a>>, Option<Uptime>) {
        let Reported { problems: mut before, mut times } = self.0.remove(namespace).unwrap_or_default();
        times.retain(|at| now < *at + WINDOW);
        let (mut problems, mut news, mut is_deferred) = (BTreeMap::new(), Vec::new(), false);
        for verdict in verdicts {
            let uid = hash(&verdict.manifest.uid);
            let told = before.remove(&verdict.name).filter(|(of, _)| *of == uid).map(|(_, told)| told);
            let Some(status) = &verdict.status else {
                problems.extend(told.map(|told| (verdict.name.clone(), (uid, told))));
                continue;
            };
            if verdict.problems.is_empty() {
                let is_news = told.is_some_and(|told| !told.is_empty()) && times.len() < ERRORS;
                news.extend(is_news.then_some((verdict, None)));
                times.extend(is_news.then_some(now));
                continue;
            }
            // If the stored status already names these problems, the leader that wrote it has also created their
            // Events.
            let is_stored = verdict.manifest.status.as_ref().is_some_and(|s| s.digest.text == status.digest().text);
            let mut told_now = Vec::new();
            for problem in verdict.problems.iter().take(NAMED) {
                if !told.as_ref().map_or(is_stored, |told| told.contains(&hash(problem))) {
                    if times.len() >= if problem.is_error { ERRORS } else { WARNINGS } {
                        is_deferred = true;
                        continue;
                    }
                    times.push(now);
                    news.push((verdict, Some(problem)));
                }
                told_now.push(hash(problem));
            }
            problems.insert(verdict.name.clone(), (uid, told_now));
        }
        let again = times.first().filter(|_| is_deferred).map(|first| *first + WINDOW);
        self.0.insert(namespace.clone(), Reported { problems, times });
        (news, again)
    }

    /// Forgets namespaces without problems and recent Events.
    pub fn sweep(&mut self, now: Uptime) {
        self.0
            .retain(|_, reported| !reported.problems.is_empty() || reported.times.iter().any(|at| now < *at + WINDOW));
    }
}
