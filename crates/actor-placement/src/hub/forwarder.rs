//! The follower's part of the hub: it forwards the messages of its sidecars to the leader, and delivers the
//! leader's *orders* (LOCK, UPDATE, UNLOCK) to them.
//!
//! Both travel over the *link*, a gRPC stream to the leader. A link that is too slow is dropped, and the next one
//! begins by announcing all streams of this replica again. The follower also asks over it for the *lease* that lets it
//! keep its streams.

use std::sync::Arc;
use std::time::Duration;

use super::context::Context;
use super::local_streams::LocalStreams;
use super::messages::{self, End, FollowerMessage, LeaderMessage, Orders, Streams, ToLeader};
use super::translator::Delivery;
use super::uplink::{SILENCE_TIMEOUT, Uplink};
use crate::core::{Cut, Message, Moment, StreamId, StreamState};
use crate::status::Ending;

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

    /// Drops the current link if it has this number. The end of an earlier link is ignored.
    pub fn disconnected(&mut self, link: u64) {
        self.uplink.take_if(|uplink| uplink.number == link);
    }

    pub fn close(&mut self) {
        self.uplink = None;
    }

    pub fn close_if_silent(&mut self, now: Moment) {
        self.uplink.take_if(|uplink| uplink.last_message.is_some_and(|last| now - last > SILENCE_TIMEOUT));
    }

    /// Applies backpressure: waits until the queue to the leader has room for more messages of sidecars.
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

    /// Tells the leader that these streams still have orders in their send queues.
    pub fn unwritten(&mut self, streams: impl Iterator<Item = StreamId>) {
        self.send(FollowerMessage::Unwritten(Streams { seqs: streams.map(|stream| stream.seq).collect() }));
    }

    /// Tells the leader that a stream has ended, because the sidecar closed it or did not read its orders.
    pub fn closed(&mut self, local: &mut LocalStreams, stream: StreamId) {
        if local.namespace(stream).is_none() {
            return;
        }
        // Remember the end for the next leader: one that has failed or is transferring leadership handles no more
        // messages, although its link may still be open.
        local.remember_end(stream);
        self.send(FollowerMessage::Closed(stream.seq));
    }

    /// Tells the leader that a stream has ended while its sidecar may still run actors. The end is not remembered,
    /// because a leader that misses this message keeps the host in the table for a while anyway.
    pub fn cut(&mut self, local: &mut LocalStreams, stream: StreamId, cut: Cut) {
        local.forget(stream);
        self.send(match cut {
            Cut::Silent => FollowerMessage::Silent(stream.seq),
            Cut::Broken => FollowerMessage::Broken(stream.seq),
        });
    }

    /// Queues a message for the leader, and drops the link if its queue is full or closed. Does nothing without a link.
    fn send(&mut self, message: FollowerMessage) {
        let Some(uplink) = &self.uplink else { return };
        if uplink.to_leader.try_send(ToLeader { message: Some(message) }).is_err() {
            tracing::warn!("link to the leader lost, connecting again");
            self.uplink = None;
        }
    }

    /// Handles a message of the leader. Messages from earlier links are ignored.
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
