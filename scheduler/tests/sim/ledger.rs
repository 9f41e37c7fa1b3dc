//! What happened to each job, as sidecars and disks saw it.

use std::collections::BTreeMap;
use std::time::Duration;

use raft::core::majority;
use tokio::time::Instant;

/// Begins the name of each job. Five digits follow.
const MARK: u8 = b'~';
pub const LIMIT: usize = 2;
/// No run lasts so long.
pub const NEXT_DAY: Duration = Duration::from_hours(24);

#[derive(Clone, Copy, Debug, Default)]
pub struct Order {
    pub due_in: Duration,
    /// How long the app needs for it.
    pub takes: Duration,
    /// Bytes of its payload.
    pub size: usize,
    pub kind: Kind,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Kind {
    #[default]
    Once,
    /// So many ticks, a second apart.
    Ticks(u32),
    /// The app fails so often before it succeeds.
    Fails(u32),
    /// A reminder with a concurrency key that has this many calls at a time: [`LIMIT`].
    Limited,
}

#[derive(Debug, Default)]
pub struct Job {
    pub order: Order,
    pub acknowledged: Option<Instant>,
    /// From when on the disk of each replica had it, even if that disk was lost since.
    pub copies: BTreeMap<usize, Instant>,
    /// When each call of the app began.
    pub calls: Vec<Instant>,
    /// Calls that were not cancelled.
    pub ended: u32,
    /// When it was first sent.
    pub ordered: Option<Instant>,
}

#[derive(Debug, Default)]
pub struct Ledger {
    /// By their numbers.
    pub jobs: Vec<Job>,
    /// Number of replicas that the operator can rely on: while it changes, the lower one.
    pub replicas: usize,
    /// The cluster that has had a leader.
    pub cluster: Option<String>,
}

pub fn name(number: usize) -> String {
    format!("{}{number:05}", char::from(MARK))
}

/// Numbers of the jobs that these bytes name.
pub fn named(bytes: &[u8]) -> impl Iterator<Item = usize> {
    let number = |rest: &[u8]| str::from_utf8(rest.get(..5)?).ok()?.parse().ok();
    bytes.split(|byte| *byte == MARK).skip(1).filter_map(number)
}

impl Job {
    pub fn is_done(&self) -> bool {
        match self.order.kind {
            Kind::Once | Kind::Limited => self.ended > 0,
            Kind::Ticks(ticks) => self.ended >= ticks,
            Kind::Fails(failures) => self.ended > failures,
        }
    }

    /// The latest time at which an acknowledged job is due.
    pub fn due(&self) -> Option<Instant> {
        Some(self.acknowledged? + self.order.due_in)
    }
}

impl Ledger {
    pub fn add(&mut self, order: Order) -> usize {
        self.jobs.push(Job { order, ordered: Some(Instant::now()), ..Job::default() });
        self.jobs.len() - 1
    }

    /// Whether a job is not due during the run.
    pub fn stays(&self, number: usize) -> bool {
        self.jobs.get(number).is_some_and(|job| job.order.due_in == NEXT_DAY)
    }

    pub fn stored(&mut self, numbers: impl IntoIterator<Item = usize>, ordinal: usize, from: Instant) {
        for number in numbers {
            if let Some(job) = self.jobs.get_mut(number) {
                job.copies.entry(ordinal).or_insert(from);
            }
        }
    }

    /// Fails if too few disks have the job.
    pub fn acknowledge(&mut self, number: usize) -> Result<(), String> {
        let (job, now) = (&mut self.jobs[number], Instant::now());
        job.acknowledged.get_or_insert(now);
        let disks: Vec<_> = job.copies.iter().filter(|(_, from)| **from <= now).map(|(ordinal, _)| ordinal).collect();
        if disks.len() < majority(self.replicas) {
            return Err(format!("job {number} is only on the disks {disks:?} of {} replicas", self.replicas));
        }
        Ok(())
    }
}
