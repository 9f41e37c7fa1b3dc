//! Runs work that may be left out, such as advice, so that it delays no other request.
//!
//! One piece runs at a time, on another thread than those that serve. A rest follows each, because a container with a
//! CPU limit is stopped as a whole when one of its threads has used up its time.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::{Mutex, Semaphore, oneshot};
use tokio::task::spawn_blocking;
use tokio::time::timeout;

/// How long work waits for its turn. Helm applies several objects at once.
const QUEUE_TIMEOUT: Duration = Duration::from_millis(500);
/// The rest is this many times as long as the work.
const REST: u32 = 3;
/// Bytes of all requests that wait or run. They take the room of other bodies meanwhile.
const ROOM: usize = 2 << 20;
/// A smaller request counts as this, because it holds a connection.
const SMALLEST: usize = 32 << 10;

/// At most a quarter of one core.
#[derive(Debug)]
pub struct SpareTime {
    room: Semaphore,
    turn: Arc<Mutex<()>>,
}

impl Default for SpareTime {
    fn default() -> Self {
        Self { room: Semaphore::new(ROOM), turn: Arc::default() }
    }
}

impl SpareTime {
    /// `None` if other work leaves no time for this. `bytes`: the size of its request.
    pub async fn run<T: Send + 'static>(&self, bytes: usize, work: impl FnOnce() -> T + Send + 'static) -> Option<T> {
        let _room = self.room.try_acquire_many(u32::try_from(bytes.max(SMALLEST)).ok()?).ok()?;
        let turn = timeout(QUEUE_TIMEOUT, Arc::clone(&self.turn).lock_owned()).await.ok()?;
        let (done, result) = oneshot::channel();
        spawn_blocking(move || {
            let began = Instant::now();
            drop(done.send(work()));
            // Longer work has mostly waited for a processor, and the next piece should still get its turn.
            std::thread::sleep((began.elapsed() * REST).min(QUEUE_TIMEOUT / 2));
            drop(turn);
        });
        result.await.ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The runtime of this test has one thread, which the first piece would block.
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
