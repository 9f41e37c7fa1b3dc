//! One version of the table of actor hosts that sidecars get, and a check for host names that collide on the hash ring.
//!
//! The submodules compute the next table, and split it into the records that Raft replicates.

pub mod changes;
pub mod holds;
pub mod hosts;
pub mod ledger;
pub mod records;
pub mod versions;

use std::collections::BTreeMap;
use std::sync::Arc;

use super::sidecar::host::Entry;

/// Number of decimal digits of the largest `i64`.
const MAX_DIGITS: usize = 19;

/// The hosts of a namespace and their actor types. Tables with the same version are equal.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Table {
    /// Version of the round that sent the table; 0 before the first round.
    pub version: u64,
    /// Hosts by name. Hosts without actor types are not listed.
    pub hosts: BTreeMap<Arc<str>, Arc<Entry>>,
}

impl Table {
    /// Whether the table has this host with this actor type.
    pub(super) fn lists(&self, host: &Arc<str>, actor_type: &Arc<str>) -> bool {
        self.hosts.get(host).is_some_and(|entry| entry.hosts(actor_type))
    }

    /// Hosts by actor type, as sidecars read the table.
    pub fn by_type(&self) -> BTreeMap<&Arc<str>, Vec<(&Arc<str>, &Entry)>> {
        let mut types: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (name, entry) in &self.hosts {
            for entity in &entry.entities {
                types.entry(entity).or_default().push((name, entry.as_ref()));
            }
        }
        types
    }

    /// Finds two hosts of one actor type whose virtual nodes collide on the hash ring, so that sidecars may disagree on
    /// the owners of some actors. Returns the shorter name first.
    ///
    /// `places` is the number of virtual nodes per host. A node is the hash of the host name followed by a number below
    /// `places`. With 100 nodes, `h:5000` and `h:50002` share ten: for example, `h:5000` with 21 equals `h:50002`
    /// with 1.
    pub fn sharing_places(&self, places: i64) -> Option<(&Arc<str>, &Arc<str>)> {
        self.hosts.iter().find_map(|(long, entry)| {
            let is_number = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
            let is_shared = |text: &str| text.parse::<i64>().is_ok_and(|number| number.saturating_mul(10) < places);
            // Only short suffixes are tried, because clients choose the names, which may consist of hundreds of digits.
            let ends = long.char_indices().rev().take(MAX_DIGITS).map(|(at, _)| long.split_at(at));
            let ends = ends.take_while(|(_, end)| is_number(end) && is_shared(end));
            ends.filter(|(_, end)| !end.starts_with('0')).find_map(|(short, _)| {
                let (short, other) = self.hosts.get_key_value(short)?;
                let has_common_type = entry.entities.iter().any(|entity| other.hosts(entity));
                has_common_type.then_some((short, long))
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hosts_share_places_if_a_name_with_a_number_is_another_with_a_longer_one() {
        let shared = |places, hosts: [(&str, &str); 2]| {
            let entry = |entity: &str| Entry {
                id: "a".into(),
                port: 0,
                api_level: 20,
                leased: false,
                entities: vec![entity.into()],
            };
            let hosts = hosts.map(|(name, entity)| (Arc::<str>::from(name), Arc::new(entry(entity))));
            Table { version: 1, hosts: hosts.into() }.sharing_places(places).is_some()
        };
        assert!(shared(100, [("10.0.0.5:5000", "t"), ("10.0.0.5:50002", "t")]));
        assert!(!shared(100, [("10.0.0.5:5000", "t"), ("10.0.0.5:50002", "u")]), "a ring holds one type");
        assert!(!shared(100, [("10.0.0.5:50001", "t"), ("10.0.0.5:50002", "t")]));
        assert!(!shared(100, [("h:500", "t"), ("h:5000", "t")]), "numbers do not begin with 0");
        assert!(!shared(100, [("h:500", "t"), ("h:50010", "t")]), "the number would be 100 at least");
        assert!(shared(1000, [("h:500", "t"), ("h:50010", "t")]));
        assert!(!shared(100, [("h", "t"), ("h9000000000000000000", "t")]), "the largest numbers are no exception");
    }

    /// If each end of the name were read, this would take minutes.
    #[test]
    fn a_name_of_many_zeros_is_compared_as_fast_as_others() {
        let entry = Entry { id: "a".into(), port: 0, api_level: 20, leased: false, entities: vec!["t".into()] };
        let hosts = [(Arc::<str>::from("0".repeat(1 << 20)), Arc::new(entry))];
        assert_eq!(Table { version: 1, hosts: hosts.into() }.sharing_places(100), None);
    }
}
