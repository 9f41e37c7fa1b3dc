//! Checks the placeholders that daprd replaces in every setting of a Component: `{appID}`, `{namespace}`, `{podName}`
//! and `{uuid}`.

use serde_json::Value;

use crate::component::{PLACEHOLDERS, type_of};
use crate::index::Namespace;
use crate::json::{items, text};
use crate::kind::Kind;
use crate::object::Object;
use crate::report::Report;
use crate::rule::{CHANGING_CONSUMER, ODD_PLACEHOLDER};
use crate::sidecar::finding::quoted;

/// The settings that name a consumer or its group, under which the broker tracks what has been consumed.
const CONSUMERS: [&str; 5] = ["consumerID", "consumerGroup", "queueGroupName", "durableName", "queueName"];
/// The settings that name where a state store or a lock keeps its keys.
const PLACES: [&str; 6] = ["keyPrefix", "tableName", "table", "collectionName", "collection", "databaseName"];

/// The name and the value of each entry in the Component's `spec.metadata`.
fn settings(component: &Object) -> impl Iterator<Item = (&str, &Value)> {
    items(&component.spec()["metadata"]).iter().map(|entry| (text(&entry["name"]), &entry["value"]))
}

fn is_among(names: &[&str], name: &str) -> bool {
    names.iter().any(|known| known.eq_ignore_ascii_case(name))
}

/// Reports the settings in `CONSUMERS` and `PLACES` that contain `placeholder`, whose value changes from pod to pod
/// although these names must stay the same.
fn changing(report: &mut Report<'_>, placeholder: &str, problem: &str) {
    let object = report.object;
    let keeps_keys = ["state.", "lock."].iter().any(|category| type_of(object).starts_with(category));
    for (name, at) in settings(object).filter(|(_, at)| text(at).contains(placeholder)) {
        if is_among(&CONSUMERS, name) {
            report.add(CHANGING_CONSUMER.at(at, problem));
        } else if keeps_keys && is_among(&PLACES, name) {
            let effect = "each pod has keys of its own, which no other pod and no successor finds";
            report.add(CHANGING_CONSUMER.at(at, problem).effect(effect));
        }
    }
}

pub fn alone(report: &mut Report<'_>) {
    changing(report, "{uuid}", "{uuid} is new at every start of a sidecar");
    let object = report.object;
    for (name, at) in settings(object) {
        if let Some((written, meant)) = misspelt(text(at)) {
            let draft = ODD_PLACEHOLDER.at(at, format!("{} is no placeholder", quoted(written)));
            report.add(draft.effect("it stays as it is, and is the same in all pods").fix(format!("write {meant}")));
        }
        // In the name of a consumer, this placeholder is the documented way to keep the topics of namespaces apart.
        if text(at).contains("{namespace}") && !is_among(&CONSUMERS, name) {
            let draft = ODD_PLACEHOLDER.at(at, "{namespace} becomes the namespace, a dot and the app ID");
            let effect = "each app gets another value, and the namespace is also put before every topic";
            report.add(if type_of(object).starts_with("pubsub.") { draft.effect(effect) } else { draft });
        }
    }
}

/// A name in braces that differs from a placeholder only in case, dashes or underscores, and that placeholder. The
/// variables of templates, such as `${NAMESPACE}` and `{{namespace}}`, do not count.
fn misspelt(value: &str) -> Option<(&str, &'static str)> {
    value.split_inclusive('}').find_map(|part| {
        let (before, written) = part.split_at(part.rfind('{')?);
        let plain = written.replace(['-', '_'], "");
        let meant = PLACEHOLDERS.into_iter().find(|known| known.eq_ignore_ascii_case(&plain))?;
        (written != meant && !before.ends_with(['$', '{', '#'])).then_some((written, meant))
    })
}

/// Reports `{podName}` in a name that must stay the same, if an app's pods get new names when they are replaced. Only a
/// StatefulSet keeps the names. An app that is known only by its pods is skipped, because it may be a StatefulSet.
pub fn together(report: &mut Report<'_>, namespace: &Namespace<'_>) {
    let object = report.object;
    if !settings(object).any(|(_, at)| text(at).contains("{podName}")) {
        return;
    }
    let all = object.scopes().is_empty().then(|| namespace.apps.values()).into_iter().flatten();
    let apps = all.chain(object.scopes().iter().filter_map(|app| namespace.apps.get(text(app))));
    let renames = |workload: &&Object| !matches!(workload.kind(), Kind::StatefulSet | Kind::Pod);
    if let Some(workload) = report.budget.clone().afford(apps).map(|app| app.first.object).find(renames) {
        changing(report, "{podName}", &format!("{{podName}} is new for every pod of {}", workload.title()));
    }
}
