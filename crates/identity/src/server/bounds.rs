//! How many handshakes a listener may have in flight.

use client_limits::Bounds;

/// Max number of concurrent handshakes. The limits are high because ten thousand sidecars may reconnect at once, and
/// all pods of a node may share an address.
const HANDSHAKES: Bounds = Bounds { total: 12_288, per_address: 1024 };
/// Worst-case memory of one handshake, in bytes: the client sends as much as it is allowed to, and then stalls.
const HANDSHAKE_MEMORY: u64 = 64 << 10;
/// The handshakes of one listener may use at most `1 / MEMORY_PART` of the container's memory limit, but
/// `HANDSHAKES.per_address` of them are allowed however low that limit is. A service has up to three ports with TLS.
const MEMORY_PART: u64 = 8;

/// Scales the limits of concurrent handshakes to the container's `memory_limit` in bytes. Anybody can cause this use of
/// memory, because a client needs no certificate to begin a handshake.
pub fn handshakes_within(memory_limit: Option<u64>) -> Bounds {
    let fitting = memory_limit.and_then(|limit| usize::try_from(limit / MEMORY_PART / HANDSHAKE_MEMORY).ok());
    Bounds { total: fitting.unwrap_or(usize::MAX).clamp(HANDSHAKES.per_address, HANDSHAKES.total), ..HANDSHAKES }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn handshakes_fit_into_the_memory_limit() {
        let limits = [Some(64 << 20), Some(512 << 20), Some(2 << 30), Some(u64::MAX), None];
        assert_eq!(limits.map(|limit| handshakes_within(limit).total), [1024, 1024, 4096, 12_288, 12_288]);
    }
}
