//! Keepalive, connection and stream limits of the port on which sidecars call placement's `ReportDaprStatus`.

use std::time::Duration;

use grpc_server::Admission;

/// Default HTTP/2 keepalive: the interval between PINGs, and the timeout for the answer.
pub const KEEPALIVE: (Duration, Duration) = (Duration::from_secs(2), Duration::from_secs(3));
/// Maximum number of concurrent streams on one connection with mTLS. A sidecar has one, and a second one while it
/// reconnects. Each may hold an incomplete message in memory.
const STREAMS: u32 = 8;
/// Maximum number of connections from one IP address without mTLS, where all sidecars behind one address count as one
/// peer.
const CONNECTIONS_PER_ADDRESS: usize = 8192;
/// Maximum number of streams on all connections, not counting [`FREE_STREAMS`]. One namespace, or one address without
/// mTLS, can use two thirds of what the others leave free. A namespace also has a lower limit of its own, but that is
/// checked only after a stream's first message. [`STREAMS`] cannot apply without mTLS, because a service mesh may put
/// the streams of many sidecars on one connection.
const ALL_STREAMS: usize = 49_152;
/// Number of streams per connection that do not count against [`ALL_STREAMS`]. A sidecar needs no more than these.
const FREE_STREAMS: usize = 2;

pub fn admission(mtls: bool, (interval, timeout): (Duration, Duration)) -> Admission {
    let admission = Admission::default().keepalive(interval, timeout).requests(ALL_STREAMS, FREE_STREAMS);
    // Close idle connections: while there is no leader, daprd abandons up to two a second, which would fill the memory.
    let admission = admission.closing_idle();
    if mtls { admission.streams(STREAMS) } else { admission.per_peer(CONNECTIONS_PER_ADDRESS) }
}
