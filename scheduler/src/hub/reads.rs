//! Runs the dispatcher's reads of due jobs on blocking threads, because they may wait for the disk. Waiting reads are
//! served round robin by namespace.

use std::iter;

use tokio::task::{JoinError, JoinSet};

use crate::core::{FairQueue, Portion, Read};
use crate::replica::Replica;

/// Maximum number of threads that read at the same time. With more than one, a slow read delays few others.
const THREADS: usize = 2;
/// Maximum number of reads in one batch for a thread. Batching helps because a new leader needs a read for each app and
/// actor type, and most find nothing.
const AT_ONCE: usize = 16;

#[derive(Default)]
pub struct Reads {
    waiting: FairQueue<Read>,
    running: JoinSet<Result<Vec<Portion>, JoinError>>,
}

impl Reads {
    pub fn push(&mut self, read: Read) {
        self.waiting.push(&read.destination.namespace.clone(), 1, read);
    }

    /// Starts batches of waiting reads, as long as fewer than `THREADS` are running.
    pub fn start(&mut self, replica: &Replica) {
        while self.running.len() < THREADS && !self.waiting.is_empty() {
            let count = self.waiting.len().div_ceil(THREADS).min(AT_ONCE);
            let reads: Vec<_> = iter::from_fn(|| self.waiting.pop()).take(count).collect();
            let (reader, replica) = (replica.machine.with(|state| state.reader()), replica.clone());
            self.running.spawn(async move { replica.compute(move || reads.into_iter().map(reader).collect()).await });
        }
    }

    /// Waits for the results of the next batch. Never returns while no batch is running.
    pub async fn next(&mut self) -> Result<Vec<Portion>, JoinError> {
        match self.running.join_next().await {
            Some(read) => read?,
            None => std::future::pending().await,
        }
    }
}
