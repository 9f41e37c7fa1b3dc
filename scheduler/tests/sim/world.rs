//! What all parts of a run share: its seed, its tasks, and what was found.

use std::collections::BTreeSet;
use std::fmt::Arguments;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher, Hash};
use std::ops::Range;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use parking_lot::Mutex;
use runtime::CancellationToken;
use testkit::seeds::{PANIC, Violations, message};
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::Mistake;
use crate::ledger::Ledger;
use crate::network::Network;
use crate::stateful_set::StatefulSet;

pub const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

pub struct World {
    seed: u64,
    pub mistake: Option<Mistake>,
    pub start: Instant,
    pub network: Mutex<Network>,
    pub set: Mutex<StatefulSet>,
    pub ledger: Arc<Mutex<Ledger>>,
    pub history: Mutex<Vec<String>>,
    /// Rare situations that this run has reached.
    pub seen: Mutex<BTreeSet<&'static str>>,
    /// Cancelled at the first violation.
    pub failed: CancellationToken,
    violations: Mutex<Violations>,
    tasks: Mutex<JoinSet<()>>,
}

impl World {
    pub fn new(seed: u64, mistake: Option<Mistake>) -> Arc<Self> {
        Arc::new(Self {
            seed,
            mistake,
            start: Instant::now(),
            network: Mutex::default(),
            set: Mutex::default(),
            ledger: Arc::default(),
            history: Mutex::default(),
            seen: Mutex::default(),
            failed: CancellationToken::new(),
            violations: Mutex::default(),
            tasks: Mutex::default(),
        })
    }

    pub fn seed(&self) -> u64 {
        self.seed
    }

    /// A number that depends only on the seed and on what it decides, so that the order of tasks does not matter.
    pub fn fixed(&self, what: impl Hash, range: Range<u64>) -> u64 {
        let draw = BuildHasherDefault::<DefaultHasher>::default().hash_one((self.seed, what));
        range.start + draw % (range.end - range.start)
    }

    /// Like [`Self::fixed`], but another number at each time.
    pub fn draw(&self, what: impl Hash, range: Range<u64>) -> u64 {
        self.fixed((what, self.start.elapsed()), range)
    }

    /// Whether the replicas of this run have `--one-replica-per-sidecar`.
    pub fn has_one_replica_per_sidecar(&self) -> bool {
        self.fixed("one replica per sidecar", 0..3) == 0
    }

    pub fn index(&self, what: impl Hash, count: usize) -> usize {
        self.draw(what, 0..count as u64).try_into().expect("it is below the count")
    }

    pub fn spawn(self: &Arc<Self>, task: impl Future<Output = ()> + Send + 'static) {
        let (world, mut tasks) = (self.clone(), self.tasks.lock());
        while tasks.try_join_next().is_some() {}
        tasks.spawn(async move {
            if let Err(panic) = AssertUnwindSafe(task).catch_unwind().await {
                world.violate(PANIC, message(&*panic));
            }
        });
    }

    pub fn note(&self, what: Arguments<'_>) {
        self.history.lock().push(format!("{:8.3} {what}", self.start.elapsed().as_secs_f64()));
    }

    pub fn saw(&self, situation: &'static str) {
        self.seen.lock().insert(situation);
    }

    pub fn violate(&self, invariant: &'static str, what: &str) {
        let (seed, at) = (self.seed, self.start.elapsed());
        let text = format!("seed {seed} at {at:?}: {what}; replay: SIM_SEED={seed} make sim-scheduler");
        self.violations.lock().entry(invariant).or_insert(text);
        self.failed.cancel();
    }

    pub fn violations(&self) -> Violations {
        self.violations.lock().clone()
    }
}
