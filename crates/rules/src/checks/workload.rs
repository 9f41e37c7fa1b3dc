//! Checks workloads and pods, the default annotations of Namespaces, and autoscalers.
//!
//! The checks of a pod's annotations are shared with the injector, and live in [`crate::sidecar`]. This module gives
//! each of their findings a rule and a position in the object.

use std::collections::{BTreeMap, BTreeSet};

use literals::is_truthy;
use serde_json::Value;

use super::secrets;
use crate::app_workload::AppWorkload;
use crate::index::Namespace;
use crate::json::{entries, items, scalar, text, type_name};
use crate::kind::Kind;
use crate::report::Report;
use crate::rule::{
    AUTOSCALER_WITHOUT_REQUEST, BAD_ANNOTATION, BAD_APP_ID, CONFLICT, DEPRECATED_ANNOTATION, ENDLESS_JOB,
    MISPLACED_ANNOTATION, MISSING_CONFIGURATION, MISSING_IN_POD, MISSING_POD_SECRET, NO_ACTOR_STORE, NO_SIDECAR,
    NO_TOKEN, Rule, SHARED_APP_ID, UNDECLARED_APP_PORT, UNKNOWN_ANNOTATION, UNUSED_ANNOTATION, WRONG_TYPE,
};
use crate::severity::Severity;
use crate::sidecar::annotations as key;
use crate::sidecar::app_id::{BadAppId, SidecarAppId};
use crate::sidecar::checks::{AUTOMOUNT, check_pod};
use crate::sidecar::defaults::{Defaults, NamespaceDefaults};
use crate::sidecar::finding::{Effect, PodFinding, Problem, quoted};
use crate::sidecar::installed::check_by_default;
use crate::sidecar::options::Options;
use crate::sidecar::pod::{Container, Pod, SIDECAR_NAME};
use crate::sidecar::workload::Workload;

/// Checks the annotations and the pod template of a workload or pod. If `namespace` is given, the default annotations
/// of the Namespace and the token setting of the pod's ServiceAccount are taken into account.
pub fn alone<'a>(report: &mut Report<'a>, namespace: Option<&Namespace<'a>>) {
    let object = report.object;
    let Some(layout) = Workload::of(object.json(), "").filter(|found| !found.is_made_by_another()) else { return };
    let template = object.json().pointer(layout.template).unwrap_or(&Value::Null);
    let annotations = &template["metadata"]["annotations"];
    report.apps.extend(annotations[key::APP_ID.key].as_str());
    for found in layout.misplaced() {
        add(report, &MISPLACED_ANNOTATION, object.annotation(&found.place), &found);
    }
    if let Some(found) = layout.misspelt() {
        add_finding(report, template, &found);
    }
    let of_dapr = entries(annotations).filter(|(name, _)| name.starts_with("dapr.io/"));
    for (_, at) in of_dapr.filter(|(_, value)| !value.is_string() && !value.is_null()) {
        let problem = format!("it is {}, but an annotation must be a string", type_name(at));
        report.add(WRONG_TYPE.at(at, problem).fix("put the value in quotes"));
    }
    let enabled = &annotations[key::ENABLED.key];
    let Some(workload) = AppWorkload::of(object, None) else {
        if is_truthy(text(enabled)) {
            let problem = Problem::malformed(text(enabled), "\"true\"");
            add_finding(report, template, &PodFinding::new(key::ENABLED.key, problem, Effect::Bare));
        }
        return;
    };
    annotations_of_pod(report, &layout, workload, namespace);
    declared_port(report, workload);
}

/// Builds the pod that the workload would create, and runs the injector's checks on it.
fn annotations_of_pod(
    report: &mut Report<'_>,
    layout: &Workload<'_>,
    workload: AppWorkload<'_>,
    namespace: Option<&Namespace<'_>>,
) {
    let mut json = layout.pod();
    // Unquoted numbers and booleans were already reported. Convert them to strings, so that the pod can be parsed.
    let values = json.pointer_mut("/metadata/annotations").and_then(Value::as_object_mut).into_iter().flatten();
    values.for_each(|(_, value)| *value = scalar(value).into_owned().into());
    let Ok(mut pod) = serde_json::from_value::<Pod>(json) else { return };
    if let Err(bad) = SidecarAppId::of(&pod) {
        let annotations = &workload.template["metadata"]["annotations"];
        report.add(match bad {
            BadAppId::Empty => BAD_APP_ID.at(annotations, "there is no dapr.io/app-id"),
            BadAppId::NotALabel { id, .. } => {
                let at = annotations.get(key::APP_ID.key).unwrap_or(annotations);
                BAD_APP_ID.at(at, format!("{} is not a valid app ID", quoted(&id)))
            }
        });
    }
    let own = namespace.and_then(|namespace| namespace.get(Kind::Namespace, namespace.name));
    let (own, none) = (own.and_then(|own| NamespaceDefaults::of(own.json())), BTreeMap::new());
    let defaults = Defaults::new(own.as_ref(), &none);
    defaults.fill(&mut pod);
    let account = workload.template["spec"]["serviceAccountName"].as_str().unwrap_or("default");
    let account = namespace.and_then(|namespace| namespace.get(Kind::ServiceAccount, account));
    let by_account = account.and_then(|account| account.json()["automountServiceAccountToken"].as_bool());
    pod.spec.automount_service_account_token = pod.spec.automount_service_account_token.or(by_account);
    for found in check_pod(&pod, &Options::of(&pod)) {
        if !matches!(found.problem, Problem::Unused { .. }) || !defaults.has(&found.place) {
            add_finding(report, workload.template, &found);
        }
    }
    deprecated(report, workload, &Options::of(&pod));
    // These checks assume a default installation. Skip them for a pod that has its sidecar, because the injector has
    // already applied the real settings.
    if workload.sidecar().is_none() {
        for found in check_by_default(&pod, &Options::of(&pod)) {
            add_installed(report, workload, &found);
        }
    }
}

/// Reports deprecated annotations. Each suggested fix keeps daprd's current settings: it adds the unit, because the new
/// annotations count bytes instead of MiB or KiB, and it leaves a new annotation alone if that is already set.
fn deprecated(report: &mut Report<'_>, workload: AppWorkload<'_>, options: &Options<'_>) {
    // Zero and negative numbers get no unit, because daprd reads them in the same way in both annotations.
    let size = |old: Option<i64>, new: Option<&str>, unit| {
        old.filter(|_| new.is_none()).map(|number| format!("{number}{}", if number > 0 { unit } else { "" }))
    };
    let (api, app) = (&options.api, &options.app);
    let protocol =
        options.app_protocol().filter(|used| used.ends_with('s') && !used.eq_ignore_ascii_case(app.protocol));
    for (old, successor, value) in [
        (&key::APP_SSL, &key::APP_PROTOCOL, protocol.map(String::from)),
        (&key::HTTP_MAX_REQUEST_SIZE, &key::MAX_BODY_SIZE, size(api.http_max_request_size, api.max_body_size, "Mi")),
        (
            &key::HTTP_READ_BUFFER_SIZE,
            &key::READ_BUFFER_SIZE,
            size(api.http_read_buffer_size, api.read_buffer_size, "Ki"),
        ),
    ] {
        let at = workload.annotation(old);
        if !at.is_null() {
            let set = value.map(|value| format!("remove it, and set {}: \"{value}\"", successor.key));
            let fix = set.unwrap_or_else(|| "remove it, because it has no effect".into());
            report.add(DEPRECATED_ANNOTATION.at(at, format!("{} is deprecated", old.key)).fix(fix));
        }
    }
}

/// Adds a finding of `check_by_default`. One about a setting that may still work gets only the severity `Info`: the
/// installation may differ from the default, and a sidecar that restarts does find a pluggable component that started
/// late.
fn add_installed(report: &mut Report<'_>, workload: AppWorkload<'_>, found: &PodFinding) {
    let annotations = &workload.template["metadata"]["annotations"];
    let at = annotations.get(&found.place).unwrap_or(annotations);
    match found.effect {
        Effect::Hangs => report.add(ENDLESS_JOB.at(at, "the sidecar of this Job is an ordinary container")),
        Effect::Fails => {
            let draft = CONFLICT.at(at, found.problem.to_string()).severity(Severity::Info);
            report.add(draft.effect("the sidecar does not find the component at its start"));
        }
        _ => add_finding(report, workload.template, found),
    }
}

/// Reports invalid `dapr.io/*` annotations of a Namespace. Such annotations are defaults for its pods, and the injector
/// ignores invalid ones.
pub fn defaults(report: &mut Report<'_>) {
    let annotations = &report.object.json()["metadata"]["annotations"];
    let own = NamespaceDefaults::of(report.object.json());
    for found in Defaults::new(own.as_ref(), &BTreeMap::new()).findings() {
        let at = annotations.get(found.place.split(' ').next().unwrap_or_default()).unwrap_or(annotations);
        let is_unknown = matches!(found.problem, Problem::Unknown { .. });
        let rule = if is_unknown { &UNKNOWN_ANNOTATION } else { &BAD_ANNOTATION };
        report.add(rule.at(at, format!("{}: {}", found.place, found.problem)).severity(Severity::Info));
    }
}

/// Checks that a Component's annotation `dapr.io/component-container` is the JSON of a container. The injector adds
/// that container to pods that ask for pluggable components.
pub fn declared_container(report: &mut Report<'_>) {
    let at = report.object.annotation(key::COMPONENT_CONTAINER);
    if !text(at).is_empty() && serde_json::from_str::<Container>(text(at)).is_err() {
        let problem = format!("{} is not the JSON of a container", key::COMPONENT_CONTAINER);
        report.add(BAD_ANNOTATION.at(at, problem).severity(Severity::Info));
    }
}

/// Adds a finding of the injector's checks to the report, after choosing its rule and the field of `template` to point
/// at.
fn add_finding(report: &mut Report<'_>, template: &Value, found: &PodFinding) {
    let (annotations, spec) = (&template["metadata"]["annotations"], &template["spec"]);
    let field = found.place.strip_prefix("spec.").map(|field| spec.get(field));
    if found.place == AUTOMOUNT && field == Some(None) {
        return report.add(NO_TOKEN.at(spec, "its ServiceAccount has automountServiceAccountToken: false"));
    }
    let rule = match found.problem {
        _ if found.place == AUTOMOUNT => &NO_TOKEN,
        Problem::Unknown { .. } | Problem::Retired { .. } => &UNKNOWN_ANNOTATION,
        Problem::Malformed { .. } | Problem::TooSmall { .. } => &BAD_ANNOTATION,
        Problem::Missing { .. } => &MISSING_IN_POD,
        Problem::Unused { .. } => &UNUSED_ANNOTATION,
        Problem::Conflict { .. } | Problem::Unlisted { .. } => &CONFLICT,
    };
    add(report, rule, field.flatten().or(annotations.get(&found.place)).unwrap_or(annotations), found);
}

fn add(report: &mut Report<'_>, rule: &'static Rule, at: &Value, found: &PodFinding) {
    let place = &found.place;
    let draft = match &found.problem {
        Problem::Unknown { nearest } => rule.at(at, format!("Dapr has no annotation {place}")).nearest(*nearest),
        Problem::Retired { successor } => rule.at(at, format!("Dapr no longer has {place}")).nearest(*successor),
        Problem::Unused { switch } => {
            rule.at(at, format!("{place} {}", found.problem)).fix(format!("add {switch}: \"true\""))
        }
        Problem::Conflict { what } if what.starts_with("is ") => rule.at(at, format!("{place} {what}")),
        Problem::Conflict { what } if found.effect == Effect::MayFail => {
            let (problem, fix) = what.rsplit_once("; ").unwrap_or((what, rule.fix));
            rule.at(at, problem).fix(fix)
        }
        Problem::TooSmall { meant, .. } => rule.at(at, found.problem.to_string()).nearest(meant.as_deref()),
        other => rule.at(at, other.to_string()),
    };
    let severity = match found.problem {
        _ if found.effect.is_fatal() => Severity::Error,
        _ if found.effect == Effect::MayFail => Severity::Info,
        // An unknown annotation that resembles none of Dapr's may be one that the user has defined.
        Problem::Unknown { nearest: None } => Severity::Info,
        _ => Severity::Warning,
    };
    report.add(draft.severity(severity).effect(found.effect.to_string()));
}

/// Reports a `dapr.io/app-port` that none of the app's containers declares. Declaring ports is optional, so a pod that
/// declares none at all is not reported. Nor is one with `dapr.io/app-channel-address`.
fn declared_port(report: &mut Report<'_>, workload: AppWorkload<'_>) {
    let at = workload.annotation(&key::APP_PORT);
    let ports = workload.containers().filter(|container| container["name"] != SIDECAR_NAME);
    let ports = ports.flat_map(|container| items(&container["ports"]));
    let declared: Vec<_> = ports.filter_map(|port| Some(port["containerPort"].as_f64()?.to_string())).collect();
    let is_local = workload.annotation(&key::APP_CHANNEL_ADDRESS).is_null();
    let port = scalar(at).parse::<u16>().ok().filter(|port| *port > 0 && is_local).map(|port| port.to_string());
    if let Some(port) = port.filter(|port| !declared.is_empty() && declared.iter().all(|other| other != port)) {
        report.add(UNDECLARED_APP_PORT.at(at, format!("the containers declare {}, not {port}", declared.join(", "))));
    }
}

/// Runs all checks of a workload or pod, including those that need other objects: its Secrets, its Configuration, its
/// actor state store, and other workloads with the same app ID.
pub fn together<'a>(report: &mut Report<'a>, namespace: &Namespace<'a>) {
    let object = report.object;
    let is_replica = object.kind() == Kind::Pod && object.json()["metadata"]["ownerReferences"][0].is_object();
    let Some(workload) = namespace.workload(object) else {
        if !is_replica {
            alone(report, Some(namespace));
        }
        return;
    };
    let app = namespace.apps.get(workload.id());
    let is_first = app.is_some_and(|app| std::ptr::eq(app.first.object, object));
    // Mistakes of a workload are not repeated for each of its pods.
    if is_replica && !is_first {
        report.apps.push(workload.id());
        return running_pod(report, workload);
    }
    alone(report, Some(namespace));
    running_pod(report, workload);
    secrets::follow(report, namespace, &MISSING_POD_SECRET, &MISSING_POD_SECRET);
    let config = workload.annotation(&key::CONFIG);
    if !text(config).is_empty() && namespace.get(Kind::Configuration, text(config)).is_none() {
        report.add_absent(MISSING_CONFIGURATION.reference(config), namespace.absent(Kind::Configuration, text(config)));
    }
    let id = &workload.template["metadata"]["annotations"][key::APP_ID.key];
    if let Some(other) = app.map(|app| app.first).filter(|first| is_another_program(workload, *first)) {
        report.add(SHARED_APP_ID.at(id, format!("{} has this ID too, with another image", other.object.title())));
    }
    let actor_type = namespace.contents.actor_types.get(workload.id()).and_then(|types| types.first());
    let has_no_store = namespace.is_listed(Kind::Component) && namespace.actor_stores.of(workload.id()).is_none();
    if let Some(actor_type) = actor_type.filter(|_| is_first && has_no_store) {
        report.add(
            NO_ACTOR_STORE
                .at(id, format!("the app hosts the actor type {}, but has no actor state store", quoted(actor_type))),
        );
    }
}

/// Whether two workloads run different programs, which is assumed if their app containers share no image name. Registry
/// and tag are ignored, so two versions of one app, as in a canary release, count as the same program.
fn is_another_program(one: AppWorkload<'_>, other: AppWorkload<'_>) -> bool {
    fn programs(workload: AppWorkload<'_>) -> impl Iterator<Item = &str> {
        let apps = workload.containers().filter(|container| container["name"] != SIDECAR_NAME);
        let images = apps.filter_map(|container| container["image"].as_str()?.split('@').next()?.rsplit('/').next());
        images.filter_map(|image| image.split(':').next())
    }
    let (ours, theirs): (Vec<_>, BTreeSet<_>) = (programs(one).collect(), programs(other).collect());
    !ours.is_empty() && !theirs.is_empty() && ours.iter().all(|program| !theirs.contains(program))
}

/// Reports a running pod that asked for a sidecar and has none.
fn running_pod(report: &mut Report<'_>, workload: AppWorkload<'_>) {
    let (object, json) = (workload.object, workload.object.json());
    let is_running = json["status"]["phase"] == "Running" && json["metadata"]["deletionTimestamp"].is_null();
    if is_running && workload.sidecar().is_none() {
        let problem = match object.annotation(key::SKIPPED).as_str() {
            Some(reason) => format!("the injector skipped the pod: {reason}"),
            None => format!("the pod has no container {SIDECAR_NAME}"),
        };
        report.add(NO_SIDECAR.at(object.annotation(key::ENABLED.key), problem));
    }
}

/// Reports an autoscaler that scales on CPU or memory utilization while the sidecar has no request for that resource.
/// Kubernetes cannot compute a pod's utilization if one container lacks the request. A limit counts too, because the
/// request defaults to it.
pub fn autoscaler<'a>(report: &mut Report<'a>, namespace: &Namespace<'a>) {
    let spec = report.object.spec();
    let target = &spec["scaleTargetRef"];
    let target = namespace.get(Kind::of("apps/v1", text(&target["kind"])), text(&target["name"]));
    let Some(workload) = target.and_then(|target| namespace.workload(target)) else { return };
    report.apps.push(workload.id());
    // An existing pod also shows the requests that come from the installation's defaults or from a LimitRange.
    let pod = namespace.apps.get(workload.id()).and_then(|app| app.pod);
    let sidecar = pod.and_then(AppWorkload::sidecar);
    for at in items(&spec["metrics"]).iter().map(|metric| &metric["resource"]) {
        let (name, annotations) = match text(&at["name"]) {
            "cpu" => ("cpu", [&key::CPU_REQUEST, &key::CPU_LIMIT]),
            "memory" => ("memory", [&key::MEMORY_REQUEST, &key::MEMORY_LIMIT]),
            _ => continue,
        };
        let has_request = annotations.iter().any(|annotation| !workload.annotation(annotation).is_null())
            || sidecar.is_some_and(|sidecar| !sidecar["resources"]["requests"][name].is_null());
        if at["target"]["type"] == "Utilization" && !has_request {
            let problem = format!("the sidecar of {} requests no {name}", workload.object.title());
            let fix = format!("add {} to its pods, or use a metric of the type ContainerResource", annotations[0].key);
            report.add(AUTOSCALER_WITHOUT_REQUEST.at(at, problem).fix(fix));
        }
    }
}
