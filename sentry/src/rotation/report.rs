//! The Kubernetes Events and log lines that report the steps of a root rotation, and that warn when the user must act.

use runtime::events::Severity;

use crate::cluster_cache::AnchorWatch;
use crate::core::issuance::validity::date;
use crate::core::rotation::{Blocked, Change, NewRoot, Plan, PodCount, Trigger, View, moves};
use crate::events::Events;

const RESTART: &str = "kubectl dapr restart --all-namespaces";
const LEAVING: &str = "no external authority is configured any more, so sentry moves to a root of its own, and all \
    applications must restart. If that is a mistake, restore the values dapr_sentry.externalIssuer, which undoes the move";

pub(super) struct Reporter<'a> {
    /// The watch of all pods' trust anchors. `None` if no rotation is in progress, or if sidecars may run outside the
    /// cluster.
    pub pods: Option<&'a AnchorWatch>,
    pub events: &'a Events,
}

/// Counts the pods that do not trust `root`, according to the watch's cache.
pub(super) fn count_cached_pods(pods: Option<&AnchorWatch>, root: NewRoot) -> PodCount {
    pods.and_then(|pods| pods.pods_without(root)).map_or(PodCount::Unknown, |found| PodCount::Known(found.count))
}

/// Logs a warning if a CA that the user has provided expires within 30 days, and returns whether it did. There is no
/// Event, because a user may issue short-lived CAs on purpose.
pub(super) fn warn_of_users_ca(view: View<'_>) -> bool {
    let warn = |end: &i64| tracing::warn!(end = %date(*end), "your CA expires within 30 days: store a new one");
    view.near_end_of_users_ca().inspect(warn).is_some()
}

impl Reporter<'_> {
    /// Emits a warning if the user must act: the CA expires soon but cannot be rotated, pods are about to lose their
    /// connections, or sentry is migrating from an external root to its own. Returns whether it did.
    pub(super) fn warn(&self, plan: &Plan, view: View<'_>) -> bool {
        let note = if let Some(blocked) = plan.blocked {
            let why = match blocked {
                Blocked::PathLength => {
                    "its issuer's path length does not allow a rotation: store a new CA, then restart every sidecar"
                }
                Blocked::UserCa => {
                    "you provided it, or it is in the Helm values: store a new CA, or let sentry create one with the \
                     command start (the Secret's annotation dapr.io/ca-rotation, or the file ca-rotation)"
                }
            };
            format!("the CA expires soon and is not replaced, because {why}")
        } else if let (Some(at), Some(root)) = (plan.breaks_at, plan.root) {
            format!(
                "{} will lose their connections on {}. Before that, run `{RESTART}`",
                self.describe(plan.old_anchor_pods, root),
                date(at)
            )
        } else if moves::is_leaving(view) {
            LEAVING.into()
        } else {
            return false;
        };
        let reason = "RootRotationNeedsAction";
        tracing::warn!(reason, note, "root rotation needs an action");
        self.events.report(Severity::Warning, reason, note);
        true
    }

    /// Describes the pods that trust only the old root.
    fn describe(&self, old_anchor_pods: PodCount, root: NewRoot) -> String {
        let names = self.pods.and_then(|pods| pods.pods_without(root)).map(|pods| pods.names);
        match old_anchor_pods {
            PodCount::Unknown => "any sidecars that were started before the new root".into(),
            PodCount::Known(count) => {
                format!("{count} pods that trust only the old root ({})", names.unwrap_or_default().join(", "))
            }
        }
    }

    /// Reports a step that was just stored. `signing` names a Configuration that enables signed workflow histories, if
    /// the old root is kept for that reason.
    pub(super) fn report(&self, change: Change, root: Option<NewRoot>, signing: Option<&str>) {
        let pods = |left| root.map_or_else(String::new, |root| self.describe(left, root));
        let event = match change {
            Change::Announced(Trigger::Move) => (Severity::Warning, "RootRotationAnnounced", LEAVING.into()),
            Change::Announced(trigger) => {
                let why = if trigger == Trigger::Expiry { "because the CA expires soon" } else { "on command" };
                let note = format!("a new root was created {why}: old and new root are published");
                (Severity::Normal, "RootRotationAnnounced", note)
            }
            Change::Signing => (Severity::Normal, "RootRotationSigning", self.note_of_signing(root)),
            Change::SigningUnbridged => {
                let note = "the new issuer signs certificates, which pods with only the old root refuse: restart them";
                (Severity::Warning, "RootRotationSigning", note.into())
            }
            Change::Retired { left, forced: true } if left != PodCount::Known(0) => {
                let pods = pods(left);
                let note =
                    format!("the old root was removed early: {pods} cannot connect any more and must be restarted");
                (Severity::Warning, "RootRotationForced", note)
            }
            Change::Retired { .. } => {
                (Severity::Normal, "RootRotationDone", "the old root was removed: no pod needs it any more".into())
            }
            Change::Kept { left: left @ PodCount::Known(1..) } => {
                let pods = pods(left);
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
            Change::TakenBack => {
                (Severity::Normal, "RootRotationCancelled", "the new root is no longer configured".into())
            }
            Change::GivesWayAt(at) => (Severity::Warning, "RootRotationNeedsAction", gives_way(at)),
            Change::Resumed => (Severity::Normal, "RootRotationResumed", "the issuer is renewed again".into()),
            Change::GaveWay => {
                let note = "the rotation was cut short for the move to another root: pods that trust only the old \
                            root must be restarted";
                (Severity::Warning, "RootRotationForced", note.into())
            }
            Change::Abandoned => {
                let note = "another writer changed the trust bundle or the rotation's state: the rotation ended, and the bundle remains as it is".into();
                (Severity::Warning, "RootRotationAbandoned", note)
            }
            Change::Refused(why) => {
                (Severity::Warning, "RootRotationRefused", format!("the command ca-rotation was refused: {why}"))
            }
        };
        tell(self.events, event);
    }

    fn note_of_signing(&self, root: Option<NewRoot>) -> String {
        let text = "the new issuer signs certificates, which all running pods trust";
        match root.map(|root| (count_cached_pods(self.pods, root), root)) {
            None | Some((PodCount::Known(0), _)) => text.into(),
            Some((pods, root)) => format!("{text}: restart {} before the old root expires", self.describe(pods, root)),
        }
    }
}

/// The warning that nobody renews the issuer, so that the rotation will be cut short at the time `at`.
fn gives_way(at: i64) -> String {
    format!(
        "the current issuer is not renewed, because its authority is no longer configured. The move to the next root \
         begins on {} at the latest, and cuts off the pods that trust only the old root. Before that, restore the \
         values or run `{RESTART}`",
        date(at)
    )
}

/// The Event for a rotation that has ended with the old root still trusted. It is a warning if the Configuration
/// `signing` is the reason, because a user who began the rotation may have wanted to be rid of that root.
fn kept(signing: Option<&str>) -> (Severity, &'static str, String) {
    let Some(name) = signing else {
        let note = "the rotation has ended: the old root stays among the anchors for the histories of signed workflows";
        return (Severity::Normal, "RootRotationDone", note.into());
    };
    let note = format!(
        "the rotation has ended, but the old root stays trusted, because Configuration {name} enables \
         WorkflowHistorySigning. The command retire (the Secret's annotation dapr.io/ca-rotation, or the file \
         ca-rotation) removes the root; workflows that were signed under it then fail as tampered"
    );
    (Severity::Warning, "RootRotationKeptRoot", note)
}

/// Warns, after the command `retire`, that running sidecars trust the retired root until they restart.
pub(super) fn still_trusted(events: &Events) {
    let note = format!(
        "running sidecars trust the retired root until they restart, and new pods refuse sidecars whose certificates \
         chain to it. `{RESTART}` lists and restarts them. Workflows that were signed under that root then fail as \
         tampered"
    );
    tell(events, (Severity::Warning, "RetiredRootStillTrusted", note));
}

/// Logs the note, and publishes it as an Event.
fn tell(events: &Events, (severity, reason, note): (Severity, &'static str, String)) {
    match severity {
        Severity::Normal => tracing::info!(reason, note, "root rotation advanced"),
        Severity::Warning => tracing::error!(reason, note, "root rotation needs an action"),
    }
    events.report(severity, reason, note);
}
