//! Decides whether two logs have the same history or have diverged, judging by the leaders that wrote them.
//!
//! Raft assumes that no member forgets what it has acknowledged. Once volumes are restored from snapshots, a majority
//! may go on from an earlier point, and the members then have different committed entries. No log id is issued twice
//! (see [`Term`](crate::Term)), so two logs are equal up to an entry if both have its id. A [`History`] can tell that
//! for the purged entries too.

use crate::types::LogId;

/// Maximum number of leaders that a history remembers. What the earlier ones wrote is unknown.
const MAX_LEADERS: usize = 128;

/// The ids of all entries of a log, in short form, and how far they are known to be committed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct History {
    /// The last entry of each leader, in the order of the log. The first element may be any entry, and the ids before
    /// it are unknown. For example, `[1-0, 1-7, 5-9]` means that leader 1 wrote the entries 0 to 7, and leader 5 wrote
    /// 8 and 9.
    pub ends: Vec<LogId>,
    /// The last entry that is known to be committed.
    pub committed: Option<LogId>,
}

impl History {
    /// The last entry of the log.
    pub fn last(&self) -> Option<LogId> {
        self.ends.last().copied()
    }

    /// Whether the log certainly lacks the entry `id`. It is false if that is unknown.
    pub fn lacks(&self, id: LogId) -> bool {
        match self.ends.iter().position(|end| end.index >= id.index) {
            None => true,
            // Leader ids only grow along a log, so the log lacks `id` if a later entry is from an earlier leader.
            Some(0) if self.ends[0].index > id.index => self.ends[0].leader_id < id.leader_id,
            Some(at) => self.ends[at].leader_id != id.leader_id,
        }
    }

    /// Whether this log certainly lacks an entry that `other` knows to be committed.
    pub fn lacks_committed_of(&self, other: &Self) -> bool {
        other.committed.is_some_and(|id| self.lacks(id))
    }

    /// Whether another log lacks an entry that this one knows to be committed. The evidence is that log's history, if
    /// its member has sent one, and some `ids` of its entries.
    pub fn is_contradicted(&self, theirs: Option<&Self>, mut ids: impl Iterator<Item = LogId>) -> bool {
        // A log whose last write was dropped can end before its commit index. The lost entries cannot be compared.
        let known = self.committed.zip(self.last()).map(|(committed, last)| committed.index.min(last.index));
        theirs.is_some_and(|theirs| theirs.lacks_committed_of(self))
            || ids.any(|id| Some(id.index) <= known && self.lacks(id))
    }

    /// Whether the member with this log would vote for the `candidate`. The candidate's log must be at least as up to
    /// date, as Raft requires, and must not lack an entry that this one knows to be committed.
    pub fn would_elect(&self, candidate: &Self) -> bool {
        candidate.last() >= self.last() && !candidate.lacks_committed_of(self)
    }

    /// Whether one of the two members would vote for the other. If neither would, their logs have diverged.
    pub fn can_agree_with(&self, other: &Self) -> bool {
        self.would_elect(other) || other.would_elect(self)
    }

    /// Adds the next entry. If it leaves a gap, the earlier ids become unknown.
    pub fn append(&mut self, id: LogId) {
        if self.last().is_some_and(|last| last.index + 1 != id.index) {
            self.ends.clear();
        }
        self.extend_to(id);
    }

    /// Adds all entries up to `id`, which the leader of `id` must have written.
    pub fn extend_to(&mut self, id: LogId) {
        match &mut self.ends[..] {
            [.., last] if *last == id => {}
            [_, .., last] if last.leader_id == id.leader_id => *last = id,
            _ => self.ends.push(id),
        }
        if self.ends.len() > MAX_LEADERS {
            self.ends.remove(0);
        }
    }

    /// Returns the history of a log that ends with `last`, as far as this one knows it.
    #[must_use]
    pub fn until(&self, last: LogId) -> Self {
        let earlier = self.ends.iter().filter(|end| end.index < last.index && !self.lacks(last));
        Self { ends: earlier.copied().chain([last]).collect(), committed: None }
    }

    /// Removes the entries after `last`, or all entries if it is `None`.
    pub fn truncate(&mut self, last: Option<LogId>) {
        self.ends = last.map(|last| self.until(last).ends).unwrap_or_default();
    }

    /// Records that the entries up to `id` are committed.
    pub fn commit(&mut self, id: Option<LogId>) {
        self.committed = self.committed.max(id);
    }

    /// Records that a snapshot covers the entries up to `last`. If the log lacks that entry, the snapshot replaces the
    /// log, and its history is taken from `source`, that of the snapshot's sender.
    pub fn cover(&mut self, last: LogId, source: &Self) {
        if self.lacks(last) {
            self.ends = source.until(last).ends;
        }
        self.commit(Some(last));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::transport::codec::id_of;

    /// The ids of a log in which each digit is the term of one entry.
    fn ids(terms: &str) -> Vec<LogId> {
        terms.bytes().zip(0..).map(|(term, index)| id_of((term - b'0').into(), 1, index)).collect()
    }

    /// The history of such a log, all of which is committed. It knows the ids from the index `first` on.
    fn history(terms: &str, first: usize) -> History {
        let mut history = History::default();
        ids(terms).into_iter().skip(first).for_each(|id| history.append(id));
        History { committed: history.last(), ..history }
    }

    /// All logs of up to five entries in three terms.
    fn logs() -> impl Iterator<Item = String> {
        let counts = (0..6).flat_map(|a| (0..6 - a).flat_map(move |b| (0..6 - a - b).map(move |c| (a, b, c))));
        counts.map(|(a, b, c)| "1".repeat(a) + &"2".repeat(b) + &"3".repeat(c))
    }

    #[test]
    fn a_history_never_denies_an_entry_of_its_log_and_denies_all_others_in_the_part_that_it_knows() {
        for (log, other) in logs().flat_map(|log| logs().map(move |other| (log.clone(), other))) {
            for (first, id) in (0..log.len()).flat_map(|first| ids(&other).into_iter().map(move |id| (first, id))) {
                let (lacks, has) = (history(&log, first).lacks(id), ids(&log).contains(&id));
                assert!(!(lacks && has) && (lacks || has || id.index < first as u64), "{log} from {first}, {id}");
            }
        }
    }

    #[test]
    fn a_truncated_history_is_that_of_the_shorter_log() {
        for (log, length) in logs().flat_map(|log| (0..=log.len()).map(move |length| (log.clone(), length))) {
            let mut truncated = history(&log, 0);
            truncated.truncate(ids(&log[..length]).pop());
            assert_eq!(truncated.ends, history(&log[..length], 0).ends, "{log} to {length}");
        }
    }

    #[test]
    fn a_snapshot_brings_the_history_of_its_sender_only_if_that_has_its_last_entry() {
        for (source, expected) in [("11233", history("1123", 0)), ("11222", history("1123", 3))] {
            let mut covered = history("111", 0);
            covered.cover(id_of(3, 1, 3), &history(source, 0));
            assert_eq!(covered, expected);
        }
    }

    #[test]
    fn neither_of_two_members_elects_the_other_if_they_have_committed_different_entries() {
        let (earlier, one, other) = (history("11", 0), history("1122", 0), history("113", 0));
        assert!(earlier.would_elect(&one) && !one.would_elect(&earlier) && one.can_agree_with(&earlier));
        assert!(!one.can_agree_with(&other));
        assert!(History { committed: earlier.committed, ..one }.would_elect(&other));
    }

    #[test]
    fn ids_contradict_only_the_committed_entries_that_the_log_still_has() {
        let contradicts = |own: &History, theirs| own.is_contradicted(None, ids(theirs).into_iter());
        assert!(contradicts(&history("112", 0), "113") && !contradicts(&history("112", 0), "1123"));
        assert!(!contradicts(&History { committed: ids("11").pop(), ..history("112", 0) }, "113"));
        assert!(!contradicts(&History { committed: ids("112").pop(), ..history("11", 0) }, "112"));
    }

    #[test]
    fn the_entries_of_forgotten_leaders_are_unknown() {
        let mut history = History::default();
        (0..1000).for_each(|index| history.append(id_of(2 * index, 1, index)));
        assert_eq!(history.ends.len(), MAX_LEADERS);
        assert!(!history.lacks(id_of(1, 1, 500)) && history.lacks(id_of(1, 1, 900)));
    }
}
