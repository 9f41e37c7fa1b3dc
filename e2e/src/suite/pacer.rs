//! Keeps tests that run side by side from overloading a slow machine, on which their pods would not start in time.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};
use std::thread::sleep;
use std::time::Duration;

use anyhow::Result;
use bench::quiet::Ticks;

/// The time over which the load is measured, in which the test that began last starts to add its own.
const SAMPLE: Duration = Duration::from_millis(500);
/// The percentage of CPU time that must be spare for a further test to begin.
const SPARE: u64 = 20;

#[derive(Default)]
pub struct Pacer {
    /// Held by the test that is to begin next.
    next: Mutex<()>,
    running: AtomicUsize,
}

impl Pacer {
    /// Runs the test as soon as the machine has CPU time to spare, or no other test runs.
    pub fn run<T>(&self, test: impl FnOnce() -> Result<T>) -> Result<T> {
        self.run_when(has_spare_time, test)
    }

    fn run_when<T>(&self, has_room: impl Fn() -> Result<bool>, test: impl FnOnce() -> Result<T>) -> Result<T> {
        let next = self.next.lock().unwrap_or_else(PoisonError::into_inner);
        while self.running.load(Ordering::SeqCst) > 0 && !has_room()? {}
        self.running.fetch_add(1, Ordering::SeqCst);
        drop(next);
        let outcome = test();
        self.running.fetch_sub(1, Ordering::SeqCst);
        outcome
    }
}

fn has_spare_time() -> Result<bool> {
    let before = Ticks::now()?;
    sleep(SAMPLE);
    Ok(Ticks::now()?.spare_percent_since(before) >= SPARE)
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[test]
    fn only_a_test_beside_another_waits_for_room() {
        let (pacer, asked) = (Pacer::default(), Cell::new(0));
        let has_room = || Ok(asked.replace(asked.get() + 1) == 2);
        let beside_another = || pacer.run_when(has_room, || Ok(asked.get()));
        assert_eq!(pacer.run_when(has_room, beside_another).unwrap(), 3);
        assert_eq!(pacer.run_when(has_room, || Ok(asked.get())).unwrap(), 3);
    }
}
