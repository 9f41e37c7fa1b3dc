//! The clock of the state machine, and suspensions of the leader's process.

use std::time::Duration;

use actor_placement::core::{Dissemination, Event, Moment, Settings};

use super::{Happening, TRAVEL, World};
use crate::sidecar::Sidecar;

/// The leader's process notices longer suspensions and leaps.
const NOTICED: Duration = Duration::from_secs(1);

/// A leap of the clock, or a suspension of the leader's process.
#[derive(Clone, Copy, Debug)]
pub(super) struct Disturbance {
    at: Duration,
    leapt: Duration,
    stalled: Duration,
}

impl World {
    /// Time of the state machine's clock.
    pub(super) fn clock(&self) -> Moment {
        Moment::at(self.now.mul_f64(self.rate) + self.ahead)
    }

    fn disturbed_since(&self, then: Duration) -> impl Iterator<Item = &Disturbance> {
        self.disturbances.iter().filter(move |d| d.at + d.stalled >= then)
    }

    /// Number and total duration of disturbances since then.
    pub fn stalls_since(&self, then: Duration) -> (u32, Duration) {
        let all = self.disturbed_since(then);
        all.fold((0, Duration::ZERO), |(count, sum), d| (count + 1, sum + d.stalled))
    }

    /// Whether a leap that was too short to be noticed shortened the drain of this sidecar. Only time shows when a 1.16
    /// sidecar has drained.
    pub fn cut_short(&self, sidecar: &Sidecar) -> bool {
        let Some(since) = sidecar.draining_since().map(|since| since.saturating_sub(TRAVEL)) else { return false };
        let leaps = self.disturbed_since(since).map(|d| d.leapt).filter(|leapt| *leapt <= NOTICED);
        let (real, leapt) = (self.now.saturating_sub(since), leaps.sum::<Duration>());
        let drain = Settings::default().limits.v116_drain;
        real < drain && drain <= real.mul_f64(self.rate) + leapt
    }

    pub(super) fn leap(&mut self, length: Duration) {
        self.ahead += length;
        self.disturbances.push(Disturbance { at: self.now, leapt: length, stalled: Duration::ZERO });
        self.notice(length);
        let deadline = self.machine.as_ref().and_then(Dissemination::next_deadline);
        self.arm(deadline);
    }

    /// Does what the hub does after a suspension.
    fn notice(&mut self, gap: Duration) {
        if gap > NOTICED && self.now >= self.stalled_until {
            self.step(Event::Suspended { gap });
        }
    }

    pub(super) fn stall(&mut self, length: Duration) {
        if self.machine.is_none() || self.now < self.stalled_until {
            return;
        }
        self.disturbances.push(Disturbance { at: self.now, leapt: Duration::ZERO, stalled: length });
        self.stalled_until = self.now + length;
        // Comes after the messages that arrive meanwhile, because the hub reads them before it checks limits.
        self.schedule(self.stalled_until + Duration::from_micros(1), Happening::Wake(length));
    }

    pub(super) fn wake(&mut self, slept: Duration) {
        let leapt: Duration = self.disturbed_since(self.now.saturating_sub(slept)).map(|d| d.leapt).sum();
        self.notice(slept + leapt);
        self.tick_at = None;
        self.step(Event::Tick);
    }
}
