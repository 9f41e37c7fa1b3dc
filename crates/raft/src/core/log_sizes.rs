//! Knows how many bytes the entries of a log have, and decides which of them are purged.

use std::collections::VecDeque;

/// Sizes are known to this fraction of [`LogLimits::keep`], and to [`MAX_STEP`] at least.
const STEPS: u64 = 16;
const MAX_STEP: u64 = 64 << 10;
/// Bytes that are purged at once. Appends wait meanwhile.
const MAX_PURGE: u64 = 64 << 20;
/// Like [`LogLimits`], in entries. Each needs memory, however small it is.
const KEEP_ENTRIES: u64 = 20_000;
const MAX_ENTRIES: u64 = 500_000;

/// How many bytes of log a member keeps beside its snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogLimits {
    /// Bytes before the last snapshot, for members that are a little behind.
    pub keep: u64,
    /// Up to this size of its log, a leader also keeps all entries that a member lacks which answers.
    pub most: u64,
}

/// The bytes of all entries up to the one at `index`.
#[derive(Clone, Copy, Debug)]
struct Mark {
    index: u64,
    total: u64,
}

/// Sizes of the ranges of a log.
#[derive(Clone, Debug)]
pub struct LogSizes {
    limits: LogLimits,
    /// Bytes before the first mark's entries.
    purged: u64,
    marks: VecDeque<Mark>,
}

impl LogSizes {
    /// An empty log.
    pub fn new(limits: LogLimits) -> Self {
        Self { limits, purged: 0, marks: VecDeque::new() }
    }

    /// The log has grown by `bytes`, and ends at `index` now.
    pub fn add(&mut self, index: u64, bytes: u64) {
        let total = self.total() + bytes;
        self.truncate(index);
        let before_last = self.total_of(self.marks.len().saturating_sub(1));
        if self.total() - before_last < (self.limits.keep / STEPS).min(MAX_STEP) {
            self.marks.pop_back();
        }
        self.marks.push_back(Mark { index, total });
    }

    /// Removes the entries from `since` on.
    pub fn truncate(&mut self, since: u64) {
        while self.marks.back().is_some_and(|mark| mark.index >= since) {
            self.marks.pop_back();
        }
    }

    /// Removes the entries up to `last`.
    pub fn purge(&mut self, last: u64) {
        let count = self.marks.partition_point(|mark| mark.index <= last);
        self.purged = self.total_of(count);
        self.marks.drain(..count);
    }

    /// Bytes of the entries after `after`, up to `last`.
    pub fn between(&self, after: Option<u64>, last: u64) -> u64 {
        self.total_at(last).saturating_sub(after.map_or(self.purged, |index| self.total_at(index)))
    }

    /// The last entry to purge. `snapshot`: the last entry of the snapshot. `needed`: the first entry that a member
    /// lacks which answers.
    pub fn last_to_purge(&self, snapshot: u64, needed: Option<u64>) -> Option<u64> {
        let unneeded = needed.map_or(Some(snapshot), |first| first.checked_sub(1));
        let wanted = self.last_within(self.total_at(snapshot).saturating_sub(self.limits.keep));
        let wanted = wanted.max(snapshot.checked_sub(KEEP_ENTRIES)).min(unneeded);
        let forced = self.last_within(self.total().saturating_sub(self.limits.most));
        let forced = forced.max(self.marks.back().and_then(|last| last.index.checked_sub(MAX_ENTRIES)));
        let at_once = self.last_within(self.purged + MAX_PURGE).or(self.marks.front().map(|mark| mark.index));
        wanted.max(forced).min(Some(snapshot)).min(at_once)
    }

    fn last_within(&self, total: u64) -> Option<u64> {
        let count = self.marks.partition_point(|mark| mark.total <= total);
        Some(self.marks[count.checked_sub(1)?].index)
    }

    fn total(&self) -> u64 {
        self.total_of(self.marks.len())
    }

    fn total_at(&self, index: u64) -> u64 {
        self.total_of(self.marks.partition_point(|mark| mark.index <= index))
    }

    /// The total of the first `marks` marks.
    fn total_of(&self, marks: usize) -> u64 {
        marks.checked_sub(1).map_or(self.purged, |last| self.marks[last].total)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The entries 1 to 100.
    fn log(each: u64, keep: u64, most: u64) -> LogSizes {
        let mut sizes = LogSizes::new(LogLimits { keep, most });
        (1..=100).for_each(|index| sizes.add(index, each));
        sizes
    }

    #[test]
    fn bytes_before_the_snapshot_are_kept_and_also_what_a_member_needs() {
        let sizes = log(10, 100, 5000);
        assert_eq!(sizes.last_to_purge(80, None), Some(70));
        assert_eq!(sizes.last_to_purge(80, Some(90)), Some(70));
        assert_eq!(sizes.last_to_purge(80, Some(31)), Some(30));
        assert_eq!(sizes.last_to_purge(80, Some(0)), None);
        assert_eq!(sizes.last_to_purge(10, None), None);
    }

    #[test]
    fn a_log_above_its_limit_is_purged_whoever_needs_it_but_never_past_the_snapshot() {
        let sizes = log(10, 100, 500);
        assert_eq!(sizes.last_to_purge(80, Some(0)), Some(50));
        assert_eq!(sizes.last_to_purge(40, Some(0)), Some(40));
    }

    #[test]
    fn many_small_entries_are_purged_before_their_bytes_count() {
        let mut sizes = LogSizes::new(LogLimits { keep: 1 << 30, most: 1 << 30 });
        (1..=600_000).for_each(|index| sizes.add(index, 10));
        assert_eq!(sizes.last_to_purge(590_000, None), Some(570_000));
        assert_eq!(sizes.last_to_purge(590_000, Some(1)), Some(100_000));
    }

    #[test]
    fn a_long_log_is_purged_in_steps() {
        let mut sizes = log(MAX_PURGE / 10, 0, u64::MAX);
        assert_eq!(sizes.last_to_purge(80, None), Some(10));
        sizes.purge(10);
        assert_eq!(sizes.last_to_purge(80, None), Some(20));
    }

    #[test]
    fn removed_entries_do_not_count() {
        let mut sizes = log(10, 0, 0);
        sizes.purge(20);
        sizes.truncate(91);
        assert_eq!((sizes.between(None, u64::MAX), sizes.between(Some(50), 60)), (700, 100));
    }

    #[test]
    fn small_entries_share_a_mark() {
        let sizes = log(10, 1600, 0);
        assert_eq!((sizes.marks.len(), sizes.between(None, 100)), (10, 1000));
    }
}
