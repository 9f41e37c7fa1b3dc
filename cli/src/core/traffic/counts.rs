//! The requests of a sidecar, by what they are for and how they have ended.

use std::collections::BTreeMap;

use literals::prometheus::label;
use serde::Serialize;

/// Those before `Call` lead into the app.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum Kind {
    /// Answers to another app.
    Serve,
    Consume,
    InputBinding,
    Job,
    /// Also the timers of actors.
    Reminder,
    Activity,
    Call,
    Actor,
    Workflow,
    /// Requests to the API of jobs.
    Schedule,
    /// Requests by HTTP whose path the sidecar does not record.
    Api,
    Publish,
    OutputBinding,
    State,
    Secret,
    Configuration,
    Conversation,
    Crypto,
    Lock,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Peer {
    pub kind: Kind,
    /// The other app, the Component, the actor type or the activity. Empty if the sidecar does not record it.
    pub name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub topic: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    Success,
    /// An answer that belongs to normal work, such as a 404 or the conflict of an ETag.
    Refusal,
    /// An error that the counters do not tell from such an answer.
    Ambiguous,
    Error,
}

#[derive(Clone, Debug, Default)]
pub struct Counts {
    /// Also calls that have no answer yet.
    pub requests: f64,
    pub successes: f64,
    pub refusals: f64,
    pub errors: f64,
    /// Those of the errors that are [`Outcome::Ambiguous`].
    pub ambiguous: f64,
    /// Those of the successes, and of the failures, that only read a state. A full store still answers them.
    reads: [f64; 2],
    /// The errors and refusals by their status, as far as that is recorded.
    pub statuses: BTreeMap<String, f64>,
    /// Only the sidecar's API has counted them, so they may not have reached their peer.
    pub is_of_api: bool,
    /// The requests up to each bound in milliseconds. The bits of positive numbers have the order of the numbers.
    buckets: BTreeMap<u64, f64>,
}

pub type Flows = BTreeMap<Peer, Counts>;

impl Kind {
    pub fn is_inbound(self) -> bool {
        self < Self::Call
    }

    pub fn has_component(self) -> bool {
        self >= Self::Publish || matches!(self, Self::Consume | Self::InputBinding)
    }

    /// A secret may be optional, the 404 of an HTTP binding is an error, and so is a job that does not exist. What fails
    /// in a job, reminder or activity may be a single one that is retried.
    pub(super) fn failure(self) -> Outcome {
        use Kind::{Activity, Api, Job, OutputBinding, Reminder, Schedule, Secret};
        let is_ambiguous = matches!(self, Secret | OutputBinding | Schedule | Job | Reminder | Activity | Api);
        if is_ambiguous { Outcome::Ambiguous } else { Outcome::Error }
    }
}

impl Counts {
    pub fn failures(&self) -> f64 {
        self.errors + self.refusals
    }

    /// Whether all requests have failed, or all but the reads.
    pub fn only_fails(&self) -> bool {
        let [good, bad] = self.reads;
        self.errors > 0.0 && self.successes + self.refusals <= if bad > 0.0 { 0.0 } else { good }
    }

    /// The most frequent status of the failures.
    pub fn status(&self) -> Option<&str> {
        let counted = self.statuses.iter().filter(|(_, count)| **count > 0.0);
        counted.max_by(|a, b| a.1.total_cmp(b.1)).map(|(status, _)| status.as_str())
    }

    /// `factor`: 1 to add, and -1 to subtract.
    pub fn add(&mut self, other: &Self, factor: f64) {
        self.requests += factor * other.requests;
        self.successes += factor * other.successes;
        self.refusals += factor * other.refusals;
        self.errors += factor * other.errors;
        self.ambiguous += factor * other.ambiguous;
        self.reads = [0, 1].map(|at| self.reads[at] + factor * other.reads[at]);
        for (status, count) in &other.statuses {
            *self.statuses.entry(status.clone()).or_default() += factor * count;
        }
        self.add_latencies(other, factor);
    }

    pub fn add_latencies(&mut self, other: &Self, sign: f64) {
        // Sidecars may have different bounds. Up to a bound that one lacks, it has at least those of the one below.
        let up_to = |of: &Self, bound| of.buckets.range(..=bound).next_back().map_or(0.0, |(_, count)| *count);
        let bounds = self.buckets.keys().chain(other.buckets.keys());
        self.buckets = bounds.map(|bound| (*bound, up_to(self, *bound) + sign * up_to(other, *bound))).collect();
    }

    /// In milliseconds, and estimated within its bucket as Prometheus does.
    pub fn quantile(&self, part: f64) -> Option<f64> {
        let rank = part * self.buckets.values().next_back().filter(|all| **all > 0.0)?;
        let (mut lower, mut below) = (0.0, 0.0);
        for (bound, count) in self.buckets.iter().map(|(bound, count)| (f64::from_bits(*bound), *count)) {
            if count >= rank {
                return Some(if bound.is_finite() {
                    lower + (bound - lower) * (rank - below) / (count - below)
                } else {
                    lower
                });
            }
            (lower, below) = (bound, count);
        }
        None
    }

    pub(super) fn count(&mut self, requests: f64, outcome: Outcome, status: Option<&str>) {
        self.requests += requests;
        self.answer(requests, outcome, status);
    }

    /// Marks requests that are counted already.
    pub(super) fn were_reads(&mut self, requests: f64, outcome: Outcome) {
        self.reads[usize::from(outcome != Outcome::Success)] += requests;
    }

    /// For requests that were counted when they were sent.
    pub(super) fn answer(&mut self, answers: f64, outcome: Outcome, status: Option<&str>) {
        match outcome {
            Outcome::Success => return self.successes += answers,
            Outcome::Refusal => self.refusals += answers,
            Outcome::Ambiguous => (self.errors, self.ambiguous) = (self.errors + answers, self.ambiguous + answers),
            Outcome::Error => self.errors += answers,
        }
        if let Some(status) = status {
            *self.statuses.entry(status.into()).or_default() += answers;
        }
    }

    pub(super) fn time(&mut self, labels: &str, count: f64) {
        if let Some(bound) = label(labels, "le").and_then(|bound| bound.parse::<f64>().ok()) {
            *self.buckets.entry(bound.to_bits()).or_default() += count;
        }
    }
}
