//! Finds out why an app whose pods are ready lacks a Component, or does not get its pub/sub messages or binding events.

use std::collections::BTreeMap;

use rules::{nearest, rule};

use super::cause::Cause;
use super::subject::{Running, Subject};
use super::{calls, sidecar};
use crate::core::output::words::some;

pub fn causes(app: &Subject<'_>) -> Vec<Cause> {
    let of_pods = app.serving().flat_map(|sidecar| {
        let single = [no_port(app, sidecar), not_subscribed(app, sidecar), unstarted_bindings(app, sidecar)];
        let all = missing_components(app, sidecar).into_iter().chain(single.into_iter().flatten());
        all.map(move |cause| cause.of(sidecar.pod))
    });
    of_pods.collect()
}

/// The causes for Components that a sidecar lacks although it is ready. That happens if a Component with `ignoreErrors`
/// failed to start, or if the app's code subscribes through a pub/sub that the sidecar does not have.
fn missing_components(app: &Subject<'_>, sidecar: Running<'_>) -> Vec<Cause> {
    let Some(reported) = sidecar.reported() else { return Vec::new() };
    let mut failed = BTreeMap::new();
    for line in sidecar.log().into_iter().flat_map(|log| log.with(&[sidecar::COMPONENT_FAILED])) {
        failed.entry(sidecar::failed_component(line)).or_insert(line);
    }
    failed.retain(|name, _| !reported.has_loaded(name) && app.resources().any(|one| one.name == *name));
    let ignored = failed.iter().map(|(name, line)| {
        let cause = sidecar::component(app, line).since(line.time);
        let is_needed = reported.subscriptions.iter().any(|one| one.pubsubname == *name);
        let (message, fix) =
            (format!("daprd runs on, but {}", cause.message), format!("{}; then restart the pod", cause.fix));
        Cause { message, fix, ..cause }.only_if(is_needed)
    });
    let unserved = reported.subscriptions.iter().filter(|one| one.origin == "PROGRAMMATIC");
    let mut unserved =
        unserved.filter(|one| !reported.has_loaded(&one.pubsubname) && !failed.contains_key(&*one.pubsubname));
    let unserved = unserved.next().map(|one| {
        let name = &one.pubsubname;
        let message =
            format!("the app subscribes to {} of the pub/sub {name}, which its sidecar does not have", one.topic);
        let fix = match nearest(name, reported.components.iter().map(|component| component.name.as_str())) {
            Some(near) => format!("let the app name {near}, or rename that Component"),
            None => format!("create the Component {name} in this namespace, with the app in its scopes"),
        };
        Cause::fault("NoPubSub", message, fix)
    });
    ignored.chain(unserved).collect()
}

/// The cause if a Subscription names the app in its scopes, but the app has no port on which to receive the messages,
/// and `analyze` reports that too. Topics that the app reads by a streaming subscription need no port. Subscriptions
/// without scopes are ignored, because they also apply to apps for which they are not meant.
fn no_port(app: &Subject<'_>, sidecar: Running<'_>) -> Option<Cause> {
    let is_reported =
        sidecar.daprd.app_port().is_none() && app.findings().any(|found| found.rule == &rule::NO_APP_PORT);
    let topics =
        app.resources().filter(|one| is_reported && !one.scopes.is_empty()).filter_map(|one| one.topic.as_ref());
    let streams = |topic: &String| {
        let subscriptions = sidecar.reported().into_iter().flat_map(|reported| &reported.subscriptions);
        subscriptions.into_iter().any(|one| one.origin == "STREAMING" && one.topic == *topic)
    };
    let topics: Vec<_> = topics.map(|topic| &topic.topic).filter(|topic| !streams(topic)).collect();
    let message = format!("it gets no messages of {}, because it has no dapr.io/app-port", some(&topics));
    let fix = "add dapr.io/app-port to the app's pods, or take the app out of the Subscription's scopes";
    (!topics.is_empty()).then(|| Cause::fault("NoAppPort", message, fix))
}

/// The cause if the broker refuses a subscription, or if daprd cannot read the app's subscriptions from
/// `/dapr/subscribe`. The latter is often only a note, because an app without subscriptions may answer that path with
/// anything, such as a login page.
fn not_subscribed(app: &Subject<'_>, sidecar: Running<'_>) -> Option<Cause> {
    const FAILED: [&str; 2] = ["failed to subscribe to topics", "error getting topic list from app"];
    if let Some(line) = sidecar.logged(&["Retry failed for subscription"]).filter(|line| app.is_recent(line)) {
        let stands = sidecar.standing(&["Retry failed for subscription"], &["Successfully started subscription"]);
        let message = format!("daprd cannot subscribe to the {}", line.quote_after("Retry failed for subscription "));
        return stands
            .map(|_| Cause::fault("SubscriptionFailed", message, "create the topic, or allow the app to read it"));
    }
    let subscriptions = &sidecar.reported()?.subscriptions;
    if subscriptions.iter().any(|one| one.origin == "PROGRAMMATIC") || calls::wrong_protocol(sidecar).is_some() {
        return None;
    }
    let fix = "let the app answer GET /dapr/subscribe with its subscriptions or with 404, without a login or a \
               redirect; then restart the pod";
    if let Some(line) = sidecar.logged(&FAILED[..1]).filter(|line| line.has("error getting topics from app")) {
        let stands = sidecar.standing(&FAILED, &["App entered healthy", "app is subscribed to"]).is_some();
        let is_named = |topic: &String| {
            let named = app.resources().filter(|one| !one.scopes.is_empty());
            named.filter_map(|one| one.topic.as_ref()).any(|one| one.topic == *topic)
        };
        let error = line.quote_after("from app: ");
        let message = format!("daprd starts no subscription, because it cannot read the app's list of them: {error}");
        let is_missed = subscriptions.iter().any(|one| one.origin == "DECLARATIVE" && is_named(&one.topic));
        return Some(
            Cause::fault("SubscriptionsUnreadable", message, fix).since(line.time).only_if(stands && is_missed),
        );
    }
    let line = sidecar.logged(&["from subscription endpoint", FAILED[1]])?;
    let message = format!("if the app subscribes in its code, it gets no messages: {}", line.quote());
    Some(Cause::note("SubscriptionsUnreadable", message, fix).since(line.time))
}

/// A note if the app has declined the events of a binding that is scoped to it. daprd asks the app only once whether it
/// wants them. It is no fault, because many bindings are meant only for output.
fn unstarted_bindings(app: &Subject<'_>, sidecar: Running<'_>) -> Option<Cause> {
    let is_refused = |name: &String| sidecar.logged(&[&format!("app has not subscribed to binding {name}.")]).is_some();
    let named = app.components().filter(|one| one.has_type("bindings.") && !one.scopes.is_empty()).map(|one| &one.name);
    let names: Vec<_> = named.filter(|name| is_refused(name) && !sidecar.has_used(name)).collect();
    let fix = format!(
        "let the app answer OPTIONS and POST /{}, and restart it; if the binding is only for output, give it direction: output",
        names.first()?
    );
    Some(Cause::note("BindingNotStarted", format!("the app gets no events of the binding {}", some(names)), fix))
}
