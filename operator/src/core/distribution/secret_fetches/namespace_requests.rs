//! Queues one namespace's requests for Secrets and limits how many are in flight, so that the namespace cannot use up
//! the request slots of the others.

use std::collections::BTreeMap;

use crate::core::encoding::object::ObjectKey;

/// Max requests in flight for one namespace.
pub const AT_ONCE_OF_NAMESPACE: usize = 8;
/// Max retries in flight for one namespace. The remaining slots are reserved for first attempts.
const RETRIES_AT_ONCE_OF_NAMESPACE: usize = AT_ONCE_OF_NAMESPACE / 2;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Attempt {
    First,
    Retry,
}

#[derive(Debug, Default)]
pub struct NamespaceRequests {
    /// Number of Secrets in the namespace that objects refer to.
    pub secrets: usize,
    /// Secrets that wait for their first attempt, keyed by a sequence number, the `place`. They have their own queue,
    /// so that retries cannot delay them.
    first: BTreeMap<u64, ObjectKey>,
    retries: BTreeMap<u64, ObjectKey>,
    /// Number of requests in flight, including retries.
    open: usize,
    open_retries: usize,
}

impl NamespaceRequests {
    pub fn enqueue(&mut self, place: u64, secret: ObjectKey, attempt: Attempt) {
        self.queue(attempt).insert(place, secret);
    }

    pub fn dequeue(&mut self, place: u64, attempt: Attempt) {
        self.queue(attempt).remove(&place);
    }

    fn queue(&mut self, attempt: Attempt) -> &mut BTreeMap<u64, ObjectKey> {
        match attempt {
            Attempt::First => &mut self.first,
            Attempt::Retry => &mut self.retries,
        }
    }

    pub fn has_queued(&self) -> bool {
        !self.first.is_empty() || !self.retries.is_empty()
    }

    /// Takes the next Secret from the queues, first attempts before retries. Its request counts as in flight until
    /// [`NamespaceRequests::finish`]. Returns `None` if no queued request may start now. `may_retry` says whether the
    /// global limit allows another retry.
    pub fn start_next(&mut self, may_retry: bool) -> Option<(ObjectKey, Attempt)> {
        if self.open == AT_ONCE_OF_NAMESPACE {
            return None;
        }
        let next = if let Some((_, secret)) = self.first.pop_first() {
            (secret, Attempt::First)
        } else if may_retry && self.open_retries < RETRIES_AT_ONCE_OF_NAMESPACE {
            (self.retries.pop_first()?.1, Attempt::Retry)
        } else {
            return None;
        };
        self.open += 1;
        self.open_retries += usize::from(next.1 == Attempt::Retry);
        Some(next)
    }

    pub fn finish(&mut self, attempt: Attempt) {
        self.open -= 1;
        self.open_retries -= usize::from(attempt == Attempt::Retry);
    }
}
