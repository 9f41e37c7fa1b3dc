//! The in-memory part of the log: a cache of the most recent entries, and the sizes of all entries.

use std::collections::VecDeque;
use std::ops::Range;

use openraft::EntryPayload;

use crate::core::LogSizes;
use crate::types::Entry;

/// Limits of the cache if the state machine is on disk; otherwise both count as 0. The last written batch and all later
/// entries always stay in memory, whatever their size.
const RECENT_BYTES: usize = 4 << 20;
const RECENT_ENTRIES: usize = 256;
/// About what an entry needs on the disk beside its record.
const ENTRY_OVERHEAD: usize = 64;

#[derive(Default)]
pub struct Tail {
    /// The sizes of all entries in the log. They are tracked only if the state machine is on disk.
    pub sizes: Option<LogSizes>,
    recent: VecDeque<Entry>,
    recent_bytes: usize,
}

pub fn size(entry: &Entry) -> usize {
    ENTRY_OVERHEAD + if let EntryPayload::Normal(record) = &entry.payload { record.0.len() } else { 0 }
}

impl Tail {
    pub fn append(&mut self, entries: &[Entry]) {
        for entry in entries {
            if let Some(sizes) = &mut self.sizes {
                sizes.add(entry.log_id.index, size(entry) as u64);
            }
            self.recent_bytes += size(entry);
            self.recent.push_back(entry.clone());
        }
    }

    /// Evicts the oldest entries while the cache exceeds its limits, but only entries before `index`.
    pub fn trim_before(&mut self, index: u64) {
        while self.recent.front().is_some_and(|oldest| oldest.log_id.index < index)
            && (self.sizes.is_none() || self.recent_bytes > RECENT_BYTES || self.recent.len() > RECENT_ENTRIES)
            && let Some(oldest) = self.recent.pop_front()
        {
            self.recent_bytes -= size(&oldest);
        }
    }

    /// Index of the last entry, if it is in memory.
    pub fn last(&self) -> Option<u64> {
        self.recent.back().map(|entry| entry.log_id.index)
    }

    pub fn truncate(&mut self, since: u64) {
        if let Some(sizes) = &mut self.sizes {
            sizes.truncate(since);
        }
        self.retain(|index| index < since);
    }

    pub fn purge(&mut self, last: u64) {
        if let Some(sizes) = &mut self.sizes {
            sizes.purge(last);
        }
        self.retain(|index| index > last);
    }

    fn retain(&mut self, stays: impl Fn(u64) -> bool) {
        self.recent.retain(|entry| stays(entry.log_id.index));
        self.recent_bytes = self.recent.iter().map(size).sum();
    }

    /// Returns the cached entries in `range`, stopping once they add up to at least `max` bytes. The cache holds the
    /// end of the log, so the caller must read any earlier part of the range from the disk.
    pub fn read(&self, range: &Range<u64>, max: usize) -> Vec<Entry> {
        let start = self.recent.partition_point(|entry| entry.log_id.index < range.start);
        let mut bytes = 0;
        let wanted = self.recent.range(start..).take_while(|entry| {
            let has_room = bytes < max;
            bytes += size(entry);
            has_room && entry.log_id.index < range.end
        });
        wanted.cloned().collect()
    }
}
