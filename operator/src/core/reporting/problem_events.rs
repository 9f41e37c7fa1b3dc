//! Decides which problems of resources get an Event: each when it appears, and the end of the last one.

use std::collections::BTreeMap;
use std::time::Duration;

use identity::Namespace;
use runtime::events::hash;

use super::condition::{NAMED, Problem};
use super::review::{Name, Verdict};
use crate::core::Uptime;

/// The time over which the recorder limits the Events of a namespace.
const WINDOW: Duration = Duration::from_mins(10);
/// Of the 50 Events that it allows in this time. The others remain for workloads and pods.
const ERRORS: usize = 40;
/// Problems that are no errors get an Event only while there were fewer than these.
const WARNINGS: usize = 25;

/// A new problem of a resource, or with `None` the end of all.
pub type News<'a> = (&'a Verdict, Option<&'a Problem>);

#[derive(Debug, Default)]
pub struct ProblemEvents(BTreeMap<Namespace, Reported>);

#[derive(Debug, Default)]
struct Reported {
    /// For each resource with problems, the hash of its UID and those of the problems that had an Event.
    problems: BTreeMap<Name, (u64, Vec<u64>)>,
    /// Events of the last [`WINDOW`].
    times: Vec<Uptime>,
}

impl ProblemEvents {
    /// Also returns when to ask again, if there are more Events than may be sent now.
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
            // The leader that wrote the status has sent the Events too.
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
