//! The follower's side of the hub: it reports its sidecars' job streams to the leader, and delivers the jobs that the
//! leader sends for them.
//!
//! The streams stay open while there is no leader. Ending one would not cancel the sidecar's running jobs, and the
//! sidecar would open no other stream before they have finished (`docs/compatibility/scheduler.md#what-sidecars-do`).

use jiff::Timestamp;
use proto::jobs::v1::to_follower::LeaderMessage;
use proto::jobs::v1::to_leader::FollowerMessage;
use proto::jobs::v1::{Delivery, Hello};
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::input::Uplink;
use super::shutdown::Phase;
use super::times::ABSENCE;
use super::{Hub, messages};
use crate::core::{Now, StreamId};
use crate::replica::clock;
use crate::storage::codec;

impl Hub {
    /// Handles a new connection to the leader by reporting all streams and their deliveries.
    pub(super) fn leader_connected(&mut self, uplink: Uplink) {
        if self.leader.is_some() {
            return;
        }
        if self.leader_link.last_sign().elapsed() >= ABSENCE {
            self.absence = Some(self.leader_link.last_sign()..Instant::now() + ABSENCE);
        }
        self.leader_link.open(uplink);
        self.leader_link.send([FollowerMessage::Hello(Hello {
            replica: self.parts.replica.id(),
            address: self.parts.address.to_string(),
            streams: self.streams.all().iter().map(|stream| stream.number).collect(),
            generation: self.listed.generation,
            offer: Some(messages::write_offer(&self.listed.offer)),
            withdrawn: self.shutdown.has_begun(Phase::Withdrawing),
            reports: true,
        })]);
        for event in self.tracker.report_all() {
            self.leader_link.send(messages::reports(&event));
        }
        self.leader_link.send([FollowerMessage::Announced(true)]);
        self.leader_link.ask();
    }

    /// Makes older sidecars reconnect after this replica was unreachable for a while.
    ///
    /// Some sidecars reopen a broken stream only when they get a new list of replicas. If a stream ended around the
    /// outage and they have got no list since, this replica reconnects to the leader with a new generation, as if it
    /// had restarted. Those sidecars are then sent the same list again.
    pub(super) fn check_absence(&mut self) {
        let Some(absence) = self.absence.take_if(|absence| absence.end <= Instant::now()) else { return };
        let is_since = |time: Option<Instant>| time.is_some_and(|time| time >= absence.start);
        // With `--one-replica-per-sidecar`, a change of the list may not have reached this replica's sidecars.
        let got_list = !self.parts.one_replica_per_sidecar && is_since(*self.handle.relisted.lock());
        if is_since(self.stream_ended) && !got_list {
            self.listed.generation = self.listed.generation.wrapping_add(1);
            self.leader_link.close();
        }
    }

    /// Tells the leader if this replica's offer to place actors has changed.
    pub(super) fn check_offer(&mut self) {
        let offer = self.parts.offer.borrow().clone();
        if offer != self.listed.offer {
            self.leader_link.send([FollowerMessage::Offer(messages::write_offer(&offer))]);
            self.listed.offer = offer;
        }
    }

    /// Asks the leader to remove this replica from the list of replicas that sidecars get. See
    /// [`HubHandle::withdraw`](super::HubHandle::withdraw).
    pub(super) fn withdraw(&mut self, done: oneshot::Sender<()>) {
        self.shutdown.begin(Phase::Withdrawing, done);
        self.leader_link.send([FollowerMessage::Withdrawn(true)]);
        self.check_withdrawal();
    }

    /// Wakes the callers of `withdraw` once this replica is out of the list and all sidecars have closed their streams
    /// here. The last replica is never removed, so it does not wait.
    pub(super) fn check_withdrawal(&mut self) {
        let list = &self.hosts.borrow().replicas;
        let is_last = list.keys().all(|address| *address == self.parts.address);
        if is_last || (!list.contains_key(&self.parts.address) && self.streams.all().is_empty()) {
            self.shutdown.finish(Phase::Withdrawing);
        }
    }

    pub(super) fn leader_disconnected(&mut self, connection: u64) {
        if self.leader_link.is_current(connection) {
            self.leader_link.close();
        }
    }

    pub(super) fn handle_leader_message(&mut self, connection: u64, message: LeaderMessage) {
        // If this process was suspended, the message may be old, and the leader may have repeated the delivery
        // elsewhere. So check the timeout first.
        self.leader_link.close_if_silent();
        if !self.leader_link.is_current(connection) {
            return;
        }
        match message {
            LeaderMessage::Leads(asked) => {
                self.leader_link.confirmed(asked);
                // A reply shows that the leader has the reports that were sent before that heartbeat. Any reply counts
                // here as the confirmation that the streams are closed.
                self.shutdown.finish(Phase::Leaving);
            }
            LeaderMessage::Deliver(Delivery { stream, job }) => match job.map(codec::read_job) {
                Some(Ok(job)) => {
                    self.deliver(StreamId { replica: self.parts.replica.id(), number: stream }, job.into());
                }
                unreadable => {
                    tracing::error!(?unreadable, "message of the leader cannot be decoded: it may run another release");
                    self.leader_link.close();
                }
            },
            LeaderMessage::Hosts(hosts) => self.set_hosts(messages::read_hosts(hosts)),
            LeaderMessage::AgreedTime(time) => {
                if let Ok(clock) = Timestamp::from_millisecond(time) {
                    self.parts.replica.clock.with(|keeper| keeper.overruled(Now { clock, ..clock::read() }));
                }
            }
            LeaderMessage::Survey(surveyed) => {
                let report = messages::report(surveyed, self.parts.replica.clock.wall(), self.parts.limits.space());
                self.leader_link.send([report]);
            }
        }
    }
}
