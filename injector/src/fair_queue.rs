//! A bounded queue in which a flood delays and displaces only its own origin.
//!
//! Client addresses take turns, and so do the namespaces of one address. A forged review can name any namespace, but has
//! an address of its own. A dry run comes from the API server like every real review, but only with its true namespace.

use std::collections::VecDeque;
use std::net::IpAddr;

#[derive(Debug)]
pub struct FairQueue<T> {
    addresses: Rotation<IpAddr, Rotation<String, Items<T>>>,
    /// Sum of the weights of all items, and its limit.
    weight: usize,
    room: usize,
}

/// Items with their weights, the oldest first.
type Items<T> = VecDeque<(T, usize)>;

/// Queues that take turns, each with its key and its weight. The first has the next turn, and none is empty.
#[derive(Debug)]
struct Rotation<K, Q>(VecDeque<(K, Q, usize)>);

/// Both methods remove an item, and return it with its weight.
trait Queue: Default {
    type Item;

    fn take_next(&mut self) -> Option<(Self::Item, usize)>;
    /// Takes the newest item of the heaviest origin.
    fn shed(&mut self) -> Option<(Self::Item, usize)>;
}

impl<T> FairQueue<T> {
    pub fn new(room: usize) -> Self {
        Self { addresses: Rotation::default(), weight: 0, room }
    }

    /// `weight` is at least 1. Without room, drops the newest items of the heaviest origin, which may be this one.
    /// Returns whether it dropped any.
    pub fn add(&mut self, address: IpAddr, namespace: &str, item: T, weight: usize) -> bool {
        self.addresses.grow(address, weight).grow(namespace.to_owned(), weight).push_back((item, weight));
        self.weight += weight;
        let is_over = self.weight > self.room;
        while self.weight > self.room
            && let Some((_, weight)) = self.addresses.shed()
        {
            self.weight -= weight;
        }
        is_over
    }

    pub fn take_next(&mut self) -> Option<T> {
        let (item, weight) = self.addresses.take_next()?;
        self.weight -= weight;
        Some(item)
    }
}

impl<T> Queue for Items<T> {
    type Item = T;

    fn take_next(&mut self) -> Option<(T, usize)> {
        self.pop_front()
    }

    fn shed(&mut self) -> Option<(T, usize)> {
        self.pop_back()
    }
}

impl<K, Q> Default for Rotation<K, Q> {
    fn default() -> Self {
        Self(VecDeque::new())
    }
}

impl<K: PartialEq, Q: Queue> Rotation<K, Q> {
    /// Returns the queue of `key`, to which the caller must add an item of this weight.
    fn grow(&mut self, key: K, weight: usize) -> &mut Q {
        let at = self.0.iter().position(|(known, ..)| *known == key).unwrap_or(self.0.len());
        if at == self.0.len() {
            self.0.push_back((key, Q::default(), 0));
        }
        let (_, queue, held) = &mut self.0[at];
        *held += weight;
        queue
    }
}

impl<K, Q: Queue> Queue for Rotation<K, Q> {
    type Item = Q::Item;

    fn take_next(&mut self) -> Option<(Q::Item, usize)> {
        let (key, mut queue, held) = self.0.pop_front()?;
        let (item, weight) = queue.take_next()?;
        if held > weight {
            self.0.push_back((key, queue, held - weight));
        }
        Some((item, weight))
    }

    fn shed(&mut self) -> Option<(Q::Item, usize)> {
        let (at, (_, queue, held)) = self.0.iter_mut().enumerate().max_by_key(|(_, (.., held))| *held)?;
        let (item, weight) = queue.shed()?;
        *held -= weight;
        if *held == 0 {
            self.0.remove(at);
        }
        Some((item, weight))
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
