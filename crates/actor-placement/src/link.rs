//! Links, over which followers forward the streams of their sidecars to the leader.
//!
//! A link is one bidirectional gRPC stream on the Raft port, and both sides prove the identity of their service. The
//! follower first announces all streams that it carries, then forwards their messages and asks for its lease. The
//! leader sends orders; each is encoded once, and sent once for all streams of a follower. A new link starts with a new
//! announcement and knows nothing of an earlier one.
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

/// Unsent messages of a follower, after which it closes the link.
const TO_LEADER_CAPACITY: usize = 16 << 10;
/// Unread orders of a follower, after which the leader closes the link. Each of 10,000 namespaces may send one at the
/// same time.
const TO_FOLLOWER_CAPACITY: usize = 16 << 10;
/// Largest message: an order with a table of 4 MiB and the numbers of 20,000 streams.
const MAX_MESSAGE: usize = 5 << 20;
