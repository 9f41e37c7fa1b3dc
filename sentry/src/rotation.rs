//! Carries out root rotations: counts the pods that trust only the old root, creates the new CA, writes each step and
//! reports it. [`crate::core::rotation`] decides the steps. [`crate::bundle_reconciler`] calls this module whenever it
//! has read the store.

use std::time::Duration;

use identity::SpiffeId;
use informer::ListError;
use runtime::events::Severity;
use tokio::time::Instant;

use crate::clock::ApiClock;
use crate::cluster_cache::{AnchorWatch, ClusterCache};
use crate::core::bundle::X509Bundle;
use crate::core::rotation::{self, Blocked, Change, NewRoot, Phase, Plan, PodCount, Settings, Step, Trigger, View};
use crate::core::validity::Lifetimes;
use crate::crypto::CryptoError;
use crate::events::Events;
use crate::metrics::{Metrics, PhaseLabel, Reason};
use crate::new_ca::generate_successor;
use crate::store::{Read, Store, StoreError};

/// Interval of repeated warnings.
const WARN_EVERY: Duration = Duration::from_hours(1);

/// Why a step failed. It is tried again at the next check.
#[derive(Debug, thiserror::Error)]
pub enum RotationError {
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The pods that need the old root cannot be listed.
    #[error(transparent)]
    Pods(#[from] ListError),
    #[error("failed to generate the new root")]
    Generate(#[from] CryptoError),
}

/// Where sidecars run.
#[derive(Debug, Clone)]
pub enum Sidecars {
    /// In pods of this cluster.
    Pods(ClusterCache),
    /// Some run outside this cluster.
    Unseen,
}

#[derive(Debug)]
pub struct RotationOptions {
    /// Sentry's own SPIFFE ID.
    pub sentry: SpiffeId,
    /// Determines NotBefore of the new CA.
    pub lifetimes: Lifetimes,
    pub settings: Settings,
    pub sidecars: Sidecars,
    /// All replicas use the time of the API server.
    pub clock: ApiClock,
}

#[derive(Debug)]
pub struct Rotation {
    options: RotationOptions,
    /// `None` without a rotation, and if sidecars are unseen.
    pods: Option<AnchorWatch>,
    metrics: Metrics,
    warned_at: Option<Instant>,
}

/// Result of a check.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Checked {
    NoRotation,
    InProgress,
    /// A step was written, so the store must be read again.
    Written,
}

impl Rotation {
    pub fn new(options: RotationOptions, metrics: Metrics) -> Self {
        Self { options, pods: None, metrics, warned_at: None }
    }

    /// Interval of checks during a rotation.
    pub fn check_interval(&self) -> Duration {
        Duration::from_secs(self.options.settings.settle.unsigned_abs()) / 2
    }

    /// Takes at most one step. `read`: a valid bundle whose public copy is up to date. `bundle`: the loaded bundle of
    /// `read`.
    pub async fn check(
        &mut self,
        read: Read,
        bundle: &X509Bundle,
        store: &Store,
        events: &Events,
    ) -> Result<Checked, RotationError> {
        match &self.options.sidecars {
            _ if read.snapshot.rotation.state.is_empty() => self.pods = None,
            Sidecars::Pods(cluster) if self.pods.is_none() => self.pods = Some(cluster.watch_anchors().await),
            Sidecars::Pods(_) | Sidecars::Unseen => {}
        }
        let now = self.options.clock.now();
        let view = View { snapshot: &read.snapshot, bundle, settings: self.options.settings, now };
        let mut plan = rotation::plan(view, |root| self.count_cached_pods(root));
        // The removal of a root cannot be undone, and cached pods may be outdated.
        if let (Step::Write(_, Change::Retired { forced: false, .. }), Some(root)) = (&plan.step, plan.root) {
            let old_anchor_pods = self.count_listed_pods(root).await?;
            plan = rotation::plan(view, |_| old_anchor_pods);
        }
        self.update_metrics(&plan);
        self.warn(&plan, events);
        let (next, change) = match plan.step {
            Step::Stay if plan.phase.is_none() => return Ok(Checked::NoRotation),
            Step::Stay => return Ok(Checked::InProgress),
            Step::Begin(trigger) => {
                let successor = generate_successor(&self.options.sentry, self.options.lifetimes, bundle, now)?;
                (rotation::announce(view, &successor), Change::Announced(trigger))
            }
            Step::Write(next, change) => (*next, change),
        };
        match store.write(&next, read.revision).await {
            Ok(()) => {}
            // Another replica took this step, or a user changed the Secret. The next check shows which.
            Err(StoreError::Conflict { .. }) => return Ok(Checked::InProgress),
            Err(error) => return Err(error.into()),
        }
        self.metrics.changed.inc();
        self.report(change, plan.root, events);
        Ok(Checked::Written)
    }

    fn count_cached_pods(&self, root: NewRoot) -> PodCount {
        let found = self.pods.as_ref().and_then(|pods| pods.pods_without(root));
        found.map_or(PodCount::Unknown, |pods| PodCount::Known(pods.count))
    }

    async fn count_listed_pods(&self, root: NewRoot) -> Result<PodCount, ListError> {
        match &self.pods {
            None => Ok(PodCount::Unknown),
            Some(pods) => Ok(PodCount::Known(pods.list_pods_without(root).await?.count)),
        }
    }

    fn update_metrics(&self, plan: &Plan) {
        for phase in [Phase::Announce, Phase::Sign] {
            let label = PhaseLabel { phase: phase.name() };
            self.metrics.rotation_phase.get_or_create(&label).set(i64::from(plan.phase == Some(phase)));
        }
        self.metrics.old_anchor_pods.set(match plan.old_anchor_pods {
            PodCount::Unknown => -1,
            PodCount::Known(count) => i64::try_from(count).unwrap_or(i64::MAX),
        });
        for blocked in [Blocked::PathLength, Blocked::UserCa] {
            let label = Reason { reason: blocked.reason() };
            self.metrics.rotation_blocked.get_or_create(&label).set(i64::from(plan.blocked == Some(blocked)));
        }
    }

    /// Warns once an hour about problems that need an action.
    fn warn(&mut self, plan: &Plan, events: &Events) {
        if self.warned_at.is_some_and(|at| at.elapsed() < WARN_EVERY) {
            return;
        }
        let note = if let Some(blocked) = plan.blocked {
            let why = match blocked {
                Blocked::PathLength => {
                    "its issuer's path length does not allow a rotation: store a new CA, then restart every sidecar"
                }
                Blocked::UserCa => {
                    "sentry did not create it: store a new one, or use the command start (ca-rotation) to let sentry create one"
                }
            };
            format!("the CA ends soon and is not replaced, because {why}")
        } else if let (Some(at), Some(root)) = (plan.breaks_at, plan.root) {
            format!(
                "{} will lose their connections at {at} (Unix seconds), when the old root ends: restart them before",
                self.describe(plan.old_anchor_pods, root)
            )
        } else {
            return;
        };
        self.warned_at = Some(Instant::now());
        let reason = "RootRotationNeedsAction";
        tracing::warn!(reason, note, "root rotation needs an action");
        events.report(Severity::Warning, reason, note);
    }

    /// Describes the pods that trust only the old root.
    fn describe(&self, old_anchor_pods: PodCount, root: NewRoot) -> String {
        let names = self.pods.as_ref().and_then(|pods| pods.pods_without(root)).map(|pods| pods.names);
        match old_anchor_pods {
            PodCount::Unknown => "any sidecars that were started before the new root".into(),
            PodCount::Known(count) => {
                format!("{count} pods that trust only the old root ({})", names.unwrap_or_default().join(", "))
            }
        }
    }

    fn report(&self, change: Change, root: Option<NewRoot>, events: &Events) {
        let (severity, reason, note) = match change {
            Change::Announced(trigger) => {
                let why = match trigger {
                    Trigger::Command => "on command",
                    Trigger::Expiry => "because the CA ends soon",
                };
                let note = format!("a new root was created {why}: old and new root are published");
                (Severity::Normal, "RootRotationAnnounced", note)
            }
            Change::Signing => (Severity::Normal, "RootRotationSigning", self.note_of_signing(root)),
            Change::Retired { left, forced: true } if left != PodCount::Known(0) => {
                let pods = root.map_or_else(String::new, |root| self.describe(left, root));
                let note =
                    format!("the old root was removed early: {pods} cannot connect any more and must be restarted");
                (Severity::Warning, "RootRotationForced", note)
            }
            Change::Retired { .. } => {
                (Severity::Normal, "RootRotationDone", "the old root was removed: no pod needs it any more".into())
            }
            Change::Cancelled => {
                (Severity::Normal, "RootRotationCancelled", "the new root was removed on command".into())
            }
            Change::Abandoned => {
                let note = "another writer changed the trust bundle or the rotation's state: the rotation ended, and the bundle remains as it is".into();
                (Severity::Warning, "RootRotationAbandoned", note)
            }
            Change::Refused(why) => {
                (Severity::Warning, "RootRotationRefused", format!("the command ca-rotation was refused: {why}"))
            }
        };
        match severity {
            Severity::Normal => tracing::info!(reason, note, "root rotation advanced"),
            Severity::Warning => tracing::error!(reason, note, "root rotation needs an action"),
        }
        events.report(severity, reason, note);
    }

    fn note_of_signing(&self, root: Option<NewRoot>) -> String {
        let text = "the new issuer signs certificates, which pods with the old root trust as well";
        match root.map(|root| (self.count_cached_pods(root), root)) {
            None | Some((PodCount::Known(0), _)) => text.into(),
            Some((pods, root)) => format!("{text}: restart {} before the old root goes", self.describe(pods, root)),
        }
    }
}
