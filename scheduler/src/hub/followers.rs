//! The followers that are connected to this replica while it leads.
//!
//! A connection that is too slow is closed. The follower then connects again and reports all its streams.

use std::collections::BTreeMap;
use std::mem;
use std::sync::Arc;

use futures::TryStreamExt as _;
use proto::jobs::v1::to_follower::LeaderMessage;
use proto::jobs::v1::to_leader::FollowerMessage;
use proto::jobs::v1::{Hello, ToLeader};
use tokio::task::JoinSet;
use tokio::time::Instant;
use tonic::codegen::BoxStream;

use super::follower_queue::FollowerQueue;
use super::input::{HubHandle, Input};
use super::messages;
use super::times::{CHECK_INTERVAL, SILENCE_TIMEOUT};
use crate::core::{Event, Job, Listed, Offer, StreamId};

struct Follower {
    /// The number of the follower's connection, which tells it from earlier ones.
    connection: u64,
    address: Arc<str>,
    /// The follower's entry in the list of replicas that sidecars get.
    listed: Listed,
    /// Whether the follower is stopping, and has asked to be removed from that list.
    is_withdrawn: bool,
    /// The outgoing queue. After an overflow it is `None` and the connection is closed, because no message may be
    /// skipped.
    queue: Option<FollowerQueue>,
    is_congested: bool,
    last_message: Instant,
    /// Deliveries in flight that the follower has sent ahead of the stream that they belong to. Its next `Opened`
    /// message claims them.
    in_flight: Vec<Arc<Job>>,
}

pub struct Followers {
    /// The connected followers, by Raft node id.
    connected: BTreeMap<u64, Follower>,
    readers: JoinSet<()>,
    last_connection: u64,
    /// When [`Self::lost`] was last called.
    last_check: Instant,
}

impl Followers {
    pub fn new() -> Self {
        Self { connected: BTreeMap::new(), readers: JoinSet::new(), last_connection: 0, last_check: Instant::now() }
    }

    /// Spawns a task that reads a new connection of a follower, and passes its messages to the hub.
    pub fn accept(&mut self, to_leader: BoxStream<ToLeader>, queue: FollowerQueue, hub: HubHandle) {
        while self.readers.try_join_next().is_some() {}
        self.last_connection += 1;
        self.readers.spawn(read(self.last_connection, to_leader, queue, hub));
    }

    pub fn insert(&mut self, connection: u64, hello: Hello, queue: FollowerQueue) {
        let Hello { replica, address, generation, offer, withdrawn, .. } = hello;
        let follower = Follower {
            connection,
            address: address.into(),
            listed: Listed { generation, offer: messages::read_offer(offer) },
            is_withdrawn: withdrawn,
            queue: Some(queue),
            is_congested: false,
            last_message: Instant::now(),
            in_flight: Vec::new(),
        };
        self.connected.insert(replica, follower);
    }

    /// Closes the connection of a follower. Returns its address.
    pub fn remove(&mut self, replica: u64) -> Option<Arc<str>> {
        self.connected.remove(&replica).map(|follower| follower.address)
    }

    /// Asks each follower to report its clock and volume. `uptime` is the leader's uptime in
    /// milliseconds, which the report echoes.
    pub fn survey(&mut self, uptime: u64) {
        for follower in self.connected.values_mut() {
            follower.queue.take_if(|queue| !queue.send(LeaderMessage::Survey(uptime)));
        }
    }

    /// Closes all connections, because the leadership has ended.
    pub fn clear(&mut self) {
        self.connected.clear();
    }

    pub fn contains(&self, replica: u64) -> bool {
        self.connected.contains_key(&replica)
    }

    /// Whether `connection` is the follower's current connection, and not a closed or replaced one.
    pub fn is_current(&self, replica: u64, connection: u64) -> bool {
        self.connected.get(&replica).is_some_and(|follower| follower.connection == connection)
    }

    /// Notes that a message from the follower has arrived, which resets its silence timeout.
    pub fn heard_from(&mut self, replica: u64) {
        if let Some(follower) = self.connected.get_mut(&replica) {
            follower.last_message = Instant::now();
        }
    }

    /// Returns the ids of the followers that have been silent for too long, or whose queue has overflowed.
    pub fn lost(&mut self) -> Vec<u64> {
        let now = Instant::now();
        // If this check is late, the hub was too busy to read messages. That time does not count as silence of the
        // followers.
        let busy = (now - mem::replace(&mut self.last_check, now)).saturating_sub(2 * CHECK_INTERVAL);
        for follower in self.connected.values_mut() {
            follower.last_message = now.min(follower.last_message + busy);
        }
        let is_lost = |follower: &Follower| follower.queue.is_none() || now - follower.last_message > SILENCE_TIMEOUT;
        self.connected.iter().filter(|(_, follower)| is_lost(follower)).map(|(replica, _)| *replica).collect()
    }

    /// Buffers deliveries in flight that a follower has sent ahead of the report of their stream.
    pub fn add_in_flight(&mut self, replica: u64, jobs: Vec<Arc<Job>>) {
        if let Some(follower) = self.connected.get_mut(&replica) {
            follower.in_flight.extend(jobs);
        }
    }

    /// Takes the deliveries that `add_in_flight` has buffered, when the report of their stream arrives.
    pub fn take_in_flight(&mut self, replica: u64) -> Vec<Arc<Job>> {
        self.connected.get_mut(&replica).map(|follower| mem::take(&mut follower.in_flight)).unwrap_or_default()
    }

    pub fn set_offer(&mut self, replica: u64, offer: Offer) {
        if let Some(follower) = self.connected.get_mut(&replica) {
            follower.listed.offer = offer;
        }
    }

    pub fn set_withdrawn(&mut self, replica: u64, is_withdrawn: bool) {
        if let Some(follower) = self.connected.get_mut(&replica) {
            follower.is_withdrawn = is_withdrawn;
        }
    }

    /// The address of each follower, and its entry in the list of replicas unless it has withdrawn.
    pub fn addresses(&self) -> impl Iterator<Item = (&Arc<str>, Option<&Listed>)> {
        self.connected
            .values()
            .map(|follower| (&follower.address, (!follower.is_withdrawn).then_some(&follower.listed)))
    }

    /// Delivers a job on a stream of a follower.
    pub fn deliver(&mut self, stream: StreamId, job: Arc<Job>) {
        self.push(stream.replica, |queue| queue.deliver(stream.number, job));
    }

    pub fn send(&mut self, replica: u64, message: LeaderMessage) {
        self.push(replica, |queue| queue.send(message));
    }

    pub fn send_to_all(&mut self, message: &LeaderMessage) {
        for follower in self.connected.values_mut() {
            follower.queue.take_if(|queue| !queue.send(message.clone()));
        }
    }

    /// Calls `push` with the follower's queue, and closes the connection if it returns false because the queue is full.
    fn push(&mut self, replica: u64, push: impl FnOnce(&FollowerQueue) -> bool) {
        if let Some(follower) = self.connected.get_mut(&replica) {
            follower.queue.take_if(|queue| !push(queue));
        }
    }

    /// Whether the connection of any follower is congested.
    pub fn are_congested(&self) -> bool {
        self.connected.values().any(|follower| follower.is_congested)
    }

    /// Returns an event for the first follower whose connection has become congested or has recovered. Call it
    /// repeatedly to get all changes.
    pub fn congestion(&mut self) -> Option<Event> {
        self.connected.iter_mut().find_map(|(replica, follower)| {
            let was_congested = follower.is_congested;
            follower.is_congested = follower.queue.as_ref()?.is_congested(was_congested);
            let replica = *replica;
            match (was_congested, follower.is_congested) {
                (false, true) => Some(Event::ReplicaCongested { replica }),
                (true, false) => Some(Event::CongestionEnded { replica }),
                _ => None,
            }
        })
    }
}

/// Passes the messages of a follower to the hub until the connection ends.
async fn read(connection: u64, mut to_leader: BoxStream<ToLeader>, queue: FollowerQueue, hub: HubHandle) {
    let Ok(Some(ToLeader { follower_message: Some(FollowerMessage::Hello(hello)) })) = to_leader.try_next().await
    else {
        return;
    };
    let replica = hello.replica;
    hub.send(Input::FollowerConnected { connection, hello, queue }).await;
    while let Ok(Some(message)) = to_leader.try_next().await {
        if let Some(message) = message.follower_message {
            hub.send(Input::FollowerMessage { connection, replica, message }).await;
        }
    }
    hub.send(Input::FollowerDisconnected { connection, replica }).await;
}
