//! Counts due jobs that no sidecar can take. They stay on the disk, so the dispatcher does not know them.

use std::collections::HashMap;

use jiff::Timestamp;

use super::job_view::JobView;
use super::key::Audience;

/// Largest number of jobs that are counted for an audience, and for all together.
const MOST_EACH: usize = 10_000;
const MOST: usize = 100_000;

/// The due jobs of each audience without a stream, at the last count.
#[derive(Debug, Default)]
pub struct Undelivered(HashMap<Audience, usize>);

impl Undelivered {
    /// Returns how many more jobs than at the last count are due for each of the `audiences`, which have no stream.
    pub fn count(&mut self, jobs: &JobView, audiences: Vec<Audience>, now: Timestamp) -> Vec<(Audience, usize)> {
        let (known, mut room, mut added) = (std::mem::take(&mut self.0), MOST, Vec::new());
        for audience in audiences {
            let before = known.get(&audience).copied().unwrap_or_default();
            let due = if room > 0 { jobs.due(&audience, now).take(MOST_EACH).count() } else { before };
            room = room.saturating_sub(due);
            if due > before {
                added.push((audience.clone(), due - before));
            }
            self.0.insert(audience, due);
        }
        added
    }
}
