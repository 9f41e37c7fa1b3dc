//! Writes the log beside Raft's core, which so keeps sending heartbeats while a disk is slow.
//!
//! One batch is under way at a time, and the next has all that came meanwhile. So a slow disk needs fewer syncs, and
//! a crash can tear only the last batch.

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

/// A disk that needs longer for one write hangs.
const HANGS_AFTER: Duration = Duration::from_secs(5);
/// Bytes of waiting entries above which a leader proposes no more. Its followers may be much faster than its disk.
const MAX_WAITING: usize = 8 << 20;

/// A callback, and what it is called with.
fn signal() -> (Flushed, impl Future<Output = io::Result<()>>) {
    let (tell, result) = oneshot::channel();
    let result = async { result.await.map_err(|_| io::Error::other("the log's writer has failed"))? };
    (Flushed(Box::new(|synced| drop(tell.send(synced)))), result)
}

impl Store {
    /// The entries can be read at once.
    pub(super) async fn begin_append(&self, entries: Vec<Entry>, callback: Flushed) {
        self.shared.tail.lock().append(&entries);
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

    /// Returns when all that was begun is on the disk.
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

    /// Waits while too much waits for the disk.
    pub(crate) async fn keep_pace(&self) {
        if self.shared.queue.lock().next.as_ref().is_some_and(|batch| batch.bytes > MAX_WAITING) {
            // Raft hears of a failure too, and stops.
            drop(self.flush().await);
        }
    }

    /// A member whose disk hangs neither leads nor follows, as if Raft's core waited for it.
    pub(crate) fn hangs(&self) -> bool {
        self.shared.queue.lock().busy_since.is_some_and(|since| since.elapsed() > HANGS_AFTER)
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
            // It ends with the queue, and reports through the callbacks.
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
        // The stored commit index also tells what was synced before.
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
