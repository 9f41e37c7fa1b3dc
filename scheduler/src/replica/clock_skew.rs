//! What the leader does about wrong clocks: hands over if its own is outvoted, and brings jobs back that were planned
//! while the time was ahead.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use raft::Store;
use runtime::{BoxError, CancellationToken};
use tokio::time::Instant;

use crate::core::{JobRecord, JobView, MAX_CLOCK_SKEW, Selection};
use crate::grpc::status::Refusal;
use crate::job_store::JobStore;
use crate::replica::Replica;

const INTERVAL: Duration = Duration::from_secs(1);
/// Each attempt to hand over pauses all jobs for a moment.
const TRANSFER_PAUSE: Duration = Duration::from_mins(1);
/// Jobs that are looked at in one step.
const AT_ONCE: usize = 1000;
/// Bytes of jobs that are changed in one step.
const SIZE_AT_ONCE: usize = 1 << 20;

/// When the log of a store was last written, by the clock of that time.
pub fn last_write(store: &Path) -> Option<Timestamp> {
    let files = std::fs::read_dir(Store::log_folder(store)).into_iter().flatten().flatten().map(|file| file.path());
    let times = files.chain([store.to_owned()]).filter_map(|file| file.metadata().ok()?.modified().ok());
    times.max()?.try_into().ok()
}

pub async fn run(replica: Replica, jobs: JobStore, stop: CancellationToken) -> Result<(), BoxError> {
    let work = async {
        let mut next_transfer = Instant::now();
        loop {
            // No clock announces that it was set.
            tokio::time::sleep(INTERVAL).await;
            replica.clock.read();
            if !jobs.leads() {
                continue;
            }
            if replica.clock.with(|keeper| keeper.is_outvoted()) && Instant::now() >= next_transfer {
                next_transfer = Instant::now() + TRANSFER_PAUSE;
                let (agreeing, members) = (replica.clock.with(|keeper| keeper.agreeing()), replica.node.members());
                let agrees = |name: &str| agreeing.iter().any(|id| members.get(id).is_some_and(|it| it.name == name));
                replica.node.step_aside(agrees).await;
            } else if let Some(from) = replica.clock.take_setback() {
                match rewind(&jobs).await {
                    Ok(0) => {}
                    Ok(jobs) => tracing::warn!(jobs, %from, "the time has gone back: jobs are planned again"),
                    // It is tried again if this replica leads.
                    Err(_) => replica.clock.has_shown(from),
                }
            }
        }
    };
    stop.run_until_cancelled(work).await.unwrap_or(Ok(()))
}

/// Returns the number of jobs that had been planned too late.
async fn rewind(jobs: &JobStore) -> Result<usize, Refusal> {
    let (mut next, mut count) = (Some(Arc::default()), 0);
    while let Some(from) = next {
        let now = jobs.now();
        let (records, rest) = jobs.search(move |jobs| Ok(rewound(jobs, &from, now))).await?;
        next = rest;
        count += records.len();
        if !records.is_empty() {
            jobs.write(records).await?;
        }
    }
    Ok(count)
}

/// The records for some jobs from the key `from` on, and the key after them.
fn rewound(jobs: &JobView, from: &Arc<str>, now: Timestamp) -> (Vec<JobRecord>, Option<Arc<str>>) {
    let (mut records, mut size) = (Vec::new(), 0);
    for (number, job) in jobs.list_from(&Selection::default(), from).enumerate() {
        if number == AT_ONCE || size > SIZE_AT_ONCE {
            return (records, Some(job.spec.key.clone()));
        }
        if let progress @ Some(_) = job.spec.plan.rewound(&job.progress, now, MAX_CLOCK_SKEW) {
            size += job.inline_size();
            records.push(JobRecord::Settle { key: job.spec.key.clone(), trigger: job.trigger(), progress });
        }
    }
    (records, None)
}
