//! What members tell of their stores, and which store is the best.

use std::cmp::Reverse;
use std::fmt;

use super::Health;
use crate::types::{ClusterId, LogId};

/// What a store has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Holdings {
    /// `None` if the store is empty, or that part is unreadable.
    pub cluster: Option<ClusterId>,
    /// The last entry of its log or state.
    pub last: Option<LogId>,
    /// Entries up to that one whose effect may be unreadable.
    pub missing: u64,
}

impl Holdings {
    fn entries(&self) -> u64 {
        self.last.map_or(0, |last| last.index + 1).saturating_sub(self.missing)
    }
}

/// The part that a member has in Raft now.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Role {
    /// It does not answer.
    #[default]
    Silent,
    /// It does not use its store.
    Closed,
    /// It has no leader, or no vote.
    Waits,
    /// It votes, and has a leader.
    Follows,
    /// It is proven to lead.
    Leads,
}

/// What a member tells.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// Its `--id`.
    pub name: String,
    /// Its part in Raft at the time of the report.
    pub role: Role,
    /// The worst fault of its store.
    pub health: Health,
    /// The cluster of its store.
    pub cluster: Option<ClusterId>,
    /// `None` if it is silent, of an earlier release, or has not read its closed store.
    pub holdings: Option<Holdings>,
    /// Another cluster has replaced that of its store.
    pub is_outdated: bool,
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

/// The member from whose store a new cluster loses least; the first of equals. `None` if no store is known.
///
/// Of whole logs, Raft's order finds the one with all that the others can have committed. A store with gaps is better
/// only if it has more beyond that log than it may lack.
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
    use super::Health::{Damaged, Replaced, Sound, Torn};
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
