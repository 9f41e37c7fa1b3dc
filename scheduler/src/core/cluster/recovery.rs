//! Decides the next step of `scheduler repair`, from the reports of all replicas about their stores.
//!
//! A damaged replica normally gives up its store and copies the jobs from the leader. Without a leader, the user can
//! start a new cluster from the best store.

use std::time::Duration;

use raft::core::{Report, Role, best_store};
use raft::{ClusterId, StoreHealth};

/// How long there must have been no leader before a new cluster may be started. A normal election takes less. A damaged
/// replica that is the only one does not wait.
const ELECTION: Duration = Duration::from_secs(6);

/// The hint for the user about a disk that reports errors. After a failed write, ext4 and XFS refuse all others until
/// they are mounted again, which the restart of a container does not do.
pub const REMOUNT: &str =
    "if the errors persist, delete this pod but keep its volume claim, so that the volume is mounted again";

/// What the replica that runs the command knows.
pub struct Situation<'a> {
    /// The reports of all replicas, with this replica's first.
    pub reports: &'a [Report],
    /// Whether this is the only replica: neither its configured members nor its Raft log name another one.
    pub is_alone: bool,
    /// How long the command has seen no leader.
    pub leaderless_for: Duration,
    /// The flag `--new-cluster`.
    pub new_cluster: bool,
    /// The flag `--accept-loss`.
    pub accept_loss: bool,
}

/// What `scheduler repair` does next. The strings are reasons for the user.
#[derive(Debug, PartialEq, Eq)]
pub enum Step {
    Done,
    /// Wait for a condition that ends by itself.
    Wait(String),
    /// Retry for a while, and fail with this reason if the obstacle remains.
    Hindered(String),
    /// Fail at once with this reason.
    Refuse(String),
    /// Have the leader remove this replica, set the store aside, and get the jobs from the leader.
    Rejoin,
    /// Restart without opening the store, so that the next step can be `Salvage`.
    Close,
    /// Start a new cluster with the readable jobs of the closed store.
    Salvage,
    /// Start a new cluster with the store as it is.
    Bootstrap,
    /// Declare that this cluster replaces the given one, which makes that cluster's members stop and so ends a split
    /// brain.
    Displace(ClusterId),
}

fn start_on(replica: &Report) -> String {
    format!("run `scheduler repair --new-cluster` on {}", replica.name)
}

impl Situation<'_> {
    pub fn next_step(&self) -> Step {
        let me = &self.reports[0];
        let leaders = || self.reports.iter().filter(|it| it.role == Role::Leads && !it.is_outdated);
        let is_foreign = |it: &&Report| me.cluster.is_some() && it.cluster != me.cluster;
        let is_sound_voter = |it: &Report| !it.health.needs_repair() && matches!(it.role, Role::Leads | Role::Follows);
        match (me.health, leaders().find(is_foreign), leaders().next()) {
            (StoreHealth::Full, ..) => Step::Refuse("the volume is full: free or enlarge it".into()),
            (StoreHealth::Unavailable, ..) => Step::Hindered(format!("the disk reports errors: {REMOUNT}")),
            (_, Some(other), _) if is_sound_voter(me) => self.beside(other),
            _ if is_sound_voter(me) => Step::Done,
            (health, ..) if self.is_alone && health.needs_repair() => bootstrap(me),
            (_, _, None) => self.without_leader(me),
            // The stores of all voters are corrupt. Each leader in turn closes its store, so that none acknowledges a
            // job that the best store lacks.
            (_, _, Some(leader)) if !self.reports.iter().any(is_sound_voter) => match me.role {
                Role::Leads if self.new_cluster => Step::Close,
                _ => Step::Hindered(format!("the stores of all voters are corrupt: {}", start_on(leader))),
            },
            (health, None, _) if !health.needs_repair() => {
                Step::Wait("this replica is receiving the jobs from the leader".into())
            }
            (_, _, Some(leader)) if self.new_cluster && me.health == StoreHealth::Replaced => Step::Refuse(format!(
                "{} leads: rejoin without `--new-cluster`, and then restore the jobs of this store",
                leader.name
            )),
            _ => Step::Rejoin,
        }
    }

    /// The step in a split brain: this replica is a healthy voter, `other` leads a second cluster, and neither cluster
    /// is known to replace the other.
    fn beside(&self, other: &Report) -> Step {
        match other.cluster {
            Some(cluster) if self.new_cluster && self.accept_loss => Step::Displace(cluster),
            _ => Step::Hindered(format!(
                "{} leads a second cluster: on a replica of the cluster that you want to keep, run `scheduler repair \
                 --new-cluster --accept-loss`",
                other.name
            )),
        }
    }

    fn without_leader(&self, me: &Report) -> Step {
        if self.leaderless_for < ELECTION {
            return Step::Wait("the others may still elect a leader".into());
        }
        let is_empty = me.role != Role::Closed && me.holdings.is_none_or(|has| has.last.is_none());
        if self.new_cluster && self.accept_loss && !is_empty {
            return bootstrap(me);
        }
        if let Some(Report { name, health, .. }) = self.reports.iter().find(|it| it.health.may_pass()) {
            let remedy =
                if *health == StoreHealth::Full { "enlarge it" } else { "delete that pod but keep its volume claim" };
            return Step::Hindered(format!(
                "no replica leads, and the volume of {name} is {}: {remedy}. As a last resort, abandon its jobs with \
                 `--new-cluster --accept-loss`",
                health.name()
            ));
        }
        // If two logs have diverged, their terms and lengths do not show which has the newer jobs.
        if let Some(Report { name, .. }) = self.reports.iter().find(|it| it.has_other_history) {
            return Step::Refuse(format!(
                "no replica leads, and the Raft log of {name} has diverged, as after a restore of volumes. Bring back \
                 any replica that does not answer. If you cannot, run `scheduler repair --new-cluster --accept-loss` \
                 on {}, and then restore the jobs of the store that {name} keeps",
                me.name
            ));
        }
        if let Some(unread) = self.reports.iter().find(|it| it.role != Role::Silent && it.holdings.is_none()) {
            return Step::Wait(format!("{} is still reading its store", unread.name));
        }
        let has_silent = self.reports.iter().any(|it| it.role == Role::Silent);
        let best = best_store(self.reports);
        if best.is_none() && has_silent && !self.accept_loss {
            return Step::Refuse("no replica that answers has jobs: bring the others back".into());
        }
        // If no store has readable entries, prefer a closed one: an empty replica must not bootstrap a cluster beside
        // it.
        let best = best.or_else(|| self.reports.iter().find(|it| it.role == Role::Closed)).unwrap_or(me);
        let reason = match (self.new_cluster, has_silent) {
            (true, _) if best == me => return bootstrap(me),
            (true, _) if is_empty => "this replica has no jobs:",
            (true, _) => {
                "another replica's store would lose fewer jobs. Add `--accept-loss` to use this one anyway, or"
            }
            (false, true) => "no replica leads. Bring back the replicas that do not answer. If you cannot,",
            (false, false) => "no replica leads:",
        };
        Step::Refuse(format!("{reason} {}", start_on(best)))
    }
}

/// The next step toward a new cluster from this replica's store. A damaged store is closed first, and then salvaged.
fn bootstrap(me: &Report) -> Step {
    match me.role {
        Role::Closed => Step::Salvage,
        _ if me.health.needs_repair() => Step::Close,
        _ => Step::Bootstrap,
    }
}

#[cfg(test)]
mod tests {
    use raft::LogId;
    use raft::core::Holdings;

    use super::*;

    fn step(reports: &[Report], on: usize, new_cluster: bool) -> Step {
        let mut reports = reports.to_vec();
        reports[..=on].rotate_right(1);
        Situation { reports: &reports, is_alone: false, leaderless_for: ELECTION, new_cluster, accept_loss: false }
            .next_step()
    }

    /// All states of a replica without a leader whose disk works.
    fn states(name: &str) -> Vec<Report> {
        let mut all = vec![Report { name: name.into(), ..Report::default() }];
        for health in StoreHealth::ALL.into_iter().filter(|health| !health.may_pass()) {
            for (last, missing) in [(None, 0), (Some(5), 0), (Some(9), 0), (Some(9), 2)] {
                let last = last.map(|index| LogId::new(raft::Vote::new(raft::Term(1), 1).leader_id, index));
                let role = if health.needs_repair() { Role::Closed } else { Role::Waits };
                let (holdings, is_outdated) =
                    (Some(Holdings { cluster: None, last, missing }), health == StoreHealth::Replaced);
                all.push(Report { name: name.into(), role, health, holdings, is_outdated, ..Report::default() });
            }
        }
        all
    }

    #[test]
    fn without_a_leader_the_advice_leads_to_a_new_cluster_and_a_worse_store_is_refused() {
        for a in &states("0")[1..] {
            for b in &states("1")[1..] {
                for c in states("2") {
                    let reports = [a.clone(), b.clone(), c];
                    let Step::Refuse(advice) = step(&reports, 0, false) else { panic!("{reports:?}") };
                    let Some((_, named)) = advice.split_once("--new-cluster` on ") else {
                        assert_eq!((best_store(&reports), reports[2].role), (None, Role::Silent));
                        continue;
                    };
                    let named = named.parse().expect("a replica");
                    assert!(matches!(step(&reports, named, true), Step::Bootstrap | Step::Salvage), "{reports:?}");
                    assert_eq!(matches!(step(&reports, 0, true), Step::Refuse(_)), named != 0, "{reports:?}");
                }
            }
        }
    }

    #[test]
    fn no_store_is_called_better_than_one_with_another_history() {
        let last_of =
            |name: &str| states(name).into_iter().rfind(|it| it.health == StoreHealth::Sound).expect("a state");
        let reports = [last_of("0"), Report { has_other_history: true, ..last_of("1") }];
        for new_cluster in [false, true] {
            let Step::Refuse(advice) = step(&reports, 0, new_cluster) else { panic!("a store is chosen") };
            assert!(advice.contains("log of 1 has diverged"), "{advice}");
        }
    }

    #[test]
    fn nothing_is_salvaged_while_a_damaged_replica_still_acknowledges_jobs() {
        let damaged = |(name, role): (&str, _)| Report {
            name: name.into(),
            role,
            health: StoreHealth::Damaged,
            ..Report::default()
        };
        let mut reports = [("0", Role::Closed), ("1", Role::Leads), ("2", Role::Follows)].map(damaged);
        assert!(matches!(step(&reports, 0, true), Step::Hindered(advice) if advice.ends_with(" on 1")));
        assert_eq!(step(&reports, 1, true), Step::Close);
        reports[2].health = StoreHealth::Sound;
        assert_eq!([0, 1, 2].map(|on| step(&reports, on, true)), [Step::Rejoin, Step::Rejoin, Step::Done]);
    }
}
