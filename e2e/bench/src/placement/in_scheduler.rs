//! Sidecars of 1.19 join three schedulers that place actors. All connect to the replica that the list of hosts names.
//! They have no streams for jobs, so the figures are those of placement and of the idle replicas.

use std::time::Duration;

use anyhow::{Context, Result, bail};
use identity::client::channel;
use proto::scheduler::v1::scheduler_client::SchedulerClient;
use proto::scheduler::v1::watch_jobs_request::WatchJobRequestType;
use proto::scheduler::v1::{WatchHostsRequest, WatchJobsRequest, WatchJobsRequestInitial};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_stream::StreamExt as _;

use super::joins::{Joined, Joining, SETTLE};
use super::protocol::Protocol;
use super::sidecar::{Arrivals, Sidecars};
use crate::load::{APP_ID, NAMESPACE, load_runtime};
use crate::scheduler::replicas::Replicas;
use crate::server::ServerCommand;
use crate::sides::{Programs, Side};

/// Time limit for the replicas to name a leader.
const NAMED: Duration = Duration::from_mins(1);
/// How long the leader runs before the sidecars come.
const RUNNING: Duration = Duration::from_secs(5);

/// `window`: the coalescing window.
pub fn join(programs: &Programs, side: Side, window: &str, count: usize, arrivals: Arrivals) -> Result<Joined> {
    let window = format!("--placement-disseminate-coalesce-window={window}");
    let placing = |command: ServerCommand| command.flag("--placement-enabled=true").flag(&window);
    load_runtime()?.block_on(async {
        let replicas = Replicas::start_with(programs, side, placing).await?;
        let (addresses, mut job_streams) = (replicas.addresses(), JoinSet::new());
        for address in &addresses {
            job_streams.spawn(watch_jobs(address.clone()));
        }
        let mut leader = String::new();
        // Each of upstream's replicas decides alone, and the leader serves only after it has named itself.
        for address in &addresses {
            leader = timeout(NAMED, named_leader(address)).await.context("no replica leads placement").flatten()?;
        }
        // A leader that has only just started collects sidecars before its first table.
        tokio::time::sleep(RUNNING).await;
        Joining::start(count, Sidecars::new(Protocol::Scheduler, leader.parse()?, arrivals)).settled(SETTLE).await
    })
}

/// Keeps a stream for jobs open. Upstream names a leader only if it has one from a sidecar of 1.19.
async fn watch_jobs(address: String) -> Result<()> {
    let (app_id, namespace) = (APP_ID.into(), NAMESPACE.into());
    let initial =
        WatchJobsRequestInitial { app_id, namespace, supports_scheduler_placement: true, ..Default::default() };
    let first = WatchJobsRequest { watch_job_request_type: Some(WatchJobRequestType::Initial(initial)) };
    let mut client = SchedulerClient::new(channel(&address, None)?);
    let mut jobs = client.watch_jobs(tokio_stream::once(first).chain(tokio_stream::pending())).await?.into_inner();
    while jobs.message().await?.is_some() {}
    Ok(())
}

async fn named_leader(address: &str) -> Result<String> {
    let mut client = SchedulerClient::new(channel(address, None)?);
    let mut lists = client.watch_hosts(WatchHostsRequest {}).await?.into_inner();
    while let Some(list) = lists.message().await? {
        if let Some(leader) = list.hosts.into_iter().find(|host| host.leader) {
            return Ok(leader.address);
        }
    }
    bail!("{address} has ended its list of hosts")
}
