//! Whether the API server reaches the webhooks. Only a request through it can show that.

use serde_json::Value;

use super::facts::{Facts, Probe};
use super::verdict::Verdict;
use crate::core::certificate::{Certificate, Trust};
use crate::core::role::Role;
use crate::core::seen::Unseen;
use crate::core::words::text;

const NETWORK: &str = "docs/install.md#what-it-needs";

/// The cause of a failed call and its fix, as far as the configuration and the pods tell.
fn diagnosis(facts: &Facts, role: Role, client: &Value) -> (String, String) {
    let (name, port) = (role.name(), if role == Role::Injector { 4000 } else { 19_443 });
    let bundle = Certificate::from_base64(&client["caBundle"]);
    let trust = facts.anchors.as_ref().ok().and_then(|anchors| Trust::of(&bundle, anchors));
    let target = &client["service"]["namespace"];
    if facts.service(role).is_some_and(|service| service.ready() == 0) {
        (format!("no replica of the {name} is ready"), format!("see the check `{name}`"))
    } else if target.is_string() && *target != facts.namespace {
        (format!("the webhook names the namespace {}", text(target)), format!("correct it to {}", facts.namespace))
    } else if client.is_object() && (bundle.is_empty() || trust == Some(Trust::Foreign)) {
        let fix = format!("the {name} writes it: read its log, and stop tools that overwrite it");
        ("the webhook's caBundle lacks the root".into(), fix)
    } else {
        let fix =
            format!("let the API server reach port {port} of the {name}: its Service, NetworkPolicies, firewalls");
        (format!("the {name} is ready, so the way to it is blocked"), fix)
    }
}

pub fn injection(facts: &Facts) -> Verdict {
    let webhook = match &facts.injector_webhook {
        Err(Unseen::Absent) => {
            let message =
                "the MutatingWebhookConfiguration dapr-sidecar-injector does not exist: new pods get no sidecar";
            return Verdict::failed(message, "run helm upgrade", "docs/upgrade.md");
        }
        Err(_) => &Value::Null,
        Ok(configuration) => &configuration["webhooks"][0],
    };
    let Probe { namespace, answer, was_counted } = &facts.injection;
    let selects = |selector: &str| webhook[selector].as_object().is_some_and(|terms| !terms.is_empty());
    let symptom = match (answer, was_counted) {
        (Err(Unseen::Late), _) => "a new pod waits for the injector".into(),
        (Err(Unseen::Failed(error)), _) if error.contains("\"sidecar-injector.dapr.io\"") => error.clone(),
        (_, Ok(true)) => return Verdict::ok("the API server reaches the injector"),
        (Err(reason), _) => return Verdict::unknown(&format!("a dry run of a pod: {reason}")),
        _ if facts.service(Role::Injector).is_some_and(|injector| injector.ready() == 0) => {
            "new pods get no sidecar".into()
        }
        (_, Err(reason)) => return Verdict::unknown(reason),
        _ if selects("namespaceSelector") || selects("objectSelector") => {
            let reason =
                format!("the webhook has selectors, and was not called for a pod in {namespace}; try --namespace");
            return Verdict::unknown(&reason);
        }
        _ => "the API server does not reach the injector, so new pods get no sidecar".to_owned(),
    };
    let (cause, fix) = diagnosis(facts, Role::Injector, &webhook["clientConfig"]);
    Verdict::failed(format!("{symptom}; {cause}"), fix, NETWORK)
}

pub fn conversion(facts: &Facts) -> Verdict {
    let definition = facts.definitions.iter().find(|crd| crd.released["spec"]["names"]["kind"] == "Subscription");
    let conversion = definition.and_then(|crd| crd.installed.as_ref().ok()).map(|crd| &crd["spec"]["conversion"]);
    if conversion.is_some_and(|conversion| conversion["strategy"] != "Webhook") {
        let message = "the CRD of Subscriptions has no conversion webhook, so those of v1alpha1 lose their route";
        return Verdict::failed(message, "apply the CRDs of the release", "docs/upgrade.md#to-a-newer-release");
    }
    let symptom = match &facts.conversion {
        Ok(()) => return Verdict::ok("the API server reaches the operator, which converts Subscriptions"),
        Err(Unseen::Late) if facts.services.is_ok() => "a Subscription of v1alpha1 waits for its conversion",
        Err(Unseen::Failed(error)) if error.contains("conversion webhook") => {
            "Subscriptions of v1alpha1 are not converted"
        }
        Err(reason) => return Verdict::unknown(&format!("a dry run of a Subscription: {reason}")),
    };
    let client = conversion.map_or(&Value::Null, |conversion| &conversion["webhook"]["clientConfig"]);
    let (cause, fix) = diagnosis(facts, Role::Operator, client);
    Verdict::failed(format!("{symptom}; {cause}"), fix, NETWORK)
}

/// Before an install: a cluster has one control plane, because the webhooks belong to the whole cluster.
pub fn other_control_plane(facts: &Facts) -> Option<Verdict> {
    let namespace = text(&facts.injector_webhook.as_ref().ok()?["webhooks"][0]["clientConfig"]["service"]["namespace"]);
    let message = format!("the injector's webhook exists, and belongs to a control plane in the namespace {namespace}");
    Some(Verdict::failed(message, "upgrade or uninstall that one", "docs/install.md#uninstall"))
}
