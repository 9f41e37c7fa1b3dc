//! Admission control for a limited resource: tracks which clients use it, and picks those to evict for a new client.
//!
//! A *holder* is one connection, handshake or request, together with the amount of the resource that it uses. One IP
//! address may have many holders. To *displace* a holder is to evict it to make room for a *newcomer*.
//!
//! If the newcomer's address is at its own limit, the victim comes from that address. If the server is at its total
//! limit, the victim comes from the address that holds the most and has a holder that may be displaced. If there is no
//! victim, the newcomer is refused.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::IpAddr;
use std::time::Duration;

use tokio::time::Instant;

use crate::is_local_proxy;

/// Max amounts that clients may hold. The server chooses the unit, such as connections or bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Bounds {
    /// Max amount for all addresses together.
    pub total: usize,
    /// Max amount for all clients of one IP address together. The address of a [local proxy](is_local_proxy) is exempt.
    pub per_address: usize,
}

/// Which newcomers may displace a holder.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Displaceable {
    /// No newcomer, not even one whose address holds less.
    Never,
    /// Only a newcomer whose address would still hold less than the holder's address. Use this while the server is
    /// working on the client's request.
    ForFairness,
    /// Like `ForFairness` at first, and any newcomer once [`Activity::GRACE_PERIOD`] is over. Use this while the server
    /// is waiting for the client.
    Always,
}

/// The current state of a holder, such as idle or busy, which determines who may displace it.
pub trait Activity: Copy {
    /// How long a holder in a [`Displaceable::Always`] state is protected from newcomers of its own address, and of
    /// other addresses that would hold at least as much.
    ///
    /// Without a grace period, honest clients that arrive faster than they are served displace each other, and none is
    /// served. The cost is that silent clients can lock out others of their address for this long.
    const GRACE_PERIOD: Duration = Duration::ZERO;

    /// Who may displace a holder while it is in this state.
    fn displaceable(self) -> Displaceable;
}

impl Activity for Displaceable {
    fn displaceable(self) -> Displaceable {
        self
    }
}

/// A client that asks to be admitted as a holder.
#[derive(Debug, Clone, Copy)]
pub struct Newcomer<A> {
    /// Address of the client.
    pub address: IpAddr,
    /// The amount that the client needs, in the unit of [`Bounds`].
    pub amount: usize,
    /// The client's initial state, which determines who may displace it.
    pub activity: A,
}

/// Identifies a holder. No later holder gets the same id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Id(u64);

/// The result of [`Holders::admit`].
#[derive(Debug, PartialEq, Eq)]
pub struct Outcome<H> {
    /// Id of the new holder. `None` if the client was refused: it asked for more than a limit allows, or not enough
    /// holders could be displaced.
    pub id: Option<Id>,
    /// Handles of the displaced holders. They are no longer tracked, and the caller must terminate them, even if the
    /// client was refused.
    pub displaced: Vec<H>,
}

/// All holders of a server. `A` is their [`Activity`], and `H` is a handle that terminates one, such as a cancellation
/// token.
#[derive(Debug)]
pub struct Holders<A, H> {
    bounds: Bounds,
    entries: BTreeMap<Id, Entry<A, H>>,
    /// Sum of the amounts in `entries`.
    held: usize,
    by_address: HashMap<IpAddr, OfAddress>,
    /// Sorted index with one element per address: the amount that it holds, and the rank of its next victim. Without
    /// this index, every newcomer in a flood would cost a scan of all holders.
    first_ranks: BTreeSet<(usize, Option<Rank>)>,
    next_id: u64,
}

#[derive(Debug)]
struct Entry<A, H> {
    address: IpAddr,
    amount: usize,
    activity: A,
    since: Instant,
    handle: Option<H>,
}

/// Eviction order among the holders of one address; the greatest rank is displaced first. Holders that the server waits
/// for come before those that it works for. Within each group, the one that has been in its current state longest comes
/// first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    displaceable: Displaceable,
    since: Reverse<Instant>,
    id: Id,
}

/// The holders of one address.
#[derive(Debug, Default)]
struct OfAddress {
    held: usize,
    ranks: BTreeSet<Rank>,
}

impl OfAddress {
    /// The element of `Holders::first_ranks` for this address.
    fn first_rank(&self) -> (usize, Option<Rank>) {
        (self.held, self.ranks.last().copied())
    }
}

impl<A: Activity, H> Entry<A, H> {
    fn rank(&self, id: Id) -> Rank {
        Rank { displaceable: self.activity.displaceable(), since: Reverse(self.since), id }
    }
}

impl<A: Activity, H> Holders<A, H> {
    /// Creates an empty set of holders with these limits.
    pub fn new(bounds: Bounds) -> Self {
        let (by_address, first_ranks) = (HashMap::new(), BTreeSet::new());
        Self { bounds, entries: BTreeMap::new(), held: 0, by_address, first_ranks, next_id: 0 }
    }

    /// Total amount that all holders hold.
    pub fn held(&self) -> usize {
        self.held
    }

    /// Admits a client if there is room, or if room can be made by displacing other holders.
    pub fn admit(&mut self, newcomer: Newcomer<A>, now: Instant) -> Outcome<H> {
        let Newcomer { address, amount, activity } = newcomer;
        let mut displaced = Vec::new();
        if amount > self.bounds.total.min(self.bounds.per_address) {
            return Outcome { id: None, displaced };
        }
        loop {
            let would_hold = self.held_by(address) + amount;
            let victim = if would_hold > self.bounds.per_address && !is_local_proxy(address) {
                self.first_of(address, now)
            } else if self.held + amount > self.bounds.total {
                self.first_of_all(would_hold, now)
            } else {
                break;
            };
            let Some(victim) = victim else { return Outcome { id: None, displaced } };
            displaced.extend(self.remove(victim).and_then(|entry| entry.handle));
        }
        let id = Id(self.next_id);
        self.next_id += 1;
        let entry = Entry { address, amount, activity, since: now, handle: None };
        self.change(address, |of_address| {
            of_address.held += amount;
            of_address.ranks.insert(entry.rank(id));
        });
        self.entries.insert(id, entry);
        self.held += amount;
        Outcome { id: Some(id), displaced }
    }

    /// Whether this address has reached [`Bounds::per_address`]. Always false for a local proxy.
    pub fn is_at_limit(&self, address: IpAddr) -> bool {
        self.held_by(address) >= self.bounds.per_address && !is_local_proxy(address)
    }

    /// Whether a newcomer from this address would be refused, because the address is at its limit and none of its
    /// holders can be displaced.
    pub fn refuses(&self, address: IpAddr, now: Instant) -> bool {
        self.is_at_limit(address) && self.first_of(address, now).is_none()
    }

    /// Picks the holder of `address` that a newcomer from the same address may displace, if there is one.
    fn first_of(&self, address: IpAddr, now: Instant) -> Option<Id> {
        let first = self.by_address.get(&address)?.ranks.last()?;
        Self::gives_way(first, now).then_some(first.id)
    }

    /// Picks the holder to displace when the total limit is reached, trying the addresses that hold the most first.
    /// `would_hold` is what the newcomer's address would hold after admission.
    fn first_of_all(&self, would_hold: usize, now: Instant) -> Option<Id> {
        let mut next = self.first_ranks.last();
        while let Some((held, Some(first))) = next {
            let is_unfair = *held > would_hold && first.displaceable != Displaceable::Never;
            if is_unfair || Self::gives_way(first, now) {
                return Some(first.id);
            }
            // Skip the other addresses that hold the same amount: their ranks are lower, so they have no victim either.
            next = self.first_ranks.range(..(*held, None::<Rank>)).next_back();
        }
        None
    }

    /// Whether any newcomer may displace the holder, because it is [`Displaceable::Always`] and its grace period is
    /// over.
    fn gives_way(rank: &Rank, now: Instant) -> bool {
        rank.displaceable == Displaceable::Always && now - rank.since.0 >= A::GRACE_PERIOD
    }

    fn held_by(&self, address: IpAddr) -> usize {
        self.by_address.get(&address).map_or(0, |of_address| of_address.held)
    }

    /// Changes the holders of an address, and updates `first_ranks`.
    fn change(&mut self, address: IpAddr, change: impl FnOnce(&mut OfAddress)) {
        let of_address = self.by_address.entry(address).or_default();
        self.first_ranks.remove(&of_address.first_rank());
        change(of_address);
        if of_address.ranks.is_empty() {
            self.by_address.remove(&address);
        } else {
            self.first_ranks.insert(of_address.first_rank());
        }
    }

    fn remove(&mut self, id: Id) -> Option<Entry<A, H>> {
        let entry = self.entries.remove(&id)?;
        self.held -= entry.amount;
        self.change(entry.address, |of_address| {
            of_address.held -= entry.amount;
            of_address.ranks.remove(&entry.rank(id));
        });
        Some(entry)
    }

    /// Sets the handle that is returned if the holder is displaced or times out, so that the caller can terminate it.
    pub fn set_handle(&mut self, id: Id, handle: H) {
        if let Some(entry) = self.entries.get_mut(&id) {
            entry.handle = Some(handle);
        }
    }

    /// Sets the holder's state, and restarts the timer for its grace period and its timeout.
    pub fn set_activity(&mut self, id: Id, activity: A, now: Instant) {
        let Some(entry) = self.entries.get_mut(&id) else { return };
        let (address, before) = (entry.address, entry.rank(id));
        (entry.activity, entry.since) = (activity, now);
        let after = entry.rank(id);
        self.change(address, |of_address| {
            of_address.ranks.remove(&before);
            of_address.ranks.insert(after);
        });
    }

    /// The holder's current state and when it entered that state; `None` if the holder was removed.
    pub fn activity(&self, id: Id) -> Option<(A, Instant)> {
        self.entries.get(&id).map(|entry| (entry.activity, entry.since))
    }

    /// Removes a holder that has finished, and frees its amount. Does nothing if it was already displaced.
    pub fn release(&mut self, id: Id) {
        self.remove(id);
    }

    /// Removes the holders that have timed out, and returns their handles. `limit` gives the timeout of each state, or
    /// `None` for no timeout.
    pub fn remove_overdue(&mut self, now: Instant, limit: impl Fn(A) -> Option<Duration>) -> Vec<H> {
        let is_late = |entry: &Entry<A, H>| limit(entry.activity).is_some_and(|limit| now - entry.since >= limit);
        let late: Vec<Id> = self.entries.iter().filter(|(_, entry)| is_late(entry)).map(|(id, _)| *id).collect();
        late.into_iter().filter_map(|id| self.remove(id)).filter_map(|entry| entry.handle).collect()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn address(last: u8) -> IpAddr {
        IpAddr::from([10, 0, 0, last])
    }

    #[test]
    fn the_clients_behind_a_mesh_proxy_have_only_the_total_limit() {
        for proxy in ["127.0.0.6", "::6", "127.0.0.1", "::1", "::ffff:127.0.0.6"] {
            let mut holders = Holders::<_, ()>::new(Bounds { total: 5, per_address: 2 });
            let newcomer = Newcomer { address: proxy.parse().unwrap(), amount: 1, activity: Displaceable::Never };
            let admitted = (0..9).filter_map(|_| holders.admit(newcomer, Instant::now()).id);
            assert_eq!(admitted.count(), 5, "{proxy}");
        }
    }

    /// Holders, named by the order in which they came.
    struct Run {
        holders: Holders<Displaceable, usize>,
        start: Instant,
        ids: Vec<Option<Id>>,
    }

    impl Run {
        fn new(total: usize, per_address: usize) -> Self {
            let holders = Holders::new(Bounds { total, per_address });
            Self { holders, start: Instant::now(), ids: Vec::new() }
        }

        fn at(&self, second: u64) -> Instant {
            self.start + Duration::from_secs(second)
        }

        /// The holders that gave way; `Err` if the newcomer was refused.
        fn admit_amount(&mut self, last: u8, amount: usize, second: u64) -> Result<Vec<usize>, ()> {
            let newcomer = Newcomer { address: address(last), amount, activity: Displaceable::Always };
            let Outcome { id, displaced } = self.holders.admit(newcomer, self.at(second));
            if let Some(id) = id {
                self.holders.set_handle(id, self.ids.len());
            }
            self.ids.push(id);
            id.map(|_| displaced).ok_or(())
        }

        fn admit(&mut self, last: u8, second: u64) -> Result<Vec<usize>, ()> {
            self.admit_amount(last, 1, second)
        }

        fn set_activity(&mut self, nth: usize, activity: Displaceable, second: u64) {
            let now = self.at(second);
            self.holders.set_activity(self.ids[nth].unwrap(), activity, now);
        }
    }

    #[test]
    fn below_the_bounds_no_holder_gives_way() {
        let mut run = Run::new(3, 2);
        assert_eq!([run.admit(1, 0), run.admit(1, 0), run.admit(2, 0)], [Ok(vec![]), Ok(vec![]), Ok(vec![])]);
    }

    #[test]
    fn the_holder_with_the_longest_activity_gives_way() {
        let mut run = Run::new(3, 3);
        for second in 0..3 {
            run.admit(1, second).unwrap();
        }
        run.set_activity(0, Displaceable::Always, 10);
        run.set_activity(2, Displaceable::Always, 5);
        assert_eq!([run.admit(1, 11), run.admit(1, 11), run.admit(1, 11)], [Ok(vec![1]), Ok(vec![2]), Ok(vec![0])]);
    }

    #[test]
    fn an_address_at_its_bound_displaces_only_its_own_holders() {
        let mut run = Run::new(9, 2);
        run.admit(2, 0).unwrap();
        run.admit(1, 1).unwrap();
        run.admit(1, 2).unwrap();
        assert_eq!(run.admit(1, 3), Ok(vec![1]));
        run.set_activity(2, Displaceable::ForFairness, 4);
        run.set_activity(3, Displaceable::ForFairness, 4);
        assert_eq!(run.admit(1, 5), Err(()));
    }

    #[test]
    fn a_flood_displaces_itself_and_not_an_earlier_client() {
        let mut run = Run::new(4, 3);
        run.admit(1, 0).unwrap();
        for second in 1..4 {
            run.admit(2, second).unwrap();
        }
        assert_eq!([run.admit(3, 9), run.admit(4, 9)], [Ok(vec![1]), Ok(vec![2])]);
    }

    #[test]
    fn a_holder_that_the_server_works_for_gives_way_only_to_an_address_that_holds_less() {
        let mut run = Run::new(3, 3);
        for second in 0..3 {
            run.admit(1, second).unwrap();
            run.set_activity(usize::try_from(second).unwrap(), Displaceable::ForFairness, second);
        }
        assert_eq!(run.admit(2, 3), Ok(vec![0]));
        run.set_activity(3, Displaceable::ForFairness, 3);
        assert_eq!(run.admit(3, 4), Ok(vec![1]));
        run.set_activity(4, Displaceable::ForFairness, 4);
        assert_eq!(run.admit(4, 5), Err(()), "all hold as much as it would");
    }

    #[test]
    fn a_holder_that_is_never_displaceable_stays() {
        let mut run = Run::new(2, 2);
        run.admit(1, 0).unwrap();
        run.admit(1, 1).unwrap();
        run.set_activity(0, Displaceable::Never, 2);
        assert_eq!(run.admit(2, 3), Ok(vec![1]));
        run.set_activity(2, Displaceable::Never, 4);
        assert_eq!(run.admit(3, 5), Err(()));
    }

    #[test]
    fn a_large_amount_displaces_as_many_as_it_takes() {
        let mut run = Run::new(10, 10);
        for second in 0..5 {
            run.admit_amount(1, 2, second).unwrap();
        }
        assert_eq!(run.admit_amount(2, 5, 6), Ok(vec![0, 1, 2]));
        assert_eq!(run.holders.held(), 9);
        assert_eq!(run.admit_amount(2, 11, 7), Err(()), "more than there is");
    }

    #[test]
    fn a_holder_that_takes_too_long_is_ended() {
        let mut run = Run::new(9, 9);
        run.admit(1, 0).unwrap();
        run.admit(1, 0).unwrap();
        run.set_activity(1, Displaceable::Never, 0);
        let limit = |activity| (activity == Displaceable::Always).then_some(Duration::from_secs(5));
        let (early, late) = (run.at(4), run.at(5));
        assert_eq!(
            [run.holders.remove_overdue(early, limit), run.holders.remove_overdue(late, limit)],
            [vec![], vec![0]]
        );
        assert_eq!(run.holders.held(), 1);
    }

    #[derive(Debug, Clone, Copy)]
    struct WithGrace(Displaceable);

    impl Activity for WithGrace {
        const GRACE_PERIOD: Duration = Duration::from_secs(3);

        fn displaceable(self) -> Displaceable {
            self.0
        }
    }

    type Named = Entry<WithGrace, usize>;

    impl Named {
        fn displaceable(&self, now: Instant) -> Displaceable {
            let is_early = now - self.since < WithGrace::GRACE_PERIOD;
            if is_early { self.activity.0.min(Displaceable::ForFairness) } else { self.activity.0 }
        }
    }

    /// The same rules without an index: each newcomer costs a search of all holders.
    struct Plain {
        bounds: Bounds,
        entries: Vec<Named>,
    }

    impl Plain {
        fn held_by(&self, address: IpAddr) -> usize {
            self.entries.iter().filter(|entry| entry.address == address).map(|entry| entry.amount).sum()
        }

        fn held(&self) -> usize {
            self.entries.iter().map(|entry| entry.amount).sum()
        }

        /// Whether the newcomer is admitted, and who gives way.
        fn admit(&mut self, newcomer: Newcomer<WithGrace>, name: usize, now: Instant) -> (bool, Vec<usize>) {
            let Newcomer { address, amount, activity } = newcomer;
            let mut displaced = Vec::new();
            loop {
                let would_hold = self.held_by(address) + amount;
                let among_own = would_hold > self.bounds.per_address;
                if !among_own && self.held() + amount <= self.bounds.total {
                    break;
                }
                let may_give_way = |entry: &Named| match entry.displaceable(now) {
                    Displaceable::Always => !among_own || entry.address == address,
                    Displaceable::ForFairness => !among_own && self.held_by(entry.address) > would_hold,
                    Displaceable::Never => false,
                };
                let rank = |entry: &Named| (self.held_by(entry.address), entry.activity.0, Reverse(entry.since));
                let candidates = self.entries.iter().enumerate().filter(|(_, entry)| may_give_way(entry));
                let first = candidates.max_by_key(|(_, entry)| rank(entry)).map(|(index, _)| index);
                let Some(first) = first else { return (false, displaced) };
                displaced.extend(self.entries.remove(first).handle);
            }
            self.entries.push(Entry { address, amount, activity, since: now, handle: Some(name) });
            (true, displaced)
        }
    }

    proptest! {
        #[test]
        fn the_same_holders_give_way_as_without_an_index(
            steps in prop::collection::vec((0usize..9, 0u8..5, 0usize..4, 0usize..60, 0u64..3), 1..200)
        ) {
            let bounds = Bounds { total: 12, per_address: 6 };
            let mut holders = Holders::<WithGrace, usize>::new(bounds);
            let mut plain = Plain { bounds, entries: Vec::new() };
            let (mut ids, mut now) = (Vec::<Option<Id>>::new(), Instant::now());
            for (step, last, amount, nth, pause) in steps {
                now += Duration::from_secs(pause);
                let displaceable = [Displaceable::Never, Displaceable::ForFairness, Displaceable::Always];
                let activity = WithGrace(displaceable[step % 3]);
                match (step, ids.get(nth).copied().flatten()) {
                    (0..3, Some(id)) => {
                        holders.set_activity(id, activity, now);
                        for entry in plain.entries.iter_mut().filter(|entry| entry.handle == Some(nth)) {
                            (entry.activity, entry.since) = (activity, now);
                        }
                    }
                    (3, Some(id)) => {
                        holders.release(id);
                        plain.entries.retain(|entry| entry.handle != Some(nth));
                    }
                    _ => {
                        let newcomer = Newcomer { address: address(last), amount, activity };
                        let Outcome { id, displaced } = holders.admit(newcomer, now);
                        let expected = plain.admit(newcomer, ids.len(), now);
                        prop_assert_eq!((id.is_some(), displaced), expected);
                        if let Some(id) = id {
                            holders.set_handle(id, ids.len());
                        }
                        ids.push(id);
                    }
                }
                prop_assert_eq!(holders.held(), plain.held());
            }
        }

        #[test]
        fn the_bounds_hold_and_a_client_that_holds_nothing_is_refused_only_among_equals(
            steps in prop::collection::vec((0u8..5, 1usize..3, 0usize..40, 0u8..6), 1..120)
        ) {
            let mut run = Run::new(8, 5);
            for (second, (last, amount, nth, step)) in (0u64..).zip(steps) {
                match (step, run.ids.get(nth).copied().flatten()) {
                    (0, Some(_)) => run.set_activity(nth, Displaceable::ForFairness, second),
                    (1, Some(_)) => run.set_activity(nth, Displaceable::Always, second),
                    (2, Some(id)) => run.holders.release(id),
                    _ => {
                        let before = run.holders.held_by(address(last));
                        let refused = run.admit_amount(last, amount, second).is_err();
                        let max = (0..5).map(|last| run.holders.held_by(address(last))).max().unwrap();
                        prop_assert!(!refused || before > 0 || max <= amount);
                    }
                }
                let held = run.holders.entries.values().map(|entry| entry.amount).sum::<usize>();
                prop_assert_eq!(held, run.holders.held());
                prop_assert!(held <= 8);
                for last in 0..5 {
                    let of_it = run.holders.entries.values().filter(|entry| entry.address == address(last));
                    let of_it = of_it.map(|entry| entry.amount).sum::<usize>();
                    prop_assert_eq!(of_it, run.holders.held_by(address(last)));
                    prop_assert!(of_it <= 5);
                }
            }
        }
    }
}
