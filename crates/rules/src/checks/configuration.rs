//! Checks a Configuration: pipelines, tracing, access control, secret scopes, features and APIs.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::index::{Index, Namespace};
use crate::json::{items, text};
use crate::kind::Kind;
use crate::report::{Absent, Report};
use crate::rule::{
    ACCESS_WITHOUT_MTLS, BAD_ACCESS_POLICY, BAD_SECRET_SCOPE, BAD_TRACING, EXITS, MISSING_HANDLER, MTLS_OF_AN_APP,
    UNKNOWN_FEATURE, UNUSED_CONFIGURATION,
};
use crate::secret_references::BUILT_IN_STORE;
use crate::severity::Severity;
use crate::sidecar::annotations::CONFIG;
use crate::sidecar::finding::quoted;

/// Name of the control plane's own Configuration.
pub const SYSTEM: &str = "daprsystem";
/// Trust domain of an app whose Configuration names none.
const DEFAULT_TRUST_DOMAIN: &str = "public";
/// The names that Dapr 1.16 to 1.19 know in `spec.features`, separated by spaces.
const FEATURES: &str = "ActorStateTTL HotReload SchedulerReminders WorkflowHistorySigning WorkflowsClusteredDeployment \
                        WorkflowsFastPath WorkflowsRemoteActivityReminder";
/// The names that are valid in `spec.api.allowed` and `spec.api.denied`, separated by spaces.
const APIS: &str = "actors bindings configuration conversation crypto healthz invoke jobs lock metadata publish secrets \
                    shutdown state subscribe subtlecrypto unlock workflows binarystore search vector";
const VERBS: [&str; 10] = ["*", "GET", "HEAD", "POST", "PUT", "DELETE", "CONNECT", "OPTIONS", "TRACE", "PATCH"];

/// Runs the checks of a Configuration that need no other object.
pub fn alone(report: &mut Report<'_>) {
    let (object, spec) = (report.object, report.object.spec());
    tracing(report, &spec["tracing"]);
    access_control(report, &spec["accessControl"]);
    secret_scopes(report, items(&spec["secrets"]["scopes"]));
    for at in items(&spec["features"]).iter().map(|feature| &feature["name"]) {
        known_word(report, at, "feature", FEATURES);
    }
    for api in items(&spec["api"]["allowed"]).iter().chain(items(&spec["api"]["denied"])) {
        known_word(report, &api["name"], "API", APIS);
        if api.is_object() && !matches!(text(&api["protocol"]).to_ascii_lowercase().as_str(), "http" | "grpc") {
            report.add(UNKNOWN_FEATURE.at(api, "the entry has no valid protocol").fix("add protocol: http or grpc"));
        }
    }
    let mtls = &spec["mtls"];
    let has_effect =
        mtls["enabled"] == false || ["workloadCertTTL", "allowedClockSkew"].iter().any(|name| mtls[name].is_string());
    // An incomplete `mtls` section is already reported as a missing field, with the same advice to remove the section.
    let is_complete = ["enabled", "sentryAddress", "controlPlaneTrustDomain"].iter().all(|name| !mtls[name].is_null());
    if has_effect && is_complete && object.name() != SYSTEM {
        report.add(MTLS_OF_AN_APP.at(mtls, format!("only the Configuration {SYSTEM} of the control plane sets mTLS")));
    }
}

/// Reports the name of a feature or API that is not among `words`. Unless it resembles a known name, the severity is
/// only `Info`, because it may belong to a newer release.
fn known_word(report: &mut Report<'_>, at: &Value, noun: &str, words: &'static str) {
    if at.is_string() && words.split(' ').all(|word| at != word) {
        let near = report.budget.nearest(text(at), words.split(' '));
        let draft = UNKNOWN_FEATURE.at(at, format!("there is no {noun} {}", quoted(text(at)))).nearest(near);
        report.add(draft.severity(if near.is_some() { Severity::Warning } else { Severity::Info }));
    }
}

fn tracing(report: &mut Report<'_>, tracing: &Value) {
    let rate = &tracing["samplingRate"];
    if !text(rate).is_empty() && !text(rate).parse::<f64>().is_ok_and(|rate| (0.0..=1.0).contains(&rate)) {
        let draft = BAD_TRACING.at(rate, format!("{} is not a number from 0 to 1", quoted(text(rate))));
        let effect = match text(rate).parse::<f64>() {
            Ok(rate) if rate > 1.0 => "every request is traced",
            Ok(_) => "no request is traced",
            Err(_) => "one request in 10,000 is traced",
        };
        report.add(draft.severity(Severity::Warning).effect(effect).fix("write a fraction, such as \"0.1\" for 10 %"));
    }
    let (protocol, address) = (&tracing["otel"]["protocol"], &tracing["otel"]["endpointAddress"]);
    if !text(address).is_empty() && !matches!(text(protocol), "" | "http" | "grpc") {
        let draft = BAD_TRACING.at(protocol, format!("{} is not a protocol of the exporter", quoted(text(protocol))));
        report.add(draft.effect(EXITS).fix("write http or grpc"));
    }
    if text(address).starts_with("http://") || text(address).starts_with("https://") {
        report.add(
            BAD_TRACING.at(address, "the address has a scheme").fix("write only host:port, and set isSecure for TLS"),
        );
    }
}

fn access_control(report: &mut Report<'_>, control: &Value) {
    let mut actions = vec![&control["defaultAction"]];
    let mut callers = BTreeSet::new();
    for policy in items(&control["policies"]).iter().filter(|policy| policy["appId"].is_string()) {
        let (app, namespace) = (text(&policy["appId"]), text(&policy["namespace"]));
        for field in ["trustDomain", "namespace"].into_iter().filter(|field| text(&policy[field]).is_empty()) {
            let draft = BAD_ACCESS_POLICY.at(policy, format!("the policy for {} has no {field}", quoted(app)));
            report.add(draft.effect(EXITS).fix(format!("add the caller's {field}")));
        }
        if app.contains('*') {
            let draft = BAD_ACCESS_POLICY
                .at(&policy["appId"], format!("{} matches no app, because an ID has no wildcards", quoted(app)));
            report.add(draft.severity(Severity::Info).fix("write a policy for each caller, or set defaultAction"));
        }
        if !callers.insert((app, namespace)) {
            let draft = BAD_ACCESS_POLICY.at(&policy["appId"], format!("{} has two policies", quoted(app)));
            report.add(draft.severity(Severity::Warning).effect("only the last one counts").fix("join them"));
        }
        let operations = items(&policy["operations"]);
        actions.extend(operations.iter().map(|operation| &operation["action"]).chain([&policy["defaultAction"]]));
        let verbs = operations.iter().flat_map(|operation| items(&operation["httpVerb"]));
        for verb in verbs.filter(|verb| verb.is_string() && !VERBS.contains(&text(verb))) {
            let draft = BAD_ACCESS_POLICY.at(verb, format!("{} matches no HTTP method", quoted(text(verb))));
            report.add(
                draft.fix("write a method in upper case, or \"*\"").nearest(report.budget.nearest(text(verb), VERBS)),
            );
        }
    }
    for at in actions.into_iter().filter(|at| !is_action(at)) {
        let draft = BAD_ACCESS_POLICY.at(at, format!("{} is not a valid action", quoted(text(at))));
        report.add(draft.effect("it is read as deny").fix("write allow or deny"));
    }
}

fn is_action(value: &Value) -> bool {
    matches!(text(value).to_ascii_lowercase().as_str(), "" | "allow" | "deny")
}

fn secret_scopes(report: &mut Report<'_>, scopes: &[Value]) {
    let mut stores = BTreeSet::new();
    for scope in scopes {
        let (store, access) = (&scope["storeName"], &scope["defaultAccess"]);
        if store.is_string() && !stores.insert(text(store)) {
            let draft = BAD_SECRET_SCOPE.at(store, format!("{} has two scopes", quoted(text(store))));
            report.add(draft.effect(EXITS).fix("join them"));
        }
        if !is_action(access) {
            let draft = BAD_SECRET_SCOPE.at(access, format!("{} is not a valid access", quoted(text(access))));
            report.add(draft.effect(EXITS).fix("write allow or deny"));
        }
        if !items(&scope["allowedSecrets"]).is_empty() && !items(&scope["deniedSecrets"]).is_empty() {
            let draft =
                BAD_SECRET_SCOPE.at(&scope["deniedSecrets"], "allowedSecrets is set too").fix("keep one of the lists");
            report.add(draft.severity(Severity::Warning).effect("deniedSecrets is ignored"));
        }
    }
}

/// Checks that an app uses the Configuration, and that its references to middleware, secret stores and calling apps
/// resolve. Also reports access policies while the control plane has mTLS disabled.
pub fn together(report: &mut Report<'_>, namespace: &Namespace<'_>, index: &Index<'_>) {
    let (object, spec) = (report.object, report.object.spec());
    if report.apps.is_empty() && namespace.knows_all_apps() && object.name() != SYSTEM {
        report.add(
            UNUSED_CONFIGURATION.at(object.json(), format!("no pod in namespace {} names it", quoted(namespace.name))),
        );
    }
    for found in ["httpPipeline", "appHttpPipeline"].iter().flat_map(|name| items(&spec[name]["handlers"])) {
        handler(report, namespace, found);
    }
    for at in items(&spec["secrets"]["scopes"]).iter().map(|scope| &scope["storeName"]).filter(|at| at.is_string()) {
        let name = text(at);
        if name != BUILT_IN_STORE && !namespace.components.contains_key(name) {
            let absent = namespace.absent(Kind::Component, name);
            let absent = Absent { known: Box::new(absent.known.chain([BUILT_IN_STORE])), ..absent };
            report.add_absent(BAD_SECRET_SCOPE.reference(at), absent);
        }
    }
    let policies = &spec["accessControl"]["policies"];
    for policy in items(policies) {
        caller(report, index, policy);
    }
    let system = index.inventory.control_plane_namespace();
    let system = system.and_then(|namespace| index.inventory.get(Kind::Configuration, namespace, SYSTEM));
    if !items(policies).is_empty() && system.is_some_and(|system| system.spec()["mtls"]["enabled"] == false) {
        report.add(ACCESS_WITHOUT_MTLS.at(policies, "the control plane has mTLS disabled"));
    }
}

/// Checks that a handler of a pipeline names a Component of the same type, which all apps with this Configuration get.
fn handler(report: &mut Report<'_>, namespace: &Namespace<'_>, handler: &Value) {
    let (at, type_name) = (&handler["name"], &handler["type"]);
    let Some(name) = at.as_str() else { return };
    let Some(component) = namespace.components.get(name) else {
        return report.add_absent(MISSING_HANDLER.reference(at), namespace.absent(Kind::Component, name));
    };
    let title = component.object.title();
    let left_out = report.budget.afford(&report.apps).find(|app| !app.is_empty() && !component.reaches(app));
    if type_name.is_string() && type_name != component.type_name {
        let problem = format!("{title} has the type {}", quoted(component.type_name));
        report.add(MISSING_HANDLER.at(type_name, problem).nearest(Some(component.type_name)));
    } else if let Some(app) = left_out {
        let problem = format!("app {} is not in the scopes of {title}", quoted(app));
        report.add(MISSING_HANDLER.at(at, problem).fix("add the app to the scopes of the Component"));
    }
}

/// Checks that the calling app of an access policy exists, and has the trust domain that the policy names. An app's
/// trust domain comes from its own Configuration, not from the control plane.
fn caller(report: &mut Report<'_>, index: &Index<'_>, policy: &Value) {
    let (id, wanted) = (&policy["appId"], &policy["trustDomain"]);
    let Some(namespace) =
        index.namespace(text(&policy["namespace"])).filter(|_| id.is_string() && !text(id).contains('*'))
    else {
        return;
    };
    if let Some(absent) = namespace.absent_app(text(id)) {
        let draft = BAD_ACCESS_POLICY.reference(id).severity(Severity::Warning).fix("write the ID of the calling app");
        return report.add_absent(draft, absent);
    }
    let domain = match text(namespace.apps[text(id)].first.annotation(&CONFIG)) {
        "" => Some(""),
        name => {
            namespace.get(Kind::Configuration, name).map(|found| text(&found.spec()["accessControl"]["trustDomain"]))
        }
    };
    let domain = domain.map(|domain| if domain.is_empty() { DEFAULT_TRUST_DOMAIN } else { domain });
    if let Some(domain) = domain.filter(|domain| !text(wanted).is_empty() && wanted != domain) {
        let problem = format!("app {} has the trust domain {}", quoted(text(id)), quoted(domain));
        report.add(BAD_ACCESS_POLICY.at(wanted, problem).nearest(Some(domain)));
    }
}
