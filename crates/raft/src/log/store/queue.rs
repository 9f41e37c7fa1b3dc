//! What waits for the [`writer`](super::writer) of the log.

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
    /// When the running write began.
    pub busy_since: Option<Instant>,
    /// Nothing is written after an error, which would leave a gap.
    pub failure: Option<io::Error>,
    /// The entries up to this one are on the disk.
    pub flushed: Option<LogId>,
}

impl Queue {
    pub fn outcome(&self) -> io::Result<()> {
        self.failure.as_ref().map_or(Ok(()), |error| Err(io::Error::new(error.kind(), error.to_string())))
    }

    pub fn take(&mut self) -> Option<Batch> {
        self.busy_since = self.next.is_some().then(Instant::now);
        self.next.take()
    }
}
