//! A bounded queue in which a flood delays and displaces only its own origin.
//!
//! Client addresses take turns, and so do the namespaces of one address. A forged review can name any namespace, but has
//! an address of its own. A dry run comes from the API server like every real review, but only with its true namespace.

use std::collections::VecDeque;
use std::net::IpAddr;

#[derive(Debug)]
pub struct FairQueue<T> {
    addresses: Rotation<IpAddr, Rotation<String, Items<T>>>,
    /// Limit for the weights of all items.
    room: usize,
}

/// Items with their weights, the oldest first.
type Items<T> = VecDeque<(T, usize)>;

/// Queues that take turns. The first has the next turn, and none is empty.
#[derive(Debug)]
struct Rotation<K, Q>(VecDeque<(K, Q)>);

trait Queue: Default {
    type Item;

    fn weight(&self) -> usize;
    fn take_next(&mut self) -> Option<Self::Item>;
    /// Removes the newest item of the heaviest origin.
    fn shed(&mut self);
}

impl<T> FairQueue<T> {
    pub fn new(room: usize) -> Self {
        Self { addresses: Rotation::default(), room }
    }

    /// `weight` is at least 1. Without room, drops the newest items of the heaviest origin, which may be this one.
    /// Returns whether it dropped any.
    pub fn add(&mut self, address: IpAddr, namespace: &str, item: T, weight: usize) -> bool {
        self.addresses.of(address).of(namespace.to_owned()).push_back((item, weight));
        let is_over = self.addresses.weight() > self.room;
        while self.addresses.weight() > self.room {
            self.addresses.shed();
        }
        is_over
    }

    pub fn take_next(&mut self) -> Option<T> {
        self.addresses.take_next()
    }
}

impl<T> Queue for Items<T> {
    type Item = T;

    fn weight(&self) -> usize {
        self.iter().map(|(_, weight)| weight).sum()
    }

    fn take_next(&mut self) -> Option<T> {
        self.pop_front().map(|(item, _)| item)
    }

    fn shed(&mut self) {
        self.pop_back();
    }
}

impl<K, Q> Default for Rotation<K, Q> {
    fn default() -> Self {
        Self(VecDeque::new())
    }
}

impl<K: PartialEq, Q: Queue> Rotation<K, Q> {
    /// The caller must add an item to it.
    fn of(&mut self, key: K) -> &mut Q {
        let at = self.0.iter().position(|(known, _)| *known == key).unwrap_or(self.0.len());
        if at == self.0.len() {
            self.0.push_back((key, Q::default()));
        }
        &mut self.0[at].1
    }
}

impl<K, Q: Queue> Queue for Rotation<K, Q> {
    type Item = Q::Item;

    fn weight(&self) -> usize {
        self.0.iter().map(|(_, queue)| queue.weight()).sum()
    }

    fn take_next(&mut self) -> Option<Q::Item> {
        let (key, mut queue) = self.0.pop_front()?;
        let next = queue.take_next();
        if queue.weight() > 0 {
            self.0.push_back((key, queue));
        }
        next
    }

    fn shed(&mut self) {
        let Some((at, (_, queue))) = self.0.iter_mut().enumerate().max_by_key(|(_, (_, queue))| queue.weight()) else {
            return;
        };
        queue.shed();
        if queue.weight() == 0 {
            self.0.remove(at);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The items that are left in a queue with this room. Each is given as address, namespace, name and weight.
    fn order(room: usize, items: &[(u8, &str, char, usize)]) -> String {
        let mut queue = FairQueue::new(room);
        for (address, namespace, name, weight) in items {
            queue.add([10, 0, 0, *address].into(), namespace, *name, *weight);
        }
        std::iter::from_fn(|| queue.take_next()).collect()
    }

    #[test]
    fn addresses_take_turns_and_so_do_the_namespaces_of_one() {
        let items = [(1, "x", 'a', 1), (1, "x", 'b', 1), (1, "y", 'c', 1), (2, "x", 'd', 1), (2, "x", 'e', 1)];
        assert_eq!(order(5, &items), "adceb");
    }

    #[test]
    fn a_full_queue_drops_the_newest_items_of_the_heaviest_origin() {
        let flood = [(1, "x", 'a', 2), (1, "x", 'b', 1), (1, "x", 'c', 1)];
        for (newcomer, wanted) in
            [((1, "x", 'n', 1), "abc"), ((1, "y", 'n', 1), "anb"), ((2, "x", 'n', 2), "an"), ((2, "x", 'n', 5), "abc")]
        {
            assert_eq!(order(4, &[&flood[..], &[newcomer]].concat()), wanted, "{newcomer:?}");
        }
    }
}
