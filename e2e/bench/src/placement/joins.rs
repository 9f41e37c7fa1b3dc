//! Times how long sidecars need to get the table in which all of them are, and to get a change of it.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Result;

use super::orders::TableSize;
use super::sidecar::{Sidecars, Unlocked};
use crate::crowd::{Crowd, seconds_to_last};
use crate::quantiles::median;

/// Time limit until all sidecars have the same table. Upstream's schedulers need nearly two minutes for a thousand.
pub const SETTLE: Duration = Duration::from_mins(3);
/// Pause between changes, after which both sides have finished the last one.
const QUIET: Duration = Duration::from_secs(1);
/// Number of timed changes of one host.
const CHANGES: usize = 4;

/// Results of one run. Times are in seconds, memory is in bytes.
#[derive(Debug, Clone, Copy, Default)]
pub struct Joined {
    /// Time until all sidecars have the table, and until they are unlocked too.
    pub hold: f64,
    pub unlocked: f64,
    pub cpu: f64,
    pub peak: f64,
    /// Time until all are unlocked after a change.
    pub change: f64,
    /// Number of streams that ended before the run did.
    pub lost: usize,
}

pub struct Joining {
    sidecars: Arc<Sidecars>,
    crowd: Crowd<Unlocked>,
    /// The table that all should get, and since when.
    wanted: TableSize,
    started: Instant,
}

impl Joining {
    pub fn start(count: usize, sidecars: Sidecars) -> Self {
        let (started, sidecars) = (Instant::now(), Arc::new(sidecars));
        let shared = Arc::clone(&sidecars);
        let crowd = Crowd::start(count, move |observer| {
            Arc::clone(&shared).run(observer.sidecar, move |unlocked| observer.see(unlocked))
        });
        Self { sidecars, crowd, wanted: TableSize { types: 1, hosts: count }, started }
    }

    /// Waits until all sidecars have the wanted table and their UNLOCK.
    pub async fn settled(&mut self, limit: Duration) -> Result<Joined> {
        let all = self.crowd.until_all(self.crowd.all(), limit, |unlocked| unlocked.table == self.wanted).await?;
        Ok(Joined {
            hold: seconds_to_last(self.started, all.iter().map(|(_, unlocked)| unlocked.updated_at)),
            unlocked: seconds_to_last(self.started, all.iter().map(|(at, _)| *at)),
            lost: self.lost(),
            ..Joined::default()
        })
    }

    /// Adds an actor type to one host and removes it again. Returns the median time until all sidecars are unlocked.
    pub async fn changes(&mut self) -> Result<f64> {
        let mut times = Vec::new();
        for types in [2, 1].into_iter().cycle().take(CHANGES) {
            tokio::time::sleep(QUIET).await;
            (self.wanted.types, self.started) = (types, Instant::now());
            self.sidecars.change_one();
            times.push(self.settled(SETTLE).await?.unlocked);
        }
        Ok(median(times))
    }

    pub fn lost(&self) -> usize {
        self.crowd.lost
    }
}
