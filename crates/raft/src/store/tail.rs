//! What a member with a [`Durable`](crate::Durable) state knows of its log without asking the disk.

use std::collections::VecDeque;
use std::io;
use std::ops::Range;

use openraft::EntryPayload;
use tokio::sync::oneshot;

use crate::core::LogSizes;
use crate::types::{Entry, NodeId};

/// Limits of the entries in memory. Those of the last append are there in any case.
const RECENT_BYTES: usize = 4 << 20;
const RECENT_ENTRIES: usize = 256;
/// About what an entry needs on the disk beside its record.
const ENTRY_OVERHEAD: usize = 64;

/// An append that may not be on the disk yet.
pub enum Flush {
    /// The thread of the write-ahead log reports the end.
    Running(oneshot::Receiver<io::Result<()>>),
    /// A simulated disk writes as late as a real one may: when somebody waits for it.
    Due(Vec<Entry>),
}

pub struct Tail {
    pub node: NodeId,
    /// The last vote is the committed one of this node.
    pub leads: bool,
    /// With the index of its first entry.
    pub unflushed: Option<(u64, Flush)>,
    pub sizes: LogSizes,
    recent: VecDeque<Entry>,
    recent_bytes: usize,
}

pub fn size(entry: &Entry) -> usize {
    ENTRY_OVERHEAD + if let EntryPayload::Normal(record) = &entry.payload { record.0.len() } else { 0 }
}

impl Tail {
    pub fn new(node: NodeId, sizes: LogSizes) -> Self {
        Self { node, leads: false, unflushed: None, sizes, recent: VecDeque::new(), recent_bytes: 0 }
    }

    pub fn append(&mut self, entries: Vec<Entry>) {
        let appended = entries.len();
        for entry in entries {
            self.sizes.add(entry.log_id.index, size(&entry) as u64);
            self.recent_bytes += size(&entry);
            self.recent.push_back(entry);
        }
        while self.recent.len() > appended
            && (self.recent_bytes > RECENT_BYTES || self.recent.len() > RECENT_ENTRIES)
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
        self.sizes.truncate(since);
        self.retain(|index| index < since);
    }

    pub fn purge(&mut self, last: u64) {
        self.sizes.purge(last);
        self.retain(|index| index > last);
    }

    fn retain(&mut self, stays: impl Fn(u64) -> bool) {
        self.recent.retain(|entry| stays(entry.log_id.index));
        self.recent_bytes = self.recent.iter().map(size).sum();
    }

    /// The entries of the range that are in memory, until they have at least `most` bytes. They are its last ones.
    pub fn read(&self, range: &Range<u64>, most: usize) -> Vec<Entry> {
        let start = self.recent.partition_point(|entry| entry.log_id.index < range.start);
        let mut bytes = 0;
        let wanted = self.recent.range(start..).take_while(|entry| {
            let has_room = bytes < most;
            bytes += size(entry);
            has_room && entry.log_id.index < range.end
        });
        wanted.map(|entry| Entry { log_id: entry.log_id, payload: entry.payload.clone() }).collect()
    }
}
