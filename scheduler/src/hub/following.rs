//! What the hub does with its connection to the leader: reports its own streams, and delivers jobs on them.
//!
//! Streams stay open without a leader. Ending one would not cancel its running calls, and the sidecar would open no
//! other before they are over (`docs/compatibility/scheduler.md#what-sidecars-do`).

use jiff::Timestamp;
use proto::jobs::v1::to_follower::LeaderMessage;
use proto::jobs::v1::to_leader::FollowerMessage;
use proto::jobs::v1::{Delivery, Hello};
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::input::Uplink;
use super::times::ABSENCE;
use super::{Hub, messages};
use crate::core::{Now, StreamId};
use crate::replica::clock;
use crate::storage::codec;

impl Hub {
    /// This replica has connected to the leader: reports all streams.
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
            withdrawn: self.withdrawals.is_some(),
            reports: true,
        })]);
        for event in self.tracker.report_all() {
            self.leader_link.send(messages::reports(&event));
        }
        self.leader_link.send([FollowerMessage::Announced(true)]);
        self.leader_link.ask();
    }

    /// Some sidecars open a broken stream again only after the next list. If this replica has stayed in the list
    /// although it was away, it connects again as if it had restarted, so that they get the same one.
    pub(super) fn check_absence(&mut self) {
        let Some(absence) = self.absence.take_if(|absence| absence.end <= Instant::now()) else { return };
        let is_since = |time: Option<Instant>| time.is_some_and(|time| time >= absence.start);
        if is_since(self.stream_ended) && !is_since(*self.handle.relisted.lock()) {
            self.listed.generation = self.listed.generation.wrapping_add(1);
            self.leader_link.close();
        }
    }

    /// Tells the leader if this replica starts or stops placing actors.
    pub(super) fn check_offer(&mut self) {
        let offer = self.parts.offer.borrow().clone();
        if offer != self.listed.offer {
            self.leader_link.send([FollowerMessage::Offer(messages::write_offer(&offer))]);
            self.listed.offer = offer;
        }
    }

    /// Asks the leader to take this replica out of the list. See [`HubHandle::withdraw`](super::HubHandle::withdraw).
    pub(super) fn withdraw(&mut self, done: oneshot::Sender<()>) {
        self.withdrawals.get_or_insert_default().push(done);
        self.leader_link.send([FollowerMessage::Withdrawn(true)]);
        self.check_withdrawal();
    }

    /// Sidecars close their streams here when they have got a list without this replica.
    pub(super) fn check_withdrawal(&mut self) {
        let Some(waiting) = &mut self.withdrawals else { return };
        let list = &self.hosts.borrow().replicas;
        let is_last = list.keys().all(|address| *address == self.parts.address);
        if is_last || (!list.contains_key(&self.parts.address) && self.streams.all().is_empty()) {
            // The callers wait until their senders are dropped.
            waiting.clear();
        }
    }

    pub(super) fn leader_disconnected(&mut self, connection: u64) {
        if self.leader_link.is_current(connection) {
            self.leader_link.close();
        }
    }

    pub(super) fn handle_leader_message(&mut self, connection: u64, message: LeaderMessage) {
        // If the process was suspended, the leader may have sent a delivery elsewhere since.
        self.leader_link.close_if_silent();
        if !self.leader_link.is_current(connection) {
            return;
        }
        match message {
            LeaderMessage::Leads(asked) => {
                self.leader_link.confirmed(asked);
                // A new leader is asked after all streams were reported to it. The callers wait until their senders are
                // dropped.
                self.leaving.clear();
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
