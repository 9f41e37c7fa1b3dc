//! Reports an app's failing requests, whatever the building block and the cause. [`State::of`] classifies them.

use std::collections::BTreeMap;

use super::cause::Cause;
use super::peers::{START_SERVER, Target};
use super::secrets;
use super::sidecar::UNREACHABLE;
use super::state::{self, DELIVERIES, State};
use super::subject::{GRACE, Running, Subject, WATCH};
use super::symptom::{Extent, PAUSE, REPEATS, Streak};
use crate::core::facts::log::Line;
use crate::core::facts::pod::SIDECAR;
use crate::core::facts::resource::Resource;
use crate::core::jobs::INTERNAL;
use crate::core::output::words::when;
use crate::core::traffic::Kind;

/// Substrings of log lines that are not reported as repeated errors. A working sidecar repeats some of them, and the
/// others are covered by more specific causes.
const TOLD_ELSEWHERE: [&str; 11] = [
    "sending metric family",
    "DaprBuiltIn",
    "lost leadership",
    "DROP status",
    "dropping expired",
    "Failed to connect to placement",
    "Retry failed for subscription",
    "failed to invoke schedule",
    "triggered job",
    "App entered un-healthy",
    "is on trial or held back",
];
/// The caveat for a fault that is based only on old failures, which the cumulative counters never forget.
const STAYS: &str = "if the app has stopped sending these requests, this stays until its pod is restarted";

pub fn causes<'a>(app: &Subject<'a>, apps: &[Subject<'a>]) -> Vec<Cause> {
    let of_pods = app.serving().flat_map(|sidecar| {
        let targets = sidecar.symptoms().map(|symptom| Target { app, apps, sidecar, symptom });
        let (mut causes, told): (Vec<_>, Vec<_>) = targets.filter_map(|it| Some((counted(&it)?, it))).unzip();
        // The app's own failing requests come first, because they may be why it fails those that it gets.
        causes.sort_by_key(|cause| cause.peers[0].kind.is_inbound());
        let mut logged: Vec<_> = app.components().filter_map(|one| logged(app, sidecar, one)).collect();
        logged
            .retain(|new| !causes.iter().any(|told| told.component == new.component && told.is_fault >= new.is_fault));
        causes.extend(logged);
        causes.extend(repeated(app, sidecar, &told));
        causes.into_iter().map(move |cause| cause.of(sidecar.pod))
    });
    of_pods.collect()
}

/// The cause for requests to one target that the sidecar's counters show as failing.
fn counted(target @ &Target { sidecar, symptom, .. }: &Target<'_, '_>) -> Option<Cause> {
    let (mut streak, (why, fix), peer) = (state::streak(target), target.obstacle().unzip(), symptom.peer);
    let state = State::of(target, &streak, why.is_some())?;
    // The log lines of different workflows look alike. If several workflows fail, the log is therefore used neither for
    // a quote nor for the duration.
    let rivals = sidecar.symptoms().filter(|it| it.peer.kind == Kind::Execution && it.has_failed_repeatedly());
    if peer.kind == Kind::Execution && rivals.count() > 1 {
        streak.0.clear();
    }
    let (reason, what) = title(target);
    let subject = match peer.kind {
        Kind::Consume => format!("the delivery from {what}"),
        Kind::Call if reason == "CallsFail" => format!("calling {what}"),
        _ => what.clone(),
    };
    let verb = match symptom.extent {
        // Without a second scrape it is not known whether the failures have stopped, so the wording leaves that open.
        _ if symptom.seconds == 0.0 && streak.0.is_empty() => format!("{subject} has had failures"),
        Extent::Ever | Extent::Past if streak.0.is_empty() => format!("{subject} has failed earlier"),
        _ if symptom.counts.errors == 0.0 => format!("{subject} refuses requests"),
        Extent::Some => format!("{subject} fails at times"),
        Extent::All if symptom.counts.successes > 0.0 => fails(&subject, &streak) + ", except for reads",
        _ => fails(&subject, &streak),
    };
    let hints = if why.is_none() && !matches!(state, State::Partial | State::Normal) { target.hints() } else { vec![] };
    let why = why.into_iter().chain(streak.words()).reduce(|why, words| format!("{why}; {words}"));
    let message = format!("{verb} ({}){}", symptom.figures(), why.map(|why| format!(": {why}")).unwrap_or_default());
    let caveat = match state {
        State::Broken => (symptom.extent == Extent::Ever).then_some(STAYS),
        State::Unclear | State::Normal => Some("this may also be normal work"),
        State::Brief | State::Partial | State::Stopped => Some(WATCH),
    };
    let fix = [fix.unwrap_or_else(|| advice(target, &streak))].into_iter().chain(hints).chain(caveat.map(Into::into));
    let mut others = sidecar.recent().filter(|(other, _)| other.kind.is_inbound() == peer.kind.is_inbound());
    let doubt = (state == State::Unclear && others.all(|(_, it)| it.only_fails() || it.successes == 0.0)).then(|| {
        format!("whether the failures of {subject} are normal work: no other request succeeds, reads of state aside")
    });
    let cause = Cause::fault(reason, message, fix.collect::<Vec<_>>().join("; ")).only_if(state == State::Broken);
    let component = target.component().filter(|_| reason == "ComponentFails").map(|one| one.name.clone());
    let (failing, peers, has_stopped) = (Some(what), vec![peer.clone()], state == State::Stopped);
    Some(Cause { component, failing, peers, doubt, has_stopped, ..cause.since(streak.since()) })
}

/// Returns the reason code for the failing requests, and a phrase for what fails, such as "the Component store".
fn title(target @ Target { app, symptom, .. }: &Target<'_, '_>) -> (&'static str, String) {
    let (name, component) = (&symptom.peer.name, target.component().map(|component| &component.name));
    let topic = symptom.peer.topic.as_deref().unwrap_or_default();
    match symptom.peer.kind {
        _ if target.lacks_token() => ("RequestsFail", format!("the access of {} to its sidecar", app.id)),
        Kind::Serve => ("CallsFail", format!("the app {}", app.id)),
        Kind::Consume => ("MessagesRefused", format!("the topic {topic}")),
        Kind::InputBinding => ("HandlerFails", format!("the handler of the binding {name}")),
        Kind::Job => ("HandlerFails", format!("the handler of the jobs of {}", app.id)),
        Kind::Activity => ("HandlerFails", format!("the activity {name}")),
        Kind::Execution => ("HandlerFails", format!("the workflow {name}")),
        kind if component.unwrap_or(name).is_empty() => {
            ("RequestsFail", format!("the sidecar's API for {}", kind.word()))
        }
        kind if kind.has_component() || component.is_some() => {
            ("ComponentFails", format!("the Component {}", component.unwrap_or(name)))
        }
        Kind::Call => ("CallsFail", format!("the app {name}")),
        Kind::Reminder if name.starts_with(INTERNAL) => ("HandlerFails", format!("the workflow engine of {}", app.id)),
        Kind::Reminder => ("HandlerFails", format!("the handler of the reminders and timers of {name}")),
        _ => ("CallsFail", format!("the actor type {name}")),
    }
}

/// The phrase "X has failed for at least 2m", or just "X fails" if the logged failures span less than `REPEATS`.
fn fails(what: &str, streak: &Streak<'_>) -> String {
    streak.lasted().map_or_else(|| format!("{what} fails"), |lasted| format!("{what} has failed{lasted}"))
}

/// The fix to suggest when no definite cause was found, so that only the counters and the log lines are known. It sends
/// the user to the app only if the app has answered.
fn advice(&Target { app, sidecar, symptom, .. }: &Target<'_, '_>, streak: &Streak<'_>) -> String {
    let status = streak.status().or(symptom.counts.status()).unwrap_or_default();
    let is_unlogged = streak.0.is_empty() && !symptom.peer.kind.is_inbound();
    let fix = match (symptom.peer.kind, status) {
        (_, "413" | "ResourceExhausted") => "if the requests are large, raise dapr.io/max-body-size",
        (Kind::State, "409" | "Aborted") => "if the app means to write, let it read the current ETag first",
        _ if symptom.extent == Extent::All && symptom.counts.successes > 0.0 => {
            "see whether the state store is full or read-only, or denies writes"
        }
        (Kind::Consume, "404") => "correct the route of the subscription, or add it to the app",
        (Kind::Consume, "301" | "302" | "307" | "308" | "401" | "403" | "405" | "415") => {
            "let the route accept a POST of a CloudEvent, without a login or a redirect"
        }
        (Kind::Consume, _) if streak.has_any(&["deserializing cloud event"]) => {
            "publish CloudEvents, or give the subscription the metadata rawPayload: \"true\""
        }
        (Kind::InputBinding, _) => {
            &format!("let the app answer POST /{}, or the binding's route; its log tells more", symptom.peer.name)
        }
        (Kind::Activity | Kind::Execution, _) => {
            &format!("`kubectl dapr workflows --namespace {} --app {}` has the errors", app.namespace, app.id)
        }
        (kind, _) if kind == Kind::Serve || streak.has_any(&["returned from app while", "from actor service"]) => {
            "the app's log tells why"
        }
        (kind, _) if kind.has_component() && !kind.is_inbound() && streak.has_any(&UNREACHABLE) => START_SERVER,
        (Kind::Call, "403" | "PermissionDenied") => "allow the caller in the callee, or in its spec.accessControl",
        (Kind::Secret, "403" | "PermissionDenied") => "allow the secret in spec.secrets of the app's Configuration",
        _ if secrets::is_kubernetes_store(app, symptom.peer) => &secrets::advice(sidecar.pod),
        (Kind::Publish, "403" | "PermissionDenied") => {
            "allow the topic in the pub/sub's publishingScopes and allowedTopics"
        }
        (kind, _) if is_unlogged || matches!(kind, Kind::Call | Kind::Actor | Kind::Secret) => {
            "the error is in the answer that the caller gets; let the caller log it"
        }
        _ => &format!("`{}` tells more", app.logs(sidecar.pod, SIDECAR)),
    };
    fix.into()
}

/// The cause for a failing Component that shows only in the log, or in its Services being down. The counters miss it if
/// a subscriber loses its broker, if requests hang, or if the sidecar has no metrics. It is a fault only if the app
/// waits for the Component's messages or events, because the app may otherwise have no use for it. The log must also
/// show errors: for a minute, or while the Services behind the Component are down.
fn logged(app: &Subject<'_>, sidecar: Running<'_>, component: &Resource) -> Option<Cause> {
    let name = &component.name;
    let is_of_delivery = |line: &Line| line.has_any(&DELIVERIES) || line.has("Error processing ");
    let is_its = |line: &&Line| line.component.as_ref() == Some(name) && line.is_error() && !is_of_delivery(line);
    let streak = Streak::of(sidecar.failures().filter(is_its), app.evidence.now, PAUSE);
    let outage = app.evidence.surroundings.outage(component);
    // An inbound message proves that the Component works, even if the app then rejects it.
    let works = sidecar
        .recent()
        .any(|(peer, it)| peer.name == *name && (it.successes > 0.0 || peer.kind.is_inbound() && it.requests > 0.0));
    let words = streak.words().or_else(|| sidecar.has_used(name).then(|| "requests that hang are not counted".into()));
    let words = words.filter(|_| !works && (outage.is_some() || streak.repeats_for(REPEATS)))?;
    let is_needed = sidecar.reported().is_some_and(|it| it.subscriptions.iter().any(|one| one.pubsubname == *name))
        || sidecar.reading().is_some_and(|it| it.total.keys().any(|peer| peer.name == *name && peer.kind.is_inbound()));
    let is_lost = outage.is_some() && !streak.0.is_empty() || streak.repeats_for(GRACE);
    let fix = if outage.is_some() || streak.has_any(&UNREACHABLE) {
        START_SERVER.into()
    } else {
        format!("`{}` tells more", app.logs(sidecar.pod, SIDECAR))
    };
    let (what, why) = (format!("the Component {name}"), outage.map(|why| why + "; ").unwrap_or_default());
    let cause = Cause::fault("ComponentFails", format!("{}: {why}{words}", fails(&what, &streak)), fix);
    Some(Cause {
        component: Some(name.clone()),
        failing: Some(what),
        ..cause.since(streak.since()).only_if(is_needed && is_lost)
    })
}

/// A note about the most frequent error that keeps repeating in the sidecar's log. Lines of Components, debug lines,
/// those about the targets in `told` and those that match `TOLD_ELSEWHERE` are not counted.
fn repeated(app: &Subject<'_>, sidecar: Running<'_>, told: &[Target<'_, '_>]) -> Option<Cause> {
    let is_told = |line: &Line| line.has_any(&TOLD_ELSEWHERE) || told.iter().any(|it| state::is_about(it, line));
    let mut kinds = BTreeMap::<Vec<_>, Vec<_>>::new();
    for line in sidecar.failures().filter(|it| it.component.is_none() && !it.is_debug() && !is_told(it)) {
        kinds.entry(line.wording()).or_default().push(line);
    }
    let streaks = kinds.into_values().map(|lines| Streak::of(lines, app.evidence.now, PAUSE));
    let streak = streaks.filter(|streak| streak.repeats_for(REPEATS)).max_by_key(|streak| streak.0.len())?;
    let (now, last, lasted) = (app.evidence.now, streak.0[0].time?, streak.lasted().unwrap_or_default());
    let message = format!("the sidecar has logged{lasted}, and last {}: {}", when(last.min(now), now), streak.words()?);
    let cause = Cause::note("ErrorRepeats", message, format!("`{}` tells more", app.logs(sidecar.pod, SIDECAR)));
    let doubt = (sidecar.reading().is_none() && streak.repeats_for(GRACE))
        .then(|| format!("whether any request of {} succeeds: it logs errors, and has no metrics", app.id));
    let (failing, has_stopped) = (Some(format!("the sidecar of {}", app.id)), app.has_lasted(Some(last), PAUSE / 2));
    Some(Cause { failing, doubt, has_stopped, ..cause.since(streak.since()) })
}
