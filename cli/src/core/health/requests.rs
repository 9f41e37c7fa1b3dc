//! Judges whether an app's requests succeed now, from its sidecars' counters and logs, whatever the cause of a failure.
//!
//! Failing requests to a target are a fault only if none succeeds at present, where successful reads of state are
//! disregarded unless reads fail too. Further evidence must also confirm the failure: the log has shown it for a
//! minute, the counters were watched for a minute, or the target is known to be unable to answer. Otherwise it is at
//! most a note. Pub/sub messages to the app are judged by the rules of the module `deliveries` instead.

use std::collections::BTreeMap;

use jiff::SignedDuration;

use super::cause::Cause;
use super::deliveries;
use super::peers::{START_SERVER, Target};
use super::sidecar::{UNAUTHORIZED, UNREACHABLE};
use super::subject::{GRACE, Running, Subject, WATCH};
use super::symptom::{Extent, PAUSE, Streak};
use crate::core::facts::log::{Line, Log};
use crate::core::facts::pod::SIDECAR;
use crate::core::facts::resource::Resource;
use crate::core::output::words::span;
use crate::core::traffic::Kind;

/// Substrings of log lines that are not reported as repeated errors. A working sidecar repeats some of them under load,
/// and the others are covered by more specific causes.
const TOLD_ELSEWHERE: [&str; 7] = [
    "DaprBuiltIn",
    "lost leadership",
    "Failed to connect to placement",
    "Retry failed for subscription",
    "failed to invoke schedule",
    "triggered job",
    "App entered un-healthy",
];
/// How long a log line must have kept repeating before it is reported.
const REPEATS: SignedDuration = SignedDuration::from_secs(20);

pub fn causes<'a>(app: &Subject<'a>, apps: &[Subject<'a>]) -> Vec<Cause> {
    let of_pods = app.serving().flat_map(|sidecar| {
        let targets = sidecar.symptoms().map(|symptom| Target { app, apps, sidecar, symptom });
        let judge = |it: Target<'_, '_>| {
            if it.symptom.peer.kind == Kind::Consume { deliveries::cause(&it) } else { counted(&it) }
        };
        let mut causes: Vec<_> = targets.filter_map(judge).collect();
        let mut logged: Vec<_> = app.components().filter_map(|one| logged(app, sidecar, one)).collect();
        logged
            .retain(|new| !causes.iter().any(|told| told.component == new.component && told.is_fault >= new.is_fault));
        causes.extend(logged);
        causes.extend(repeated(app, sidecar, &causes));
        causes.into_iter().map(move |cause| cause.of(sidecar.pod))
    });
    of_pods.collect()
}

/// The sidecar's log lines that report failures, newest first. Lines about pub/sub deliveries are left out, because
/// they contain the app's responses, which may be private.
fn failures(sidecar: Running<'_>) -> impl Iterator<Item = &Line> {
    sidecar.log().into_iter().flat_map(Log::failures).filter(|line| !line.has_any(&deliveries::LINES))
}

/// Whether a log line comes from this Component. Its client library may also log directly, with its own name as a
/// prefix, such as `redis: ` for the type `state.redis`.
fn is_from(line: &Line, component: &Resource) -> bool {
    let library = line.message.split_once(": ").map(|(library, _)| library);
    line.component.as_ref() == Some(&component.name)
        || library.is_some() && library == component.component_type.as_ref().and_then(|it| it.rsplit('.').next())
}

/// Returns the reason code for the failing requests, and a phrase for what fails, such as "the Component store".
fn title(
    target @ Target { app, symptom, .. }: &Target<'_, '_>,
    component: Option<&Resource>,
) -> (&'static str, String) {
    let name = component.map_or(&symptom.peer.name, |component| &component.name);
    match symptom.peer.kind {
        _ if target.lacks_token() => ("RequestsFail", format!("the access of {} to its sidecar", app.id)),
        Kind::Serve => ("CallsFail", format!("the app {}", app.id)),
        Kind::InputBinding => ("HandlerFails", format!("the handler of the binding {name}")),
        Kind::Job => ("HandlerFails", format!("the handler of the jobs of {}", app.id)),
        Kind::Activity => ("HandlerFails", format!("the activity {name}")),
        kind if name.is_empty() => ("RequestsFail", format!("the sidecar's API for {}", kind.word())),
        kind if kind.has_component() || component.is_some() => ("ComponentFails", format!("the Component {name}")),
        Kind::Call => ("CallsFail", format!("the app {name}")),
        Kind::Reminder => ("HandlerFails", format!("the handler of the reminders and timers of {name}")),
        _ => ("CallsFail", format!("the actor type {name}")),
    }
}

/// The phrase "X has failed for at least 2m", or just "X fails" if the log shows less than `REPEATS` of it.
fn fails(app: &Subject<'_>, what: &str, streak: &Streak<'_>) -> String {
    let lasted = streak.since().map(|since| app.evidence.now.duration_since(since)).filter(|time| *time >= REPEATS);
    lasted.map_or_else(|| format!("{what} fails"), |time| format!("{what} has failed for at least {}", span(time)))
}

/// The fix to suggest when no definite cause was found, so that only the counters and the log lines are known.
fn advice(target: &Target<'_, '_>, streak: &Streak<'_>) -> String {
    let (peer, counts) = (target.symptom.peer, target.symptom.counts);
    let is_denied = matches!(counts.status(), Some("403" | "PermissionDenied")) && counts.errors > 0.0;
    let logs = target.app.logs(target.sidecar.pod, SIDECAR);
    match peer.kind {
        Kind::InputBinding => {
            format!("let the app answer POST /{}, or the binding's route; its log tells more", peer.name)
        }
        kind if kind.is_inbound() => "the app's log tells why".into(),
        kind if kind.has_component() && streak.has_any(&UNREACHABLE) => START_SERVER.into(),
        Kind::Call if is_denied => "allow the caller in spec.accessControl of the callee's Configuration".into(),
        Kind::Secret if is_denied => "allow the secret in spec.secrets of the app's Configuration".into(),
        Kind::Publish if is_denied => "allow the topic in the pub/sub's publishingScopes and allowedTopics".into(),
        Kind::Call | Kind::Actor => {
            "the caller gets the error as its answer; its log or that of the callee tells why".into()
        }
        _ if streak.0.is_empty() => {
            format!("the app gets the error as its answer; with dapr.io/log-level: debug, `{logs}` has it too")
        }
        _ => format!("`{logs}` tells more"),
    }
}

/// The cause for requests to one target that the sidecar's counters show as failing.
fn counted(target: &Target<'_, '_>) -> Option<Cause> {
    let (&Target { app, sidecar, symptom, .. }, component) = (target, target.component());
    let is_its = |line: &&Line| component.is_some_and(|one| is_from(line, one)) || line.names(&symptom.peer.name);
    let streak = Streak::of_last(failures(sidecar).filter(is_its), app.evidence.now);
    let (obstacle, is_known) = (target.obstacle(), streak.has_any(&UNREACHABLE) || streak.has_any(&UNAUTHORIZED));
    let is_logged = streak.repeats_for(GRACE) && (is_known || symptom.is_unambiguous());
    let is_fault = match symptom.extent {
        Extent::All => obstacle.is_some() || is_logged || symptom.is_watched(),
        Extent::Some => false,
        Extent::Past if obstacle.is_none() && !streak.repeats_for(REPEATS) => return None,
        // No request ended between the scrapes, but a failing one may take longer than that. So it is still a fault if
        // the target cannot answer and the log shows connection or authentication errors.
        Extent::Ever | Extent::Past => obstacle.is_some() && is_known,
    };
    let (reason, what) = title(target, component);
    let verb = match symptom.extent {
        Extent::Some if symptom.counts.errors == 0.0 => format!("{what} refuses requests"),
        Extent::Some => format!("{what} fails at times"),
        Extent::Ever | Extent::Past if streak.0.is_empty() => format!("{what} has failed"),
        Extent::All if symptom.counts.successes > 0.0 => fails(app, &what, &streak) + ", except for reads",
        _ => fails(app, &what, &streak),
    };
    let hint = target.hint().filter(|_| obstacle.is_none() && symptom.extent != Extent::Some);
    let (why, fix) = obstacle.unzip();
    let why = Some(why.into_iter().chain(streak.words()).collect::<Vec<_>>().join("; ")).filter(|why| !why.is_empty());
    let message = format!("{verb} ({}){}", symptom.figures(), why.map(|why| format!(": {why}")).unwrap_or_default());
    let watch = if symptom.is_unambiguous() { WATCH } else { "this may also be normal work" };
    let watch = (!is_fault).then(|| watch.into());
    let fix: Vec<_> = [fix.unwrap_or_else(|| advice(target, &streak))].into_iter().chain(hint).chain(watch).collect();
    let cause = Cause::fault(reason, message, fix.join("; ")).since(streak.since()).only_if(is_fault);
    let component = component.filter(|_| reason == "ComponentFails").map(|one| one.name.clone());
    Some(Cause { component, failing: Some(what), peers: vec![symptom.peer.clone()], ..cause })
}

/// The cause for a failing Component that shows only in the log, or in a backend that is down. The counters miss it if
/// a subscriber loses its broker, if requests hang, or if the sidecar has no metrics.
fn logged(app: &Subject<'_>, sidecar: Running<'_>, component: &Resource) -> Option<Cause> {
    let name = &component.name;
    let lines = failures(sidecar).filter(|line| line.component.as_ref() == Some(name) && !line.is_debug());
    let outage = app.evidence.surroundings.outage(component);
    // If the backend is down, use only lines that mention an error or failure. Other warnings of the Component may be
    // from before the outage.
    let streak =
        Streak::of(lines.filter(|it| outage.is_none() || it.has_any(&["rror", "ail"])), app.evidence.now, PAUSE);
    let mut recent = sidecar.reading().into_iter().flat_map(|reading| &reading.recent);
    let works = recent.any(|(peer, counts)| peer.name == *name && counts.successes > 0.0);
    let words = streak.words().or_else(|| sidecar.has_used(name).then(|| "requests that hang are not counted".into()));
    let words = words.filter(|_| !works && (outage.is_some() || streak.repeats_for(REPEATS)))?;
    let is_needed = sidecar.reported().is_some_and(|it| it.subscriptions.iter().any(|one| one.pubsubname == *name));
    let is_unreachable = outage.is_some() || streak.has_any(&UNREACHABLE);
    let is_lost = outage.is_some() && !streak.0.is_empty()
        || streak.repeats_for(GRACE) && (is_unreachable || streak.has_any(&UNAUTHORIZED));
    let (what, why) = (format!("the Component {name}"), outage.map(|why| why + "; ").unwrap_or_default());
    let fix =
        if is_unreachable { START_SERVER.into() } else { format!("`{}` tells more", app.logs(sidecar.pod, SIDECAR)) };
    let cause = Cause::fault("ComponentFails", format!("{}: {why}{words}", fails(app, &what, &streak)), fix);
    Some(Cause {
        component: Some(name.clone()),
        failing: Some(what),
        ..cause.since(streak.since()).only_if(is_needed && is_lost)
    })
}

/// A note about the most frequent error that keeps repeating in the sidecar's log. Lines of Components, debug lines and
/// those that match `TOLD_ELSEWHERE` are not counted. If a cause in `told` already quotes that error, there is no note,
/// not even about another error.
fn repeated(app: &Subject<'_>, sidecar: Running<'_>, told: &[Cause]) -> Option<Cause> {
    let mut kinds = BTreeMap::<Vec<_>, Vec<_>>::new();
    for line in failures(sidecar).filter(|it| it.component.is_none() && !it.is_debug() && !it.has_any(&TOLD_ELSEWHERE))
    {
        kinds.entry(line.wording()).or_default().push(line);
    }
    let streaks = kinds.into_values().map(|lines| Streak::of(lines, app.evidence.now, PAUSE));
    let streak = streaks.filter(|streak| streak.repeats_for(REPEATS)).max_by_key(|streak| streak.0.len())?;
    let words = streak.words().filter(|words| !told.iter().any(|cause| cause.message.contains(words)))?;
    let lasted = span(app.evidence.now.duration_since(streak.since()?));
    let message = format!("the sidecar has logged for at least {lasted}: {words}");
    let cause = Cause::note("ErrorRepeats", message, format!("`{}` tells more", app.logs(sidecar.pod, SIDECAR)));
    Some(Cause { failing: Some(format!("the sidecar of {}", app.id)), ..cause.since(streak.since()) })
}
