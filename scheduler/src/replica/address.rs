//! The address at which sidecars reach this replica.

use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::{fs, io};

use runtime::admin::host_port;

/// Remote addresses from the ranges reserved for documentation. Connecting a UDP socket to one sends nothing, but makes
/// the kernel choose the source address of the default route.
const ELSEWHERE: [&str; 2] = ["192.0.2.1:80", "[2001:db8::1]:80"];
const NO_ADDRESS: &str = "this host has no address for sidecars besides loopback: set \
    --override-broadcast-host-port=HOST:PORT, or --listen-address=localhost if they run on this host";

/// The settings that determine which address this replica announces to sidecars.
#[derive(Clone, Debug, Default)]
pub struct Broadcast {
    /// `--override-broadcast-host-port`, used unchanged.
    pub given: Option<String>,
    /// `DAPR_HOST_IP`, which the chart sets to the address of the pod.
    pub host_ip: Option<String>,
}

impl Broadcast {
    pub fn address(self, listen_address: &str, port: u16) -> io::Result<String> {
        if let Some(given) = self.given {
            return Ok(given);
        }
        let is_loopback = matches!(listen_address, "localhost" | "127.0.0.1" | "::1" | "[::1]");
        let only_address =
            listen_address.trim_matches(['[', ']']).parse().ok().filter(|ip: &IpAddr| !ip.is_unspecified());
        let host = match self.host_ip {
            _ if is_loopback => listen_address.to_owned(),
            Some(ip) => ip,
            None => only_address.map_or_else(own_ip, Ok)?.to_string(),
        };
        Ok(host_port(&host, port))
    }
}

/// The source address of the default route, or without one the address of an interface.
fn own_ip() -> io::Result<IpAddr> {
    let table = |name| fs::read_to_string(format!("/proc/net/{name}")).unwrap_or_default();
    let routed = ELSEWHERE.into_iter().find_map(|elsewhere| source_towards(elsewhere).ok());
    routed.or_else(|| best_local(&table("fib_trie"), &table("if_inet6"))).ok_or_else(|| io::Error::other(NO_ADDRESS))
}

/// Picks the best local address by `rank`, given the contents of Linux's `/proc/net/fib_trie` and `/proc/net/if_inet6`.
fn best_local(fib_trie: &str, if_inet6: &str) -> Option<IpAddr> {
    let (mut all, mut leaf) = (Vec::new(), None);
    for line in fib_trie.lines().map(str::trim) {
        if let Some(address) = line.strip_prefix("|-- ") {
            leaf = address.parse().ok();
        } else if line == "/32 host LOCAL" {
            all.extend(leaf.map(IpAddr::V4));
        }
    }
    let bits = if_inet6.lines().filter_map(|line| u128::from_str_radix(line.split(' ').next()?, 16).ok());
    all.extend(bits.map(|bits| IpAddr::V6(bits.into())));
    all.into_iter().filter_map(|ip| Some((rank(ip)?, ip))).min().map(|(_, ip)| ip)
}

/// Ranks an address in upstream's order of preference, where lower is better. `None` for an address that another host
/// cannot dial.
fn rank(ip: IpAddr) -> Option<u8> {
    match ip {
        _ if ip.is_loopback() => None,
        IpAddr::V6(ip) if ip.is_unicast_link_local() => None,
        IpAddr::V4(ip) if ip.is_link_local() => Some(4),
        IpAddr::V6(ip) if ip.is_unique_local() => Some(3),
        // The second range is for carrier-grade NAT.
        IpAddr::V4(ip) if ip.is_private() || matches!(ip.octets(), [100, 64..=127, ..]) => Some(2),
        IpAddr::V6(_) => Some(1),
        IpAddr::V4(_) => Some(0),
    }
}

fn source_towards(elsewhere: &str) -> io::Result<IpAddr> {
    let any: SocketAddr = if elsewhere.starts_with('[') { ([0u16; 8], 0).into() } else { ([0u8; 4], 0).into() };
    let socket = UdpSocket::bind(any)?;
    socket.connect(elsewhere)?;
    Ok(socket.local_addr()?.ip())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_flag_comes_first_then_the_loopback_address_then_that_of_the_host() {
        let told = |given: Option<&str>, host_ip: Option<&str>, listen| {
            let broadcast = Broadcast { given: given.map(Into::into), host_ip: host_ip.map(Into::into) };
            broadcast.address(listen, 7).expect("an address")
        };
        assert_eq!(told(Some("any thing"), Some("10.0.0.1"), "localhost"), "any thing");
        assert_eq!(told(None, Some("10.0.0.1"), "localhost"), "localhost:7");
        assert_eq!(told(None, None, "[::1]"), "[::1]:7");
        assert_eq!(told(None, Some("fd00::1"), "0.0.0.0"), "[fd00::1]:7");
    }

    #[test]
    fn without_a_default_route_the_address_of_an_interface_is_announced() {
        let loopback = "Main:\n  +-- 0.0.0.0/1 2 0 2\n     |-- 127.0.0.0\n        /8 host LOCAL\n     |-- 127.0.0.1\n        \
                        /32 host LOCAL\n";
        let network = "     |-- 10.1.0.0\n        /24 link UNICAST\n     |-- 10.1.0.7\n        /32 host LOCAL\n     \
                       |-- 10.1.0.255\n        /32 link BROADCAST\n";
        let link =
            "00000000000000000000000000000001 01 80 10 80 lo\nfe800000000000000000000000000007 02 40 20 80 eth0\n";
        let unique = "fd000000000000000000000000000007 02 40 00 80 eth0\n";
        let best = |v4: &[&str], v6: &[&str]| best_local(&v4.concat(), &v6.concat()).map(|ip| ip.to_string());
        assert_eq!(best(&[loopback, network], &[link, unique]).as_deref(), Some("10.1.0.7"));
        assert_eq!(best(&[loopback], &[link, unique]).as_deref(), Some("fd00::7"));
        assert_eq!(best(&[loopback], &[link]), None);
    }

    #[test]
    fn a_replica_that_listens_on_one_address_announces_it() {
        let told = |host_ip: Option<&str>, listen| {
            Broadcast { given: None, host_ip: host_ip.map(Into::into) }.address(listen, 7).expect("an address")
        };
        assert_eq!(told(None, "fd00::7"), "[fd00::7]:7");
        assert_eq!(told(None, "10.0.0.7"), "10.0.0.7:7");
        assert_eq!(told(Some("[fd00::1]"), "fd00::7"), "[fd00::1]:7");
    }
}
