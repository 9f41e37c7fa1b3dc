//! The addresses of the other members. *Listed* members come from this node's configured member list. *Unlisted* ones
//! were learned from requests and replies.
//!
//! A restarted pod has a new IP address, but DNS may return the old one for half a minute. So besides the
//! configured *named* address, members advertise a *direct* address to each other, which is their `ip:port`.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::GONE_AFTER;
use crate::types::Member;

/// Addresses of members by name.
pub type Members = BTreeMap<String, String>;

/// Maximum number of unlisted members to remember. It is above the size of any real cluster.
const MAX_UNLISTED: usize = 16;
/// How long a running member may be unreachable by its DNS name. Kubernetes' DNS caches answers for up to 30 s,
/// including negative ones.
const DNS_PATIENCE: Duration = Duration::from_secs(35);
/// How long to wait for a running member when no DNS name is involved. It is long enough for two elections.
pub const PATIENCE: Duration = Duration::from_secs(5);

/// The direct address that a member advertised most recently.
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
    /// Creates the address book of the member `own_name`. `listed` is the configured member list.
    pub fn new(own_name: String, listed: Members) -> Self {
        Self { own_name, listed, unlisted: Mutex::default(), direct: Mutex::default() }
    }

    /// Whether the configured member list names the member.
    pub fn lists(&self, name: &str) -> bool {
        self.listed.contains_key(name)
    }

    /// Remembers a member that contacted this node or leads its cluster, if the list lacks it. New ones are ignored
    /// while `MAX_UNLISTED` are known.
    pub fn remember(&self, member: Member) {
        let mut unlisted = self.unlisted.lock();
        let is_new = member.name != self.own_name && !self.lists(&member.name);
        if is_new && (unlisted.len() < MAX_UNLISTED || unlisted.contains_key(&member.name)) {
            unlisted.insert(member.name, Unlisted { address: member.address, last_seen: Instant::now() });
        }
    }

    /// Forgets the unlisted members among `names`, unless they contacted this node within [`GONE_AFTER`]. A leader that
    /// this node cannot reach may still be able to reach this node.
    pub fn forget(&self, names: &[String]) {
        self.unlisted.lock().retain(|name, member| !names.contains(name) || member.last_seen.elapsed() < GONE_AFTER);
    }

    /// All listed and unlisted members except this node. The membership in Raft's log is not consulted.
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

    /// Returns how long a running member may appear unreachable. That is longer if any address is a DNS name.
    pub fn patience(&self) -> Duration {
        let has_names = self.others().iter().any(|member| member.address.parse::<SocketAddr>().is_err());
        if has_names { DNS_PATIENCE } else { PATIENCE }
    }

    /// Records the direct address that a member advertised. An empty or invalid one is ignored, and a new one is used
    /// immediately.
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

    /// Returns the member's fallback address: the named one if the direct one is in use, and vice versa. `None` if no
    /// direct address is known.
    pub fn spare(&self, member: &Member) -> Option<String> {
        let direct = self.direct.lock();
        let Direct { address, is_used } = direct.get(&member.name)?;
        Some(if *is_used { self.named(member) } else { address.to_string() })
    }

    /// Switches to `address`, after the member answered there and not at its other address.
    pub fn prefer(&self, member: &Member, address: &str) {
        if let Some(direct) = self.direct.lock().get_mut(&member.name) {
            direct.is_used = direct.address.to_string() == address;
        }
    }

    /// Returns the member's named address. This node's configured list takes precedence, because it is newer than the
    /// address that the member gave when it joined.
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
