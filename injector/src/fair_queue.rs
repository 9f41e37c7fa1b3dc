//! A bounded queue with fair scheduling, so that a flood of items from one origin cannot crowd out those of others.
//!
//! Items are served round robin on two levels: between client addresses, and between the namespaces of one address.
//! Both are needed. A forged admission review can name any namespace, but comes from the attacker's own address. A
//! flood of dry runs comes from the API server's address, like all real reviews, but cannot fake its namespace.

use std::collections::VecDeque;
use std::net::IpAddr;

#[derive(Debug)]
pub struct FairQueue<T> {
    addresses: Rotation<IpAddr, Rotation<String, Items<T>>>,
    /// Total weight of the queued items.
    weight: usize,
    /// Max total weight.
    room: usize,
}

/// Items with their weights, the oldest first.
type Items<T> = VecDeque<(T, usize)>;

/// A round robin of queues, each with its key and the total weight of its items. The one at the front is served next.
/// None is empty.
#[derive(Debug)]
struct Rotation<K, Q>(VecDeque<(K, Q, usize)>);

/// One level of the fair queue. Both methods remove an item, and return it with its weight.
trait Queue: Default {
    type Item;

    fn take_next(&mut self) -> Option<(Self::Item, usize)>;
    /// Removes the item to drop under overload: the newest one of the origin with the most queued weight.
    fn shed(&mut self) -> Option<(Self::Item, usize)>;
}

impl<T> FairQueue<T> {
    pub fn new(room: usize) -> Self {
        Self { addresses: Rotation::default(), weight: 0, room }
    }

    /// Queues an item, whose `weight` must be at least 1. While the total weight exceeds the limit, the newest item of
    /// the origin with the most weight is dropped, which may be the new item itself. Returns whether anything was
    /// dropped.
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
    /// Adds `weight` to the total of the queue for `key`, which is created if needed, and returns that queue. The
    /// caller must then push an item of this weight.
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

    /// Adds the items to a queue with the weight limit `room`, and returns those that are left. Each is given as
    /// address, namespace, name and weight.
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
