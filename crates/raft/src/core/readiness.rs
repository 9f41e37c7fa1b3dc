//! Decides whether a member without a leader is ready.
//!
//! In a rolling update, Kubernetes stops the next member once the previous one is ready. So a member must normally not
//! be ready before it votes again. But without a leader, only the next step of the rollout may bring one, so the member
//! must not block it. That happens at the first start, when upstream's replicas are replaced, and with
//! `--force-new-cluster`.

use std::time::Duration;

use super::{Answer, Moment, majority};

/// Time allowed for an election. Members that can elect a leader at all do so within it.
const ELECTIONS: Duration = Duration::from_secs(10);
/// How long to wait for an unreachable member that the quorum needs, while a majority of the members answers.
/// Kubernetes waits equally long before it evicts the pods of a failed node.
const RETURN: Duration = Duration::from_mins(5);

/// Tracks for how long a member has found no leader, and whether one can still be expected.
#[derive(Clone, Copy, Debug, Default)]
pub struct Leaderless {
    /// Whether this process has ever heard of a leader. If so, an unreachable majority means a partition or a failure,
    /// and not a first start.
    had_leader: bool,
    /// When the probes first found no leader.
    since: Option<Moment>,
    /// Since when a majority with logs has answered. No election could succeed before.
    can_elect_since: Option<Moment>,
    is_certain: bool,
}

impl Leaderless {
    /// Records that this member or another one has a leader, which resets the timers.
    pub fn has_leader(&mut self) {
        *self = Self { had_leader: true, ..Self::default() };
    }

    /// Updates the state after a round of probes. `answers` has one element for each member, this one included.
    /// `patience` is how long a running member may appear unreachable, for example because of stale DNS records.
    pub fn answered(&mut self, answers: &[Answer], now: Moment, patience: Duration) {
        if answers.contains(&Answer::Leads) {
            return self.has_leader();
        }
        let lasts = now.saturating_sub(*self.since.get_or_insert(now));
        let count = |kind| answers.iter().filter(|answer| **answer == kind).count();
        let (silent, with_log, majority) = (count(Answer::Silent), count(Answer::Belongs), majority(answers.len()));
        self.can_elect_since = self.can_elect_since.or(Some(now)).filter(|_| with_log >= majority);
        self.is_certain = if let Some(since) = self.can_elect_since {
            now.saturating_sub(since) >= ELECTIONS
        } else if answers.len() - silent < majority {
            !self.had_leader && lasts >= patience
        } else if with_log + silent >= majority {
            // The unreachable members may still complete a quorum, which the next step of a rollout would destroy.
            lasts >= RETURN || with_log == 0
        } else {
            lasts >= ELECTIONS || with_log == 0
        };
    }

    /// Whether no leader is to be expected, so that the member is ready without a vote.
    pub fn is_certain(&self) -> bool {
        self.is_certain
    }
}

#[cfg(test)]
mod tests {
    use super::Answer::{Belongs, Blank, Leads, Silent};
    use super::*;

    /// After how many seconds with these answers the member is ready.
    fn ready_after(mut state: Leaderless, answers: &[Answer]) -> Option<u64> {
        (0..1000).find(|second| {
            state.answered(answers, Moment::from_secs(*second), Duration::from_secs(35));
            state.is_certain()
        })
    }

    #[test]
    fn a_member_without_a_vote_is_ready_only_if_no_leader_is_to_be_expected() {
        for (answers, expected, case) in [
            ([Blank, Leads, Silent], None, "it is about to join"),
            ([Blank, Blank, Blank], Some(0), "first start"),
            ([Blank, Blank, Silent], Some(0), "the second of upstream's replicas is replaced"),
            ([Blank, Silent, Silent], Some(35), "the first one is, or DNS is outdated"),
            ([Blank, Belongs, Belongs], Some(10), "an election, or a lost majority"),
            ([Blank, Belongs, Silent], Some(300), "the majority needs the silent one"),
        ] {
            assert_eq!(ready_after(Leaderless::default(), &answers), expected, "{case}");
        }
    }

    #[test]
    fn a_majority_that_returns_gets_the_time_for_an_election_before_the_rollout_goes_on() {
        for outage in [[Blank, Belongs, Silent], [Blank, Silent, Silent]] {
            let mut state = Leaderless::default();
            let ready = (0..100).find(|second| {
                let answers = if (5..20).contains(second) { outage } else { [Blank, Belongs, Belongs] };
                state.answered(&answers, Moment::from_secs(*second), Duration::from_secs(35));
                state.is_certain()
            });
            assert_eq!(ready, Some(30), "{outage:?}");
        }
    }

    #[test]
    fn a_member_that_is_cut_off_from_its_leader_is_not_ready() {
        let mut state = Leaderless::default();
        state.has_leader();
        assert_eq!(ready_after(state, &[Belongs, Silent, Silent]), None);
        assert_eq!(ready_after(state, &[Belongs, Blank, Blank]), Some(10));
    }
}
