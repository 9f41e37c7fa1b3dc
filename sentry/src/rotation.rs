//! Carries out root rotations: counts the pods that trust only the old root, creates the new CA, writes each step and
//! reports it. [`crate::core::rotation`] decides the steps. [`crate::bundle_reconciler`] calls this module after a poll
//! that found a valid bundle and an up-to-date ConfigMap.

mod report;

use std::sync::Arc;
use std::time::Duration;

use identity::SpiffeId;
use informer::ListError;
use tokio::task::{JoinError, spawn_blocking};
use tokio::time::Instant;

use crate::clock::ApiClock;
use crate::cluster_cache::{AnchorWatch, ClusterCache};
use crate::core::authority::issuer_record::IssuerRecord;
use crate::core::bundle::Bundle;
use crate::core::issuance::validity::Lifetimes;
use crate::core::rotation::{self, Blocked, Change, Phase, Plan, PodCount, Settings, Step, View, moves};
use crate::crypto::CryptoError;
use crate::events::Events;
use crate::external::config::ExternalConfig;
use crate::metrics::{Metrics, PhaseLabel, Reason};
use crate::new_ca::generate_successor;
use crate::store::{Read, Store, StoreError};
use report::{Reporter, count_cached_pods};

/// Interval of repeated warnings.
const WARN_EVERY: Duration = Duration::from_hours(1);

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

/// Whether sentry can see all sidecars, and so can count those that trust only the old root.
#[derive(Debug, Clone)]
pub enum Sidecars {
    /// All sidecars run in pods of this cluster.
    Pods(ClusterCache),
    /// Some sidecars may run outside this cluster, so they cannot be counted.
    Unseen,
}

#[derive(Debug)]
pub struct RotationOptions {
    /// Sentry's own SPIFFE ID.
    pub sentry: SpiffeId,
    /// Provides the allowed clock skew, by which NotBefore of the new CA is backdated.
    pub lifetimes: Lifetimes,
    pub settings: Settings,
    pub external: Option<Arc<ExternalConfig>>,
    pub sidecars: Sidecars,
    /// The API server's clock, which times the steps, so that all replicas agree.
    pub clock: ApiClock,
}

#[derive(Debug)]
pub struct Rotation {
    options: RotationOptions,
    /// The watch of all pods' trust anchors. `None` while no rotation is in progress, and with [`Sidecars::Unseen`].
    pods: Option<AnchorWatch>,
    metrics: Metrics,
    warned_at: Option<Instant>,
    warned_of_users_ca_at: Option<Instant>,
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
        Self { options, pods: None, metrics, warned_at: None, warned_of_users_ca_at: None }
    }

    /// Max interval between checks during a rotation: half of the time that a new root is given to propagate.
    pub fn check_interval(&self) -> Duration {
        Duration::from_secs(self.options.settings.settle.unsigned_abs()) / 2
    }

    fn warn(&mut self, plan: &Plan, view: View<'_>, events: &Events) {
        let is_due = |last: Option<Instant>| last.is_none_or(|at| at.elapsed() >= WARN_EVERY);
        if is_due(self.warned_at) {
            if self.reporter(events).warn(plan, view) {
                self.warned_at = Some(Instant::now());
            } else if is_due(self.warned_of_users_ca_at) && plan.phase.is_none() && report::warn_of_users_ca(view) {
                self.warned_of_users_ca_at = Some(Instant::now());
            }
        }
    }

    /// Updates the metrics and warnings, and takes at most one step of a rotation. `read` must hold a valid bundle
    /// whose ConfigMap is up to date, and `bundle` is that bundle in parsed form.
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
        let external = self.options.external.clone();
        let pinned = external.as_ref().map(|external| &external.policy.roots);
        let mut view =
            View { snapshot: &read.snapshot, bundle: x509, settings, pinned, now, has_signed_histories: false };
        let (mut plan, mut signing) = (rotation::plan(view, |root| count_cached_pods(self.pods.as_ref(), root)), None);
        // Removing a root cannot be undone, and the caches may be stale. So first ask the API server whether any pod or
        // signed workflow still needs it, and plan again.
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
        self.metrics.leaving.set(moves::is_leaving(view).into());
        self.warn(&plan, view, events);
        let (next, change) = match plan.step {
            Step::Stay if plan.phase.is_none() => return Ok(Checked::NoRotation),
            Step::Stay => return Ok(Checked::InProgress),
            Step::Begin(trigger) => {
                let (sentry, lifetimes, old) =
                    (self.options.sentry.clone(), self.options.lifetimes, Arc::clone(bundle));
                // Use a blocking thread, because generating an RSA key takes seconds.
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
        self.reporter(events).report(change, plan.root, signing.as_deref());
        if view.command().is_some() && matches!(change, Change::Retired { .. } | Change::FormerRetired) {
            report::still_trusted(events);
        }
        Ok(Checked::Written)
    }

    /// Updates the expiry metrics of the root and the issuer. If a deadline that needs a user's action comes earlier,
    /// they show that instead: the expiry of an old root certificate that pods still depend on, or of the CAs above an
    /// external issuer.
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

    fn reporter<'a>(&'a self, events: &'a Events) -> Reporter<'a> {
        Reporter { pods: self.pods.as_ref(), events }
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
}
