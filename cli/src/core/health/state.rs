//! Classifies the failing requests to one target. It finds the log lines about them, and distinguishes real errors from
//! expected failures, such as a missing optional secret or the retries of one bad message.

use std::collections::BTreeSet;

use super::peers::Target;
use super::secrets;
use super::subject::{GRACE, RECENT, Running, Subject};
use super::symptom::{Extent, FAILURES, PAUSE, REPEATS, Streak};
use crate::core::facts::log::{Line, has_phrase};
use crate::core::jobs::INTERNAL;
use crate::core::traffic::{Kind, Peer};

/// Substrings of daprd's log lines about deliveries of messages to the app.
pub const DELIVERIES: [&str; 3] = ["pub/sub event", "subscribed message", "bulk subscribe"];
/// Phrases that mark an error as an expected failure.
const NORMAL: [&str; 8] =
    ["etag", "not found", "not exist", "no such key", "code 404", "code 409", "drop status", "dropping expired"];

/// The classification of the failing requests to one target.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum State {
    /// A fault: the target is known to be unavailable, or requests persistently end in errors and none succeeds.
    Broken,
    /// Requests fail persistently, but the failures may be expected ones.
    Unclear,
    /// The failures are expected in normal operation, like an ETag conflict.
    Normal,
    /// No request succeeds, but not yet for long enough to count as persistent.
    Brief,
    /// Some requests to the target fail, and others succeed.
    Partial,
    /// Neither the counters nor the log show a failure now.
    Stopped,
}

impl State {
    /// Classifies the failures. `is_blocked` says that a definite obstacle is known, such as a backend that is down.
    /// `None` for an old failure among successes, if no other evidence points to a problem.
    pub fn of(
        target @ Target { app, sidecar, symptom, .. }: &Target<'_, '_>,
        streak: &Streak<'_>,
        is_blocked: bool,
    ) -> Option<Self> {
        let age = sidecar.daprd.started.map(|started| app.evidence.now.duration_since(started));
        let has_lasted = symptom.has_lasted(age) || streak.repeats_for(GRACE);
        Some(match (symptom.extent, meaning(target, streak)) {
            (Extent::Some, _) => Self::Partial,
            // Many apps read their Secrets only at startup, so an old failure may be a denial that still matters.
            (Extent::Past, _) if secrets::is_kubernetes_store(app, symptom.peer) && streak.0.is_empty() => {
                Self::Stopped
            }
            (Extent::Past, _) if !is_blocked && !streak.repeats_for(REPEATS) => return None,
            (Extent::Past, _) if streak.0.is_empty() => Self::Stopped,
            (_, meaning) if is_blocked || has_lasted && meaning == Self::Broken => Self::Broken,
            (Extent::Ever, _) if streak.0.is_empty() => Self::Stopped,
            (_, Self::Normal) => Self::Normal,
            (Extent::All, Self::Unclear) if has_lasted => Self::Unclear,
            _ => Self::Brief,
        })
    }
}

/// Whether a log line is about the target's requests.
pub fn is_about(target: &Target<'_, '_>, line: &Line) -> bool {
    let Peer { kind, name, topic } = target.symptom.peer;
    match kind {
        // The line about a retry is ignored, because it lacks the error, and also follows an expected failure.
        _ if line.has("Error processing operation") => false,
        // A Component's own lines are ignored: they may quote the message's key, and daprd logs each failed delivery.
        Kind::Consume => {
            // Only the lines about dropped messages and bulk deliveries lack the topic.
            let may_lack_topic =
                target.symptom.counts.ambiguous + target.symptom.counts.refusals > 0.0 || name.is_empty();
            let is_any = may_lack_topic && line.has_any(&DELIVERIES) && !line.has("topic");
            line.component.is_none() && (is_any || topic.as_ref().is_some_and(|topic| line.names(topic)))
        }
        _ if line.has_any(&DELIVERIES) => false,
        Kind::Job => line.has_any(&["triggered job", "app job"]),
        Kind::Schedule => line.names("job") && !line.has("invoke"),
        // These lines name an instance, and not its workflow. So they are attributed only to a workflow that has failed
        // repeatedly.
        Kind::Execution if !target.symptom.has_failed_repeatedly() => false,
        Kind::Execution | Kind::Reminder if *kind == Kind::Execution || name.starts_with(INTERNAL) => {
            line.has(": execution ") && line.has("Workflow actor") != name.ends_with(".activity")
        }
        // A Component's client library may also log directly, with a prefix such as `redis: ` for `state.redis`.
        _ => {
            let library = line.message.split_once(": ").map(|(library, _)| format!(".{library}"));
            let is_from_component = target.component().is_some_and(|one| {
                line.component.as_ref() == Some(&one.name)
                    || library.zip(one.component_type.as_ref()).is_some_and(|(end, name)| name.ends_with(&end))
            });
            is_from_component || line.names(name)
        }
    }
}

/// The error that the log keeps repeating about the target.
pub fn streak<'a>(target @ Target { app, sidecar, symptom, .. }: &Target<'_, 'a>) -> Streak<'a> {
    // Inbound events may be rare. If none has ever succeeded, a long pause between errors does not mean that the
    // problem is over.
    let pause = if symptom.has_worked() || !symptom.peer.kind.is_inbound() { PAUSE } else { RECENT };
    Streak::of_last(sidecar.failures().filter(|line| is_about(target, line)), app.evidence.now, pause)
}

/// The state that the failures have if they persist: `Broken`, `Normal` or `Unclear`.
fn meaning(target @ Target { sidecar, symptom, .. }: &Target<'_, '_>, streak: &Streak<'_>) -> State {
    let lines =
        sidecar.failures().filter(|line| is_about(target, line) && line.time >= streak.0.last().and_then(|it| it.time));
    let ids = lines.filter_map(|line| line.message.split_once("processing pub/sub event ")?.1.split([',', ':']).next());
    let are_retries = (1..FAILURES.into()).contains(&ids.collect::<BTreeSet<_>>().len());
    let is_http_binding = target.component().is_some_and(|one| one.has_type("bindings.http"));
    match () {
        // A failed delivery that is not counted as an error is intended: the app dropped it, or no route matched it.
        () if symptom.peer.kind == Kind::Consume && symptom.counts.errors == 0.0 => State::Normal,
        () if are_retries && !holds_up_messages(target) => State::Normal,
        () if streak.status() == Some("404") && is_for_all_apps(target) => {
            let mut sidecars = target.neighbours().flat_map(Subject::serving).filter_map(Running::reading);
            let has_a_taker = sidecars.any(|it| it.total.get(symptom.peer).is_some_and(|it| it.successes > 0.0));
            if has_a_taker { State::Normal } else { State::Unclear }
        }
        // One failure says little about requests that have succeeded before.
        () if symptom.has_worked() && symptom.counts.failures() < 2.0 && streak.0.is_empty() => State::Unclear,
        () if symptom.is_unambiguous() && !is_http_binding => State::Broken,
        () if streak.words().is_some_and(|words| has_phrase(&words, &NORMAL)) => State::Normal,
        () if streak.0.len() >= FAILURES.into() || symptom.has_changed() => State::Broken,
        () => State::Unclear,
    }
}

/// Whether the failing topic has a Subscription without scopes, which also applies to apps that were never meant to
/// have its route.
fn is_for_all_apps(target: &Target<'_, '_>) -> bool {
    let mut topics = target.app.resources().filter(|one| one.scopes.is_empty()).filter_map(|one| one.topic.as_ref());
    topics.any(|one| Some(&one.topic) == target.symptom.peer.topic.as_ref())
}

/// Whether new messages were published between the scrapes that this pod should have processed, but cannot have.
///
/// With Kafka, any new message counts, because it waits behind the failing one. With other brokers, at least two must
/// have been published while all deliveries to the app's only ready pod failed.
fn holds_up_messages(target: &Target<'_, '_>) -> bool {
    let is = |type_name| target.component().is_some_and(|one| one.has_type(type_name));
    let topic = Peer { kind: Kind::Publish, ..target.symptom.peer.clone() };
    let sidecars = target.neighbours().flat_map(Subject::serving);
    let sidecars = sidecars.filter(|other| !is("pubsub.in-memory") || other.pod.name == target.sidecar.pod.name);
    let published: f64 = sidecars.filter_map(|other| Some(other.reading()?.recent.get(&topic)?.successes)).sum();
    let is_failing = target.symptom.extent == Extent::All;
    published > 0.0 && is("pubsub.kafka") || published > 1.0 && is_failing && target.app.ready() == 1
}
