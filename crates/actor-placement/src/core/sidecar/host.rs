//! What a sidecar reported about itself, and its version.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::message::Operation;
use super::protocol::Protocol;

/// Upper bound of the bytes that an encoded table needs for one host of an actor type, besides the host's names.
const HOST_FRAME: usize = 40;
/// Upper bound of the bytes that an encoded table needs for an actor type, besides its name and hosts.
const TYPE_FRAME: usize = 16;

/// Version of a sidecar, detected from the first message of its stream
/// (docs/compatibility/placement.md#messages-of-sidecars).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum SidecarVersion {
    /// No daprd, but a test client of upstream: no `operation`, no API level.
    OpLess,
    /// Repeats its report every second and acknowledges nothing.
    V116,
    /// Includes 1.18 without mTLS.
    V117,
    /// Recognised by the Ed25519 key of its certificate. Includes 1.19 on the ring.
    V118,
    /// Calls `ReportActorTypes`.
    V119,
}

impl SidecarVersion {
    /// The index is the version's number in messages between replicas: append only.
    pub const ALL: [Self; 5] = [Self::OpLess, Self::V116, Self::V117, Self::V118, Self::V119];

    pub const fn detect(operation: Operation, api_level: u32, ed25519_leaf: bool) -> Self {
        match (operation, api_level) {
            (Operation::Unknown, 0) => Self::OpLess,
            (Operation::Unknown, _) => Self::V116,
            _ if ed25519_leaf => Self::V118,
            _ => Self::V117,
        }
    }

    /// Value of the label `sidecar_version` of metrics.
    pub const fn name(self) -> &'static str {
        match self {
            Self::OpLess => "none",
            Self::V116 => "1.16",
            Self::V117 => "1.17",
            Self::V118 => "1.18",
            Self::V119 => "1.19",
        }
    }

    pub const fn protocol(self) -> Protocol {
        if matches!(self, Self::V119) { Protocol::Rendezvous } else { Protocol::Ring }
    }

    /// False for test clients, which run no actors.
    pub const fn is_sidecar(self) -> bool {
        !matches!(self, Self::OpLess)
    }
}

/// A host as its sidecar reported it. Name, app id and port of a stream never change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Host {
    /// `ip:port` of the sidecar's internal gRPC server. Key of the table and input of the hash ring.
    pub name: Arc<str>,
    /// App id of the sidecar.
    pub id: Arc<str>,
    /// Copied to the table unchanged; 0 in daprd.
    pub port: i64,
    /// Shown by the state endpoint only.
    pub api_level: u32,
    /// Whether its replica [renews](crate::core::Renewals) its stream, so that it stops by itself if that replica is lost.
    pub leased: bool,
    /// Actor types, sorted and without duplicates.
    pub entities: Vec<Arc<str>>,
}

impl Host {
    #[must_use]
    pub fn normalised(mut self) -> Self {
        self.entities.sort_unstable();
        self.entities.dedup();
        self
    }

    /// Upper bound of the bytes that the host adds to an encoded table.
    pub(in crate::core) fn table_bytes(&self) -> usize {
        table_bytes(&self.name, &self.id, &self.entities)
    }

    /// The host's entry in a table; `None` if it has no actor types.
    pub fn entry(&self) -> Option<Entry> {
        (!self.entities.is_empty()).then(|| Entry {
            id: self.id.clone(),
            port: self.port,
            api_level: self.api_level,
            leased: self.leased,
            entities: self.entities.clone(),
        })
    }
}

/// A host in a table, without its name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// Callers expect this app id in the host's certificate.
    pub id: Arc<str>,
    /// Must stay the same from table to table: daprd 1.18 takes a change for a new host.
    pub port: i64,
    /// Shown by the state endpoint only.
    pub api_level: u32,
    /// See [`Host::leased`]. Earlier releases ignore it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub leased: bool,
    /// Actor types, sorted and without duplicates; never empty.
    pub entities: Vec<Arc<str>>,
}

impl Entry {
    /// Upper bound of the bytes that the host adds to an encoded table.
    pub fn table_bytes(&self, name: &str) -> usize {
        table_bytes(name, &self.id, &self.entities)
    }

    /// Whether the host gets actor types that it did not have in `before`.
    pub fn gains_over(&self, before: Option<&Self>) -> bool {
        before.is_none_or(|b| {
            b.id != self.id || b.port != self.port || self.entities.iter().any(|e| b.entities.binary_search(e).is_err())
        })
    }

    /// Keeps only the actor types that `before` has too; `None` if there are none.
    pub fn without_gains(&self, before: Option<&Self>) -> Option<Self> {
        let before = before?;
        let entities: Vec<_> =
            self.entities.iter().filter(|e| before.entities.binary_search(e).is_ok()).cloned().collect();
        (!entities.is_empty()).then(|| Self { entities, ..before.clone() })
    }
}

/// Upper bound of the bytes that a host adds to an encoded table.
fn table_bytes(name: &str, id: &str, entities: &[Arc<str>]) -> usize {
    let host = 2 * name.len() + id.len() + HOST_FRAME;
    entities.iter().map(|entity| entity.len() + TYPE_FRAME + host).sum()
}
