//! Runs optional work, such as computing warnings about a resource, so that it does not delay other requests. Work is
//! skipped if too much is waiting.
//!
//! One job runs at a time, on a blocking thread instead of one that serves requests. A pause follows each job, because
//! a container with a CPU limit is throttled as a whole when any of its threads has used up the quota.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::{Mutex, Semaphore, oneshot};
use tokio::task::spawn_blocking;
use tokio::time::timeout;

/// How long a job waits for earlier ones before it is skipped. Some waiting is normal, because Helm applies several
/// objects at once.
const QUEUE_TIMEOUT: Duration = Duration::from_millis(500);
/// Length of the pause after a job, as a multiple of the job's duration. The pause is capped at half of
/// [`QUEUE_TIMEOUT`].
const REST: u32 = 3;
/// Maximum total size of the requests whose jobs are waiting or running, in bytes. Meanwhile their bodies occupy the
/// memory budget that all requests share.
const ROOM: usize = 2 << 20;
/// Minimum bytes that a request counts against [`ROOM`], because even a small one holds a connection.
const SMALLEST: usize = 32 << 10;

/// Runs optional jobs one at a time, with pauses that limit short jobs to a quarter of one core.
#[derive(Debug)]
pub struct SpareTime {
    /// One permit for each byte of [`ROOM`].
    room: Semaphore,
    /// Held during a job and the pause after it.
    turn: Arc<Mutex<()>>,
}

impl Default for SpareTime {
    fn default() -> Self {
        Self { room: Semaphore::new(ROOM), turn: Arc::default() }
    }
}

impl SpareTime {
    /// Runs `work` and returns its result. `bytes` is the size of the request that it belongs to. Returns `None` if
    /// `work` panics, or if it was skipped because that request exceeds 2 MiB or too much other work is waiting or
    /// running.
    pub async fn run<T: Send + 'static>(&self, bytes: usize, work: impl FnOnce() -> T + Send + 'static) -> Option<T> {
        let _room = self.room.try_acquire_many(u32::try_from(bytes.max(SMALLEST)).ok()?).ok()?;
        let turn = timeout(QUEUE_TIMEOUT, Arc::clone(&self.turn).lock_owned()).await.ok()?;
        let (done, result) = oneshot::channel();
        spawn_blocking(move || {
            let began = Instant::now();
            drop(done.send(work()));
            // Cap the pause: a job that took longer has mostly waited for a CPU, and the next job should not time out
            // in the queue.
            std::thread::sleep((began.elapsed() * REST).min(QUEUE_TIMEOUT / 2));
            drop(turn);
        });
        result.await.ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The runtime of this test has one thread, which the first job would block if it ran there.
    #[tokio::test]
    async fn work_is_left_out_while_other_work_runs_and_blocks_nobody() {
        let (spare, (release, released)) = (SpareTime::default(), std::sync::mpsc::channel());
        let long = spare.run(0, move || released.recv_timeout(Duration::from_mins(1)).is_ok());
        let others = async {
            let results = tokio::join!(spare.run(0, || ()), spare.run(ROOM, || ()));
            release.send(()).unwrap();
            results
        };
        assert_eq!(tokio::join!(biased; long, others), (Some(true), (None, None)));
        drop(spare.turn.lock().await);
        assert_eq!((spare.run(ROOM + 1, || 7).await, spare.run(ROOM, || 7).await), (None, Some(7)));
    }
}
