//! State of each tenant or client, such as its share of a queue or of memory, which exists only while it is used.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::sync::Semaphore;

/// Number of keys up to which unused ones are kept.
const KEPT: usize = 4096;

/// A value for each key, such as an address or a namespace.
#[derive(Debug)]
pub struct InUse<K, V>(Mutex<Known<K, V>>);

#[derive(Debug)]
struct Known<K, V> {
    of_key: HashMap<K, Weak<V>>,
    /// Number of keys at which unused ones are forgotten. It grows with the used ones, because otherwise each new key
    /// would cost a search of them all.
    forget_at: usize,
}

impl<K, V> Default for InUse<K, V> {
    fn default() -> Self {
        Self(Mutex::new(Known { of_key: HashMap::new(), forget_at: KEPT }))
    }
}

impl<K: Eq + Hash, V> InUse<K, V> {
    /// All callers with the same key get the same value, as long as one of them holds it.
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
    /// Each key gets this number of `permits`.
    pub fn new(permits: usize) -> Self {
        Self { permits, in_use: InUse::default() }
    }

    /// All callers with the same key get the same semaphore.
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
