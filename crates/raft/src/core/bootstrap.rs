//! Decides whether a member without a log bootstraps a cluster or joins one.
//!
//! Such a member bootstraps a cluster only if all members in its list answer and none has a log. Then the first by name
//! does. It never counts a majority, because its list may be outdated.

use std::collections::BTreeMap;

use super::majority;

/// Answer of another member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    /// It is the leader, and can prove it.
    Leads,
    /// It belongs to a cluster, but is not the leader.
    Belongs,
    /// It belongs to no cluster.
    Blank,
    /// It did not answer.
    Silent,
}

/// What a member without a log knows.
#[derive(Clone, Debug)]
pub struct ClusterView<'a> {
    /// Its own name. The first member by name bootstraps the cluster.
    pub me: &'a str,
    /// Answers of the other members in its list, by name.
    pub others: BTreeMap<&'a str, Answer>,
    /// `--force-new-cluster`: found a cluster even if others are silent, or a minority of them has logs.
    pub forced: bool,
}

/// Next action of a member without a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Bootstrap a cluster whose only member is this one.
    Bootstrap,
    /// Ask this leader to be added.
    Join(String),
    /// Ask the others again later.
    Wait(Wait),
}

/// Why a member waits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Wait {
    /// These members do not answer, and may belong to a cluster.
    Silent(Vec<String>),
    /// These members belong to a cluster without a leader.
    Leaderless(Vec<String>),
    /// This member is the first by name and bootstraps the cluster.
    First(String),
    /// This member has set a log aside, so an empty cluster would hide a loss.
    HadLog,
}

/// Returns the next action of a member without a log.
pub fn next_step(view: &ClusterView<'_>) -> Step {
    let names_of = |answer: Answer| -> Vec<String> {
        view.others.iter().filter(|(_, a)| **a == answer).map(|(name, _)| (*name).to_owned()).collect()
    };
    if let Some(leader) = names_of(Answer::Leads).pop() {
        return Step::Join(leader);
    }
    let (belong, silent) = (names_of(Answer::Belongs), names_of(Answer::Silent));
    if view.forced && belong.len() < majority(view.others.len() + 1) {
        return Step::Bootstrap;
    }
    if !belong.is_empty() {
        return Step::Wait(Wait::Leaderless(belong));
    }
    if !silent.is_empty() {
        return Step::Wait(Wait::Silent(silent));
    }
    match view.others.keys().next().filter(|first| **first < view.me) {
        Some(first) => Step::Wait(Wait::First((*first).to_owned())),
        None => Step::Bootstrap,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn next_of(me: &str, others: &[(&'static str, Answer)], forced: bool) -> Step {
        next_step(&ClusterView { me, others: others.iter().copied().collect(), forced })
    }

    #[test]
    fn only_the_first_of_the_members_without_logs_bootstraps_the_cluster() {
        assert_eq!(next_of("a", &[], false), Step::Bootstrap);
        assert_eq!(next_of("a", &[("b", Answer::Blank), ("c", Answer::Blank)], false), Step::Bootstrap);
        let waits = Step::Wait(Wait::First("a".into()));
        assert_eq!(next_of("b", &[("a", Answer::Blank), ("c", Answer::Blank)], false), waits);
    }

    #[test]
    fn no_member_bootstraps_a_cluster_while_another_one_may_belong_to_one() {
        let silent = Step::Wait(Wait::Silent(vec!["c".into()]));
        assert_eq!(next_of("a", &[("b", Answer::Blank), ("c", Answer::Silent)], false), silent);
        let leaderless = Step::Wait(Wait::Leaderless(vec!["b".into()]));
        assert_eq!(next_of("a", &[("b", Answer::Belongs), ("c", Answer::Silent)], false), leaderless);
    }

    #[test]
    fn a_leader_is_joined_even_if_others_are_silent_or_force_is_set() {
        for forced in [false, true] {
            assert_eq!(next_of("a", &[("b", Answer::Silent), ("c", Answer::Leads)], forced), Step::Join("c".into()));
        }
    }

    #[test]
    fn a_forced_member_waits_only_for_a_majority_with_logs() {
        let leaderless = Step::Wait(Wait::Leaderless(vec!["a".into(), "c".into()]));
        assert_eq!(next_of("b", &[("a", Answer::Belongs), ("c", Answer::Belongs)], true), leaderless);
        assert_eq!(next_of("b", &[("a", Answer::Belongs), ("c", Answer::Silent)], true), Step::Bootstrap);
    }
}
