//! What actor placement needs of Raft: who leads, the replicated state, and a way to change it. That state consists
//! of *ledgers*, each of which has the table of actor hosts of one namespace.

use std::sync::Arc;

use raft::{Node, NotReplicated};
use tokio::sync::watch;

use crate::ledgers::{Ledgers, Log, NamespaceRecord};

/// This replica's access to Raft and to the replicated ledgers. Clones share it.
#[derive(Clone)]
pub struct Consensus {
    node: Node,
    log: Arc<dyn Log>,
    leadership: watch::Receiver<Leadership>,
}

impl Consensus {
    /// Wraps a Raft node and its log, and also returns the sender of the channel that `leadership` watches. The caller
    /// must publish each change of Raft's leadership through it, converted by [`Consensus::describe`].
    pub fn new(node: Node, log: impl Log) -> (Self, watch::Sender<Leadership>) {
        let (changes, leadership) = watch::channel(Leadership::default());
        (Self { node, log: Arc::new(log), leadership }, changes)
    }

    pub fn node(&self) -> &Node {
        &self.node
    }

    /// The name of this replica, which is the value of `--id`.
    pub fn name(&self) -> &str {
        &self.node.member().name
    }

    /// Name of the replica with this [`StreamId::replica`](crate::core::StreamId), or the number itself if it is no
    /// member.
    pub fn name_of(&self, replica: u64) -> String {
        let member = self.node.members().into_values().find(|member| node_id(&member.name) == replica);
        member.map_or_else(|| replica.to_string(), |member| member.name)
    }

    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.leadership.clone()
    }

    /// The replicated state, as far as this replica knows it.
    pub fn ledgers(&self) -> Ledgers {
        self.log.ledgers()
    }

    /// Returns after a majority has stored the record.
    pub async fn propose(&self, record: NamespaceRecord) -> Result<(), NotReplicated> {
        self.node.propose(self.log.entry(&record)).await
    }

    /// Converts Raft's leadership into a [`Leadership`], adding a copy of the replicated state if this replica leads.
    pub fn describe(&self, leadership: raft::Leadership) -> Leadership {
        match leadership {
            raft::Leadership::Unknown => Leadership::Unknown,
            raft::Leadership::Following => Leadership::Following,
            raft::Leadership::Leading { term } => Leadership::Leading { term, ledgers: Arc::new(self.ledgers()) },
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Leadership {
    /// No leader is known.
    #[default]
    Unknown,
    Following,
    /// This replica leads, and has applied all entries committed before.
    Leading {
        /// Raft term. A new term is a new leadership, even if this replica led before.
        term: u64,
        /// Replicated state at the start of the term.
        ledgers: Arc<Ledgers>,
    },
    /// Upstream's placement (the Go implementation) leads, as during a rollback, so this replica must not serve
    /// sidecars.
    Upstream,
}

impl Leadership {
    pub fn is_leading(&self) -> bool {
        matches!(self, Self::Leading { .. })
    }
}

/// Number of a replica in [`StreamId`](crate::core::StreamId): the FNV-1a hash of its id, so that all replicas agree.
pub fn node_id(id: &str) -> u64 {
    id.bytes().fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3))
}
