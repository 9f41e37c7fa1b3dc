//! Reports the result of a request to the external authority, as a Kubernetes Event and a log line.
//!
//! A *move* is a CA migration: a root rotation to the authority's root. A *bridge* is a cross-signed certificate for
//! that root, signed by the old issuer, through which pods that trust only the old root accept the new issuer.

use runtime::events::Severity;

use crate::core::authority::issuer_failure::Failure;
use crate::core::authority::issuer_record::IssuerRecord;
use crate::core::bundle::snapshot::Snapshot;
use crate::core::issuance::validity::date;
use crate::events::Events;

/// What storing a new issuer from the authority has changed. In the normal case, `Issuer`, it signs at once.
#[derive(Debug, Clone)]
pub enum Stored {
    Issuer,
    /// A move with a bridge has begun.
    BridgedMove,
    /// A move without a bridge has begun. It does not wait for pods, because the user allows an outage.
    UnbridgedMove,
    /// A move without a bridge has begun, and waits until all pods have restarted. `why` says why sidecars would refuse
    /// a bridge.
    WaitingMove {
        why: String,
    },
    /// The next issuer of a waiting move was renewed. It does not sign yet.
    AnnouncedIssuer,
    /// A move was rolled back, and an issuer below the former root signs again.
    Return,
}

pub fn success(events: &Events, stored: Stored, snapshot: &Snapshot) {
    let announced = "the external root is published beside the old one, and its issuer signs soon";
    let (severity, reason, note) = match stored {
        Stored::Issuer => {
            let until = IssuerRecord::renewal_in(snapshot).map_or_else(String::new, |renewal| {
                format!(": it is valid until {}, and is renewed on {}", date(renewal.end), date(renewal.due))
            });
            (Severity::Normal, "IssuerRenewed", format!("the external authority signed a new issuer{until}"))
        }
        Stored::BridgedMove => (Severity::Normal, "RootRotationAnnounced", announced.to_owned()),
        Stored::WaitingMove { why } => {
            let note = format!(
                "the external root is published beside the old one. Pods with only the old root would refuse its \
                 certificates ({why}), so the new issuer signs only after those pods have been restarted"
            );
            (Severity::Warning, "RootRotationAnnounced", note)
        }
        Stored::AnnouncedIssuer => (
            Severity::Normal,
            "IssuerRenewed",
            "the new root's issuer was renewed; it signs only after all pods have been restarted".into(),
        ),
        Stored::Return => {
            let note = "the move is undone: an issuer below the former root signs again, and no pod needs a restart";
            (Severity::Normal, "RootRotationReturned", note.into())
        }
        Stored::UnbridgedMove => {
            let note = format!("{announced}. That cuts off the pods that have only the old root: restart them now");
            (Severity::Warning, "RootRotationAnnounced", note)
        }
    };
    tracing::info!(reason, note, "issuer from the external authority stored");
    events.report(severity, reason, note);
}

pub fn failure(events: &Events, failure: &Failure, snapshot: &Snapshot, now: i64) {
    let lasts = match snapshot.lineage().map(|lineage| lineage.end()) {
        Some(end) if end < now => format!("The stored issuer expired on {}", date(end)),
        Some(end) => format!("The stored issuer signs until {}", date(end)),
        None => "Sentry cannot start without an issuer".into(),
    };
    let note = format!("no new issuer: {failure}. {lasts}");
    tracing::warn!(reason = failure.cause.reason(), note, "no issuer from the external authority");
    events.report(Severity::Warning, "IssuerNotRenewed", note);
}
