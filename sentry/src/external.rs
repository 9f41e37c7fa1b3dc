//! Gets issuer certificates from an external authority (OpenBao, Vault or cert-manager), and stores them.
//! [`crate::core::external`] decides when and how.
//!
//! This task only writes the store. [`crate::bundle_reconciler`] then adopts the bundle like any other, so a slow or
//! broken authority never delays a signature.

pub mod authority;
mod cert_manager;
pub mod config;
mod openbao;
mod report;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use arc_swap::ArcSwap;
use kube::Client;
use parking_lot::Mutex;
use runtime::{Backoff, BoxError, CancellationToken};
use tokio::time::{sleep, timeout};

use crate::clock::ApiClock;
use crate::core::authority::issuer_failure::{Cause, Failure};
use crate::core::authority::issuer_record::IssuerRecord;
use crate::core::bundle::snapshot::Snapshot;
use crate::core::bundle::{StoredX509, X509Bundle};
use crate::core::external::{self, Adoption};
use crate::core::issuance::dns_names::{ClusterNames, all_dns_names};
use crate::core::issuance::profile::issuer_request;
use crate::core::keys::{KeyType, PrivateKey};
use crate::core::rotation::{self, RENEW, Successor, Trigger};
use crate::crypto;
use crate::events::Events;
use crate::issuer::sign_and_verify_with;
use crate::metrics::Metrics;
use crate::new_ca::bridged;
use crate::store::{Read, Store, StoreError};
use authority::{Answer, Authority, Request};
use cert_manager::CertManager;
use config::{ExternalConfig, Provider};
use openbao::OpenBao;
use report::Stored;

/// Time limit for the authority's answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);
/// How long, in seconds, a replica's claim on an attempt keeps the other replicas from asking. It covers the wait for
/// the answer and the write that stores it.
const CLAIM_SECS: i64 = 50;
/// Max number of attempts to store an answer, because the write may conflict with other writes of the Secret.
const WRITES: u32 = 5;

/// Creates the client for the configured authority. `skew` is the allowed clock skew. `cluster` is a Kubernetes client
/// with sentry's namespace, or `None` in standalone mode. The error names the flag that is wrong.
pub fn authority_of(
    provider: &Provider,
    skew: Duration,
    cluster: Option<(&Client, &str)>,
) -> Result<Box<dyn Authority>, String> {
    match provider {
        Provider::OpenBao(config) => Ok(Box::new(OpenBao::new(config.clone(), skew)?)),
        Provider::CertManager(issuer) => {
            let (client, namespace) = cluster.ok_or("--cert-manager-issuer-name needs --mode=kubernetes")?;
            Ok(Box::new(CertManager::new(client.clone(), namespace, issuer.clone())))
        }
    }
}

pub struct ExternalOptions {
    pub config: Arc<ExternalConfig>,
    pub authority: Box<dyn Authority>,
    /// Sentry's SPIFFE ID and the cluster domain. They determine the DNS names that a new issuer's name constraints
    /// must permit.
    pub names: Arc<ArcSwap<ClusterNames>>,
    pub clock: ApiClock,
    /// The allowed clock skew.
    pub skew: Duration,
}

pub struct ExternalIssuer {
    options: ExternalOptions,
    store: Store,
    metrics: Metrics,
    events: Events,
    /// Whether this process has asked the authority yet. Its first attempt skips the backoff from earlier failures,
    /// because it may have been started with corrected settings.
    has_asked: AtomicBool,
    /// Why the switch to a new root was blocked at the last check, if it was. It is kept so that each reason is
    /// reported only once.
    refused: Mutex<Option<Failure>>,
}

impl std::fmt::Debug for ExternalIssuer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ExternalIssuer").finish_non_exhaustive()
    }
}

/// The result of a successful request to the authority. `Later` means that the issuer is signed, but that peers with
/// slow clocks would not accept it for another `secs` seconds.
enum Obtained {
    /// A bundle with the new issuer, verified and ready for use.
    Bundle(Box<X509Bundle>),
    Later {
        secs: i64,
    },
}

impl ExternalIssuer {
    pub fn new(options: ExternalOptions, store: Store, metrics: Metrics, events: Events) -> Self {
        Self { options, store, metrics, events, has_asked: AtomicBool::new(false), refused: Mutex::default() }
    }

    /// Renews the issuer whenever that is due, until `stop`.
    pub async fn run(self: Arc<Self>, stop: CancellationToken) -> Result<(), BoxError> {
        let checks = async {
            loop {
                self.check().await;
                sleep(self.store.poll_interval().mul_f64(1.0 + 0.2 * rand::random::<f64>())).await;
            }
        };
        stop.run_until_cancelled(checks).await;
        Ok(())
    }

    /// Reads the store, and asks for an issuer if it needs one.
    pub async fn check(&self) {
        // Ignore a failed read, because the bundle reconciler reports that.
        let Ok(read) = self.store.read().await else { return };
        let now = self.options.clock.now();
        let needs = external::needs_issuer(&read.snapshot, &self.options.config.policy, now);
        let refused = needs.clone().err();
        let is_news = std::mem::replace(&mut *self.refused.lock(), refused.clone()) != refused;
        self.show(&read.snapshot);
        match needs {
            Ok(true) => {
                if let Err(error) = Box::pin(self.attempt(read)).await {
                    tracing::warn!(error = %runtime::error_chain(&error), "issuer cannot be stored, trying again");
                }
            }
            Err(failure) if is_news => report::failure(&self.events, &failure, &read.snapshot, now),
            Ok(false) | Err(_) => {}
        }
    }

    /// Claims the attempt with a conditional write, asks the authority once, and stores the issuer or the failure. Does
    /// nothing while an earlier claim lasts. It also does nothing during the backoff after a failure, unless this is
    /// the first attempt of the process or the user has given the command `renew`.
    pub async fn attempt(&self, read: Read) -> Result<(), StoreError> {
        let (mut record, now) = (IssuerRecord::of(&read.snapshot), self.options.clock.now());
        let is_commanded = read.snapshot.rotation.command.as_deref() == Some(RENEW);
        let pauses = now < record.retry_at && self.has_asked.load(Ordering::Relaxed) && !is_commanded;
        if now < record.claimed_until || pauses {
            return Ok(());
        }
        let requested = PrivateKey::from_pem(&read.snapshot.rotation.requested_key).ok().filter(|_| !is_commanded);
        // Every authority accepts P-256, and every release of upstream's sentry loads it.
        let key = requested.map_or_else(|| crypto::new_key(KeyType::P256), Ok);
        let Ok(key) = key.inspect_err(|error| tracing::error!(%error, "cannot generate a key for the new issuer"))
        else {
            return Ok(());
        };
        let mut claim = read.snapshot;
        claim.rotation.requested_key = key.to_pkcs8_pem().into_bytes();
        claim.rotation.command.take_if(|_| is_commanded);
        record.claimed_until = now + CLAIM_SECS;
        record.put(&mut claim);
        match self.store.write(&claim, read.revision).await {
            Err(StoreError::Conflict { .. }) => return Ok(()),
            written => written?,
        }
        self.has_asked.store(true, Ordering::Relaxed);
        let outcome = self.ask(&key, &claim).await;
        let mut writes = 1;
        loop {
            match self.finish(&claim.rotation.requested_key, &outcome).await {
                Err(StoreError::Conflict { .. }) if writes < WRITES => writes += 1,
                finished => return finished,
            }
        }
    }

    async fn ask(&self, key: &PrivateKey, stored: &Snapshot) -> Result<Obtained, Failure> {
        let ExternalOptions { config, authority, clock, skew, .. } = &self.options;
        let skew = i64::try_from(skew.as_secs()).unwrap_or_default();
        let request = Request {
            csr: issuer_request(key).map_err(|error| Failure::new(Cause::Failed, error))?,
            key: key.public().clone(),
            valid_since: external::valid_since(stored, skew, clock.now()),
            lifetime: config.lifetime_text.clone(),
        };
        let silent =
            |_| Failure::new(Cause::Unavailable, format!("the authority did not answer within {ANSWER_TIMEOUT:?}"));
        let chain = match timeout(ANSWER_TIMEOUT, authority.sign(&request)).await.map_err(silent)?? {
            Answer::Chain(chain) => chain,
            // Allow one skew for the normal wait, and another for an authority whose clock is ahead. A longer wait
            // means that a clock is wrong.
            Answer::TooFresh { chain, by_secs } if by_secs <= 2 * skew + CLAIM_SECS => {
                self.accept(&chain, key, clock.now() + by_secs)?;
                return Ok(Obtained::Later { secs: by_secs });
            }
            Answer::TooFresh { by_secs, .. } => {
                return Err(Failure::unusable(format!("the certificate becomes valid only in {by_secs}s")));
            }
        };
        Ok(Obtained::Bundle(Box::new(self.accept(&chain, key, clock.now())?)))
    }

    /// Builds a bundle from the authority's answer, and checks that it is usable at the time `now`.
    fn accept(&self, chain: &str, key: &PrivateKey, now: i64) -> Result<X509Bundle, Failure> {
        let new = self.options.config.policy.roots.read_answer(chain, key, now)?;
        self.verify(&new, now).map_err(Failure::unusable)?;
        Ok(new)
    }

    /// Signs and verifies test certificates with the bundle: one without DNS names, and one for each DNS name of the
    /// control plane. The issuer's name constraints may exclude such a name, which would make that service unreachable.
    fn verify(&self, bundle: &X509Bundle, now: i64) -> Result<(), String> {
        let names = self.options.names.load();
        sign_and_verify_with(bundle, &names.sentry, &[], now)?;
        all_dns_names(&names).into_iter().try_for_each(|name| {
            sign_and_verify_with(bundle, &names.sentry, std::slice::from_ref(&name), now)
                .map_err(|why| format!("it must permit the DNS name {name}: {why}"))
        })
    }

    /// Stores the answer to the request for `key`, or its failure. Does nothing if that is no longer the pending
    /// request.
    async fn finish(&self, key: &[u8], answer: &Result<Obtained, Failure>) -> Result<(), StoreError> {
        let Read { snapshot, revision } = self.store.read().await?;
        if snapshot.rotation.requested_key != key {
            return Ok(());
        }
        let now = self.options.clock.now();
        let adopted = match answer {
            Ok(Obtained::Bundle(new)) => self.adopt(&snapshot, new, now),
            Ok(Obtained::Later { secs }) => {
                let mut next = snapshot.clone();
                IssuerRecord::of(&snapshot).waiting(now + secs).put(&mut next);
                tracing::info!(seconds = secs, "new issuer is signed, waiting until it is valid despite clock skew");
                return self.store.write(&next, revision).await;
            }
            Err(failure) => Err(failure.clone()),
        };
        let (next, outcome) = match adopted {
            Ok(None) => return Ok(()),
            Ok(Some((next, stored))) => (next, Ok(stored)),
            Err(failure) => {
                let (mut next, record) = (snapshot.clone(), IssuerRecord::of(&snapshot));
                let retry_at = now + self.pause_after(record.failures.saturating_add(1));
                record.failed(failure.clone(), retry_at).put(&mut next);
                (next, Err(failure))
            }
        };
        self.store.write(&next, revision).await?;
        self.show(&next);
        match outcome {
            Ok(stored) => report::success(&self.events, stored, &next),
            Err(failure) => report::failure(&self.events, &failure, &next, now),
        }
        Ok(())
    }

    /// The backoff in seconds after this many consecutive failures. It doubles from 5 s up to ten minutes, but is at
    /// most a thirtieth of the issuer's lifetime, so that a short-lived issuer still gets many attempts.
    fn pause_after(&self, failures: u32) -> i64 {
        let longest = (self.options.config.lifetime / 30).min(Duration::from_mins(10));
        let pause = Backoff { first: Duration::from_secs(5), longest }.after(failures);
        i64::try_from(pause.as_secs()).unwrap_or_default()
    }

    /// Returns the snapshot to store with the new issuer, and the kind of change to report. `None` if the issuer is no
    /// longer needed.
    fn adopt(&self, snapshot: &Snapshot, new: &X509Bundle, now: i64) -> Result<Option<(Snapshot, Stored)>, Failure> {
        let policy = &self.options.config.policy;
        let record = IssuerRecord::succeeded(snapshot, new.issuer_id(), now);
        let (mut next, stored) = match external::adopt(snapshot, new, policy, now)? {
            Adoption::Discard => return Ok(None),
            Adoption::Replace(next) => (*next, Stored::Issuer),
            Adoption::Return(next) => (*next, Stored::Return),
            Adoption::Announced(next) => (*next, Stored::AnnouncedIssuer),
            Adoption::Move(from) => {
                let (mut from, old) = *from;
                record.put(&mut from);
                let (successor, stored) = match self.bridge(new, &old, now) {
                    Ok(successor) => (successor, Stored::BridgedMove),
                    Err(_) if policy.allows_outage => (Successor::from(new.stored().clone()), Stored::UnbridgedMove),
                    Err(why) => (Successor::from(new.stored().clone()), Stored::WaitingMove { why }),
                };
                (rotation::announce(&from, &old, &successor, Trigger::Move, now), stored)
            }
        };
        next.rotation.requested_key.clear();
        record.put(&mut next);
        Ok(Some((next, stored)))
    }

    /// Cross-signs the new root with the old issuer. Fails unless a sidecar that trusts only the old root would accept
    /// the resulting chain.
    fn bridge(&self, new: &X509Bundle, old: &X509Bundle, now: i64) -> Result<Successor, String> {
        let successor = bridged(new, old).map_err(|error| error.to_string())?;
        let anchors = old.lineage().root().pem().into_bytes();
        let seen_by_old = StoredX509 { anchors, chain: successor.chain.clone(), key: successor.key.clone() };
        self.verify(&X509Bundle::load(seen_by_old, now).map_err(|error| error.to_string())?, now)?;
        Ok(successor)
    }

    /// Updates the metrics of the issuer's renewal.
    fn show(&self, snapshot: &Snapshot) {
        let failure = self.refused.lock().clone().or(IssuerRecord::of(snapshot).failure);
        self.metrics.renewal.show(IssuerRecord::renewal_in(snapshot), failure.map(|failure| failure.cause));
    }
}
