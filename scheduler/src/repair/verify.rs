//! Scrubs the store: a background task that slowly and repeatedly verifies the Raft log and the files of the jobs.
//! Otherwise damage might be found only when it is too late, because this replica has the last copy of the jobs.

use std::time::{Duration, Instant};

use raft::Store;
use runtime::{BoxError, CancellationToken};

use crate::replica::Replica;

const BYTES_PER_SECOND: u32 = 8 << 20;
/// The pause after a pass is this many times the duration of the pass, clamped to `SHORTEST_PAUSE` and `LONGEST_PAUSE`.
const PAUSE_FACTOR: u32 = 20;
const SHORTEST_PAUSE: Duration = Duration::from_secs(30);
const LONGEST_PAUSE: Duration = Duration::from_hours(1);

/// Verifies the log and the jobs once, and records any damage in the replica's faults. Blocks. `read` is called with
/// the size of each chunk that was read, and returns whether to continue.
pub fn pass(replica: &Replica, store: &Store, read: &mut dyn FnMut(usize) -> bool) {
    store.verify_log(read);
    replica.volume.verify(read);
}

pub async fn run(replica: Replica, store: Store, stop: CancellationToken) -> Result<(), BoxError> {
    let work = async {
        while replica.faults.damage().is_none() {
            let (began, own, store, stop) = (Instant::now(), replica.clone(), store.clone(), stop.clone());
            let mut pace = move |bytes: usize| {
                std::thread::sleep(Duration::from_secs(bytes as u64) / BYTES_PER_SECOND);
                !stop.is_cancelled()
            };
            replica.compute(move || pass(&own, &store, &mut pace)).await?;
            // Poll, because nothing announces a flipped bit.
            tokio::time::sleep((began.elapsed() * PAUSE_FACTOR).clamp(SHORTEST_PAUSE, LONGEST_PAUSE)).await;
        }
        std::future::pending().await
    };
    stop.run_until_cancelled(work).await.unwrap_or(Ok(()))
}
