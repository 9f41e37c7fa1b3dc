//! The address at which sidecars reach this replica.

use std::io;
use std::net::{IpAddr, SocketAddr, UdpSocket};

use runtime::admin::host_port;

/// Addresses for documentation. Connecting a UDP socket to one sends nothing, but selects the source address.
const ELSEWHERE: [&str; 2] = ["192.0.2.1:80", "[2001:db8::1]:80"];

/// Settings for the address.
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

fn own_ip() -> io::Result<IpAddr> {
    let mut outcome = Err(io::Error::other("this host has no address"));
    for elsewhere in ELSEWHERE {
        outcome = source_towards(elsewhere);
        if outcome.is_ok() {
            break;
        }
    }
    outcome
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
    fn a_replica_that_listens_on_one_address_announces_it() {
        let told = |host_ip: Option<&str>, listen| {
            Broadcast { given: None, host_ip: host_ip.map(Into::into) }.address(listen, 7).expect("an address")
        };
        assert_eq!(told(None, "fd00::7"), "[fd00::7]:7");
        assert_eq!(told(None, "10.0.0.7"), "10.0.0.7:7");
        assert_eq!(told(Some("[fd00::1]"), "fd00::7"), "[fd00::1]:7");
    }
}
