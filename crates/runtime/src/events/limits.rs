//! Rate-limits Kubernetes Events per object and per namespace, and drops duplicates.

use std::collections::{HashMap, VecDeque};
use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

use tokio::time::Instant;

use super::report::{Report, WINDOW};

/// Maximum number of Events about one object within a [`WINDOW`].
const PER_OBJECT: usize = 10;
/// Maximum number of Events about all objects of one namespace within a [`WINDOW`].
const PER_NAMESPACE: usize = 50;
/// How long Events for a namespace are dropped after the API server has refused one for lack of permission.
const FORBIDDEN_FOR: Duration = Duration::from_hours(1);

/// Whether an Event is sent.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Admitted {
    Send,
    /// The same Event was already admitted within the last [`WINDOW`].
    Repeat,
    /// A limit is exceeded, or Events for the namespace are dropped for lack of permission. The string is the `cause`
    /// label for the metric of unsent Events.
    Over(&'static str),
}

/// The Events that were admitted within the last [`WINDOW`], by namespace. They count as sent even if sending failed.
#[derive(Default)]
pub(super) struct SentEvents {
    namespaces: HashMap<String, Namespace>,
    hasher: RandomState,
    prune_at: Option<Instant>,
}

#[derive(Default)]
struct Namespace {
    /// The recently sent Events, oldest first. There are at most [`PER_NAMESPACE`].
    sent: VecDeque<Sent>,
    forbidden_until: Option<Instant>,
}

struct Sent {
    at: Instant,
    /// Hash of the object.
    object: u64,
    /// Hash of object, reason and note.
    whole: u64,
}

impl SentEvents {
    pub(super) fn admit(&mut self, report: &Report, now: Instant) -> Admitted {
        self.prune(now);
        let (object, whole) = self.hashes(report);
        let namespace = self.namespaces.entry(report.namespace().to_owned()).or_default();
        namespace.expire(now);
        if namespace.forbidden_until.is_some() {
            return Admitted::Over("forbidden");
        }
        if namespace.has_sent(whole, now) {
            return Admitted::Repeat;
        }
        if namespace.sent.iter().filter(|sent| sent.object == object).count() >= PER_OBJECT {
            return Admitted::Over("object_limit");
        }
        if namespace.sent.len() >= PER_NAMESPACE {
            return Admitted::Over("namespace_limit");
        }
        namespace.sent.push_back(Sent { at: now, object, whole });
        Admitted::Send
    }

    pub(super) fn is_repeat(&self, report: &Report, now: Instant) -> bool {
        let (_, whole) = self.hashes(report);
        self.namespaces.get(report.namespace()).is_some_and(|namespace| namespace.has_sent(whole, now))
    }

    /// Hash of the object, and hash of object, reason and note.
    fn hashes(&self, report: &Report) -> (u64, u64) {
        let about = &report.about;
        let object = self.hasher.hash_one((&about.kind, &about.name, &about.uid));
        (object, self.hasher.hash_one((object, report.reason, &report.note)))
    }

    pub(super) fn forbid(&mut self, namespace: &str, now: Instant) {
        self.namespaces.entry(namespace.to_owned()).or_default().forbidden_until = Some(now + FORBIDDEN_FOR);
    }

    /// Forgets namespaces without recent Events, at most once in a [`WINDOW`].
    fn prune(&mut self, now: Instant) {
        if self.prune_at.is_some_and(|at| now < at) {
            return;
        }
        self.prune_at = Some(now + WINDOW);
        self.namespaces.retain(|_, namespace| {
            namespace.expire(now);
            !namespace.sent.is_empty() || namespace.forbidden_until.is_some()
        });
    }
}

impl Namespace {
    fn has_sent(&self, whole: u64, now: Instant) -> bool {
        self.sent.iter().any(|sent| sent.whole == whole && now < sent.at + WINDOW)
    }

    fn expire(&mut self, now: Instant) {
        while self.sent.front().is_some_and(|sent| now >= sent.at + WINDOW) {
            self.sent.pop_front();
        }
        self.forbidden_until = self.forbidden_until.filter(|until| now < *until);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::events::tests::about;

    #[test]
    fn the_same_note_goes_out_once_in_a_window() {
        let (mut sent, start) = (SentEvents::default(), Instant::now());
        assert!(!sent.is_repeat(&about("shop", "a", "x"), start));
        let mut admit = |report: &Report, after: Duration| sent.admit(report, start + after);
        assert_eq!(admit(&about("shop", "a", "x"), Duration::ZERO), Admitted::Send);
        assert_eq!(admit(&about("shop", "a", "x"), WINDOW.saturating_sub(Duration::from_nanos(1))), Admitted::Repeat);
        assert_eq!(admit(&about("shop", "a", "y"), Duration::ZERO), Admitted::Send);
        assert_eq!(admit(&about("shop", "b", "x"), Duration::ZERO), Admitted::Send);
        assert_eq!(admit(&about("shop", "a", "x"), WINDOW), Admitted::Send);
        assert!(sent.is_repeat(&about("shop", "a", "x"), start + WINDOW));
        assert!(!sent.is_repeat(&about("shop", "a", "x"), start + 2 * WINDOW));
    }

    #[test]
    fn an_object_over_its_limit_leaves_room_for_others_of_its_namespace() {
        let (mut sent, now) = (SentEvents::default(), Instant::now());
        for n in 0..PER_OBJECT {
            assert_eq!(sent.admit(&about("shop", "a", &n.to_string()), now), Admitted::Send);
        }
        assert_eq!(sent.admit(&about("shop", "a", "more"), now), Admitted::Over("object_limit"));
        assert_eq!(sent.admit(&about("shop", "b", "more"), now), Admitted::Send);
    }

    #[test]
    fn a_namespace_over_its_limit_leaves_others_alone() {
        let (mut sent, now) = (SentEvents::default(), Instant::now());
        for n in 0..10 * PER_NAMESPACE {
            sent.admit(&about("shop", &n.to_string(), "x"), now);
        }
        assert_eq!(sent.admit(&about("shop", "new", "x"), now), Admitted::Over("namespace_limit"));
        assert_eq!(sent.admit(&about("fuse", "a", "x"), now), Admitted::Send);
        assert_eq!(sent.namespaces["shop"].sent.len(), PER_NAMESPACE, "what is remembered is bounded too");
    }

    #[test]
    fn namespaces_without_news_are_forgotten() {
        let (mut sent, start) = (SentEvents::default(), Instant::now());
        sent.admit(&about("gone", "a", "x"), start);
        sent.admit(&about("shop", "a", "x"), start + WINDOW);
        assert_eq!(sent.namespaces.keys().collect::<Vec<_>>(), ["shop"]);
    }
}
