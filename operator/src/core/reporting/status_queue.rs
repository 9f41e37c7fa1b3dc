//! Decides which status is written next.
//!
//! Namespaces take turns. Within one, changed conditions come first, and changed numbers of sidecars last. If the same
//! status has to be written again, because the write failed or somebody reverted it, the pauses grow.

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

/// Pauses between two writes of one resource. They grow only while the status is the same.
const PAUSES: Backoff = Backoff { first: Duration::from_secs(1), longest: Duration::from_mins(10) };
/// Pause after a write of a resource before only its number of sidecars is written, which changes with every pod.
const COUNT_PAUSE: Duration = Duration::from_secs(5);
/// Pause between two such writes of any resources.
const COUNTS_PAUSE: Duration = Duration::from_millis(200);
/// Pause for a namespace in which the right is missing.
const FORBIDDEN_FOR: Duration = Duration::from_mins(10);

#[derive(Debug)]
pub struct Write {
    pub name: Name,
    pub manifest: Arc<Manifest>,
    pub status: Status,
    due: Uptime,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Urgency {
    Condition,
    /// The first status of a resource without problems.
    First,
    Count,
}

#[derive(Debug)]
struct Attempt {
    at: Uptime,
    digest: Digest,
    /// Writes of this status in a row.
    number: u32,
}

#[derive(Debug, Default)]
struct Pending {
    /// By [`Urgency`], each in the order in which they are due.
    writes: [VecDeque<Write>; 3],
    attempts: BTreeMap<Name, Attempt>,
    not_before: Uptime,
}

#[derive(Debug, Default)]
pub struct StatusQueue {
    namespaces: BTreeMap<Namespace, Pending>,
    /// The namespace of the last write.
    last: Option<Namespace>,
    next_count: Uptime,
}

impl StatusQueue {
    /// Replaces the writes of a namespace.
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
        let mut in_turn = after_last.chain(&self.namespaces).filter(|(_, pending)| pending.not_before <= now);
        let counts = (self.next_count <= now).then_some(Urgency::Count);
        in_turn.find_map(|(namespace, pending)| {
            let is_due = |urgency: &Urgency| pending.writes[*urgency as usize].front().is_some_and(|w| w.due <= now);
            let urgency = [Urgency::Condition, Urgency::First].into_iter().chain(counts).find(is_due)?;
            Some((namespace.clone(), urgency))
        })
    }

    /// The operator may not write a status in this namespace.
    pub fn forbid(&mut self, namespace: &Namespace, now: Uptime) {
        self.namespaces.entry(namespace.clone()).or_default().not_before = now + FORBIDDEN_FOR;
    }

    /// Forgets writes that no longer delay another one.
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
