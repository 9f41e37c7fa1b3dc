//! Reserves free TCP ports for tested processes that must be told their port, because they cannot report one that they
//! have picked.

use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::ops::Range;
use std::sync::Mutex;

/// The ports to hand out. They are below Linux's default ephemeral range, so no outgoing connection takes one.
const ALL: Range<u16> = 11_000..30_000;
/// Number of consecutive ports that a test program claims at a time.
const BLOCK: u16 = 100;

/// Returns a TCP port that is free now, and that no other call hands out, even in test programs that run at the same
/// time.
pub fn free_port() -> u16 {
    static PORTS: Mutex<Ports> = Mutex::new(Ports::NONE);
    PORTS.lock().expect("there were enough ports so far").take()
}

/// The blocks of ports that this test program has claimed. It claims a block by binding a UDP socket to the block's
/// first port, which acts as a lock between processes.
struct Ports {
    claims: Vec<UdpSocket>,
    unused: Range<u16>,
}

impl Ports {
    const NONE: Self = Self { claims: Vec::new(), unused: 0..0 };

    fn take(&mut self) -> u16 {
        loop {
            match self.unused.find(|port| TcpListener::bind((Ipv4Addr::UNSPECIFIED, *port)).is_ok()) {
                Some(port) => return port,
                None => self.claim_block(),
            }
        }
    }

    fn claim_block(&mut self) {
        let claim = |first| Some((first, UdpSocket::bind((Ipv4Addr::LOCALHOST, first)).ok()?));
        let (first, claim) = ALL.step_by(BLOCK.into()).find_map(claim).expect("a block of ports is free");
        self.claims.push(claim);
        self.unused = first..first + BLOCK;
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn two_programs_get_different_ports_although_nobody_listens_yet() {
        let (mut one, mut other) = (Ports::NONE, Ports::NONE);
        let ports: BTreeSet<_> = (0..250).flat_map(|_| [one.take(), other.take()]).collect();
        assert_eq!(ports.len(), 500);
    }
}
