//! Addresses of the other members: those in this node's list, and those that it learnt from requests and replies.
//!
//! DNS may resolve a name to an outdated address for half a minute, and a pod returns with another one. So members also
//! tell each other a *direct* address, which has their IP address.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::GONE_AFTER;
use crate::types::Member;

/// Addresses of members by name.
pub type Members = BTreeMap<String, String>;

/// Limit for members that contacted this node but are not in its list. Above the size of any cluster.
const MAX_UNLISTED: usize = 16;
/// A running member is found within this time by its name: the DNS of Kubernetes caches answers for up to 30 s, also
/// that a name does not exist.
const DNS_PATIENCE: Duration = Duration::from_secs(35);
/// The same without DNS. Members can hold two elections in this time.
pub const PATIENCE: Duration = Duration::from_secs(5);

/// The direct address that a member told last.
#[derive(Debug)]
struct Direct {
    address: SocketAddr,
    /// False after the member answered only at its named address.
    is_used: bool,
}

/// A member that is not in this node's list.
#[derive(Debug)]
struct Unlisted {
    address: String,
    /// When it last contacted this node, or was named as the leader.
    last_seen: Instant,
}

#[derive(Debug)]
pub struct Addresses {
    own_name: String,
    listed: Members,
    unlisted: Mutex<BTreeMap<String, Unlisted>>,
    direct: Mutex<BTreeMap<String, Direct>>,
}

impl Addresses {
    /// `listed`: as `--initial-cluster` names them.
    pub fn new(own_name: String, listed: Members) -> Self {
        Self { own_name, listed, unlisted: Mutex::default(), direct: Mutex::default() }
    }

    /// Whether `--initial-cluster` names the member.
    pub fn lists(&self, name: &str) -> bool {
        self.listed.contains_key(name)
    }

    /// Remembers a member that contacted this node or leads its cluster, if the list lacks it.
    pub fn remember(&self, member: Member) {
        let mut unlisted = self.unlisted.lock();
        let is_new = member.name != self.own_name && !self.lists(&member.name);
        if is_new && (unlisted.len() < MAX_UNLISTED || unlisted.contains_key(&member.name)) {
            unlisted.insert(member.name, Unlisted { address: member.address, last_seen: Instant::now() });
        }
    }

    /// Forgets these members, except those in the list and those that contacted this node within [`GONE_AFTER`]: a
    /// leader that this node does not reach may still reach this node.
    pub fn forget(&self, names: &[String]) {
        self.unlisted.lock().retain(|name, member| !names.contains(name) || member.last_seen.elapsed() < GONE_AFTER);
    }

    /// All other members that this node knows.
    pub fn others(&self) -> Vec<Member> {
        let unlisted = self.unlisted.lock();
        let learnt = unlisted.iter().map(|(name, member)| (name, &member.address));
        let others = self.listed.iter().chain(learnt).filter(|(name, _)| **name != self.own_name);
        others.map(|(name, address)| Member { name: name.clone(), address: address.clone() }).collect()
    }

    /// Names in this node's list.
    pub fn listed(&self) -> impl Iterator<Item = &String> {
        self.listed.keys()
    }

    /// For how long a running member may seem silent.
    pub fn patience(&self) -> Duration {
        let has_names = self.others().iter().any(|member| member.address.parse::<SocketAddr>().is_err());
        if has_names { DNS_PATIENCE } else { PATIENCE }
    }

    /// A member told its direct address, which may be empty. A new one is used at once.
    pub fn told(&self, name: &str, address: &str) {
        let Ok(address) = address.parse() else { return };
        let mut direct = self.direct.lock();
        let is_new = match direct.get(name) {
            Some(known) => known.address != address,
            None => self.lists(name) || direct.len() < self.listed.len() + MAX_UNLISTED,
        };
        if is_new && name != self.own_name {
            tracing::debug!(member = name, %address, "member told its address");
            direct.insert(name.to_owned(), Direct { address, is_used: true });
        }
    }

    /// Current address of a member.
    pub fn of(&self, member: &Member) -> String {
        match self.direct.lock().get(&member.name) {
            Some(Direct { address, is_used: true }) => address.to_string(),
            _ => self.named(member),
        }
    }

    /// The address of a member that is not in use, if it has two.
    pub fn spare(&self, member: &Member) -> Option<String> {
        let direct = self.direct.lock();
        let Direct { address, is_used } = direct.get(&member.name)?;
        Some(if *is_used { self.named(member) } else { address.to_string() })
    }

    /// The member answered at `address`, and not at its other one.
    pub fn prefer(&self, member: &Member, address: &str) {
        if let Some(direct) = self.direct.lock().get_mut(&member.name) {
            direct.is_used = direct.address.to_string() == address;
        }
    }

    /// This node's own list is newer than the address that the member gave when it joined.
    fn named(&self, member: &Member) -> String {
        self.listed.get(&member.name).unwrap_or(&member.address).clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(name: &str, address: &str) -> Member {
        Member { name: name.into(), address: address.into() }
    }

    /// The addresses of member `a`, whose list has `a` and `b`.
    fn of_a() -> Addresses {
        Addresses::new("a".into(), Members::from([("a".into(), "a:1".into()), ("b".into(), "b:1".into())]))
    }

    #[test]
    fn the_list_is_newer_than_other_addresses_and_the_last_of_these_counts() {
        let addresses = of_a();
        for other in [member("a", "old:1"), member("b", "old:1"), member("c", "old:1"), member("c", "c:2")] {
            addresses.remember(other);
        }
        assert_eq!(addresses.others(), [member("b", "b:1"), member("c", "c:2")]);
        assert_eq!(addresses.of(&member("b", "old:1")), "b:1");
        assert_eq!(addresses.of(&member("c", "c:3")), "c:3", "as the log has it");
    }

    #[test]
    fn a_direct_address_is_used_until_only_the_name_works_and_a_new_one_at_once() {
        let (addresses, b) = (of_a(), member("b", "b:1"));
        for unusable in ["", "name:1", "fd00::1:1"] {
            addresses.told("b", unusable);
        }
        assert_eq!((addresses.of(&b), addresses.spare(&b)), ("b:1".into(), None));
        addresses.told("b", "[fd00::1]:1");
        assert_eq!((addresses.of(&b), addresses.spare(&b)), ("[fd00::1]:1".into(), Some("b:1".into())));
        addresses.prefer(&b, "b:1");
        addresses.told("b", "[fd00::1]:1");
        assert_eq!((addresses.of(&b), addresses.spare(&b)), ("b:1".into(), Some("[fd00::1]:1".into())));
        addresses.told("b", "10.0.0.2:1");
        assert_eq!(addresses.of(&b), "10.0.0.2:1");
    }

    #[tokio::test(start_paused = true)]
    async fn an_unlisted_member_is_forgotten_once_it_is_silent_in_both_directions() {
        let (addresses, names) = (of_a(), ["b", "c"].map(str::to_owned));
        addresses.remember(member("c", "c:1"));
        tokio::time::advance(GONE_AFTER.saturating_sub(Duration::from_millis(1))).await;
        addresses.forget(&names);
        assert_eq!(addresses.others().len(), 2, "it contacted this node a moment ago");
        tokio::time::advance(Duration::from_millis(1)).await;
        assert_eq!(addresses.others().len(), 2, "nobody asked to forget it");
        addresses.forget(&names);
        assert_eq!(addresses.others(), [member("b", "b:1")]);
    }

    #[test]
    fn strangers_cannot_fill_the_memory_nor_displace_known_members() {
        let addresses = of_a();
        for number in 0..100 {
            addresses.remember(member(&format!("{number:02}"), "old:1"));
        }
        addresses.remember(member("00", "new:1"));
        let others = addresses.others();
        assert_eq!((others.len(), others.contains(&member("00", "new:1"))), (1 + MAX_UNLISTED, true));
    }
}
