//! Reads jobs for the dispatcher, on threads that may wait for the disk. Namespaces take turns.

use std::iter;

use tokio::task::{JoinError, JoinSet};

use crate::core::{FairQueue, Portion, Read};
use crate::replica::Replica;

/// Number of threads. A slow read then delays few others.
const THREADS: usize = 2;
/// Reads that a thread gets at once. Most find nothing, and a new leader needs one for each audience.
const AT_ONCE: usize = 16;

#[derive(Default)]
pub struct Reads {
    waiting: FairQueue<Read>,
    running: JoinSet<Result<Vec<Portion>, JoinError>>,
}

impl Reads {
    pub fn push(&mut self, read: Read) {
        self.waiting.push(&read.audience.namespace.clone(), 1, read);
    }

    /// Starts waiting reads.
    pub fn start(&mut self, replica: &Replica) {
        while self.running.len() < THREADS && !self.waiting.is_empty() {
            let count = self.waiting.len().div_ceil(THREADS).min(AT_ONCE);
            let reads: Vec<_> = iter::from_fn(|| self.waiting.pop()).take(count).collect();
            let (reader, replica) = (replica.machine.with(|state| state.reader()), replica.clone());
            self.running.spawn(async move { replica.compute(move || reads.into_iter().map(reader).collect()).await });
        }
    }

    /// Waits for the next answers.
    pub async fn next(&mut self) -> Result<Vec<Portion>, JoinError> {
        match self.running.join_next().await {
            Some(read) => read?,
            None => std::future::pending().await,
        }
    }
}
