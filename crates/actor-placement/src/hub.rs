//! The hub: one task that owns the sidecar streams of this replica and, while this replica leads, decides about the
//! streams of all replicas.
//!
//! It never waits for a peer: *orders* (LOCK, UPDATE, UNLOCK) go into bounded queues, and Raft proposals run in tasks
//! of their own. Streams belong to the replica that the sidecar is connected to, and survive a change of leaders. The
//! state machines of the namespaces exist only on the leader; a new leader restores them from the replicated state. On
//! a follower, the hub forwards the messages of its streams to the leader over a *link*. A replica ends its streams
//! a grace period after its *lease* has expired. A leader with a quorum renews that lease.
//!
//! One namespace cannot delay the others for long: the size of messages and tables is bounded, so each input takes
//! little time, and links and namespaces have their own shares of the input queues. The periodic check of leases has
//! priority over all inputs.
//!
//! | module | contains | runs on |
//! |---|---|---|
//! | `input` | inputs of the hub | every replica |
//! | `inbox` | queues of inputs, and the handles that fill them | every replica |
//! | `local_streams` | this replica's streams, their send queues, and its lease | every replica |
//! | `translator` | the translation of orders into the scheduler's protocol | every replica |
//! | `gate` | which protocols may be served | every replica |
//! | [`messages`] | messages between followers and the leader | every replica |
//! | `suspension` | the detection of a suspended process | every replica |
//! | `shutdown` | the stages of an orderly shutdown | every replica |
//! | `context` | options and handles that the other modules share | every replica |
//! | `uplink` | the link to the leader | followers |
//! | `forwarder` | the forwarding of messages to the leader, and of its orders to sidecars | followers |
//! | `coordinator` | the execution of the state machines' commands | the leader |
//! | `namespaces` | state machines and their deadlines | the leader |
//! | `followers` | links to the followers | the leader |

mod context;
mod coordinator;
mod followers;
mod forwarder;
mod gate;
mod inbox;
mod input;
mod local_streams;
pub mod messages;
mod namespaces;
mod shutdown;
mod suspension;
#[cfg(test)]
mod tests;
mod translator;
mod uplink;

use std::sync::Arc;
use std::time::Duration;

use runtime::{BoxError, CancellationToken};
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior};

use self::context::Context;
pub use self::context::{HubOptions, HubParts};
use self::coordinator::{Coordinator, Proposed};
use self::followers::LinkId;
use self::forwarder::Forwarder;
pub use self::gate::Gate;
use self::inbox::Inbox;
pub use self::inbox::{HubHandle, NamespaceHandle};
pub use self::input::{Input, NamespaceSummary};
use self::local_streams::LocalStreams;
use self::shutdown::Stage;
use self::suspension::SuspensionWatch;
pub use self::uplink::Uplink;
use crate::consensus::Leadership;
use crate::core::{Cut, Event, Message, Moment, StreamId, StreamState};
use crate::metrics::gauge;
use crate::outbox::Outbox;
use crate::status::Ending;

/// How often leases are requested and checked, and gauges updated.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

pub struct Hub {
    context: Arc<Context>,
    leadership: watch::Receiver<Leadership>,
    gate: watch::Receiver<Gate>,
    inbox: Inbox,
    suspensions: SuspensionWatch,
    stage: Stage,
    local: LocalStreams,
    /// The leader's state. `None` while this replica does not lead.
    coordinator: Option<Coordinator>,
    forwarder: Forwarder,
}

impl Hub {
    pub fn new(options: HubOptions, parts: HubParts) -> (Self, HubHandle) {
        let gate = parts.gate.clone();
        let context = Context::new(options, parts);
        let (accepts, accepted) = watch::channel(false);
        let (inbox, handle) = Inbox::new(accepted, gate.clone());
        let hub = Self {
            leadership: context.consensus.leadership(),
            gate,
            inbox,
            suspensions: SuspensionWatch::default(),
            stage: Stage::Serving,
            local: LocalStreams::new(context.clone(), accepts),
            coordinator: None,
            forwarder: Forwarder::new(context.clone()),
            context,
        };
        (hub, handle)
    }

    /// Runs until stopped, then ends all streams.
    pub async fn run(mut self, stop: CancellationToken) -> Result<(), BoxError> {
        let mut checks = tokio::time::interval(CHECK_INTERVAL);
        checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        self.leadership.mark_changed();
        loop {
            let deadline = self.leading().and_then(|(coordinator, _)| coordinator.next_deadline());
            let deadline = deadline.map(|at| self.context.clock.instant(at));
            tokio::select! {
                biased;
                () = stop.cancelled() => break,
                changed = self.leadership.changed() => {
                    changed?;
                    self.follow_leadership();
                }
                Ok(()) = self.gate.changed() => self.follow_gate(),
                // Has priority over the inputs, so that leases are checked on time. It runs only four times a second,
                // so it cannot starve them.
                _ = checks.tick() => self.check(),
                Some(done) = Coordinator::next_proposed(self.coordinator.as_mut()) => {
                    self.proposed(done?);
                }
                () = tokio::time::sleep_until(deadline.unwrap_or_else(Instant::now)), if deadline.is_some() => {
                    self.read_inbox();
                    self.tick();
                }
                Some(input) = self.inbox.next(self.forwarder.room()) => self.take(input),
            }
            self.continue_shutdown();
        }
        self.step_down();
        self.forwarder.close();
        self.local.end_open(&Ending::Stopped);
        self.context.metrics.set_leader(false);
        Ok(())
    }

    /// Periodic work, every [`CHECK_INTERVAL`]: renews and checks leases, drops silent links, and updates gauges.
    fn check(&mut self) {
        let now = self.context.clock.now();
        self.notice_suspension(now);
        self.renew_own_lease(now);
        self.report_unwritten();
        if let Some((coordinator, local)) = self.leading() {
            coordinator.drop_lost_followers(local, now);
        } else {
            self.forwarder.close_if_silent(now);
            self.forwarder.ask_for_lease(now);
        }
        self.end_without_lease(now);
        self.local.lock_again(now);
        self.local.publish(now);
        self.show_gauges(now);
    }

    /// The coordinator and this replica's own streams, if this replica leads.
    ///
    /// Also `None` while leadership is being transferred. Raft commits no more tables then, so a sidecar that got a
    /// LOCK would stay blocked until the next leader sends a table. And that leader may already be active.
    fn leading(&mut self) -> Option<(&mut Coordinator, &mut LocalStreams)> {
        let coordinator = if self.stage.is_leaving() { None } else { self.coordinator.as_mut() };
        Some((coordinator?, &mut self.local))
    }

    /// Extends the deadlines of sidecars if the process was suspended or its clock jumped forward.
    fn notice_suspension(&mut self, now: Moment) {
        if let Some(gap) = self.suspensions.check(now) {
            self.context.metrics.pauses.inc();
            tracing::warn!(?gap, "this process was paused for a while: another replica may lead now");
            if let Some((coordinator, local)) = self.leading() {
                coordinator.step_all(local, &Event::Suspended { gap });
            }
        }
    }

    /// Renews the leader's lease for its own streams, as long as a quorum confirms that it leads.
    fn renew_own_lease(&mut self, now: Moment) {
        let leads = self.coordinator.is_some() && self.context.consensus.node().leads_until().is_some();
        if leads && self.suspensions.is_up_to_date(now) {
            self.local.renew_lease(now);
        }
    }

    /// Ends all streams of this replica if its lease and the grace period after it have expired.
    fn end_without_lease(&mut self, now: Moment) {
        let replica = self.context.me();
        if self.local.end_without_lease(now)
            && let Some((coordinator, local)) = self.leading()
        {
            coordinator.step_all(local, &Event::Lost { replica });
        }
    }

    fn follow_leadership(&mut self) {
        // Check for a suspension first, because the leadership value may date from before it.
        let now = self.check_clock();
        let leadership = self.leadership.borrow_and_update().clone();
        let current = self.coordinator.as_ref().map(Coordinator::term);
        self.context.metrics.set_leader(leadership.is_leading());
        match leadership {
            Leadership::Leading { term, .. } if current == Some(term) => {}
            Leadership::Leading { term, ledgers } => {
                self.step_down();
                self.forwarder.close();
                if self.suspensions.is_up_to_date(now) {
                    self.local.renew_lease(now);
                }
                let coordinator = Coordinator::start(self.context.clone(), term, &ledgers, &mut self.local);
                self.coordinator = Some(coordinator);
            }
            Leadership::Unknown | Leadership::Following => self.step_down(),
            Leadership::Upstream => {
                self.step_down();
                self.local.revoke_lease();
            }
        }
        self.end_without_lease(now);
        self.local.publish(now);
    }

    /// Ends the streams whose protocol the [`Gate`] no longer allows.
    fn follow_gate(&mut self) {
        self.check_clock();
        let gate = *self.gate.borrow_and_update();
        for stream in self.local.shut_out(gate) {
            self.cut(stream, Cut::Silent, &Ending::LostLeadership);
        }
    }

    fn step_down(&mut self) {
        if let Some(coordinator) = self.coordinator.take() {
            coordinator.retire();
        }
    }

    /// Handles all queued inputs. Called before deadlines are evaluated, so that acknowledgements that arrived in time
    /// count.
    fn read_inbox(&mut self) {
        for input in self.inbox.drain() {
            self.take(input);
        }
    }

    /// Checks for a suspension and for an expired lease, and returns the current time. Must run before anything that
    /// sends orders, because after a suspension this task may handle an input before the periodic check fires.
    fn check_clock(&mut self) -> Moment {
        let now = self.context.clock.now();
        self.notice_suspension(now);
        self.end_without_lease(now);
        now
    }

    fn proposed(&mut self, done: Proposed) {
        self.check_clock();
        if let Some((coordinator, local)) = self.leading() {
            coordinator.proposed(local, done);
        }
    }

    /// Delivers `Event::Tick` to every namespace whose deadline has passed.
    fn tick(&mut self) {
        let now = self.check_clock();
        if let Some((coordinator, local)) = self.leading() {
            coordinator.drop_quiet_followers(local, now);
            for namespace in coordinator.take_due(now) {
                coordinator.step(local, &namespace, Event::Tick);
            }
        }
    }

    /// Handles one input.
    fn take(&mut self, input: Input) {
        self.check_clock();
        match input {
            Input::Opened { stream, namespace, host, sidecar_version, outbox } => {
                let state = StreamState::new(stream, host, sidecar_version, self.context.clock.now());
                self.open(&namespace, state, outbox);
            }
            Input::Received { stream, message } => self.receive(stream, message),
            Input::Cut { stream, cut, ending } if self.local.notices_silence(stream) => self.cut(stream, cut, &ending),
            // A sidecar without a lease or pings does not notice a network partition, so it would not stop its actors
            // however long its host stayed in the table. Its stream is treated as closed.
            Input::Closed { stream, ending } | Input::Cut { stream, ending, .. } => self.close(stream, &ending),
            Input::FollowerConnected { link, announce, to_follower } => {
                if let Some((coordinator, local)) = self.leading() {
                    coordinator.connected(local, link, announce, to_follower);
                }
            }
            Input::FollowerMessage { replica, link, message } => {
                let from = LinkId { replica, number: link };
                if let Some((coordinator, local)) = self.leading() {
                    coordinator.receive(local, from, message);
                } else if let Some(coordinator) = &mut self.coordinator {
                    coordinator.receive_while_leaving(&mut self.local, from, message);
                }
            }
            Input::FollowerDisconnected { replica, link } => {
                if let Some((coordinator, local)) = self.leading() {
                    coordinator.disconnected(local, LinkId { replica, number: link });
                }
            }
            Input::LeaderConnected(uplink) => {
                if self.coordinator.is_none() {
                    self.forwarder.connect(uplink, &mut self.local);
                }
            }
            Input::LeaderMessage { link, message } => self.forwarder.receive(&mut self.local, link, message),
            Input::LeaderDisconnected { link } => self.forwarder.disconnected(link),
            Input::Summarize(reply) => drop(reply.send(self.summaries())),
            Input::ListAbsences(request, reply) => {
                if let Some((coordinator, _)) = self.leading() {
                    drop(reply.send(coordinator.absences(request)));
                }
            }
            Input::Enter(stage) => self.stage = stage,
        }
    }

    /// Does the work of the current stage of a shutdown. Called after each input, so that no stream closes unnoticed
    /// between the end of that work and the next stage.
    fn continue_shutdown(&mut self) {
        let has_successor = self.context.options.replicas > 1;
        let is_busy = match self.stage {
            Stage::Serving | Stage::Leaving => return,
            Stage::Committing { .. } => self.coordinator.as_ref().is_some_and(Coordinator::has_departures),
            Stage::Reporting { .. } => {
                self.read_inbox();
                self.local.end_open(&Ending::Stopped);
                self.local.has_unreported_ends()
            }
        };
        if !(is_busy && has_successor) {
            self.stage = Stage::Leaving;
        }
    }

    fn open(&mut self, namespace: &Arc<str>, mut state: StreamState, outbox: Outbox) {
        if self.stage.is_leaving() {
            return outbox.end(&Ending::ShuttingDown);
        }
        let gate = *self.gate.borrow();
        if !self.local.open(namespace.clone(), &mut state, outbox, gate) {
            return;
        }
        if let Some((coordinator, local)) = self.leading() {
            let StreamState { stream, host, sidecar_version, .. } = state;
            coordinator.step(local, namespace, Event::Opened { stream, host, sidecar_version });
        } else {
            self.forwarder.opened(namespace, &state);
        }
    }

    fn receive(&mut self, stream: StreamId, message: Message) {
        if !self.local.receive(stream, &message) {
            return;
        }
        let Some(coordinator) = &mut self.coordinator else { return self.forwarder.received(stream, &message) };
        let Some(namespace) = self.local.namespace(stream).cloned() else { return };
        let event = Event::Received { stream, message };
        if self.stage.is_leaving() {
            coordinator.step_while_leaving(&mut self.local, &namespace, event);
        } else {
            coordinator.step(&mut self.local, &namespace, event);
        }
    }

    fn close(&mut self, stream: StreamId, ending: &Ending) {
        self.local.note_expiry(stream, ending);
        if !self.local.close(stream, ending) {
            return;
        }
        if let Some((coordinator, local)) = self.leading() {
            coordinator.ended(local, stream, Event::Closed { stream });
        } else {
            self.forwarder.closed(&mut self.local, stream);
        }
    }

    /// Ends a stream whose sidecar may still run actors.
    fn cut(&mut self, stream: StreamId, cut: Cut, ending: &Ending) {
        if !self.local.close(stream, ending) {
            return;
        }
        if let Some((coordinator, local)) = self.leading() {
            coordinator.ended(local, stream, Event::Cut { stream, cut });
        } else {
            self.forwarder.cut(&mut self.local, stream, cut);
        }
    }

    /// Tells the leader which streams still have orders in their send queue, so that their acknowledgement timeouts
    /// start later.
    fn report_unwritten(&mut self) {
        let streams = self.local.unwritten();
        if streams.is_empty() {
            return;
        }
        if let Some((coordinator, local)) = self.leading() {
            for (namespace, streams) in streams {
                coordinator.step(local, &namespace, Event::Unwritten { streams });
            }
        } else {
            self.forwarder.unwritten(streams.into_values().flatten());
        }
    }

    /// The namespaces and hosts that `/placement/state` lists. `None` on a follower.
    fn summaries(&self) -> Option<Vec<NamespaceSummary>> {
        self.coordinator.as_ref().map(Coordinator::summaries)
    }

    fn show_gauges(&self, now: Moment) {
        let metrics = &self.context.metrics;
        let totals = self.coordinator.as_ref().map(|coordinator| coordinator.show_gauges(now)).unwrap_or_default();
        metrics.queued.set(gauge(totals.queued));
        metrics.held.set(gauge(totals.held));
        metrics.waiting_namespaces.set(gauge(totals.waiting));
        metrics.commit_seconds.set(totals.commit.as_secs_f64());
        metrics.linked_replicas.set(gauge(totals.followers));
        metrics.streams.set(gauge(self.local.count()));
        metrics.leased.set(gauge(self.local.count_leased()));
        metrics.with_withdrawn_lease.set(gauge(self.local.count_withdrawn()));
        metrics.lease_age.set(self.local.lease_age(now).as_secs_f64());
        let status = self.context.consensus.node().status();
        metrics.replication_lag.set(status.lag);
        metrics.lag_seconds.set(status.lag_seconds);
        metrics.log_entries.set(status.log);
        metrics.quorum.set(i64::from(status.quorum));
        metrics.voters.set(gauge(status.voters));
        metrics.missing_voters.set(gauge(status.missing.len()));
        metrics.votes.set(i64::from(status.votes));
    }
}
