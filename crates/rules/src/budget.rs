//! Limits the CPU time that the checks of one object may take.
//!
//! Reading an object is linear in its size. Work that can cost more, such as comparing each name with many others to
//! suggest a spelling, is charged to a budget, and is skipped once that budget is used up.

use std::cell::Cell;

use crate::nearest::nearest_paid;

/// Budget for suggestions, in steps. A step costs about as much as comparing two letters. This is enough for a hundred
/// findings about ordinary names, each with its suggestion.
const STEPS: usize = 4_000_000;
/// Budget for loops over items, such as the entries of a list inside a string, or the apps that use an object. It is
/// separate from `STEPS`, so that expensive suggestions cannot cause a finding to be missed.
const ITEMS: usize = 20_000;

/// The steps and items that remain for the checks of one object.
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
    /// Deducts `steps`, and returns whether the budget covered them. If it did not, the remaining steps drop to zero.
    pub fn spend(&self, steps: usize) -> bool {
        self.steps.replace(self.steps.get().saturating_sub(steps)) >= steps
    }

    /// Yields from `items` and charges for each one. Ends early when the budget for items is used up.
    pub fn afford<I: IntoIterator>(&self, items: I) -> impl Iterator<Item = I::Item> {
        items.into_iter().take_while(|_| self.items.replace(self.items.get().saturating_sub(1)) > 0)
    }

    /// Like [`crate::nearest()`], but charges for each comparison, and ignores the remaining names when the steps are
    /// used up.
    pub fn nearest<'a>(&self, name: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
        nearest_paid(name, known, |steps| self.spend(steps))
    }
}
