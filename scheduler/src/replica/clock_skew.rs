//! The leader's response to wrong clocks. It transfers leadership if the other replicas outvote its own clock. After
//! the time has gone back, it reschedules the retries and recurring jobs that were planned while the time was ahead.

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
/// Minimum time between two attempts to transfer leadership, because each one pauses all jobs for a moment.
const TRANSFER_PAUSE: Duration = Duration::from_mins(1);
/// Maximum number of jobs that one batch of rescheduling examines.
const AT_ONCE: usize = 1000;
/// Size in bytes of the changed jobs after which a batch of rescheduling is closed.
const SIZE_AT_ONCE: usize = 1 << 20;

/// The latest modification time of the store's main file and log files. It shows how far the clock had advanced before
/// a restart.
pub fn last_write(store: &Path) -> Option<Timestamp> {
    let files = std::fs::read_dir(Store::log_folder(store)).into_iter().flatten().flatten().map(|file| file.path());
    let times = files.chain([store.to_owned()]).filter_map(|file| file.metadata().ok()?.modified().ok());
    times.max()?.try_into().ok()
}

pub async fn run(replica: Replica, jobs: JobStore, stop: CancellationToken) -> Result<(), BoxError> {
    let work = async {
        let mut next_transfer = Instant::now();
        loop {
            // Poll, because nothing announces that a clock was set.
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
                    Ok(jobs) => tracing::warn!(jobs, %from, "the clock was set back: due times of jobs are recomputed"),
                    // Record the clock's jump back again, so that the next round retries if this replica still leads.
                    Err(_) => replica.clock.has_shown(from),
                }
            }
        }
    };
    stop.run_until_cancelled(work).await.unwrap_or(Ok(()))
}

/// Reschedules the retries and recurring jobs whose due times were computed while the clock was ahead. Returns their
/// number. A first tick that has its own due time is not moved.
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

/// Examines one batch of jobs, starting at the key `from`. Returns the records that reschedule them, and the key at
/// which the next batch starts, if there is one.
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
