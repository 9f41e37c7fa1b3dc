//! daprd 1.18 and its app (`docs/compatibility/scheduler.md#what-sidecars-do`).
//!
//! After any message or break of `WatchHosts` it asks for the list again, and with the answer cancels all calls. A
//! stream that has ended is opened again only when its running calls are over.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::{OptionFuture, join_all};
use futures::stream::FuturesUnordered;
use identity::Peer;
use parking_lot::Mutex;
use prost::Message as _;
use proto::scheduler::v1::scheduler_client::SchedulerClient;
use proto::scheduler::v1::scheduler_server::SchedulerServer;
use proto::scheduler::v1::watch_jobs_request::WatchJobRequestType;
use proto::scheduler::v1::{
    ConcurrencyLimit, ConcurrencyLimitActor, Job, JobMetadata, JobTargetMetadata, ScheduleJobRequest,
    TargetActorReminder, TargetJob, WatchHostsRequest, WatchHostsResponse, WatchJobsRequest, WatchJobsRequestInitial,
    WatchJobsRequestResult, WatchJobsRequestResultStatus, WatchJobsResponse, concurrency_limit, job_target_metadata,
};
use scheduler::core::{MAX_INLINE, RequestId};
use scheduler::grpc::LeaderService;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};
use tonic::{Request, Status};

use crate::ledger::{Kind, LIMIT, Order, name, named};
use crate::network::{SERVICE, Wire};
use crate::replica::{Parts, Process};
use crate::world::{World, ms};
use crate::{DURABLE, NONE_EARLY, NONE_LOST};

const ACTOR_TYPE: &str = "activity";
const LIMITED: &str = "slow";
const STREAMS_PER_HOST: usize = 3;
/// How long a request waits for a leader.
const LEADER_WAIT_TIMEOUT: Duration = Duration::from_secs(15);

pub struct Sidecar {
    wire: Wire,
    hosts: Mutex<Vec<String>>,
    /// The address of the replica that has sent `hosts`.
    sender: Mutex<String>,
    /// Each open stream has a clone.
    streams: Arc<()>,
    reloads: AtomicUsize,
}

/// The payload of a job, as a `google.protobuf.Any`.
fn payload(number: usize, size: usize) -> Vec<u8> {
    prost_types::Any { type_url: number.to_string(), value: vec![1; size] }.encode_to_vec()
}

fn request(number: usize, order: Order) -> ScheduleJobRequest {
    let (target, concurrency_key) = match order.kind {
        Kind::Limited => {
            let actor = TargetActorReminder { r#type: ACTOR_TYPE.into(), id: "1".into() };
            (job_target_metadata::Type::Actor(actor), Some(LIMITED.into()))
        }
        _ => (job_target_metadata::Type::Job(TargetJob {}), None),
    };
    let target = Some(JobTargetMetadata { r#type: Some(target) });
    let metadata = JobMetadata { app_id: "app".into(), namespace: "ns".into(), target, concurrency_key };
    let due_time = Some(format!("{}ms", order.due_in.as_millis()));
    let repeats = if let Kind::Ticks(ticks) = order.kind { Some(ticks) } else { None };
    let (schedule, data) = (repeats.map(|_| "@every 1s".into()), Some(payload(number, order.size).into()));
    let job = Some(Job { due_time, schedule, repeats, data, ..Job::default() });
    ScheduleJobRequest { name: name(number), job, metadata: metadata.encode_to_vec().into(), overwrite: false }
}

fn initial() -> WatchJobsRequestInitial {
    let target = Some(concurrency_limit::Target::Actor(ConcurrencyLimitActor { r#type: ACTOR_TYPE.into() }));
    let limit =
        ConcurrencyLimit { target, name: Some(LIMITED.into()), max_concurrent: LIMIT.try_into().expect("small") };
    let (actor_types, concurrency_limits) = (vec![ACTOR_TYPE.into()], vec![limit]);
    WatchJobsRequestInitial {
        app_id: "app".into(),
        namespace: "ns".into(),
        actor_types,
        concurrency_limits,
        ..<_>::default()
    }
}

impl Sidecar {
    pub fn start(world: &Arc<World>, number: usize) -> Arc<Self> {
        let wire =
            Wire { world: world.clone(), from: Process::new(100 + number, String::new()), keepalive: ms(15_000) };
        let (hosts, sender, streams, reloads) = Default::default();
        let sidecar = Arc::new(Self { wire, hosts, sender, streams, reloads });
        world.spawn(sidecar.clone().run());
        sidecar
    }

    /// How many lists of replicas it has got.
    pub fn reloads(&self) -> usize {
        self.reloads.load(Ordering::Relaxed)
    }

    /// Whether it has all its streams to exactly these replicas, or to one of them if that is what it should have. One
    /// of them must also send its lists, or the sidecar will reconnect when it notices that its sender is gone.
    pub fn is_connected_to(&self, replicas: &[Arc<Process>]) -> bool {
        let hosts = self.hosts.lock();
        let wanted = if self.wire.world.has_one_replica_per_sidecar() { 1 } else { replicas.len() };
        let listed = replicas.iter().filter(|replica| hosts.contains(&replica.address)).count();
        let has_all = hosts.len() == wanted && listed == wanted;
        let has_sender = replicas.iter().any(|replica| replica.address == *self.sender.lock());
        has_all && has_sender && Arc::strong_count(&self.streams) - 1 == STREAMS_PER_HOST * hosts.len()
    }

    /// A request that comes from the address of this sidecar's pod.
    fn request<T>(&self, message: T) -> Request<T> {
        let (mut request, pod) = (Request::new(message), u8::try_from(self.wire.from.ordinal).expect("small"));
        request.extensions_mut().insert(Peer::anonymous(([10, 1, 0, pod], 1).into()));
        request
    }

    async fn run(self: Arc<Self>) {
        let (mut watching, mut streams) = (None, None);
        loop {
            let (hosts, rest) = tokio::select! {
                biased;
                list = self.next_list(watching.take()) => list,
                Some(_) = OptionFuture::from(streams.as_mut()) => unreachable!("streams are opened without end"),
            };
            self.wire.world.note(format_args!("sidecar {} reloads with {hosts:?}", self.wire.from.ordinal));
            let each = hosts.iter().flat_map(|host| std::iter::repeat_n(host.clone(), STREAMS_PER_HOST));
            (watching, streams) =
                (Some(rest), Some(join_all(each.map(|host| self.keep_stream(host)).collect::<Vec<_>>())));
            *self.hosts.lock() = hosts;
            self.reloads.fetch_add(1, Ordering::Relaxed);
        }
    }

    async fn next_list(
        &self,
        last: Option<mpsc::Receiver<WatchHostsResponse>>,
    ) -> (Vec<String>, mpsc::Receiver<WatchHostsResponse>) {
        if let Some(mut last) = last {
            last.recv().await;
        }
        let watch = |parts: Parts, _| {
            let request = self.request(WatchHostsRequest {});
            async { SchedulerClient::new(SchedulerServer::new(parts.sidecars)).watch_hosts(request).await }
        };
        loop {
            if let Ok(to) = self.wire.dial(SERVICE).await
                && let Ok(mut lists) = self.wire.open(&to, mpsc::channel::<()>(1).1, watch).await
                && let Some(WatchHostsResponse { hosts }) = lists.recv().await
            {
                self.sender.lock().clone_from(&to.address);
                return (hosts.into_iter().map(|host| host.address).collect(), lists);
            }
            sleep(ms(1000)).await;
        }
    }

    async fn keep_stream(&self, host: String) {
        loop {
            drop(self.stream(&host).await);
            sleep(ms(self.wire.world.draw("reconnect", 250..750))).await;
        }
    }

    async fn stream(&self, host: &str) -> Result<(), Status> {
        let (requests, queue) = mpsc::channel(1000);
        let send = |request| drop(requests.try_send(WatchJobsRequest { watch_job_request_type: Some(request) }));
        send(WatchJobRequestType::Initial(initial()));
        let watch = |parts: Parts, queue| {
            let request = self.request(queue);
            async { SchedulerClient::new(SchedulerServer::new(parts.sidecars)).watch_jobs(request).await }
        };
        let mut deliveries = self.wire.open(&self.wire.dial(host).await?, queue, watch).await?;
        let (open, mut calls) = (self.streams.clone(), FuturesUnordered::new());
        loop {
            tokio::select! {
                biased;
                Some(result) = calls.next() => send(WatchJobRequestType::Result(result)),
                delivery = deliveries.recv() => match delivery {
                    Some(delivery) => calls.push(self.call_app(delivery)),
                    None => break,
                },
            }
        }
        drop(open);
        while calls.next().await.is_some() {
            self.wire.world.saw("stream waits for its calls");
        }
        Ok(())
    }

    async fn call_app(&self, WatchJobsResponse { name, id, data, .. }: WatchJobsResponse) -> WatchJobsRequestResult {
        let (world, number) = (&self.wire.world, named(name.as_bytes()).next().expect("a job of this app"));
        world.note(format_args!("job {number} runs"));
        world.ledger.lock().jobs[number].calls.push(Instant::now());
        let (Order { takes, size, due_in, kind }, ordered) = {
            let job = &world.ledger.lock().jobs[number];
            (job.order, job.ordered)
        };
        // Followers tell their clocks a moment late.
        if ordered.is_some_and(|at| at.elapsed() + ms(2000) < due_in) {
            world.violate(NONE_EARLY, &format!("job {number} runs before it is due"));
        }
        if data.unwrap_or_default() != payload(number, size) {
            world.violate(NONE_LOST, &format!("job {number} has another payload"));
        } else if size > MAX_INLINE {
            world.saw("large job");
        }
        sleep(takes).await;
        let job = &mut world.ledger.lock().jobs[number];
        job.ended += 1;
        let fails = matches!(kind, Kind::Fails(_)) && !job.is_done();
        let status = if fails { WatchJobsRequestResultStatus::Failed } else { WatchJobsRequestResultStatus::Success };
        WatchJobsRequestResult { id, status: status.into() }
    }

    /// Sends a job, and repeats the request as replicas do while they have no leader.
    pub fn schedule(self: &Arc<Self>, order: Order) {
        let (sidecar, number, began) = (self.clone(), self.wire.world.ledger.lock().add(order), Instant::now());
        self.wire.world.spawn(async move {
            while sidecar.send(number, order).await.is_none() && began.elapsed() < LEADER_WAIT_TIMEOUT {
                sleep(ms(500)).await;
            }
        });
    }

    async fn send(&self, number: usize, order: Order) -> Option<()> {
        let (world, hosts) = (self.wire.world.clone(), self.hosts.lock().clone());
        let host = hosts.get(world.index(number, hosts.len().max(1)))?;
        let leader = self.wire.dial(host).await.ok()?.parts()?.replica.node.leader();
        let to = self.wire.dial(leader.as_ref().unwrap_or(host)).await.ok()?;
        let store = |parts: Parts| async move {
            LeaderService(parts.jobs).schedule(Some(RequestId(number as u64)), request(number, order)).await?;
            world.note(format_args!("job {number} is acknowledged by {}", parts.replica.node.member().name));
            let durable = world.ledger.lock().acknowledge(number);
            durable.unwrap_or_else(|what| world.violate(DURABLE, &what));
            Ok(())
        };
        self.wire.call(&to, store).await.ok()
    }
}
