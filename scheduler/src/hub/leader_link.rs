//! A follower's connection to the leader. The follower sends heartbeats that ask whether the leader still leads, and
//! closes the connection if the confirmations stop.

use std::time::Duration;

use proto::jobs::v1::ToLeader;
use proto::jobs::v1::to_leader::FollowerMessage;
use tokio::time::Instant;

use super::input::Uplink;
use super::times::SILENCE_TIMEOUT;

pub struct LeaderLink {
    uplink: Option<Uplink>,
    /// When the connection was opened, or when the latest heartbeat that the leader has confirmed was sent.
    last_sign: Instant,
    /// The reference point for the timestamps in heartbeats.
    origin: Instant,
}

impl LeaderLink {
    pub fn new() -> Self {
        Self { uplink: None, last_sign: Instant::now(), origin: Instant::now() }
    }

    pub fn open(&mut self, uplink: Uplink) {
        (self.uplink, self.last_sign) = (Some(uplink), Instant::now());
    }

    /// When the connection was opened, or when the latest heartbeat that the leader has confirmed was sent.
    pub fn last_sign(&self) -> Instant {
        self.last_sign
    }

    pub fn close(&mut self) {
        self.uplink = None;
    }

    pub fn close_if_silent(&mut self) {
        if self.last_sign.elapsed() > SILENCE_TIMEOUT {
            self.close();
        }
    }

    /// Whether `connection` is the number of the open connection. Messages from earlier connections may arrive late.
    pub fn is_current(&self, connection: u64) -> bool {
        self.uplink.as_ref().is_some_and(|uplink| uplink.number == connection)
    }

    /// Queues messages for the leader, or drops them if there is no connection. Closes the connection if its queue
    /// overflows.
    pub fn send(&mut self, messages: impl IntoIterator<Item = FollowerMessage>) {
        let Some(uplink) = &self.uplink else { return };
        let mut messages = messages.into_iter().map(|message| ToLeader { follower_message: Some(message) });
        if messages.any(|message| uplink.to_leader.try_send(message).is_err()) {
            self.close();
        }
    }

    /// Sends a heartbeat, which asks the leader whether it still leads.
    pub fn ask(&mut self) {
        let asked = u64::try_from(self.origin.elapsed().as_micros()).unwrap_or(u64::MAX);
        self.send([FollowerMessage::Asked(asked)]);
    }

    /// Records the leader's reply to a heartbeat. `asked` is that heartbeat's timestamp, in microseconds since
    /// `origin`. The reply only proves leadership as of then, however late it arrives.
    pub fn confirmed(&mut self, asked: u64) {
        self.last_sign = self.last_sign.max(self.origin + Duration::from_micros(asked));
    }
}
