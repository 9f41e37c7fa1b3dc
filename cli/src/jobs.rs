//! Reads jobs from the scheduler through its etcd client port, the one that the CLI command `dapr scheduler` uses. That
//! port listens only on the pod's localhost, so it is reached by port forwarding.
//!
//! On the same port, this project's scheduler has an inspection API. It reports what the job records lack, such as the
//! jobs that were given up because their retries were exhausted.

use std::collections::BTreeSet;

use futures::future::join_all;
use proto::etcd::kv_client::KvClient;
use proto::etcd::{RangeRequest, RangeResponse};
use proto::jobs::v1::inspector_client::InspectorClient;
use proto::jobs::v1::{InspectRequest, Inspection};
use tonic::Status;
use tonic::transport::Channel;

use crate::cluster::{Cluster, Run};
use crate::control_plane;
use crate::core::facts::log::Log;
use crate::core::facts::pod::Pod;
use crate::core::facts::role::Role;
use crate::core::facts::seen::{Seen, Unseen};
use crate::core::jobs::{COUNTERS, JOBS, Jobs, Records};
use crate::failure::root_cause;
use crate::forward::Port;

/// Default for the max number of jobs that are read per key prefix.
pub const LIMIT: u32 = 10_000;
/// The fraction of the remaining time for a secondary request, such as inspecting the replicas or reading logs.
const TIME_SHARE: f32 = 0.3;
/// Max number of sidecars whose logs are searched for the errors of jobs that were given up.
const LOGS: usize = 32;

async fn channel(cluster: &Cluster, pod: &Pod) -> Seen<Channel> {
    let container = pod.running().ok_or_else(|| Unseen::Failed(format!("{} does not run", pod.name)))?;
    Port { pod, number: container.port("--etcd-client-port", 2379) }.channel(cluster).await
}

/// Connects to the first scheduler replica that can be reached. Any replica will do, because each forwards requests to
/// the leader.
pub async fn scheduler(cluster: &Cluster) -> Seen<Channel> {
    first_reached(cluster, &control_plane::pods(cluster, Role::Scheduler).await?).await
}

async fn first_reached(cluster: &Cluster, pods: &[Pod]) -> Seen<Channel> {
    let mut failure = Unseen::Failed(format!("no scheduler runs in the namespace {}", cluster.dapr_namespace()));
    for pod in pods.iter().filter(|pod| pod.running().is_some()) {
        match channel(&cluster.within_part(0.5), pod).await {
            Ok(channel) => return Ok(channel),
            Err(reason) => failure = reason,
        }
    }
    Err(failure)
}

pub fn explained(status: &Status) -> String {
    std::error::Error::source(status).map_or_else(
        || format!("the scheduler answers: {}", status.message()),
        |cause| format!("the connection to the scheduler has failed: {}", root_cause(cause)),
    )
}

async fn range(client: &mut KvClient<Channel>, prefix: String, limit: u32) -> Seen<RangeResponse> {
    let key = prefix.into_bytes();
    let mut range_end = key.clone();
    *range_end.last_mut().expect("it begins with a folder") += 1;
    // Payloads are not needed. Upstream's scheduler ignores `without_payloads`, and sends them anyway.
    let request =
        RangeRequest { key, range_end, limit: limit.into(), without_payloads: true, ..RangeRequest::default() };
    client.range(request).await.map(tonic::Response::into_inner).map_err(|status| Unseen::Failed(explained(&status)))
}

/// Connects to every ready replica of this project's scheduler. Upstream's replicas are left out, because they have no
/// inspection API. If there is none to ask, the only entry says why.
async fn inspectors(cluster: &Cluster, pods: &[Pod]) -> Vec<Seen<Channel>> {
    let ready = pods.iter().filter(|pod| pod.is_ready && pod.is_ours);
    let channels = join_all(ready.map(|pod| channel(cluster, pod))).await;
    let is_upstreams = pods.iter().any(|pod| pod.is_ready);
    let why =
        if is_upstreams { "upstream's scheduler does not report them" } else { "no replica of the scheduler is ready" };
    if channels.is_empty() { vec![Err(Unseen::Failed(why.into()))] } else { channels }
}

/// Sends the inspection request to all replicas. Returns the answers, and the reason if any is missing.
async fn inspect(
    cluster: &Cluster,
    replicas: Vec<Seen<Channel>>,
    request: &InspectRequest,
) -> (Vec<Inspection>, Option<String>) {
    let ask = |replica: Seen<Channel>| {
        cluster.in_time(async move {
            let answer =
                InspectorClient::new(replica?).max_decoding_message_size(usize::MAX).inspect(request.clone()).await;
            answer.map(tonic::Response::into_inner).map_err(|status| Unseen::Failed(explained(&status)))
        })
    };
    let answers = join_all(replicas.into_iter().map(ask)).await;
    let failure = answers.iter().find_map(|answer| answer.as_ref().err()).map(ToString::to_string);
    (answers.into_iter().flatten().collect(), failure)
}

/// Asks the scheduler whether the sidecars of the namespace locate actors by rendezvous hashing rather than by the hash
/// ring. The error says why that is not known.
pub async fn is_rendezvous(cluster: &Cluster, namespace: &str) -> Result<bool, String> {
    let (brief, request) =
        (cluster.within_part(TIME_SHARE), InspectRequest { prefixes: Vec::new(), namespace: namespace.into() });
    let pods = control_plane::pods(&brief, Role::Scheduler).await.map_err(|reason| reason.to_string())?;
    let (answers, failure) = inspect(cluster, inspectors(&brief, &pods).await, &request).await;
    answers.first().map(|answer| answer.is_rendezvous).ok_or_else(|| failure.unwrap_or_default())
}

async fn records(cluster: &Cluster, pods: &[Pod], prefixes: &[String], limit: u32) -> Seen<Vec<Records>> {
    let mut client = KvClient::new(first_reached(cluster, pods).await?).max_decoding_message_size(usize::MAX);
    let ask = async {
        let mut all = Vec::new();
        for prefix in prefixes {
            // Read the counters before the jobs. Otherwise a job that finishes between the two reads would appear
            // without its counter, and seem late.
            let now = jiff::Timestamp::now();
            let counters = range(&mut client, format!("{COUNTERS}{prefix}"), limit).await?.kvs;
            let jobs = range(&mut client, format!("{JOBS}{prefix}"), limit).await?;
            all.push(Records { total: jobs.count.try_into().unwrap_or_default(), jobs: jobs.kvs, counters, now });
        }
        Ok(all)
    };
    cluster.in_time(ask).await
}

/// Reads at most `limit` jobs for each key prefix, and the jobs that were given up.
pub async fn read(cluster: &Cluster, prefixes: &[String], limit: u32) -> Seen<Jobs> {
    let pods = control_plane::pods(cluster, Role::Scheduler).await?;
    let brief = cluster.within_part(TIME_SHARE);
    let (records, replicas) =
        tokio::join!(Box::pin(records(cluster, &pods, prefixes, limit)), Box::pin(inspectors(&brief, &pods)));
    let (records, request) = (records?, InspectRequest { prefixes: prefixes.to_vec(), namespace: String::new() });
    // Inspect the replicas after reading the records, so that their answers cover every tick that the records count.
    let (inspections, given_up_not_known) = inspect(&cluster.within_part(TIME_SHARE), replicas, &request).await;
    Ok(Jobs { given_up_not_known, ..Jobs::new(&records, &inspections) })
}

/// Like [`read`], but adds the last error to each job that was given up, if the log of one of its app's sidecars still
/// has it.
pub async fn read_with_errors(cluster: &Cluster, scope: Option<&str>, prefixes: &[String], limit: u32) -> Seen<Jobs> {
    let mut jobs = read(cluster, prefixes, limit).await?;
    if jobs.given_up.is_empty() {
        return Ok(jobs);
    }
    let cluster = &cluster.within_part(TIME_SHARE);
    let apps: BTreeSet<_> = jobs.given_up.iter().map(|job| (job.namespace.clone(), Some(job.app_id.clone()))).collect();
    let mut pods = cluster.app_pods(scope).await.unwrap_or_default();
    pods.retain(|pod| pod.running().is_some() && apps.contains(&(pod.namespace.clone(), pod.app_id.clone())));
    pods.truncate(LOGS);
    let logs: Vec<Seen<Log>> = join_all(pods.iter().map(|pod| cluster.log(pod, Run::Last))).await;
    for job in &mut jobs.given_up {
        let is_its = |pod: &Pod| pod.namespace == job.namespace && pod.app_id.as_ref() == Some(&job.app_id);
        let own = pods.iter().zip(&logs).filter(|(pod, _)| is_its(pod)).filter_map(|(_, log)| log.as_ref().ok());
        job.error = job.error_in(own);
    }
    Ok(jobs)
}
