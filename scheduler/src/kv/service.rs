//! Implements etcd's KV API on the stored jobs, for the `dapr` CLI. Clients see each job as upstream's two records: the
//! job itself, and a counter of its finished ticks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use jiff::{SignedDuration, Timestamp};
use prost::Message as _;
use proto::etcd::kv_server::Kv;
use proto::etcd::request_op::Request as Operation;
use proto::etcd::response_op::Response as Outcome;
use proto::etcd::{
    DeleteRangeRequest, DeleteRangeResponse, PutRequest, PutResponse, RangeRequest, RangeResponse, ResponseHeader,
    ResponseOp, TxnRequest, TxnResponse,
};
use proto::scheduler::v1::StoredCounter;
use tonic::{Request, Response, Status};

use super::key_range::{Folder, KeyRange, Keys, selection};
use super::refusal::EtcdError;
use super::stored::{self, Unusable, UpstreamJob};
use super::{JobTable, listing};
use crate::core::{Existing, Job, JobRecord, JobView};
use crate::grpc::request_id::request_id;

/// Maximum number of operations in a transaction, as in etcd. `dapr scheduler import` sends batches of this size.
const MAX_OPERATIONS: usize = 128;

/// Minimum time from the import of a job without a counter to its first delivery. If this delays the job, the
/// dispatcher also holds it back until the import has ended. An import sends all jobs before the first counter, and
/// without its counter a job would repeat its finished ticks.
const COUNTER_DELAY: SignedDuration = SignedDuration::from_secs(10);

/// The key prefix under which each running replica has a key. Upstream's tests wait for these keys.
const REPLICAS: &str = "dapr/leadership/";

/// etcd's service `etcdserverpb.KV`, for `dapr scheduler`.
#[derive(Debug)]
pub struct KvService<T> {
    table: T,
}

/// The records of one job in a transaction.
#[derive(Default)]
struct JobRecords {
    job: Option<Vec<u8>>,
    counter: Option<Vec<u8>>,
}

/// What a deletion has removed.
#[derive(Default)]
struct Deleted {
    jobs: usize,
    counters: usize,
    /// The deleted jobs, if the client has asked for the previous values.
    kept: Vec<Arc<Job>>,
}

impl<T: JobTable> KvService<T> {
    pub fn new(table: T) -> Self {
        Self { table }
    }

    fn once<Q>(&self, request: &Request<Q>) -> Self {
        Self::new(self.table.once(request_id(request)))
    }

    async fn read(&self, request: &RangeRequest) -> Result<RangeResponse, EtcdError> {
        if request.revision != 0 {
            return Err(EtcdError::OldRevision);
        }
        if request.sort_target != 0 {
            return Err(EtcdError::Order);
        }
        let replicas: BTreeSet<_> =
            self.table.replicas()?.into_iter().map(|id| format!("{REPLICAS}{id}").into_bytes()).collect();
        let (limit, request) = (listing::limit(request), request.clone());
        let list = move |jobs: &JobView, max| listing::list(&request, jobs, replicas.into_iter(), max);
        let (kvs, count) = self.table.search(list).await?;
        Ok(RangeResponse { header: HEADER, kvs, more: count > limit, count: number(count) })
    }

    async fn put_all(&self, requests: Vec<PutRequest>) -> Result<Vec<PutResponse>, EtcdError> {
        let responses = vec![PutResponse { header: HEADER }; requests.len()];
        let now = self.table.now();
        let mut records = Vec::new();
        for (key, stored) in group_by_job(requests)? {
            let known = if stored.job.is_none() { self.table.job(&key).await? } else { None };
            let change = change(&key, &stored, known, now);
            records.extend(change.map_err(|reason| EtcdError::Record { key, reason })?);
        }
        if !records.is_empty() {
            self.table.write(records).await?;
        }
        Ok(responses)
    }

    async fn delete_all(&self, requests: &[DeleteRangeRequest]) -> Result<Vec<DeleteRangeResponse>, EtcdError> {
        let ranges = requests.iter().map(|request| KeyRange::parse(&request.key, &request.range_end));
        let ranges: Vec<KeyRange> = ranges.collect::<Result<_, _>>()?;
        let jobs: Vec<&KeyRange> = ranges.iter().filter(|range| range.folder == Folder::Jobs).collect();
        // For each request, the index in `jobs` of the deletion with the same keys. A counter can be deleted only
        // together with its job.
        let deletions = ranges.iter().map(|range| jobs.iter().position(|deleted| deleted.keys == range.keys));
        let deletions: Vec<usize> = deletions.collect::<Option<_>>().ok_or(EtcdError::LoneCounter)?;
        let mut all_deleted = Vec::new();
        let are_kept = requests.iter().any(|request| request.prev_kv);
        for range in &jobs {
            all_deleted.push(self.delete(&range.keys, are_kept).await?);
        }
        let response = |((request, range), deletion): ((&DeleteRangeRequest, &KeyRange), usize)| {
            let Deleted { jobs, counters, kept } = &all_deleted[deletion];
            let reported = kept.iter().filter(|job| request.prev_kv && range.folder.has(job));
            let prev_kvs = reported.map(|job| range.folder.record(job)).collect();
            let deleted = number(if range.folder == Folder::Jobs { *jobs } else { *counters });
            DeleteRangeResponse { header: HEADER, deleted, prev_kvs }
        };
        Ok(requests.iter().zip(&ranges).zip(deletions).map(response).collect())
    }

    async fn delete(&self, keys: &Keys, are_kept: bool) -> Result<Deleted, EtcdError> {
        // Read the jobs first, because the content of a large job cannot be read after its deletion.
        let kept = if are_kept { self.select(keys).await? } else { Vec::new() };
        let mut deleted = Deleted { kept, ..Deleted::default() };
        let count = |job: Arc<Job>| {
            deleted.jobs += 1;
            deleted.counters += usize::from(Folder::Counters.has(&job));
        };
        match keys {
            Keys::One(key) => {
                let results = self.table.write(vec![JobRecord::Delete(key.as_str().into())]).await?;
                results.into_iter().flatten().flatten().filter_map(|change| change.before).for_each(count);
            }
            Keys::Prefix(prefix) => self.table.delete(&selection(prefix), count).await?,
        }
        Ok(deleted)
    }

    async fn select(&self, keys: &Keys) -> Result<Vec<Arc<Job>>, EtcdError> {
        Ok(match keys {
            Keys::One(key) => self.table.job(key).await?.into_iter().collect(),
            Keys::Prefix(prefix) => self.table.jobs(&selection(prefix)).await?,
        })
    }

    async fn transact(&self, request: TxnRequest) -> Result<TxnResponse, EtcdError> {
        if !request.compare.is_empty() {
            return Err(EtcdError::Conditions);
        }
        if request.success.len() > MAX_OPERATIONS {
            return Err(EtcdError::TooManyOperations);
        }
        let (mut reads, mut puts, mut deletions) = (Vec::new(), Vec::new(), Vec::new());
        for operation in request.success {
            match operation.request.ok_or(EtcdError::Mixed)? {
                Operation::RequestRange(request) => reads.push(request),
                Operation::RequestPut(request) => puts.push(request),
                Operation::RequestDeleteRange(request) => deletions.push(request),
            }
        }
        let outcomes: Vec<Outcome> = match (reads.is_empty(), puts.is_empty(), deletions.is_empty()) {
            (_, true, true) => {
                let mut found = Vec::new();
                for request in &reads {
                    found.push(Outcome::ResponseRange(self.read(request).await?));
                }
                found
            }
            (true, _, true) => self.put_all(puts).await?.into_iter().map(Outcome::ResponsePut).collect(),
            (true, true, _) => {
                self.delete_all(&deletions).await?.into_iter().map(Outcome::ResponseDeleteRange).collect()
            }
            _ => return Err(EtcdError::Mixed),
        };
        let responses = outcomes.into_iter().map(|outcome| ResponseOp { response: Some(outcome) }).collect();
        Ok(TxnResponse { header: HEADER, succeeded: true, responses })
    }
}

fn group_by_job(requests: Vec<PutRequest>) -> Result<BTreeMap<String, JobRecords>, EtcdError> {
    let mut jobs = BTreeMap::<String, JobRecords>::new();
    for PutRequest { key, value, lease } in requests {
        if lease != 0 {
            return Err(EtcdError::Lease);
        }
        let KeyRange { folder, keys: Keys::One(key) } = KeyRange::parse(&key, &[])? else {
            return Err(EtcdError::Range);
        };
        let records = jobs.entry(key).or_default();
        match folder {
            Folder::Jobs => records.job = Some(value),
            Folder::Counters => records.counter = Some(value),
        }
    }
    Ok(jobs)
}

/// Converts the puts for one job to a record for the log. A counter on its own updates the progress of `known`, the
/// stored job. It is ignored as a leftover of an earlier job if no job is stored, or if no tick would follow it.
fn change(
    key: &str,
    records: &JobRecords,
    known: Option<Arc<Job>>,
    now: Timestamp,
) -> Result<Option<JobRecord>, Unusable> {
    let counter = records.counter.as_deref().map(StoredCounter::decode).transpose()?;
    let Some(job) = &records.job else {
        let Some((job, counter)) = known.zip(counter) else { return Ok(None) };
        let progress = stored::progress(&job.spec.plan, stored::read_counter(&counter));
        let progress = progress.map(|progress| job.spec.plan.without_backlog(&progress, now).unwrap_or(progress));
        let settle = |progress| JobRecord::Settle { key: key.into(), trigger: job.trigger(), progress: Some(progress) };
        return Ok(progress.map(settle));
    };
    let job = UpstreamJob::read(key, job)?;
    let mut progress = job.progress(counter.as_ref());
    if let (None, Some(progress)) = (counter, &mut progress) {
        progress.due = progress.due.max(now.checked_add(COUNTER_DELAY).unwrap_or(now));
    }
    Ok(Some(JobRecord::Put { spec: job.spec.into(), progress, existing: Existing::Replace, request: None }))
}

/// Clients of etcd require a header, but the CLI does not read its fields.
const HEADER: Option<ResponseHeader> = Some(ResponseHeader { cluster_id: 0, member_id: 0, revision: 0, raft_term: 0 });

fn number(count: usize) -> i64 {
    count.try_into().unwrap_or(i64::MAX)
}

#[tonic::async_trait]
impl<T: JobTable> Kv for KvService<T> {
    async fn range(&self, request: Request<RangeRequest>) -> Result<Response<RangeResponse>, Status> {
        Ok(Response::new(self.read(request.get_ref()).await?))
    }

    async fn put(&self, request: Request<PutRequest>) -> Result<Response<PutResponse>, Status> {
        let mut responses = self.once(&request).put_all(vec![request.into_inner()]).await?;
        Ok(Response::new(responses.remove(0)))
    }

    async fn delete_range(
        &self,
        request: Request<DeleteRangeRequest>,
    ) -> Result<Response<DeleteRangeResponse>, Status> {
        let mut responses = self.once(&request).delete_all(&[request.into_inner()]).await?;
        Ok(Response::new(responses.remove(0)))
    }

    async fn txn(&self, request: Request<TxnRequest>) -> Result<Response<TxnResponse>, Status> {
        Ok(Response::new(self.once(&request).transact(request.into_inner()).await?))
    }
}
