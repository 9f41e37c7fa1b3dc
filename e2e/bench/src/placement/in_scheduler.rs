//! Sidecars of 1.19 join three schedulers that place actors. All connect to the replica that the list of hosts names.
//! They have no streams for jobs, so the figures are those of placement and of the idle replicas.

use std::time::Duration;

use anyhow::{Context, Result, bail};
use identity::client::channel;
use programs::progress::say;
use proto::scheduler::v1::scheduler_client::SchedulerClient;
use proto::scheduler::v1::watch_jobs_request::WatchJobRequestType;
use proto::scheduler::v1::{WatchHostsRequest, WatchJobsRequest, WatchJobsRequestInitial};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_stream::StreamExt as _;

use super::fleet::{Arrivals, Fleet};
use super::{Contestant, Joined, Options, SCENES, UPSTREAM, contestants, measure_join, medians};
use crate::credentials::{APP_ID, NAMESPACE};
use crate::report::{Bound, Report, Unit};
use crate::scheduler::replicas::Replicas;
use crate::server::ServerCommand;
use crate::sides::Programs;
use crate::{Bench, load_runtime};

/// Time limit for the replicas to name a leader.
const NAMED: Duration = Duration::from_mins(1);
/// Largest accepted part of upstream's CPU time and memory.
const SHARE: f64 = 0.25;

pub fn compare(bench: &Bench, options: &Options, programs: &Programs, report: &mut Report) -> Result<()> {
    for (arrivals, how) in SCENES {
        let title = format!("in three schedulers, {} join {how}", options.sidecars);
        let mut runs: [Vec<Joined>; 3] = Default::default();
        for _ in 0..bench.repeat {
            for (index, contestant) in contestants(options) {
                let joined = load_runtime()?.block_on(join(programs, contestant, options.sidecars, arrivals));
                let joined = joined.with_context(|| format!("{title}: {}", contestant.label))?;
                say(format!("{title}, {}: {}", contestant.label, joined.line()));
                runs[index].push(joined);
            }
        }
        let (cpu, peak) = (medians(&runs, |run| run.cpu), medians(&runs, |run| run.peak));
        report.add(format!("{title}: all unlocked"), Unit::Seconds, &medians(&runs, |run| run.unlocked), Bound::None);
        report.add("… CPU of all replicas", Unit::Seconds, &cpu, Bound::share(cpu[UPSTREAM], SHARE));
        report.add("… peak memory of the largest", Unit::Mebibytes, &peak, Bound::share(peak[UPSTREAM], SHARE));
        report.add("… UPDATE→UNLOCK p99", Unit::Seconds, &medians(&runs, |run| run.blocked_p99), Bound::None);
        report.add("… streams lost", Unit::Count, &medians(&runs, |run| run.lost), Bound::AtMost(0.0));
        report.add("… then one changes: all unlocked", Unit::Seconds, &medians(&runs, |run| run.change), Bound::None);
    }
    Ok(())
}

async fn join(programs: &Programs, contestant: Contestant, count: usize, arrivals: Arrivals) -> Result<Joined> {
    let window = format!("--placement-disseminate-coalesce-window={}", contestant.window);
    let placing = |command: ServerCommand| command.flag("--placement-enabled=true").flag(&window);
    let replicas = Replicas::start_with(programs, contestant.side, placing).await?;
    let (addresses, mut job_streams) = (replicas.addresses(), JoinSet::new());
    for address in &addresses {
        job_streams.spawn(watch_jobs(address.clone()));
    }
    let mut leader = String::new();
    // Each of upstream's replicas decides alone, and the leader serves only after it has named itself.
    for address in &addresses {
        leader = timeout(NAMED, named_leader(address)).await.context("no replica leads placement").flatten()?;
    }
    let fleet = || Fleet::join_scheduler(count, arrivals, &leader);
    measure_join(count, fleet, || Ok((replicas.cpu()?, replicas.peak_kib()?))).await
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
