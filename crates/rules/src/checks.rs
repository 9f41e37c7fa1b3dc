//! Runs the checks that apply to an object's kind, and has those that several kinds share: name, scopes and duplicates.
//!
//! The submodules follow one convention: `alone` has the checks that need only the object itself, and `together` has
//! those that also look up other objects.

pub mod component;
mod configuration;
mod fields;
pub mod reload;
pub mod resiliency;
pub mod secrets;
pub mod subscription;
mod substitution;
pub mod values;
mod workload;

use literals::names::is_subdomain;

use crate::index::{Index, Namespace};
use crate::json::text;
use crate::kind::Kind;
use crate::placeholder::is_placeholder;
use crate::report::Report;
use crate::rule::{BAD_NAME, DEFINED_TWICE, ENDPOINT_HIDES_APP, NO_APPS, REFUSED_UNLESS_SELF_HOSTED, UNKNOWN_SCOPE};
use crate::severity::Severity;
use crate::sidecar::finding::quoted;
use crate::usage::Usage;

/// Runs the checks that need no other object.
pub fn alone(report: &mut Report<'_>) {
    fields::alone(report);
    match report.object.kind() {
        Kind::Component => {
            component::known_type(report, false);
            component::alone(report);
            workload::declared_container(report);
        }
        Kind::Configuration => configuration::alone(report),
        Kind::Resiliency => {
            resiliency::alone(report);
            resiliency::defined_in_itself(report);
        }
        Kind::Subscription => subscription::alone(report),
        Kind::Namespace => workload::defaults(report),
        _ => workload::alone(report, None),
    }
}

/// Runs all checks of the report's object: those that need no other object, and those that follow its references.
pub fn together<'a>(report: &mut Report<'a>, namespace: &Namespace<'a>, index: &Index<'a>) {
    let object = report.object;
    if object.kind() == Kind::Configuration {
        report.apps.extend(namespace.users.get(object.name()).into_iter().flatten());
    }
    fields::alone(report);
    defined_twice(report, namespace);
    scopes(report, namespace);
    match object.kind() {
        Kind::Component => {
            component::known_type(report, namespace.has_pluggable_components);
            component::alone(report);
            component::together(report, namespace);
            substitution::together(report, namespace);
            workload::declared_container(report);
        }
        Kind::Configuration => {
            configuration::alone(report);
            configuration::together(report, namespace, index);
        }
        Kind::Resiliency => {
            resiliency::alone(report);
            resiliency::together(report, namespace, index);
        }
        Kind::Subscription => {
            subscription::alone(report);
            subscription::together(report, namespace);
        }
        Kind::HttpEndpoint if namespace.apps.contains_key(object.name()) => {
            let problem = format!("{} is also the ID of an app", quoted(object.name()));
            report.add(ENDPOINT_HIDES_APP.at(&object.json()["metadata"]["name"], problem));
        }
        Kind::Namespace => workload::defaults(report),
        Kind::HorizontalPodAutoscaler => workload::autoscaler(report, namespace),
        _ => workload::together(report, namespace),
    }
    if object.kind().is_dapr() {
        name(report, namespace);
        secrets::together(report, namespace);
        reload::together(report, namespace);
    }
}

/// Reports a Dapr resource that the files define a second time with different content.
fn defined_twice(report: &mut Report<'_>, namespace: &Namespace<'_>) {
    let object = report.object;
    let earlier = namespace.contents.entry(object.kind(), object.name()).and_then(|entry| entry.earlier.last());
    let different = earlier.filter(|earlier| object.kind().is_dapr() && earlier.json() != object.json());
    if let Some(origin) = different.and_then(|earlier| earlier.origin()) {
        let problem =
            format!("another {} is defined in {}, line {}", object.title(), origin.file, origin.positions.line);
        let draft = DEFINED_TWICE.at(&object.json()["metadata"]["name"], problem);
        let is_beside = earlier.is_some_and(|earlier| earlier.folder() == object.folder());
        let are_both_applied = object.origin().is_some_and(|own| own.file == origin.file)
            || is_beside && namespace.is_listed(object.kind());
        report.add(if are_both_applied {
            draft
        } else {
            draft.severity(Severity::Info).effect("only the last one counts, if both files are applied")
        });
    }
}

/// Reports a resource in a file whose name Kubernetes would reject. `dapr run` accepts any name, so this is an error
/// only if the file is certainly meant for a cluster, and otherwise has the severity `Info`.
fn name(report: &mut Report<'_>, namespace: &Namespace<'_>) {
    let (object, name) = (report.object, report.object.name());
    let Some(folder) = object.folder().filter(|_| !name.is_empty() && !is_subdomain(name) && !is_placeholder(name))
    else {
        return;
    };
    let meant = name.to_ascii_lowercase().replace(['_', ' '], "-");
    let draft = BAD_NAME.at(&object.json()["metadata"]["name"], format!("{} is not a valid name", quoted(name)));
    let draft = draft.nearest(Some(meant.as_str()).filter(|meant| is_subdomain(meant)));
    let is_for_cluster = namespace.app_folders.contains(folder)
        || namespace.inventory.control_plane_namespace().is_some()
        || object.usage() == Usage::Applied && namespace.knows_all_apps();
    report.add(if is_for_cluster { draft } else { draft.severity(Severity::Info).effect(REFUSED_UNLESS_SELF_HOSTED) });
}

/// Reports `scopes` that name no known app, and resources in a namespace that is known to have no apps at all.
fn scopes(report: &mut Report<'_>, namespace: &Namespace<'_>) {
    let object = report.object;
    if object.kind().has_scopes() && namespace.apps.is_empty() && namespace.knows_all_apps() {
        report
            .add(NO_APPS.at(object.json(), format!("namespace {} has no app with a sidecar", quoted(namespace.name))));
        if !namespace.inventory.always_checks_scopes {
            return;
        }
    }
    for scope in object.scopes().iter().filter(|scope| scope.is_string()) {
        if let Some(absent) = namespace.absent_app(text(scope)) {
            report.add_absent(UNKNOWN_SCOPE.reference(scope), absent);
        }
    }
}
