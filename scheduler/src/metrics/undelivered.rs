//! A task that periodically counts the due jobs for which no sidecar is connected, and updates their metrics.

use std::time::Duration;

use runtime::{BoxError, CancellationToken};

use crate::core::Undelivered;
use crate::hub::HubHandle;
use crate::metrics::{Kind, Metrics};
use crate::replica::Replica;

const INTERVAL: Duration = Duration::from_secs(5);

/// Runs until `stop` is cancelled, but counts only while this replica leads.
pub async fn run(replica: Replica, hub: HubHandle, metrics: Metrics, stop: CancellationToken) -> Result<(), BoxError> {
    let work = async {
        let mut known = Undelivered::default();
        loop {
            // Poll, because nothing announces that a job on disk has become due.
            tokio::time::sleep(INTERVAL).await;
            if !replica.leads() {
                // Clear the gauge, which a count may have set just after the leadership ended.
                metrics.without_sidecar.set(Vec::new());
                continue;
            }
            let jobs = replica.machine.with(|state| state.jobs().apart());
            let (destinations, jobs) = replica.compute(move || (jobs.destinations().collect(), jobs)).await?;
            let Some(unserved) = hub.unserved(destinations).await else { continue };
            let now = replica.clock.read().clock;
            let added;
            (added, known) = replica.compute(move || (known.count(&jobs, unserved, now), known)).await?;
            for (destination, count) in added {
                metrics.undelivered_by(Kind::of_destination(&destination), count);
            }
            metrics.without_sidecar.set(known.waiting());
        }
    };
    stop.run_until_cancelled(work).await.unwrap_or(Ok(()))
}
