//! Decides whether a member without a log bootstraps a cluster or joins one.
//!
//! Without `--force-new-cluster`, a cluster is bootstrapped only if all members in the configured list answer and none
//! has a log. The member whose name sorts first then does it. A majority of answers is not enough, because the list may
//! be outdated.

use std::collections::BTreeMap;

use super::majority;

/// The result of probing another member for its state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The member is the leader, and holds a valid lease.
    Leads,
    /// The member belongs to a cluster, but is not the leader.
    Belongs,
    /// The member has no log, and belongs to no cluster.
    Blank,
    /// The member did not answer.
    Silent,
}

/// What a member without a log knows.
#[derive(Clone, Debug)]
pub struct ClusterView<'a> {
    /// The name of this member. The member whose name sorts first bootstraps the cluster.
    pub me: &'a str,
    /// The answers of the other configured members, by name.
    pub others: BTreeMap<&'a str, Answer>,
    /// `--force-new-cluster` is set: bootstrap unless another member leads, or a majority of all members answers and
    /// has logs.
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
    /// The named member sorts first, so it is the one that bootstraps the cluster.
    First(String),
    /// The waiting member has discarded a damaged log. Bootstrapping an empty cluster would hide that data was lost.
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
