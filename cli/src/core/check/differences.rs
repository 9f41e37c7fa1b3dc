//! Finds what works with upstream's control plane, and would notice a difference of this one.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use literals::duration::GoDuration;
use literals::quantity;
use rules::sidecar::annotations::{self as key, parse_release};
use rules::sidecar::pod::SIDECAR_NAME;
use serde_json::Value;

use super::facts::Facts;
use super::verdict::Verdict;
use crate::core::pod::Pod;
use crate::core::role::Role;
use crate::core::service::Service;
use crate::core::words::{items, some, text};

const DIFFERENCES: &str = "docs/differences.md";
const FROM_UPSTREAM: &str = "docs/upgrade.md#from-upstreams-chart";
const TAKEOVER: &str = "docs/scheduler.md#coming-from-upstreams-scheduler";

/// The objects as the API server has them.
#[derive(Clone, Debug, Default)]
pub struct Setup {
    /// Those with an annotation of Dapr, also of the control plane.
    pub pods: Vec<Value>,
    pub namespaces: Vec<Value>,
    /// The WorkflowAccessPolicies of all namespaces; none if their CRD is missing.
    pub policies: Vec<Value>,
    /// The Subscriptions of all namespaces.
    pub subscriptions: Vec<Value>,
    /// The Configuration `daprsystem`.
    pub system: Value,
    /// The ResourceQuotas and LimitRanges beside the control plane.
    pub quotas: Vec<Value>,
    /// The scheduler's PersistentVolumeClaims.
    pub claims: Vec<Value>,
    /// The ConfigMap `dapr-trust-bundle`.
    pub trust_bundle: Value,
}

/// A row for each difference that matters here, by its id.
pub fn find(setup: &Setup, facts: &Facts) -> Vec<(&'static str, Verdict)> {
    let (services, apps): (Vec<_>, Vec<_>) = setup.pods.iter().partition(|pod| !service_of(pod).is_empty());
    let services: Vec<_> =
        services.into_iter().filter(|pod| pod["metadata"]["namespace"] == *facts.namespace).collect();
    let rows = [
        ("late-annotation", late_annotation(&apps)),
        ("native-sidecars", native_sidecars(&apps)),
        ("shared-app-ids", shared_app_ids(&apps)),
        ("untagged-sidecars", untagged_sidecars(&apps, &setup.policies)),
        ("entry-point", entry_point(&apps)),
        ("security-context", security_context(&apps)),
        ("ignored-scopes", ignored_scopes(&setup.subscriptions)),
        ("namespace-defaults", namespace_defaults(&setup.namespaces)),
        ("token-validators", token_validators(&setup.system)),
        ("name-constraints", name_constraints(facts)),
        ("lifetimes", lifetimes(&setup.system)),
        ("proxy", proxy(&services)),
        ("mirror", mirror(&services)),
        ("requests", requests(&services, &setup.quotas)),
        ("jobs-in-memory", jobs_in_memory(&services)),
        ("room-for-takeover", room_for_takeover(&services, &setup.claims, facts)),
    ];
    let found: Vec<_> = rows.into_iter().filter_map(|(id, verdict)| Some((id, verdict?))).collect();
    if found.is_empty() {
        vec![("differences", Verdict::ok("no known difference from upstream matters here"))]
    } else {
        found
    }
}

fn annotation<'a>(object: &'a Value, key: &str) -> &'a str {
    text(&object["metadata"]["annotations"][key])
}

fn is_enabled(pod: &Value) -> bool {
    annotation(pod, key::ENABLED.key).eq_ignore_ascii_case("true")
}

fn service_of(pod: &Value) -> &str {
    annotation(pod, "dapr.io/control-plane")
}

/// The names of the objects that match; `None` if none does.
fn named<'a>(objects: impl IntoIterator<Item = &'a Value>, matches: impl Fn(&Value) -> bool) -> Option<String> {
    let path = |object: &Value| {
        let parts = ["namespace", "name"].into_iter().filter_map(|field| object["metadata"][field].as_str());
        parts.collect::<Vec<_>>().join("/")
    };
    let names: Vec<_> = objects.into_iter().filter(|object| matches(object)).map(path).collect();
    (!names.is_empty()).then(|| some(names))
}

/// A field that a webhook adds has no manager. The API server does not call a webhook again that it has skipped.
fn late_annotation(apps: &[&Value]) -> Option<Verdict> {
    let pods = named(apps.iter().copied(), |pod| {
        let managers = items(&pod["metadata"]["managedFields"]);
        let lacks_it =
            |manager: &Value| manager["fieldsV1"]["f:metadata"]["f:annotations"]["f:dapr.io/enabled"].is_null();
        is_enabled(pod) && !managers.is_empty() && managers.iter().all(lacks_it)
    })?;
    let message = format!("a webhook has added dapr.io/enabled to {pods}, so such pods may get no sidecar");
    Some(Verdict::warning(message, "set dapr_sidecar_injector.webhookOnlyAnnotatedPods=false", DIFFERENCES))
}

fn native_sidecars(apps: &[&Value]) -> Option<Verdict> {
    let threshold = key::STARTUP_THRESHOLD.key;
    let pods = named(apps.iter().copied(), |pod| {
        let is_native = items(&pod["spec"]["initContainers"]).iter().any(|container| container["name"] == SIDECAR_NAME);
        is_native && items(&pod["spec"]["containers"]).len() > 1 && annotation(pod, threshold).is_empty()
    })?;
    Some(Verdict::warning(
        format!("the containers of {pods} will wait for their native sidecar, for ever if it needs one of them"),
        format!("if one is a proxy or a component, annotate the pods with {threshold}: \"0\""),
        "docs/injector.md#native-sidecars",
    ))
}

fn shared_app_ids(apps: &[&Value]) -> Option<Verdict> {
    let mut workloads = BTreeMap::<_, BTreeSet<&str>>::new();
    for pod in apps.iter().filter(|pod| is_enabled(pod)) {
        let (metadata, owner) = (&pod["metadata"], &pod["metadata"]["ownerReferences"][0]);
        let workload = match text(&owner["kind"]) {
            "ReplicaSet" => text(&owner["name"]).rsplit_once('-').unwrap_or_default().0,
            "StatefulSet" => text(&owner["name"]),
            _ => continue,
        };
        workloads.entry([text(&metadata["namespace"]), annotation(pod, key::APP_ID.key)]).or_default().insert(workload);
    }
    workloads.retain(|[_, app_id], names| !app_id.is_empty() && names.len() > 1);
    let shared = some(workloads.keys().map(|app| app.join("/")));
    let message = format!("several workloads are {shared}; its Service will stay with one instead of the last changed");
    let fix = "to move the calls to another workload, scale the former one to zero";
    (!workloads.is_empty()).then(|| Verdict::warning(message, fix, "docs/operator.md#services"))
}

fn untagged_sidecars(apps: &[&Value], policies: &[Value]) -> Option<Verdict> {
    let conditional = policies.iter().filter(|policy| policy["spec"].to_string().contains("\"requires\":"));
    let namespaces: BTreeSet<_> = conditional.map(|policy| text(&policy["metadata"]["namespace"])).collect();
    let is_untagged = |pod: Pod| pod.version().and_then(|tag| parse_release(tag.trim_start_matches('v'))).is_none();
    let pods = named(apps.iter().copied(), |pod| {
        namespaces.contains(text(&pod["metadata"]["namespace"])) && Pod::of_app(pod).is_some_and(is_untagged)
    })?;
    let message = format!("the image of daprd has no version in {pods}, so they will get no grants with `requires`");
    Some(Verdict::warning(message, "give the image its version as tag", "docs/operator.md#workflow-access-policies"))
}

fn sidecar(pod: &Value) -> &Value {
    let mut all = ["containers", "initContainers"].into_iter().flat_map(|list| items(&pod["spec"][list]));
    all.find(|container| container["name"] == SIDECAR_NAME).unwrap_or(&Value::Null)
}

/// Upstream's injector gives this user to a sidecar with `SSL_CERT_DIR`.
fn brings_certificates(pod: &Value) -> bool {
    sidecar(pod)["securityContext"]["windowsOptions"]["runAsUserName"] == "ContainerAdministrator"
}

fn is_for_linux(pod: &Value) -> bool {
    pod["spec"]["nodeSelector"]["kubernetes.io/os"] == "linux"
}

/// Of upstream's images only that for Windows has an entry point, which installs certificates.
fn entry_point(apps: &[&Value]) -> Option<Verdict> {
    let pods = named(apps.iter().copied(), |pod| {
        let tolerates_all =
            |it: &Value| text(&it["key"]).is_empty() && matches!(text(&it["effect"]), "" | "NoSchedule");
        brings_certificates(pod) && !is_for_linux(pod) && items(&pod["spec"]["tolerations"]).iter().any(tolerates_all)
    })?;
    let message = format!("the sidecars of {pods} will skip the entry point that installs certificates on Windows");
    Some(Verdict::warning(message, "give each toleration of these pods a key", DIFFERENCES))
}

fn security_context(apps: &[&Value]) -> Option<Verdict> {
    let pods = named(apps.iter().copied(), |pod| brings_certificates(pod) && is_for_linux(pod))?;
    let message = format!("SSL_CERT_DIR will no longer let the sidecars of {pods} run as root or write to their image");
    Some(Verdict::warning(message, "mount a volume where they write, and use an image without root", DIFFERENCES))
}

/// Upstream's CRD drops the field, so only the copy that kubectl keeps of the manifest has it.
fn ignored_scopes(subscriptions: &[Value]) -> Option<Verdict> {
    let names = named(subscriptions, |subscription| {
        let applied = annotation(subscription, "kubectl.kubernetes.io/last-applied-configuration");
        let applied: Value = serde_json::from_str(applied).unwrap_or_default();
        subscription["scopes"].is_null() && !items(&applied["spec"]["scopes"]).is_empty()
    })?;
    let message =
        format!("upstream ignores spec.scopes of the Subscriptions {names}, but it will count at the next apply");
    Some(Verdict::warning(message, "remove it if other apps need the messages", "docs/operator.md#subscriptions"))
}

fn namespace_defaults(namespaces: &[Value]) -> Option<Verdict> {
    let names = named(namespaces, |namespace| {
        let mut annotations = namespace["metadata"]["annotations"].as_object().into_iter().flatten();
        annotations.any(|(key, value)| {
            key.starts_with("dapr.io/") && rules::sidecar::defaults::default_problem(key, text(value)).is_none()
        })
    })?;
    let message = format!("annotations of Dapr on the Namespaces {names} will become defaults of their pods");
    Some(Verdict::warning(message, "remove those that are not meant so", "docs/injector.md#defaults"))
}

fn token_validators(system: &Value) -> Option<Verdict> {
    items(&system["spec"]["mtls"]["tokenValidators"]).first()?;
    Some(Verdict::warning(
        "sidecars with tokens of the validator jwks will be refused if a token does not expire or names the control \
         plane, and get a Configuration only if a pod of their app names it",
        "check the tokens, and give sidecars outside of the cluster their Configuration as a file",
        "docs/sentry.md#token-validators",
    ))
}

fn name_constraints(facts: &Facts) -> Option<Verdict> {
    let found = facts.issuer_chain.iter().chain(&facts.anchors).flatten().find(|it| it.constrains_uris)?;
    let message =
        format!("{} has name constraints for URIs; sentry will not start if they apply to its CA", found.name);
    Some(Verdict::warning(message, "use a root and an issuer without them", DIFFERENCES))
}

fn lifetimes(system: &Value) -> Option<Verdict> {
    [("workloadCertTTL", 87_600), ("allowedClockSkew", 24)].into_iter().find_map(|(field, hours)| {
        let found = text(&system["spec"]["mtls"][field]);
        let time = found.parse::<GoDuration>().ok()?.to_std()?;
        let message = format!("{field} is {found}, with which sentry will not start");
        let fix = format!("set global.mtls.{field} above 0s and to at most {hours}h");
        (time.is_zero() || time > Duration::from_hours(hours)).then(|| Verdict::failed(message, fix, DIFFERENCES))
    })
}

fn container(pod: &Value) -> &Value {
    let own = items(&pod["spec"]["containers"]).iter().find(|container| text(&container["name"]).starts_with("dapr-"));
    own.unwrap_or(&Value::Null)
}

fn proxy(services: &[&Value]) -> Option<Verdict> {
    let pods = named(services.iter().copied(), |pod| {
        let has = |name| items(&container(pod)["env"]).iter().any(|it| text(&it["name"]).eq_ignore_ascii_case(name));
        has("HTTPS_PROXY") && !has("NO_PROXY")
    })?;
    let message = format!("{pods} reach the API server by HTTPS_PROXY, which this control plane ignores");
    Some(Verdict::warning(message, "allow them a direct connection", DIFFERENCES))
}

fn mirror(services: &[&Value]) -> Option<Verdict> {
    let is_public = |image: &&str| ["ghcr.io/", "docker.io/", "daprio/"].iter().any(|start| image.starts_with(start));
    let image = services.iter().filter_map(|pod| container(pod)["image"].as_str()).find(|image| !is_public(image))?;
    let message = format!("{image} is from a mirror, but global.registry does not apply to this control plane");
    Some(Verdict::warning(message, "copy its images there, and set global.controlPlane.registry", FROM_UPSTREAM))
}

fn requests(services: &[&Value], quotas: &[Value]) -> Option<Verdict> {
    services.first()?;
    let names =
        named(quotas, |quota| ["cpu\"", "memory\""].iter().any(|name| quota["spec"].to_string().contains(name)))?;
    let message = format!("this control plane has requests by default, which the quotas or ranges {names} may refuse");
    Some(Verdict::warning(
        message,
        "compare them, or set `resources` for each service",
        "docs/production.md#cpu-and-memory",
    ))
}

fn jobs_in_memory(services: &[&Value]) -> Option<Verdict> {
    let scheduler = services.iter().find(|pod| service_of(pod) == Role::Scheduler.name())?;
    let is_external = items(&container(scheduler)["args"]).iter().any(|flag| flag == "--etcd-embed=false");
    let has_volume = items(&scheduler["spec"]["volumes"]).iter().any(|it| it["persistentVolumeClaim"].is_object());
    let message = "upstream's scheduler has its jobs and reminders only in memory, so the upgrade loses them";
    (!is_external && !has_volume).then(|| Verdict::warning(message, "run `dapr scheduler export` first", TAKEOVER))
}

/// The size of etcd's data includes old revisions, so the jobs may fit all the same.
fn room_for_takeover(services: &[&Value], claims: &[Value], facts: &Facts) -> Option<Verdict> {
    let mut metrics = facts.service(Role::Scheduler).into_iter().flat_map(Service::metrics);
    let used = metrics.find_map(|(_, metrics)| metrics.sum("etcd_mvcc_db_total_size_in_use_in_bytes"))?;
    let exceeds = |size: &Value, part: f64| quantity::parse(text(size)).is_ok_and(|bytes| used > bytes / part);
    let schedulers = services.iter().copied().filter(|pod| service_of(pod) == Role::Scheduler.name());
    let names = named(claims, |claim| exceeds(&claim["status"]["capacity"]["storage"], 3.0))
        .or_else(|| named(schedulers, |pod| exceeds(&container(pod)["resources"]["limits"]["memory"], 4.0)))?;
    let message = format!("the jobs may not fit into a third of the volume or a quarter of the memory of {names}");
    Some(Verdict::warning(message, "give the scheduler more, or delete jobs", TAKEOVER))
}
