//! The checks of `check --pre` before a migration from upstream's control plane to this one. Each looks for a setup
//! that works with upstream, and would behave differently afterwards. `docs/differences.md` lists the differences.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use k8s_openapi::api::core::v1::{self as k8s, PodSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use literals::duration::GoDuration;
use literals::quantity;
use rules::sidecar::annotations::{self as key, parse_release};
use rules::sidecar::pod::SIDECAR_NAME;
use serde_json::{Value, json};

use super::facts::Facts;
use super::verdict::Verdict;
use crate::core::backup::export_command;
use crate::core::facts::object::{annotation, namespace, typed};
use crate::core::facts::pod::{Pod, container_named, memory_limit};
use crate::core::facts::role::Role;
use crate::core::facts::service::Service;
use crate::core::output::words::{items, some, text};

const DIFFERENCES: &str = "docs/differences.md";
const FROM_UPSTREAM: &str = "docs/upgrade.md#from-upstreams-chart";
const TAKEOVER: &str = "docs/scheduler.md#data-migration-from-upstream";

/// The cluster objects that these checks inspect. Dapr's resources are kept as JSON, because upstream's CRDs allow
/// other fields than this project's types.
#[derive(Clone, Debug, Default)]
pub struct Setup {
    /// All pods with a `dapr.io/` annotation, including those of the control plane.
    pub pods: Vec<k8s::Pod>,
    pub namespaces: Vec<k8s::Namespace>,
    /// The WorkflowAccessPolicies of all namespaces; none if their CRD is missing.
    pub policies: Vec<Value>,
    /// The Subscriptions of all namespaces.
    pub subscriptions: Vec<Value>,
    /// The control plane's Configuration `daprsystem`; null if it does not exist.
    pub system: Value,
    /// The ResourceQuotas in the control plane's namespace.
    pub quotas: Vec<k8s::ResourceQuota>,
    /// The LimitRanges in the control plane's namespace.
    pub ranges: Vec<k8s::LimitRange>,
    /// The scheduler's PersistentVolumeClaims.
    pub claims: Vec<k8s::PersistentVolumeClaim>,
    /// The ConfigMap `dapr-trust-bundle`.
    pub trust_bundle: k8s::ConfigMap,
}

/// Returns the row ID and the result for each difference that affects this cluster, or a single ok row if none does.
pub fn find(setup: &Setup, facts: &Facts) -> Vec<(&'static str, Verdict)> {
    let (services, apps): (Vec<_>, Vec<_>) = setup.pods.iter().partition(|pod| !service_of(pod).is_empty());
    let services: Vec<_> = services.into_iter().filter(|pod| namespace(&pod.metadata) == facts.namespace).collect();
    let rows = [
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
        ("requests", requests(&services, setup)),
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

fn is_enabled(pod: &k8s::Pod) -> bool {
    annotation(&pod.metadata, key::ENABLED.key).eq_ignore_ascii_case("true")
}

/// The name of the control plane service that the pod runs; empty for the pod of an app.
fn service_of(pod: &k8s::Pod) -> &str {
    annotation(&pod.metadata, "dapr.io/control-plane")
}

/// Lists the objects' names for a message, such as "shop/a, shop/b". `None` if there are no objects.
fn listed<'a>(objects: impl IntoIterator<Item = &'a ObjectMeta>) -> Option<String> {
    let path = |object: &ObjectMeta| {
        let parts = object.namespace.iter().chain(&object.name);
        parts.map(String::as_str).collect::<Vec<_>>().join("/")
    };
    let names: Vec<_> = objects.into_iter().map(path).collect();
    (!names.is_empty()).then(|| some(names))
}

/// Lists the names of the pods that match, for a message. `None` if none matches.
fn named(pods: &[&k8s::Pod], matches: impl Fn(&k8s::Pod, &PodSpec) -> bool) -> Option<String> {
    let matching = pods.iter().filter(|pod| pod.spec.as_ref().is_some_and(|spec| matches(pod, spec)));
    listed(matching.map(|pod| &pod.metadata))
}

/// Warns of pods with a native sidecar and several containers, unless an annotation sets the threshold of its startup
/// probe. The containers will wait for the sidecar to start, which deadlocks if the sidecar needs one of them.
fn native_sidecars(apps: &[&k8s::Pod]) -> Option<Verdict> {
    let threshold = key::STARTUP_THRESHOLD.key;
    let pods = named(apps, |pod, spec| {
        let is_native = spec.init_containers.iter().flatten().any(|container| container.name == SIDECAR_NAME);
        is_native && spec.containers.len() > 1 && annotation(&pod.metadata, threshold).is_empty()
    })?;
    Some(Verdict::warning(
        format!("the containers of {pods} will wait for their native sidecar, for ever if it needs one of them"),
        format!("if one is a proxy or a component, annotate the pods with {threshold}: \"0\""),
        "docs/injector.md#native-sidecars",
    ))
}

/// Warns if several Deployments or StatefulSets share an app ID. The app's Service will stay with one of them, whereas
/// upstream points it to the one that changed last.
fn shared_app_ids(apps: &[&k8s::Pod]) -> Option<Verdict> {
    let mut workloads = BTreeMap::<_, BTreeSet<&str>>::new();
    for pod in apps.iter().filter(|pod| is_enabled(pod)) {
        let Some(owner) = pod.metadata.owner_references.iter().flatten().next() else { continue };
        let workload = match owner.kind.as_str() {
            "ReplicaSet" => owner.name.rsplit_once('-').unwrap_or_default().0,
            "StatefulSet" => &owner.name,
            _ => continue,
        };
        workloads
            .entry([namespace(&pod.metadata), annotation(&pod.metadata, key::APP_ID.key)])
            .or_default()
            .insert(workload);
    }
    workloads.retain(|[_, app_id], names| !app_id.is_empty() && names.len() > 1);
    let shared = some(workloads.keys().map(|app| app.join("/")));
    let message = format!(
        "several workloads are {shared}; its Service will keep selecting one of them, instead of the one that changed last"
    );
    let fix = "to move the calls to another workload, scale the former one to zero";
    (!workloads.is_empty()).then(|| Verdict::warning(message, fix, "docs/operator.md#services"))
}

/// Warns of sidecars without a version in their image tag, in namespaces where a WorkflowAccessPolicy uses `requires`.
fn untagged_sidecars(apps: &[&k8s::Pod], policies: &[Value]) -> Option<Verdict> {
    let conditional = policies.iter().filter(|policy| policy["spec"].to_string().contains("\"requires\":"));
    let namespaces: BTreeSet<_> = conditional.map(|policy| text(&policy["metadata"]["namespace"])).collect();
    let is_untagged = |pod: Pod| pod.version().and_then(|tag| parse_release(tag.trim_start_matches('v'))).is_none();
    let pods = named(apps, |pod, _| {
        namespaces.contains(namespace(&pod.metadata)) && Pod::of_app(pod).is_some_and(is_untagged)
    })?;
    let message = format!("the image of daprd has no version in {pods}, so they will get no grants with `requires`");
    Some(Verdict::warning(message, "tag the daprd image with its version", "docs/operator.md#workflow-access-policies"))
}

/// Whether the sidecar was given its own certificates through `SSL_CERT_DIR`. That shows in the Windows user
/// `ContainerAdministrator`, which upstream's injector sets for such a sidecar.
fn brings_certificates(spec: &PodSpec) -> bool {
    let context = container_named(spec, SIDECAR_NAME).and_then(|sidecar| sidecar.security_context.as_ref());
    let user = context.and_then(|context| context.windows_options.as_ref()?.run_as_user_name.as_deref());
    user == Some("ContainerAdministrator")
}

fn is_for_linux(spec: &PodSpec) -> bool {
    spec.node_selector.as_ref().and_then(|labels| labels.get("kubernetes.io/os")).is_some_and(|os| os == "linux")
}

/// Warns of pods that may run on Windows, use `SSL_CERT_DIR`, and tolerate every `NoSchedule` taint by a toleration
/// without a key. Their sidecars will get an explicit `command`, which skips the entry point of upstream's Windows
/// image, and that entry point installs the certificates. Upstream's other images have no entry point.
fn entry_point(apps: &[&k8s::Pod]) -> Option<Verdict> {
    let pods = named(apps, |_, spec| {
        let tolerates_all = |it: &k8s::Toleration| {
            matches!((it.key.as_deref(), it.effect.as_deref()), (None | Some(""), None | Some("" | "NoSchedule")))
        };
        brings_certificates(spec) && !is_for_linux(spec) && spec.tolerations.iter().flatten().any(tolerates_all)
    })?;
    let message = format!("the sidecars of {pods} will skip the entry point that installs certificates on Windows");
    Some(Verdict::warning(message, "give each toleration of these pods a key", DIFFERENCES))
}

/// Warns of pods that select Linux nodes and whose sidecar uses `SSL_CERT_DIR`. That sidecar will no longer be allowed
/// to run as root or to write to its image.
fn security_context(apps: &[&k8s::Pod]) -> Option<Verdict> {
    let pods = named(apps, |_, spec| brings_certificates(spec) && is_for_linux(spec))?;
    let message = format!("SSL_CERT_DIR will no longer let the sidecars of {pods} run as root or write to their image");
    Some(Verdict::warning(message, "mount a volume where they write, and use an image without root", DIFFERENCES))
}

/// Warns of Subscriptions with `spec.scopes`, which upstream ignores and this control plane honours. Upstream's CRD
/// drops that field, so it is found only in kubectl's `last-applied-configuration` annotation.
fn ignored_scopes(subscriptions: &[Value]) -> Option<Verdict> {
    let has_ignored_scopes = |subscription: &&Value| {
        let applied = &subscription["metadata"]["annotations"]["kubectl.kubernetes.io/last-applied-configuration"];
        let applied: Value = serde_json::from_str(text(applied)).unwrap_or_default();
        subscription["scopes"].is_null() && !items(&applied["spec"]["scopes"]).is_empty()
    };
    let found: Vec<ObjectMeta> =
        subscriptions.iter().filter(has_ignored_scopes).filter_map(|one| typed(&one["metadata"])).collect();
    let names = listed(&found)?;
    let message =
        format!("upstream ignores spec.scopes of the Subscriptions {names}, but it will count at the next apply");
    Some(Verdict::warning(message, "remove it if other apps need the messages", "docs/operator.md#subscriptions"))
}

fn namespace_defaults(namespaces: &[k8s::Namespace]) -> Option<Verdict> {
    let has_defaults = |metadata: &&ObjectMeta| {
        metadata.annotations.iter().flatten().any(|(key, value)| {
            key.starts_with("dapr.io/") && rules::sidecar::defaults::default_problem(key, value).is_none()
        })
    };
    let names = listed(namespaces.iter().map(|namespace| &namespace.metadata).filter(has_defaults))?;
    let message = format!("annotations of Dapr on the Namespaces {names} will become defaults of their pods");
    Some(Verdict::warning(message, "remove those that are not meant as defaults", "docs/injector.md#defaults"))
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

/// The main container of a control plane pod.
fn container(pod: &k8s::Pod) -> Option<&k8s::Container> {
    pod.spec.as_ref()?.containers.iter().find(|container| container.name.starts_with("dapr-"))
}

/// Warns if control plane pods set `HTTPS_PROXY` without `NO_PROXY`, and so reach the API server through a proxy. This
/// control plane ignores these variables.
fn proxy(services: &[&k8s::Pod]) -> Option<Verdict> {
    let pods = named(services, |pod, _| {
        let variables = container(pod).and_then(|container| container.env.as_deref()).unwrap_or_default();
        let has = |name| variables.iter().any(|variable| variable.name.eq_ignore_ascii_case(name));
        has("HTTPS_PROXY") && !has("NO_PROXY")
    })?;
    let message = format!("{pods} reach the API server by HTTPS_PROXY, which this control plane ignores");
    Some(Verdict::warning(message, "allow them a direct connection", DIFFERENCES))
}

/// Warns if the control plane's images come from neither GitHub's registry nor Docker Hub. Such a mirror needs another
/// Helm value with this chart.
fn mirror(services: &[&k8s::Pod]) -> Option<Verdict> {
    let is_public = |image: &&str| ["ghcr.io/", "docker.io/", "daprio/"].iter().any(|start| image.starts_with(start));
    let image = services.iter().filter_map(|pod| container(pod)?.image.as_deref()).find(|image| !is_public(image))?;
    let message = format!("{image} is from a mirror, but global.registry does not apply to this control plane");
    Some(Verdict::warning(message, "copy its images there, and set global.controlPlane.registry", FROM_UPSTREAM))
}

/// Warns of ResourceQuotas and LimitRanges that may reject the default CPU and memory requests of this control plane.
fn requests(services: &[&k8s::Pod], setup: &Setup) -> Option<Verdict> {
    services.first()?;
    let limits_them = |spec: Value| ["cpu\"", "memory\""].iter().any(|name| spec.to_string().contains(name));
    let quotas = setup.quotas.iter().filter(|quota| limits_them(json!(quota.spec))).map(|quota| &quota.metadata);
    let ranges = setup.ranges.iter().filter(|range| limits_them(json!(range.spec))).map(|range| &range.metadata);
    let names = listed(quotas.chain(ranges))?;
    let message = format!(
        "this control plane requests CPU and memory by default, which the ResourceQuotas or LimitRanges {names} may refuse"
    );
    Some(Verdict::warning(
        message,
        "compare the quotas with these requests, or set `resources` for each service",
        "docs/production.md#cpu-and-memory",
    ))
}

fn jobs_in_memory(services: &[&k8s::Pod]) -> Option<Verdict> {
    let scheduler = services.iter().find(|pod| service_of(pod) == Role::Scheduler.name())?;
    let flags = container(scheduler).and_then(|container| container.args.as_deref()).unwrap_or_default();
    let is_external = flags.iter().any(|flag| flag == "--etcd-embed=false");
    let mut volumes = scheduler.spec.iter().flat_map(|spec| spec.volumes.iter().flatten());
    let has_volume = volumes.any(|volume| volume.persistent_volume_claim.is_some());
    let message = "upstream's scheduler has its jobs and reminders only in memory, so the upgrade loses them";
    let dapr_namespace = namespace(&scheduler.metadata);
    let fix = format!(
        "run `{}` before it, and `kubectl dapr restore jobs.export --dapr-namespace {dapr_namespace}` after it",
        export_command(dapr_namespace)
    );
    (!is_external && !has_volume).then(|| Verdict::warning(message, fix, TAKEOVER))
}

/// Warns if the jobs of upstream's scheduler may be too large to be migrated: if etcd's data exceeds a third of a
/// scheduler's volume, or a quarter of its memory limit. That size includes old revisions, so the jobs may still fit.
fn room_for_takeover(services: &[&k8s::Pod], claims: &[k8s::PersistentVolumeClaim], facts: &Facts) -> Option<Verdict> {
    let mut metrics = facts.service(Role::Scheduler).into_iter().flat_map(Service::metrics);
    let used = metrics.find_map(|(_, metrics)| metrics.sum("etcd_mvcc_db_total_size_in_use_in_bytes"))?;
    let exceeds = |size: &str, part: f64| quantity::parse(size).is_ok_and(|bytes| used > bytes / part);
    let is_small = |claim: &&k8s::PersistentVolumeClaim| {
        let capacity = claim.status.as_ref().and_then(|status| status.capacity.as_ref()?.get("storage"));
        capacity.is_some_and(|size| exceeds(&size.0, 3.0))
    };
    let lacks_memory = |pod: &k8s::Pod, _: &PodSpec| {
        let limit = container(pod).and_then(memory_limit);
        service_of(pod) == Role::Scheduler.name() && limit.is_some_and(|limit| exceeds(limit, 4.0))
    };
    let names = listed(claims.iter().filter(is_small).map(|claim| &claim.metadata))
        .or_else(|| named(services, lacks_memory))?;
    let message = format!("the jobs may not fit into a third of the volume or a quarter of the memory of {names}");
    Some(Verdict::warning(message, "give the scheduler a larger volume or more memory, or delete jobs", TAKEOVER))
}
