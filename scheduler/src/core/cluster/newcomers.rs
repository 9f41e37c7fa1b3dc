//! Decides when the port with the placement service's protocol admits a sidecar whose release this replica does not
//! know, because that sidecar has no job stream here.
//!
//! A sidecar of 1.19 that is admitted moves its whole namespace to that older protocol. After one failed attempt it
//! uses the scheduler's own protocol instead, while older sidecars keep trying. So newcomers are refused at first.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// How long a newcomer is refused. That is long enough for it to learn from `WatchHosts` whether the scheduler places
/// actors.
const REFUSED_FOR: Duration = Duration::from_secs(3);
/// How long the first attempt of a newcomer is remembered. Sidecars try again at least every 20 s.
const REMEMBERED: Duration = Duration::from_mins(1);

/// The recent newcomers, which `K` identifies. Times are process uptimes.
#[derive(Debug, Default)]
pub struct Newcomers<K> {
    first_attempts: BTreeMap<K, Duration>,
    /// The same sidecars, oldest first.
    order: VecDeque<K>,
}

impl<K: Ord + Clone> Newcomers<K> {
    /// Records an attempt of `sidecar` to connect, and returns whether to admit it.
    pub fn admit(&mut self, sidecar: K, now: Duration) -> bool {
        while let Some(oldest) = self.order.pop_front_if(|oldest| self.first_attempts[oldest] + REMEMBERED <= now) {
            self.first_attempts.remove(&oldest);
        }
        let first = self.first_attempts.entry(sidecar).or_insert_with_key(|sidecar| {
            self.order.push_back(sidecar.clone());
            now
        });
        *first + REFUSED_FOR <= now
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_sidecar_that_keeps_trying_is_admitted() {
        let mut newcomers = Newcomers::default();
        let attempts = [("old", 10), ("old", 12), ("new", 13), ("old", 13), ("new", 73)];
        let admitted = attempts.map(|(sidecar, second)| newcomers.admit(sidecar, Duration::from_secs(second)));
        assert_eq!(admitted, [false, false, false, true, false]);
        assert_eq!((newcomers.first_attempts.len(), newcomers.order.len()), (1, 1));
    }
}
