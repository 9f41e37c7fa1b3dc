//! Schedules the requests for the Secrets that Dapr resources refer to, and interprets their answers.
//!
//! This is a pure state machine: an [`Event`] and the time go in, and [`Action`]s come out. Invariants:
//!
//! - No Secret blocks others: each namespace has a limit of requests in flight, and only half of them may be retries.
//! - A Secret that could not be read in time counts as missing, but fetching continues. Values that were fetched
//!   earlier stay in use.
//! - Secrets that no object refers to are neither fetched nor remembered.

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

/// Max requests in flight, over all namespaces.
pub const AT_ONCE: usize = 64;
/// Max retries in flight, over all namespaces. The remaining slots are reserved for first attempts.
const RETRIES_AT_ONCE: usize = AT_ONCE / 2;
/// Timeout of the first attempt to fetch a Secret. After it, the Secret counts as missing until a retry succeeds. It is
/// shorter than the 5 s that a sidecar waits for its reply.
pub const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);
/// Time from queueing the first attempt until the Secret counts as missing. It bounds the wait behind other requests.
pub const SEARCH_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout of a retry. It is longer than that of the first attempt, to allow for a slow API server.
const RETRY_ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
/// Backoff between retries. Jitter shortens each delay by up to half. A refused request is repeated after the longest
/// delay, because the permission may be granted later.
const BACKOFF: Backoff = Backoff { first: Duration::from_secs(1), longest: Duration::from_mins(1) };

/// Whether the Secret is one whose content no sidecar may get: the trust bundle with the key of the certificate
/// authority, or a Helm release, which contains the values of its chart. `own` is the control plane's namespace.
pub fn is_reserved(secret: &ObjectKey, own: &Namespace) -> bool {
    let holds_authority = secret.name == "dapr-trust-bundle" && secret.namespace == *own;
    holds_authority || secret.name.starts_with("sh.helm.release.")
}

#[derive(Clone, PartialEq, Eq)]
pub enum Event {
    /// An object refers to the Secret.
    Wanted(ObjectKey),
    /// No object refers to the Secret any more.
    Released(ObjectKey),
    /// The watch reports a new `resourceVersion` of the Secret, or its deletion (`None`).
    Changed(ObjectKey, Option<String>),
    /// The watch has listed the Secrets of a namespace. The map has the `resourceVersion` of each, by name.
    Listed(Namespace, BTreeMap<String, String>),
    /// It is time to fetch the referenced Secrets of a namespace again, because the operator may not watch them.
    Polled(Namespace),
    /// The answer to the request with this number.
    Answered(u64, Answer),
    /// The time that [`SecretFetches::wake_at`] returned has come.
    Woken,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Action {
    /// Request the Secret with the timeout `limit`, and report the result as [`Event::Answered`] with this `number`.
    Fetch {
        number: u64,
        secret: ObjectKey,
        limit: Duration,
    },
    /// Abort the request with this number.
    Cancel(u64),
    /// Pass the Secret's state to the index of its namespace, which fills the values into the resources.
    Observe(ObjectKey, SecretState),
    /// Count a finished request in the metrics.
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
    /// The operator may not read the Secret, or its name is invalid.
    Refused,
    /// The API server has given no usable answer in time.
    Late,
}

impl SecretStatus {
    const fn is_missing(self) -> bool {
        matches!(self, Self::Missing | Self::Refused | Self::Late)
    }
}

/// Where the fetching of one Secret stands. `place` is its position in its namespace's queue, `number` identifies the
/// request in flight, and `Pausing` is the backoff before a retry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    Idle,
    Queued { place: u64, attempt: Attempt },
    Requested { number: u64, attempt: Attempt },
    Pausing { until: Instant },
}

/// A change that the watch reported: the Secret's new `resourceVersion`, or `None` for a deletion.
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
    /// The deadline after which the Secret counts as missing. `None` once it has passed, or an answer has arrived.
    overdue_at: Option<Instant>,
}

#[derive(Debug, Default)]
pub struct SecretFetches {
    entries: BTreeMap<ObjectKey, Entry>,
    by_namespace: BTreeMap<Namespace, NamespaceRequests>,
    /// The round robin of namespaces that have queued requests.
    waiting_namespaces: VecDeque<Namespace>,
    /// The Secret of each request in flight, by the request's number.
    open: BTreeMap<u64, ObjectKey>,
    open_retries: usize,
    /// Number of Secrets that cannot be read.
    missing: usize,
    /// Pending deadlines and ends of backoffs, earliest first. Obsolete timers are not removed, and expire without
    /// effect.
    timers: BTreeSet<(Instant, ObjectKey)>,
    next_number: u64,
    actions: Vec<Action>,
}

impl SecretFetches {
    /// Processes one event, and returns the actions for the caller to carry out. `fraction` is a random number from 0
    /// to 1, for the jitter of the backoff.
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

    /// Handles [`Event::Wanted`] for a Secret that is already tracked. Either an object refers to a further key, or the
    /// index dropped the data with the last reference and now has a new one. In both cases the index waits for an
    /// answer, so a request is queued without backoff, unless one is already queued or in flight.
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

    /// Fetches the Secret again if `version` differs from the known one. If a request is in flight, the comparison
    /// waits for its answer.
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

    /// Queues a request for the Secret, unless one is already queued or in flight. A running backoff is not cut short,
    /// because otherwise each change of an unreadable Secret would cause a request.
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

    /// Starts as many queued requests as the limits allow, in a round robin over the namespaces.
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
            Verdict::Found { data, version } => (SecretState::Data(data, version.clone()), Some(version)),
            Verdict::Missing => (SecretState::Missing, None),
            Verdict::Refused(reason) => (SecretState::Refused(reason), None),
            Verdict::Retry { after, reason } => {
                entry.failures += 1;
                // The server's retry-after is doubled, because the jitter removes up to half of the delay.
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

    /// Emits the Secret's new state for the index. Also emits a log line if the status has changed, except when a
    /// Secret is found as expected at its first lookup.
    fn set_state(&mut self, secret: &ObjectKey, state: SecretState) {
        let Some(entry) = self.entries.get_mut(secret) else { return };
        let (status, reason) = match &state {
            SecretState::Data(..) => (SecretStatus::Found, String::new()),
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
