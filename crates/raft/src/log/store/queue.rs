//! The queue of appends and purges that are waiting for the log's [`writer`](super::writer).

use std::io;

use tokio::time::Instant;

use super::wal::Flushed;
use crate::types::{Entry, LogId};

#[derive(Default)]
pub struct Batch {
    pub purge: Option<LogId>,
    pub entries: Vec<Entry>,
    pub bytes: usize,
    pub callbacks: Vec<Flushed>,
}

#[derive(Default)]
pub struct Queue {
    pub next: Option<Batch>,
    /// When the write in flight began. `None` while the writer is idle.
    pub busy_since: Option<Instant>,
    /// The first write error. Nothing more is written after it, because that would leave a gap in the log.
    pub failure: Option<io::Error>,
    /// The last entry that has been synced to the disk.
    pub flushed: Option<LogId>,
}

impl Queue {
    /// Returns the first write error, if there was one.
    pub fn outcome(&self) -> io::Result<()> {
        self.failure.as_ref().map_or(Ok(()), |error| Err(io::Error::new(error.kind(), error.to_string())))
    }

    /// Takes the next batch and marks the writer as busy, or marks it as idle if there is none.
    pub fn take(&mut self) -> Option<Batch> {
        self.busy_since = self.next.is_some().then(Instant::now);
        self.next.take()
    }
}
