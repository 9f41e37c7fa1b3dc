//! The interface through which request handlers read and write jobs. Most methods work only on the leader, and fail
//! with `Refusal::NotLeading` elsewhere.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use parking_lot::Mutex;
use raft::Leadership;
use runtime::log_limiter::LogLimiter;

use crate::core::{
    Destination, Job, JobRecord, JobView, Jobs, MAX_INLINE, RequestId, Selection, Sizes, Spec, UploadId, may_repeat,
};
use crate::grpc::status::Refusal;
use crate::hub::{HubHandle, Input, MAX_WRITE};
use crate::replica::Replica;
use crate::storage::limits::Limits;
use crate::storage::replicated_state::ApplyResult;

/// Maximum number of jobs that a bulk deletion removes in one batch. Other requests are served between batches.
const AT_ONCE: usize = 1000;
/// Size in bytes of the jobs after which a batch of a bulk deletion is closed.
const SIZE_AT_ONCE: usize = 4 << 20;
/// How long a follower that must deliver a job waits for that job to be replicated to its own store.
const ARRIVAL_TIMEOUT: Duration = Duration::from_secs(30);
/// Interval at which the follower checks for the job during `ARRIVAL_TIMEOUT`.
const ARRIVAL_CHECK: Duration = Duration::from_millis(10);

/// A handle for reading and writing jobs. All clones use the same store.
#[derive(Clone)]
pub struct JobStore {
    replica: Replica,
    hub: HubHandle,
    limits: Limits,
    /// The uploads (contents of large jobs, written in parts) whose requests are still running on this replica.
    uploads: Arc<Mutex<HashSet<UploadId>>>,
    request: Option<RequestId>,
    /// Limits log lines by namespace.
    log: Arc<LogLimiter<String>>,
}

/// A guard that keeps the parts of an upload from being discarded as unused.
struct Uploading<'a>(&'a JobStore, UploadId);

impl Drop for Uploading<'_> {
    fn drop(&mut self) {
        self.0.uploads.lock().remove(&self.1);
    }
}

impl JobStore {
    pub fn new(replica: Replica, hub: HubHandle, limits: Limits) -> Self {
        Self { replica, hub, limits, uploads: Arc::default(), request: None, log: LogLimiter::strict().into() }
    }

    /// Returns a handle whose writes carry the id `request`, so that retries of that request change each job at most
    /// once.
    #[must_use]
    pub fn once(&self, request: Option<RequestId>) -> Self {
        Self { request, ..self.clone() }
    }

    pub fn limits(&self) -> &Limits {
        &self.limits
    }

    /// The current time for schedules, which may differ from a wall clock that is not trusted.
    pub fn now(&self) -> Timestamp {
        self.replica.clock.read().clock
    }

    /// Whether this replica is the leader and has all jobs, including those of upstream's scheduler.
    pub fn leads(&self) -> bool {
        self.replica.leads() && self.replica.machine.with(|state| state.is_complete())
    }

    /// Waits until this replica does not lead.
    pub async fn until_not_leading(&self) {
        let mut leadership = self.replica.node.leadership();
        // An error means that Raft has stopped, and then this replica does not lead either.
        drop(leadership.wait_for(|now| !matches!(now, Leadership::Leading { .. })).await);
    }

    /// Calls `look` with all jobs, under a lock that keeps records from being applied. Fails unless this replica leads.
    pub fn read<T>(&self, look: impl FnOnce(&Jobs) -> T) -> Result<T, Refusal> {
        let seen = self.replica.machine.with(|state| {
            let seen = look(state.jobs());
            state.jobs().check().map(|()| seen)
        })?;
        // Checked afterwards, because the lease may have expired before the jobs were read.
        if self.leads() { Ok(seen) } else { Err(Refusal::NotLeading) }
    }

    /// Calls `look` with a snapshot of the jobs, on a thread that may wait for the disk. Fails unless this replica
    /// leads.
    pub async fn search<T: Send + 'static>(
        &self,
        look: impl FnOnce(&JobView) -> Result<T, Refusal> + Send + 'static,
    ) -> Result<T, Refusal> {
        self.search_in(self.read(Jobs::view)?, look).await
    }

    async fn search_in<T: Send + 'static>(
        &self,
        jobs: JobView,
        look: impl FnOnce(&JobView) -> Result<T, Refusal> + Send + 'static,
    ) -> Result<T, Refusal> {
        let search = move || {
            let jobs = jobs.apart();
            let found = look(&jobs);
            jobs.check()?;
            found
        };
        self.replica.compute(search).await.map_err(|_| Refusal::Closing)?
    }

    /// Total bytes of the jobs of an app or actor type, according to this replica's store. Also works on a follower.
    pub fn size_of(&self, destination: &Destination) -> usize {
        self.replica.machine.with(|state| state.jobs().size_of(destination))
    }

    /// Whether a sidecar is connected for any job of the namespace. `None` if this replica does not know all streams.
    pub async fn is_served(&self, namespace: Arc<str>) -> Option<bool> {
        let of_namespace =
            move |jobs: &JobView| Ok(jobs.destinations().filter(|it| it.namespace == namespace).collect());
        let destinations: Vec<Destination> = self.search(of_namespace).await.ok()?;
        Some(destinations.len() > self.hub.unserved(destinations).await?.len())
    }

    /// Size in bytes of the content of a job that is stored in parts, according to this replica's store. `None` for
    /// other jobs.
    pub fn upload_size(&self, key: &str) -> Option<usize> {
        let jobs = self.replica.machine.with(|state| state.jobs().apart());
        Some(jobs.get(key)?.spec.upload?.size)
    }

    /// Ids of the replicas that vote and answer the leader.
    pub fn live_replicas(&self) -> Result<Vec<String>, Refusal> {
        let (node, missing) = (&self.replica.node, self.replica.node.status().missing);
        let live =
            node.members().into_values().map(|member| member.name).filter(|name| !missing.contains(name)).collect();
        if self.leads() { Ok(live) } else { Err(Refusal::NotLeading) }
    }

    /// The job with this key, with its whole content.
    pub async fn get(&self, key: &str) -> Result<Option<Arc<Job>>, Refusal> {
        let key = key.to_owned();
        self.search(move |jobs| Ok(jobs.get(&key).and_then(|job| jobs.whole(job)))).await
    }

    /// Whether the stored job with the key of `new` was probably created by an earlier attempt of the same call.
    /// Sidecars cancel and retry their calls when the list of replicas changes.
    pub async fn is_repeated(&self, new: &Spec) -> Result<bool, Refusal> {
        Ok(self.hub.sidecars_reconnect() && self.get(&new.key).await?.is_some_and(|job| may_repeat(new, &job.spec)))
    }

    /// Returns the record that deletes the job with this key, if the job is stored only for retries that upstream would
    /// not make. Upstream would have deleted it by now, so its app may use the name again.
    pub async fn removal_if_kept_for_retries(&self, key: Arc<str>) -> Result<Option<JobRecord>, Refusal> {
        let now = self.now();
        self.search(move |jobs| {
            let kept = jobs.get(&key).filter(|job| job.spec.plan.is_kept_for_retries(&job.progress, now));
            Ok(kept.map(|job| JobRecord::Settle { key, trigger: job.trigger(), progress: None }))
        })
        .await
    }

    /// Lists the selected jobs in the order of their keys, passing each with its whole content through `convert`. Fails
    /// if they are too large to hold in memory.
    pub async fn list<T: Send + 'static>(
        &self,
        selection: Selection,
        convert: impl Fn(Arc<Job>) -> T + Send + 'static,
    ) -> Result<Vec<T>, Refusal> {
        let max = self.limits.in_memory;
        self.search(move |jobs| {
            let (mut found, mut size) = (Vec::new(), 0);
            for job in jobs.list(&selection) {
                size += job.spec.size();
                if size > max {
                    return Err(Refusal::LongList { max });
                }
                found.extend(jobs.whole(job).map(&convert));
            }
            Ok(found)
        })
        .await
    }

    /// Deletes the selected jobs in batches, and calls `deleted` with each one. The jobs that it gets may lack their
    /// content.
    pub async fn delete(&self, selection: &Selection, mut deleted: impl FnMut(Arc<Job>)) -> Result<(), Refusal> {
        let mut next = Some(Arc::<str>::from(&*selection.prefix));
        while let Some(from) = next.take() {
            let selection = selection.clone();
            let portion = self.search(move |jobs| {
                let (mut records, mut size) = (Vec::new(), 0);
                for job in jobs.list_from(&selection, &from) {
                    if records.len() == AT_ONCE || size > SIZE_AT_ONCE {
                        return Ok((records, Some(job.spec.key.clone())));
                    }
                    size += job.spec.inline_size();
                    records.push(JobRecord::Delete(job.spec.key.clone()));
                }
                Ok((records, None))
            });
            let (records, rest) = portion.await?;
            if !records.is_empty() {
                let changes = self.write(records).await?.into_iter().flatten().flatten();
                changes.filter_map(|change| change.before).for_each(&mut deleted);
            }
            next = rest;
        }
        Ok(())
    }

    /// Writes the records in one log entry, and returns the result of each: a `Put` may fail alone because its job
    /// exists. Refuses all records if a new job exceeds a size limit or quota. New jobs skip a long backlog of ticks.
    ///
    /// The content of large jobs is written first, in parts that are interleaved with the records of other requests.
    pub async fn write(&self, mut records: Vec<JobRecord>) -> Result<Vec<ApplyResult>, Refusal> {
        if !self.leads() {
            return Err(Refusal::NotLeading);
        }
        if let Some(request) = self.request {
            records = records.into_iter().map(|record| record.once(request)).collect();
        }
        self.skip_backlogs(&mut records);
        let size = |record: &JobRecord| record.spec().map_or(0, |spec| spec.content.len());
        records.iter().try_for_each(|record| self.limits.check_job(size(record)))?;
        let are_too_many = records.iter().map(size).sum::<usize>() > MAX_WRITE / 2;
        let inline = if are_too_many { MAX_INLINE.min(MAX_WRITE / 2 / records.len()) } else { MAX_INLINE };
        let mut uploads = Vec::new();
        if records.iter().any(|record| size(record) > inline) {
            let (specs, quotas) = (records.iter().filter_map(JobRecord::spec), self.limits.quotas());
            self.read(|jobs| jobs.make_room(specs.map(|spec| &**spec), &mut Sizes::default(), &quotas))??;
            for record in &mut records {
                if size(record) > inline {
                    uploads.push(self.upload(record).await?);
                }
            }
        }
        self.hub.write(&records).await
    }

    fn skip_backlogs(&self, records: &mut [JobRecord]) {
        let now = self.now();
        for record in records {
            if record.skip_backlog(now)
                && let Some(left_out) = self.log.next(record.namespace().into())
            {
                tracing::info!(
                    key = record.key(),
                    left_out,
                    "job skips its ticks from before it was scheduled or restored"
                );
            }
        }
    }

    async fn upload(&self, put: &mut JobRecord) -> Result<Uploading<'_>, Refusal> {
        let uploading = Uploading(self, UploadId(rand::random()));
        self.uploads.lock().insert(uploading.1);
        for part in put.take_parts(uploading.1) {
            self.hub.write(&[part]).await?;
        }
        Ok(uploading)
    }

    /// Signals that an import is running. Until it has ended, imported jobs whose counters of finished ticks may still
    /// arrive are not delivered.
    pub async fn importing(&self) {
        self.hub.send(Input::Importing).await;
    }

    /// Removes the parts of requests that ended before their job was stored.
    pub async fn discard_unused_uploads(&self) -> Result<(), Refusal> {
        let mut unused: Vec<_> = self.read(|jobs| jobs.unused_uploads().collect())?;
        unused.retain(|id| !self.uploads.lock().contains(id));
        for id in unused {
            self.hub.write(&[JobRecord::Discard(id)]).await?;
        }
        Ok(())
    }

    /// Returns the job with its whole content from this replica's store, for a delivery. Also works on a follower,
    /// which first waits until its log has caught up. `None` if the job was replaced or deleted since.
    pub async fn fetch(&self, job: Arc<Job>) -> Result<Option<Arc<Job>>, Refusal> {
        let arrived = async {
            loop {
                let jobs = self.replica.machine.with(|state| state.jobs().view());
                if jobs.last_version() >= job.version {
                    return jobs;
                }
                // Poll, because only the hub is notified when entries are applied.
                tokio::time::sleep(ARRIVAL_CHECK).await;
            }
        };
        let jobs = tokio::time::timeout(ARRIVAL_TIMEOUT, arrived).await.map_err(|_| Refusal::Behind)?;
        self.search_in(jobs, |jobs| Ok(jobs.whole(job))).await
    }
}
