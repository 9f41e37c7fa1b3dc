//! Carries out root rotations: counts the pods that trust only the old root, creates the new CA, writes each step and
//! reports it. [`crate::core::rotation`] decides the steps. [`crate::bundle_reconciler`] calls this module whenever it
//! has read the store.

use std::sync::Arc;
use std::time::Duration;

use identity::SpiffeId;
use informer::ListError;
use runtime::events::Severity;
use tokio::task::{JoinError, spawn_blocking};
use tokio::time::Instant;

use crate::clock::ApiClock;
use crate::cluster_cache::{AnchorWatch, ClusterCache};
use crate::core::bundle::Bundle;
use crate::core::issuer_failure::Failure;
use crate::core::issuer_record::IssuerRecord;
use crate::core::rotation::{self, Blocked, Change, NewRoot, Phase, Plan, PodCount, Settings, Step, Trigger, View};
use crate::core::validity::{Lifetimes, date};
use crate::crypto::CryptoError;
use crate::events::Events;
use crate::metrics::{Metrics, PhaseLabel, Reason};
use crate::new_ca::generate_successor;
use crate::store::{Read, Store, StoreError};

/// Interval of repeated warnings.
const WARN_EVERY: Duration = Duration::from_hours(1);
const RESTART: &str = "kubectl dapr restart --all-namespaces";

/// Why a step failed. It is tried again at the next check.
#[derive(Debug, thiserror::Error)]
pub enum RotationError {
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The pods or Configurations that need the old root cannot be listed.
    #[error(transparent)]
    List(#[from] ListError),
    #[error("failed to generate the new root")]
    Generate(#[from] CryptoError),
    #[error(transparent)]
    Panic(#[from] JoinError),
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
        bundle: &Arc<Bundle>,
        store: &Store,
        events: &Events,
    ) -> Result<Checked, RotationError> {
        match &self.options.sidecars {
            _ if read.snapshot.rotation.state.is_empty() => self.pods = None,
            Sidecars::Pods(cluster) if self.pods.is_none() => self.pods = Some(cluster.watch_anchors().await),
            Sidecars::Pods(_) | Sidecars::Unseen => {}
        }
        let now = self.options.clock.now();
        let (x509, settings) = (&bundle.x509, self.options.settings);
        let mut view = View { snapshot: &read.snapshot, bundle: x509, settings, now, has_signed_histories: false };
        let (mut plan, mut signing) = (rotation::plan(view, |root| self.count_cached_pods(root)), None);
        // The removal of a root cannot be undone, and caches may be outdated.
        if let (Step::Write(_, Change::Retired { .. }), Some(root)) = (&plan.step, plan.root)
            && view.command().is_none()
        {
            let mut old_anchor_pods = plan.old_anchor_pods;
            if let (Sidecars::Pods(cluster), Some(pods), PodCount::Known(_)) =
                (&self.options.sidecars, &self.pods, old_anchor_pods)
            {
                old_anchor_pods = PodCount::Known(pods.list_pods_without(root).await?.count);
                signing = cluster.find_history_signing().await?;
            }
            view.has_signed_histories = signing.is_some() || old_anchor_pods == PodCount::Unknown;
            plan = rotation::plan(view, |_| old_anchor_pods);
        }
        self.show_earliest_end(view, &plan);
        self.update_metrics(&plan);
        self.warn(&plan, view, events);
        let (next, change) = match plan.step {
            Step::Stay if plan.phase.is_none() => return Ok(Checked::NoRotation),
            Step::Stay => return Ok(Checked::InProgress),
            Step::Begin(trigger) => {
                let (sentry, lifetimes, old) =
                    (self.options.sentry.clone(), self.options.lifetimes, Arc::clone(bundle));
                // An RSA key takes seconds.
                let successor =
                    spawn_blocking(move || generate_successor(&sentry, lifetimes, &old.x509, now)).await??;
                (rotation::announce(&read.snapshot, x509, &successor, trigger, now), Change::Announced(trigger))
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
        self.report(change, plan.root, signing.as_deref(), events);
        Ok(Checked::Written)
    }

    /// The earliest end that needs somebody: of a root that pods hold, or of the signers of an external issuer.
    fn show_earliest_end(&self, view: View<'_>, plan: &Plan) {
        let x509 = view.bundle;
        let held_until = match &self.options.sidecars {
            Sidecars::Pods(cluster) => cluster.next_end_of_trust(&x509.root_keys(), view.now),
            Sidecars::Unseen => None,
        };
        let held_until = held_until.filter(|end| *end < x509.root_not_after());
        let signers_until = IssuerRecord::renewal_in(view.snapshot).map(|_| x509.lineage().end_of_signers());
        let old_root_end = held_until.into_iter().chain(plan.needed_until).min();
        self.metrics.old_root_end.set(old_root_end.unwrap_or_default());
        self.metrics.show_earliest_end(x509, old_root_end.into_iter().chain(signers_until).min());
    }

    fn count_cached_pods(&self, root: NewRoot) -> PodCount {
        let found = self.pods.as_ref().and_then(|pods| pods.pods_without(root));
        found.map_or(PodCount::Unknown, |pods| PodCount::Known(pods.count))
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
    fn warn(&mut self, plan: &Plan, view: View<'_>, events: &Events) {
        if self.warned_at.is_some_and(|at| at.elapsed() < WARN_EVERY) {
            return;
        }
        let note = if plan.blocked.is_some() && IssuerRecord::renewal_in(view.snapshot).is_some() {
            let refusal = Failure::unbridgeable("a path length leaves no room for a new CA below the issuer");
            format!("no external authority is named, so the issuer is not renewed, but {refusal}")
        } else if let Some(blocked) = plan.blocked {
            let why = match blocked {
                Blocked::PathLength => {
                    "its issuer's path length does not allow a rotation: store a new CA, then restart every sidecar"
                }
                Blocked::UserCa => {
                    "it is yours, or in Helm values: store a new one, or use the command start (ca-rotation) to let sentry create one"
                }
            };
            format!("the CA ends soon and is not replaced, because {why}")
        } else if let (Some(at), Some(root)) = (plan.breaks_at, plan.root) {
            format!(
                "{} will lose their connections on {}, when the old root ends. Before that, run `{RESTART}`",
                self.describe(plan.old_anchor_pods, root),
                date(at)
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

    /// `signing`: the Configuration for whose workflows the old root stays.
    fn report(&self, change: Change, root: Option<NewRoot>, signing: Option<&str>, events: &Events) {
        let (severity, reason, note) = match change {
            Change::Announced(trigger) => {
                let why = match trigger {
                    Trigger::Command => "on command",
                    Trigger::Expiry => "because the CA ends soon",
                    Trigger::Move => "because no external authority is named any more",
                };
                let note = format!("a new root was created {why}: old and new root are published");
                (Severity::Normal, "RootRotationAnnounced", note)
            }
            Change::Signing => (Severity::Normal, "RootRotationSigning", self.note_of_signing(root)),
            Change::SigningUnbridged => {
                let note = "the new issuer signs certificates, which pods with only the old root refuse: restart them";
                (Severity::Warning, "RootRotationSigning", note.into())
            }
            Change::Retired { left, forced: true } if left != PodCount::Known(0) => {
                let pods = root.map_or_else(String::new, |root| self.describe(left, root));
                let note =
                    format!("the old root was removed early: {pods} cannot connect any more and must be restarted");
                (Severity::Warning, "RootRotationForced", note)
            }
            Change::Retired { .. } => {
                (Severity::Normal, "RootRotationDone", "the old root was removed: no pod needs it any more".into())
            }
            Change::Kept { left: left @ PodCount::Known(1..) } => {
                let pods = root.map_or_else(String::new, |root| self.describe(left, root));
                let note = format!("the old root has expired: {pods} cannot connect any more and must be restarted");
                (Severity::Warning, "RootRotationForced", note)
            }
            Change::Kept { .. } => kept(signing),
            Change::FormerRetired => {
                (Severity::Normal, "RootRotationDone", "the roots of earlier rotations were removed on command".into())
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
            Some((pods, root)) => format!("{text}: restart {} before the old root ends", self.describe(pods, root)),
        }
    }
}

/// A user who began the rotation may have wanted to be rid of the old root, and so gets a warning.
fn kept(signing: Option<&str>) -> (Severity, &'static str, String) {
    let Some(name) = signing else {
        let note = "the old CA has expired: its root stays among the anchors for the histories of signed workflows";
        return (Severity::Normal, "RootRotationDone", note.into());
    };
    let note = format!(
        "the rotation has ended, but the old root stays trusted, because Configuration {name} enables \
         WorkflowHistorySigning. The command retire (ca-rotation) removes it; workflows that were signed under it then \
         fail as tampered"
    );
    (Severity::Warning, "RootRotationKeptRoot", note)
}
