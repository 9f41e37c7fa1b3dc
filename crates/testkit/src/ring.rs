//! A model of the consistent hash ring by which daprd 1.16 to 1.18 finds the host of an actor, for one actor type
//! (docs/compatibility/placement.md#the-hash-ring).

use std::cell::RefCell;
use std::collections::HashMap;
use std::sync::Arc;

/// Number of virtual nodes for each host. This is the default of placement's `--replicationFactor`.
pub const REPLICATION_FACTOR: usize = 100;

/// Hashes of all virtual nodes in ascending order, each with its host.
#[derive(Debug, Clone, Default)]
pub struct Ring(Vec<(u64, Arc<str>)>);

impl Ring {
    /// A ring of these hosts.
    pub fn new<'a>(hosts: impl IntoIterator<Item = &'a Arc<str>>) -> Self {
        let nodes = hosts.into_iter().flat_map(|host| virtual_nodes(host).into_iter().map(|hash| (hash, host.clone())));
        let mut nodes: Vec<_> = nodes.collect();
        nodes.sort_unstable();
        Self(nodes)
    }

    /// The host of an actor; `None` if the ring is empty.
    #[must_use]
    pub fn owner(&self, actor_id: &str) -> Option<&Arc<str>> {
        let hash = hash(actor_id);
        let next = self.0.partition_point(|(node, _)| *node < hash);
        self.0.get(next).or_else(|| self.0.first()).map(|(_, host)| host)
    }
}

fn hash(text: &str) -> u64 {
    let digest = blake2b_simd::blake2b(text.as_bytes());
    let mut first = [0; 8];
    first.copy_from_slice(&digest.as_bytes()[..8]);
    u64::from_le_bytes(first)
}

/// The hashes of a host's virtual nodes. They are cached, because simulations build thousands of rings from a few
/// hosts.
fn virtual_nodes(host: &Arc<str>) -> Vec<u64> {
    thread_local!(static KNOWN: RefCell<HashMap<Arc<str>, Vec<u64>>> = RefCell::default());
    let make = || (0..REPLICATION_FACTOR).map(|index| hash(&format!("{host}{index}"))).collect();
    KNOWN.with_borrow_mut(|known| known.entry(host.clone()).or_insert_with(make).clone())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ring(hosts: &[&str]) -> Ring {
        let hosts: Vec<Arc<str>> = hosts.iter().map(|host| Arc::from(*host)).collect();
        Ring::new(&hosts)
    }

    /// Constants of daprd's own unit tests.
    #[test]
    fn virtual_nodes_are_those_of_daprd() {
        let nodes = virtual_nodes(&"192.168.1.83:60992".into());
        let expected = [
            11_414_427_053_803_968_138,
            6_110_756_290_993_384_529,
            13_876_541_546_109_691_082,
            12_165_331_075_625_862_737,
            9_528_020_266_818_944_582,
        ];
        assert_eq!(nodes[..5], expected);
    }

    #[test]
    fn ids_below_the_first_and_above_the_last_node_belong_to_the_first() {
        let ring = ring(&["10.244.0.5:50002", "10.244.0.6:50002", "10.244.0.7:50002"]);
        let owner = |id| ring.owner(id).map(|host| host.as_bytes()[9]);
        let expected = [
            ("1", b'6'),
            ("5", b'5'),
            ("17", b'7'),
            ("abc", b'5'),
            ("order-42", b'6'),
            ("low-773", b'7'),
            ("wrap-83", b'7'),
        ];
        for (id, host) in expected {
            assert_eq!(owner(id), Some(host), "{id}");
        }
    }

    #[test]
    fn a_host_that_leaves_moves_only_its_own_actors() {
        let (all, rest) = (ring(&["a:1", "b:1", "c:1"]), ring(&["a:1", "b:1"]));
        for id in (0..1000).map(|id| id.to_string()) {
            let (before, after) = (all.owner(&id).unwrap(), rest.owner(&id).unwrap());
            assert!(before == after || &**before == "c:1", "{id}");
        }
        assert_eq!(Ring::default().owner("1"), None);
    }
}
