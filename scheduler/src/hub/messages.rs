//! Converts between the protobuf messages that the leader and its followers exchange, and the types of the core.

use std::sync::Arc;

use jiff::Timestamp;
use proto::jobs::v1::offer::State;
use proto::jobs::v1::report::Room as WireRoom;
use proto::jobs::v1::to_follower::LeaderMessage;
use proto::jobs::v1::to_leader::FollowerMessage;
use proto::jobs::v1::{
    Answered, Delivery, Hosts, InFlight, Limit as WireLimit, Offer as WireOffer, Opened, Report, Stalled,
};

use crate::core::{
    Event, HostList, Job, Limit, Listed, Offer, OfferState, Outcome, Room, Space, StreamId, Trigger, Watch,
};
use crate::storage::codec::{self, Unreadable};

/// Maximum number of deliveries that one message to the leader lists. Longer lists are split.
const MAX_AT_ONCE: usize = 1000;

/// Builds the message that tells a follower to deliver `job` on its stream with the number `stream`.
pub fn delivery(stream: u64, job: &Job) -> LeaderMessage {
    LeaderMessage::Deliver(Delivery { stream, job: Some(codec::write_job(job)) })
}

/// Builds the message that gives a follower the list of replicas for its sidecars.
pub fn hosts(HostList { replicas, ring_namespaces, .. }: &HostList) -> LeaderMessage {
    LeaderMessage::Hosts(Hosts {
        generations: replicas.iter().map(|(address, listed)| (address.to_string(), listed.generation)).collect(),
        offers: replicas.iter().map(|(address, listed)| (address.to_string(), write_offer(&listed.offer))).collect(),
        ring_namespaces: ring_namespaces.iter().map(ToString::to_string).collect(),
    })
}

pub fn read_hosts(Hosts { generations, mut offers, ring_namespaces }: Hosts) -> HostList {
    let replicas = generations.into_iter().map(|(address, generation)| {
        let offer = read_offer(offers.remove(&address));
        (address.into(), Listed { generation, offer })
    });
    HostList {
        replicas: replicas.collect(),
        ring_namespaces: Arc::new(ring_namespaces.into_iter().map(Into::into).collect()),
        is_stand_in: false,
    }
}

/// Builds a follower's answer to the leader's survey: its wall clock and the space on its volume. `surveyed` echoes the
/// survey's timestamp.
pub fn report(surveyed: u64, clock: Timestamp, space: Space) -> FollowerMessage {
    let room = match space.room() {
        Room::Enough => WireRoom::Enough,
        Room::Short => WireRoom::Short,
        Room::Full => WireRoom::Full,
    };
    FollowerMessage::Report(Report { surveyed, clock: clock.as_millisecond(), space: space.usable, room: room.into() })
}

pub fn read_room(report: &Report) -> Room {
    match report.room() {
        WireRoom::Enough => Room::Enough,
        WireRoom::Short => Room::Short,
        WireRoom::Full => Room::Full,
    }
}

pub fn write_offer(offer: &Offer) -> WireOffer {
    let state = match offer.state {
        OfferState::Off => State::Off,
        OfferState::Waiting => State::Waiting,
        OfferState::Serving => State::Serving,
        OfferState::Yielded => State::Yielded,
    };
    WireOffer { state: state.into(), address: offer.address.as_deref().map(str::to_owned) }
}

/// Decodes whether a replica offers to place actors.
pub fn read_offer(offer: Option<WireOffer>) -> Offer {
    let offer = offer.unwrap_or_default();
    let state = match offer.state() {
        State::Off => OfferState::Off,
        State::Waiting => OfferState::Waiting,
        State::Serving => OfferState::Serving,
        State::Yielded => OfferState::Yielded,
    };
    Offer { state, address: offer.address.map(Into::into) }
}

/// Encodes an event of a follower's stream as messages for the leader, to be sent in order. Events that do not concern
/// a stream yield none.
pub fn reports(event: &Event) -> Vec<FollowerMessage> {
    match event {
        Event::Opened { stream, watch, is_paused, in_flight, .. } => {
            // The jobs are sent without content, which the leader has in its own store.
            let brief = |job: &Arc<Job>| codec::write_job(&job.emptied());
            let parts = in_flight.chunks(MAX_AT_ONCE);
            let parts =
                parts.map(|jobs| FollowerMessage::InFlight(InFlight { jobs: jobs.iter().map(brief).collect() }));
            parts.chain([FollowerMessage::Opened(opened(*stream, watch, *is_paused))]).collect()
        }
        Event::Answered { trigger, outcome } => {
            let trigger = Some(codec::write_trigger(trigger));
            vec![FollowerMessage::Answered(Answered { trigger, success: *outcome == Outcome::Success })]
        }
        Event::Stalled { stream, unwritten } => {
            // Always send one message, even without triggers, because it also pauses the stream.
            let (first, rest) = unwritten.split_at(unwritten.len().min(MAX_AT_ONCE));
            let stalled = |unwritten: &[Trigger]| {
                let unwritten = unwritten.iter().map(codec::write_trigger).collect();
                FollowerMessage::Stalled(Stalled { stream: stream.number, unwritten })
            };
            [first].into_iter().chain(rest.chunks(MAX_AT_ONCE)).map(stalled).collect()
        }
        Event::Reading { stream } => vec![FollowerMessage::Reading(stream.number)],
        Event::Closed { stream } => vec![FollowerMessage::Closed(stream.number)],
        Event::Read(_)
        | Event::Importing
        | Event::Changed(_)
        | Event::ReplicaConnected { .. }
        | Event::ReplicaLost { .. }
        | Event::ReplicaCongested { .. }
        | Event::CongestionEnded { .. }
        | Event::AllStreamsReported
        | Event::Tick => Vec::new(),
    }
}

fn opened(stream: StreamId, watch: &Watch, paused: bool) -> Opened {
    let limit = |limit: &Limit| WireLimit {
        destination: Some(codec::write_destination(&limit.destination)),
        name: limit.concurrency_key.as_deref().map(str::to_owned),
        max: limit.max,
    };
    Opened {
        stream: stream.number,
        destinations: watch.destinations.iter().map(codec::write_destination).collect(),
        limits: watch.limits.iter().map(limit).collect(),
        paused,
        actor_address: watch.actor_address.as_deref().map(str::to_owned),
    }
}

pub fn read_watch(Opened { destinations, limits, actor_address, .. }: Opened) -> Result<Arc<Watch>, Unreadable> {
    let destination = |destination| codec::read_destination(Some(destination));
    let limit = |WireLimit { destination, name, max }| {
        Ok(Limit { destination: codec::read_destination(destination)?, concurrency_key: name.map(Into::into), max })
    };
    Ok(Arc::new(Watch {
        destinations: destinations.into_iter().map(destination).collect::<Result<_, _>>()?,
        limits: limits.into_iter().map(limit).collect::<Result<_, Unreadable>>()?,
        actor_address: actor_address.map(Into::into),
    }))
}

pub fn read_triggers(triggers: Vec<proto::jobs::v1::Trigger>) -> Result<Vec<Trigger>, Unreadable> {
    triggers.into_iter().map(|trigger| codec::read_trigger(Some(trigger))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::{Version, sample};

    #[test]
    fn a_stream_is_reported_with_its_limits_after_the_jobs_that_it_has() {
        let job = sample::job(1000);
        let limit = |concurrency_key: Option<&str>, max| Limit {
            destination: job.spec.target.destination.clone(),
            concurrency_key: concurrency_key.map(Into::into),
            max,
        };
        let destinations = vec![job.spec.target.destination.clone()];
        let watch = Arc::new(Watch {
            destinations,
            limits: vec![limit(None, 2), limit(Some("work"), 1)],
            actor_address: Some("h:1".into()),
        });
        let (stream, in_flight) = (StreamId { replica: 1, number: 7 }, vec![job.clone(); MAX_AT_ONCE + 1]);
        let mut messages = reports(&Event::opened(stream, watch.clone(), true, in_flight));
        let Some(FollowerMessage::Opened(opened)) = messages.pop() else { panic!("the stream comes last") };
        assert_eq!((opened.stream, opened.paused), (7, true));
        assert_eq!(read_watch(opened).expect("readable"), watch);
        let jobs = |message| if let FollowerMessage::InFlight(InFlight { jobs }) = message { jobs } else { vec![] };
        let jobs: Vec<_> = messages.into_iter().flat_map(jobs).collect();
        assert_eq!(jobs.len(), MAX_AT_ONCE + 1);
        let read = codec::read_job(jobs[0].clone()).expect("readable");
        assert_eq!((read.trigger(), read.spec.content.len()), (job.trigger(), 0));
    }

    #[test]
    fn deliveries_that_were_taken_back_are_reported_in_parts() {
        let trigger = Trigger { due: Timestamp::MAX, version: Version(1), count: 0, attempts: 0 };
        let stream = StreamId { replica: 1, number: 1 };
        let messages = |count| reports(&Event::Stalled { stream, unwritten: vec![trigger; count] }).len();
        assert_eq!([0, 1, MAX_AT_ONCE, MAX_AT_ONCE + 1].map(messages), [1, 1, 1, 2]);
    }
}
