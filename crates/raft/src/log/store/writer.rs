//! Writes the log in a background task, so that openraft's main loop keeps sending heartbeats while the disk is slow.
//!
//! This is group commit: one batch is in flight at a time, and the next one collects everything that arrives meanwhile.
//! So a slow disk needs fewer syncs, and a crash can leave only the last batch incomplete.

use std::time::Duration;
use std::{io, mem};

use openraft::AsyncRuntime as _;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::queue::Batch;
use super::tail::size;
use super::wal::{Flushed, Row, Wal, rows};
use super::{Io, Medium, Store};
use crate::async_runtime::Runtime;
use crate::types::{Entry, LogId, StorageError, Work};

/// The disk counts as hanging while a single write has been in flight for longer than this.
pub(crate) const HANGS_AFTER: Duration = Duration::from_secs(5);
/// Backpressure limit: a leader delays new proposals while more than this many bytes are queued for its disk. Commits
/// alone would not slow it down, because its followers may be much faster than that disk.
const MAX_WAITING: usize = 8 << 20;

/// Returns a flush callback, and a future that resolves to the result that the callback gets.
fn signal() -> (Flushed, impl Future<Output = io::Result<()>>) {
    let (tell, result) = oneshot::channel();
    let result = async { result.await.map_err(|_| io::Error::other("the log's writer has failed"))? };
    (Flushed(Box::new(|synced| drop(tell.send(synced)))), result)
}

impl Store {
    /// Queues the entries for writing, and calls `callback` once they are synced. They are readable from memory
    /// immediately.
    pub(super) async fn begin_append(&self, entries: Vec<Entry>, callback: Flushed) {
        self.shared.tail.lock().append(&entries);
        for entry in &entries {
            self.shared.history.lock().append(entry.log_id);
        }
        let add = |batch: &mut Batch| {
            batch.bytes += entries.iter().map(size).sum::<usize>();
            batch.entries.extend(entries);
            batch.callbacks.push(callback);
        };
        self.submit(add).await;
    }

    pub(super) async fn begin_purge(&self, last: LogId) {
        let add = |batch: &mut Batch| {
            batch.purge = Some(last);
            batch.entries.retain(|entry| entry.log_id.index > last.index);
        };
        self.submit(add).await;
    }

    /// Waits until all queued appends and purges are on the disk.
    pub(crate) async fn flush(&self) -> Result<(), StorageError> {
        let (callback, flushed) = signal();
        {
            let mut queue = self.shared.queue.lock();
            if queue.busy_since.is_none() {
                return queue.outcome();
            }
            queue.next.get_or_insert_default().callbacks.push(callback);
        }
        flushed.await
    }

    /// Applies backpressure: if more than `MAX_WAITING` bytes are queued, waits until they are written.
    pub(crate) async fn keep_pace(&self) {
        if self.shared.queue.lock().next.as_ref().is_some_and(|batch| batch.bytes > MAX_WAITING) {
            // The error can be ignored here, because openraft gets it too, and stops.
            drop(self.flush().await);
        }
    }

    /// Whether the write in flight has taken longer than `HANGS_AFTER`. The member then neither leads nor follows, as
    /// if openraft itself were blocked on the disk.
    pub(crate) fn hangs(&self) -> bool {
        self.shared.queue.lock().busy_since.is_some_and(|since| since.elapsed() > HANGS_AFTER)
    }

    /// Returns the index of the last synced entry, unless a write is in flight.
    pub(crate) fn synced(&self) -> Option<u64> {
        let queue = self.shared.queue.lock();
        queue.flushed.filter(|_| queue.busy_since.is_none()).map(|id| id.index)
    }

    async fn submit(&self, add: impl FnOnce(&mut Batch)) {
        {
            let mut queue = self.shared.queue.lock();
            add(queue.next.get_or_insert_default());
            if queue.busy_since.is_some() {
                return;
            }
            queue.busy_since = Some(Instant::now());
        }
        let writer = Box::pin(self.clone().write_batches());
        if matches!(self.medium, Medium::Memory) {
            writer.await;
        } else {
            // The task is detached. It exits when the queue is empty, and reports results through the callbacks.
            drop(Runtime::spawn(writer));
        }
    }

    async fn write_batches(self) {
        let queue = &self.shared.queue;
        let (take, outcome) = (|| queue.lock().take(), || queue.lock().outcome());
        while let Some(mut batch) = take() {
            let callbacks = mem::take(&mut batch.callbacks);
            if outcome().is_ok()
                && let Err(error) = self.write_batch(batch).await
            {
                queue.lock().failure = Some(self.failed(error));
            }
            for Flushed(callback) in callbacks {
                callback(outcome());
            }
        }
    }

    async fn write_batch(&self, Batch { purge, entries, .. }: Batch) -> Io<()> {
        if let Some(last) = purge {
            self.run(move |store| store.drop_until(last)).await?;
            self.shared.queue.lock().busy_since = Some(Instant::now());
        }
        let (Some(first), Some(last)) = (entries.first(), entries.last()) else { return Ok(()) };
        let (first, last, began) = (first.log_id.index, last.log_id, std::time::Instant::now());
        // Store no commit index beyond the synced entries, because crash recovery takes it as proof of what was synced.
        let committed =
            self.committed().and_then(|id| if id.index < first { Some(id) } else { self.shared.queue.lock().flushed });
        match self.wal() {
            Some(wal) => self.append_to_wal(wal, rows(&entries, committed)).await?,
            None => self.run(move |store| store.append_all(&entries, committed)).await?,
        }
        self.done(Work::Append, began);
        self.shared.queue.lock().flushed = Some(last);
        self.shared.tail.lock().trim_before(first);
        Ok(())
    }

    async fn append_to_wal(&self, wal: &Wal, rows: Vec<Row>) -> Io<()> {
        let (callback, flushed) = signal();
        let appended = match wal.try_append(rows, callback) {
            Ok(appended) => appended,
            Err((rows, callback)) => {
                self.run(|store| Ok(store.wal().map_or(Ok(()), |wal| wal.append(rows, callback)))).await?
            }
        };
        appended?;
        Ok(flushed.await?)
    }
}
