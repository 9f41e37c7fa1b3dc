//! Judges failing deliveries of pub/sub messages to an app. It distinguishes an app that fails on every message of a
//! topic, which can be a fault, from one that fails only on some, such as a single message that is redelivered again
//! and again.

use std::collections::BTreeSet;

use super::cause::Cause;
use super::peers::Target;
use super::subject::{GRACE, RECENT, Running, Subject, WATCH};
use super::symptom::{Extent, FAILURES, PAUSE, Streak};
use crate::core::facts::log::{Line, Log};
use crate::core::traffic::{Kind, Peer};

/// Substrings that identify daprd's log lines about message deliveries. Those lines include the app's response, which
/// may be private, so the causes about deliveries show only its status code.
pub const LINES: [&str; 4] = ["pub/sub event", "subscribed message", "bulk subscribe event", "rocessing Kafka message"];
const REASON: &str = "MessagesRefused";

fn failures(sidecar: Running<'_>) -> impl Iterator<Item = &Line> {
    let lines = sidecar.log().into_iter().flat_map(Log::failures);
    lines.filter(|line| line.has_any(&LINES) && !line.has_any(&["DROP status", "dropping expired"]))
}

fn status(line: &Line) -> Option<u16> {
    line.message.rsplit_once("status code returned: ")?.1.get(..3)?.parse().ok()
}

/// The fault for an app that answers messages with `status`. `which` says which messages, such as "every message of
/// orders".
fn refusal(which: &str, status: Option<u16>) -> Cause {
    let answer = status.map_or_else(|| "an error".into(), |status| status.to_string());
    let (effect, fix) = match status {
        Some(404) => (", so daprd drops them", "correct the route of the subscription, or add it to the app"),
        Some(300..=399 | 401 | 403 | 405 | 415) => {
            ("", "let the route accept a POST of a CloudEvent, without a login or a redirect")
        }
        _ => ("", "the app's log tells why"),
    };
    Cause::fault(REASON, format!("the app answers {which} with {answer}{effect}"), fix)
}

/// A note about failed deliveries for a sidecar whose metrics are not available. It is never a fault, because the log
/// alone does not show whether other messages succeed.
pub fn uncounted(app: &Subject<'_>, sidecar: Running<'_>) -> Option<Cause> {
    let streak = Streak::of(failures(sidecar).filter(|_| sidecar.reading().is_none()), app.evidence.now, RECENT);
    let cause = refusal("some messages", streak.0.iter().copied().find_map(status));
    Some(cause.since(Some(streak.since()?)).only_if(false))
}

/// Whether new messages were published between the scrapes that this pod should have processed, but cannot have.
///
/// With Kafka, any new message counts, because it waits behind the failing one. With other brokers, at least two must
/// have been published while all deliveries to the app's only ready pod failed.
fn misses_new_ones(target: &Target<'_, '_>) -> bool {
    let is = |type_name| target.component().is_some_and(|one| one.has_type(type_name));
    let topic = Peer { kind: Kind::Publish, ..target.symptom.peer.clone() };
    let sidecars = target.neighbours().flat_map(Subject::serving);
    let sidecars = sidecars.filter(|other| !is("pubsub.in-memory") || other.pod.name == target.sidecar.pod.name);
    let published: f64 = sidecars.filter_map(|other| Some(other.reading()?.recent.get(&topic)?.successes)).sum();
    let is_failing = target.symptom.extent == Extent::All;
    published > 0.0 && is("pubsub.kafka") || published > 1.0 && is_failing && target.app.ready() == 1
}

pub fn cause(target: &Target<'_, '_>) -> Option<Cause> {
    let &Target { app, sidecar, symptom, .. } = target;
    let topic = symptom.peer.topic.as_deref().unwrap_or_default();
    let lines = failures(sidecar).filter(|line| line.names(topic) || !line.has("topic"));
    let streak = Streak::of(lines, app.evidence.now, if symptom.has_ever_worked { PAUSE } else { RECENT });
    if streak.0.is_empty() && matches!(symptom.extent, Extent::Ever | Extent::Past) {
        return None;
    }
    let ids = streak
        .0
        .iter()
        .filter_map(|line| line.message.split_once("processing pub/sub event ")?.1.split([',', ':']).next());
    let messages = ids.collect::<BTreeSet<_>>().len();
    let are_all = match symptom.extent {
        Extent::Some => false,
        Extent::All | Extent::Ever if messages >= FAILURES.into() => true,
        _ => symptom.seconds > 0.0 && misses_new_ones(target),
    };
    let status = streak.0.iter().copied().find_map(status);
    // A Subscription without scopes also applies to apps that were never meant to have its route, so their 404 is no
    // fault.
    let is_for_all =
        app.resources().any(|one| one.scopes.is_empty() && one.topic.as_ref().is_some_and(|one| one.topic == topic));
    let has_lasted = streak.repeats_for(GRACE) || symptom.is_watched();
    let is_fault = are_all
        && if status == Some(404) { !is_for_all && (has_lasted || !symptom.has_ever_worked) } else { has_lasted };
    let some = if messages == 1 { "one message" } else { "some messages" };
    let which = if are_all { "every message" } else { some };
    let mut cause = refusal(&format!("{which} of {topic}"), status);
    if streak.0.is_empty() && !symptom.is_unambiguous() {
        cause = Cause::note(
            REASON,
            format!("messages of {topic} are dropped"),
            "see whether they expire, or go to a dead letter topic",
        );
    }
    let fix = if is_fault { cause.fix.clone() } else { format!("{}; {WATCH}", cause.fix) };
    let (message, failing) = (format!("{} ({})", cause.message, symptom.figures()), Some(format!("the topic {topic}")));
    Some(Cause {
        message,
        fix,
        failing,
        peers: vec![symptom.peer.clone()],
        ..cause.since(streak.since()).only_if(is_fault)
    })
}
