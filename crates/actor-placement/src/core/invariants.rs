//! Invariants of a namespace's state machine, checked after its steps in tests, in the simulation and in debug builds.
//!
//! A *round* sends a new table by LOCK, UPDATE and UNLOCK. A stream is *queued* until it is *admitted* to rounds.

use super::dissemination::Dissemination;
use super::round::long_drains::Running;
use super::round::phase::Phase;
use super::sidecar::host::SidecarVersion;
use super::sidecar::stream::{BlockedTypes, Stage, StreamId};

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Violation {
    #[error("table {table} is newer than round {version}")]
    TableAhead { table: u64, version: u64 },
    #[error("{stream:?} did not acknowledge lock {version}, but the table of the round is computed")]
    TableBeforeLock { stream: StreamId, version: u64 },
    #[error("{stream:?} is left locked by round {version}")]
    LeftLocked {
        stream: StreamId,
        /// Version of the LOCK that the stream got.
        version: u64,
    },
    /// A stream has the wrong table. For example, between rounds and once all hosts have installed the current table,
    /// every admitted stream must have been unlocked with it, unless it stays locked while another host drains.
    #[error("{stream:?} holds table {held:?} instead of {version}")]
    OtherTable { stream: StreamId, held: Option<u64>, version: u64 },
    #[error("{stream:?} is queued and in a round")]
    QueuedInRound { stream: StreamId },
    #[error("host {name} is in the table but has no stream, no hold and no pending removal")]
    Ghost { name: String },
    /// A host with actor types got a table that does not list it.
    #[error("{stream:?} got a table without its own host")]
    Missing { stream: StreamId },
    /// A daprd 1.18 sidecar may keep actor types blocked from an earlier stream. Either it got a table or an UNLOCK
    /// without the extra UPDATE that releases them (`Order::Types`), or its acknowledgement of that UPDATE was mistaken
    /// for that of the table.
    #[error("{stream:?} may keep actor types blocked")]
    LeftBlocked { stream: StreamId },
    #[error("index {index} disagrees with the streams")]
    Index { index: &'static str },
}

impl Dissemination {
    pub fn check(&self) -> Result<(), Violation> {
        if self.tables.version() > self.version {
            return Err(Violation::TableAhead { table: self.tables.version(), version: self.version });
        }
        self.check_indexes()?;
        let running = self.running();
        for id in self.streams.keys() {
            self.check_stream(*id, &running)?;
        }
        for name in self.tables.current().hosts.keys() {
            let wanted = !self.streams.of_host(name).is_empty() || self.holds.contains_key(name);
            if !wanted && !self.changes.contains_key(name) {
                return Err(Violation::Ghost { name: name.to_string() });
            }
        }
        Ok(())
    }

    fn check_indexes(&self) -> Result<(), Violation> {
        if let Some(index) = self.streams.wrong_index() {
            return Err(Violation::Index { index });
        }
        if self.unlocks.deferred().any(|id| !self.streams.contains_key(&id)) {
            return Err(Violation::Index { index: "deferred unlocks" });
        }
        Ok(())
    }

    fn check_stream(&self, id: StreamId, running: &Running<'_>) -> Result<(), Violation> {
        self.check_blocked_types(id)?;
        let (stream, version) = (&self.streams[&id], self.version);
        if stream.stage == Stage::Queued {
            let quiet = !stream.in_round && stream.locked.is_none() && stream.table.is_none();
            return if quiet { Ok(()) } else { Err(Violation::QueuedInRound { stream: id }) };
        }
        match self.round.phase {
            Phase::Idle if stream.locked.is_some() && (self.unlocks.is_deferred(id) || running.keeps_locked(id)) => {}
            Phase::Idle => {
                if let Some(version) = stream.locked {
                    return Err(Violation::LeftLocked { stream: id, version });
                }
                if self.tables.is_settled() && stream.table != Some(self.tables.version()) {
                    return Err(Violation::OtherTable { stream: id, held: stream.table, version });
                }
            }
            Phase::Commit | Phase::Update | Phase::Unlock if stream.in_round => {
                if stream.lock_acked != version {
                    return Err(Violation::TableBeforeLock { stream: id, version });
                }
            }
            Phase::Lock | Phase::Commit | Phase::Update | Phase::Unlock => {}
        }
        let early_v116 = stream.sidecar_version == SidecarVersion::V116 && stream.table == Some(version);
        if self.round.phase == Phase::Update && stream.locked.is_none() && stream.in_round && !early_v116 {
            return Err(Violation::OtherTable { stream: id, held: stream.table, version });
        }
        self.check_own_host(id)
    }

    /// Checks that a 1.18 sidecar gets no table before the extra UPDATE that releases its blocked actor types.
    fn check_blocked_types(&self, id: StreamId) -> Result<(), Violation> {
        let stream = &self.streams[&id];
        let given = self.round.phase == Phase::Update && stream.in_round;
        let well = match stream.blocked_types {
            BlockedTypes::None => true,
            BlockedTypes::Possible => !given && stream.table.is_none(),
            BlockedTypes::ClearSent => given && self.round.expects(id, stream.sidecar_version),
            BlockedTypes::Cleared => stream.locked.is_some() && stream.table.is_none(),
        };
        if well { Ok(()) } else { Err(Violation::LeftBlocked { stream: id }) }
    }

    /// Checks that a host with actor types is listed in the table that it got, unless a change of its entry is pending.
    fn check_own_host(&self, id: StreamId) -> Result<(), Violation> {
        let stream = &self.streams[&id];
        let name = &stream.host.name;
        let is_current = stream.table == Some(self.tables.version()) && self.round.phase == Phase::Idle;
        let hosts = !stream.host.entities.is_empty();
        if is_current && hosts && self.tables.host(name).is_none() && !self.changes.contains_key(name) {
            return Err(Violation::Missing { stream: id });
        }
        Ok(())
    }
}
