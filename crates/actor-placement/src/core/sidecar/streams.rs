//! The open sidecar streams of a namespace, indexed by id, by host name, and by whether they are still *queued*, that
//! is, waiting to be admitted to the rounds that send tables.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;
use std::sync::Arc;

use super::bounds::{Bounds, Excess};
use super::host::{Host, SidecarVersion};
use super::load::Load;
use super::stream::{Stage, Stream, StreamId};

/// A stream's host and stage must be changed only through the methods of this type, which keep the indexes and totals
/// correct.
#[derive(Clone, Debug, Default)]
pub(in crate::core) struct Streams {
    by_id: BTreeMap<StreamId, Stream>,
    /// The streams of each host name, oldest first. Usually there is only one.
    by_host: BTreeMap<Arc<str>, Vec<StreamId>>,
    queued: BTreeSet<StreamId>,
    /// Queued streams whose hosts may still use a table other than the current one, after a failover.
    stale: BTreeSet<StreamId>,
    load: Load,
}

impl Deref for Streams {
    type Target = BTreeMap<StreamId, Stream>;

    fn deref(&self) -> &Self::Target {
        &self.by_id
    }
}

impl Streams {
    pub fn insert(&mut self, id: StreamId, stream: Stream) {
        self.load.add(&stream.host);
        self.by_host.entry(stream.host.name.clone()).or_default().push(id);
        if stream.stage == Stage::Queued {
            self.queued.insert(id);
        }
        self.by_id.insert(id, stream);
    }

    pub fn remove(&mut self, id: StreamId) -> Option<Stream> {
        let stream = self.by_id.remove(&id)?;
        self.load.remove(&stream.host);
        self.queued.remove(&id);
        self.stale.remove(&id);
        if let Some(ids) = self.by_host.get_mut(&stream.host.name) {
            ids.retain(|other| *other != id);
            if ids.is_empty() {
                self.by_host.remove(&stream.host.name);
            }
        }
        Some(stream)
    }

    pub fn get_mut(&mut self, id: &StreamId) -> Option<&mut Stream> {
        self.by_id.get_mut(id)
    }

    pub fn all_mut(&mut self) -> impl Iterator<Item = (&StreamId, &mut Stream)> {
        self.by_id.iter_mut()
    }

    /// Replaces the actor types of a stream's host. Returns an error if they exceed a size limit, but replaces them
    /// even then. `held_bytes` is the table size of the hosts that are still in the table although they have lost their
    /// stream.
    pub fn retype(
        &mut self,
        id: StreamId,
        entities: Vec<Arc<str>>,
        held_bytes: usize,
        bounds: &Bounds,
    ) -> Result<(), Excess> {
        let Some(stream) = self.by_id.get_mut(&id) else { return Ok(()) };
        self.load.remove(&stream.host);
        stream.host.entities = entities;
        let room = self.load.check(&stream.host, held_bytes, bounds);
        self.load.add(&stream.host);
        room
    }

    /// Lets a queued stream take part in rounds.
    pub fn admit(&mut self, id: &StreamId) {
        self.queued.remove(id);
        self.stale.remove(id);
        if let Some(stream) = self.by_id.get_mut(id) {
            stream.stage = Stage::Admitted;
        }
    }

    pub fn mark_stale(&mut self, id: StreamId) {
        self.stale.insert(id);
    }

    pub fn queued(&self) -> &BTreeSet<StreamId> {
        &self.queued
    }

    pub fn stale(&self) -> &BTreeSet<StreamId> {
        &self.stale
    }

    pub fn load(&self) -> &Load {
        &self.load
    }

    /// Streams of the host with this name, oldest first.
    pub fn of_host(&self, name: &Arc<str>) -> &[StreamId] {
        self.by_host.get(name).map(Vec::as_slice).unwrap_or_default()
    }

    /// The streams of the sidecar with the same host name and app id as `host`. Empty for test clients, which may share
    /// names.
    pub fn of_sidecar(&self, host: &Host, sidecar_version: SidecarVersion) -> Vec<StreamId> {
        let same = |id: &&StreamId| self[*id].sidecar_version.is_sidecar() && self[*id].host.id == host.id;
        self.of_host(&host.name).iter().filter(|_| sidecar_version.is_sidecar()).filter(same).copied().collect()
    }

    /// Finds a connected sidecar of another app that has the same host name as `stream`. Test clients are ignored,
    /// because they may share names.
    pub fn namesake(&self, stream: &Stream) -> Option<&Stream> {
        let of_name = self.of_host(&stream.host.name).iter().map(|id| &self[id]);
        let mut sidecars =
            of_name.filter(|other| other.sidecar_version.is_sidecar() && stream.sidecar_version.is_sidecar());
        sidecars.find(|other| other.host.id != stream.host.id)
    }

    /// Consistency check: returns the name of an index that disagrees with the streams, if there is one.
    pub fn wrong_index(&self) -> Option<&'static str> {
        let mut load = Load::default();
        self.values().for_each(|stream| load.add(&stream.host));
        let queued = self.iter().filter(|(_, stream)| stream.stage == Stage::Queued).map(|(id, _)| id);
        let wrong = [
            ("by_host", self.by_host.values().map(Vec::len).sum::<usize>() != self.len()),
            ("load", load != self.load),
            ("queued", !queued.eq(self.queued.iter())),
        ];
        wrong.into_iter().find_map(|(index, is_wrong)| is_wrong.then_some(index))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::Moment;

    fn stream(name: &str, app_id: &str, sidecar_version: SidecarVersion) -> Stream {
        let host = Host {
            name: name.into(),
            id: app_id.into(),
            port: 0,
            api_level: 20,
            leased: false,
            entities: vec!["a".into()],
        };
        Stream::new(host, sidecar_version, Moment::default())
    }

    #[test]
    fn only_test_clients_may_share_a_host_name() {
        let mut streams = Streams::default();
        let ids = [1, 2].map(|seq| StreamId { replica: 1, seq });
        streams.insert(ids[0], stream("h", "app", SidecarVersion::V118));
        streams.insert(ids[1], stream("h", "test", SidecarVersion::OpLess));
        let found = |app_id, sidecar_version| {
            let stream = stream("h", app_id, sidecar_version);
            (streams.of_sidecar(&stream.host, sidecar_version), streams.namesake(&stream).is_some())
        };
        assert_eq!(found("app", SidecarVersion::V117), (vec![ids[0]], false));
        assert_eq!(found("other", SidecarVersion::V117), (vec![], true));
        assert_eq!(found("other", SidecarVersion::OpLess), (vec![], false));
    }

    #[test]
    fn the_indexes_follow_every_change() {
        let (mut streams, id) = (Streams::default(), StreamId { replica: 1, seq: 1 });
        streams.insert(id, stream("h", "app", SidecarVersion::V118));
        streams.mark_stale(id);
        assert_eq!((streams.queued().len(), streams.stale().len(), streams.wrong_index()), (1, 1, None));
        streams.admit(&id);
        assert_eq!((streams.queued().len(), streams.stale().len(), streams.wrong_index()), (0, 0, None));
        assert_eq!(streams.retype(id, vec!["b".into(), "c".into()], 0, &Bounds::default()), Ok(()));
        assert_eq!(streams.wrong_index(), None);
        assert!(streams.remove(id).is_some() && streams.of_host(&"h".into()).is_empty());
        assert_eq!(streams.load(), &Load::default());
    }
}
