//! The leader's view of its followers: the *link* (a gRPC stream) to each, and the sidecar streams that each follower
//! forwards over it.
//!
//! A follower that is too slow loses its link, and begins the next one by announcing all its streams again. An *order*
//! is a LOCK, UPDATE or UNLOCK for sidecars.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;
use tonic::Status;

use super::context::Context;
use super::local_streams::by_namespace;
use super::messages::{self, Announce, End, FollowerMessage, LeaderMessage, Orders, Streams, ToFollower};
use super::uplink::SILENCE_TIMEOUT;
use crate::core::{Cut, Event, Moment, StreamId, StreamState};
use crate::metrics::OfReplica;
use crate::status::{Ending, status};

/// When a deadline of any namespace is due, links that have been silent for this long are dropped first, because a
/// missing acknowledgement may be the follower's fault. Must be below the shortest timeout, that of LOCK.
const QUIET: Duration = Duration::from_millis(700);

pub(super) struct Followers {
    context: Arc<Context>,
    /// The current link of each follower, by replica number.
    links: BTreeMap<u64, Link>,
}

/// Distinguishes a link from earlier ones of the same replica.
#[derive(Clone, Copy, Debug)]
pub(super) struct LinkId {
    pub replica: u64,
    pub number: u64,
}

/// The link to one follower. Dropping this value closes the link.
struct Link {
    number: u64,
    since: Moment,
    /// Value of the follower's `--id`.
    name: String,
    /// The send queue. `None` once it has overflowed, because no message may follow one that was dropped.
    to_follower: Option<mpsc::Sender<Result<ToFollower, Status>>>,
    /// The namespace of each of the follower's streams, by `StreamId::seq`.
    streams: HashMap<u64, Arc<str>>,
    last_message: Moment,
}

impl Followers {
    pub fn new(context: Arc<Context>) -> Self {
        Self { context, links: BTreeMap::new() }
    }

    pub fn add(&mut self, id: LinkId, to_follower: mpsc::Sender<Result<ToFollower, Status>>) {
        let (since, name) = (self.context.clock.now(), self.context.consensus.name_of(id.replica));
        tracing::info!(replica = name, "follower connected");
        let (number, to_follower, streams) = (id.number, Some(to_follower), HashMap::new());
        self.links.insert(id.replica, Link { number, since, name, to_follower, streams, last_message: since });
    }

    /// Drops a follower's link, and returns the namespaces of its streams.
    pub fn remove(&mut self, replica: u64) -> BTreeSet<Arc<str>> {
        let Some(link) = self.links.remove(&replica) else { return BTreeSet::new() };
        tracing::info!(
            replica = link.name,
            streams = link.streams.len(),
            "follower disconnected, keeping its hosts in the tables for a while"
        );
        self.context.metrics.link_age.remove(&OfReplica { replica: link.name });
        link.streams.into_values().collect()
    }

    /// Whether this is the current link of its follower, and not one that was dropped or replaced.
    pub fn contains(&self, id: LinkId) -> bool {
        self.links.get(&id.replica).is_some_and(|link| link.number == id.number)
    }

    /// The followers whose link has exceeded its idle timeout, or whose send queue has overflowed.
    pub fn lost(&self, now: Moment) -> Vec<u64> {
        self.find(|link| link.to_follower.is_none() || now - link.last_message > SILENCE_TIMEOUT)
    }

    /// The followers that have been silent for longer than [`QUIET`], and so may have failed or be partitioned.
    pub fn quiet(&self, now: Moment) -> Vec<u64> {
        self.find(|link| now - link.last_message > QUIET)
    }

    fn find(&self, is_wanted: impl Fn(&Link) -> bool) -> Vec<u64> {
        self.links.iter().filter(|(_, link)| is_wanted(link)).map(|(replica, _)| *replica).collect()
    }

    pub fn streams_of(&self, namespace: &Arc<str>) -> Vec<StreamId> {
        let all = self.links.iter().flat_map(|(replica, link)| link.streams.iter().map(move |s| (*replica, s)));
        let of_namespace = all.filter(|(_, (_, of))| *of == namespace);
        of_namespace.map(|(replica, (seq, _))| StreamId { replica, seq: *seq }).collect()
    }

    /// Translates a message of a follower into events of namespaces. Ignores links that were replaced.
    pub fn receive(&mut self, from: LinkId, message: FollowerMessage) -> Vec<(Arc<str>, Event)> {
        let (now, replica) = (self.context.clock.now(), from.replica);
        let Some(link) = self.links.get_mut(&replica).filter(|link| link.number == from.number) else {
            return Vec::new();
        };
        link.last_message = now;
        let of = move |seq| StreamId { replica, seq };
        let event = match message {
            // Answered by `grant`.
            FollowerMessage::Ask(_) => None,
            FollowerMessage::Announce(more) => return link.resume(now, Announce { replica, ..more }),
            FollowerMessage::Opened(stream) => {
                messages::read_stream(stream, now, replica).map(|(namespace, opened)| {
                    let StreamState { stream, host, sidecar_version, .. } = opened;
                    link.streams.insert(stream.seq, namespace.clone());
                    (namespace, Event::Opened { stream, host, sidecar_version })
                })
            }
            FollowerMessage::Received(received) => {
                let (stream, namespace) = (of(received.seq), link.streams.get(&received.seq).cloned());
                namespace.map(|namespace| {
                    (namespace, Event::Received { stream, message: messages::read_received(received) })
                })
            }
            FollowerMessage::Delivered(orders) => {
                // All streams of one order belong to the same namespace.
                let namespace = orders.seqs.iter().find_map(|seq| link.streams.get(seq)).cloned();
                namespace.zip(messages::read_order(&orders)).map(|(namespace, order)| {
                    (namespace, Event::Delivered { streams: orders.seqs.into_iter().map(of).collect(), order })
                })
            }
            FollowerMessage::Unwritten(Streams { seqs }) => {
                let streams = seqs.iter().filter_map(|seq| Some((link.streams.get(seq)?.clone(), of(*seq))));
                let events = by_namespace(streams).into_iter();
                return events.map(|(namespace, streams)| (namespace, Event::Unwritten { streams })).collect();
            }
            FollowerMessage::Closed(seq) => {
                link.streams.remove(&seq).map(|namespace| (namespace, Event::Closed { stream: of(seq) }))
            }
            FollowerMessage::Silent(seq) | FollowerMessage::Broken(seq) => {
                let cut = if matches!(message, FollowerMessage::Silent(_)) { Cut::Silent } else { Cut::Broken };
                link.streams.remove(&seq).map(|namespace| (namespace, Event::Cut { stream: of(seq), cut }))
            }
        };
        event.into_iter().collect()
    }

    /// Grants a follower the lease that lets it keep its streams. `asked` is the timestamp in its request, which is
    /// echoed because the lease counts from then.
    pub fn grant(&mut self, id: LinkId, asked: u64) {
        if self.contains(id) {
            self.send(id.replica, LeaderMessage::Granted(asked));
        }
    }

    /// Sends one order to many streams of a follower.
    pub fn order(&mut self, replica: u64, orders: Orders) {
        self.send(replica, LeaderMessage::Orders(orders));
    }

    /// Ends streams of a follower.
    pub fn end(&mut self, replica: u64, seqs: Vec<u64>, ending: &Ending) {
        let Some(link) = self.links.get_mut(&replica) else { return };
        for seq in &seqs {
            link.streams.remove(seq);
        }
        let status = status(ending);
        let end = End { seqs, code: status.code().into(), text: status.message().to_owned() };
        self.send(replica, LeaderMessage::End(end));
    }

    fn send(&mut self, replica: u64, message: LeaderMessage) {
        let Some(link) = self.links.get_mut(&replica) else { return };
        if let Some(to_follower) = &link.to_follower
            && to_follower.try_send(Ok(ToFollower { message: Some(message) })).is_err()
        {
            tracing::warn!(replica = link.name, "follower does not read its orders, closing the link");
            link.to_follower = None;
        }
    }

    /// Updates the metrics of each follower, and returns their number.
    pub fn show_gauges(&self, now: Moment) -> usize {
        for link in self.links.values() {
            let label = OfReplica { replica: link.name.clone() };
            self.context.metrics.link_age.get_or_create(&label).set((now - link.since).as_secs_f64());
        }
        self.links.len()
    }
}

impl Link {
    /// Registers the streams that the follower announces as already open, and returns an event for each of their
    /// namespaces.
    fn resume(&mut self, now: Moment, announce: Announce) -> Vec<(Arc<str>, Event)> {
        let mut events = Vec::new();
        for (namespace, streams) in messages::read_announce(announce, now) {
            let open = streams.iter().filter(|s| !s.ended).map(|s| (s.stream.seq, namespace.clone()));
            self.streams.extend(open);
            events.push((namespace, Event::Resumed { streams }));
        }
        events
    }
}
