//! Limits the work for one object.
//!
//! Reading an object is linear in its size. Whatever can cost more, such as comparing each name with many others, is
//! paid from a budget, and left out when that is spent. A step is about the comparison of two letters.

use std::cell::Cell;

use crate::nearest::nearest_paid;

/// Enough for a hundred findings about ordinary names, each with its suggestion.
const STEPS: usize = 4_000_000;
/// Items of lists within texts, or of other objects. They are counted apart, so that suggestions cost no finding.
const ITEMS: usize = 20_000;

pub struct Budget {
    steps: Cell<usize>,
    items: Cell<usize>,
}

impl Default for Budget {
    fn default() -> Self {
        Self { steps: Cell::new(STEPS), items: Cell::new(ITEMS) }
    }
}

impl Budget {
    /// Returns whether the steps were left. If not, nothing is left.
    pub fn spend(&self, steps: usize) -> bool {
        self.steps.replace(self.steps.get().saturating_sub(steps)) >= steps
    }

    /// The items that can be paid for.
    pub fn afford<I: IntoIterator>(&self, items: I) -> impl Iterator<Item = I::Item> {
        items.into_iter().take_while(|_| self.items.replace(self.items.get().saturating_sub(1)) > 0)
    }

    /// Like [`crate::nearest()`], among the names that can be paid for.
    pub fn nearest<'a>(&self, name: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
        nearest_paid(name, known, |steps| self.spend(steps))
    }
}
