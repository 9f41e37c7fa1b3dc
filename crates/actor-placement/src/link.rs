//! *Links*, over which followers forward the streams of their sidecars to the leader.
//!
//! A link is one bidirectional gRPC stream on the Raft port, and with mTLS both sides prove the identity of their
//! service. The follower first announces all its sidecar streams. It then forwards their messages, and keeps asking for
//! the lease that lets it serve them. The leader sends *orders* (LOCK, UPDATE, UNLOCK); each is encoded once, and sent
//! once for all streams of a follower. A new link starts with a new announcement and shares no state with an earlier
//! one.
//!
//! | part | side |
//! |---|---|
//! | [`messages`](crate::hub::messages) | both: converts the messages of `links.proto` |
//! | [`UplinkTask`] | follower: connects to the leader |
//! | [`LinksTask`] | leader: reads the links of all followers |

mod server;
mod uplink;

pub use server::{Links, LinksTask};
pub use uplink::UplinkTask;

/// Capacity of a follower's send queue, in messages. If the queue overflows, the follower closes the link.
const TO_LEADER_CAPACITY: usize = 16 << 10;
/// Capacity of the leader's send queue for one follower, in messages. If the queue overflows, the leader closes the
/// link. Each of 10,000 namespaces may send an order at the same time.
const TO_FOLLOWER_CAPACITY: usize = 16 << 10;
/// Maximum size of a message in bytes. It fits an order with a table of 4 MiB and the numbers of 20,000 streams.
const MAX_MESSAGE: usize = 5 << 20;
