//! The leader's part of the hub: it decides about the sidecar streams of all replicas.
//!
//! Each event goes to the state machine of its namespace, and the resulting commands are carried out here. *Orders*
//! (LOCK, UPDATE, UNLOCK) go to this replica's own streams, and to those of each follower over that follower's *link*.
//! Records go to Raft.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use proto::placement::absences::{AbsenceList, ListAbsences};
use tokio::sync::mpsc;
use tokio::task::{JoinError, JoinSet};
use tonic::Status;

use super::NamespaceSummary;
use super::context::Context;
use super::followers::{Followers, LinkId};
use super::local_streams::LocalStreams;
use super::messages::{self, Announce, FollowerMessage, ToFollower};
use super::namespaces::{Namespaces, Totals};
use super::translator::Delivery;
use crate::core::{
    Command, EndReason, Event, LedgerRecord, Moment, Order, Protocol, RoundSummary, SUSPENDED_AFTER, StreamId, Table,
};
use crate::ledgers::{Ledgers, NamespaceRecord};
use crate::metrics::{OfReason, OfSidecarVersion};
use crate::status::Ending;
use crate::wire;

/// How long a new leader of several replicas delays its first rounds if the tables have no hosts. All sidecars are then
/// about to connect, but followers accept them only a moment later, once they have a lease from the leader. The delay
/// lets them share one round, because each further round would interrupt actors that have just started.
pub(super) const GATHER: Duration = Duration::from_secs(1);
/// A round of LOCK, UPDATE and UNLOCK that takes longer than this is logged at info level, with its slowest host.
const SLOW_ROUND: Duration = Duration::from_secs(1);
/// gRPC's default size limit for received messages, in bytes. Sidecars use it, so a table must stay below it.
const CLIENT_LIMIT: usize = 4 << 20;
/// Delay before a record that was not committed is proposed again. Usually the leadership is lost by then.
const PROPOSE_AGAIN: Duration = Duration::from_millis(50);

pub(super) struct Coordinator {
    context: Arc<Context>,
    /// Raft term of this leadership.
    term: u64,
    namespaces: Namespaces,
    followers: Followers,
    proposals: JoinSet<Proposed>,
}

/// Result of proposing a record to Raft.
pub(super) struct Proposed {
    namespace: Arc<str>,
    record: LedgerRecord,
    is_replicated: bool,
}

impl Coordinator {
    /// Starts a leadership from the replicated state and from this replica's own open streams.
    pub fn start(context: Arc<Context>, term: u64, ledgers: &Ledgers, local: &mut LocalStreams) -> Self {
        let now = context.clock.now();
        let is_empty = ledgers.values().all(|ledger| ledger.hosts.is_empty());
        let gathers_until = (is_empty && context.options.replicas > 1).then_some(now + GATHER);
        let mut namespaces = Namespaces::new(context.clone(), gathers_until);
        let mut own = local.announce(now);
        for ended in own.values().flatten().filter(|state| state.ended) {
            local.forget(ended.stream);
        }
        for (namespace, ledger) in ledgers {
            namespaces.restore(now, namespace.clone(), ledger);
            own.entry(namespace.clone()).or_default();
        }
        let followers = Followers::new(context.clone());
        let mut coordinator = Self { context, term, namespaces, followers, proposals: JoinSet::new() };
        for (namespace, streams) in own {
            coordinator.step(local, &namespace, Event::Resumed { streams });
        }
        coordinator
    }

    /// Removes the leader's metric series after leadership is lost. Streams stay open, because the next leader
    /// continues with them.
    pub fn retire(self) {
        self.context.metrics.link_age.clear();
        for namespace in self.namespaces.names() {
            self.context.metrics.forget(&namespace);
        }
    }

    pub fn term(&self) -> u64 {
        self.term
    }

    /// Delivers an event to its namespace, carries out the commands, and delivers the events that result.
    pub fn step(&mut self, local: &mut LocalStreams, namespace: &Arc<str>, event: Event) {
        if !self.namespaces.contains(namespace) {
            if let (Event::Opened { stream, .. }, Err(excess)) = (&event, self.namespaces.find_room()) {
                return self.end(local, &[*stream], &Ending::Machine(EndReason::Excess(excess)));
            }
            self.namespaces.add(namespace.clone());
        }
        let mut events = VecDeque::from([event]);
        while let Some(event) = events.pop_front() {
            let now = self.context.clock.now();
            let Some(commands) = self.namespaces.step(now, namespace, event) else {
                return self.replace(local, namespace);
            };
            for command in commands {
                events.extend(self.carry_out(local, namespace, command));
            }
        }
        self.namespaces.rearm(namespace);
    }

    /// Delivers an event while leadership is being transferred. Only messages of sidecars during the UPDATE phase are
    /// delivered, so that the last acknowledgement still unlocks the sidecars. That is safe, because the table was
    /// committed before it was sent, so the next leader knows it. Other events are left to that leader.
    pub fn step_while_leaving(&mut self, local: &mut LocalStreams, namespace: &Arc<str>, event: Event) {
        if matches!(event, Event::Received { .. }) && self.namespaces.is_updating(namespace) {
            self.step(local, namespace, event);
        }
    }

    /// Removes a stream of this replica that has ended, and delivers `event`, which says how it ended, to its
    /// namespace.
    pub fn ended(&mut self, local: &mut LocalStreams, stream: StreamId, event: Event) {
        if let Some(namespace) = local.namespace(stream).cloned() {
            local.forget(stream);
            self.step(local, &namespace, event);
        }
    }

    pub fn step_all(&mut self, local: &mut LocalStreams, event: &Event) {
        for namespace in self.namespaces.names() {
            self.step(local, &namespace, event.clone());
        }
    }

    /// Restarts the state machine of a namespace after a panic. The streams end, because their state is lost.
    fn replace(&mut self, local: &mut LocalStreams, namespace: &Arc<str>) {
        let ledger = self.context.consensus.ledgers().remove(namespace).unwrap_or_default();
        self.namespaces.replace(self.context.clock.now(), namespace, &ledger);
        let mut streams = self.followers.streams_of(namespace);
        streams.extend(local.of_namespace(namespace));
        let count = streams.len();
        tracing::error!(%namespace, count, "state machine of a namespace panicked: its streams are ended");
        self.context.metrics.failed_namespaces.inc();
        self.end(local, &streams, &Ending::Failed);
    }

    /// Carries out one command, and returns the events that result from it at once, such as the delivery of an order.
    fn carry_out(&mut self, local: &mut LocalStreams, namespace: &Arc<str>, command: Command) -> Vec<Event> {
        match command {
            Command::Send { streams, order } => return self.send(local, namespace, &streams, &order),
            Command::End { streams, reason } => {
                self.report_ended(namespace, &streams, &reason);
                self.end(local, &streams, &Ending::Machine(reason));
            }
            Command::Propose(record) => self.propose(namespace.clone(), record),
            Command::Finished(round) => self.report_finished(namespace, &round),
            Command::LongDrain { host, app_id } => self.report_long_drain(namespace, &host, &app_id),
            Command::DrainOverdue { host, app_id } => self.report_overdue_drain(namespace, &host, &app_id),
        }
        Vec::new()
    }

    fn send(
        &mut self,
        local: &mut LocalStreams,
        namespace: &Arc<str>,
        streams: &[StreamId],
        order: &Order,
    ) -> Vec<Event> {
        let frame = match self.namespaces.protocol(namespace) {
            Protocol::Rendezvous => wire::rendezvous::frame(order, namespace),
            Protocol::Ring | Protocol::Switching => wire::frame(order, self.context.options.replication_factor),
        };
        if let Order::Update(table) = order {
            self.inspect(namespace, table, frame.len());
        }
        let order = order.id();
        let mut delivery = Delivery::new(order, frame);
        let (mut events, mut delivered) = (Vec::new(), Vec::new());
        let mut elsewhere: BTreeMap<u64, Vec<u64>> = BTreeMap::new();
        for stream in streams {
            if !local.contains(*stream) {
                elsewhere.entry(stream.replica).or_default().push(stream.seq);
            } else if local.deliver(*stream, &mut delivery).is_ok() {
                delivered.push(*stream);
            } else {
                local.forget(*stream);
                events.push(Event::Closed { stream: *stream });
            }
        }
        if !delivered.is_empty() {
            events.push(Event::Delivered { streams: delivered, order });
        }
        for (replica, seqs) in elsewhere {
            self.followers.order(replica, messages::orders(seqs, order, delivery.frame.clone()));
        }
        events
    }

    /// Ends streams on whichever replica has them. No event goes to the state machine, which must not know these
    /// streams any more.
    fn end(&mut self, local: &mut LocalStreams, streams: &[StreamId], ending: &Ending) {
        let mut elsewhere: BTreeMap<u64, Vec<u64>> = BTreeMap::new();
        for stream in streams {
            if !local.end(*stream, ending) {
                elsewhere.entry(stream.replica).or_default().push(stream.seq);
            }
        }
        for (replica, seqs) in elsewhere {
            self.followers.end(replica, seqs, ending);
        }
    }

    /// Logs a warning if a table is close to the size that sidecars refuse, or if two of its hosts collide on the hash
    /// ring, so that sidecars may disagree on the owners of actors.
    fn inspect(&mut self, namespace: &Arc<str>, table: &Table, bytes: usize) {
        if bytes > CLIENT_LIMIT / 4 * 3
            && let Some(left_out) = self.context.log_limiter.next(namespace.clone())
        {
            let hosts = table.hosts.len();
            tracing::warn!(%namespace, bytes, hosts, left_out, "table is close to the 4 MiB that sidecars accept");
        }
        if let Some([host, other]) = self.namespaces.sent(namespace, table, bytes)
            && let Some(left_out) = self.context.log_limiter.next(namespace.clone())
        {
            tracing::warn!(
                %namespace, %host, %other, left_out,
                "sidecars may disagree on which of these hosts owns an actor"
            );
        }
    }

    fn report_ended(&self, namespace: &Arc<str>, streams: &[StreamId], reason: &EndReason) {
        let metrics = &self.context.metrics;
        let ended = u64::try_from(streams.len()).unwrap_or(u64::MAX);
        metrics.ended.get_or_create(&OfReason { reason: label(reason) }).inc_by(ended);
        if let EndReason::DisseminationTimeout { sidecar_version, .. } = reason {
            metrics.timeouts.get_or_create(&OfSidecarVersion { sidecar_version: sidecar_version.name() }).inc_by(ended);
        }
        if let Some(left_out) = self.context.log_limiter.next(namespace.clone()) {
            let (count, first) = (streams.len(), streams.first());
            tracing::info!(%namespace, count, ?first, ?reason, left_out, "placement ended streams");
        }
    }

    fn report_long_drain(&mut self, namespace: &Arc<str>, host: &str, app_id: &str) {
        self.namespaces.count_long_drain(namespace, app_id);
        if let Some(left_out) = self.context.log_limiter.next(namespace.clone()) {
            let limit = self.context.options.settings.drain_limit;
            tracing::warn!(
                %namespace, app_id, host, ?limit, left_out,
                "a host has not finished its actor calls in time, so the hosts that gain its actors wait for it: \
                 shorten the app's drainOngoingCallTimeout, or deactivate actors faster"
            );
        }
    }

    fn report_overdue_drain(&mut self, namespace: &Arc<str>, host: &str, app_id: &str) {
        if let Some(left_out) = self.context.log_limiter.next(namespace.clone()) {
            let limit = self.context.options.settings.drain_limit;
            tracing::warn!(
                %namespace, app_id, host, ?limit, left_out,
                "a host has not deactivated its actors within the drain limit, so they move and may run twice: find \
                 out what its app waits for, or raise global.actors.drainLimit"
            );
        }
    }

    fn report_finished(&self, namespace: &Arc<str>, round: &RoundSummary) {
        self.context.metrics.finished(round);
        self.context.metrics.in_scheduler.finished(namespace, round.total());
        let (version, streams, total) = (round.version, round.streams, round.total());
        if total > SLOW_ROUND {
            let (host, waited) = round.slowest.as_ref().map_or(("none", Duration::ZERO), |(h, t)| (&**h, *t));
            tracing::info!(
                %namespace, version, streams, ?total, slowest = host, ?waited,
                "sidecars took long to install a new table"
            );
        } else {
            tracing::debug!(%namespace, version, streams, ?total, "round finished");
        }
    }

    fn propose(&mut self, namespace: Arc<str>, record: LedgerRecord) {
        let consensus = self.context.consensus.clone();
        self.proposals.spawn(async move {
            let proposal = NamespaceRecord { namespace: namespace.clone(), record: record.clone() };
            let outcome = consensus.propose(proposal).await;
            if let Err(error) = &outcome {
                tracing::debug!(%error, %namespace, "record was not committed, proposing it again");
                tokio::time::sleep(PROPOSE_AGAIN).await;
            }
            Proposed { namespace, record, is_replicated: outcome.is_ok() }
        });
    }

    /// Waits for the result of a proposal. Returns `None` if there is none to wait for.
    pub async fn next_proposed(coordinator: Option<&mut Self>) -> Option<Result<Proposed, JoinError>> {
        coordinator?.proposals.join_next().await
    }

    pub fn proposed(&mut self, local: &mut LocalStreams, done: Proposed) {
        let Proposed { namespace, record, is_replicated } = done;
        match record {
            record if !is_replicated => self.propose(namespace, record),
            LedgerRecord::Table { version, .. } => self.step(local, &namespace, Event::Committed { version }),
            LedgerRecord::Forgotten { .. } => self.namespaces.forget(&namespace),
            LedgerRecord::Settled { .. } => {}
        }
    }

    /// Whether any table lists actor types that their host no longer runs.
    pub fn has_departures(&self) -> bool {
        self.namespaces.has_departures()
    }

    pub fn next_deadline(&self) -> Option<Moment> {
        self.namespaces.next_deadline()
    }

    /// Removes the deadlines that have passed, and returns their namespaces. Each needs an [`Event::Tick`].
    pub fn take_due(&mut self, now: Moment) -> Vec<Arc<str>> {
        self.namespaces.take_due(now)
    }

    /// If a namespace's deadline is due, first drops the links of followers that have been silent for `QUIET`, which is
    /// shorter than the idle timeout of a link.
    ///
    /// A follower that is partitioned from the leader may not have received the order that is timing out, and would not
    /// receive the command to end the stream either. So it is treated as lost, which keeps its hosts in the table.
    /// Deadlines that passed while this process was suspended drop no links.
    pub fn drop_quiet_followers(&mut self, local: &mut LocalStreams, now: Moment) {
        if self.next_deadline().is_some_and(|at| at <= now && now <= at + SUSPENDED_AFTER) {
            for replica in self.followers.quiet(now) {
                self.lose(local, replica);
            }
        }
    }

    /// Drops the links that have exceeded their idle timeout, or whose send queue has overflowed.
    pub fn drop_lost_followers(&mut self, local: &mut LocalStreams, now: Moment) {
        for replica in self.followers.lost(now) {
            self.lose(local, replica);
        }
    }

    /// Drops a follower's link. The follower keeps its streams open for a while, so its hosts are held in the table.
    fn lose(&mut self, local: &mut LocalStreams, replica: u64) {
        for namespace in self.followers.remove(replica) {
            self.step(local, &namespace, Event::Lost { replica });
        }
    }

    /// Adds a follower's new link. The list of streams that it announces replaces everything known about its streams.
    pub fn connected(
        &mut self,
        local: &mut LocalStreams,
        number: u64,
        announce: Announce,
        to_follower: mpsc::Sender<Result<ToFollower, Status>>,
    ) {
        let id = LinkId { replica: announce.replica, number };
        if id.replica != self.context.me() {
            self.lose(local, id.replica);
            self.followers.add(id, to_follower);
            self.receive(local, id, FollowerMessage::Announce(announce));
        }
    }

    pub fn disconnected(&mut self, local: &mut LocalStreams, id: LinkId) {
        if self.followers.contains(id) {
            self.lose(local, id.replica);
        }
    }

    pub fn receive(&mut self, local: &mut LocalStreams, from: LinkId, message: FollowerMessage) {
        if let FollowerMessage::Ask(asked) = message {
            self.followers.grant(from, asked);
        }
        for (namespace, event) in self.followers.receive(from, message) {
            self.step(local, &namespace, event);
        }
    }

    /// Handles a follower's message while leadership is being transferred. Requests for a lease are not granted.
    pub fn receive_while_leaving(&mut self, local: &mut LocalStreams, from: LinkId, message: FollowerMessage) {
        for (namespace, event) in self.followers.receive(from, message) {
            self.step_while_leaving(local, &namespace, event);
        }
    }

    /// The namespaces and hosts that `/placement/state` lists.
    pub fn summaries(&self) -> Vec<NamespaceSummary> {
        self.namespaces.summaries()
    }

    pub fn absences(&self, request: ListAbsences) -> AbsenceList {
        self.namespaces.absences(self.context.clock.now(), request)
    }

    /// Updates the metrics of each namespace and follower, and returns the sums.
    pub fn show_gauges(&self, now: Moment) -> Totals {
        Totals { followers: self.followers.show_gauges(now), ..self.namespaces.show_gauges(now) }
    }
}

/// Value of the label `reason` for ended streams.
fn label(reason: &EndReason) -> &'static str {
    match reason {
        EndReason::DisseminationTimeout { .. } => "timeout",
        EndReason::Superseded => "superseded",
        EndReason::NameTaken { .. } => "name_taken",
        EndReason::Excess(_) => "excess",
        EndReason::OtherProtocol => "other_protocol",
        EndReason::UnlockOverdue { .. } => "unlock_overdue",
    }
}
