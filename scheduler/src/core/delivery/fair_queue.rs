//! A queue that serves several flows fairly, so that a busy namespace cannot starve the others.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

/// A queue of items that each belong to a flow, such as a namespace. The flows with waiting items get equal shares,
/// measured by the cost of the items, however many items each flow has queued. Items of one flow keep their order.
///
/// This is start-time fair queueing. Virtual time is measured in cost: an item starts when the previous item of its
/// flow ends, but not before the current virtual time.
#[derive(Debug)]
pub struct FairQueue<T> {
    /// The waiting items, keyed by their virtual start time and then by their arrival number.
    items: BTreeMap<(u64, u64), T>,
    /// When the last item of each flow ends, in virtual time.
    ends: HashMap<Arc<str>, u64>,
    /// The virtual start time of the item that was popped last.
    virtual_time: u64,
    arrivals: u64,
}

impl<T> Default for FairQueue<T> {
    fn default() -> Self {
        Self { items: BTreeMap::new(), ends: HashMap::new(), virtual_time: 0, arrivals: 0 }
    }
}

impl<T> FairQueue<T> {
    /// Adds an item. `cost` is measured in the same unit for all items.
    pub fn push(&mut self, flow: &Arc<str>, cost: u64, item: T) {
        let end = self.ends.entry(flow.clone()).or_default();
        let start = self.virtual_time.max(*end);
        *end = start + cost;
        self.arrivals += 1;
        self.items.insert((start, self.arrivals), item);
    }

    /// Takes the next item.
    pub fn pop(&mut self) -> Option<T> {
        let ((start, _), item) = self.items.pop_first()?;
        self.virtual_time = start;
        if self.items.is_empty() {
            self.ends.clear();
        }
        Some(item)
    }

    pub fn first(&self) -> Option<&T> {
        self.items.first_key_value().map(|(_, item)| item)
    }

    /// The total cost of the waiting items of a flow. It may still include the flow's most recently popped item.
    pub fn backlog(&self, flow: &str) -> u64 {
        self.ends.get(flow).map_or(0, |end| end.saturating_sub(self.virtual_time))
    }

    pub fn drain(&mut self) -> impl Iterator<Item = T> + use<T> {
        std::mem::take(self).items.into_values()
    }

    pub fn len(&self) -> usize {
        self.items.len()
    }

    pub fn is_empty(&self) -> bool {
        self.items.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flow_with_many_items_delays_others_by_one_at_a_time() {
        let mut queue = FairQueue::default();
        let [greedy, modest]: [Arc<str>; 2] = ["greedy".into(), "modest".into()];
        for item in 0..100 {
            queue.push(&greedy, 10, (item, "greedy"));
        }
        assert_eq!((queue.backlog("greedy"), queue.backlog("modest")), (1000, 0));
        assert_eq!(queue.pop(), Some((0, "greedy")));
        for item in 0..3 {
            queue.push(&modest, 5, (item, "modest"));
        }
        let next: Vec<_> = std::iter::from_fn(|| queue.pop()).take(5).collect();
        assert_eq!(next, [(0, "modest"), (1, "modest"), (1, "greedy"), (2, "modest"), (2, "greedy")]);
    }
}
