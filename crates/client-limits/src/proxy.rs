//! Recognises the proxy of a service mesh in the server's own pod.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// Localhost, and the addresses from which Istio's sidecar forwards connections. No other pod can have them.
const PROXIES: [IpAddr; 4] = [
    IpAddr::V4(Ipv4Addr::LOCALHOST),
    IpAddr::V6(Ipv6Addr::LOCALHOST),
    IpAddr::V4(Ipv4Addr::new(127, 0, 0, 6)),
    IpAddr::V6(Ipv6Addr::new(0, 0, 0, 0, 0, 0, 0, 6)),
];

/// Whether this is the address of a proxy in the server's own pod. All clients may arrive from that one address, so
/// per-address limits must not apply to it.
pub fn is_local_proxy(address: IpAddr) -> bool {
    PROXIES.contains(&address.to_canonical())
}
