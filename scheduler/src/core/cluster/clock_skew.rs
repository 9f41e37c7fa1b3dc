//! Decides which time a replica uses for schedules. A wrong time would skip ticks and expire jobs for good.
//!
//! Normally it is the replica's wall clock. There are two exceptions:
//! - After the wall clock jumps, the time continues from before the jump. The jump is accepted once more peers agree
//!   with the new time than with the old one, or after 10 s if the votes are tied.
//! - If more replicas agree on another time than on that of the wall clock, they outvote it, and their time is used. A
//!   follower learns this from the leader.

use std::collections::BTreeMap;
use std::time::Duration;

use jiff::{SignedDuration, Timestamp};

use crate::core::now::Now;

/// Two clocks agree if they differ by at most this much. Only a larger step of one clock counts as a jump.
pub const MAX_CLOCK_SKEW: SignedDuration = SignedDuration::from_secs(10);
/// How long a jump of the wall clock is ignored if equally many peers, or none, agree with the old and the new time.
const DOUBT: Duration = Duration::from_secs(10);
/// How long the reported clock of another replica counts as a vote.
const REPORT_HOLDS: Duration = Duration::from_secs(5);

/// A change in how far the wall clock is trusted, for the log. Each duration says how far the wall clock is ahead of
/// the time that is in use, or for `Accepted`, that was in use until now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClockNews {
    /// The wall clock has jumped, and the jump is ignored for now.
    Jumped(SignedDuration),
    /// The jump is accepted: schedules follow the wall clock again.
    Accepted(SignedDuration),
    /// Most replicas contradict the wall clock, so their time is used.
    Outvoted(SignedDuration),
    /// The wall clock agrees with the time in use again.
    Returned,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Trust {
    Trusted,
    /// The wall clock jumped at this process uptime, and the jump has not been accepted.
    Doubted(Duration),
    Outvoted,
}

/// Chooses the time for schedules from the wall clock and the clocks of the other replicas.
///
/// Clocks are compared by their *origin*: the clock's reading minus this process's uptime. An origin stays constant
/// while the clock runs normally, so readings from different moments are comparable.
#[derive(Debug)]
pub struct Timekeeper {
    /// The origin of the time in use.
    origin: Timestamp,
    trust: Trust,
    /// By replica id: the origin of that replica's clock, and this process's uptime at the reading.
    others: BTreeMap<u64, (Timestamp, Duration)>,
}

fn origin(now: Now) -> Timestamp {
    now.clock.saturating_sub(now.uptime).unwrap_or(now.clock)
}

fn agree(one: Timestamp, other: Timestamp) -> bool {
    one.duration_since(other).abs() <= MAX_CLOCK_SKEW
}

impl Timekeeper {
    pub fn new(wall: Now) -> Self {
        Self { origin: origin(wall), trust: Trust::Trusted, others: BTreeMap::new() }
    }

    /// Records a reading of another replica's clock. `theirs.clock` is that replica's wall clock, and `theirs.uptime`
    /// is the uptime of this process at that moment.
    pub fn reported(&mut self, replica: u64, theirs: Now) {
        self.others.insert(replica, (origin(theirs), theirs.uptime));
    }

    /// Records the leader's message that a majority of the replicas has this time. It counts as two votes, enough to
    /// outvote the local clock.
    pub fn overruled(&mut self, theirs: Now) {
        for stand_in in [0, 1] {
            self.reported(stand_in, theirs);
        }
    }

    /// Whether `replica` should be told that its clock is wrong: its last report contradicts the time in use, while a
    /// majority of the known clocks, including the local one, agrees with that time.
    pub fn overrules(&self, replica: u64) -> bool {
        let agreeing = self.agreeing();
        let votes = agreeing.len() + usize::from(self.trust == Trust::Trusted);
        self.others.contains_key(&replica) && !agreeing.contains(&replica) && 2 * votes > self.others.len() + 1
    }

    /// Takes a reading of the wall clock. Returns the time to use for schedules, and the change in trust, if there is
    /// one.
    pub fn read(&mut self, wall: Now) -> (Now, Option<ClockNews>) {
        self.others.retain(|_, (_, at)| wall.uptime.saturating_sub(*at) < REPORT_HOLDS);
        let (own, before) = (origin(wall), self.trust);
        let step = own.duration_since(self.origin);
        let votes = |origin| self.others.values().filter(|(other, _)| agree(*other, origin)).count();
        let majority = self.others.values().map(|(other, _)| *other).find(|other| votes(*other) > 1 + votes(own));
        let has_lasted = matches!(before, Trust::Doubted(since) if wall.uptime.saturating_sub(since) >= DOUBT);
        let news;
        (self.origin, self.trust, news) = match (majority, before) {
            (Some(theirs), _) => (theirs, Trust::Outvoted, ClockNews::Outvoted(own.duration_since(theirs))),
            _ if agree(own, self.origin) => (own, Trust::Trusted, ClockNews::Returned),
            _ if votes(own) + usize::from(has_lasted) > votes(self.origin) => {
                (own, Trust::Trusted, ClockNews::Accepted(step))
            }
            (None, Trust::Doubted(_)) => (self.origin, before, ClockNews::Jumped(step)),
            (None, _) => (self.origin, Trust::Doubted(wall.uptime), ClockNews::Jumped(step)),
        };
        let is_news = self.trust != before || matches!(news, ClockNews::Accepted(_));
        let clock = self.origin.saturating_add(wall.uptime).unwrap_or(wall.clock);
        (Now { clock, ..wall }, is_news.then_some(news))
    }

    pub fn is_outvoted(&self) -> bool {
        self.trust == Trust::Outvoted
    }

    /// The ids of the other replicas whose clocks agree with the time in use.
    pub fn agreeing(&self) -> Vec<u64> {
        self.others.iter().filter(|(_, (other, _))| agree(*other, self.origin)).map(|(replica, _)| *replica).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: i64 = 86_400;

    /// A clock that is `ahead` seconds wrong at this uptime.
    fn at(uptime: u8, ahead: i64) -> Now {
        let clock = Timestamp::from_second(1_800_000_000 + i64::from(uptime) + ahead).expect("a time");
        Now { clock, uptime: Duration::from_secs(uptime.into()) }
    }

    #[test]
    fn a_short_jump_is_ignored_and_a_lasting_one_or_a_small_step_counts() {
        let (mut keeper, day) = (Timekeeper::new(at(0, 0)), SignedDuration::from_secs(DAY));
        assert_eq!(keeper.read(at(1, DAY)), (at(1, 0), Some(ClockNews::Jumped(day))));
        assert_eq!(keeper.read(at(3, DAY)), (at(3, 0), None));
        assert_eq!(keeper.read(at(4, 0)), (at(4, 0), Some(ClockNews::Returned)));
        assert_eq!(keeper.read(at(5, -DAY)).0, at(5, 0));
        assert_eq!(keeper.read(at(15, -DAY)), (at(15, -DAY), Some(ClockNews::Accepted(-day))));
        assert_eq!(keeper.read(at(16, 10 - DAY)), (at(16, 10 - DAY), None));
    }

    #[test]
    fn two_replicas_that_agree_outvote_this_one_and_a_single_one_does_not() {
        for (others, expected) in [(&[0][..], DAY), (&[0, 0], 0), (&[0, -DAY], DAY), (&[0, 0, DAY], DAY)] {
            let mut keeper = Timekeeper::new(at(0, DAY));
            (1..).zip(others).for_each(|(replica, ahead)| keeper.reported(replica, at(1, *ahead)));
            assert_eq!((keeper.read(at(2, DAY)).0, keeper.is_outvoted()), (at(2, expected), expected == 0));
        }
    }

    #[test]
    fn a_follower_is_overruled_only_by_a_majority() {
        let mut leader = Timekeeper::new(at(0, 0));
        leader.reported(7, at(1, DAY));
        assert!(!leader.overrules(7));
        leader.reported(8, at(1, 0));
        assert_eq!([7, 8, 9].map(|replica| leader.overrules(replica)), [true, false, false]);
        let mut follower = Timekeeper::new(at(0, DAY));
        follower.overruled(at(1, 0));
        assert_eq!(follower.read(at(2, DAY)).0, at(2, 0));
    }

    #[test]
    fn a_jump_is_doubted_for_as_long_as_the_only_other_replica_has_the_former_time() {
        let mut keeper = Timekeeper::new(at(0, 0));
        for second in 1..60 {
            keeper.reported(1, at(second, 0));
            assert_eq!(keeper.read(at(second, DAY)).0, at(second, 0));
        }
    }

    #[test]
    fn a_jump_of_all_clocks_counts_at_once() {
        let mut keeper = Timekeeper::new(at(0, 0));
        keeper.reported(1, at(1, DAY));
        assert_eq!(keeper.read(at(1, DAY)).0, at(1, DAY));
    }
}
