//! The leader's view of the job streams on all replicas, and the choice of the stream for each delivery.
//!
//! The streams of a destination (an app or actor type) get its jobs round robin. A reminder goes straight to the host
//! that owns its actor, if the leader can work out which one that is.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::{Bound, RangeInclusive};
use std::sync::Arc;
use std::time::Duration;

use actor_owner::{Actor, ActorHost, REPLICATION_FACTOR};

use crate::core::cluster::authority::{Authority, HostList};
use crate::core::model::job::Trigger;
use crate::core::model::key::{Destination, Recipients, Target};

/// Maximum number of hosts of an actor type for which the owner of an actor is computed. With more, the search would
/// delay other jobs for too long, and reminders are distributed round robin.
const MAX_HOSTS: usize = 1024;

/// Identifies a stream in the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StreamId {
    /// Raft node id of the replica that serves it.
    pub replica: u64,
    /// Counts the streams of the replica since its process started.
    pub number: u64,
}

/// A concurrency limit that a sidecar declares: how many reminders of an actor type may be in flight at once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Limit {
    pub destination: Destination,
    /// If given, the limit only counts jobs with this key.
    pub concurrency_key: Option<Arc<str>>,
    /// Maximum number of deliveries in flight, on all streams of all replicas together.
    pub max: u32,
}

/// A stream's subscription: the app and actor types whose jobs the sidecar accepts, and the concurrency limits that it
/// declares.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Watch {
    pub destinations: Vec<Destination>,
    pub limits: Vec<Limit>,
    /// The address under which the sidecar hosts actors. Sidecars before Dapr 1.19 do not send it.
    pub actor_address: Option<Arc<str>>,
}

impl Watch {
    /// Whether a sidecar that hosts actors is older than Dapr 1.19.
    pub(in crate::core) fn is_before_1_19(&self) -> bool {
        self.actor_address.is_none()
    }
}

#[derive(Debug)]
pub(in crate::core) struct Stream {
    pub watch: Arc<Watch>,
    pub in_flight: BTreeSet<Trigger>,
    is_paused: bool,
    /// Set while the stream's replica is unreachable: the uptime from which the stream counts as closed, unless the
    /// replica reports it again.
    lost_until: Option<Duration>,
}

/// A set of streams that get deliveries in rotation.
#[derive(Debug, Default)]
struct RoundRobin {
    streams: BTreeSet<StreamId>,
    /// The stream that got the last delivery.
    last: Option<StreamId>,
}

impl RoundRobin {
    fn next(&self, congested: &BTreeSet<u64>) -> Option<StreamId> {
        let after_last = self.last.map_or(Bound::Unbounded, Bound::Excluded);
        self.first_from(after_last, congested).or_else(|| self.first_from(Bound::Unbounded, congested))
    }

    fn first_from(&self, mut from: Bound<StreamId>, congested: &BTreeSet<u64>) -> Option<StreamId> {
        loop {
            let next = self.streams.range::<StreamId, _>((from, Bound::Unbounded)).next().copied()?;
            if !congested.contains(&next.replica) {
                return Some(next);
            }
            from = Bound::Excluded(*ids_of(next.replica).end());
        }
    }
}

/// The active consumers of one destination: its streams that are neither paused nor lost.
#[derive(Debug, Default)]
struct Consumers {
    all: RoundRobin,
    /// For an actor type: the streams that have an actor address, grouped by that address.
    hosts: BTreeMap<Arc<str>, (Arc<ActorHost>, RoundRobin)>,
    /// Number of the streams in `hosts`.
    addressed: usize,
}

#[derive(Debug, Default)]
pub(in crate::core) struct Streams {
    open: BTreeMap<StreamId, Stream>,
    /// The active consumers of each destination. A destination without any has no entry.
    consumers: HashMap<Destination, Consumers>,
    /// The actor hosts by address, each with the number of open streams that name it.
    hosts: HashMap<Arc<str>, (Arc<ActorHost>, usize)>,
    /// The list of replicas, which says whether a namespace places its actors by the ring or by rendezvous hashing.
    list: HostList,
    /// Replicas whose connection to the leader is congested. Their streams are skipped.
    congested: BTreeSet<u64>,
    /// Destinations that wait because all their streams are on congested replicas.
    blocked: BTreeSet<Destination>,
    /// The streams of unreachable replicas, each with the uptime from which it counts as closed.
    losses: BTreeSet<(Duration, StreamId)>,
}

impl Streams {
    /// Adds a paused stream. Returns the earlier state of a stream with the same id.
    pub fn open(&mut self, id: StreamId, watch: &Arc<Watch>) -> Option<Stream> {
        let known = self.close(id);
        let stream = Stream { watch: watch.clone(), in_flight: BTreeSet::new(), is_paused: true, lost_until: None };
        self.open.insert(id, stream);
        if let Some(address) = &watch.actor_address {
            self.hosts
                .entry(address.clone())
                .or_insert_with(|| (ActorHost::new(address.clone(), REPLICATION_FACTOR).into(), 0))
                .1 += 1;
        }
        known
    }

    pub fn close(&mut self, id: StreamId) -> Option<Stream> {
        let stream = self.open.remove(&id)?;
        for destination in &stream.watch.destinations {
            leave(&mut self.consumers, destination, id, &stream.watch);
        }
        if let Some(address) = &stream.watch.actor_address
            && let Some((_, streams)) = self.hosts.get_mut(address)
        {
            *streams -= 1;
            if *streams == 0 {
                self.hosts.remove(address);
            }
        }
        Some(stream)
    }

    /// Adds the stream to the round robin of each of its destinations, or removes it while it is paused or lost.
    fn update_consumers(&mut self, id: StreamId) {
        let Some(stream) = self.open.get(&id) else { return };
        for destination in &stream.watch.destinations {
            if stream.is_paused || stream.lost_until.is_some() {
                leave(&mut self.consumers, destination, id, &stream.watch);
            } else {
                let Consumers { all, hosts, addressed } = self.consumers.entry(destination.clone()).or_default();
                all.streams.insert(id);
                let host = stream.watch.actor_address.as_ref().and_then(|address| self.hosts.get_key_value(address));
                if let (Recipients::ActorType(_), Some((address, (host, _)))) = (&destination.recipients, host) {
                    let (_, own) =
                        hosts.entry(address.clone()).or_insert_with(|| (host.clone(), RoundRobin::default()));
                    *addressed += usize::from(own.streams.insert(id));
                }
            }
        }
    }

    /// Stops deliveries to a stream.
    pub fn pause(&mut self, id: StreamId) {
        if let Some(stream) = self.open.get_mut(&id) {
            stream.is_paused = true;
            self.update_consumers(id);
        }
    }

    /// Allows deliveries to a stream again. Returns its subscription, or `None` if the stream is unknown.
    pub fn resume(&mut self, id: StreamId) -> Option<Arc<Watch>> {
        let stream = self.open.get_mut(&id)?;
        stream.is_paused = false;
        let watch = stream.watch.clone();
        self.update_consumers(id);
        Some(watch)
    }

    pub fn is_before_1_19(&self, id: StreamId) -> bool {
        self.open.get(&id).is_some_and(|stream| stream.watch.is_before_1_19())
    }

    pub fn add_delivery(&mut self, id: StreamId, trigger: Trigger) {
        if let Some(stream) = self.open.get_mut(&id) {
            stream.in_flight.insert(trigger);
        }
    }

    pub fn remove_delivery(&mut self, id: StreamId, trigger: &Trigger) {
        if let Some(stream) = self.open.get_mut(&id) {
            stream.in_flight.remove(trigger);
        }
    }

    /// The next stream in the round robin of a destination, skipping congested replicas. This does not advance the
    /// round robin.
    pub fn next(&self, destination: &Destination) -> Option<StreamId> {
        self.consumers.get(destination)?.all.next(&self.congested)
    }

    /// Notes that [`Self::next`] has found no stream for a destination. If congestion is the reason, the destination
    /// waits for [`Self::end_congestion`].
    pub fn note_blocked(&mut self, destination: &Destination) {
        if self.consumers.contains_key(destination) {
            self.blocked.insert(destination.clone());
        }
    }

    pub fn set_list(&mut self, list: HostList) {
        self.list = list;
    }

    pub fn begin_congestion(&mut self, replica: u64) {
        self.congested.insert(replica);
    }

    /// Ends the congestion of a replica. Returns all destinations that have waited because of any congested replica.
    pub fn end_congestion(&mut self, replica: u64) -> BTreeSet<Destination> {
        self.congested.remove(&replica);
        std::mem::take(&mut self.blocked)
    }

    /// Chooses the stream for a job, and advances the round robin.
    ///
    /// A reminder goes to a stream of the host that owns its actor, because any other host would have to forward it.
    /// The owner is computed among the hosts with an active stream, and only if all these streams have an actor
    /// address. If it is unknown or congested, the job goes to `next`, the regular choice of the round robin.
    pub fn choose(&mut self, target: &Target, next: StreamId) -> StreamId {
        let Some(Consumers { all, hosts, addressed }) = self.consumers.get_mut(&target.destination) else {
            return next;
        };
        if (2..=MAX_HOSTS).contains(&hosts.len()) && *addressed == all.streams.len() {
            let actor = match self.list.authority(Some(&target.destination.namespace)) {
                Authority::Ring => Actor::on_ring(&target.actor_id),
                Authority::Scheduler(_) => Actor::Rendezvous(&target.actor_id),
            };
            if let Some((_, own)) = hosts.values_mut().min_by_key(|(host, _)| host.rank(actor))
                && let Some(stream) = own.next(&self.congested)
            {
                return *own.last.insert(stream);
            }
        }
        *all.last.insert(next)
    }

    /// Marks the streams of an unreachable replica as lost. They get no deliveries until the replica
    /// reports them again, and count as closed from the uptime `until`. The streams may stay open for a while after
    /// each loss of the connection, so a later loss replaces that deadline.
    pub fn lose(&mut self, replica: u64, until: Duration) {
        self.congested.remove(&replica);
        for id in self.of_replica(replica) {
            if let Some(stream) = self.open.get_mut(&id) {
                stream.lost_until = Some(until);
            }
            self.update_consumers(id);
            self.losses.insert((until, id));
        }
    }

    pub fn of_replica(&self, replica: u64) -> BTreeSet<StreamId> {
        self.open.range(ids_of(replica)).map(|(id, _)| *id).collect()
    }

    /// The earliest uptime at which [`Self::take_lost`] may return a stream.
    pub fn next_loss(&self) -> Option<Duration> {
        self.losses.first().map(|(until, _)| *until)
    }

    /// Returns a stream of an unreachable replica whose latest deadline from `lose` has passed by `now`.
    pub fn take_lost(&mut self, now: Duration) -> Option<StreamId> {
        while self.next_loss()? <= now {
            let (until, id) = self.losses.pop_first()?;
            if self.open.get(&id).is_some_and(|stream| stream.lost_until == Some(until)) {
                return Some(id);
            }
        }
        None
    }

    pub fn in_flight(&self) -> impl Iterator<Item = (StreamId, Trigger)> {
        self.open.iter().flat_map(|(id, stream)| stream.in_flight.iter().map(move |trigger| (*id, *trigger)))
    }
}

/// Removes a stream from the active consumers of a destination.
fn leave(consumers: &mut HashMap<Destination, Consumers>, destination: &Destination, id: StreamId, watch: &Watch) {
    let Some(Consumers { all, hosts, addressed }) = consumers.get_mut(destination) else { return };
    all.streams.remove(&id);
    if let Some(address) = &watch.actor_address
        && let Some((_, own)) = hosts.get_mut(address)
        && own.streams.remove(&id)
    {
        *addressed -= 1;
        if own.streams.is_empty() {
            hosts.remove(address);
        }
    }
    if all.streams.is_empty() {
        consumers.remove(destination);
    }
}

fn ids_of(replica: u64) -> RangeInclusive<StreamId> {
    StreamId { replica, number: 0 }..=StreamId { replica, number: u64::MAX }
}
