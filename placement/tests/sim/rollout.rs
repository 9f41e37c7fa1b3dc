//! A rollout of 500 replicas within 60 s causes few rounds and no timeout, and departed hosts leave the table soon.
//!
//! Only the state machine runs, because whole replicas would encode 15 million hosts.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use actor_placement::core::{
    Command, Dissemination, Event, LedgerRecord, Message, Moment, Settings, SidecarVersion, StreamId,
};

use super::ms;
use super::sidecar::Sidecar;

const REPLICAS: usize = 500;
const BEGIN: Duration = Duration::from_secs(10);
const MAX_ROUNDS: u64 = 60;
const LONGEST_GHOST: Duration = Duration::from_secs(1);
/// Time of an order and its acknowledgement.
const ROUND_TRIP: Duration = Duration::from_millis(40);
const COMMIT: Duration = Duration::from_millis(10);

/// Events by their time and number.
#[derive(Default)]
struct Queue(BTreeMap<(Duration, usize), Event>, usize);

impl Queue {
    fn push(&mut self, at: Duration, event: Event) {
        self.1 += 1;
        self.0.insert((at, self.1), event);
    }

    /// The next event, which is a tick if `deadline` comes first.
    fn pop(&mut self, deadline: Option<Moment>) -> Option<(Duration, Event)> {
        let is_first = |due: &Duration| self.0.first_key_value().is_none_or(|((at, _), _)| due < at);
        let tick = deadline.map(Moment::since_origin).filter(is_first).map(|due| (due, Event::Tick));
        tick.or_else(|| self.0.pop_first().map(|((at, _), event)| (at, event)))
    }
}

fn stream(index: usize) -> StreamId {
    StreamId { replica: 0, seq: index as u64 }
}

#[test]
#[ignore = "a heavy load: run `make sim`"]
fn a_rollout_of_five_hundred_replicas_takes_at_most_sixty_rounds() {
    let sidecar_version = SidecarVersion::V118;
    let new = |index| (stream(index), Sidecar::new(index, sidecar_version, vec!["a".into()], Duration::ZERO));
    let mut sidecars: BTreeMap<_, _> = (0..2 * REPLICAS).map(new).collect();
    let opened = |stream| Event::Opened { stream, host: sidecars[&stream].host(), sidecar_version };
    let (mut queue, mut left) = (Queue::default(), VecDeque::new());
    for index in 0..REPLICAS {
        let at = BEGIN + ms(120 * index as u64);
        queue.push(Duration::ZERO, opened(stream(index)));
        queue.push(at, Event::Closed { stream: stream(index) });
        queue.push(at + ms(50), opened(stream(REPLICAS + index)));
        left.push_back((at + LONGEST_GHOST, sidecars[&stream(index)].name.clone()));
    }
    let (mut machine, mut rounds, mut now) = (Dissemination::new(Settings::default()), 0, Duration::ZERO);
    while let Some((at, event)) = queue.pop(machine.next_deadline()) {
        now = now.max(at);
        while let Some((_, name)) = left.pop_front_if(|(due, _)| *due < now) {
            assert!(!machine.table().hosts.contains_key(&name), "{name} is still in the table at {now:?}");
        }
        for command in machine.step(Moment::at(now), event) {
            match command {
                Command::Send { streams, order } => {
                    queue.push(now, Event::Delivered { streams: streams.clone(), order: order.id() });
                    for stream in streams {
                        let reply = sidecars.get_mut(&stream).and_then(|sidecar| sidecar.obey(now, &order)).unwrap();
                        let message =
                            Message { operation: reply.operation, version: Some(reply.version), entities: vec![] };
                        queue.push(now + ROUND_TRIP, Event::Received { stream, message });
                    }
                }
                Command::Propose(LedgerRecord::Table { version, .. }) => {
                    queue.push(now + COMMIT, Event::Committed { version });
                }
                Command::Propose(_) | Command::LongDrain { .. } | Command::DrainOverdue { .. } => {}
                Command::End { reason, .. } => panic!("{reason:?} at {now:?}"),
                Command::Finished(_) => rounds += u64::from(now >= BEGIN),
            }
        }
    }
    assert!(rounds <= MAX_ROUNDS, "{rounds} rounds");
    assert_eq!(sidecars.values().find_map(|sidecar| sidecar.violation.as_ref()), None);
    assert_eq!(machine.table().hosts.len(), REPLICAS);
}
