//! Decides whether the operator must write its namespace and CA bundle into the conversion webhook of the Subscription
//! CRD.
//!
//! Each write of a CRD ends all watches of its kind. So the CRD is written only if needed, and never in a tight loop
//! with another writer:
//!
//! - While trust anchors rotate, the operator's replicas know different bundles. So a CA bundle that has further
//!   anchors besides this replica's is left alone for some time. A change of this replica's anchors is written at once,
//!   unless the operator has yielded (see below).
//! - If another writer reverts the operator's write, the write is repeated with exponential backoff.
//! - If the CRD repeatedly points at another control plane, the operator yields to it, and tries again much later.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use runtime::Backoff;

/// How long a CA bundle with additional anchors is left alone. It is long enough for the mounted anchors of every
/// replica to be refreshed.
const SURPLUS_FOR: Duration = Duration::from_mins(10);
/// The sliding window in which reverts by other writers are counted.
const WINDOW: Duration = Duration::from_mins(30);
/// After this many reverts by another control plane within [`WINDOW`], the operator leaves the CRD to it.
const MAX_REVERTS: usize = 3;
/// How long the CRD is left to the other control plane.
const YIELD_FOR: Duration = Duration::from_mins(30);
/// Delay between a revert and its repair. The first revert within [`WINDOW`] is repaired at once, and the delay grows
/// with each further one.
const BACKOFF: Backoff = Backoff { first: Duration::from_secs(10), longest: Duration::from_mins(5) };
/// The webhook's namespace in upstream's CRD file and in this project's. Finding one of them usually means that the
/// file was just applied. But `dapr-system` may also be a real control plane, which then has its own CA bundle in the
/// CRD.
const APPLIED: [&str; 2] = ["replaceme", "dapr-system"];

/// State of the CRD's conversion webhook.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum State {
    /// The webhook points at this control plane.
    InPlace,
    /// Another writer has reverted the webhook. It is repaired after a backoff.
    Undone,
    /// Another control plane claims the webhook, and the operator has yielded to it.
    Contested,
    /// The CRD does not exist.
    Missing,
    /// The CRD has no webhook with a Service.
    NoWebhook,
    /// This service account may not read or patch the CRD.
    Forbidden,
    /// The API server failed or did not answer.
    Unknown,
}

pub const STATES: [State; 7] = [
    State::InPlace,
    State::Undone,
    State::Contested,
    State::Missing,
    State::NoWebhook,
    State::Forbidden,
    State::Unknown,
];

impl State {
    /// The value of the label `state` in the metric `dapr_operator_crd_state`.
    pub const fn label(self) -> &'static str {
        match self {
            Self::InPlace => "in_place",
            Self::Undone => "undone",
            Self::Contested => "contested",
            Self::Missing => "missing",
            Self::NoWebhook => "no_webhook",
            Self::Forbidden => "forbidden",
            Self::Unknown => "unknown",
        }
    }
}

/// The conversion webhook as it currently is in the CRD.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Found<'a> {
    /// The namespace of the webhook's Service.
    pub namespace: &'a str,
    /// How the webhook's CA bundle compares with this replica's trust anchors.
    pub bundle: Bundle,
}

impl Found<'_> {
    /// Whether the webhook looks as if someone has applied a CRD file, as opposed to another control plane having
    /// claimed it. Applying a file sets the namespace, but keeps the previous CA bundle or leaves none.
    fn was_just_applied(&self) -> bool {
        let [upstreams, ours] = APPLIED;
        self.namespace == upstreams || (self.namespace == ours && self.bundle != Bundle::Less)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Bundle {
    /// The bundle has the same bytes as this replica's trust anchors.
    Same,
    /// The bundle differs, but contains all of this replica's trust anchors.
    More,
    /// The bundle lacks some of this replica's trust anchors.
    Less,
    /// The CRD has no CA bundle.
    Absent,
}

/// What the operator does about the webhook in the CRD.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    Keep,
    Write,
    /// The webhook was reverted again, and the backoff before the repair has not ended yet.
    Pause,
    /// Another control plane has the CRD: leave it alone.
    Yield,
}

/// This replica's memory of the CRD's recent history, from which it decides whether to write.
#[derive(Debug)]
pub struct Claim {
    /// Namespace of this control plane.
    namespace: String,
    /// Whether the webhook had this control plane's namespace and an acceptable CA bundle after the last check or
    /// write.
    in_place: bool,
    /// Since when the CA bundle has additional anchors.
    surplus_since: Option<Instant>,
    /// Reverts by others within [`WINDOW`].
    reverts: VecDeque<Revert>,
    /// Since when the CRD is left to another control plane.
    yielded: Option<Instant>,
    /// When the operator last stopped yielding, and tried to take the CRD back from another control plane.
    retried: Option<Instant>,
}

#[derive(Debug)]
struct Revert {
    at: Instant,
    /// Whether the reverted webhook pointed at another control plane.
    by_control_plane: bool,
}

impl Claim {
    pub fn new(namespace: &str) -> Self {
        let namespace = namespace.to_owned();
        Self { namespace, in_place: false, surplus_since: None, reverts: VecDeque::new(), yielded: None, retried: None }
    }

    /// Decides what to do about the webhook that was `found` in the CRD. `anchors_changed` says that this replica's
    /// trust anchors have changed, and the change has not been written yet.
    pub fn judge(&mut self, now: Instant, found: &Found<'_>, anchors_changed: bool) -> Verdict {
        if self.is_ours(now, found, anchors_changed) {
            self.in_place = true;
            return Verdict::Keep;
        }
        let is_anothers = found.namespace != self.namespace && !found.was_just_applied();
        self.reverts.retain(|revert| now.duration_since(revert.at) < WINDOW);
        if std::mem::take(&mut self.in_place) && !anchors_changed {
            self.reverts.push_back(Revert { at: now, by_control_plane: is_anothers });
        }
        if is_anothers && self.yields(now) {
            return Verdict::Yield;
        }
        if anchors_changed { Verdict::Write } else { self.repair(now) }
    }

    /// Records that the operator has written the CRD. Must be called after each successful write.
    pub fn written(&mut self) {
        self.in_place = true;
        self.surplus_since = None;
    }

    fn is_ours(&mut self, now: Instant, found: &Found<'_>, anchors_changed: bool) -> bool {
        if found.namespace != self.namespace {
            return false;
        }
        match found.bundle {
            Bundle::Same => {
                self.surplus_since = None;
                true
            }
            Bundle::More if !anchors_changed => {
                let since = *self.surplus_since.get_or_insert(now);
                now.duration_since(since) < SURPLUS_FOR
            }
            Bundle::More | Bundle::Less | Bundle::Absent => false,
        }
    }

    /// Whether to leave the CRD to the other control plane that it points at. Starts and ends the period of yielding.
    fn yields(&mut self, now: Instant) -> bool {
        if let Some(since) = self.yielded {
            if now.duration_since(since) < YIELD_FOR {
                return true;
            }
            (self.yielded, self.retried) = (None, Some(now));
            return false;
        }
        // After a retry one revert is enough to know that the other control plane is still there.
        let is_second_try = self.retried.is_some_and(|since| now.duration_since(since) < WINDOW);
        let enough = if is_second_try { 1 } else { MAX_REVERTS };
        let contested = self.reverts.iter().filter(|revert| revert.by_control_plane).count() >= enough;
        if contested {
            self.yielded = Some(now);
        }
        contested
    }

    fn repair(&self, now: Instant) -> Verdict {
        let earlier_reverts = u32::try_from(self.reverts.len()).unwrap_or(u32::MAX).saturating_sub(1);
        let pause = BACKOFF.after(earlier_reverts);
        let is_due = self.reverts.back().is_none_or(|revert| now.duration_since(revert.at) >= pause);
        if is_due { Verdict::Write } else { Verdict::Pause }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OURS: &str = "dapr-system";

    /// A CRD that is checked every ten seconds.
    struct Run {
        claim: Claim,
        start: Instant,
        second: u64,
    }

    impl Run {
        fn new() -> Self {
            Self { claim: Claim::new(OURS), start: Instant::now(), second: 0 }
        }

        fn check(&mut self, namespace: &str, bundle: Bundle) -> Verdict {
            self.check_after_change(namespace, bundle, false)
        }

        fn check_after_change(&mut self, namespace: &str, bundle: Bundle, changed: bool) -> Verdict {
            self.second += 10;
            let now = self.start + Duration::from_secs(self.second);
            let verdict = self.claim.judge(now, &Found { namespace, bundle }, changed);
            if verdict == Verdict::Write {
                self.claim.written();
            }
            verdict
        }

        /// Checks the CRD `checks` times with the same result. Returns the times of writes in seconds.
        fn writes(&mut self, checks: usize, namespace: &str, bundle: Bundle) -> Vec<u64> {
            let writes = (0..checks).filter_map(|_| {
                let verdict = self.check(namespace, bundle);
                (verdict == Verdict::Write).then_some(self.second)
            });
            writes.collect()
        }
    }

    #[test]
    fn a_crd_that_names_this_control_plane_is_never_written() {
        let mut run = Run::new();
        assert_eq!(run.writes(1000, OURS, Bundle::Same).len(), 0);
        assert_eq!(run.check_after_change(OURS, Bundle::Same, true), Verdict::Keep);
    }

    #[test]
    fn a_crd_that_was_just_applied_is_written_at_once() {
        let mut run = Run::new();
        assert_eq!(run.check("replaceme", Bundle::Less), Verdict::Write);
        run.writes(100, OURS, Bundle::Same);
        assert_eq!(run.check("replaceme", Bundle::Less), Verdict::Write);
    }

    /// This project's CRD file names `dapr-system`. Applying it repeatedly does not mean that there is another control
    /// plane.
    #[test]
    fn a_crd_that_was_applied_is_told_from_a_control_plane_in_the_namespace_it_names() {
        for (bundle, is_rival) in [(Bundle::Absent, false), (Bundle::Same, false), (Bundle::Less, true)] {
            let mut run = Run { claim: Claim::new("platform"), ..Run::new() };
            let verdicts: Vec<_> = (0..100).map(|_| run.check("dapr-system", bundle)).collect();
            assert_eq!(verdicts.contains(&Verdict::Yield), is_rival, "{bundle:?}");
        }
    }

    #[test]
    fn reverts_by_another_writer_are_repaired_with_growing_pauses_and_for_ever() {
        let mut run = Run::new();
        let hour = run.writes(360, "replaceme", Bundle::Less);
        assert_eq!(&hour[..5], [10, 20, 40, 70, 120]);
        assert!((10..=30).contains(&hour.len()), "{hour:?}");
    }

    #[test]
    fn a_larger_ca_bundle_of_another_replica_is_left_alone_for_a_time() {
        let mut run = Run::new();
        run.writes(1, OURS, Bundle::Same);
        assert_eq!(run.writes(60, OURS, Bundle::More).len(), 0);
        assert_eq!(run.writes(1, OURS, Bundle::More).len(), 1);
    }

    #[test]
    fn a_change_of_the_own_anchors_is_written_at_once_even_if_the_bundle_gets_smaller() {
        let mut run = Run::new();
        run.writes(1, OURS, Bundle::Same);
        for bundle in [Bundle::More, Bundle::Less] {
            assert_eq!(run.check_after_change(OURS, bundle, true), Verdict::Write);
        }
    }

    #[test]
    fn two_control_planes_write_a_few_times_and_then_one_of_them_has_the_crd() {
        let (mut ours, mut theirs) = (Claim::new(OURS), Claim::new("other"));
        let start = Instant::now();
        let (mut holder, mut writes) = ("replaceme", Vec::new());
        for second in (0..600).step_by(10) {
            let now = start + Duration::from_secs(second);
            for (claim, name) in [(&mut ours, OURS), (&mut theirs, "other")] {
                let bundle = if holder == name { Bundle::Same } else { Bundle::Less };
                if claim.judge(now, &Found { namespace: holder, bundle }, false) == Verdict::Write {
                    claim.written();
                    holder = name;
                    writes.push(second);
                }
            }
        }
        assert!(writes.len() <= 2 * MAX_REVERTS + 1, "{writes:?}");
        assert_ne!(holder, "replaceme");
        assert!(*writes.last().unwrap() < 120, "{writes:?}");
    }

    #[test]
    fn a_contested_crd_is_tried_again_much_later_and_taken_back_when_the_other_is_gone() {
        let mut run = Run::new();
        run.writes(30, "other", Bundle::Less);
        assert_eq!(run.check("other", Bundle::Less), Verdict::Yield);
        let later = run.writes(360, "other", Bundle::Less);
        assert!(later.len() <= 4, "{later:?}");
        assert_eq!(run.check("replaceme", Bundle::Less), Verdict::Write);
    }
}
