//! What a sidecar reports about itself as a host of actors, its entry in the table of hosts, and which version of daprd
//! it is.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::message::Operation;
use super::protocol::Protocol;

/// Upper bound of the bytes that an encoded table needs for one host of an actor type, besides its name and app id.
const HOST_FRAME: usize = 40;
/// Upper bound of the bytes that an encoded table needs for an actor type, besides its name and hosts.
const TYPE_FRAME: usize = 16;

/// Version of a sidecar, detected from the first message of its stream
/// (docs/compatibility/placement.md#messages-of-sidecars).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum SidecarVersion {
    /// Not a sidecar, but one of upstream's test clients, which set neither `operation` nor an API level.
    OpLess,
    /// daprd 1.16, which repeats its report every second and acknowledges no orders.
    V116,
    /// daprd 1.17. Without mTLS, later versions cannot be told from it and count as 1.17 too.
    V117,
    /// daprd 1.18, recognised by the Ed25519 key of its certificate. Includes 1.19 when it uses the hash ring protocol.
    V118,
    /// daprd 1.19 when it uses the scheduler's protocol, `ReportActorTypes`.
    V119,
}

impl SidecarVersion {
    /// All versions. Replicas identify a version to each other by its index here, so only append to this list.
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
    /// Port as reported, which is copied to the table unchanged. daprd always reports 0.
    pub port: i64,
    /// API level that the sidecar reported. It is not sent in tables, but `/placement/state` shows it.
    pub api_level: u32,
    /// Whether the sidecar has a lease that its replica [renews](crate::core::Renewals), so that it stops its actors by
    /// itself if that replica is lost.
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
    /// App id of the host. Sidecars that call its actors expect this id in its certificate.
    pub id: Arc<str>,
    /// Port as reported. It must stay the same from table to table, because daprd 1.18 treats a changed port as a new
    /// host.
    pub port: i64,
    /// API level that the sidecar reported. It is not sent to sidecars, but `/placement/state` shows it.
    pub api_level: u32,
    /// Whether the host has a lease, as in [`Host::leased`]. A new leader holds such a host longer.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub leased: bool,
    /// Actor types, sorted and without duplicates; never empty.
    pub entities: Vec<Arc<str>>,
}

impl Entry {
    /// Whether the host has this actor type.
    pub fn hosts(&self, actor_type: &Arc<str>) -> bool {
        self.entities.binary_search(actor_type).is_ok()
    }

    /// Upper bound of the bytes that the host adds to an encoded table.
    pub fn table_bytes(&self, name: &str) -> usize {
        table_bytes(name, &self.id, &self.entities)
    }

    /// The actor types that `before` lacks. That is all of them if there was no entry before, or if the app id or port
    /// differs, which makes it another host.
    pub fn gained_over(&self, before: Option<&Self>) -> impl Iterator<Item = &Arc<str>> {
        let before = before.filter(|before| before.id == self.id && before.port == self.port);
        self.entities.iter().filter(move |actor_type| !before.is_some_and(|before| before.hosts(actor_type)))
    }

    pub fn gains_over(&self, before: Option<&Self>) -> bool {
        self.gained_over(before).next().is_some()
    }

    /// Keeps only the actor types that `before` has too; `None` if there are none. All other fields are taken from
    /// `before`.
    pub fn without_gains(&self, before: Option<&Self>) -> Option<Self> {
        let before = before?;
        let entities: Vec<_> = self.entities.iter().filter(|e| before.hosts(e)).cloned().collect();
        (!entities.is_empty()).then(|| Self { entities, ..before.clone() })
    }
}

/// Upper bound of the bytes that a host adds to an encoded table.
fn table_bytes(name: &str, id: &str, entities: &[Arc<str>]) -> usize {
    let host = 2 * name.len() + id.len() + HOST_FRAME;
    entities.iter().map(|entity| entity.len() + TYPE_FRAME + host).sum()
}
