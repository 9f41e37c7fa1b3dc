//! Reads and writes a scheduler's jobs through the etcd API, which both upstream's scheduler and this project's offer.
//! The API for sidecars cannot be used, because it would require the identity of each app.

use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use job_backup::upstream::Record;
use proto::etcd::compare::Target;
use proto::etcd::kv_client::KvClient;
use proto::etcd::request_op::Request;
use proto::etcd::{
    Compare, DeleteRangeRequest, KeyValue, PutRequest, RangeRequest, RangeResponse, RequestOp, TxnRequest,
};
use tokio::time::timeout;
use tonic::transport::Channel;
use tonic::{Code, Response, Status};

use crate::cluster::Cluster;
use crate::core::facts::role::Role;
use crate::core::jobs::{COUNTERS, JOBS};
use crate::{control_plane, jobs};

const TIMEOUT: Duration = Duration::from_mins(1);
/// Number of job names per page of a listing. It is large because etcd scans all remaining keys for each page.
const PAGE: i64 = 10_000;
/// Substrings of the errors with which etcd, gRPC or this project's scheduler reject a single job, for example for its
/// size. Other jobs can still be stored after such an error.
const UNFIT: [&str; 4] = ["too large", "larger than max", "is above the limit", "cannot be stored"];

pub struct Etcd {
    client: KvClient<Channel>,
    pub is_upstreams: bool,
}

/// The result of creating a job: it was stored, it exists already, or the scheduler rejects this job (`Unfit`).
pub enum Stored {
    Yes,
    Exists,
    Unfit,
}

fn key(folder: &str, name: &[u8]) -> Vec<u8> {
    [folder.as_bytes(), name].concat()
}

/// A request for the range from the key `first` through the last job.
fn jobs_from(first: Vec<u8>) -> RangeRequest {
    // `0` is the ASCII character after `/`, so the range ends just past all keys with the jobs' prefix.
    RangeRequest { key: first, range_end: key(JOBS.trim_end_matches('/'), b"0"), ..RangeRequest::default() }
}

/// A transaction that runs `requests` only if the job's key has this etcd version. The version counts the writes since
/// the key was created, so 0 means that the job does not exist.
fn if_version(name: &[u8], version: i64, requests: impl IntoIterator<Item = Request>) -> TxnRequest {
    let compare = Compare { key: key(JOBS, name), target: Some(Target::Version(version)), ..Compare::default() };
    TxnRequest { compare: vec![compare], ..always(requests) }
}

/// A transaction that runs `requests` unconditionally.
fn always(requests: impl IntoIterator<Item = Request>) -> TxnRequest {
    let success = requests.into_iter().map(|request| RequestOp { request: Some(request) }).collect();
    TxnRequest { success, ..TxnRequest::default() }
}

async fn answer<T>(call: impl Future<Output = Result<Response<T>, Status>>) -> Result<Result<T, Status>> {
    let answer = timeout(TIMEOUT, call).await.context("the scheduler has not answered for a minute")?;
    Ok(answer.map(Response::into_inner))
}

fn explained<T>(answer: Result<T, Status>) -> Result<T> {
    answer.map_err(|status| anyhow!(jobs::explained(&status)))
}

impl Etcd {
    /// Wraps the connection, and detects whether the scheduler is upstream's. Pods of this project's scheduler may lack
    /// the label that identifies them, so unlabelled ones are probed with a conditional transaction, which only
    /// upstream's etcd accepts.
    pub async fn of(cluster: &Cluster, channel: Channel) -> Result<Self> {
        let mut client = KvClient::new(channel).max_decoding_message_size(usize::MAX);
        let pods = control_plane::pods(cluster, Role::Scheduler).await?;
        if pods.iter().all(|pod| pod.is_ours) {
            return Ok(Self { client, is_upstreams: false });
        }
        ensure!(
            !pods.iter().any(|pod| pod.is_ours),
            "only some pods of the scheduler are upstream's: wait until its rollout has ended"
        );
        let is_upstreams = match answer(client.txn(if_version(b"", 0, []))).await? {
            Err(status) if matches!(status.code(), Code::InvalidArgument | Code::Unimplemented) => false,
            other => explained(other).map(|_| true)?,
        };
        Ok(Self { client, is_upstreams })
    }

    async fn range(&self, request: RangeRequest) -> Result<RangeResponse> {
        explained(answer(self.client.clone().range(request)).await?)
    }

    pub async fn count(&self) -> Result<i64> {
        Ok(self.range(RangeRequest { count_only: true, ..jobs_from(key(JOBS, b"")) }).await?.count)
    }

    /// Lists the names of all jobs, page by page.
    pub async fn names(&self) -> Result<Vec<Vec<u8>>> {
        let (mut names, mut from) = (Vec::new(), key(JOBS, b""));
        loop {
            let page = self.range(RangeRequest { limit: PAGE, keys_only: true, ..jobs_from(from) }).await?;
            names.extend(page.kvs.iter().filter_map(|entry| entry.key.strip_prefix(JOBS.as_bytes()).map(Vec::from)));
            let Some(last) = page.kvs.last().filter(|_| page.more) else { return Ok(names) };
            from = [&last.key[..], &[0]].concat();
        }
    }

    async fn entry(&self, key: Vec<u8>) -> Result<Option<KeyValue>> {
        Ok(self.range(RangeRequest { key, ..RangeRequest::default() }).await?.kvs.pop())
    }

    /// Reads a job and its tick counter, and returns them with the etcd version of the job's key. `None` if the job
    /// does not exist.
    pub async fn get(&self, name: Vec<u8>) -> Result<Option<(Record, i64)>> {
        let counter = self.entry(key(COUNTERS, &name)).await?.map(|counter| counter.value);
        Ok(self.entry(key(JOBS, &name)).await?.map(|job| (Record { name, job: job.value, counter }, job.version)))
    }

    /// Deletes a job and its tick counter, unless the job has been overwritten since it had `version`.
    pub async fn delete(&self, name: &[u8], version: i64) -> Result<()> {
        let delete = |folder| {
            Request::RequestDeleteRange(DeleteRangeRequest { key: key(folder, name), ..DeleteRangeRequest::default() })
        };
        explained(answer(self.client.clone().txn(if_version(name, version, [JOBS, COUNTERS].map(delete)))).await?)
            .map(drop)
    }

    /// Stores a job unless it exists. Each job gets its own transaction: the keys of one transaction share an etcd
    /// revision, and upstream's scheduler tells jobs apart by their revisions.
    pub async fn create(&self, Record { name, job, counter }: Record) -> Result<Stored> {
        let put = |folder, value| Request::RequestPut(PutRequest { key: key(folder, &name), value, lease: 0 });
        let puts = counter.map(|counter| put(COUNTERS, counter)).into_iter().chain([put(JOBS, job)]);
        // This project's scheduler does not support conditional transactions, so check first whether the job exists.
        let lookup = RangeRequest { key: key(JOBS, &name), keys_only: true, ..RangeRequest::default() };
        if !self.is_upstreams && !self.range(lookup).await?.kvs.is_empty() {
            return Ok(Stored::Exists);
        }
        let transaction = if self.is_upstreams { if_version(&name, 0, puts) } else { always(puts) };
        match answer(self.client.clone().txn(transaction)).await? {
            Err(status) if UNFIT.iter().any(|text| status.message().contains(text)) => Ok(Stored::Unfit),
            other => Ok(if explained(other)?.succeeded { Stored::Yes } else { Stored::Exists }),
        }
    }
}
