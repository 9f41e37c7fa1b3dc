//! On each stream LOCK, UPDATE and UNLOCK come in this order, whichever replica sends them, and 1.16 never gets a
//! second LOCK. Versions on a stream never decrease. While no hosts are held, a host finds itself in its first table.

use super::world::{Cluster, Seen};
use super::{Chaos, Fault, Invariant, catches, holds};

pub struct Orders;

impl Invariant for Orders {
    fn check(&mut self, cluster: &Cluster, _: &Seen) -> Result<(), String> {
        let violation = cluster.pods.iter().find_map(|p| p.sidecar.violation.clone());
        violation.map_or(Ok(()), Err)
    }
}

#[test]
fn orders_are_complete_on_every_stream() {
    holds("orders");
}

#[test]
#[ignore = "searches many seeds: run `make sim`"]
fn a_second_lock_to_a_1_16_sidecar_is_noticed() {
    catches("orders", (Fault::SecondLock, Chaos::Everything), 20);
}
