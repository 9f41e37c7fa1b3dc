//! The reports that members give about their stores, and the choice of the best store to recover a cluster from.

use std::cmp::Reverse;
use std::fmt;

use super::StoreHealth;
use crate::types::{ClusterId, LogId};

/// A summary of the data in a store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Holdings {
    /// The cluster that the store belongs to. `None` if the store is empty, or the id is unreadable.
    pub cluster: Option<ClusterId>,
    /// The last entry in the store's log or snapshot.
    pub last: Option<LogId>,
    /// Upper bound on the number of entries up to `last` that are lost to damage.
    pub missing: u64,
}

impl Holdings {
    /// Returns the number of entries that are known to be readable.
    fn entries(&self) -> u64 {
        self.last.map_or(0, |last| last.index + 1).saturating_sub(self.missing)
    }
}

/// A member's current role in the cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Role {
    /// The member does not answer.
    #[default]
    Silent,
    /// The member runs, but cannot use its store.
    Closed,
    /// The member has no leader, or is not a voter.
    Waits,
    /// The member is a voter, and follows a leader.
    Follows,
    /// The member is the leader, and holds a valid lease.
    Leads,
}

/// One member's report on its role and its store.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// The member's name, from `--id`.
    pub name: String,
    /// The member's role at the time of the report.
    pub role: Role,
    /// The worst fault of the member's store.
    pub health: StoreHealth,
    /// The cluster that the member's store belongs to.
    pub cluster: Option<ClusterId>,
    /// The data in the store. `None` if the member does not answer, or has not yet inspected a store that
    /// it cannot use.
    pub holdings: Option<Holdings>,
    /// Whether the store's cluster has been replaced by another one.
    pub is_outdated: bool,
    /// Whether the logs of this member and of the one that collects the reports have diverged, as after a restore of
    /// volumes. Neither would then vote for the other.
    pub has_other_history: bool,
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let role = match self.role {
            Role::Silent => return write!(f, "{}: does not answer", self.name),
            Role::Closed => "closed",
            Role::Waits => "waits",
            Role::Follows => "follows",
            Role::Leads => "leads",
        };
        write!(f, "{}: {}, {role}", self.name, self.health.name())?;
        let Some(Holdings { last, missing, .. }) = self.holdings else { return Ok(()) };
        let Some(last) = last else { return f.write_str(", no entries") };
        write!(f, ", last entry {} of term {}", last.index, last.leader_id.term)?;
        if missing > 0 {
            write!(f, ", up to {missing} unreadable")?;
        }
        if self.is_outdated { f.write_str(", of a former cluster") } else { Ok(()) }
    }
}

/// Returns the report of the member from whose store a new cluster would lose the least data. The first one wins a tie.
/// Returns `None` if no member reports any entries.
///
/// Among undamaged logs, the most up-to-date one by Raft's rule has everything that the others can have committed. A
/// store with unreadable entries wins only if it is ahead of that log by more entries than it may have lost. Stores of
/// a replaced cluster count only if there are no others.
pub fn best_store(reports: &[Report]) -> Option<&Report> {
    let known = || reports.iter().rev().filter_map(|it| Some((it, it.holdings.filter(|has| has.last.is_some())?)));
    let are_all_outdated = known().all(|(report, _)| report.is_outdated);
    let current = || known().filter(|(report, _)| are_all_outdated || !report.is_outdated);
    let whole = current().filter(|(_, has)| has.missing == 0).max_by_key(|(it, has)| (has.last, Reverse(it.health)));
    let has_more =
        |has: &Holdings| whole.is_none_or(|(_, whole)| has.last > whole.last && has.entries() > whole.entries());
    let with_gaps = current().filter(|(_, has)| has_more(has)).max_by_key(|(_, has)| (has.entries(), has.last));
    with_gaps.or(whole).map(|(report, _)| report)
}

#[cfg(test)]
mod tests {
    use super::StoreHealth::{Damaged, Replaced, Sound, Torn};
    use super::*;
    use crate::transport::codec::id_of;

    #[test]
    fn the_best_store_is_the_one_that_loses_least() {
        let report = |(health, term, index, missing)| {
            let holdings = Some(Holdings { cluster: None, last: Some(id_of(term, 1, index)), missing });
            Report { health, holdings, is_outdated: health == Replaced, ..Report::default() }
        };
        for (better, worse) in [
            ((Sound, 2, 200, 0), (Damaged, 2, 200, 0)),
            ((Torn, 2, 200, 0), (Sound, 2, 199, 0)),
            ((Sound, 3, 199, 0), (Sound, 2, 200, 0)),
            ((Sound, 2, 199, 0), (Damaged, 2, 200, 1)),
            ((Damaged, 2, 200, 1), (Sound, 2, 100, 0)),
            ((Damaged, 2, 190, 1), (Damaged, 2, 200, 150)),
            ((Damaged, 1, 5, 1), (Replaced, 9, 200, 0)),
            ((Replaced, 9, 201, 0), (Replaced, 9, 200, 0)),
        ] {
            for both in [[better, worse], [worse, better]] {
                assert_eq!(best_store(&both.map(report)), Some(&report(better)));
            }
        }
        assert_eq!(best_store(&[Report::default()]), None);
    }
}
