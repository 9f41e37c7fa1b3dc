//! Tracks the size of the log's entries in bytes, and decides how far the log may be purged.

use std::collections::VecDeque;

/// Sizes are tracked for ranges of entries. A range is closed when it reaches [`LogLimits::keep`] divided by this
/// number, or [`MAX_STEP`] bytes if that is less.
const STEPS: u64 = 16;
const MAX_STEP: u64 = 64 << 10;
/// Maximum bytes to remove in one purge, because appends wait while it runs.
const MAX_PURGE: u64 = 64 << 20;
/// The counterparts of [`LogLimits`] as numbers of entries, because each entry needs memory however small it is.
const KEEP_ENTRIES: u64 = 20_000;
const MAX_ENTRIES: u64 = 500_000;

/// How many bytes of log a member keeps beside its snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogLimits {
    /// Bytes of log to keep although the last snapshot covers them, for followers that lag slightly.
    pub keep: u64,
    /// Maximum size of the log, in bytes, up to which a leader also keeps every entry that a reachable follower lacks.
    pub max: u64,
}

/// The end of a range of entries. `total` is the cumulative size in bytes of all entries up to `index`.
#[derive(Clone, Copy, Debug)]
struct Mark {
    index: u64,
    total: u64,
}

/// The approximate sizes of a log's entries, as cumulative totals at the ends of ranges.
#[derive(Clone, Debug)]
pub struct LogSizes {
    limits: LogLimits,
    /// Cumulative size of the purged entries, in bytes.
    purged: u64,
    marks: VecDeque<Mark>,
}

impl LogSizes {
    /// An empty log.
    pub fn new(limits: LogLimits) -> Self {
        Self { limits, purged: 0, marks: VecDeque::new() }
    }

    /// Records that the log has grown by `bytes`, and now ends at `index`.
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

    /// Returns the approximate size in bytes of the entries after `after`, up to `last`.
    pub fn between(&self, after: Option<u64>, last: u64) -> u64 {
        self.total_at(last).saturating_sub(after.map_or(self.purged, |index| self.total_at(index)))
    }

    /// Returns the index up to which the log should be purged now, if any. `snapshot` is the last index that the
    /// snapshot covers. `needed` is the first index that a reachable follower still lacks.
    pub fn last_to_purge(&self, snapshot: u64, needed: Option<u64>) -> Option<u64> {
        let unneeded = needed.map_or(Some(snapshot), |first| first.checked_sub(1));
        let wanted = self.last_within(self.total_at(snapshot).saturating_sub(self.limits.keep));
        let wanted = wanted.max(snapshot.checked_sub(KEEP_ENTRIES)).min(unneeded);
        let forced = self.last_within(self.total().saturating_sub(self.limits.max));
        let forced = forced.max(self.marks.back().and_then(|last| last.index.checked_sub(MAX_ENTRIES)));
        let at_once = self.last_within(self.purged + MAX_PURGE).or(self.marks.front().map(|mark| mark.index));
        wanted.max(forced).min(Some(snapshot)).min(at_once)
    }

    /// Returns the index of the last mark whose cumulative size is at most `total` bytes.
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

    /// Returns the cumulative size in bytes at the end of the first `marks` ranges.
    fn total_of(&self, marks: usize) -> u64 {
        marks.checked_sub(1).map_or(self.purged, |last| self.marks[last].total)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The entries 1 to 100.
    fn log(each: u64, keep: u64, max: u64) -> LogSizes {
        let mut sizes = LogSizes::new(LogLimits { keep, max });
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
        let mut sizes = LogSizes::new(LogLimits { keep: 1 << 30, max: 1 << 30 });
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
