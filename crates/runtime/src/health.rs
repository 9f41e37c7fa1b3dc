//! The health of a service: ready while all its targets are ready.
//!
//! Each part of the service holds a [`Target`]. Dropping it means "not ready", so a part that has ended is never
//! reported as ready.
//!
//! The certificate's expiry is checked separately, and is not a target. New clients cannot connect after it, but
//! connected ones are still served, and a restart would not help.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use time::OffsetDateTime;

/// All targets of a process, and its certificate. Clones share them.
#[derive(Clone, Default)]
pub struct Health {
    targets: Arc<Mutex<BTreeMap<&'static str, bool>>>,
    certificate: Arc<OnceLock<NotAfter>>,
    member: Arc<OnceLock<IsReady>>,
}

type NotAfter = Box<dyn Fn() -> Option<i64> + Send + Sync>;
type IsReady = Box<dyn Fn() -> bool + Send + Sync>;

/// The readiness of one part of the service. Dropping it makes the part not ready for good.
#[derive(Debug)]
pub struct Target {
    name: &'static str,
    targets: Arc<Mutex<BTreeMap<&'static str, bool>>>,
}

impl Health {
    /// Creates a health state without targets, which counts as ready.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a target, which is not ready at first.
    pub fn target(&self, name: &'static str) -> Target {
        self.targets.lock().insert(name, false);
        Target { name, targets: Arc::clone(&self.targets) }
    }

    /// Whether all targets are ready.
    pub fn is_ready(&self) -> bool {
        self.targets.lock().values().all(|ready| *ready)
    }

    /// Names of the targets that are not ready.
    pub fn waiting_for(&self) -> Vec<&'static str> {
        self.targets.lock().iter().filter(|(_, ready)| !**ready).map(|(name, _)| *name).collect()
    }

    /// Registers the source of the certificate's expiry time. `not_after` returns the last valid second of the
    /// certificate that clients see, in Unix time. It is called on each readiness probe and each metrics scrape.
    pub fn certificate(&self, not_after: impl Fn() -> Option<i64> + Send + Sync + 'static) {
        let _first = self.certificate.set(Box::new(not_after));
    }

    /// Registers the extra readiness check of a Raft member. `is_ready` is called on each readiness probe, and returns
    /// whether a rolling update may go on to stop the next member.
    pub fn member(&self, is_ready: impl Fn() -> bool + Send + Sync + 'static) {
        let _first = self.member.set(Box::new(is_ready));
    }

    /// Runs the check from [`Health::member`]. Returns true if none is registered.
    pub(crate) fn is_ready_as_member(&self) -> bool {
        self.member.get().is_none_or(|is_ready| is_ready())
    }

    /// Seconds until the certificate expires, negative afterwards. `None` without a certificate.
    pub fn certificate_seconds(&self) -> Option<i64> {
        let not_after = self.certificate.get()?()?;
        Some(not_after.saturating_sub(OffsetDateTime::now_utc().unix_timestamp()))
    }
}

impl fmt::Debug for Health {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Health").field("waiting_for", &self.waiting_for()).finish_non_exhaustive()
    }
}

impl Target {
    /// Marks the part as ready.
    pub fn ready(&self) {
        self.set(true);
    }

    /// Marks the part as not ready.
    pub fn not_ready(&self) {
        self.set(false);
    }

    fn set(&self, ready: bool) {
        self.targets.lock().insert(self.name, ready);
    }
}

impl Drop for Target {
    fn drop(&mut self) {
        self.set(false);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_is_ready_only_while_every_target_is() {
        let health = Health::new();
        assert!(health.is_ready());
        let (first, second) = (health.target("first"), health.target("second"));
        first.ready();
        assert_eq!(health.waiting_for(), ["second"]);
        second.ready();
        assert!(health.is_ready());
        first.not_ready();
        assert!(!health.is_ready());
    }

    #[test]
    fn a_dropped_target_is_never_reported_as_up() {
        let health = Health::new();
        let target = health.target("part");
        target.ready();
        drop(target);
        assert_eq!(health.waiting_for(), ["part"]);
    }
}
