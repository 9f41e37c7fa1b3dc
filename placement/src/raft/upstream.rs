//! Detects upstream's placement, Dapr's Go implementation, by the messages that it sends to the Raft port.
//!
//! Upstream's replicas have the same list of members, and send their own Raft messages to this port. During a rollback,
//! these messages show that upstream's replicas are running, and whether they have elected a leader.

use std::time::Duration;

use identity::server::Connection;
use tokio::sync::watch;
use tokio::time::Instant;

/// Type byte of an AppendEntries request in hashicorp/raft, which upstream uses. Only leaders send it.
const APPEND_ENTRIES: u8 = 0;
/// Upstream counts as leading for this long after its last AppendEntries. Its leader repeats a heartbeat that got no
/// valid answer after at most 1.4 s.
const LEADER_TIMEOUT: Duration = Duration::from_secs(5);
/// Upstream counts as running for this long after any message. Its replicas ask for votes every 2 to 4 s while they
/// have no leader.
const REPLICA_TIMEOUT: Duration = Duration::from_secs(10);

/// When any of upstream's replicas last sent a message, and when its leader did.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct LastMessages {
    replica: Option<Instant>,
    leader: Option<Instant>,
}

impl LastMessages {
    /// Until when upstream's placement counts as leading; `None` if it does not.
    pub fn leads_until(self) -> Option<Instant> {
        let until = self.leader? + LEADER_TIMEOUT;
        (Instant::now() < until).then_some(until)
    }
}

/// Detector of upstream's replicas. Clones share what they have detected.
#[derive(Clone, Debug, Default)]
pub(super) struct Upstream(watch::Sender<LastMessages>);

impl Upstream {
    pub fn last_messages(&self) -> watch::Receiver<LastMessages> {
        self.0.subscribe()
    }

    /// Whether upstream's replicas run beside this one.
    pub fn is_running(&self) -> bool {
        self.0.borrow().replica.is_some_and(|last| last.elapsed() < REPLICA_TIMEOUT)
    }

    /// Wraps a connection, so that its first bytes are checked for a message of upstream.
    pub fn watch(&self, connection: Connection) -> Connection {
        let upstream = self.clone();
        connection.showing_first_read(move |first| upstream.detect(first))
    }

    /// Records the time if `first`, the first bytes of a connection, is a message of hashicorp/raft. Such a message
    /// begins with a type byte and a MessagePack map whose first key is `Addr`.
    fn detect(&self, first: &[u8]) {
        let [kind, 0x80..=0x8f, 0xa4, b'A', b'd', b'd', b'r', ..] = first else { return };
        let now = Some(Instant::now());
        self.0.send_modify(|last| {
            last.replica = now;
            if *kind == APPEND_ENTRIES {
                last.leader = now;
            }
        });
    }
}
