//! Checks a Component: its type and version, the keys in its `spec.metadata`, and the settings that daprd itself
//! interprets, such as the actor state store, topic scopes and the outbox.

use std::collections::BTreeMap;

use serde_json::Value;

use super::values::{self, failure, is_duration};
use crate::catalog::{self, ComponentType, Key};
use crate::component::{is_actor_store, setting, type_of};
use crate::cron;
use crate::index::{App, Namespace};
use crate::json::{items, text};
use crate::kind::Kind;
use crate::nearest::nearest;
use crate::object::Object;
use crate::report::{Draft, Report};
use crate::rule::{
    BAD_SCHEDULE, BAD_VALUE, BROKEN_OUTBOX, CRON_ON_REPLICAS, DEFINED_TWICE, IGNORED_ERRORS, KEY_PREFIX, MISSING_KEY,
    TOPIC_SCOPES, TWO_ACTOR_STORES, UNFIT_ACTOR_STORE, UNKNOWN_KEY, UNKNOWN_TYPE,
};
use crate::severity::Severity;
use crate::sidecar::annotations::COMPONENT_CONTAINER;
use crate::sidecar::finding::quoted;

/// The values of a state store's `keyPrefix` that select a strategy. daprd uses any other value as a literal prefix.
const KEY_PREFIXES: [&str; 4] = ["appid", "name", "namespace", "none"];
/// Component types, each with keys of which at least one must be set. The catalog can only mark single keys as
/// required.
const ALTERNATIVES: [(&str, &[&str]); 3] = [
    ("bindings.kafka", &["authType", "authRequired"]),
    ("pubsub.kafka", &["authType", "authRequired"]),
    ("secretstores.hashicorp.vault", &["vaultToken", "vaultTokenMountPath"]),
];
/// For databases: a substring of the component type, and the keys of which at least one must be set to connect.
/// PostgreSQL accepts separate keys such as `host` in place of `connectionString`.
const CONNECTIONS: [(&str, &str); 6] = [
    (".postgres", POSTGRES),
    ("state.cockroachdb", POSTGRES),
    ("state.yugabyte", POSTGRES),
    ("state.mysql", "connectionString"),
    ("state.sqlite", "connectionString"),
    ("state.sqlserver", "connectionString"),
];
const POSTGRES: &str = "connectionString host hostaddr port database user password sslRootCert";
/// Minimum length of an unknown key for which `longer_key` looks for a suggestion. A shorter one matches too many keys.
const MIN_PART: usize = 4;

/// Reports a `spec.type` or `spec.version` that daprd does not have. `may_be_pluggable` says that an app of the
/// namespace has pluggable components, in which case an unknown type is reported only if its category is unknown too. A
/// Component that declares its own container is pluggable, and is skipped.
pub fn known_type(report: &mut Report<'_>, may_be_pluggable: bool) {
    let object = report.object;
    let (at, version) = (&object.spec()["type"], &object.spec()["version"]);
    let (name, versions) = (text(at), catalog::versions(text(at)));
    if !at.is_string() || !object.annotation(COMPONENT_CONTAINER).is_null() {
        return;
    }
    if versions.is_empty() {
        let near = nearest(name, catalog::type_names());
        let draft = UNKNOWN_TYPE.at(at, format!("there is no component type {}", quoted(name))).effect(failure(object));
        if near.is_some() && !may_be_pluggable || !name.is_empty() && !is_known_category(name) {
            report.add(draft.nearest(near.or_else(|| namesake(name))));
        } else if !may_be_pluggable {
            let effect = format!("{}, unless it is a pluggable component or newer than Dapr 1.19", failure(object));
            report.add(draft.severity(Severity::Warning).effect(effect).nearest(namesake(name)));
        }
    } else if catalog::find(name, text(version)).is_none() {
        let known: Vec<&str> = versions.iter().map(|known| known.version).collect();
        let draft = UNKNOWN_TYPE.at(version, format!("{name} has no version {}", quoted(text(version))));
        report.add(draft.effect(failure(object)).fix(format!("write {}", known.join(" or "))));
    }
}

fn is_known_category(type_name: &str) -> bool {
    let category = type_name.split_inclusive('.').next();
    category.is_some_and(|category| catalog::type_names().any(|known| known.starts_with(category)))
}

/// Suggests a known type with the same first four letters and the same last segment, such as `bindings.aws.s3` for
/// `binding.s3`.
fn namesake(name: &str) -> Option<&'static str> {
    let (start, last) = (name.get(..4)?, name.rsplit('.').next()?);
    catalog::type_names().find(|known| known.starts_with(start) && known.rsplit('.').next() == Some(last))
}

/// Runs the checks of a Component's settings that need no other object.
pub fn alone(report: &mut Report<'_>) {
    let (object, spec) = (report.object, report.object.spec());
    if let Some(known) = catalog::find(type_of(object), text(&spec["version"])).filter(|known| known.has_known_keys()) {
        keys(report, known);
        if is_actor_store(object) && !known.stores_actors {
            let problem = format!("{} has no transactions", type_of(object));
            report.add(UNFIT_ACTOR_STORE.at(setting(object, "actorStateStore"), problem));
        }
    }
    repeated_keys(report);
    super::substitution::alone(report);
    if let Some(timeout) = spec["initTimeout"].as_str().filter(|time| !time.is_empty() && !is_duration(time)) {
        let draft = BAD_VALUE.at(&spec["initTimeout"], format!("{} is not a duration", quoted(timeout)));
        report.add(draft.effect("the default of 5s applies").fix("write a duration such as 30s"));
    }
    if spec["ignoreErrors"] == true {
        report.add(IGNORED_ERRORS.at(&spec["ignoreErrors"], "errors of this component are ignored"));
    }
    match type_of(object).split_once('.').unwrap_or_default() {
        ("state", _) => state(report),
        ("pubsub", _) => pubsub(report),
        ("bindings", "cron") => {
            let schedule = &setting(object, "schedule")["value"];
            if let Some(problem) = schedule.as_str().and_then(cron::problem) {
                report.add(BAD_SCHEDULE.at(schedule, problem).effect(failure(object)));
            }
        }
        _ => {}
    }
}

/// Compares `spec.metadata` with the keys of the type, and reports unknown keys, invalid values and missing keys.
fn keys(report: &mut Report<'_>, known: &ComponentType) {
    let (object, list) = (report.object, &report.object.spec()["metadata"]);
    let all: Vec<Key> = known.keys().collect();
    // The suggestion for a misspelt key counts as given, so that one typo is not also reported as a missing key.
    let mut given = Vec::new();
    for entry in items(list).iter().filter(|entry| entry["name"].is_string()) {
        let name = text(&entry["name"]);
        let same: Vec<Key> = all.iter().copied().filter(|key| key.is_named(name)).collect();
        given.extend(same.iter().flat_map(|key| key.names()));
        if same.is_empty() {
            let near = report.budget.nearest(name, all.iter().flat_map(|key| key.names()));
            let near = near.or_else(|| longer_key(report, name, &all));
            given.extend(near);
            let problem = format!("{} has no key {}", type_of(object), quoted(name));
            let draft = UNKNOWN_KEY.at(&entry["name"], problem).nearest(near);
            report.add(match name {
                "deadLetterTopic" | "bulkSubscribe" if type_of(object).starts_with("pubsub.") => {
                    draft.fix(format!("move it to spec.{name} of the Subscription"))
                }
                "initTimeout" | "ignoreErrors" => draft.fix(format!("move it to spec.{name}")),
                _ => draft,
            });
        } else if let Some(draft) = values::check(object, entry, &same) {
            report.add(draft);
        }
    }
    let is_given = |name: &str| given.iter().any(|given| given.eq_ignore_ascii_case(name));
    let required = all.iter().filter(|key| key.is_required).map(|key| key.names().collect::<Vec<_>>());
    let alternatives = ALTERNATIVES.iter().filter(|(name, _)| *name == type_of(object)).map(|(_, keys)| keys.to_vec());
    for names in required.chain(alternatives).filter(|names| list.is_array() && !names.iter().copied().any(is_given)) {
        let draft = MISSING_KEY.at(list, format!("{} needs the key {}", type_of(object), names.join(" or ")));
        report.add(draft.fix(format!("add an entry with the name {}", names[0])));
    }
    let has_login = type_of(object).contains(".kafka") && setting(object, "authType")["value"] == "password";
    for name in ["saslUsername", "saslPassword"].into_iter().filter(|name| has_login && !is_given(name)) {
        let draft = MISSING_KEY.at(list, format!("the authType password needs the key {name}"));
        let draft = draft.severity(values::severity_of_failure(object)).effect(failure(object));
        report.add(draft.fix(format!("add an entry with the name {name}")));
    }
    let connection = CONNECTIONS.iter().find(|(part, _)| type_of(object).contains(part));
    if connection.is_some_and(|(_, names)| list.is_array() && !names.split(' ').any(is_given)) {
        let draft = MISSING_KEY.at(list, format!("{} needs the key connectionString", type_of(object)));
        let draft = draft.severity(values::severity_of_failure(object)).effect(failure(object));
        report.add(draft.fix("add an entry with the name connectionString"));
    }
}

/// Suggests the shortest known key that begins or ends with `name`, such as `redisHost` for `host`. Returns `None` if
/// the Component already sets that key.
fn longer_key(report: &Report<'_>, name: &str, all: &[Key]) -> Option<&'static str> {
    let given = items(&report.object.spec()["metadata"]).len();
    if name.len() < MIN_PART || !report.budget.spend(all.len() * (name.len() + given)) {
        return None;
    }
    let has_part = |key: &&str| {
        let ends = [key.get(..name.len()), key.get(key.len().saturating_sub(name.len())..)];
        ends.into_iter().flatten().any(|end| end.eq_ignore_ascii_case(name))
    };
    let keys = all.iter().flat_map(|key| key.names()).filter(has_part);
    keys.min_by_key(|key| key.len()).filter(|key| setting(report.object, key).is_null())
}

fn repeated_keys(report: &mut Report<'_>) {
    let mut seen = BTreeMap::new();
    for at in items(&report.object.spec()["metadata"]).iter().map(|entry| &entry["name"]).filter(|at| at.is_string()) {
        if let Some(earlier) = seen.insert(text(at).to_ascii_lowercase(), at) {
            let draft = DEFINED_TWICE.at(at, format!("the key {} is given twice", quoted(text(earlier))));
            report.add(if earlier == at { draft } else { draft.effect("most components then fail to start") });
        }
    }
}

fn state(report: &mut Report<'_>) {
    let object = report.object;
    let prefix = &setting(object, "keyPrefix")["value"];
    let is_strategy = KEY_PREFIXES.iter().any(|known| known.eq_ignore_ascii_case(text(prefix)));
    if let near @ Some(_) = nearest(text(prefix), KEY_PREFIXES).filter(|_| !is_strategy) {
        report.add(KEY_PREFIX.at(prefix, format!("{} is not a known strategy", quoted(text(prefix)))).nearest(near));
    }
    let pair = ["outboxPublishPubsub", "outboxPublishTopic"];
    for [given, lacking] in [pair, [pair[1], pair[0]]] {
        if !setting(object, given).is_null() && setting(object, lacking).is_null() {
            let draft = BROKEN_OUTBOX.at(setting(object, given), format!("{given} is set, but {lacking} is not"));
            report.add(draft.effect("transactions publish no message").fix(format!("add {lacking}")));
        }
    }
}

fn pubsub(report: &mut Report<'_>) {
    let object = report.object;
    for (at, entry) in report.budget.clone().afford(topic_scopes(object)).filter(|(_, entry)| !entry.contains('=')) {
        report.add(TOPIC_SCOPES.at(at, format!("{} has no \"=\"", quoted(entry))));
    }
}

/// The entries `APP=TOPICS` in a pub/sub's `publishingScopes` and `subscriptionScopes`. Each comes with the JSON value
/// that contains it, so that a finding can point there.
fn topic_scopes(pubsub: &Object) -> impl Iterator<Item = (&Value, &str)> {
    let values = ["publishingScopes", "subscriptionScopes"].map(|key| &setting(pubsub, key)["value"]);
    let entries = values.into_iter().flat_map(|at| text(at).split(';').map(move |entry| (at, entry.trim())));
    entries.filter(|(_, entry)| !entry.is_empty())
}

/// Runs the checks of a Component that depend on the apps and the other Components of its namespace.
pub fn together<'a>(report: &mut Report<'a>, namespace: &Namespace<'a>) {
    let object = report.object;
    if is_actor_store(object) {
        actor_store(report, namespace);
    }
    if type_of(object) == "bindings.cron" {
        let scoped = apps(object, namespace).filter(|app| app.has_port).map(App::pods).fold(0, u64::saturating_add);
        let pods = if object.scopes().is_empty() { namespace.listening_pods } else { scoped };
        if pods > 1 {
            report.add(CRON_ON_REPLICAS.at(&object.spec()["type"], format!("{pods} pods get this binding")));
        }
    }
    for (at, entry) in report.budget.clone().afford(topic_scopes(object)) {
        if let Some(absent) = entry.split_once('=').and_then(|(app, _)| namespace.absent_app(app.trim())) {
            report.add_absent(TOPIC_SCOPES.reference(at).effect("the app that was meant may use all topics"), absent);
        }
    }
    for at in ["outboxPublishPubsub", "outboxPubsub"].map(|key| &setting(object, key)["value"]) {
        if !text(at).is_empty() {
            uses(report, namespace, BROKEN_OUTBOX.reference(at), "pubsub.");
        }
    }
}

/// The apps that are named in the object's `scopes` and exist in the namespace.
fn apps<'n, 'a>(object: &'a Object, namespace: &'n Namespace<'a>) -> impl Iterator<Item = &'n App<'a>> {
    object.scopes().iter().filter_map(|app| namespace.apps.get(text(app)))
}

fn actor_store<'a>(report: &mut Report<'a>, namespace: &Namespace<'a>) {
    let (object, at) = (report.object, setting(report.object, "actorStateStore"));
    if let Some(rival) = namespace.actor_stores.rival(object) {
        report.add(TWO_ACTOR_STORES.at(at, format!("{} is an actor state store of the same app", rival.title())));
    } else if type_of(object) == "state.in-memory" {
        // This loops over all apps at most once for a namespace, because any further store without scopes takes the
        // branch above.
        let all = object.scopes().is_empty().then(|| namespace.apps.values()).into_iter().flatten();
        if let Some(app) = all.chain(apps(object, namespace)).find(|app| app.pods() > 1) {
            let problem =
                format!("each of the {} pods of app {} has its own store", app.pods(), quoted(app.first.id()));
            let draft = UNFIT_ACTOR_STORE.at(at, problem).severity(Severity::Warning);
            report.add(draft.effect("an actor loses its state when it moves to another pod"));
        }
    }
}

/// Checks a reference from the report's object to a Component. The Component must exist, have a type that starts with
/// `category`, and be in scope for the apps that get the object. `draft` points at the field with the Component's name.
///
/// Returns whether the Component exists and is of that category.
pub fn uses<'a>(report: &mut Report<'a>, namespace: &Namespace<'a>, draft: Draft<'_>, category: &str) -> bool {
    let (object, name) = (report.object, text(draft.value()));
    let Some(component) = namespace.components.get(name) else {
        report.add_absent(draft, namespace.absent(Kind::Component, name));
        return false;
    };
    if !component.type_name.starts_with(category) {
        // A misspelt or missing type is reported on the Component, and not again on each object that refers to it.
        if !is_known_category(component.type_name) {
            return false;
        }
        let problem = format!("{} has the type {}", component.object.title(), quoted(component.type_name));
        report.add(draft.problem(problem).fix(format!("name a Component of a type {category}*")));
        return false;
    }
    // A Subscription without scopes may be meant only for the apps that get the pub/sub, so it is not reported.
    if let Some(app) =
        component.misses(object).filter(|_| !object.scopes().is_empty() || object.kind() != Kind::Subscription)
    {
        let problem = format!("app {} is not in the scopes of {}", quoted(app), component.object.title());
        let severity = if object.scopes().is_empty() { Severity::Warning } else { Severity::Error };
        report.add(draft.problem(problem).severity(severity).fix("give both objects the same scopes"));
    }
    true
}
