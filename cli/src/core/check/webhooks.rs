//! The checks of whether the API server reaches the injector's webhook and the operator's conversion webhook. Only a
//! request through the API server can show that, so they evaluate the results of dry runs.

use jiff::SignedDuration;
use k8s_openapi::api::admissionregistration::v1::WebhookClientConfig;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;

use super::facts::{Facts, Probe};
use super::verdict::{Status, Verdict};
use crate::core::facts::certificate::{Certificate, Trust};
use crate::core::facts::object::typed;
use crate::core::facts::pod::Pod;
use crate::core::facts::role::Role;
use crate::core::facts::seen::Unseen;

const NETWORK: &str = "docs/install.md#what-it-needs";
/// How long after its pod has become ready a webhook may still fail. Its Service may not route to the pod yet, or the
/// API server may not have the root certificate yet.
const SETTLING: SignedDuration = SignedDuration::from_secs(10);

/// The namespace of the Service that a webhook points to. `None` if the webhook is configured with a URL instead.
fn namespace_of(client: &WebhookClientConfig) -> Option<&str> {
    Some(&client.service.as_ref()?.namespace)
}

/// Returns the likely cause of a failed webhook call and its fix, judging by the webhook's configuration and the
/// service's pods.
fn diagnosis(facts: &Facts, role: Role, client: Option<&WebhookClientConfig>) -> (String, String) {
    let (name, port) = (role.name(), if role == Role::Injector { 4000 } else { 19_443 });
    let bundle = client.and_then(|client| client.ca_bundle.as_ref());
    let bundle = bundle.map(|pem| Certificate::from_pem(&pem.0)).unwrap_or_default();
    let trust = facts.anchors.as_ref().ok().and_then(|anchors| Trust::of(&bundle, anchors));
    let target = client.and_then(namespace_of);
    if facts.service(role).is_some_and(|service| service.ready() == 0) {
        (format!("no replica of the {name} is ready"), format!("see the check `{name}`"))
    } else if let Some(target) = target.filter(|target| *target != facts.namespace) {
        (format!("the webhook names the namespace {target}"), format!("correct it to {}", facts.namespace))
    } else if client.is_some() && (bundle.is_empty() || trust == Some(Trust::Foreign)) {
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
            let message = "the MutatingWebhookConfiguration dapr-sidecar-injector does not exist: new pods cannot get their sidecar";
            return Verdict::failed(message, "run helm upgrade", "docs/upgrade.md");
        }
        Err(_) => None,
        Ok(configuration) => configuration.webhooks.iter().flatten().next(),
    };
    let Probe { namespace, answer, was_counted } = &facts.injection;
    let mut selectors = webhook.into_iter().flat_map(|one| one.namespace_selector.iter().chain(&one.object_selector));
    let has_selectors = selectors.any(|selector| *selector != LabelSelector::default());
    let symptom = match (answer, was_counted) {
        (Err(Unseen::Late), Ok(false) | Err(_)) if facts.is_quick => "a new pod waits for the injector".into(),
        (Err(Unseen::Failed(error)), _) if error.contains("\"sidecar-injector.dapr.io\"") => error.clone(),
        (_, Ok(true)) => return Verdict::ok("the API server reaches the injector"),
        (Err(reason), _) => return Verdict::unknown(&format!("a dry run of a pod: {reason}")),
        _ if facts.service(Role::Injector).is_some_and(|injector| injector.ready() == 0) => {
            "new pods cannot get their sidecar".into()
        }
        (_, Err(reason)) => return Verdict::unknown(reason),
        _ if has_selectors => {
            let reason =
                format!("the webhook has selectors, and was not called for a pod in {namespace}; try --namespace");
            return Verdict::unknown(&reason);
        }
        _ => "the API server does not reach the injector, so new pods cannot get their sidecar".to_owned(),
    };
    let (cause, fix) = diagnosis(facts, Role::Injector, webhook.map(|webhook| &webhook.client_config));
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
        Err(Unseen::Late) if facts.is_quick => "a Subscription of v1alpha1 waits for its conversion",
        Err(Unseen::Failed(error)) if error.contains("conversion webhook") => {
            "Subscriptions of v1alpha1 are not converted"
        }
        Err(reason) => return Verdict::unknown(&format!("a dry run of a Subscription: {reason}")),
    };
    // The CRD's `clientConfig` has the same fields as that of an admission webhook, so it is parsed as that type.
    let client = conversion.and_then(|conversion| typed(&conversion["webhook"]["clientConfig"]));
    let (cause, fix) = diagnosis(facts, Role::Operator, client.as_ref());
    Verdict::failed(format!("{symptom}; {cause}"), fix, NETWORK)
}

/// Whether a webhook fails while one of its pods has only just become ready, as right after `helm install --wait`. It
/// may then work in a moment, so the check is worth retrying.
pub fn is_settling(facts: &Facts) -> bool {
    let is_new =
        |pod: &Pod| pod.is_ready && pod.since.is_some_and(|since| facts.now.duration_since(since).abs() < SETTLING);
    let has_new_pod = |role| facts.service(role).is_some_and(|it| it.replicas.iter().any(|one| is_new(&one.pod)));
    let verdicts = [(Role::Injector, injection(facts)), (Role::Operator, conversion(facts))];
    verdicts.into_iter().any(|(role, verdict)| verdict.status == Status::Failed && has_new_pod(role))
}

/// Before an install, fails if the injector's webhook already exists, and names the namespace that it points to. A
/// cluster can have only one control plane, because the webhooks are cluster-scoped.
pub fn other_control_plane(facts: &Facts) -> Option<Verdict> {
    let webhook = facts.injector_webhook.as_ref().ok()?.webhooks.iter().flatten().next();
    let namespace = webhook.and_then(|webhook| namespace_of(&webhook.client_config)).unwrap_or_default();
    let message = format!("the injector's webhook exists, and belongs to a control plane in the namespace {namespace}");
    Some(Verdict::failed(message, "upgrade or uninstall that one", "docs/install.md#uninstall"))
}
