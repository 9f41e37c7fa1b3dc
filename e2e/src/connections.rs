//! TCP connections of a pod, to compare them with the chart's NetworkPolicy.

use std::collections::BTreeSet;
use std::fs;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::path::Path;

use anyhow::{Context, Result};
use serde_json::Value;

const ESTABLISHED: &str = "01";
const LISTENING: &str = "0A";

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Direction {
    /// The peer opened the connection.
    Ingress,
    /// The pod opened the connection.
    Egress,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Flow {
    pub direction: Direction,
    pub peer: Ipv4Addr,
    /// Port of the side that accepted the connection.
    pub port: u16,
}

/// Returns the TCP connections in the network namespace of the process `/proc/<pid>`, except those within the
/// namespace.
pub fn of_process(process: &Path) -> Result<BTreeSet<Flow>> {
    let read = |name: &str| {
        let path = process.join("net").join(name);
        fs::read_to_string(&path).with_context(|| format!("read {}", path.display()))
    };
    Ok(parse(&format!("{}\n{}", read("tcp")?, read("tcp6")?)))
}

/// Parses `/proc/net/tcp` and `/proc/net/tcp6` (see proc_pid_net(5)).
fn parse(text: &str) -> BTreeSet<Flow> {
    let sockets: Vec<_> = text.lines().filter_map(socket).collect();
    let listening: BTreeSet<u16> = sockets.iter().filter(|s| s.state == LISTENING).map(|s| s.local.port()).collect();
    let leaves_the_namespace = |s: &&Socket<'_>| !s.remote.ip().is_loopback() && s.local.ip() != s.remote.ip();
    let connected = sockets.iter().filter(|s| s.state == ESTABLISHED).filter(leaves_the_namespace);
    connected
        .map(|Socket { local, remote, .. }| {
            let peer = *remote.ip();
            if listening.contains(&local.port()) {
                Flow { direction: Direction::Ingress, peer, port: local.port() }
            } else {
                Flow { direction: Direction::Egress, peer, port: remote.port() }
            }
        })
        .collect()
}

struct Socket<'a> {
    local: SocketAddrV4,
    remote: SocketAddrV4,
    /// Two hexadecimal digits, such as [`LISTENING`].
    state: &'a str,
}

fn socket(line: &str) -> Option<Socket<'_>> {
    let mut fields = line.split_whitespace().skip(1);
    Some(Socket { local: address(fields.next()?)?, remote: address(fields.next()?)?, state: fields.next()? })
}

/// Parses an address like `0100007F:1F90`. The kernel prints it as 32-bit words in the byte order of this machine.
/// Reads only the last word of an IPv6 address, because pods have IPv4 addresses, possibly mapped ones.
fn address(text: &str) -> Option<SocketAddrV4> {
    let (host, port) = text.split_once(':')?;
    let word = u32::from_str_radix(host.get(host.len().checked_sub(8)?..)?, 16).ok()?;
    Some(SocketAddrV4::new(Ipv4Addr::from(word.to_ne_bytes()), u16::from_str_radix(port, 16).ok()?))
}

/// Whether a rule of the policy allows this direction and port. If the peers of the rule are pods of the same
/// namespace, their label `app` must match too.
pub fn allows(policy: &Value, direction: Direction, port: u16, app: Option<&str>) -> bool {
    let (rules, side) = match direction {
        Direction::Ingress => (&policy["spec"]["ingress"], "from"),
        Direction::Egress => (&policy["spec"]["egress"], "to"),
    };
    let items = |value: &Value| value.as_array().cloned().unwrap_or_default();
    items(rules).iter().any(|rule| {
        let has_port = items(&rule["ports"]).iter().any(|p| p["protocol"] == "TCP" && p["port"] == port);
        let peers = items(&rule[side]);
        let has_peer = peers.iter().any(|peer| match peer.pointer("/podSelector/matchLabels/app") {
            Some(wanted) => app.is_some_and(|app| wanted == app),
            None => true,
        });
        has_port && (peers.is_empty() || has_peer)
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_direction_depends_on_the_listening_side() {
        let text = "  sl  local_address rem_address   st\n\
            0: 00000000:C351 00000000:0000 0A 0\n\
            1: 0500010A:C351 0900010A:B000 01 0\n\
            2: 0500010A:B001 0100600A:01BB 01 0\n\
            3: 0100007F:C351 0100007F:B002 01 0\n\
            4: 0000000000000000FFFF00000500010A:C351 0000000000000000FFFF00000A00010A:B003 01 0\n";
        let flow = |direction, peer: &str, port| Flow { direction, peer: peer.parse().unwrap(), port };
        let expected = [
            flow(Direction::Ingress, "10.1.0.9", 50001),
            flow(Direction::Ingress, "10.1.0.10", 50001),
            flow(Direction::Egress, "10.96.0.1", 443),
        ];
        assert_eq!(parse(text), BTreeSet::from(expected));
    }

    #[test]
    fn a_policy_allows_only_its_ports_and_peers() {
        let policy = json!({"spec": {
            "ingress": [{"ports": [{"protocol": "TCP", "port": 6500}], "from": [{"namespaceSelector": {}}]}],
            "egress": [{"ports": [{"protocol": "TCP", "port": 50001}],
                "to": [{"podSelector": {"matchLabels": {"app": "dapr-sentry"}}}]}],
        }});
        assert!(allows(&policy, Direction::Ingress, 6500, None));
        assert!(!allows(&policy, Direction::Ingress, 6501, None));
        assert!(!allows(&policy, Direction::Egress, 6500, None));
        assert!(allows(&policy, Direction::Egress, 50001, Some("dapr-sentry")));
        assert!(!allows(&policy, Direction::Egress, 50001, Some("dapr-operator")));
        assert!(!allows(&policy, Direction::Egress, 50001, None));
    }
}
