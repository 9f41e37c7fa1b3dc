//! Decides how a replica reconciles the stored trust bundle with the one that it uses.
//!
//! The Secret (or the directory, in standalone mode) is authoritative, and the ConfigMap is a copy that is repaired
//! from it. Partial, contradictory or invalid material is refused, not overwritten. If the Secret was emptied, a
//! running replica writes its bundle back. A starting replica first waits for that if the ConfigMap still has anchors
//! or another replica may be running, and only then creates a new CA. The annotation `dapr.io/ca-reset` skips both the
//! restore and the wait.
//!
//! A write fails if the Secret has changed since it was read. The replica then decides again.

use crate::core::bundle::error::BundleError;
use crate::core::bundle::snapshot::{PublicCopy, Snapshot};
use crate::core::bundle::{Bundle, X509Bundle};
use crate::core::issuance::validity::date;
use crate::core::keys::KeyType;
use crate::core::rotation;
use crate::core::rotation::removed_roots;
use crate::core::tokens::jwks::{JwksError, JwtBundle};
use crate::core::tokens::jwt::Algorithm;

/// State of this replica.
#[derive(Debug, Clone, Copy)]
pub enum ReplicaState<'a> {
    /// The replica has no bundle yet.
    Starting {
        /// Whether it has already waited long enough for a running replica to restore a lost bundle.
        waited: bool,
        /// Whether another replica may have a bundle, because one is ready or because the pods cannot be listed.
        others_running: bool,
    },
    /// The replica signs with this bundle.
    Running(&'a Bundle),
}

/// The configured algorithm and key id, which the stored JWT key and key set must match.
#[derive(Debug, Clone, Copy)]
pub struct JwtRules<'a> {
    /// The algorithm that signs JWTs; `None` if sentry issues none.
    pub algorithm: Option<Algorithm>,
    pub key_id: Option<&'a str>,
}

/// Why stored material cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Problem {
    #[error("trust bundle is incomplete: {} missing or empty; restore the value, or empty all three to get a new CA", .missing.join(", "))]
    Partial { missing: Vec<&'static str> },
    #[error("failed to verify CA bundle: {0}")]
    Invalid(#[from] BundleError),
    /// A test certificate signed with this CA failed the verification that the control-plane services use.
    #[error("failed to verify CA bundle: the control plane would refuse its certificates: {reason}")]
    Unaccepted { reason: String },
    #[error("JWT material is incomplete: jwt.key missing or empty while jwks.json is there")]
    PartialJwt,
    #[error("failed to verify JWKS: jwks.json is empty: give it the key set of jwt.key, or remove it to have it made")]
    BlankJwks,
    #[error("failed to verify JWKS: {0}")]
    InvalidJwt(#[from] JwksError),
    #[error(
        "JWT signing key is incompatible with algorithm {algorithm}: it requires a {wanted:?} key, but got {found:?}"
    )]
    IncompatibleJwt { algorithm: &'static str, wanted: KeyType, found: KeyType },
}

impl Problem {
    /// Value of the label `reason` of the metric `dapr_sentry_bundle_problem`.
    pub fn reason(&self) -> &'static str {
        match self {
            Self::Partial { .. } => "partial",
            Self::Invalid(BundleError::Expired) => "expired",
            Self::Invalid(_) | Self::Unaccepted { .. } => "invalid",
            Self::PartialJwt => "partial_jwt",
            Self::BlankJwks | Self::InvalidJwt(_) | Self::IncompatibleJwt { .. } => "invalid_jwt",
        }
    }
}

#[derive(Debug, PartialEq)]
pub enum Action {
    /// Sign with the stored bundle. If `repair_copy` is set, the ConfigMap differs from it and must be updated first.
    Adopt { bundle: Box<Bundle>, repair_copy: bool },
    /// Fill in the missing parts from these sources, store the result, and then decide again.
    Create { x509: X509Source, jwt: JwtSource },
    /// The store is empty, but a running replica may still restore the bundle. Wait, and then decide again.
    AwaitRestore,
    /// Change nothing. A running replica keeps its bundle; a starting one fails, unless it can wait for an external
    /// authority to renew an expired issuer.
    Refuse(Problem),
}

/// Where the anchors, issuer chain and issuer key that are to be stored come from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum X509Source {
    /// Keep the stored values.
    Stored,
    /// The bundle that this replica uses.
    InUse,
    /// A new CA, which this replica creates, or obtains from the external authority if one is configured.
    New,
}

/// Where the JWT signing key and key set that are to be stored come from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum JwtSource {
    /// Keep the stored values, even if there are none.
    Stored,
    /// The values that this replica uses.
    InUse,
    /// Keep the key and create its key set.
    StoredKey,
    /// A new key and key set.
    New,
}

/// Returns the next action. If it changes the store, the replica reads the store again afterwards.
pub fn next_action(snapshot: &Snapshot, replica: ReplicaState<'_>, rules: JwtRules<'_>, now: i64) -> Action {
    match (x509_source(snapshot, replica), jwt_source(snapshot, replica, rules)) {
        (Err(action), _) => action,
        (_, Err(problem)) => Action::Refuse(problem),
        (Ok(X509Source::Stored), Ok(JwtSource::Stored)) => adopt(snapshot, rules, now),
        (Ok(x509), Ok(jwt)) => {
            // Add no JWT material to a store whose CA is invalid.
            if x509 == X509Source::Stored
                && let Err(error) = X509Bundle::load(snapshot.x509(), now)
            {
                return Action::Refuse(error.into());
            }
            Action::Create { x509, jwt }
        }
    }
}

/// Decides where the X.509 part comes from. If the replica must wait or refuse instead, that action is returned as the
/// error.
fn x509_source(snapshot: &Snapshot, replica: ReplicaState<'_>) -> Result<X509Source, Action> {
    let missing = snapshot.missing();
    if missing.is_empty() {
        return Ok(X509Source::Stored);
    }
    if missing.len() < 3 {
        return Err(Action::Refuse(Problem::Partial { missing }));
    }
    if snapshot.reset {
        return Ok(X509Source::New);
    }
    match replica {
        ReplicaState::Running(_) => Ok(X509Source::InUse),
        ReplicaState::Starting { waited, others_running } => {
            let was_published = snapshot.copy.as_ref().is_some_and(|copy| !copy.anchors.is_empty());
            if (was_published || others_running) && !waited { Err(Action::AwaitRestore) } else { Ok(X509Source::New) }
        }
    }
}

fn jwt_source(snapshot: &Snapshot, replica: ReplicaState<'_>, rules: JwtRules<'_>) -> Result<JwtSource, Problem> {
    match (snapshot.jwt_key.is_empty(), snapshot.jwks.is_empty()) {
        (false, false) => {
            load_jwt(snapshot, rules)?;
            Ok(JwtSource::Stored)
        }
        _ if rules.algorithm.is_none() => Ok(JwtSource::Stored),
        (true, true) => match replica {
            ReplicaState::Running(Bundle { jwt: Some(_), .. }) if !snapshot.reset => Ok(JwtSource::InUse),
            _ => Ok(JwtSource::New),
        },
        (false, true) if snapshot.has_blank_jwks => Err(Problem::BlankJwks),
        (false, true) => Ok(JwtSource::StoredKey),
        (true, false) => Err(Problem::PartialJwt),
    }
}

fn adopt(snapshot: &Snapshot, rules: JwtRules<'_>, now: i64) -> Action {
    let x509 = match X509Bundle::load(snapshot.x509(), now) {
        Ok(x509) => x509,
        Err(error) => return Action::Refuse(error.into()),
    };
    let whole_jwt = !snapshot.jwt_key.is_empty() && !snapshot.jwks.is_empty();
    let jwt = whole_jwt.then(|| load_jwt(snapshot, rules)).transpose();
    match jwt {
        Ok(jwt) => Action::Adopt {
            repair_copy: snapshot.copy.as_ref().is_some_and(|copy| *copy != wanted_copy(snapshot)),
            bundle: Box::new(Bundle { x509, jwt }),
        },
        Err(problem) => Action::Refuse(problem),
    }
}

/// The content that the ConfigMap should have, given the content of the Secret.
pub fn wanted_copy(snapshot: &Snapshot) -> PublicCopy {
    let jwks = if snapshot.jwt_key.is_empty() { Vec::new() } else { snapshot.jwks.clone() };
    PublicCopy {
        anchors: snapshot.anchors.clone(),
        jwks,
        old_root_end: rotation::old_root_end(snapshot).map(date),
        retired_roots: removed_roots::published(snapshot),
    }
}

fn load_jwt(snapshot: &Snapshot, rules: JwtRules<'_>) -> Result<JwtBundle, Problem> {
    let bundle = JwtBundle::load(snapshot.jwt_key.clone(), snapshot.jwks.clone(), rules.key_id)?;
    let found = bundle.key.public().key_type();
    match rules.algorithm {
        Some(algorithm) if algorithm.key_type() != found => {
            Err(Problem::IncompatibleJwt { algorithm: algorithm.name(), wanted: algorithm.key_type(), found })
        }
        _ => Ok(bundle),
    }
}
