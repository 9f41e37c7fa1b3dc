//! Random sidecars, and the random faults of a seed.

use std::sync::Arc;

use actor_placement::core::SidecarVersion;
use rand::Rng;

use super::{CHAOS, Happening, TYPES, World, ms};
use crate::sidecar::Sidecar;

impl World {
    pub(super) fn random_sidecar(&mut self, index: usize) -> Sidecar {
        let version = [SidecarVersion::V116, SidecarVersion::V117, SidecarVersion::V118][self.rng.random_range(0..3)];
        let types = TYPES.iter().filter(|_| self.rng.random_bool(0.6)).map(|t| Arc::from(*t)).collect();
        let drain = ms(self.rng.random_range(0..2000));
        Sidecar::new(index, version, types, drain)
    }

    pub(super) fn plan_chaos(&mut self, count: usize) {
        for _ in 0..self.rng.random_range(3..14) {
            let at = ms(self.rng.random_range(1000..1000 * CHAOS.as_secs()));
            let who = self.rng.random_range(0..count);
            let length = ms(self.rng.random_range(200..12_000));
            match self.rng.random_range(0..7) {
                0 => {
                    self.schedule(at, Happening::Crash(who));
                    self.schedule(at + length, Happening::Restart(who));
                }
                1 => self.schedule(at, Happening::Reset(who)),
                2 => self.schedule(at, Happening::Freeze(who, length)),
                3 => self.schedule(at, Happening::LeaderLost),
                4 => self.schedule(at, Happening::StallLog(length)),
                _ => self.schedule(at, Happening::Retype(who)),
            }
        }
        self.plan_disturbances();
    }

    /// Half of the seeds have a leap or a stall, also during a round. A replica would end its streams after a longer one.
    fn plan_disturbances(&mut self) {
        for _ in 0..self.rng.random_range(0_u32..4).saturating_sub(1) {
            let at = ms(self.rng.random_range(1000..1000 * CHAOS.as_secs()));
            let length = ms(self.rng.random_range(100..5000));
            let is_leap = self.rng.random_bool(0.5);
            self.schedule(at, if is_leap { Happening::Leap(length) } else { Happening::Stall(length) });
        }
    }
}
