//! The *hub* is the task that owns this replica's job streams to sidecars and, while the replica leads, the
//! [`Dispatcher`](crate::core::Dispatcher). It passes events to the core, and carries out the resulting commands.
//!
//! The hub never waits for another replica. Deliveries and records go to queues, and the changes from the Raft log come
//! back in order.
//!
//! | module | contents |
//! |---|---|
//! | `input` | messages to the hub, and the handle that sends them |
//! | `leading`, `following` | what the hub does as the leader, and as a follower |
//! | `leader` | the state that exists only while this replica leads |
//! | `connections` | opens the connections between the leader and its followers |
//! | `followers`, `follower_queue`, `leader_link` | the state of these connections at both ends |
//! | `messages` | converts the messages on them |
//! | `streams` | the streams of this replica |
//! | `outbox` | the queue of deliveries for each of these streams |
//! | `reads` | reads jobs from disk for the dispatcher |
//! | `writer` | batches records into log entries, and proposes them |
//! | `shutdown` | the phases in which the hub stops |
//! | `times` | timeouts for the loss of a leader or follower |

mod connections;
mod follower_queue;
mod followers;
mod following;
mod input;
mod leader;
mod leader_link;
mod leading;
mod messages;
pub mod outbox;
mod reads;
mod shutdown;
mod streams;
pub mod times;
mod writer;

use std::convert::Infallible;
use std::ops::Range;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::OptionFuture;
use raft::Leadership;
use runtime::{BoxError, CancellationToken};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, MissedTickBehavior};

pub use self::connections::{LinksService, UplinkTask};
use self::followers::Followers;
use self::input::Write;
pub use self::input::{HubHandle, Input, MAX_WRITE, Results};
use self::leader::Leader;
use self::leader_link::LeaderLink;
use self::shutdown::{Phase, Shutdown};
use self::streams::{ReadChange, Streams};
use self::times::CHECK_INTERVAL;
use self::writer::{Proposed, Writer};
use crate::core::{Change, DeliveryTracker, DiskError, Event, HostList, Job, Listed, Offer, Outcome, StreamId, Watch};
use crate::grpc::status::Refusal;
use crate::hub::outbox::Outbox;
use crate::metrics::Metrics;
use crate::replica::Replica;
use crate::storage::limits::Limits;
use crate::storage::replicated_state::{ReplicatedState, Update};

/// Capacity of the hub's inbox, in messages. When it is full, senders wait.
const INBOX_CAPACITY: usize = 1024;
/// Interval at which the metrics of concurrency limits are updated. Each update has to count the waiting jobs.
const LIMITS_INTERVAL: Duration = Duration::from_secs(5);
/// Interval at which the leader checks whether a congested connection to a follower has room again.
const CONGESTION_INTERVAL: Duration = Duration::from_millis(5);
/// Maximum number of inbox messages that are handled before the next log entry is proposed.
const INPUTS_AT_ONCE: usize = 256;

pub struct HubParts {
    pub replica: Replica,
    /// Address of this replica for sidecars.
    pub address: Arc<str>,
    /// Number of replicas in the configuration.
    pub configured_replicas: usize,
    /// The value of `--one-replica-per-sidecar`.
    pub one_replica_per_sidecar: bool,
    /// Whether this replica is willing to place actors.
    pub offer: watch::Receiver<Offer>,
    pub limits: Limits,
    pub metrics: Metrics,
}

pub struct Hub {
    parts: HubParts,
    leadership: watch::Receiver<Leadership>,
    inbox: mpsc::Receiver<Input>,
    /// A handle to this hub, for the tasks that read from streams and followers.
    handle: HubHandle,
    /// The list of replicas for sidecars.
    hosts: watch::Sender<HostList>,
    /// This replica's own entry in the list of replicas.
    listed: Listed,
    tracker: DeliveryTracker,
    streams: Streams,
    last_stream: u64,
    /// When a sidecar's stream last ended.
    stream_ended: Option<Instant>,
    leader_link: LeaderLink,
    /// Set when this replica reconnects after a long time without a leader. It is the period in which the same outage
    /// may also have broken its sidecars' streams.
    absence: Option<Range<Instant>>,
    followers: Followers,
    /// `None` unless this replica leads.
    leader: Option<Leader>,
    writer: Writer,
    /// When the metrics of concurrency limits were last updated.
    reported: Instant,
    shutdown: Shutdown,
    /// Set only in simulations; see [`Hub::simulated`].
    simulated_window: Option<usize>,
}

impl Hub {
    pub fn new(parts: HubParts) -> (Self, HubHandle) {
        let (inbox_tx, inbox) = mpsc::channel(INBOX_CAPACITY);
        let (hosts, hosts_rx) = watch::channel(HostList::default());
        let handle = HubHandle { inbox: inbox_tx, hosts: hosts_rx, relisted: Arc::default(), given_up: Arc::default() };
        let listed = Listed { generation: rand::random(), offer: parts.offer.borrow().clone() };
        let hub = Self {
            leadership: parts.replica.node.leadership(),
            inbox,
            handle: handle.clone(),
            hosts,
            listed,
            tracker: DeliveryTracker::default(),
            streams: Streams::new(parts.metrics.clone()),
            last_stream: 0,
            stream_ended: None,
            leader_link: LeaderLink::new(),
            absence: None,
            followers: Followers::new(),
            leader: None,
            writer: Writer::new(parts.replica.clone(), parts.limits.clone()),
            reported: Instant::now(),
            shutdown: Shutdown::default(),
            simulated_window: None,
            parts,
        };
        (hub, handle)
    }

    /// For simulations: sets the dispatcher's window, the bytes of jobs that it queues per app or actor type, and
    /// checks its invariants after each step.
    #[must_use]
    pub fn simulated(self, window: usize) -> Self {
        Self { simulated_window: Some(window), ..self }
    }

    /// Runs until `stop` is cancelled, then closes all streams. Fails earlier if the stored jobs cannot be read, or
    /// Raft stops.
    pub async fn run(mut self, stop: CancellationToken) -> Result<(), BoxError> {
        // An error during shutdown is ignored: other tasks stop at the same time, and close their channels.
        if let Some(Err(error)) = stop.run_until_cancelled(self.work()).await
            && !stop.is_cancelled()
        {
            return Err(error);
        }
        self.end_streams();
        // A sidecar of 1.16 or 1.17 exits if its `WatchHosts` stream ends before any list was sent. So publish a list
        // with just this replica.
        if self.hosts.borrow().replicas.is_empty() {
            let replicas = [(self.parts.address.clone(), self.listed.clone())].into();
            self.set_hosts(HostList { replicas, is_stand_in: true, ..HostList::default() });
        }
        Ok(())
    }

    async fn work(&mut self) -> Result<Infallible, BoxError> {
        let mut check = tokio::time::interval(CHECK_INTERVAL);
        check.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let (mut timer, mut inputs) = (pin!(tokio::time::sleep(Duration::ZERO)), Vec::new());
        loop {
            let pause = self.pause();
            // A running timer is only ever moved to an earlier time. Waking too early costs less than resetting it for
            // each event.
            if let Some(wake) = pause.and_then(|pause| Instant::now().checked_add(pause))
                && (timer.is_elapsed() || wake < timer.deadline())
            {
                timer.as_mut().reset(wake);
            }
            let reads = OptionFuture::from(self.leader.as_mut().map(|leader| leader.reads.next()));
            // Poll in a fixed order, so that simulations are reproducible. The timer comes last, which is safe because
            // handling any input also delivers due jobs.
            tokio::select! {
                biased;
                _ = check.tick() => self.check()?,
                changed = self.leadership.changed() => {
                    changed?;
                    self.check_leadership();
                }
                proposed = self.writer.proposed() => self.proposal_ended(proposed),
                () = self.parts.replica.machine.applied() => self.read_updates(),
                Some(portions) = reads => self.jobs_read(portions?)?,
                stream = self.streams.panicked() => self.close_stream(stream),
                1.. = self.inbox.recv_many(&mut inputs, INPUTS_AT_ONCE) => {
                    for input in inputs.drain(..) {
                        self.handle_input(input);
                    }
                    self.step(Event::Tick);
                }
                () = &mut timer, if pause.is_some() => self.step(Event::Tick),
            }
            if let Some(leader) = &mut self.leader {
                leader.reads.start(&self.parts.replica);
                self.writer.propose(leader.term, leader.dispatcher.in_flight());
            }
        }
    }

    /// How long the hub may sleep before the leader has work to do. `None` if it is not the leader or has nothing
    /// planned.
    fn pause(&self) -> Option<Duration> {
        let due = self.leader.as_ref()?.dispatcher.pause(self.parts.replica.clock.read());
        let congestion = self.followers.are_congested().then_some(CONGESTION_INTERVAL);
        [due, congestion, self.writer.pause()].into_iter().flatten().min()
    }

    /// The periodic check of the disk, leadership, connections, streams, due jobs, list of replicas and metrics. It
    /// also lets the writer retry after a failure, and wakes the callers that wait for a phase of the shutdown.
    fn check(&mut self) -> Result<(), DiskError> {
        self.parts.replica.machine.with(|state| state.jobs().check())?;
        self.check_leadership();
        self.check_connections();
        self.writer.resume();
        if self.streams.is_idle() && self.tracker.is_settled() {
            self.shutdown.finish(Phase::Draining);
        }
        for change in self.streams.check_reading() {
            let event = match change {
                ReadChange::Stalled(stream, unwritten) => self.tracker.pause(stream, &unwritten),
                ReadChange::Resumed(stream) if !self.shutdown.has_begun(Phase::Draining) => self.tracker.resume(stream),
                ReadChange::Resumed(_) => continue,
            };
            self.report(event);
        }
        for stream in self.tracker.overloaded() {
            tracing::info!(
                ?stream,
                "too many deliveries of replaced or deleted jobs are unanswered: no longer waiting for their results"
            );
            let (ids, events) = self.tracker.give_up(stream);
            self.streams.give_up(stream, &ids);
            for event in events {
                self.report(event);
            }
        }
        self.step(Event::Tick);
        self.check_offer();
        self.check_hosts();
        self.check_withdrawal();
        self.update_metrics();
        Ok(())
    }

    /// Closes silent connections between replicas, and sends the periodic messages: a follower's heartbeat, and the
    /// leader's survey of clocks and volumes.
    fn check_connections(&mut self) {
        for replica in self.followers.lost() {
            tracing::info!(replica, "follower disconnected");
            self.lose_silent_follower(replica);
        }
        self.leader_link.close_if_silent();
        self.leader_link.ask();
        self.check_absence();
        self.survey();
    }

    fn update_metrics(&mut self) {
        let metrics = &self.parts.metrics;
        let (size, omitted) = self.parts.replica.machine.with(|state| (state.jobs().size(), state.omitted()));
        metrics.report_store(self.parts.replica.node.format(), omitted, self.writer.almost_full());
        metrics.health.report(&self.parts.replica, self.parts.limits.space());
        let status = self.parts.replica.node.status();
        metrics.count_voters(&status);
        metrics.etcd.report(&status, size, self.parts.limits.quotas().total);
        metrics.etcd.set_pending(self.writer.pending());
        if let Some(leader) = &self.leader
            && self.reported.elapsed() >= LIMITS_INTERVAL
        {
            metrics.limits.set(leader.dispatcher.limits());
            self.reported = Instant::now();
        }
    }

    fn set_hosts(&mut self, list: HostList) {
        if self.hosts.borrow().replicas != list.replicas {
            tracing::info!(hosts = ?list.replicas.keys(), "list of replicas for sidecars changed");
            if !self.hosts.borrow().replicas.is_empty() {
                *self.handle.relisted.lock() = Some(Instant::now());
            }
        }
        if let Some(leader) = &mut self.leader {
            leader.dispatcher.set_host_list(list.clone());
        }
        self.hosts.send_if_modified(|known| std::mem::replace(known, list) != *known);
    }

    /// Processes the log entries that were applied since the last call.
    fn read_updates(&mut self) {
        let updates = self.parts.replica.machine.with(ReplicatedState::take_updates);
        for update in updates {
            match update {
                Update::Entry { proposal, results } => {
                    self.parts.metrics.etcd.entry_applied();
                    self.apply_changes(results.iter().flatten().flatten());
                    self.writer.applied(proposal, results);
                }
                Update::Reset => {
                    self.parts.replica.machine.with(|state| self.tracker.catch_up(state.jobs()));
                    self.step_down();
                }
            }
        }
    }

    fn apply_changes<'a>(&mut self, changes: impl Iterator<Item = &'a Change> + Clone) {
        for change in changes.clone() {
            self.tracker.apply(change);
        }
        if self.leader.is_some() {
            self.step(Event::Changed(changes.cloned().collect()));
        }
    }

    fn proposal_ended(&mut self, (proposal, outcome): Proposed) {
        // If the entry was committed, it has been applied by now, and the updates contain its results.
        self.read_updates();
        if let Err(error) = outcome {
            tracing::debug!(%error, "records were not replicated");
            self.parts.metrics.etcd.entry_failed();
            self.writer.failed(proposal, &error);
        }
    }

    /// Reports an event to the leader, which may be this replica.
    fn report(&mut self, event: Event) {
        if self.leader.is_some() {
            self.step(event);
        } else {
            self.leader_link.send(messages::reports(&event));
        }
    }

    fn deliver(&mut self, stream: StreamId, job: Arc<Job>) {
        let id = self.parts.replica.machine.with(|state| self.tracker.start(stream, &job, state.jobs()));
        if let Some(id) = id {
            self.streams.deliver(stream, id, job);
        }
    }

    fn handle_input(&mut self, input: Input) {
        match input {
            Input::Write(write) if self.leader.is_some() => self.writer.push(write),
            Input::Write(Write { reply: Some(reply), .. }) => drop(reply.send(Err(Refusal::NotLeading))),
            Input::Write(Write { reply: None, .. }) => {}
            Input::Unserved { destinations, reply } => {
                drop(reply.send(self.leader.as_ref().and_then(|leader| leader.dispatcher.unserved(destinations))));
            }
            Input::Importing => self.step(Event::Importing),
            Input::StreamOpened { watch, outbox, results } => self.open_stream(watch, outbox, results),
            Input::StreamResult { stream, id, outcome } => self.answered(stream, id, outcome),
            Input::StreamEnded { stream } => self.close_stream(stream),
            Input::Drain(drained) => {
                self.shutdown.begin(Phase::Draining, drained);
                self.pause_streams();
            }
            Input::Withdraw(done) => self.withdraw(done),
            Input::EndStreams(ended) => self.leave(ended),
            Input::FollowerConnecting { to_leader, queue } => {
                self.followers.accept(to_leader, queue, self.handle.clone());
            }
            Input::FollowerConnected { connection, hello, queue } => self.follower_connected(connection, hello, queue),
            Input::FollowerMessage { connection, replica, message } => {
                self.handle_follower_message(connection, replica, message);
            }
            Input::FollowerDisconnected { connection, replica } => self.follower_disconnected(connection, replica),
            Input::LeaderConnected(uplink) => self.leader_connected(uplink),
            Input::LeaderMessage { connection, message } => self.handle_leader_message(connection, *message),
            Input::LeaderDisconnected { connection } => self.leader_disconnected(connection),
        }
    }

    /// Stops deliveries to the streams of this replica.
    fn pause_streams(&mut self) {
        for stream in self.streams.all() {
            let event = self.tracker.pause(stream, &[]);
            self.report(event);
        }
    }

    fn end_streams(&mut self) {
        for stream in self.streams.end() {
            self.tracker.close(stream);
            self.report(Event::Closed { stream });
        }
    }

    /// Ends all streams before the process stops. `ended` is dropped once the leader knows that they are closed.
    fn leave(&mut self, ended: oneshot::Sender<()>) {
        self.end_streams();
        // Leadership may have been handed over a moment ago.
        self.check_leadership();
        if self.leader.is_none() {
            self.shutdown.begin(Phase::Leaving, ended);
            self.leader_link.ask();
        }
    }

    fn open_stream(&mut self, watch: Arc<Watch>, outbox: Outbox, results: Results) {
        if self.shutdown.has_begun(Phase::Draining) {
            return outbox.end(Refusal::Closing);
        }
        self.last_stream += 1;
        let stream = StreamId { replica: self.parts.replica.id(), number: self.last_stream };
        self.tracker.open(stream, watch.clone());
        self.streams.open(stream, outbox, results, self.handle.clone());
        self.report(Event::opened(stream, watch, false, Vec::new()));
    }

    fn answered(&mut self, stream: StreamId, id: u64, outcome: Outcome) {
        match self.tracker.answer(stream, id, outcome) {
            Ok(event) => {
                self.streams.answered(stream, id, outcome);
                self.report(event);
            }
            // A result may be late or repeated.
            Err(error) => tracing::debug!(%error, ?stream, "result ignored"),
        }
    }

    fn close_stream(&mut self, stream: StreamId) {
        self.stream_ended = Some(Instant::now());
        self.streams.close(stream);
        self.tracker.close(stream);
        self.report(Event::Closed { stream });
    }
}
