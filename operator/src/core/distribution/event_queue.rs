//! The queue of events that wait to be sent on one update stream of a sidecar.
//!
//! Until the queue holds `LIMIT` events or `BYTES` bytes, every event is appended. Beyond that, a new event is merged
//! into the last queued event of the same object, and appended only if there is none. A slow sidecar may thus miss
//! intermediate states but never the last one, and a full queue grows by at most one event per object.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use super::object_version::{Change, Event};

/// Number of queued events at which merging begins. It is more than a namespace usually changes of one kind while a
/// sidecar is busy.
const LIMIT: usize = 64;
/// Size of the queued JSON, in bytes, at which merging begins. A limit on the count is not enough: sidecars that read
/// at different times keep different versions in memory, and each version may have 1.5 MiB.
const BYTES: usize = 1 << 20;

#[derive(Debug, Default)]
pub struct EventQueue {
    events: VecDeque<Event>,
    /// Total size of the JSON of the queued events, in bytes.
    bytes: usize,
    /// Number of events popped since the queue was last empty. Subtracting it from a position in `last` gives the index
    /// in `events`.
    popped: u64,
    /// Position of the last queued event of each object, by the object's name. Only maintained while the queue is full.
    last: Option<HashMap<Arc<str>, u64>>,
}

impl EventQueue {
    /// Queues an event. Returns whether it was merged into an event that was already queued.
    pub fn push(&mut self, event: Event) -> bool {
        let is_full = self.events.len() >= LIMIT || self.bytes >= BYTES;
        self.bytes += event.version.json.len();
        if !is_full {
            self.last = None;
            self.events.push_back(event);
            return false;
        }
        let (popped, events) = (self.popped, &self.events);
        let last = self.last.get_or_insert_with(|| {
            let places = events.iter().zip(popped..);
            places.map(|(event, place)| (event.version.name().into(), place)).collect()
        });
        let waiting = last.get(event.version.name()).and_then(|place| place.checked_sub(popped));
        let waiting = waiting.and_then(|place| self.events.get_mut(usize::try_from(place).ok()?));
        if let Some(waiting) = waiting {
            self.bytes -= waiting.version.json.len();
            waiting.change = then(waiting.change, event.change);
            waiting.version = event.version;
            return true;
        }
        last.insert(event.version.name().into(), popped + self.events.len() as u64);
        self.events.push_back(event);
        false
    }

    pub fn pop(&mut self) -> Option<Event> {
        let event = self.events.pop_front()?;
        self.popped += 1;
        self.bytes -= event.version.json.len();
        if self.events.is_empty() {
            // Frees the memory of a burst.
            *self = Self::default();
        }
        Some(event)
    }

    /// The name of the object of each queued event. A name may occur several times.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.events.iter().map(|event| event.version.name())
    }

    pub fn len(&self) -> usize {
        self.events.len()
    }

    pub fn is_empty(&self) -> bool {
        self.events.is_empty()
    }
}

/// Merges two successive, undelivered changes of one object.
fn then(first: Change, second: Change) -> Change {
    match (first, second) {
        // A deletion is harmless if the sidecar never had the object, and necessary if it had.
        (_, Change::Deleted) => Change::Deleted,
        (Change::Created, Change::Updated) => Change::Created,
        (Change::Deleted | Change::Updated | Change::Created, _) => Change::Updated,
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::time::Duration;

    use proptest::prelude::*;

    use super::*;
    use crate::core::api_kind::ApiKind;
    use crate::core::distribution::object_version::ObjectVersion;
    use crate::core::encoding::object;

    fn event(change: Change, name: &str, version: u32) -> Event {
        let json =
            format!(r#"{{"metadata":{{"name":"{name}","namespace":"n","resourceVersion":"{version}"}},"spec":{{}}}}"#);
        let object = Arc::new(object::read(ApiKind::Resiliency, &json).unwrap());
        let json = object.template.unresolved();
        Event { change, version: ObjectVersion::new(&object, json), at: Duration::ZERO }
    }

    fn drain(queue: &mut EventQueue) -> Vec<(Change, String, String)> {
        std::iter::from_fn(|| queue.pop())
            .map(|event| (event.change, event.version.name().to_owned(), event.version.object.resource_version.clone()))
            .collect()
    }

    #[test]
    fn with_room_every_event_is_kept_in_order() {
        let mut queue = EventQueue::default();
        for (change, version) in [(Change::Created, 1), (Change::Updated, 2), (Change::Deleted, 3)] {
            assert!(!queue.push(event(change, "a", version)));
        }
        let changes: Vec<_> = drain(&mut queue).into_iter().map(|(change, ..)| change).collect();
        assert_eq!(changes, [Change::Created, Change::Updated, Change::Deleted]);
    }

    #[test]
    fn a_full_queue_takes_an_object_it_lacks_and_merges_one_it_has() {
        let mut queue = EventQueue::default();
        for number in 0..LIMIT {
            queue.push(event(Change::Created, &format!("o{number}"), 1));
        }
        assert!(!queue.push(event(Change::Created, "new", 1)));
        assert!(queue.push(event(Change::Updated, "new", 2)));
        assert!(queue.push(event(Change::Deleted, "o0", 2)));
        assert_eq!(queue.len(), LIMIT + 1);
        let drained = drain(&mut queue);
        assert_eq!(drained[0], (Change::Deleted, "o0".into(), "2".into()));
        assert_eq!(drained[LIMIT], (Change::Created, "new".into(), "2".into()));
    }

    #[test]
    fn few_large_events_fill_a_queue() {
        let (mut queue, large) = (EventQueue::default(), "o".repeat(BYTES));
        assert!(!queue.push(event(Change::Created, &large, 1)));
        assert!(!queue.push(event(Change::Created, "small", 1)), "the last event of an object is never lost");
        assert!(queue.push(event(Change::Updated, &large, 2)));
        assert!(queue.push(event(Change::Updated, "small", 2)));
        queue.pop();
        assert!(!queue.push(event(Change::Updated, "small", 3)), "there is room again");
    }

    #[test]
    fn a_deleted_and_recreated_object_is_an_update() {
        assert_eq!(then(Change::Deleted, Change::Created), Change::Updated);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(testkit::few_or_all(32, 256)))]

        #[test]
        fn the_last_state_of_every_object_arrives_and_the_length_is_bounded(
            steps in proptest::collection::vec((0..200_u32, 0..3_u8), 0..1500),
        ) {
            let mut queue = EventQueue::default();
            let mut expected = BTreeMap::new();
            let mut received = BTreeMap::new();
            for (version, (name, action)) in (1..).zip(steps) {
                let name = format!("o{}", name % 90);
                if action == 0 {
                    if let Some(event) = queue.pop() {
                        let version = event.version.object.resource_version.clone();
                        received.insert(event.version.name().to_owned(), version);
                    }
                } else {
                    queue.push(event(Change::Updated, &name, version));
                    expected.insert(name, version.to_string());
                }
                prop_assert!(queue.len() <= 90.max(LIMIT));
            }
            for (_, name, version) in drain(&mut queue) {
                received.insert(name, version);
            }
            prop_assert_eq!(received, expected);
        }
    }
}
