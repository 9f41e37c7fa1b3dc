//! This replica's connection to the leader. It is closed if the leader does not confirm that it leads.

use std::time::Duration;

use proto::jobs::v1::ToLeader;
use proto::jobs::v1::to_leader::FollowerMessage;
use tokio::time::Instant;

use super::input::Uplink;
use super::times::SILENCE_TIMEOUT;

pub struct LeaderLink {
    uplink: Option<Uplink>,
    /// When the connection was opened, or the leader was last proven to lead.
    last_sign: Instant,
    /// Origin of the times in requests to the leader.
    origin: Instant,
}

impl LeaderLink {
    pub fn new() -> Self {
        Self { uplink: None, last_sign: Instant::now(), origin: Instant::now() }
    }

    pub fn open(&mut self, uplink: Uplink) {
        (self.uplink, self.last_sign) = (Some(uplink), Instant::now());
    }

    /// When the leader was last proven to lead, or the connection was opened.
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

    /// Whether this connection is still open. Messages of earlier ones may arrive late.
    pub fn is_current(&self, connection: u64) -> bool {
        self.uplink.as_ref().is_some_and(|uplink| uplink.number == connection)
    }

    /// Sends messages, if there is a connection. Closes it if they do not fit into the queue.
    pub fn send(&mut self, messages: impl IntoIterator<Item = FollowerMessage>) {
        let Some(uplink) = &self.uplink else { return };
        let mut messages = messages.into_iter().map(|message| ToLeader { follower_message: Some(message) });
        if messages.any(|message| uplink.to_leader.try_send(message).is_err()) {
            self.close();
        }
    }

    /// Asks the leader whether it still leads.
    pub fn ask(&mut self) {
        let asked = u64::try_from(self.origin.elapsed().as_micros()).unwrap_or(u64::MAX);
        self.send([FollowerMessage::Asked(asked)]);
    }

    /// The leader led when it was asked, or later.
    pub fn confirmed(&mut self, asked: u64) {
        self.last_sign = self.last_sign.max(self.origin + Duration::from_micros(asked));
    }
}
