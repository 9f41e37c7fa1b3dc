//! Reads all files of the store again and again, slowly. Otherwise damage would be found only when it is too late:
//! when this replica is the last one with the jobs.

use std::time::{Duration, Instant};

use raft::Store;
use runtime::{BoxError, CancellationToken};

use crate::replica::Replica;

const BYTES_PER_SECOND: u32 = 8 << 20;
/// The pause after a pass is so many times as long as the pass, within limits.
const PAUSE_FACTOR: u32 = 20;
const SHORTEST_PAUSE: Duration = Duration::from_secs(30);
const LONGEST_PAUSE: Duration = Duration::from_hours(1);

/// Notes damage in the faults of the replica. Blocks. `read` gets each size, and returns whether to go on.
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
            // A bit that flips announces nothing.
            tokio::time::sleep((began.elapsed() * PAUSE_FACTOR).clamp(SHORTEST_PAUSE, LONGEST_PAUSE)).await;
        }
        std::future::pending().await
    };
    stop.run_until_cancelled(work).await.unwrap_or(Ok(()))
}
