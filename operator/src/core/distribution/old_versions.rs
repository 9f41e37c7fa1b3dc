//! Limits the memory that superseded versions of objects occupy.
//!
//! All connections share the buffer of a version, which is freed when the last one has sent it. A sidecar that stops
//! reading keeps these buffers alive, so a namespace whose objects keep changing could use any amount of memory. This
//! module counts that memory, and finds the connections to close when it exceeds the [`Limits`].

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;

use crate::core::Uptime;

/// Estimated bytes that a version needs besides its JSON, for its name, scopes and allocations.
const OVERHEAD: usize = 1 << 10;

/// The bytes that [`Memory`] counts for a buffer: its length plus a fixed overhead.
pub fn size(buffer: &Bytes) -> usize {
    buffer.len() + OVERHEAD
}

/// A shared counter of the bytes in live buffers. A buffer counts until its last clone is dropped, including the clones
/// that the HTTP/2 library holds.
#[derive(Debug, Clone, Default)]
pub struct Memory(Arc<AtomicUsize>);

/// The owner of a counted buffer. Dropping it subtracts the buffer from the counter.
struct Counted {
    buffer: Bytes,
    memory: Memory,
}

impl Memory {
    /// Adds `buffer` to the counter, and returns a handle that subtracts it again when its last clone or slice is
    /// dropped.
    pub fn count(&self, buffer: Bytes) -> Bytes {
        self.0.fetch_add(size(&buffer), Ordering::Relaxed);
        Bytes::from_owner(Counted { buffer, memory: self.clone() })
    }

    pub fn used(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }
}

impl AsRef<[u8]> for Counted {
    fn as_ref(&self) -> &[u8] {
        &self.buffer
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.memory.0.fetch_sub(size(&self.buffer), Ordering::Relaxed);
    }
}

/// Limits on the memory that superseded versions may use in one namespace.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// Soft limit in bytes. Up to this, sidecars may take any time to read their messages.
    pub tolerated: usize,
    /// How long a sidecar may leave a message unread while the memory exceeds `tolerated`.
    pub read_limit: Duration,
    /// Hard limit in bytes. Above this, every connection with an unread message is closed at once.
    pub max: usize,
}

impl Default for Limits {
    /// Sidecars that keep reading hold only the versions of the last few seconds, so these limits are meant for stalled
    /// ones.
    fn default() -> Self {
        Self { tolerated: 64 << 20, read_limit: Duration::from_secs(30), max: 512 << 20 }
    }
}

impl Limits {
    /// How long a message may remain unread while superseded versions use `bytes` bytes. `None` means no limit.
    pub fn time_to_read(&self, bytes: usize) -> Option<Duration> {
        if bytes <= self.tolerated {
            None
        } else if bytes <= self.max {
            Some(self.read_limit)
        } else {
            Some(Duration::ZERO)
        }
    }
}

/// The messages that were handed to connections and are not sent yet, oldest first. `C` is a handle with which the
/// caller can close a message's connection.
#[derive(Debug, Default)]
pub struct Unsent<C> {
    /// The number of the most recently added message.
    last: u64,
    messages: BTreeMap<u64, (Uptime, C)>,
}

impl<C: Clone> Unsent<C> {
    /// Records an unsent message of `connection`. Returns the number to pass to [`Unsent::remove`] once it is sent.
    pub fn add(&mut self, connection: C, now: Uptime) -> u64 {
        self.last += 1;
        self.messages.insert(self.last, (now, connection));
        self.last
    }

    pub fn remove(&mut self, number: u64) {
        self.messages.remove(&number);
    }

    /// The connection of each message that has been unsent for at least `limit`.
    pub fn overdue(&self, limit: Duration, now: Uptime) -> Vec<C> {
        let overdue = self.messages.values().take_while(|(since, _)| now.saturating_sub(*since) >= limit);
        overdue.map(|(_, connection)| connection.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_counts_once_and_until_the_last_clone_is_dropped() {
        let memory = Memory::default();
        let buffer = memory.count(Bytes::from_static(b"version"));
        let (clone, slice) = (buffer.clone(), buffer.slice(3..));
        for held in [buffer, clone, slice] {
            assert_eq!(memory.used(), 7 + OVERHEAD);
            drop(held);
        }
        assert_eq!(memory.used(), 0);
    }

    #[test]
    fn the_more_memory_is_needed_the_less_time_there_is_to_read() {
        let limits = Limits { tolerated: 10, read_limit: Duration::from_secs(30), max: 20 };
        let times = [0, 10, 11, 20, 21].map(|bytes| limits.time_to_read(bytes).map(|time| time.as_secs()));
        assert_eq!(times, [None, None, Some(30), Some(30), Some(0)]);
    }

    #[test]
    fn only_connections_whose_messages_were_not_read_in_time_are_overdue() {
        let (at, mut unsent) = (Duration::from_secs, Unsent::default());
        let read = unsent.add("reads", at(1));
        unsent.add("does not", at(2));
        unsent.add("is new", at(20));
        unsent.remove(read);
        assert_eq!(unsent.overdue(at(30), at(31)), Vec::<&str>::new());
        assert_eq!(unsent.overdue(at(30), at(32)), ["does not"]);
        assert_eq!(unsent.overdue(at(0), at(32)), ["does not", "is new"]);
    }
}
