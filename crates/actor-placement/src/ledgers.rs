//! Placement's records in the Raft log, and the replicated state that results from them. That state is one *ledger* per
//! namespace, with its table of actor hosts.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use raft::{Application, Machine};
use runtime::BoxError;
use serde::{Deserialize, Serialize};

use crate::core::{Ledger, LedgerRecord};

/// A replicated change of one namespace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NamespaceRecord {
    pub namespace: Arc<str>,
    pub record: LedgerRecord,
}

impl NamespaceRecord {
    #[allow(clippy::missing_panics_doc, reason = "only keys that are no text cannot be encoded")]
    pub fn encode(&self) -> Bytes {
        serde_json::to_vec(self).expect("a record has text keys only").into()
    }

    pub fn decode(record: &[u8]) -> serde_json::Result<Self> {
        serde_json::from_slice(record)
    }
}

/// Replicated state of all namespaces.
pub type Ledgers = BTreeMap<Arc<str>, Ledger>;

/// Raft state machine for a log that contains only placement's records, as in the placement service.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ReplicatedState {
    pub ledgers: Ledgers,
}

impl Application for ReplicatedState {
    fn apply(&mut self, record: &[u8]) -> Result<(), BoxError> {
        let NamespaceRecord { namespace, record } = NamespaceRecord::decode(record)?;
        Ledger::apply_among(&mut self.ledgers, &namespace, &record);
        Ok(())
    }

    fn save(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("ledgers have text keys only")
    }

    fn restore(saved: &[u8]) -> Result<Self, BoxError> {
        Ok(serde_json::from_slice(saved)?)
    }
}

impl Log for Machine<ReplicatedState> {
    fn ledgers(&self) -> Ledgers {
        self.read().ledgers
    }

    fn entry(&self, record: &NamespaceRecord) -> Bytes {
        record.encode()
    }
}

/// Access to the ledgers in a Raft state machine. That state machine may also have other data, such as the scheduler's
/// jobs.
pub trait Log: Send + Sync + 'static {
    /// The replicated state, as far as this replica knows it.
    fn ledgers(&self) -> Ledgers;

    /// Encodes `record` as an entry for this log.
    fn entry(&self, record: &NamespaceRecord) -> Bytes;
}

#[cfg(test)]
mod tests {
    use identity::Caller;

    use super::*;
    use crate::core::authorize;
    use crate::core::{Claim, Host, LONGEST_NAME, MAX_TYPE_BYTES, Operation, Protocol};

    /// Whether a host is accepted whose names repeat this text, and how long its record is.
    fn record_of(text: &str, bytes: usize) -> (bool, usize) {
        let name = text.repeat(bytes / text.len());
        let entities = vec![name.clone(); MAX_TYPE_BYTES / LONGEST_NAME];
        let (app_id, namespace, operation) = ("app", "ns", Operation::Report);
        let claim = Claim { name: &name, app_id, namespace, operation, versioned: false, entities: &entities };
        let entities = entities.iter().map(|entity| entity.as_str().into()).collect();
        let host =
            Host { name: name.as_str().into(), id: app_id.into(), port: 0, api_level: 20, leased: false, entities };
        let record = LedgerRecord::Table {
            version: 1,
            changes: vec![(host.name.clone(), host.entry())],
            protocol: Protocol::Ring,
            has_long_drain: false,
        };
        let record = NamespaceRecord { namespace: namespace.into(), record };
        (authorize(&Caller::Unauthenticated, &claim).is_ok(), record.encode().len())
    }

    #[test]
    fn no_host_takes_more_of_the_log_than_its_bounds_say() {
        const FRAME: usize = 2048;
        for text in ["x", "\u{e4}", "\u{7f}", "\"", "\\", "\n", "\0", "\u{1f}"] {
            for bytes in [LONGEST_NAME / 6, LONGEST_NAME / 2, LONGEST_NAME] {
                let (is_accepted, length) = record_of(text, bytes);
                assert!(!is_accepted || length < MAX_TYPE_BYTES + FRAME, "{text:?}: {length} bytes");
                assert!(is_accepted || length > MAX_TYPE_BYTES / 3, "{text:?}: {length} bytes are refused");
            }
        }
    }
}
