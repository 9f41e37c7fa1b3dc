//! Decides when a Secret is fetched, and what the result means.
//!
//! Pure: events and times go in, [`Action`]s come out. Invariants:
//!
//! - No Secret blocks others: the requests of a namespace are limited, and only part of them may be retries.
//! - A Secret that could not be read in time counts as missing, but fetching continues.
//! - Secrets without a reference are neither fetched nor remembered.

mod answer;
mod namespace_requests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::{Duration, Instant};

use identity::Namespace;
use literals::names::is_subdomain;
use runtime::Backoff;

use self::answer::Verdict;
use self::namespace_requests::{Attempt, NamespaceRequests};
use super::secret_index::SecretState;
use crate::core::encoding::object::ObjectKey;

pub use answer::{Answer, FetchOutcome};
pub use namespace_requests::AT_ONCE_OF_NAMESPACE;

/// Concurrent requests of all namespaces together.
pub const AT_ONCE: usize = 64;
/// Concurrent retries. The rest is left for first requests.
const RETRIES_AT_ONCE: usize = AT_ONCE / 2;
/// Limit of a first request. After that the Secret counts as missing. Sidecars wait 5 s for a reply.
pub const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);
/// Limit from the first reference on, because requests may have to wait for others.
pub const SEARCH_TIMEOUT: Duration = Duration::from_secs(10);
/// Limit of a retry, for a slow API server.
const RETRY_ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
/// Pauses before retries. Up to half of a pause is cut at random. Refused requests are repeated after the longest one,
/// because permissions may be granted later.
const BACKOFF: Backoff = Backoff { first: Duration::from_secs(1), longest: Duration::from_mins(1) };

/// Whether a Secret contains the key of the certificate authority or a release of Helm, and so the values of its chart.
/// No sidecar gets their content. `own` is the control plane's namespace.
pub fn is_reserved(secret: &ObjectKey, own: &Namespace) -> bool {
    let holds_authority = secret.name == "dapr-trust-bundle" && secret.namespace == *own;
    holds_authority || secret.name.starts_with("sh.helm.release.")
}

#[derive(Clone, PartialEq, Eq)]
pub enum Event {
    /// An object refers to the Secret.
    Wanted(ObjectKey),
    /// No object refers to it any more.
    Released(ObjectKey),
    /// The Secret has this `resourceVersion` now, or was deleted (`None`).
    Changed(ObjectKey, Option<String>),
    /// The existing Secrets of a namespace with their `resourceVersion`.
    Listed(Namespace, BTreeMap<String, String>),
    /// The Secrets of a namespace cannot be watched: fetch them again.
    Polled(Namespace),
    /// The answer to the request with this number.
    Answered(u64, Answer),
    /// A timer ran out.
    Woken,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Action {
    /// Request the Secret. The answer must arrive within `limit`.
    Fetch {
        number: u64,
        secret: ObjectKey,
        limit: Duration,
    },
    /// Abort the request with this number.
    Cancel(u64),
    /// Pass the state on to the index.
    Observe(ObjectKey, SecretState),
    Count(FetchOutcome),
    /// Watch the metadata of the Secrets in a namespace.
    Watch(Namespace),
    Unwatch(Namespace),
    Log(Line),
}

/// What to log about a Secret.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Line {
    pub secret: ObjectKey,
    pub status: SecretStatus,
    pub reason: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SecretStatus {
    Unknown,
    Found,
    Missing,
    /// Not allowed, or no valid name.
    Refused,
    /// No answer in time.
    Late,
}

impl SecretStatus {
    const fn is_missing(self) -> bool {
        matches!(self, Self::Missing | Self::Refused | Self::Late)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    Idle,
    Queued { place: u64, attempt: Attempt },
    Requested { number: u64, attempt: Attempt },
    Pausing { until: Instant },
}

/// The new `resourceVersion`, `None` after a deletion.
#[derive(Debug)]
struct ChangedTo(Option<String>);

#[derive(Debug)]
struct Entry {
    stage: Stage,
    status: SecretStatus,
    /// `resourceVersion` of the last fetched data.
    version: Option<String>,
    /// Failed requests since fetching began.
    failures: u32,
    last_failure: String,
    /// A change that was reported while the Secret was being fetched.
    changed_meanwhile: Option<ChangedTo>,
    /// When the Secret counts as missing; `None` once that happened.
    overdue_at: Option<Instant>,
}

#[derive(Debug, Default)]
pub struct SecretFetches {
    entries: BTreeMap<ObjectKey, Entry>,
    by_namespace: BTreeMap<Namespace, NamespaceRequests>,
    /// Namespaces with queued Secrets, in the order of their turns.
    waiting_namespaces: VecDeque<Namespace>,
    /// Open requests by number.
    open: BTreeMap<u64, ObjectKey>,
    open_retries: usize,
    /// Number of Secrets that cannot be read.
    missing: usize,
    /// May contain timers that are no longer needed.
    timers: BTreeSet<(Instant, ObjectKey)>,
    next_number: u64,
    actions: Vec<Action>,
}

impl SecretFetches {
    /// `fraction`: a random number from 0 to 1.
    pub fn step(&mut self, now: Instant, event: Event, fraction: f64) -> Vec<Action> {
        match event {
            Event::Wanted(secret) => self.want(now, &secret),
            Event::Released(secret) => self.release(&secret),
            Event::Changed(secret, version) => self.changed(now, &secret, version),
            Event::Listed(namespace, versions) => {
                for secret in self.secrets_in(&namespace) {
                    let version = versions.get(&secret.name).cloned();
                    self.changed(now, &secret, version);
                }
            }
            Event::Polled(namespace) => {
                for secret in self.secrets_in(&namespace) {
                    self.fetch(now, &secret);
                }
            }
            Event::Answered(number, answer) => self.answered(now, number, answer, fraction),
            Event::Woken => {}
        }
        self.expire_timers(now);
        self.start_requests(now);
        std::mem::take(&mut self.actions)
    }

    /// When [`Event::Woken`] is due.
    pub fn wake_at(&self) -> Option<Instant> {
        self.timers.first().map(|(at, _)| *at)
    }

    /// Number of referenced Secrets that cannot be read.
    pub fn missing(&self) -> usize {
        self.missing
    }

    fn secrets_in(&self, namespace: &Namespace) -> Vec<ObjectKey> {
        let first = ObjectKey { namespace: namespace.clone(), name: String::new() };
        let of_namespace = self.entries.range(first..).map(|(secret, _)| secret);
        of_namespace.take_while(|secret| secret.namespace == *namespace).cloned().collect()
    }

    fn want(&mut self, now: Instant, secret: &ObjectKey) {
        if self.entries.contains_key(secret) {
            return self.want_again(now, secret);
        }
        let requests = self.by_namespace.entry(secret.namespace.clone()).or_default();
        requests.secrets += 1;
        if requests.secrets == 1 {
            self.actions.push(Action::Watch(secret.namespace.clone()));
        }
        let is_name = is_subdomain(&secret.name);
        self.entries.insert(
            secret.clone(),
            Entry {
                stage: Stage::Idle,
                status: SecretStatus::Unknown,
                version: None,
                failures: 0,
                last_failure: String::new(),
                changed_meanwhile: None,
                overdue_at: None,
            },
        );
        if is_name {
            self.fetch(now, secret);
        } else {
            let reason = format!("{:?} is not the name of a Secret", secret.name);
            self.set_state(secret, SecretState::Refused(reason));
        }
    }

    /// The index refers to another key, or it forgot the data with the last reference and has a new one. It waits for
    /// an answer in both cases.
    fn want_again(&mut self, now: Instant, secret: &ObjectKey) {
        let Some(entry) = self.entries.get_mut(secret) else { return };
        match entry.stage {
            Stage::Idle | Stage::Pausing { .. } => {
                entry.stage = Stage::Idle;
                self.fetch(now, secret);
            }
            Stage::Queued { .. } | Stage::Requested { .. } if entry.overdue_at.is_none() => {
                let overdue_at = now + ANSWER_TIMEOUT;
                entry.overdue_at = Some(overdue_at);
                self.timers.insert((overdue_at, secret.clone()));
            }
            Stage::Queued { .. } | Stage::Requested { .. } => {}
        }
    }

    fn release(&mut self, secret: &ObjectKey) {
        let Some(entry) = self.entries.remove(secret) else { return };
        self.missing -= usize::from(entry.status.is_missing());
        let Some(requests) = self.by_namespace.get_mut(&secret.namespace) else { return };
        match entry.stage {
            Stage::Queued { place, attempt } => requests.dequeue(place, attempt),
            Stage::Requested { number, attempt } => {
                self.open.remove(&number);
                self.open_retries -= usize::from(attempt == Attempt::Retry);
                requests.finish(attempt);
                self.actions.push(Action::Cancel(number));
            }
            Stage::Idle | Stage::Pausing { .. } => {}
        }
        requests.secrets -= 1;
        if requests.secrets == 0 {
            self.by_namespace.remove(&secret.namespace);
            self.actions.push(Action::Unwatch(secret.namespace.clone()));
        }
    }

    /// Fetches the Secret if `version` is new.
    fn changed(&mut self, now: Instant, secret: &ObjectKey, version: Option<String>) {
        let Some(entry) = self.entries.get_mut(secret) else { return };
        let is_known = match entry.status {
            SecretStatus::Found => version.is_some() && entry.version == version,
            SecretStatus::Missing => version.is_none(),
            SecretStatus::Unknown | SecretStatus::Refused | SecretStatus::Late => false,
        };
        if matches!(entry.stage, Stage::Requested { .. }) {
            entry.changed_meanwhile = Some(ChangedTo(version));
        } else if !is_known {
            self.fetch(now, secret);
        }
    }

    /// Fetches the Secret unless that is already under way. A pause before a retry is kept, or changes of an
    /// unreadable Secret would cause a request each.
    fn fetch(&mut self, now: Instant, secret: &ObjectKey) {
        let Some(entry) = self.entries.get_mut(secret) else { return };
        if entry.stage == Stage::Idle && is_subdomain(&secret.name) {
            let overdue_at = now + SEARCH_TIMEOUT;
            (entry.failures, entry.overdue_at) = (0, Some(overdue_at));
            self.timers.insert((overdue_at, secret.clone()));
            self.enqueue(secret, Attempt::First);
        }
    }

    fn enqueue(&mut self, secret: &ObjectKey, attempt: Attempt) {
        let (Some(entry), Some(requests)) =
            (self.entries.get_mut(secret), self.by_namespace.get_mut(&secret.namespace))
        else {
            return;
        };
        let place = self.next_number;
        self.next_number += 1;
        entry.stage = Stage::Queued { place, attempt };
        if !requests.has_queued() && !self.waiting_namespaces.contains(&secret.namespace) {
            self.waiting_namespaces.push_back(secret.namespace.clone());
        }
        requests.enqueue(place, secret.clone(), attempt);
    }

    fn expire_timers(&mut self, now: Instant) {
        while self.timers.first().is_some_and(|(at, _)| *at <= now)
            && let Some((_, secret)) = self.timers.pop_first()
        {
            let Some(entry) = self.entries.get_mut(&secret) else { continue };
            if entry.overdue_at.is_some_and(|at| at <= now) {
                entry.overdue_at = None;
                self.set_state(&secret, SecretState::Late);
            }
            let stage = self.entries.get(&secret).map(|entry| entry.stage);
            if matches!(stage, Some(Stage::Pausing { until }) if until <= now) {
                self.enqueue(&secret, Attempt::Retry);
            }
        }
    }

    /// Starts as many requests as the limits allow. Namespaces take turns.
    fn start_requests(&mut self, now: Instant) {
        let mut passed_over = 0;
        while self.open.len() < AT_ONCE
            && passed_over < self.waiting_namespaces.len()
            && let Some(namespace) = self.waiting_namespaces.pop_front()
        {
            let Some(requests) = self.by_namespace.get_mut(&namespace) else { continue };
            match requests.start_next(self.open_retries < RETRIES_AT_ONCE) {
                Some((secret, attempt)) => {
                    passed_over = 0;
                    self.start_request(now, secret, attempt);
                }
                None => passed_over += usize::from(requests.has_queued()),
            }
            if self.by_namespace.get(&namespace).is_some_and(NamespaceRequests::has_queued) {
                self.waiting_namespaces.push_back(namespace);
            }
        }
    }

    fn start_request(&mut self, now: Instant, secret: ObjectKey, attempt: Attempt) {
        let number = self.next_number;
        self.next_number += 1;
        self.open_retries += usize::from(attempt == Attempt::Retry);
        if let Some(entry) = self.entries.get_mut(&secret) {
            (entry.stage, entry.changed_meanwhile) = (Stage::Requested { number, attempt }, None);
            let overdue_at = now + ANSWER_TIMEOUT;
            if attempt == Attempt::First && entry.overdue_at.is_some_and(|at| at > overdue_at) {
                entry.overdue_at = Some(overdue_at);
                self.timers.insert((overdue_at, secret.clone()));
            }
        }
        self.open.insert(number, secret.clone());
        let limit = if attempt == Attempt::First { ANSWER_TIMEOUT } else { RETRY_ANSWER_TIMEOUT };
        self.actions.push(Action::Fetch { number, secret, limit });
    }

    fn answered(&mut self, now: Instant, number: u64, answer: Answer, fraction: f64) {
        let Some(secret) = self.open.remove(&number) else { return };
        let (Some(entry), Some(requests)) =
            (self.entries.get_mut(&secret), self.by_namespace.get_mut(&secret.namespace))
        else {
            return;
        };
        let Stage::Requested { attempt, .. } = entry.stage else { return };
        requests.finish(attempt);
        self.open_retries -= usize::from(attempt == Attempt::Retry);
        let verdict = Verdict::of(&secret, answer);
        self.actions.push(Action::Count(verdict.outcome()));
        let pause = |longest: Duration| longest.mul_f64(1.0 - fraction / 2.0);
        let (state, version) = match verdict {
            Verdict::Found { data, version } => (SecretState::Data(data), Some(version)),
            Verdict::Missing => (SecretState::Missing, None),
            Verdict::Refused(reason) => (SecretState::Refused(reason), None),
            Verdict::Retry { after, reason } => {
                entry.failures += 1;
                // Up to half of the pause is cut.
                let backoff = BACKOFF.after(entry.failures).max(after.saturating_mul(2));
                let until = now + pause(backoff.min(BACKOFF.longest));
                entry.last_failure = reason;
                entry.stage = Stage::Pausing { until };
                self.timers.insert((until, secret));
                return;
            }
        };
        (entry.failures, entry.overdue_at, entry.version) = (0, None, version);
        entry.stage = Stage::Idle;
        if matches!(state, SecretState::Refused(_)) {
            let until = now + pause(BACKOFF.longest);
            entry.stage = Stage::Pausing { until };
            self.timers.insert((until, secret.clone()));
        }
        let changed_meanwhile = entry.changed_meanwhile.take();
        self.set_state(&secret, state);
        if let Some(ChangedTo(version)) = changed_meanwhile {
            self.changed(now, &secret, version);
        }
    }

    /// Passes the new state on; logs it if it changed.
    fn set_state(&mut self, secret: &ObjectKey, state: SecretState) {
        let Some(entry) = self.entries.get_mut(secret) else { return };
        let (status, reason) = match &state {
            SecretState::Data(_) => (SecretStatus::Found, String::new()),
            SecretState::Missing => (SecretStatus::Missing, String::new()),
            SecretState::Refused(reason) => (SecretStatus::Refused, reason.clone()),
            SecretState::Late => (SecretStatus::Late, entry.last_failure.clone()),
        };
        let before = std::mem::replace(&mut entry.status, status);
        self.missing -= usize::from(before.is_missing());
        self.missing += usize::from(status.is_missing());
        let is_expected = before == SecretStatus::Unknown && status == SecretStatus::Found;
        if before != status && !is_expected {
            self.actions.push(Action::Log(Line { secret: secret.clone(), status, reason }));
        }
        self.actions.push(Action::Observe(secret.clone(), state));
    }
}

#[cfg(test)]
mod tests;
