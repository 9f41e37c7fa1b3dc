//! Reads jobs from the scheduler's port for `dapr scheduler`, which listens on the pod's localhost.

use proto::etcd::kv_client::KvClient;
use proto::etcd::{RangeRequest, RangeResponse};
use tonic::Status;
use tonic::transport::Channel;

use crate::cluster::{Cluster, root_cause};
use crate::control_plane;
use crate::core::jobs::{COUNTERS, JOBS, Jobs};
use crate::core::seen::{Seen, Unseen};
use crate::core::service::Role;
use crate::forward::Port;

/// Jobs with one prefix that are read by default.
pub const LIMIT: u32 = 10_000;

/// A connection to the first replica that can be reached. Each passes requests to the leader.
pub async fn scheduler(cluster: &Cluster) -> Seen<Channel> {
    let mut failure = Unseen::Failed(format!("no scheduler runs in the namespace {}", cluster.dapr_namespace()));
    for pod in control_plane::pods(cluster, Role::Scheduler).await? {
        let Some(container) = pod.running() else { continue };
        match (Port { pod: &pod, number: container.port("--etcd-client-port", 2379) })
            .channel(&cluster.within_part(0.5))
            .await
        {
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
    // Upstream's scheduler and earlier releases send the payloads anyway.
    let request =
        RangeRequest { key, range_end, limit: limit.into(), without_payloads: true, ..RangeRequest::default() };
    client.range(request).await.map(tonic::Response::into_inner).map_err(|status| Unseen::Failed(explained(&status)))
}

/// At most `limit` jobs for each of the beginnings of keys.
pub async fn read(cluster: &Cluster, prefixes: &[String], limit: u32) -> Seen<Jobs> {
    let mut client = KvClient::new(scheduler(cluster).await?).max_decoding_message_size(usize::MAX);
    let ask = async {
        let mut all = Jobs::default();
        for prefix in prefixes {
            // In the other order, a job that ends meanwhile would lack its counter, and seem late.
            let now = jiff::Timestamp::now();
            let counters = range(&mut client, format!("{COUNTERS}{prefix}"), limit).await?;
            let jobs = range(&mut client, format!("{JOBS}{prefix}"), limit).await?;
            all.add(&jobs.kvs, &counters.kvs, jobs.count.try_into().unwrap_or_default(), now);
        }
        Ok(all)
    };
    cluster.in_time(ask).await
}
