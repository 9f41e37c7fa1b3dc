//! Limits of the port for `ReportDaprStatus`.

use std::time::Duration;

use grpc_server::Admission;

/// Default interval of PINGs, and time to wait for an answer.
pub const KEEPALIVE: (Duration, Duration) = (Duration::from_secs(2), Duration::from_secs(3));
/// Streams of one connection with mTLS. A sidecar has one, and a second one while it reconnects. Each may hold an
/// incomplete message in memory.
const STREAMS: u32 = 8;
/// Connections of one address without mTLS, where all sidecars behind one address count as one peer.
const CONNECTIONS_PER_ADDRESS: usize = 8192;
/// Streams of all connections, except the free ones. A namespace or, without mTLS, an address can have two thirds of
/// them. A namespace may have fewer, but that is known only after the first message. [`STREAMS`] cannot apply without
/// mTLS, because a service mesh may put the streams of many sidecars on one connection.
const ALL_STREAMS: usize = 49_152;
/// Free streams of each connection, as many as a sidecar has.
const FREE_STREAMS: usize = 2;

pub fn admission(mtls: bool, (interval, timeout): (Duration, Duration)) -> Admission {
    let admission = Admission::default().keepalive(interval, timeout).requests(ALL_STREAMS, FREE_STREAMS);
    // Without a leader, daprd leaves up to two connections a second behind, which would fill the memory.
    let admission = admission.closing_idle();
    if mtls { admission.streams(STREAMS) } else { admission.per_peer(CONNECTIONS_PER_ADDRESS) }
}
