//! Limits the memory for old versions of objects.
//!
//! All connections share the memory of a version, which is freed when the last one has sent it. A sidecar that does not
//! read keeps every version that it was sent. So a namespace whose objects change could need any amount of memory.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;

use crate::core::Uptime;

/// Memory of a version besides its JSON: name, scopes, allocations.
const OVERHEAD: usize = 1 << 10;

/// The memory that [`Memory`] counts for a buffer.
pub fn size(buffer: &Bytes) -> usize {
    buffer.len() + OVERHEAD
}

/// Counts the memory of buffers until their last clone is dropped, also by the HTTP/2 library.
#[derive(Debug, Clone, Default)]
pub struct Memory(Arc<AtomicUsize>);

struct Counted {
    buffer: Bytes,
    memory: Memory,
}

impl Memory {
    /// Clones and slices of the result count once.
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

/// Limits for the old versions of one namespace.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// Bytes up to which every message may remain unread.
    pub tolerated: usize,
    /// Time to read a message above `tolerated`.
    pub read_limit: Duration,
    /// Bytes above which no message may remain unread.
    pub most: usize,
}

impl Default for Limits {
    /// Sidecars that read keep at most the versions of the last seconds.
    fn default() -> Self {
        Self { tolerated: 64 << 20, read_limit: Duration::from_secs(30), most: 512 << 20 }
    }
}

impl Limits {
    /// How long a message may remain unread while old versions need this many bytes. `None`: for ever.
    pub fn time_to_read(&self, bytes: usize) -> Option<Duration> {
        if bytes <= self.tolerated {
            None
        } else if bytes <= self.most {
            Some(self.read_limit)
        } else {
            Some(Duration::ZERO)
        }
    }
}

/// Messages that were passed to connections and not sent yet, oldest first. `C` closes a connection.
#[derive(Debug, Default)]
pub struct Unsent<C> {
    last: u64,
    messages: BTreeMap<u64, (Uptime, C)>,
}

impl<C: Clone> Unsent<C> {
    /// Returns a number for [`Unsent::remove`].
    pub fn add(&mut self, connection: C, now: Uptime) -> u64 {
        self.last += 1;
        self.messages.insert(self.last, (now, connection));
        self.last
    }

    pub fn remove(&mut self, number: u64) {
        self.messages.remove(&number);
    }

    /// The connection of each message that is at least as old as `limit`.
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
        let limits = Limits { tolerated: 10, read_limit: Duration::from_secs(30), most: 20 };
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
