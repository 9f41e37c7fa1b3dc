//! Leader election over a `coordination.k8s.io/v1` Lease. It follows client-go's rules, so that during an upgrade the
//! replicas of this control plane and upstream's elect a single leader between them.
//!
//! A leader that could not renew the Lease within the renew deadline gives up before others may take over.

use std::future::Future;
use std::pin::pin;
use std::time::Duration;

use k8s_openapi::api::coordination::v1::{Lease, LeaseSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime;
use k8s_openapi::jiff::Timestamp;
use kube::api::{ObjectMeta, PostParams};
use kube::{Api, Client};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_util::sync::CancellationToken;

use crate::BoxError;

/// How long the Lease stays valid after a renewal. This is client-go's default.
pub const LEASE_DURATION: Duration = Duration::from_secs(15);
/// A leader steps down if it could not renew the Lease for this long. This is client-go's default.
pub const RENEW_DEADLINE: Duration = Duration::from_secs(10);
/// Interval between attempts to acquire or renew the Lease, before jitter. This is client-go's default.
pub const RETRY_PERIOD: Duration = Duration::from_secs(2);

/// A candidate for a Lease.
pub struct LeaderElector {
    api: Api<Lease>,
    name: String,
    identity: String,
    leading: watch::Sender<bool>,
}

/// What a candidate does with the Lease that it read.
#[derive(Debug, PartialEq, Eq)]
enum Decision {
    /// This candidate holds the Lease.
    Renew,
    /// The Lease is free or expired.
    Take,
    /// Another candidate holds the Lease.
    Wait,
}

/// Decides what the candidate `identity` does with the Lease. Expiry is judged by `unchanged_for`, the time for which
/// this candidate has seen the Lease unchanged, so the clocks of other machines do not matter.
fn decide(identity: &str, holder: Option<&str>, unchanged_for: Duration, duration: Duration) -> Decision {
    match holder {
        Some(holder) if holder == identity => Decision::Renew,
        None | Some("") => Decision::Take,
        Some(_) if unchanged_for >= duration => Decision::Take,
        Some(_) => Decision::Wait,
    }
}

/// When the Lease last changed, as seen by this candidate.
struct Observed {
    version: Option<String>,
    since: Instant,
}

impl LeaderElector {
    /// Creates a candidate for the Lease `name`. `identity` must be unique to this process. The returned channel is
    /// `true` while this candidate is the leader.
    pub fn new(client: Client, namespace: &str, name: &str, identity: &str) -> (Self, watch::Receiver<bool>) {
        let (leading, leading_rx) = watch::channel(false);
        let lease = Self {
            api: Api::namespaced(client, namespace),
            name: name.to_owned(),
            identity: identity.to_owned(),
            leading,
        };
        (lease, leading_rx)
    }

    /// Takes part in the election until `stop`, then releases the Lease if this candidate leads.
    pub async fn run(self, stop: CancellationToken) -> Result<(), BoxError> {
        let mut observed = Observed { version: None, since: Instant::now() };
        let mut renewed = Instant::now();
        loop {
            let begun = Instant::now();
            let attempt = timeout(RENEW_DEADLINE / 2, self.attempt(&mut observed));
            match self.held_since(renewed, attempt).await {
                Ok(Ok(holds)) => {
                    renewed = begun;
                    self.set_leading(holds);
                }
                Ok(Err(error)) => tracing::warn!(
                    lease = self.name,
                    error = &error as &dyn std::error::Error,
                    "leader Lease cannot be read or written, retrying"
                ),
                Err(_) => tracing::warn!(
                    lease = self.name,
                    "API server did not answer a request for the leader Lease in time, retrying"
                ),
            }
            let pause = self.held_since(renewed, sleep(RETRY_PERIOD.mul_f64(rand::random_range(1.0..1.2))));
            if stop.run_until_cancelled(pause).await.is_none() {
                break;
            }
        }
        self.release().await;
        Ok(())
    }

    /// Awaits `wait`, and steps down if the renew deadline, counted from `renewed`, passes in the meantime.
    async fn held_since<T>(&self, renewed: Instant, wait: impl Future<Output = T>) -> T {
        let mut wait = pin!(wait);
        tokio::select! {
            biased;
            () = sleep_until(renewed + RENEW_DEADLINE) => self.set_leading(false),
            done = &mut wait => return done,
        }
        wait.await
    }

    fn set_leading(&self, leads: bool) {
        let changed = self.leading.send_if_modified(|leading| std::mem::replace(leading, leads) != leads);
        if changed {
            tracing::info!(lease = self.name, identity = self.identity, leads, "leadership changed");
        }
    }

    /// Tries once to acquire or renew the Lease. Returns whether this candidate holds it now.
    async fn attempt(&self, observed: &mut Observed) -> Result<bool, kube::Error> {
        let Some(mut object) = self.api.get_opt(&self.name).await? else {
            return self.create().await;
        };
        if object.metadata.resource_version != observed.version {
            *observed = Observed { version: object.metadata.resource_version.clone(), since: Instant::now() };
        }
        let spec = object.spec.get_or_insert_default();
        let duration =
            spec.lease_duration_seconds.and_then(|s| u64::try_from(s).ok()).map_or(LEASE_DURATION, Duration::from_secs);
        let decision = decide(&self.identity, spec.holder_identity.as_deref(), observed.since.elapsed(), duration);
        if decision == Decision::Wait {
            return Ok(false);
        }
        let now = MicroTime(Timestamp::now());
        if decision == Decision::Take {
            spec.acquire_time = Some(now.clone());
            spec.lease_transitions = Some(spec.lease_transitions.unwrap_or(0) + 1);
        }
        spec.holder_identity = Some(self.identity.clone());
        spec.lease_duration_seconds = Some(seconds(LEASE_DURATION));
        spec.renew_time = Some(now);
        self.replace(&object).await
    }

    /// Writes the Lease back. Returns `Ok(false)` on a conflict, which means that another candidate wrote it first.
    async fn replace(&self, object: &Lease) -> Result<bool, kube::Error> {
        match self.api.replace(&self.name, &PostParams::default(), object).await {
            Ok(_) => Ok(true),
            Err(kube::Error::Api(status)) if status.code == 409 => Ok(false),
            Err(error) => Err(error),
        }
    }

    async fn create(&self) -> Result<bool, kube::Error> {
        let now = MicroTime(Timestamp::now());
        let object = Lease {
            metadata: ObjectMeta { name: Some(self.name.clone()), ..ObjectMeta::default() },
            spec: Some(LeaseSpec {
                holder_identity: Some(self.identity.clone()),
                lease_duration_seconds: Some(seconds(LEASE_DURATION)),
                acquire_time: Some(now.clone()),
                renew_time: Some(now),
                lease_transitions: Some(0),
                ..LeaseSpec::default()
            }),
        };
        match self.api.create(&PostParams::default(), &object).await {
            Ok(_) => Ok(true),
            Err(kube::Error::Api(status)) if status.code == 409 => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Releases the Lease if this candidate holds it, so that another one can take over without waiting for it to
    /// expire.
    async fn release(&self) {
        if !*self.leading.borrow() {
            return;
        }
        self.set_leading(false);
        let released = async {
            let Some(mut object) = self.api.get_opt(&self.name).await? else { return Ok(false) };
            let spec = object.spec.get_or_insert_default();
            if spec.holder_identity.as_deref() != Some(&self.identity) {
                return Ok(false);
            }
            spec.holder_identity = Some(String::new());
            spec.lease_duration_seconds = Some(1);
            self.replace(&object).await
        };
        match timeout(RETRY_PERIOD, released).await {
            Ok(Ok(_)) => {}
            Ok(Err(error)) => tracing::warn!(
                lease = self.name,
                error = &error as &dyn std::error::Error,
                "leader Lease cannot be released"
            ),
            Err(_) => tracing::warn!(lease = self.name, "leader Lease could not be released in time"),
        }
    }
}

fn seconds(duration: Duration) -> i32 {
    i32::try_from(duration.as_secs()).unwrap_or(i32::MAX)
}

#[cfg(test)]
mod tests;
