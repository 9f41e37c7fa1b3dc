//! What only a follower does: it forwards the messages of its streams to the leader, and carries out the leader's
//! orders.
//!
//! A link to the leader that is too slow is dropped, and the next one starts from a full announcement.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{mpsc, oneshot};

use super::SILENCE_LIMIT;
use super::context::Context;
use super::local_streams::LocalStreams;
use super::messages::{self, End, FollowerMessage, LeaderMessage, Orders, Streams, ToLeader};
use super::translator::Delivery;
use crate::core::{Cut, Message, Moment, StreamId, StreamState};
use crate::status::Ending;

/// With more unsent messages to the leader, those of sidecars wait. Each may have 64 KiB, and a leader may need 0.1 ms
/// for it. The next request for a lease comes after them, and must be answered within [`SILENCE_LIMIT`].
const MOST_UNSENT: usize = 512;

/// An open link to the leader. Dropping it closes it.
#[derive(Debug)]
pub struct Uplink {
    number: u64,
    to_leader: mpsc::Sender<ToLeader>,
    /// When the leader last sent something; `None` until the hub has the link.
    last_message: Option<Moment>,
    _open: oneshot::Sender<()>,
}

impl Uplink {
    /// `open` is dropped together with the link.
    pub fn new(number: u64, to_leader: mpsc::Sender<ToLeader>, open: oneshot::Sender<()>) -> Self {
        Self { number, to_leader, last_message: None, _open: open }
    }

    /// Waits while too many messages are unsent. So a leader that is overloaded slows the streams of its followers
    /// down, instead of losing the links and with them all streams.
    async fn room(&self) {
        drop(self.to_leader.reserve_many(self.to_leader.max_capacity().saturating_sub(MOST_UNSENT)).await);
    }
}

pub(super) struct Forwarder {
    context: Arc<Context>,
    /// `None` while this replica leads, or cannot reach the leader.
    uplink: Option<Uplink>,
}

impl Forwarder {
    pub fn new(context: Arc<Context>) -> Self {
        Self { context, uplink: None }
    }

    /// Announces all streams of this replica on a new link.
    pub fn connect(&mut self, uplink: Uplink, local: &mut LocalStreams) {
        let now = self.context.clock.now();
        self.uplink = Some(Uplink { last_message: Some(now), ..uplink });
        for (index, part) in messages::announce(now, self.context.me(), &local.announce(now)).into_iter().enumerate() {
            self.send(FollowerMessage::Announce(part));
            if index == 0 {
                self.ask_for_lease(now);
            }
        }
    }

    /// The link with this number has ended.
    pub fn disconnected(&mut self, link: u64) {
        self.uplink.take_if(|uplink| uplink.number == link);
    }

    pub fn close(&mut self) {
        self.uplink = None;
    }

    pub fn close_if_silent(&mut self, now: Moment) {
        self.uplink.take_if(|uplink| uplink.last_message.is_some_and(|last| now - last > SILENCE_LIMIT));
    }

    /// Waits until there is room for messages of sidecars.
    pub async fn room(&self) {
        if let Some(uplink) = &self.uplink {
            uplink.room().await;
        }
    }

    pub fn ask_for_lease(&mut self, now: Moment) {
        let micros = u64::try_from(now.since_origin().as_micros()).unwrap_or(u64::MAX);
        self.send(FollowerMessage::Ask(micros));
    }

    pub fn opened(&mut self, namespace: &Arc<str>, state: &StreamState) {
        self.send(FollowerMessage::Opened(messages::describe(self.context.clock.now(), namespace, state)));
    }

    pub fn received(&mut self, stream: StreamId, message: &Message) {
        self.send(FollowerMessage::Received(messages::received(stream.seq, message)));
    }

    /// Reports streams whose orders are not written yet.
    pub fn unwritten(&mut self, streams: impl Iterator<Item = StreamId>) {
        self.send(FollowerMessage::Unwritten(Streams { seqs: streams.map(|stream| stream.seq).collect() }));
    }

    /// The stream has ended, because the sidecar closed it or did not read its orders.
    pub fn closed(&mut self, local: &mut LocalStreams, stream: StreamId) {
        if local.namespace(stream).is_none() {
            return;
        }
        // A leader that is lost or hands over handles no more messages, although its link may still be open.
        local.remember_end(stream);
        self.send(FollowerMessage::Closed(stream.seq));
    }

    /// The stream has ended, and its sidecar may still run actors. A leader that does not get this holds the host anyway.
    pub fn cut(&mut self, local: &mut LocalStreams, stream: StreamId, cut: Cut) {
        local.forget(stream);
        self.send(match cut {
            Cut::Silent => FollowerMessage::Silent(stream.seq),
            Cut::Broken => FollowerMessage::Broken(stream.seq),
        });
    }

    /// Does nothing without a link.
    fn send(&mut self, message: FollowerMessage) {
        let Some(uplink) = &self.uplink else { return };
        if uplink.to_leader.try_send(ToLeader { message: Some(message) }).is_err() {
            tracing::warn!("link to the leader lost, connecting again");
            self.uplink = None;
        }
    }

    /// Handles a message of the leader. Ignores earlier links.
    pub fn receive(&mut self, local: &mut LocalStreams, link: u64, message: LeaderMessage) {
        let now = self.context.clock.now();
        let Some(uplink) = self.uplink.as_mut().filter(|uplink| uplink.number == link) else { return };
        uplink.last_message = Some(now);
        match message {
            LeaderMessage::Granted(asked) => {
                let asked = Moment::at(Duration::from_micros(asked));
                local.renew_lease(asked);
                // The leader handles messages in order, so it has received all that were sent before the request.
                local.forget_ends(asked);
                local.publish(now);
            }
            LeaderMessage::Orders(orders) => self.deliver(local, orders),
            LeaderMessage::End(End { seqs, code, text }) => {
                let (replica, ending) = (self.context.me(), Ending::Transport(code.into(), text));
                for seq in seqs {
                    local.end(StreamId { replica, seq }, &ending);
                }
            }
        }
    }

    /// Puts an order into the queues of its streams, and reports to the leader where that succeeded.
    fn deliver(&mut self, local: &mut LocalStreams, mut orders: Orders) {
        let Some(order) = messages::read_order(&orders) else { return };
        let (replica, mut delivery) = (self.context.me(), Delivery::new(order, std::mem::take(&mut orders.frame)));
        orders.seqs.retain(|seq| {
            let stream = StreamId { replica, seq: *seq };
            let is_delivered = local.deliver(stream, &mut delivery).is_ok();
            if !is_delivered {
                self.closed(local, stream);
            }
            is_delivered
        });
        self.send(FollowerMessage::Delivered(orders));
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[test]
    fn streams_wait_while_hundreds_of_messages_to_the_leader_are_unsent() {
        let (to_leader, mut queue) = mpsc::channel(2 * MOST_UNSENT);
        let uplink = Uplink::new(1, to_leader, oneshot::channel().0);
        let has_room = || uplink.room().now_or_never().is_some();
        let send = || uplink.to_leader.try_send(ToLeader { message: None }).is_ok();
        assert!((0..MOST_UNSENT).all(|_| send()) && has_room());
        assert!(send() && !has_room());
        assert!(send(), "there is room to ask for a lease");
        assert!((0..2).all(|_| queue.try_recv().is_ok()) && has_room());
    }
}
