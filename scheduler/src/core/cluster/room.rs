//! Decides whether a volume has room for new jobs. Quotas count only the size of the jobs. This module looks at the
//! space that is really free, because deleted jobs, a slow backup and foreign files take space too.

/// The margin of free space is the usable space divided by this number, clamped to `LEAST_MARGIN` and `MAX_MARGIN`.
const MARGIN_SHARE: u64 = 24;
const MAX_MARGIN: u64 = 256 << 20;
/// The minimum margin in bytes, which is the size of one file of the Raft log. Only a tiny volume has a smaller margin.
const LEAST_MARGIN: u64 = 8 << 20;

/// How much free space a volume has, ordered from best to worst.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, serde::Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Room {
    #[default]
    Enough,
    /// Free space will soon be too little to merge the files of the jobs. New jobs are accepted only if they have at
    /// most `MAX_INLINE` bytes, and belong to a running workflow or to a namespace within 1 % of the store's quota.
    Short,
    /// Less than the margin is free. All new jobs are refused, and the rest is kept for deletions and delivery results.
    Full,
}

/// One measurement of a volume. All values are bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Space {
    /// Total size of the file system.
    pub volume: u64,
    /// Free space, including the reserve file that the store deletes when it needs to.
    pub free: u64,
    /// Space available to the store in total: what its files use, plus `free`.
    pub usable: u64,
    /// Estimate of the bytes that the next checkpoint and a merge of all files have yet to write.
    pub rewrite: u64,
}

impl Space {
    /// A volume that was not measured.
    pub const UNKNOWN: Self = Self { volume: u64::MAX, free: u64::MAX, usable: u64::MAX, rewrite: 0 };

    /// The bytes that are kept free for the Raft log and for checkpoints.
    pub fn margin(&self) -> u64 {
        (self.usable / MARGIN_SHARE).clamp(LEAST_MARGIN.min(self.volume / MARGIN_SHARE), MAX_MARGIN)
    }

    pub fn room(&self) -> Room {
        match self.free.checked_sub(self.margin()) {
            None => Room::Full,
            Some(rest) if rest < self.margin() + self.rewrite => Room::Short,
            Some(_) => Room::Enough,
        }
    }

    /// Whether there is enough space to begin a checkpoint of `unsaved` bytes. A failed checkpoint closes the store,
    /// and the Raft log needs space too.
    pub fn fits_checkpoint(&self, unsaved: u64) -> bool {
        self.room() == Room::Enough || self.free >= 2 * unsaved + self.margin() / 4
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_volume_is_short_before_its_files_cannot_be_merged_and_full_before_the_log_cannot_grow() {
        for (volume, free, usable, rewrite, expected) in [
            (1024, 500, 1024, 340, Room::Enough),
            (1024, 400, 1024, 340, Room::Short),
            (1024, 90, 1024, 0, Room::Enough),
            (1024, 40, 1024, 0, Room::Full),
            (100_000, 200, 210, 5, Room::Enough),
            (100_000, 7, 17, 5, Room::Full),
        ] {
            let [volume, free, usable, rewrite] = [volume, free, usable, rewrite].map(|mib: u64| mib << 20);
            let space = Space { volume, free, usable, rewrite };
            assert_eq!(space.room(), expected, "{space:?}");
        }
        assert_eq!(Space::UNKNOWN.room(), Room::Enough);
    }

    #[test]
    fn a_checkpoint_waits_if_it_would_take_the_last_space_from_the_log() {
        let fits = |free: u64, unsaved: u64| {
            let [volume, free, unsaved] = [240, free, unsaved].map(|mib| mib << 20);
            Space { volume, free, usable: volume, rewrite: unsaved }.fits_checkpoint(unsaved)
        };
        assert_eq!([fits(40, 20), fits(19, 8), fits(3, 0)], [true; 3]);
        assert_eq!([fits(39, 20), fits(18, 8), fits(2, 0)], [false; 3]);
    }
}
