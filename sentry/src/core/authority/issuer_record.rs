//! `external-issuer.json`: the state that sentry's replicas share about issuers from an external authority. It says
//! when each issuer was obtained, and how the current request is going. All times are Unix seconds.
//!
//! Before a replica asks the authority, it *claims* the attempt with a conditional write of this record, so that only
//! one replica asks. The private key of the request is stored with the claim, so that any replica can use an answer
//! that arrives late.

use serde::{Deserialize, Serialize};

use super::issuer_failure::Failure;
use crate::core::bundle::certificate_id::CertificateId;
use crate::core::bundle::lineage::Lineage;
use crate::core::bundle::snapshot::Snapshot;

/// An issuer is renewed when `1 / LIFE_PART` of its lifetime has passed.
const LIFE_PART: i64 = 3;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct IssuerRecord {
    /// The newest issuer from an authority, and the one that was signing when it arrived. During a root rotation, the
    /// older one keeps signing while the new root is being announced.
    issuers: Vec<Obtained>,
    /// No replica starts an attempt before this time, because one is asking already, or because the signed issuer is
    /// not yet valid by every clock.
    pub claimed_until: i64,
    /// When the newly signed issuer becomes usable, if its NotBefore was too recent for peers whose clocks are behind;
    /// otherwise 0. Until then, the renewal does not count as overdue.
    usable_at: i64,
    /// When the backoff after a failure ends.
    pub retry_at: i64,
    /// Failed attempts in a row.
    pub failures: u32,
    /// Why the last attempt failed; `None` if it did not.
    pub failure: Option<Failure>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Obtained {
    id: CertificateId,
    /// When sentry obtained the issuer. Its NotBefore is not used for this, because authorities backdate that by
    /// different amounts.
    at: i64,
}

/// The renewal schedule of an issuer from an external authority: when it was obtained, when it is due for renewal, and
/// when it expires.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Renewal {
    pub obtained: i64,
    pub due: i64,
    /// The earliest NotAfter among the issuer, its intermediates and its root.
    pub end: i64,
}

impl IssuerRecord {
    /// Reads the record from a snapshot. Returns the default if none is stored, or if it cannot be parsed.
    pub fn of(snapshot: &Snapshot) -> Self {
        serde_json::from_slice(&snapshot.rotation.external).unwrap_or_default()
    }

    /// The renewal schedule of the issuer that currently signs; `None` if that is not from an external authority.
    pub fn renewal_in(snapshot: &Snapshot) -> Option<Renewal> {
        let record: Self = serde_json::from_slice(&snapshot.rotation.external).ok()?;
        record.renewal(&snapshot.lineage()?)
    }

    pub fn renewal(&self, lineage: &Lineage) -> Option<Renewal> {
        let obtained = self.issuers.iter().find(|issuer| issuer.id == lineage.issuer_id())?.at;
        let end = lineage.end();
        let due = obtained.saturating_add(end.saturating_sub(obtained) / LIFE_PART);
        Some(Renewal { obtained, due: due.max(self.usable_at), end })
    }

    /// The record to store after the issuer `new` was obtained, with the claim and the failures cleared. `before` is
    /// the snapshot from before that issuer was added.
    pub fn succeeded(before: &Snapshot, new: CertificateId, now: i64) -> Self {
        let signing = before.lineage().map(|lineage| lineage.issuer_id());
        let mut issuers = Self::of(before).issuers;
        issuers.retain(|issuer| Some(issuer.id) == signing);
        issuers.push(Obtained { id: new, at: now });
        Self { issuers, ..Self::default() }
    }

    /// Records that the authority has signed, but that the issuer cannot be used before `until`. The answer is fetched
    /// again at that time.
    ///
    /// Only the first such wait postpones the renewal's due time, and only if no attempt has failed. A recorded failure
    /// stays until an issuer is stored. Otherwise each new wait would silence the alerts.
    #[must_use]
    pub fn waiting(self, until: i64) -> Self {
        let is_first = self.usable_at == 0 && self.failure.is_none();
        Self { claimed_until: until, usable_at: if is_first { until } else { self.usable_at }, ..self }
    }

    #[must_use]
    pub fn failed(self, failure: Failure, retry_at: i64) -> Self {
        Self { claimed_until: 0, retry_at, failures: self.failures.saturating_add(1), failure: Some(failure), ..self }
    }

    /// Writes the record into `snapshot`.
    pub fn put(&self, snapshot: &mut Snapshot) {
        snapshot.rotation.external = serde_json::to_vec(self).expect("numbers and strings serialise");
    }
}
