//! Orders and rate-limits the writes of the status of Dapr resources.
//!
//! Namespaces are served round robin. Within a namespace, changed conditions come first, and mere changes of the number
//! of sidecars last. If the same status has to be written again, because the write failed or somebody reverted it, the
//! writes back off exponentially.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;
use std::time::Duration;

use identity::Namespace;
use runtime::Backoff;

use super::condition::{Digest, Status};
use super::manifest::Manifest;
use super::review::{Name, Verdict};
use crate::core::Uptime;

/// Backoff between two writes of one resource. It grows only while the same status is written repeatedly.
const PAUSES: Backoff = Backoff { first: Duration::from_secs(1), longest: Duration::from_mins(10) };
/// Minimum time after a resource's last write before a write that changes only its number of sidecars. That number
/// changes with every pod.
const COUNT_PAUSE: Duration = Duration::from_secs(5);
/// Minimum time between two writes that change only a number of sidecars, across all resources.
const COUNTS_PAUSE: Duration = Duration::from_millis(200);
/// How long a namespace is skipped after a write there failed for lack of permission.
const FORBIDDEN_FOR: Duration = Duration::from_mins(10);

#[derive(Debug)]
pub struct Write {
    pub name: Name,
    pub manifest: Arc<Manifest>,
    pub status: Status,
    due: Uptime,
}

/// The priority of a write, highest first.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Urgency {
    /// A condition has changed.
    Condition,
    /// The first status of a resource without problems.
    First,
    /// Only the number of sidecars has changed.
    Count,
}

/// The last write of a resource's status.
#[derive(Debug)]
struct Attempt {
    at: Uptime,
    digest: Digest,
    /// How many times in a row this same status was written.
    number: u32,
}

#[derive(Debug, Default)]
struct Pending {
    /// One queue for each [`Urgency`], sorted by the time at which the writes are due.
    writes: [VecDeque<Write>; 3],
    attempts: BTreeMap<Name, Attempt>,
    not_before: Uptime,
}

#[derive(Debug, Default)]
pub struct StatusQueue {
    namespaces: BTreeMap<Namespace, Pending>,
    /// The namespace of the last write, after which the round robin continues.
    last: Option<Namespace>,
    /// The earliest time for the next write that changes only a number of sidecars.
    next_count: Uptime,
}

impl StatusQueue {
    /// Replaces the queued writes of a namespace. Queues one for each verdict whose status differs from the stored one.
    pub fn set(&mut self, namespace: &Namespace, verdicts: impl IntoIterator<Item = Verdict>) {
        let pending = self.namespaces.entry(namespace.clone()).or_default();
        pending.writes = Default::default();
        for Verdict { name, manifest, problems, status } in verdicts {
            let Some(status) = status else { continue };
            let digest = status.digest();
            let urgency = match manifest.status_digest() {
                stored if stored == digest => continue,
                stored if Digest { sidecars: digest.sidecars, ..stored } == digest => Urgency::Count,
                Digest { is_valid: None, is_ready: None | Some(true), .. } if problems.is_empty() => Urgency::First,
                _ => Urgency::Condition,
            };
            let due = pending.attempts.get(&name).map_or(Uptime::ZERO, |last| {
                let pause = PAUSES.after(if last.digest == digest { last.number } else { 1 });
                last.at + if urgency == Urgency::Count { pause.max(COUNT_PAUSE) } else { pause }
            });
            pending.writes[urgency as usize].push_back(Write { name, manifest, status, due });
        }
        for writes in &mut pending.writes {
            writes.make_contiguous().sort_by_key(|write| write.due);
        }
    }

    pub fn has_due(&self, now: Uptime) -> bool {
        self.find(now).is_some()
    }

    pub fn next(&mut self, now: Uptime) -> Option<(Namespace, Write)> {
        let (namespace, urgency) = self.find(now)?;
        let pending = self.namespaces.get_mut(&namespace)?;
        let write = pending.writes[urgency as usize].pop_front()?;
        let digest = write.status.digest();
        let before = pending.attempts.get(&write.name).filter(|last| last.digest == digest);
        let number = before.map_or(1, |last| last.number.saturating_add(1));
        pending.attempts.insert(write.name.clone(), Attempt { at: now, digest, number });
        if urgency == Urgency::Count {
            self.next_count = now + COUNTS_PAUSE;
        }
        self.last = Some(namespace.clone());
        Some((namespace, write))
    }

    fn find(&self, now: Uptime) -> Option<(Namespace, Urgency)> {
        let after_last = self.namespaces.range((self.last.as_ref().map_or(Unbounded, Excluded), Unbounded));
        let mut interleaved = after_last.chain(&self.namespaces).filter(|(_, pending)| pending.not_before <= now);
        let counts = (self.next_count <= now).then_some(Urgency::Count);
        interleaved.find_map(|(namespace, pending)| {
            let is_due = |urgency: &Urgency| pending.writes[*urgency as usize].front().is_some_and(|w| w.due <= now);
            let urgency = [Urgency::Condition, Urgency::First].into_iter().chain(counts).find(is_due)?;
            Some((namespace.clone(), urgency))
        })
    }

    /// Suspends the writes of a namespace for a while, because the operator lacks the permission there.
    pub fn forbid(&mut self, namespace: &Namespace, now: Uptime) {
        self.namespaces.entry(namespace.clone()).or_default().not_before = now + FORBIDDEN_FOR;
    }

    /// Forgets past writes that are too old to affect the backoff, and namespaces with nothing left to remember.
    pub fn sweep(&mut self, now: Uptime) {
        self.namespaces.retain(|_, pending| {
            pending.attempts.retain(|_, last| now < last.at + 2 * PAUSES.after(last.number).max(COUNT_PAUSE));
            pending.writes.iter_mut().for_each(VecDeque::shrink_to_fit);
            now < pending.not_before || !pending.attempts.is_empty() || pending.writes.iter().any(|w| !w.is_empty())
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::api_kind::ApiKind;
    use crate::core::reporting::condition::{Checked, Problem, StatusMode, StoredStatus};

    /// `stored`: the number of sidecars in the stored status, which names no problem. There are two now.
    fn verdict(name: &str, stored: Option<usize>, is_wrong: bool) -> Verdict {
        let digest = |sidecars| Status::new(StatusMode::Inform, &[], Checked::Together, 1, sidecars).digest();
        let stored = stored.map(|sidecars| StoredStatus { digest: digest(sidecars), since: "".into() });
        let manifest = Arc::new(Manifest { uid: "".into(), generation: 1, json: "".into(), status: stored });
        let problems = Vec::from_iter(is_wrong.then(|| Problem { is_error: true, reason: "X", note: String::new() }));
        let status = Some(Status::new(StatusMode::Inform, &problems, Checked::Together, 1, 2));
        Verdict { name: (ApiKind::Component, name.into()), manifest, problems, status }
    }

    fn namespace(name: &str) -> Namespace {
        Namespace::parse(name).unwrap()
    }

    fn drain(queue: &mut StatusQueue, now: Uptime) -> Vec<String> {
        std::iter::from_fn(|| queue.next(now)).map(|(_, write)| write.name.1.to_string()).collect()
    }

    #[test]
    fn namespaces_take_turns_and_conditions_come_before_numbers() {
        let mut queue = StatusQueue::default();
        let counts = [verdict("count", Some(1), false), verdict("later", Some(1), false)];
        let others = [verdict("same", Some(2), false), verdict("new", None, false), verdict("wrong", Some(2), true)];
        queue.set(&namespace("a"), counts.into_iter().chain(others));
        queue.set(&namespace("b"), [verdict("other", None, false)]);
        assert_eq!(drain(&mut queue, Uptime::ZERO), ["wrong", "other", "new", "count"]);
        assert_eq!(drain(&mut queue, COUNTS_PAUSE), ["later"]);
    }

    #[test]
    fn a_status_that_never_stays_is_written_rarely_and_a_new_one_at_once() {
        let (mut queue, mut writes) = (StatusQueue::default(), 0);
        for second in 0..3600 {
            queue.set(&namespace("a"), [verdict("reverted", None, false)]);
            writes += drain(&mut queue, Duration::from_secs(second)).len();
            queue.sweep(Duration::from_secs(second));
        }
        assert_eq!(writes, 15);
        queue.set(&namespace("a"), [verdict("reverted", None, true)]);
        assert_eq!(drain(&mut queue, Duration::from_hours(1)), ["reverted"]);
        queue.sweep(Duration::from_hours(2));
        assert!(queue.namespaces.is_empty());
    }
}
