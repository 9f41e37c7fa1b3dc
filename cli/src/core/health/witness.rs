//! Finds the log lines about failing requests, and tells real errors from the answers of normal work, such as a missing
//! optional secret, the conflict of an ETag, or the retries of one bad message.

use std::collections::BTreeSet;

use super::peers::Target;
use super::subject::{RECENT, Running, Subject};
use super::symptom::{Extent, FAILURES, PAUSE, Streak};
use crate::core::facts::log::Line;
use crate::core::jobs::INTERNAL;
use crate::core::traffic::{Kind, Peer};

/// Substrings of daprd's log lines about deliveries of messages to the app.
pub const DELIVERIES: [&str; 3] = ["pub/sub event", "subscribed message", "bulk subscribe"];
/// Substrings of the errors that are answers of normal work.
const NORMAL: [&str; 10] = [
    "etag",
    "ETag",
    "not found",
    "NotFound",
    "not exist",
    "NoSuchKey",
    "status code 404",
    "status code 409",
    "DROP status",
    "dropping expired",
];

/// What the failures of requests stand for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Meaning {
    Error,
    /// Neither the counters nor the log tell errors from normal work.
    Unclear,
    Normal,
}

/// Whether a log line is about the target's requests.
pub fn is_about(target: &Target<'_, '_>, line: &Line) -> bool {
    let Peer { kind, name, topic } = target.symptom.peer;
    match kind {
        // A retry is logged without its error, and also for an answer of normal work.
        _ if line.has("Error processing operation") => false,
        // daprd logs each failed delivery itself. A Component's own line may quote the message's key.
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

/// Returns the error that the log keeps repeating about the target, and what the failures mean.
pub fn hear<'a>(target: &Target<'_, 'a>) -> (Streak<'a>, Meaning) {
    let (symptom, lines) = (target.symptom, || target.sidecar.failures().filter(|line| is_about(target, line)));
    // Events may be rare. If none has ever got through, a long pause between their errors does not mean that it is over.
    let pause = if symptom.has_worked() || !symptom.peer.kind.is_inbound() { PAUSE } else { RECENT };
    let streak = Streak::of_last(lines(), target.app.evidence.now, pause);
    let lines = if streak.0.is_empty() { lines().collect() } else { streak.0.clone() };
    let ids = lines
        .iter()
        .filter_map(|line| line.message.split_once("processing pub/sub event ")?.1.split([',', ':']).next());
    let are_retries = (1..FAILURES.into()).contains(&ids.collect::<BTreeSet<_>>().len());
    let is_http_binding = target.component().is_some_and(|one| one.has_type("bindings.http"));
    let meaning = match () {
        // A delivery is refused without an error only on purpose, and without a log line if no route matches.
        () if symptom.peer.kind == Kind::Consume && symptom.counts.errors == 0.0 => Meaning::Normal,
        () if are_retries && !holds_up_messages(target) => Meaning::Normal,
        () if streak.status() == Some("404") && is_for_all_apps(target) => {
            let mut sidecars = target.neighbours().flat_map(Subject::serving).filter_map(Running::reading);
            let has_a_taker = sidecars.any(|it| it.total.get(symptom.peer).is_some_and(|it| it.successes > 0.0));
            if has_a_taker { Meaning::Normal } else { Meaning::Unclear }
        }
        // One failure says little about requests that have succeeded before.
        () if symptom.has_worked() && symptom.counts.failures() < 2.0 && streak.0.is_empty() => Meaning::Unclear,
        () if symptom.is_unambiguous() && !is_http_binding => Meaning::Error,
        () if streak.words().is_some_and(|words| NORMAL.iter().any(|part| words.contains(part))) => Meaning::Normal,
        () if streak.0.len() >= FAILURES.into() || symptom.has_changed() => Meaning::Error,
        () => Meaning::Unclear,
    };
    (streak, meaning)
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
