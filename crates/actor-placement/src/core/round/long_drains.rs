//! Keeps the actors of a host that *drains* for longer than a round waits, that is, lets its running calls end.
//!
//! A *round* sends a new table to the sidecars by LOCK, UPDATE and UNLOCK. A sidecar acknowledges only after it has
//! drained, which an app may allow to take much longer than the timeout of a phase. When that timeout ends:
//!
//! - The host keeps its stream, and its entry in the table. It still gets every LOCK and UPDATE, but no UNLOCK, and no
//!   round waits for it.
//! - The round starts again. So Raft records that a host is draining before any sidecar is unlocked, and a 1.17 sidecar
//!   that is late for its LOCK gets a new one before it would close its stream.
//! - Hosts that gain actors from the draining one stay locked. All others are unlocked.
//!
//! The drain is over when the host acknowledges the current table, reconnects or is gone. After
//! [`Settings::drain_limit`](crate::core::Settings::drain_limit) its stream is ended. Version numbers such as 1.17 are
//! those of the sidecar, daprd.
//!
//! The new table is not rolled back meanwhile. If it were, the other hosts would start new long calls by the old one,
//! and one of them could be late in every further attempt.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::draining_hosts::Drain;
use crate::core::command::{Command, EndReason};
use crate::core::dissemination::Dissemination;
use crate::core::event::Cut;
use crate::core::moment::Moment;
use crate::core::sidecar::host::SidecarVersion;
use crate::core::sidecar::stream::{Installed, StreamId};
use crate::core::table::Table;

/// The actor types of which draining hosts may still run calls, indexed so that many hosts can be checked against them.
pub(in crate::core) struct Running<'a> {
    machine: &'a Dissemination,
    /// For each actor type, the tables that were in use when the draining calls began, keyed by table version. A host
    /// that has the type in all of them gains none of these actors. `None` if any host may gain some: the table is
    /// unknown, or the draining host has lost the type.
    tables: BTreeMap<Arc<str>, Option<BTreeMap<u64, Arc<Table>>>>,
}

impl Running<'_> {
    fn add(&mut self, host: &Arc<str>, drain: &Drain) {
        let current = self.machine.tables.current();
        for actor_type in &drain.entry.entities {
            let tables = self.tables.entry(actor_type.clone()).or_insert_with(|| Some(BTreeMap::new()));
            match (tables.as_mut(), drain.table.as_ref().filter(|_| current.lists(host, actor_type))) {
                (Some(tables), Some(table)) => drop(tables.insert(table.version, table.clone())),
                _ => *tables = None,
            }
        }
    }

    /// Whether the stream must not be unlocked with the current table: its host is draining itself, or would start
    /// actors that a draining host may still run.
    pub fn keeps_locked(&self, id: StreamId) -> bool {
        let Some(stream) = self.machine.streams.get(&id).filter(|_| !self.tables.is_empty()) else { return false };
        let host = &stream.host.name;
        let gains = |actor_type: &Arc<str>| match self.tables.get(actor_type) {
            None => false,
            Some(None) => true,
            Some(Some(tables)) => tables.values().any(|table| !table.lists(host, actor_type)),
        };
        let gains_any = self.machine.tables.host(host).is_some_and(|entry| entry.entities.iter().any(gains));
        stream.sidecar_version.is_sidecar() && (gains_any || self.machine.draining_hosts.contains(host))
    }
}

impl Dissemination {
    /// What the host of this stream may still run if it has not acknowledged an order. `None` if it runs no actors, or
    /// is a 1.16 sidecar, which acknowledges nothing.
    fn drain_of(&self, id: StreamId) -> Option<Drain> {
        let stream = self.streams.get(&id).filter(|stream| stream.sidecar_version >= SidecarVersion::V117)?;
        let table = match &stream.installed {
            Installed::Nothing => return None,
            Installed::Table(table) => Some(table.clone()),
            Installed::Unknown => None,
        };
        let entry = table.as_ref().unwrap_or(self.tables.current()).hosts.get(&stream.host.name)?.clone();
        Some(Drain { entry, table })
    }

    /// The actors that hosts with a long drain may still run.
    pub(in crate::core) fn running(&self) -> Running<'_> {
        let mut running = Running { machine: self, tables: BTreeMap::new() };
        self.draining_hosts.drains().for_each(|(host, drain)| running.add(host, drain));
        running
    }

    /// Like [`Self::running`], but also counts the hosts that are draining within the timeout of the running phase.
    pub(in crate::core) fn running_during_phase(&self) -> Running<'_> {
        let mut running = self.running();
        for (id, stream) in self.streams.iter().filter(|(id, stream)| self.round.expects(**id, stream.sidecar_version))
        {
            self.drain_of(*id).iter().for_each(|drain| running.add(&stream.host.name, drain));
        }
        running
    }

    /// Begins a long drain for a stream that has missed the timeout of a phase. Returns false if its host runs no
    /// actors or is a 1.16 sidecar, or if the drain limit is zero. Otherwise the caller must start the round again.
    pub(in crate::core) fn begin_long_drain(&mut self, now: Moment, id: StreamId, out: &mut Vec<Command>) -> bool {
        let Some(drain) = self.drain_of(id).filter(|_| !self.settings.drain_limit.is_zero()) else { return false };
        let host = self.streams[&id].host.name.clone();
        out.push(Command::LongDrain { host: host.clone(), app_id: drain.entry.id.clone() });
        // The host may be unreachable rather than draining, so a short drain limit must not move its actors earlier
        // than the loss of its stream would.
        let stream = &self.streams[&id];
        let silent = self.settings.silent_hold(self.protocol, self.settings.limits.after(Cut::Silent));
        let hold = self.settings.hold_of(stream.host.leased, silent);
        let limit = self.settings.drain_limit.max(if stream.notices_silence() { hold } else { Duration::ZERO });
        self.draining_hosts.begin(host.clone(), drain, now + limit);
        self.recheck(now, &host);
        true
    }

    /// Records that a stream has acknowledged the UPDATE with the current table, so it runs no calls by an earlier one.
    pub(in crate::core) fn drained(&mut self, now: Moment, id: StreamId) {
        let Some(stream) = self.streams.get_mut(&id).filter(|s| !matches!(s.installed, Installed::Nothing)) else {
            return;
        };
        stream.installed = Installed::Table(self.tables.current().clone());
        let host = stream.host.name.clone();
        if self.draining_hosts.end(&host) {
            self.recheck(now, &host);
        }
    }

    /// Ends the streams of hosts that have drained for longer than the limit. A host that has lost its stream counts as
    /// draining for as long as it is held, that is, kept in the table without a stream.
    pub(in crate::core) fn expire_long_drains(&mut self, now: Moment, out: &mut Vec<Command>) {
        let (limit, version) = (self.settings.drain_limit, self.version);
        for host in self.draining_hosts.expire(now) {
            if let Some(hold) = self.holds.get(&host) {
                self.draining_hosts.set_deadline(host, hold.until);
                continue;
            }
            let app_id = self.draining_hosts.entry(&host).map(|entry| entry.id.clone());
            out.extend(app_id.map(|app_id| Command::DrainOverdue { host: host.clone(), app_id }));
            for id in self.streams.of_host(&host).to_vec() {
                let sidecar_version = self.streams[&id].sidecar_version;
                self.end(now, vec![id], EndReason::DisseminationTimeout { sidecar_version, limit, version }, out);
            }
        }
    }
}
