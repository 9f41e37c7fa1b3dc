//! The request counts of a sidecar, grouped by peer and by outcome. A *peer* is the other end of a request, such as a
//! Component, a topic or another app.

use std::collections::BTreeMap;

use literals::prometheus::label;
use serde::Serialize;

use crate::core::output::mask;

/// The kind of a request. The order matters: the variants before `Call` are inbound to the app, and those from
/// `Publish` on are outbound requests to a Component.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum Kind {
    /// A call from another app that this app serves.
    Serve,
    /// A pub/sub message that is delivered to the app.
    Consume,
    InputBinding,
    Job,
    /// A reminder or a timer of an actor.
    Reminder,
    Activity,
    /// A run of a workflow, which is counted when it ends or when a turn of it fails.
    Execution,
    Call,
    Actor,
    Workflow,
    /// A request of the app to the jobs API, for example to schedule a job.
    Schedule,
    /// An HTTP request whose path the sidecar does not record, or whose API is not known here.
    Api,
    Publish,
    OutputBinding,
    State,
    Secret,
    Configuration,
    Conversation,
    Crypto,
    Lock,
    /// A request to a Component of any other building block, such as search, or one that is newer than this program.
    Other,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Peer {
    pub kind: Kind,
    /// The name of the other app, the Component, the actor type or the activity. Empty if the sidecar does not record
    /// it.
    pub name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub topic: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    Success,
    /// A negative answer that is part of normal operation, such as a 404 or an ETag conflict.
    Refusal,
    /// An error that may really be a refusal, because the metrics do not distinguish the two.
    Ambiguous,
    Error,
}

#[derive(Clone, Debug, Default)]
pub struct Counts {
    /// The number of all requests, including calls that have not been answered yet.
    pub requests: f64,
    pub successes: f64,
    pub refusals: f64,
    pub errors: f64,
    /// How many of `errors` are [`Outcome::Ambiguous`].
    pub ambiguous: f64,
    /// How many of the successes (index 0) and of the failures (index 1) were only reads of state. They are tracked
    /// because a full state store still answers reads.
    reads: [f64; 2],
    /// The number of errors and refusals for each status code, where the metrics record one.
    pub statuses: BTreeMap<String, f64>,
    /// Whether only the metrics of the sidecar's API have counted these requests, so that they may never have reached
    /// the peer.
    pub is_of_api: bool,
    /// The cumulative latency histogram: the number of requests up to each bound in milliseconds. The key is the
    /// bound's `f64::to_bits`, which for positive numbers sorts like the numbers themselves.
    buckets: BTreeMap<u64, f64>,
}

pub type Flows = BTreeMap<Peer, Counts>;

impl Peer {
    /// A peer from the labels of a metric. The target of a call may be a URL, whose password is masked.
    pub(super) fn new(kind: Kind, name: &str, topic: Option<&str>) -> Self {
        Self {
            kind,
            name: if kind == Kind::Call { mask::target(name) } else { name.into() },
            topic: topic.map(Into::into),
        }
    }
}

impl Kind {
    pub fn is_inbound(self) -> bool {
        self < Self::Call
    }

    pub fn has_component(self) -> bool {
        self >= Self::Publish || matches!(self, Self::Consume | Self::InputBinding)
    }

    /// The prefix of the types of the Components that serve such requests. `None` also for secrets, because the sidecar
    /// has a secret store built in.
    pub fn component_type(self) -> Option<&'static str> {
        Some(match self {
            Self::Publish => "pubsub.",
            Self::OutputBinding => "bindings.",
            Self::State => "state.",
            Self::Configuration => "configuration.",
            Self::Conversation => "conversation.",
            Self::Crypto => "crypto.",
            Self::Lock => "lock.",
            _ => return None,
        })
    }

    /// The outcome of a failed request of this kind. It is ambiguous where failures also occur in normal operation: a
    /// secret may be optional, and a request for a missing job counts as an error.
    pub(super) fn failure(self) -> Outcome {
        if matches!(self, Self::Secret | Self::Schedule | Self::Api) { Outcome::Ambiguous } else { Outcome::Error }
    }
}

impl Counts {
    /// The number of errors and refusals together.
    pub fn failures(&self) -> f64 {
        self.errors + self.refusals
    }

    /// The successes which show that the peer works. A full or read-only state store still answers reads, so successful
    /// reads of state are subtracted, unless some reads have failed too.
    pub fn proper_successes(&self) -> f64 {
        let [good, bad] = self.reads;
        self.successes - if bad > 0.0 { 0.0 } else { good }
    }

    /// Whether there are failures, and no successes in the sense of `proper_successes`.
    pub fn only_fails(&self) -> bool {
        self.failures() > 0.0 && self.proper_successes() <= 0.0
    }

    /// The most frequent status of the failures.
    pub fn status(&self) -> Option<&str> {
        let counted = self.statuses.iter().filter(|(_, count)| **count > 0.0);
        counted.max_by(|a, b| a.1.total_cmp(b.1)).map(|(status, _)| status.as_str())
    }

    /// All statuses of the failures for a message, as in ", with 403 and 500".
    pub fn with_statuses(&self) -> String {
        let all = self.statuses.iter().filter(|(_, count)| **count > 0.0).map(|(status, _)| status.clone());
        all.reduce(|all, next| format!("{all} and {next}")).map(|all| format!(", with {all}")).unwrap_or_default()
    }

    /// Adds the counts of `other`, multiplied by `factor`. Use -1 to subtract, or the reciprocal of a time to get
    /// rates.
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

    /// Adds the latency histogram of `other`, multiplied by `sign`, which can be any factor as in `add`.
    pub fn add_latencies(&mut self, other: &Self, sign: f64) {
        // Two sidecars may have different bucket bounds. For a bound that one histogram lacks, use the count of its
        // next lower bound.
        let up_to = |of: &Self, bound| of.buckets.range(..=bound).next_back().map_or(0.0, |(_, count)| *count);
        let bounds = self.buckets.keys().chain(other.buckets.keys());
        self.buckets = bounds.map(|bound| (*bound, up_to(self, *bound) + sign * up_to(other, *bound))).collect();
    }

    /// The latency quantile in milliseconds, such as the p95 for `part` 0.95. It is interpolated within its bucket, as
    /// Prometheus does. `None` if no latency was recorded.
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

    /// Marks requests that are already counted as reads of state.
    pub(super) fn were_reads(&mut self, requests: f64, outcome: Outcome) {
        self.reads[usize::from(outcome != Outcome::Success)] += requests;
    }

    /// Records the outcome of requests without increasing `requests`. This is for calls, which are counted when they
    /// are sent.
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

    /// Adds one series of a latency histogram, whose bucket is given by the label `le`.
    pub(super) fn time(&mut self, labels: &str, count: f64) {
        if let Some(bound) = label(labels, "le").and_then(|bound| bound.parse::<f64>().ok()) {
            *self.buckets.entry(bound.to_bits()).or_default() += count;
        }
    }
}
