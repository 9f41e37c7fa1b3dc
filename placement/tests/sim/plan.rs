//! Draws from the seed which faults happen, and when. All of them end at [`CHAOS`].

use std::time::Duration;

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use testkit::disk::Harm;

use super::fleet::MAX_REPLICAS;
use super::world::Happening;
use super::{CHAOS, Chaos, REPLICAS};
use crate::ms;

/// Time for the first election, in milliseconds.
pub const CALM: u64 = 5000;

pub struct Plan {
    rng: StdRng,
    /// Replicas at the start.
    pub first: usize,
    /// Most replicas.
    max: usize,
    pub steps: Vec<(Duration, Happening)>,
}

impl Plan {
    pub fn draw(seed: u64, chaos: Chaos, sidecars: usize) -> Self {
        let rng = StdRng::seed_from_u64(seed);
        let mut plan = Self { rng, first: REPLICAS, max: REPLICAS, steps: Vec::new() };
        match chaos {
            Chaos::Everything => plan.everything(sidecars),
            Chaos::Sidecars => plan.sidecars(sidecars),
            Chaos::Elections | Chaos::Switch => {}
            Chaos::Isolation => plan.isolation(),
            Chaos::Forgetful => plan.forgetful(),
            Chaos::Suspensions => plan.suspend(sidecars),
            Chaos::Silence => plan.silence(),
            Chaos::Greed => plan.greed(sidecars),
            Chaos::LongCalls => plan.changes_during_calls(sidecars),
        }
        plan
    }

    fn everything(&mut self, sidecars: usize) {
        match self.rng.random_range(0..8) {
            0 => self.grow(),
            1 => self.grow_and_shrink(),
            2 => self.move_away(),
            _ => {}
        }
        for _ in 0..self.rng.random_range(2..6) {
            self.harm_replica();
        }
        for _ in 0..self.rng.random_range(1..8) {
            self.harm_sidecar(sidecars);
        }
        self.maybe_long_calls(sidecars);
    }

    fn sidecars(&mut self, sidecars: usize) {
        if self.rng.random_bool(0.5) {
            self.harm_replica();
        }
        for _ in 0..self.rng.random_range(3..14) {
            self.harm_sidecar(sidecars);
        }
        self.maybe_long_calls(sidecars);
    }

    fn maybe_long_calls(&mut self, sidecars: usize) {
        if self.rng.random_bool(0.5) {
            self.long_calls(sidecars);
        }
    }

    /// Begins long calls on some of the sidecars, and returns when.
    fn long_calls(&mut self, sidecars: usize) -> Duration {
        let at = ms(self.rng.random_range(9000..18_000));
        for who in 0..sidecars {
            if self.rng.random_bool(0.5) {
                self.steps.push((at, Happening::LongCalls(who, ms(self.rng.random_range(5000..22_000)))));
            }
        }
        at
    }

    fn changes_during_calls(&mut self, sidecars: usize) {
        let at = self.long_calls(sidecars);
        for _ in 0..self.rng.random_range(1..5) {
            let (who, then) = (self.rng.random_range(0..sidecars), at + ms(self.rng.random_range(0..6000)));
            match self.rng.random_range(0..4) {
                0 => self.steps.extend([(then, Happening::Crash(who)), (CHAOS, Happening::Restart(who))]),
                1 => {
                    let types = (0..3).map(|_| self.rng.random_bool(0.6)).collect();
                    self.steps.push((then, Happening::Retype(who, types)));
                }
                _ => self.steps.extend([(ms(CALM), Happening::Crash(who)), (then, Happening::Restart(who))]),
            }
        }
        if self.rng.random_bool(0.5) {
            let (who, then) =
                (self.rng.random_range(0..REPLICAS), (at + ms(self.rng.random_range(0..14_000))).min(CHAOS));
            let stop =
                if self.rng.random_bool(0.5) { Happening::ReplicaLeave(who) } else { Happening::ReplicaCrash(who) };
            self.restart(who, stop, (then, ms(2000)));
        }
    }

    /// Grows from one replica to three. The first one may keep its old list of members.
    fn grow(&mut self) {
        self.first = 1;
        let at = self.change(CALM..15_000, Happening::Resize(REPLICAS));
        if self.rng.random_bool(0.5) {
            self.steps.push((at, Happening::RollOut));
        }
    }

    /// Grows from three replicas to five and shrinks again. Removed replicas may return with their logs.
    fn grow_and_shrink(&mut self) {
        self.max = MAX_REPLICAS;
        self.change(CALM..9000, Happening::Resize(MAX_REPLICAS));
        self.change(10_000..18_000, Happening::Resize(REPLICAS));
        if self.rng.random_bool(0.3) {
            self.change(18_000..24_000, Happening::Resize(MAX_REPLICAS));
        }
    }

    /// Gives replicas new addresses, one by one or all at once.
    fn move_away(&mut self) {
        let who = self.rng.random_range(0..REPLICAS);
        let at = self.change(CALM..20_000, Happening::Move(who));
        if self.rng.random_bool(0.5) {
            (0..REPLICAS).filter(|other| *other != who).for_each(|other| self.steps.push((at, Happening::Move(other))));
            (0..REPLICAS).for_each(|who| self.restart(who, Happening::ReplicaCrash(who), (at, ms(500))));
        }
        self.steps.push((at, Happening::RollOut));
    }

    /// A change by the operator, during which a replica may crash.
    fn change(&mut self, when: std::ops::Range<u64>, what: Happening) -> Duration {
        let (at, after) = (ms(self.rng.random_range(when)), ms(self.rng.random_range(0..3000)));
        let (who, length) = (self.rng.random_range(0..self.max), ms(self.rng.random_range(100..3000)));
        self.steps.push((at, what));
        self.restart(who, Happening::ReplicaCrash(who), (at + after, length));
        at
    }

    fn forgetful(&mut self) {
        let remembers = self.rng.random_range(0..REPLICAS);
        for who in (0..REPLICAS).filter(|who| *who != remembers) {
            let (at, length) = (ms(7000), ms(self.rng.random_range(100..4000)));
            self.restart(who, Happening::DiskLost(who), (at, length));
        }
        self.steps.push((ms(12_000), Happening::ReplicaCrash(remembers)));
        self.steps.push((ms(12_100), Happening::ReplicaForced(remembers)));
    }

    fn suspend(&mut self, sidecars: usize) {
        for (round, who) in (0..REPLICAS).cycle().skip(self.rng.random_range(0..REPLICAS)).take(REPLICAS).enumerate() {
            let at = ms(7000 + 6000 * round as u64);
            let length = ms(self.rng.random_range(4000..12_000)).min(CHAOS.saturating_sub(at));
            self.steps.push((at, Happening::Suspend(who)));
            self.steps.push((at + length, Happening::Resume(who)));
        }
        self.harm_sidecar(sidecars);
    }

    /// It lasts beyond [`CHAOS`], which is too short for a hold to end.
    fn silence(&mut self) {
        let (who, at) = (self.rng.random_range(0..REPLICAS), ms(self.rng.random_range(7000..10_000)));
        self.steps.push((at, Happening::Suspend(who)));
        self.steps.push((at + ms(30_000), Happening::Resume(who)));
    }

    fn greed(&mut self, sidecars: usize) {
        let at = ms(CALM);
        for who in 0..REPLICAS {
            let each = ms(self.rng.random_range(1..8));
            self.steps.push((at, Happening::Harm(who, Some(Harm::Slow(each)))));
            self.steps.push((CHAOS, Happening::Harm(who, None)));
        }
        for who in 0..sidecars {
            if who % 3 == 2 {
                self.steps.push((at, Happening::Greed(who, CHAOS)));
                continue;
            }
            for _ in 0..5 {
                self.retype(who);
            }
        }
    }

    fn isolation(&mut self) {
        let who = self.rng.random_range(0..REPLICAS);
        let (next, last) = ((who + 1) % REPLICAS, (who + 2) % REPLICAS);
        let span = (ms(self.rng.random_range(7000..9000)), Duration::from_secs(25));
        self.cut(&[(who, next), (next, who), (who, last), (last, who)], span);
    }

    fn span(&mut self, length: std::ops::Range<u64>) -> (Duration, Duration) {
        let end = u64::try_from(CHAOS.as_millis()).expect("it is short");
        let at = self.rng.random_range(CALM..end - 200);
        let length = self.rng.random_range(length).min(end - at);
        (ms(at), ms(length))
    }

    fn cut(&mut self, directions: &[(usize, usize)], (at, length): (Duration, Duration)) {
        for (from, to) in directions {
            self.steps.push((at, Happening::Cut(*from, *to)));
            self.steps.push((at + length, Happening::Mend(*from, *to)));
        }
    }

    fn harm_replica(&mut self) {
        let (at, length) = self.span(100..9000);
        let who = self.rng.random_range(0..self.max);
        let next = (who + 1) % self.max;
        let away = (0..self.max).filter(|other| *other != who).map(|other| (who, other));
        let back = away.clone().map(|(from, to)| (to, from));
        match self.rng.random_range(0..16) {
            0 | 1 => self.cut(&away.chain(back).collect::<Vec<_>>(), (at, length)),
            2 => self.cut(&[(who, next), (next, who)], (at, length)),
            3 => self.cut(&away.collect::<Vec<_>>(), (at, length)),
            4 => self.restart(who, Happening::ReplicaLeave(who), (at, length)),
            // With five replicas, two may leave before the lost one is a member again.
            5 if self.max == REPLICAS => self.restart(who, Happening::DiskLost(who), (at, length)),
            6 => (0..self.max).for_each(|who| self.restart(who, Happening::ReplicaCrash(who), (at, length))),
            7 => self.steps.push((at, Happening::Leap(who, length))),
            8 | 9 => {
                self.steps.push((at, Happening::Suspend(who)));
                self.steps.push((at + length, Happening::Resume(who)));
            }
            10 | 11 => self.restart(who, Happening::ReplicaCrash(who), (at, length)),
            _ => self.harm_disk(who, (at, length)),
        }
    }

    fn harm_disk(&mut self, who: usize, (at, length): (Duration, Duration)) {
        let harm = match self.rng.random_range(0..4) {
            0 => Harm::FailsOnce,
            1 => Harm::Full,
            2 => Harm::Hangs,
            _ => Harm::Slow(ms(self.rng.random_range(5..600))),
        };
        self.steps.push((at, Happening::Harm(who, Some(harm))));
        self.steps.push((at + length, Happening::Harm(who, None)));
    }

    fn restart(&mut self, who: usize, stop: Happening, (at, length): (Duration, Duration)) {
        self.steps.push((at, stop));
        self.steps.push((at + length, Happening::ReplicaStart(who)));
    }

    fn harm_sidecar(&mut self, sidecars: usize) {
        let (at, length) = self.span(200..8000);
        let who = self.rng.random_range(0..sidecars);
        match self.rng.random_range(0..6) {
            0 => {
                self.steps.push((at, Happening::Crash(who)));
                self.steps.push((at + length, Happening::Restart(who)));
            }
            1 => self.steps.push((at, Happening::Reset(who))),
            2 => self.steps.push((at, Happening::Freeze(who, length))),
            // Placement limits the rate of messages, and would still read those of a second time at the end.
            3 if !self.is_greedy(who) => self.steps.push((at, Happening::Greed(who, at + length))),
            _ => self.retype(who),
        }
    }

    fn is_greedy(&self, who: usize) -> bool {
        self.steps.iter().any(|(_, step)| matches!(step, Happening::Greed(other, _) if *other == who))
    }

    fn retype(&mut self, who: usize) {
        let (at, _) = self.span(200..300);
        let types = (0..3).map(|_| self.rng.random_bool(0.6)).collect();
        self.steps.push((at, Happening::Retype(who, types)));
    }
}
