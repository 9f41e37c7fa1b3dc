//! Lets the first calls of a new actor type wait for their table instead of failing
//! (docs/compatibility/placement.md#a-hosts-first-calls).
//!
//! An app often starts a workflow a few milliseconds after its worker has registered the actor types. If daprd 1.18 has
//! no table for them by then, that call delays the *round* (LOCK, UPDATE, UNLOCK) that sends the table by 2 s. The
//! table must first be committed by Raft. The names of the types need not be, because they give no actor an owner, so
//! they are sent right after the round's LOCK.

use std::collections::BTreeSet;

use crate::core::command::{Command, Order};
use crate::core::dissemination::Dissemination;
use crate::core::sidecar::stream::{BlockedTypes, Stream, StreamId, may_be_v118};

impl Dissemination {
    /// Sends [`Order::NewTypes`] to the sidecars that are about to become the first hosts of some actor types.
    pub(super) fn announce_new_types(&mut self, out: &mut Vec<Command>) {
        let of_changed_hosts = self.changes.keys().flat_map(|name| self.streams.of_host(name)).copied();
        let mut streams: Vec<StreamId> = of_changed_hosts.filter(|id| self.is_new_host(&self.streams[id])).collect();
        if streams.is_empty() || !self.may_grow() {
            return;
        }
        let (table, version) = (self.tables.current().clone(), self.version);
        let (hosted, mut types) = (table.by_type(), BTreeSet::new());
        streams.retain(|id| {
            let reported = self.streams[id].host.entities.iter();
            let new: Vec<_> = reported.filter(|name| !hosted.contains_key(name) && !self.holds.freezes(name)).collect();
            types.extend(new.iter().copied().cloned());
            !new.is_empty()
        });
        for id in &streams {
            if let Some(stream) = self.streams.get_mut(id) {
                stream.new_types_sent = Some(version);
            }
        }
        self.send(streams, Order::NewTypes { version, table, types }, out);
    }

    /// Whether this member of the round may be daprd 1.18, has no types left blocked by an earlier stream, uses the
    /// current table, and runs no actors by it or by an earlier one. For any other sidecar, a new leader could mistake
    /// the acknowledgement of the types for the end of its drain.
    fn is_new_host(&self, stream: &Stream) -> bool {
        let name = &stream.host.name;
        stream.in_round
            && may_be_v118(&stream.host, stream.sidecar_version)
            && stream.blocked_types == BlockedTypes::None
            && stream.table == Some(self.tables.version())
            && self.tables.host(name).is_none()
            && !self.draining_hosts.contains(name)
    }
}
