//! Limits the work for one object.
//!
//! Reading an object is linear in its size. Whatever can cost more, such as comparing each name with many others, is
//! paid from a budget, and left out when that is spent. A step is about the comparison of two letters.

use std::cell::Cell;

use crate::nearest::nearest_paid;

/// Enough for a hundred findings about ordinary names, each with its suggestion.
const STEPS: usize = 4_000_000;
/// Price of an item that needs texts or look-ups.
const ITEM: usize = 200;

pub struct Budget(Cell<usize>);

impl Default for Budget {
    fn default() -> Self {
        Self(Cell::new(STEPS))
    }
}

impl Budget {
    /// Returns whether the steps were left. If not, nothing is left.
    pub fn spend(&self, steps: usize) -> bool {
        self.0.replace(self.0.get().saturating_sub(steps)) >= steps
    }

    /// The items that can be paid for.
    pub fn afford<I: IntoIterator>(&self, items: I) -> impl Iterator<Item = I::Item> {
        items.into_iter().take_while(|_| self.spend(ITEM))
    }

    /// Like [`crate::nearest()`], among the names that can be paid for.
    pub fn nearest<'a>(&self, name: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
        nearest_paid(name, known, |steps| self.spend(steps))
    }
}
