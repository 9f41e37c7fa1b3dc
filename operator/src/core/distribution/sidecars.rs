//! Tracks the sidecars of a namespace: their update streams, and which objects each has, as far as the operator knows.
//!
//! Sidecars do not report what they have loaded. They neither poll Configurations, HTTPEndpoints and Resiliencies, nor
//! list them after a lost stream. For these kinds, this module remembers what each sidecar was sent: lists at its
//! start, then events. A repeated event restarts some sidecars, and a sidecar never recovers a lost event by itself. So
//! an event counts as received once its connection has stayed up for another minute. If the connection breaks earlier,
//! the event is sent again.

mod sidecar;
mod timeline;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use super::object_version::ObjectVersion;
use crate::core::Uptime;
use crate::core::api_kind::ApiKind;

pub use sidecar::{Sidecar, SidecarCopy, SidecarId, StreamId};

/// How long a sidecar without streams is remembered. Sidecars reconnect within a minute.
pub const FORGOTTEN_AFTER: Duration = Duration::from_mins(5);
/// Max number of sidecars without streams that are remembered in one namespace. The oldest are forgotten first.
const REMEMBERED: usize = 4096;

#[derive(Debug, Default)]
pub struct Sidecars {
    sidecars: BTreeMap<SidecarId, Sidecar>,
    /// The sidecars that became idle (without any stream) and when, oldest first. An entry stays here even if its
    /// sidecar reconnects, and is then ignored when it expires.
    idle: VecDeque<(Uptime, SidecarId)>,
}

impl Sidecars {
    /// Returns the record of a sidecar, and creates it if the sidecar is unknown.
    pub fn get_or_add(&mut self, id: &SidecarId, now: Uptime) -> &mut Sidecar {
        self.forget_idle(now);
        if !self.sidecars.contains_key(id) {
            self.idle.push_back((now, id.clone()));
        }
        self.sidecars.entry(id.clone()).or_insert_with(|| Sidecar::new(now))
    }

    pub fn get(&self, id: &SidecarId) -> Option<&Sidecar> {
        self.sidecars.get(id)
    }

    pub fn get_mut(&mut self, id: &SidecarId) -> Option<&mut Sidecar> {
        self.sidecars.get_mut(id)
    }

    /// Whether the sidecar has a stream of Components on this connection.
    pub fn watches(&self, id: &SidecarId, connection: u64) -> bool {
        self.get(id).is_some_and(|it| it.streams(ApiKind::Component).any(|stream| stream.connection == connection))
    }

    pub fn iter(&self) -> impl Iterator<Item = (&SidecarId, &Sidecar)> {
        self.sidecars.iter()
    }

    /// Forgets which sidecars started with an unresolved version of this object. Called when its Secrets are resolved
    /// or it is deleted, which connected sidecars learn by an event.
    pub fn forget_unresolved(&mut self, kind: ApiKind, name: &Arc<str>) {
        for sidecar in self.sidecars.values_mut() {
            sidecar.forget_unresolved(kind, name);
        }
    }

    /// Forgets which sidecars have the versions that `is_old` selects.
    pub fn forget_versions(&mut self, is_old: impl Fn(ApiKind, &ObjectVersion) -> bool) {
        for sidecar in self.sidecars.values_mut() {
            sidecar.forget_versions(&is_old);
        }
    }

    /// Frees the memory of deleted objects that no sidecar needs any more. `exists` says whether the object of a given
    /// kind and name is still in the index.
    pub fn forget_deleted(&mut self, now: Uptime, exists: impl Fn(ApiKind, &str) -> bool) {
        for sidecar in self.sidecars.values_mut() {
            sidecar.forget_deleted(now, &exists);
        }
    }

    pub fn open(&mut self, id: &SidecarId, kind: ApiKind, stream: StreamId, now: Uptime) {
        let sidecar = self.get_or_add(id, now);
        if !sidecar.has_stream(kind) {
            sidecar.timeline_mut(kind).connected(now);
        }
        sidecar.open_stream(kind, stream);
    }

    pub fn close(&mut self, id: &SidecarId, kind: ApiKind, stream: StreamId, now: Uptime) {
        let Some(sidecar) = self.sidecars.get_mut(id) else {
            return;
        };
        sidecar.close_stream(kind, stream, now);
        if !sidecar.has_stream(kind) {
            sidecar.timeline_mut(kind).disconnected(now);
        }
        if sidecar.is_idle() {
            self.idle.push_back((now, id.clone()));
        }
        self.forget_idle(now);
    }

    pub fn is_empty(&self) -> bool {
        self.sidecars.is_empty()
    }

    pub fn forget_idle(&mut self, now: Uptime) {
        while let Some((since, id)) = self.idle.front() {
            let is_due = now.saturating_sub(*since) >= FORGOTTEN_AFTER || self.idle.len() > REMEMBERED;
            if !is_due {
                return;
            }
            if self.sidecars.get(id).is_some_and(|sidecar| sidecar.is_idle_since(*since)) {
                self.sidecars.remove(id);
            }
            self.idle.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use identity::AppId;

    use super::*;
    use crate::core::distribution::object_version::{Change, Event};
    use crate::core::encoding::object;

    const KIND: ApiKind = ApiKind::HttpEndpoint;

    fn version(number: u32) -> Arc<ObjectVersion> {
        let json = format!(
            r#"{{"metadata":{{"name":"e","namespace":"n","resourceVersion":"{number}"}},"spec":{{"baseUrl":"{number}"}}}}"#
        );
        let object = Arc::new(object::read(KIND, &json).unwrap());
        let json = object.template.unresolved();
        ObjectVersion::new(&object, json)
    }

    fn id(app: &str) -> SidecarId {
        SidecarId { app_id: AppId::parse(app).unwrap(), address: None }
    }

    fn at(seconds: u64) -> Uptime {
        Duration::from_secs(seconds)
    }

    /// The version that the sidecar has: `-` for none, `?` for unknown, `2?` for perhaps 2.
    fn has(sidecar: &Sidecar) -> String {
        match sidecar.copy_of(KIND, "e") {
            SidecarCopy::Version(version) => version.object.resource_version.clone(),
            SidecarCopy::Uncertain(version) => format!("{}?", version.object.resource_version),
            SidecarCopy::Absent => "-".into(),
            SidecarCopy::Unknown | SidecarCopy::Doubted => "?".into(),
        }
    }

    fn stream(connection: u64) -> StreamId {
        StreamId { connection, number: connection }
    }

    /// Puts an event into the queues of the sidecar.
    fn push(sidecar: &mut Sidecar, number: u32) -> Event {
        let event = Event { change: Change::Updated, version: version(number), at: at(0) };
        sidecar.push(KIND, &"e".into(), event.change, Arc::clone(&event.version));
        event
    }

    #[test]
    fn an_event_that_was_sent_shortly_before_its_connection_broke_may_be_lost() {
        for (broke_at, expected) in [(130, "2?"), (200, "2")] {
            let mut sidecar = Sidecar::default();
            sidecar.open_stream(KIND, stream(1));
            sidecar.receive_first_list(KIND, &[version(1)]);
            let event = push(&mut sidecar, 2);
            sidecar.sent(KIND, stream(1), &event, at(100));
            sidecar.close_stream(KIND, stream(1), at(101));
            assert_eq!(has(&sidecar), "2");
            sidecar.connection_broke(1, at(broke_at));
            assert_eq!(has(&sidecar), expected);
        }
    }

    #[test]
    fn an_event_is_lost_only_if_all_its_streams_broke() {
        let mut sidecar = Sidecar::default();
        sidecar.open_stream(KIND, stream(1));
        sidecar.open_stream(KIND, stream(2));
        assert_eq!(has(&sidecar), "?");
        sidecar.assume(KIND, &"e".into(), Some(&version(1)));
        let event = push(&mut sidecar, 2);
        sidecar.close_stream(KIND, stream(1), at(1));
        assert_eq!(has(&sidecar), "2", "the other stream has it too");
        sidecar.sent(KIND, stream(2), &event, at(5));
        sidecar.connection_broke(1, at(6));
        assert_eq!(has(&sidecar), "2", "another connection broke");
        sidecar.connection_broke(2, at(7));
        assert_eq!(has(&sidecar), "2?");
    }

    #[test]
    fn a_deleted_object_is_kept_until_the_deletion_certainly_arrived() {
        let mut sidecars = Sidecars::default();
        sidecars.open(&id("a"), KIND, stream(1), at(0));
        let event = Event { change: Change::Deleted, version: version(1), at: at(0) };
        let sidecar = sidecars.get_mut(&id("a")).unwrap();
        sidecar.push(KIND, &"e".into(), event.change, Arc::clone(&event.version));
        sidecars.forget_deleted(at(100), |_, _| false);
        assert_eq!(Arc::strong_count(&event.version), 2, "it is still queued");
        sidecars.get_mut(&id("a")).unwrap().sent(KIND, stream(1), &event, at(100));
        for (seconds, count) in [(150, 2), (170, 1)] {
            sidecars.forget_deleted(at(seconds), |_, _| false);
            assert_eq!(Arc::strong_count(&event.version), count, "at {seconds} s");
        }
    }

    #[test]
    fn a_sidecar_lacks_objects_that_its_first_list_lacked() {
        let mut sidecar = Sidecar::default();
        sidecar.receive_first_list(KIND, &[]);
        assert_eq!(has(&sidecar), "-");
        assert_eq!(sidecar.copy_of(ApiKind::Resiliency, "e"), SidecarCopy::Unknown);
    }

    #[test]
    fn sidecars_without_streams_are_forgotten_in_time_and_number() {
        let mut sidecars = Sidecars::default();
        sidecars.open(&id("a"), KIND, stream(1), at(1));
        sidecars.get_or_add(&id("b"), at(1));
        sidecars.forget_idle(at(400));
        assert!(sidecars.get(&id("a")).is_some() && sidecars.get(&id("b")).is_none());
        sidecars.close(&id("a"), KIND, stream(1), at(500));
        sidecars.open(&id("a"), KIND, stream(2), at(501));
        sidecars.forget_idle(at(1000));
        assert!(sidecars.get(&id("a")).is_some(), "it came back");
        for number in 0..2 * REMEMBERED {
            sidecars.get_or_add(&id(&format!("c{number}")), at(1001));
        }
        assert!(sidecars.sidecars.len() <= REMEMBERED + 2);
        assert!(sidecars.get(&id("a")).is_some());
    }
}
