//! `external-issuer.json`: what the replicas share about issuers from an external authority.
//!
//! A replica claims an attempt by a conditional write before it asks the authority, so that only one asks. The key of
//! the request is stored with the claim, so that any replica can use an answer that takes long.

use serde::{Deserialize, Serialize};

use super::issuer_failure::Failure;
use crate::core::bundle::certificate_id::CertificateId;
use crate::core::bundle::lineage::Lineage;
use crate::core::bundle::snapshot::Snapshot;

/// An issuer is renewed when this part of its time has passed.
const LIFE_PART: i64 = 3;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct IssuerRecord {
    /// The newest issuer from an authority, and the one before it, which signs until a move reaches the phase Sign.
    issuers: Vec<Obtained>,
    /// Until then, a replica is asking, or an answer is too fresh.
    pub claimed_until: i64,
    /// When a signed issuer that is too fresh can be used. The renewal is not overdue before.
    usable_at: i64,
    /// The end of the pause after a failure.
    pub retry_at: i64,
    /// Failed attempts in a row.
    pub failures: u32,
    /// Of the last attempt.
    pub failure: Option<Failure>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Obtained {
    id: CertificateId,
    /// Not its NotBefore, which authorities date back by different times.
    at: i64,
}

/// The times of an issuer from an external authority.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Renewal {
    pub obtained: i64,
    pub due: i64,
    /// The earliest end in its chain.
    pub end: i64,
}

impl IssuerRecord {
    /// Empty if none is stored, or if it cannot be read.
    pub fn of(snapshot: &Snapshot) -> Self {
        serde_json::from_slice(&snapshot.rotation.external).unwrap_or_default()
    }

    /// The times of the stored issuer; `None` if it is not from an external authority.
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

    /// The record after a success, which ends the request. `before`: the snapshot that did not have the issuer `new`.
    pub fn succeeded(before: &Snapshot, new: CertificateId, now: i64) -> Self {
        let signing = before.lineage().map(|lineage| lineage.issuer_id());
        let mut issuers = Self::of(before).issuers;
        issuers.retain(|issuer| Some(issuer.id) == signing);
        issuers.push(Obtained { id: new, at: now });
        Self { issuers, ..Self::default() }
    }

    /// The authority has signed, and its answer is fetched again at this time. Only the first attempt has that time
    /// before it is overdue, and only a stored issuer ends a failure. Otherwise each new wait would silence the alerts.
    #[must_use]
    pub fn waiting(self, until: i64) -> Self {
        let is_first = self.usable_at == 0 && self.failure.is_none();
        Self { claimed_until: until, usable_at: if is_first { until } else { self.usable_at }, ..self }
    }

    #[must_use]
    pub fn failed(self, failure: Failure, retry_at: i64) -> Self {
        Self { claimed_until: 0, retry_at, failures: self.failures.saturating_add(1), failure: Some(failure), ..self }
    }

    pub fn put(&self, snapshot: &mut Snapshot) {
        snapshot.rotation.external = serde_json::to_vec(self).expect("numbers and strings serialise");
    }
}
