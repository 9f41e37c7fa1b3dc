//! Keeps three versions of the trust bundle in agreement: the stored one in the Secret or in files, its public copy in
//! the ConfigMap, and the one that this replica signs with.
//!
//! [`crate::core::reconcile`] makes all decisions; this module reads, writes and waits. The store is checked every
//! few seconds, so a change needs no restart and closes no connection. Errors never remove the bundle in use.

use std::sync::Arc;
use std::time::Duration;

use identity::SpiffeId;
use runtime::events::Severity;
use runtime::{Backoff, BoxError, CancellationToken};
use tokio::time::{Instant, sleep, timeout};

use crate::clock::{ApiClock, unix_now};
use crate::core::bundle::Bundle;
use crate::core::bundle::error::BundleError;
use crate::core::bundle::snapshot::{Snapshot, StoredRotation};
use crate::core::issuance::validity::Lifetimes;
use crate::core::keys::{PrivateKey, PrivateKeyError};
use crate::core::reconcile::{
    Action, JwtRules, JwtSource, Problem, ReplicaState, X509Source, next_action, wanted_copy,
};
use crate::core::tokens::jwks::JwtBundle;
use crate::core::tokens::jwt::Algorithm;
use crate::crypto::{self, CryptoError};
use crate::events::Events;
use crate::external::ExternalIssuer;
use crate::issuer::{Issuer, sign_and_verify};
use crate::metrics::{Metrics, Reason};
use crate::new_ca::generate_ca;
use crate::rotation::{Checked, Rotation};
use crate::store::{Read, Store, StoreError};

/// How long a starting replica that finds an empty store waits for a running one to restore the bundle. A running
/// replica does that at its next poll, and this time covers two polls.
const RESTORE_GRACE: Duration = Duration::from_secs(25);
/// How often a starting replica checks whether the bundle was restored.
const RESTORE_POLL: Duration = Duration::from_secs(1);
/// Max number of write conflicts in one reconciliation. Each conflict means that another replica made progress.
const MAX_CONFLICTS: u32 = 20;
/// Max number of attempts to load the bundle at startup, while requests to the API server fail.
const START_ATTEMPTS: u32 = 6;
/// Backoff between the attempts at startup, 31 s in total.
const START_BACKOFF: Backoff = Backoff { first: Duration::from_secs(1), longest: Duration::from_secs(16) };
/// How long a starting replica without a valid bundle waits for an issuer from the external authority. The chart's
/// probes allow a longer startup than this.
const EXTERNAL_TIMEOUT: Duration = Duration::from_mins(2);

#[derive(Debug, thiserror::Error)]
pub enum ReconcileError {
    /// The store does not answer, or an object that must exist is missing.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The stored material is invalid.
    #[error(transparent)]
    Problem(#[from] Problem),
    /// Creating new material failed.
    #[error("failed to generate CA bundle")]
    Generate(#[from] CryptoError),
    /// The stored JWT key is unreadable.
    #[error("failed to load JWT signing key: failed to decode JWT signing key: {0}")]
    JwtKey(#[from] PrivateKeyError),
    /// Another writer was faster in every attempt.
    #[error("trust bundle was changed by others {MAX_CONFLICTS} times in a row")]
    Contended,
    #[error("no issuer from the external authority within {EXTERNAL_TIMEOUT:?}; the warnings above say why")]
    NoExternalIssuer,
}

#[derive(Debug, Clone)]
pub struct ReconcilerOptions {
    /// Sentry's own SPIFFE ID, which is the subject of a new issuer.
    pub sentry: SpiffeId,
    /// Provides the allowed clock skew, by which NotBefore of a new CA is backdated.
    pub lifetimes: Lifetimes,
    /// The algorithm that signs JWTs; `None` if sentry issues none.
    pub jwt_algorithm: Option<Algorithm>,
    pub jwt_key_id: Option<String>,
    /// The API server's clock, from which the validity of a new CA is computed.
    pub clock: ApiClock,
    /// The client of the external authority, if one is configured. Sentry then creates no CA of its own: the authority
    /// provides the first issuer, and replaces an expired one.
    pub external: Option<Arc<ExternalIssuer>>,
}

#[derive(Debug)]
pub struct BundleReconciler {
    store: Store,
    options: ReconcilerOptions,
    metrics: Metrics,
    events: Events,
    rotation: Option<Rotation>,
    /// Last known state of a rotation, which is restored together with a lost bundle.
    last_rotation: StoredRotation,
}

impl BundleReconciler {
    pub fn new(store: Store, options: ReconcilerOptions, metrics: Metrics, events: Events) -> Self {
        Self { store, options, metrics, events, rotation: None, last_rotation: StoredRotation::default() }
    }

    /// Makes the reconciler also carry out root rotations, between its polls of the store.
    #[must_use]
    pub fn rotating(self, rotation: Rotation) -> Self {
        Self { rotation: Some(rotation), ..self }
    }

    /// Loads the stored bundle at startup, or creates and stores one. Failed requests to the API server are retried a
    /// few times. With an external authority, it also waits up to two minutes for the first issuer, or for the renewal
    /// of an expired one. All other errors are final.
    pub async fn load_or_create(&self) -> Result<Bundle, ReconcileError> {
        if self.options.external.is_none() {
            return self.first_bundle().await;
        }
        let renewed = async {
            loop {
                match self.first_bundle().await {
                    Err(ReconcileError::Problem(Problem::Invalid(BundleError::Expired))) => sleep(RESTORE_POLL).await,
                    loaded => return loaded,
                }
            }
        };
        timeout(EXTERNAL_TIMEOUT, renewed).await.unwrap_or(Err(ReconcileError::NoExternalIssuer))
    }

    async fn first_bundle(&self) -> Result<Bundle, ReconcileError> {
        let mut attempt = 1;
        let reconciled = loop {
            match self.reconcile(None).await {
                Err(ReconcileError::Store(error @ StoreError::Api { .. })) if attempt < START_ATTEMPTS => {
                    tracing::warn!(error = %runtime::error_chain(&error), "trust bundle cannot be read, trying again");
                    sleep(START_BACKOFF.after(attempt)).await;
                    attempt += 1;
                }
                reconciled => break reconciled?,
            }
        };
        self.metrics.freshness.bundle_was_read();
        self.metrics.show_bundle(&reconciled.bundle.x509);
        Ok(reconciled.bundle)
    }

    /// Polls the store until `stop`, hands each changed bundle to `issuer`, and advances root rotations.
    pub async fn run(mut self, issuer: Arc<Issuer>, stop: CancellationToken) -> Result<(), BoxError> {
        let mut reported: Option<&'static str> = None;
        let mut interval = self.store.poll_interval();
        loop {
            // Jitter, so that the replicas do not poll in step.
            let pause = interval.mul_f64(1.0 + 0.2 * rand::random::<f64>());
            tokio::select! {
                biased;
                () = stop.cancelled() => return Ok(()),
                () = sleep(pause) => {}
            }
            if issuer.check_clock().is_err() {
                // Only a response of the API server can show that the clocks agree again.
                self.store.invalidate();
            }
            let in_use = issuer.bundle();
            let reconciled = tokio::select! {
                biased;
                // Cancelling is safe, because each write takes effect as a whole or not at all.
                () = stop.cancelled() => return Ok(()),
                reconciled = self.reconcile(Some(&in_use)) => reconciled,
            };
            match reconciled {
                Ok(Reconciled { bundle, read }) => {
                    self.metrics.freshness.bundle_was_read();
                    if let Some(solved) = self.clear_problem(&mut reported) {
                        tracing::info!(solved, "stored trust bundle can be used again");
                    }
                    if bundle != *in_use {
                        self.replace_bundle(&issuer, bundle);
                    }
                    interval = match read {
                        Some(read) => self.rotate(read, &issuer).await,
                        // The ConfigMap was just repaired, so read again at once. A replica of another release may undo
                        // the repair before each regular poll, which would keep a rotation from ever advancing.
                        None if !interval.is_zero() => Duration::ZERO,
                        None => self.store.poll_interval(),
                    };
                }
                Err(error) => {
                    self.report_problem(&mut reported, &error);
                    // The interval is zero right after a write. Restore it, so that a failing read is not retried in a
                    // busy loop.
                    if interval.is_zero() {
                        interval = self.store.poll_interval();
                    }
                }
            }
        }
    }

    /// Takes the next step of a root rotation, if there is one. Returns the pause until the next check.
    async fn rotate(&mut self, read: Read, issuer: &Issuer) -> Duration {
        self.last_rotation = StoredRotation { command: None, ..read.snapshot.rotation.clone() };
        let interval = self.store.poll_interval();
        let Some(rotation) = &mut self.rotation else { return interval };
        if let Err(differ) = issuer.check_clock() {
            tracing::warn!(error = %differ, "root rotation waits until this node's clock matches the API server's");
            return interval;
        }
        match rotation.check(read, &issuer.bundle(), &self.store, &self.events).await {
            Ok(Checked::Written) => Duration::ZERO,
            Ok(Checked::InProgress) => interval.min(rotation.check_interval()),
            Ok(Checked::NoRotation) => interval,
            Err(error) => {
                tracing::warn!(error = %runtime::error_chain(&error), "root rotation failed, trying again");
                interval
            }
        }
    }

    fn replace_bundle(&self, issuer: &Issuer, bundle: Bundle) {
        tracing::info!(
            issuer_not_after = bundle.x509.issuer_not_after(),
            root_not_after = bundle.x509.root_not_after(),
            "trust bundle changed, signing with the new one"
        );
        self.metrics.changed.inc();
        self.metrics.show_bundle(&bundle.x509);
        issuer.replace(bundle);
        let message = "trust bundle changed: new certificates are signed with it";
        self.events.report(Severity::Normal, "TrustBundleChanged", message);
    }

    /// Removes the `reported` problem from the metrics, and returns its reason.
    fn clear_problem(&self, reported: &mut Option<&'static str>) -> Option<&'static str> {
        let reason = reported.take()?;
        self.metrics.bundle_problem.get_or_create(&Reason { reason }).set(0);
        Some(reason)
    }

    /// Reports a problem in the metrics, the log and an Event, unless it is of the same kind as the one last
    /// `reported`.
    fn report_problem(&self, reported: &mut Option<&'static str>, error: &ReconcileError) {
        let reason = match error {
            ReconcileError::Problem(problem) => problem.reason(),
            ReconcileError::Store(StoreError::Missing { .. }) => "missing",
            ReconcileError::Store(_) => "unreachable",
            ReconcileError::Generate(_)
            | ReconcileError::Contended
            | ReconcileError::JwtKey(_)
            | ReconcileError::NoExternalIssuer => "failed",
        };
        if *reported == Some(reason) {
            return;
        }
        self.clear_problem(reported);
        *reported = Some(reason);
        self.metrics.bundle_problem.get_or_create(&Reason { reason }).set(1);
        tracing::error!(
            reason,
            error = %runtime::error_chain(error),
            "stored trust bundle cannot be used, signing with the last valid one"
        );
        let message = format!("sentry signs with the last valid bundle: {}", runtime::error_chain(error));
        self.events.report(Severity::Warning, "TrustBundleUnusable", message);
    }

    /// Returns the stored bundle, after creating or restoring it if it is missing, and after repairing the ConfigMap.
    /// Fails if the stored material is incomplete or invalid. `in_use` is the bundle that this replica signs with, or
    /// `None` at startup.
    async fn reconcile(&self, in_use: Option<&Bundle>) -> Result<Reconciled, ReconcileError> {
        let (mut wait, mut conflicts) = (None::<Wait>, 0);
        while conflicts < MAX_CONFLICTS {
            let read = self.store.read().await?;
            // Restart the wait if the Secret has changed meanwhile, because a replica may have loaded what it
            // contained.
            wait = wait.filter(|wait| wait.secret_version.as_deref() == read.revision.of_secret());
            let replica = match in_use {
                Some(bundle) => ReplicaState::Running(bundle),
                None => ReplicaState::Starting {
                    waited: wait.as_ref().is_some_and(|wait| wait.since.elapsed() >= RESTORE_GRACE),
                    others_running: read.snapshot.is_bare() && self.store.another_replica_may_run().await,
                },
            };
            let written = match self.next_action(&read.snapshot, replica)? {
                Action::Refuse(problem) => return Err(problem.into()),
                Action::AwaitRestore => {
                    if wait.is_none() {
                        tracing::warn!("trust bundle is empty, waiting for a running replica to restore it");
                        let secret_version = read.revision.of_secret().map(str::to_owned);
                        wait = Some(Wait { secret_version, since: Instant::now() });
                    }
                    sleep(RESTORE_POLL).await;
                    continue;
                }
                Action::Adopt { bundle, repair_copy: false } => {
                    return Ok(Reconciled { bundle: *bundle, read: Some(read) });
                }
                Action::Adopt { bundle, repair_copy: true } => match self.repair_copy(read).await {
                    Ok(()) => return Ok(Reconciled { bundle: *bundle, read: None }),
                    Err(error) => Err(error),
                },
                Action::Create { x509, jwt } => {
                    if let (X509Source::New, JwtSource::Stored, Some(external)) = (x509, jwt, &self.options.external) {
                        Box::pin(external.attempt(read)).await?;
                        sleep(RESTORE_POLL).await;
                        continue;
                    }
                    let next = self.create(&read.snapshot, in_use, x509, jwt)?;
                    self.store.write(&next, read.revision).await
                }
            };
            match written {
                Ok(()) => self.metrics.changed.inc(),
                Err(StoreError::Conflict { object }) => {
                    conflicts += 1;
                    tracing::info!(object, "trust bundle was changed by another replica, reading it again");
                    continue;
                }
                Err(error) => return Err(error.into()),
            };
        }
        Err(ReconcileError::Contended)
    }

    /// Decides the next action. Before this replica adopts a new CA, that must also pass [`sign_and_verify`], which
    /// signs and verifies a test certificate.
    fn next_action(&self, snapshot: &Snapshot, replica: ReplicaState<'_>) -> Result<Action, ReconcileError> {
        let rules = JwtRules { algorithm: self.options.jwt_algorithm, key_id: self.options.jwt_key_id.as_deref() };
        let now = unix_now();
        let action = next_action(snapshot, replica, rules, now);
        if let Action::Adopt { bundle, .. } = &action
            && !matches!(replica, ReplicaState::Running(in_use) if in_use.x509 == bundle.x509)
        {
            sign_and_verify(&bundle.x509, &self.options.sentry, now)?;
        }
        Ok(action)
    }

    /// Updates the ConfigMap to match the Secret. A write conflict or a missing ConfigMap is an error. Any other
    /// failure is only logged: the bundle itself is valid, and the next poll tries again.
    async fn repair_copy(&self, read: Read) -> Result<(), StoreError> {
        match self.store.write_copy(&wanted_copy(&read.snapshot), read.revision).await {
            Ok(()) => tracing::info!("public copy of the trust bundle updated"),
            Err(error @ StoreError::Api { .. }) => tracing::warn!(
                error = %runtime::error_chain(&error),
                "public copy of the trust bundle cannot be updated"
            ),
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Returns `snapshot` with its missing X.509 and JWT material filled in from the sources `x509` and `jwt`.
    fn create(
        &self,
        snapshot: &Snapshot,
        in_use: Option<&Bundle>,
        x509: X509Source,
        jwt: JwtSource,
    ) -> Result<Snapshot, ReconcileError> {
        let mut next = snapshot.clone();
        next.reset = false;
        let stored = match x509 {
            X509Source::Stored => None,
            X509Source::InUse => {
                tracing::warn!("trust bundle was emptied, restoring the one in use");
                next.rotation = StoredRotation { command: next.rotation.command.take(), ..self.last_rotation.clone() };
                in_use.map(|bundle| bundle.x509.stored().clone())
            }
            // Only the JWT key is stored now; the external authority provides the issuer later. So keep the reset
            // annotation, which the write of that issuer removes.
            X509Source::New if self.options.external.is_some() => {
                next.reset = snapshot.reset;
                None
            }
            X509Source::New => {
                tracing::info!("Root and issuer certs not found: generating self signed CA");
                Some(generate_ca(&self.options.sentry, self.options.lifetimes, self.options.clock.now())?)
            }
        };
        if let Some(stored) = stored {
            next.anchors = stored.anchors;
            next.chain = stored.chain;
            next.key = stored.key;
        }
        self.create_jwt(&mut next, in_use, jwt)?;
        Ok(next)
    }

    fn create_jwt(
        &self,
        next: &mut Snapshot,
        in_use: Option<&Bundle>,
        source: JwtSource,
    ) -> Result<(), ReconcileError> {
        // Nothing is created if no tokens are issued.
        let Some(algorithm) = self.options.jwt_algorithm else { return Ok(()) };
        let (key, pem) = match source {
            JwtSource::Stored => return Ok(()),
            JwtSource::InUse => {
                if let Some(jwt) = in_use.and_then(|bundle| bundle.jwt.as_ref()) {
                    next.jwt_key.clone_from(&jwt.key_pem);
                    next.jwks.clone_from(&jwt.jwks_json);
                }
                return Ok(());
            }
            JwtSource::StoredKey => (PrivateKey::from_pem(&next.jwt_key)?, next.jwt_key.clone()),
            JwtSource::New => {
                tracing::info!("Generating JWT signing key and persisting to store");
                let key = crypto::new_key(algorithm.key_type())?;
                let pem = key.to_pkcs8_pem().into_bytes();
                (key, pem)
            }
        };
        let created = JwtBundle::of_key(key, pem, self.options.jwt_key_id.as_deref(), algorithm.name());
        next.jwt_key = created.key_pem;
        next.jwks = created.jwks_json;
        Ok(())
    }
}

/// The wait of a starting replica for a running one to restore the bundle.
struct Wait {
    /// `resourceVersion` of the Secret when the wait began.
    secret_version: Option<String>,
    since: Instant,
}

struct Reconciled {
    bundle: Bundle,
    /// The read of the store that the bundle came from. `None` if the ConfigMap needed a repair, which makes that read
    /// outdated.
    read: Option<Read>,
}
