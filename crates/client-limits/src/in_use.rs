//! Per-tenant or per-client state, such as a semaphore for each IP address, that lives only while somebody uses it.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::sync::Semaphore;

/// Map size below which the entries of dropped values are never purged.
const KEPT: usize = 4096;

/// A map of weak references: one shared value for each key, such as an address or a namespace. A value is dropped with
/// its last `Arc`.
#[derive(Debug)]
pub struct InUse<K, V>(Mutex<Known<K, V>>);

#[derive(Debug)]
struct Known<K, V> {
    of_key: HashMap<K, Weak<V>>,
    /// Map size at which the entries of dropped values are next purged. It is at least twice the number of entries that
    /// survived the last purge, because otherwise each new key could cost a full scan.
    forget_at: usize,
}

impl<K, V> Default for InUse<K, V> {
    fn default() -> Self {
        Self(Mutex::new(Known { of_key: HashMap::new(), forget_at: KEPT }))
    }
}

impl<K: Eq + Hash, V> InUse<K, V> {
    /// Returns the value for `key`, and calls `create` if there is none. All callers with the same key get the same
    /// value, as long as one of them holds it.
    pub fn get_or(&self, key: K, create: impl FnOnce() -> V) -> Arc<V> {
        let Known { of_key, forget_at } = &mut *self.0.lock();
        if let Some(known) = of_key.get(&key).and_then(Weak::upgrade) {
            return known;
        }
        if of_key.len() >= *forget_at {
            of_key.retain(|_, value| value.strong_count() > 0);
            *forget_at = KEPT.max(2 * of_key.len());
        }
        let new = Arc::new(create());
        of_key.insert(key, Arc::downgrade(&new));
        new
    }
}

/// A semaphore for each key.
#[derive(Debug)]
pub struct KeyedSemaphores<K> {
    permits: usize,
    in_use: InUse<K, Semaphore>,
}

impl<K: Eq + Hash> KeyedSemaphores<K> {
    /// Creates an empty set in which each key's semaphore has this number of `permits`.
    pub fn new(permits: usize) -> Self {
        Self { permits, in_use: InUse::default() }
    }

    /// Returns the semaphore of `key`. All callers with the same key share it, as long as one of them holds it.
    pub fn of(&self, key: K) -> Arc<Semaphore> {
        self.in_use.get_or(key, || Semaphore::new(self.permits))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_has_one_semaphore_as_long_as_it_is_used() {
        let semaphores = KeyedSemaphores::new(1);
        let first = semaphores.of("a");
        let _taken = first.try_acquire().unwrap();
        assert_eq!(["a", "b"].map(|key| semaphores.of(key).available_permits()), [0, 1]);
    }

    #[test]
    fn unused_keys_are_forgotten() {
        let semaphores = KeyedSemaphores::new(1);
        for key in 0..10_000 {
            semaphores.of(key);
        }
        assert!(semaphores.in_use.0.lock().of_key.len() <= KEPT);
    }
}
