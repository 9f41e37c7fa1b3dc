//! Decides when the next *round* may start, which sends a new table of actor hosts to the sidecars of a namespace.
//!
//! By default the delay adapts to the load, see [`AdaptiveDelay`]. If `--disseminate-coalesce-window` is set,
//! upstream's rule applies instead: a window of that length opens at the end of every round, and changes wait until it
//! closes. The main exception is a change of actor types by a sidecar that already takes part in rounds.

use std::time::Duration;

use super::adaptive_delay::AdaptiveDelay;
use crate::core::moment::Moment;

#[derive(Clone, Debug)]
pub(in crate::core) struct Pacing {
    /// Value of `--disseminate-coalesce-window`. With zero, `adaptive` decides instead.
    window: Duration,
    adaptive: AdaptiveDelay,
    /// End of the open window. No round starts before this time, unless `skips_window` is set.
    window_end: Option<Moment>,
    /// The next round does not wait for the end of the window.
    skips_window: bool,
    /// The next round starts even if the table does not change.
    is_forced: bool,
}

impl Pacing {
    pub fn new(window: Duration) -> Self {
        Self { window, adaptive: AdaptiveDelay::default(), window_end: None, skips_window: false, is_forced: false }
    }

    pub fn has_window(&self) -> bool {
        !self.window.is_zero()
    }

    /// Delays the first round until `until`, unless it skips the window. With `--disseminate-coalesce-window`, `until`
    /// is ignored.
    pub fn gather(&mut self, until: Option<Moment>) {
        self.window_end = until.filter(|_| !self.has_window());
    }

    /// Records that a host joined, left, or changed its actor types.
    pub fn changed(&mut self, now: Moment) {
        self.adaptive.changed(now);
    }

    /// Requests a round even if the table does not change.
    pub fn force(&mut self) {
        self.is_forced = true;
    }

    /// Requests a round even if the table does not change, and lets it start before the end of the window.
    pub fn force_at_once(&mut self) {
        self.is_forced = true;
        self.skips_window = true;
    }

    pub fn is_forced(&self) -> bool {
        self.is_forced
    }

    pub fn skip_window(&mut self) {
        self.skips_window = true;
    }

    /// Whether the next round must wait for the end of the window.
    pub fn must_wait(&mut self, now: Moment) -> bool {
        self.window_end.take_if(|end| *end <= now);
        self.open_window().is_some()
    }

    /// End of the window, unless the next round skips it.
    pub fn open_window(&self) -> Option<Moment> {
        self.window_end.filter(|_| !self.skips_window)
    }

    /// When the next round should start, regardless of the window; `None` if none is needed. `oldest` is the time of
    /// the oldest pending change that may be applied now. `oldest_departure` is the earliest time at which a host left
    /// or lost actor types.
    pub fn due(&self, oldest: Option<Moment>, oldest_departure: Option<Moment>) -> Option<Moment> {
        if self.is_forced {
            return Some(Moment::default());
        }
        let oldest = oldest?;
        Some(if self.has_window() { oldest } else { self.adaptive.due(oldest, oldest_departure) })
    }

    pub fn started(&mut self) {
        self.adaptive.started();
        self.window_end = None;
        self.skips_window = false;
        self.is_forced = false;
    }

    /// Records how long it took until all streams of the round had acknowledged their LOCK.
    pub fn locked(&mut self, took: Duration) {
        self.adaptive.locked(took);
    }

    pub fn finished(&mut self, now: Moment) {
        self.window_end = self.has_window().then(|| now + self.window);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Moment {
        Moment::at(Duration::from_millis(ms))
    }

    #[test]
    fn the_window_after_a_round_delays_the_next_one_unless_that_skips_it() {
        let mut pacing = Pacing::new(Duration::from_millis(500));
        pacing.finished(at(1000));
        assert!(pacing.must_wait(at(1499)) && !pacing.clone().must_wait(at(1500)));
        assert_eq!(pacing.due(Some(at(1100)), None), Some(at(1100)));
        pacing.skip_window();
        assert!(!pacing.must_wait(at(1100)));
    }

    #[test]
    fn sidecars_are_gathered_only_without_a_configured_window() {
        for (window, waits) in [(0, true), (500, false)] {
            let mut pacing = Pacing::new(Duration::from_millis(window));
            pacing.gather(Some(at(1000)));
            assert_eq!(pacing.must_wait(at(0)), waits, "{window} ms");
        }
    }
}
