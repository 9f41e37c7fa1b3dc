//! Checks a Subscription: its routes, and whether messages can reach its apps.

use serde_json::Value;

use super::component::uses;
use crate::cel::{self, Mistake};
use crate::index::topic_rights::checks_wildcards;
use crate::index::{Component, Namespace};
use crate::json::{entries, items, text};
use crate::kind::Kind;
use crate::object::Object;
use crate::report::Report;
use crate::rule::{
    BAD_MATCH, DEAD_LETTER_AT_ONCE, DENIED_TOPIC, MISSING_PUBSUB, NO_APP_PORT, NO_DEFAULT_ROUTE, ROUTE_FORMS,
    RULES_STAY, SHARED_CONSUMER, TWO_SUBSCRIPTIONS,
};
use crate::severity::Severity;
use crate::sidecar::finding::quoted;

/// When the operator converts a Subscription to v1alpha1, it puts what that version cannot express, such as routing
/// rules, into this annotation as JSON.
const NEWER_FORM: &str = "dapr.io/v2alpha1-form";

fn is_first_version(subscription: &Object) -> bool {
    subscription.json()["apiVersion"] == "dapr.io/v1alpha1"
}

/// Runs the checks of a Subscription that need no other object: its routes, their short forms and their CEL conditions.
/// For v1alpha1, it reports only routing rules that are hidden in `NEWER_FORM`.
pub fn alone(report: &mut Report<'_>) {
    let (object, spec) = (report.object, report.object.spec());
    if is_first_version(object) {
        if text(object.annotation(NEWER_FORM)).contains("\"match\"") {
            report.add(RULES_STAY.at(&spec["route"], "the stored Subscription has routing rules"));
        }
        return;
    }
    let (route, routes) = (&spec["route"], &spec["routes"]);
    let names = ["route", "routes"];
    let mut others = entries(spec).filter(|(name, _)| !names.contains(name));
    let mut is_misspelt = || others.any(|(name, _)| report.budget.nearest(name, names).is_some());
    if spec.is_object() && route.is_null() && routes.is_null() && !is_misspelt() {
        report.add(ROUTE_FORMS.at(spec, "there is no route").fix("add routes.default with the app's path"));
    }
    let forms = [(route, &routes["default"], "routes.default"), (&spec["scopes"], &object.json()["scopes"], "scopes")];
    for (short, _, name) in forms.iter().filter(|(short, long, _)| !short.is_null() && !long.is_null() && short != long)
    {
        report.add(ROUTE_FORMS.at(short, format!("it differs from {name}, which means the same")));
    }
    let conditions = items(&routes["rules"]).iter().map(|rule| &rule["match"]);
    let has_catch_all = conditions.clone().any(|at| matches!(text(at).trim(), "" | "true"));
    if routes.is_object() && route.is_null() && routes["default"].is_null() && !has_catch_all {
        report.add(NO_DEFAULT_ROUTE.at(routes, "there is no default route"));
    }
    for at in conditions.filter(|at| !text(at).trim().is_empty()) {
        match cel::mistake(text(at), &["event"]) {
            Some(Mistake::Syntax(problem)) => report.add(BAD_MATCH.at(at, format!("this is not CEL: {problem}"))),
            Some(Mistake::Variable(name)) => {
                let draft = BAD_MATCH.at(at, format!("there is no variable {}", quoted(name)));
                let draft = draft.effect("messages that reach this rule fail, and go to no route");
                report.add(
                    draft
                        .fix("start fields with \"event.\", and put text in quotes")
                        .nearest(report.budget.nearest(name, ["event"])),
                );
            }
            None => {}
        }
    }
}

/// Checks a Subscription against its apps, its pub/sub Component, the Resiliencies and the other Subscriptions.
pub fn together<'a>(report: &mut Report<'a>, namespace: &Namespace<'a>) {
    let (object, spec) = (report.object, report.object.spec());
    let stored = namespace.contents.entry(Kind::Subscription, object.name()).and_then(|entry| entry.stored.as_ref());
    let has_rules = stored.is_some_and(|stored| stored.spec()["routes"]["rules"][0].is_object());
    if is_first_version(object) && has_rules && object.annotation(NEWER_FORM).is_null() {
        report.add(RULES_STAY.at(&spec["route"], "the Subscription in the cluster has routing rules"));
    }
    for scope in object.scopes().iter().filter(|app| namespace.apps.get(text(app)).is_some_and(|app| !app.has_port)) {
        report.add(NO_APP_PORT.at(scope, format!("app {} has no dapr.io/app-port", quoted(text(scope)))));
    }
    let (name, topic) = (text(&spec["pubsubname"]), &spec["topic"]);
    if name.is_empty() {
        return;
    }
    if let Some(rival) = namespace.topics.get(&(name, text(topic))).and_then(|claims| claims.rival(object)) {
        let problem = format!("{} subscribes the same app to {}", rival.title(), quoted(text(topic)));
        report.add(TWO_SUBSCRIPTIONS.at(topic, problem));
    }
    let fix = format!("create a Component {} of a type pubsub.* in the same namespace", quoted(name));
    if uses(report, namespace, MISSING_PUBSUB.reference(&spec["pubsubname"]).fix(fix), "pubsub.") {
        topic_rights(report, namespace, &namespace.components[name], topic);
        shared_consumer(report, namespace, &namespace.components[name]);
    }
    let dead_letters = &spec["deadLetterTopic"];
    if !text(dead_letters).is_empty()
        && namespace.is_listed(Kind::Resiliency)
        && !namespace.policies.retries_inbound(name)
    {
        report.add(DEAD_LETTER_AT_ONCE.at(dead_letters, format!("no Resiliency retries messages of {}", quoted(name))));
    }
}

/// Reports a topic to which the pub/sub does not let the Subscription's apps subscribe.
fn topic_rights(report: &mut Report<'_>, namespace: &Namespace<'_>, pubsub: &Component<'_>, at: &Value) {
    let (rights, topic, title) = (&pubsub.topic_rights, text(at), || pubsub.object.title());
    if !rights.allowed.is_empty() && !rights.allowed.contains(topic) {
        let draft = DENIED_TOPIC.at(at, format!("{} is not in the allowedTopics of {}", quoted(topic), title()));
        report.add(draft.fix("add the topic to allowedTopics"));
    } else if let Some(app) = report.object.scopes().iter().map(text).find(|app| rights.denies(app, topic)) {
        let problem = format!("{} does not let app {} subscribe to {}", title(), quoted(app), quoted(topic));
        report.add(DENIED_TOPIC.at(at, problem).fix("add the topic to the app's entry in subscriptionScopes"));
    } else {
        wildcards(report, namespace, pubsub, at);
    }
}

/// Reports a wildcard topic or a `topicsPattern` that newer sidecars reject because the pub/sub restricts its topics.
/// Older sidecars still deliver these messages, so it is an error only if the app is known to run a newer one.
fn wildcards(report: &mut Report<'_>, namespace: &Namespace<'_>, pubsub: &Component<'_>, topic: &Value) {
    let (object, rights, title) = (report.object, &pubsub.topic_rights, || pubsub.object.title());
    let pattern = entries(&object.spec()["metadata"])
        .find(|(key, value)| key.eq_ignore_ascii_case("topicsPattern") && !text(value).is_empty());
    // A Subscription without scopes may be meant only for those apps that the pub/sub allows.
    let mut apps = object.scopes().iter().map(|app| Some(text(app))).chain(object.scopes().is_empty().then_some(None));
    let (app, draft) = if let Some((key, at)) = pattern {
        let Some(app) = apps.find(|app| rights.restricts(*app)) else { return };
        let draft = DENIED_TOPIC.at(at, format!("{} restricts its topics, so it allows no {key}", title()));
        (app, draft.fix("subscribe to each topic by its name, or move topicsPattern to the metadata of a Component"))
    } else {
        let Some(app) = apps.find(|app| rights.denies_wildcard(*app, text(topic))) else { return };
        let who = app.map_or_else(|| "any app".to_owned(), |app| format!("app {}", quoted(app)));
        let (title, wildcard) = (title(), quoted(text(topic)));
        let problem = format!("{title} has protectedTopics, and does not list the wildcard {wildcard} for {who}");
        let fix = "list the wildcard and the app's other topics in its entry of subscriptionScopes, \
                   if the app may read every protected topic that the wildcard matches";
        (app, DENIED_TOPIC.at(topic, problem).fix(fix))
    };
    let release = app.and_then(|app| namespace.apps.get(app)?.pod?.sidecar_release());
    report.add(if release.is_some_and(checks_wildcards) {
        draft
    } else {
        draft.severity(Severity::Warning).effect("daprd after 1.17.20, 1.18.11 and 1.19.2 delivers no message")
    });
}

/// Reports two apps that read one topic with the same fixed consumer group, so that each message reaches only one of
/// them. Only apps that a Subscription names in `scopes` count. The finding is made once, on the Subscription of the
/// second app in alphabetical order.
fn shared_consumer(report: &mut Report<'_>, namespace: &Namespace<'_>, pubsub: &Component<'_>) {
    let (object, topic) = (report.object, &report.object.spec()["topic"]);
    let claims = namespace.topics.get(&(pubsub.object.name(), text(topic)));
    let mut apps = claims.into_iter().flat_map(|claims| &claims.by_app);
    if let (Some(key), Some((first, _)), Some((second, owner))) = (pubsub.fixed_consumer, apps.next(), apps.next())
        && std::ptr::eq(*owner, object)
    {
        let (first, second, title) = (quoted(first), quoted(second), pubsub.object.title());
        let draft = SHARED_CONSUMER.at(topic, format!("apps {first} and {second} read it with the {key} of {title}"));
        report.add(draft.fix(format!("remove {key} from the Component, so that each app has its own group")));
    }
}
