//! Decides which backups of a folder are kept. A *fall* is the loss of more than half of the jobs between two backups.
//! A backup cannot tell lost jobs from deleted ones, so the last one before a fall is kept longer than newer ones.

use std::cmp::Reverse;
use std::num::NonZeroUsize;

/// Two consecutive backups, of which the later has less than half the jobs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fall {
    /// The index of the earlier backup.
    pub index: usize,
    pub before: u64,
    pub after: u64,
}

/// Finds the falls, the one with the most lost jobs first. `jobs` has the number of jobs in each backup, the oldest
/// first, or `None` for one that cannot be read.
pub fn falls(jobs: &[Option<u64>]) -> Vec<Fall> {
    let readable: Vec<_> = jobs.iter().enumerate().filter_map(|(index, jobs)| Some((index, (*jobs)?))).collect();
    let pairs = readable.windows(2).map(|pair| Fall { index: pair[0].0, before: pair[0].1, after: pair[1].1 });
    let mut falls: Vec<_> = pairs.filter(|fall| fall.after.saturating_mul(2) < fall.before).collect();
    falls.sort_by_key(|fall| Reverse((fall.before - fall.after, fall.index)));
    falls
}

/// The indexes of the backups to delete, so that `keep` are left. Up to half of those are from before falls, and the
/// others are the newest.
pub fn surplus(jobs: &[Option<u64>], keep: NonZeroUsize) -> Vec<usize> {
    let spared: Vec<_> = falls(jobs).into_iter().take(keep.get() / 2).map(|fall| fall.index).collect();
    (0..jobs.len()).rev().filter(|index| !spared.contains(index)).skip(keep.get() - spared.len()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The backups that are left if one is made with each number of jobs.
    fn left(keep: usize, made: &[u64]) -> Vec<u64> {
        let mut jobs = Vec::new();
        for count in made {
            jobs.push(Some(*count));
            for index in surplus(&jobs, keep.try_into().expect("it is not zero")) {
                jobs.remove(index);
            }
        }
        jobs.into_iter().flatten().collect()
    }

    #[test]
    fn the_last_backup_before_a_loss_stays_until_the_jobs_are_back() {
        assert_eq!(left(3, &[90, 100, 50, 51, 52, 53]), [51, 52, 53]);
        assert_eq!(left(3, &[90, 100, 0, 9, 1, 2, 3]), [100, 2, 3]);
        assert_eq!(left(3, &[90, 100, 0, 1, 101, 102, 103]), [101, 102, 103]);
    }

    #[test]
    fn an_old_fall_does_not_displace_a_new_one_and_the_newest_backup_always_stays() {
        assert_eq!(left(4, &[9000, 100, 101, 0, 1, 2, 3]), [9000, 101, 2, 3]);
        assert_eq!(left(2, &[9000, 100, 0]), [9000, 0]);
        assert_eq!(left(1, &[100, 0]), [0]);
    }

    #[test]
    fn a_damaged_backup_hides_no_fall() {
        assert_eq!(falls(&[Some(9), None, Some(4)]), [Fall { index: 0, before: 9, after: 4 }]);
    }
}
