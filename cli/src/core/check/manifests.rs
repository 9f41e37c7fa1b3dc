//! The checks of `check --pre --filename`. They compare the rendered manifests of the chart with what the running
//! sidecars rely on, such as the trust domain, the CA and the addresses of Services. A sidecar keeps those settings
//! until its pod is replaced, so changing them would cut it off.

use std::collections::BTreeSet;

use k8s_openapi::api::core::v1::{self as k8s, ConfigMap, PodTemplateSpec};
use literals::quantity;
use serde::Deserialize as _;
use serde_json::{Value, json};

use super::defaults::{SECRET_READER, SECRETS, secret_readers};
use super::facts::Facts;
use super::platform::WARNINGS;
use super::verdict::Verdict;
use crate::core::facts::certificate::{self, Trust};
use crate::core::facts::object::{label, typed};
use crate::core::facts::pod::{Container, Pod};
use crate::core::facts::role::Role;
use crate::core::output::words::{count, items, some, text};

const LINK: &str = "docs/gitops.md#before-a-sync";
const BUNDLE: &str = "dapr-trust-bundle";
/// The flags of daprd that name a Service of the control plane.
const ADDRESSES: [&str; 4] =
    ["--control-plane-address", "--sentry-address", "--placement-host-address", "--scheduler-host-address"];

/// The rendered objects of the chart, which a tool such as Argo CD is about to apply.
#[derive(Debug)]
pub struct Manifests(Vec<Value>);

impl Manifests {
    /// Collects the objects from parsed YAML documents. Fails unless they include sentry's workload, and the pod
    /// templates of all control plane workloads can be parsed. The error text is meant to follow the file's name, as in
    /// "FILE is empty".
    pub fn new(documents: Vec<Value>) -> Result<Self, String> {
        let objects = documents.into_iter().flat_map(|mut document| match document.get_mut("items").map(Value::take) {
            Some(Value::Array(items)) => items,
            _ => vec![document],
        });
        let all = Self(objects.collect());
        if all.0.iter().all(Value::is_null) {
            return Err("is empty; give the output of a `helm template` that has succeeded".into());
        }
        all.workload(Role::Sentry)
            .ok_or("has no Deployment dapr-sentry; give the output of `helm template`, not values")?;
        for role in Role::ALL {
            if let Some(Err(error)) = all.workload(role).map(|it| PodTemplateSpec::deserialize(&it["spec"]["template"]))
            {
                return Err(format!("has a wrong field in spec.template of {}: {error}", role.workload()));
            }
        }
        Ok(all)
    }

    pub(super) fn warnings(&self) -> &str {
        self.get("ConfigMap", WARNINGS).map_or("", |it| text(&it["data"]["warnings"]))
    }

    fn get(&self, kind: &str, name: &str) -> Option<&Value> {
        self.0.iter().rfind(|object| object["kind"] == kind && object["metadata"]["name"] == name)
    }

    fn workload(&self, role: Role) -> Option<&Value> {
        ["Deployment", "StatefulSet"].into_iter().find_map(|kind| self.get(kind, role.workload()))
    }

    fn pod(&self, role: Role) -> Option<Pod> {
        let PodTemplateSpec { metadata, spec } = typed(&self.workload(role)?["spec"]["template"])?;
        Pod::read(&k8s::Pod { metadata: metadata?, spec, status: None })
    }

    pub(super) fn flag(&self, role: Role, name: &str) -> Option<String> {
        self.pod(role)?.container?.flag(name).map(String::from)
    }

    /// Returns the row ID and the result for each risky change that is found, or a single ok row if there is none. If
    /// the pods or EndpointSlices could not be read, there is a single row with the status unknown.
    pub(super) fn changes(&self, facts: &Facts) -> Vec<(&'static str, Verdict)> {
        if let Err(reason) = facts.pods.as_ref().and(facts.endpoint_slices.as_ref()) {
            return vec![("manifests", Verdict::unknown(reason))];
        }
        let change = Change { to: self, facts };
        let rows = [
            ("manifests-namespace", change.namespace()),
            ("manifests-trust-domain", change.trust_domain()),
            ("manifests-mtls", change.mtls()),
            ("manifests-ca", change.other_ca().or_else(|| change.pruned_ca())),
            ("manifests-services", change.services()),
            ("manifests-namespaces", change.served_namespaces()),
            ("manifests-secret-reader", change.secret_reader()),
            ("manifests-jobs", change.jobs()),
            ("manifests-placement", change.placement()),
            ("manifests-volumes", change.volumes(Role::Scheduler).or_else(|| change.volumes(Role::Placement))),
        ];
        let mut found: Vec<_> = rows.into_iter().filter_map(|(id, verdict)| Some((id, verdict?))).collect();
        if found.is_empty() {
            let pods = count(change.sidecars().count(), "pod");
            found.push(("manifests", Verdict::ok(format!("they keep what the sidecars of {pods} rely on"))));
        }
        found
    }
}

/// The change from the running installation (`facts`) to the new manifests (`to`).
struct Change<'a> {
    to: &'a Manifests,
    facts: &'a Facts,
}

impl<'a> Change<'a> {
    fn sidecars(&self) -> impl Iterator<Item = (&'a Pod, &'a Container)> + use<'a> {
        self.facts.pods.iter().flatten().filter_map(|pod| Some((pod, pod.container.as_ref()?)))
    }

    /// Lists the pods whose sidecar is affected, as in "2 pods (shop/a, shop/b)". `None` if there are none.
    fn pods(&self, is_affected: impl Fn(&'a Pod, &'a Container) -> bool) -> Option<String> {
        let pods: Vec<_> =
            self.sidecars().filter(|(pod, it)| is_affected(pod, it)).map(|(pod, _)| pod.path()).collect();
        (!pods.is_empty()).then(|| format!("{} ({})", count(pods.len(), "pod"), some(&pods)))
    }

    fn namespace(&self) -> Option<Verdict> {
        let (new, old) = (self.to.workload(Role::Sentry)?["metadata"]["namespace"].as_str()?, &self.facts.namespace);
        let message = format!("they are for the namespace {new}, but the control plane and its CA are in {old}");
        (new != old).then(|| Verdict::failed(message, format!("render them with --namespace {old}"), LINK))
    }

    fn trust_domain(&self) -> Option<Verdict> {
        let new = self.to.flag(Role::Sentry, "--trust-domain")?;
        let other = |daprd: &'a Container| daprd.trust_domain.as_ref().filter(|old| **old != new);
        let old = self.sidecars().find_map(|(_, daprd)| other(daprd))?;
        let pods = self.pods(|_, daprd| other(daprd).is_some())?;
        let message = format!("the trust domain changes from {old} to {new}, so {pods} would refuse the control plane");
        let fix = format!("remove dapr_sentry.trustDomain, and set global.mtls.controlPlaneTrustDomain to {old}");
        Some(Verdict::failed(message, fix, LINK))
    }

    fn mtls(&self) -> Option<Verdict> {
        let is_on = self.to.get("Configuration", "daprsystem")?["spec"]["mtls"]["enabled"].as_bool()?;
        let pods = self.pods(|_, daprd| daprd.has_switch("--enable-mtls") != is_on)?;
        let message = format!(
            "mTLS is turned {}, so {pods} and new ones could not call each other",
            if is_on { "on" } else { "off" }
        );
        Some(Verdict::failed(message, format!("set global.mtls.enabled to {}", !is_on), LINK))
    }

    fn other_ca(&self) -> Option<Verdict> {
        let anchors = certificate::published(&typed::<ConfigMap>(self.to.get("ConfigMap", BUNDLE)?)?);
        let pods = self.pods(|_, daprd| Trust::of(&daprd.anchors, &anchors) == Some(Trust::Foreign))?;
        let message = format!("they have another CA, so {pods} would refuse the control plane");
        Some(Verdict::failed(message, "put the current CA into dapr_sentry.tls, or leave those values out", LINK))
    }

    /// Notes that the manifests lack the CA's Secret, so that a GitOps tool may prune it. This is only a note, because
    /// another tool may well supply the Secret.
    fn pruned_ca(&self) -> Option<Verdict> {
        let message = format!("they lack the Secret {BUNDLE}, so a tool that has applied it before may prune the CA");
        let fix = "keep the Secret from being pruned, or leave out dapr_sentry.tls.external";
        self.to.get("Secret", BUNDLE).is_none().then(|| Verdict::note(&message, fix, "docs/gitops.md#pruning"))
    }

    /// The control plane Services that this sidecar connects to and would lose, each with the port. They exist now, but
    /// the manifests lack the Service or that port.
    fn lost(&self, daprd: &'a Container) -> impl Iterator<Item = (&'a str, u16)> {
        let addresses = ADDRESSES.into_iter().filter_map(|flag| daprd.flag(flag)).flat_map(|list| list.split(','));
        addresses.filter_map(|address| {
            let (host, port) = address.rsplit_once(':')?;
            let service = host.split_once(&format!(".{}.svc", self.facts.namespace))?.0.rsplit('.').next()?;
            let (port, mut slices) = (port.parse().ok()?, self.facts.endpoint_slices.iter().flatten());
            let exists = slices.any(|slice| label(&slice.metadata, "kubernetes.io/service-name") == service);
            let mut ports = self.to.get("Service", service).into_iter().flat_map(|it| items(&it["spec"]["ports"]));
            (exists && !ports.any(|it| it["port"] == port)).then_some((service, port))
        })
    }

    fn services(&self) -> Option<Verdict> {
        let pods = self.pods(|_, daprd| self.lost(daprd).next().is_some())?;
        let lost: BTreeSet<_> = self.sidecars().flat_map(|(_, daprd)| self.lost(daprd)).collect();
        let lost = some(lost.into_iter().map(|(service, port)| format!("{service}:{port}")));
        let fix = "keep the values that install these Services and set their ports, unless no app needs them";
        Some(Verdict::warning(format!("they lack {lost}, which the sidecars of {pods} dial"), fix, LINK))
    }

    fn served_namespaces(&self) -> Option<Verdict> {
        let served = self.to.flag(Role::Operator, "--watch-namespace").filter(|list| !list.is_empty())?;
        let pods = self.pods(|pod, _| pod.is_ready && !served.split(',').any(|name| name.trim() == pod.namespace))?;
        let message = format!("the operator would serve only {served}, and so not {pods}");
        Some(Verdict::failed(
            message,
            "add their namespaces to global.rbac.namespaces or dapr_operator.watchNamespace",
            LINK,
        ))
    }

    /// Fails if the manifests lack an installed RoleBinding for reading Secrets, which a GitOps tool would then prune.
    /// The one in the control plane's namespace is ignored, because its removal is intended.
    fn secret_reader(&self) -> Option<Verdict> {
        let installed = match &self.facts.secret_readers {
            Ok(namespaces) => namespaces,
            Err(reason) => return Some(Verdict::unknown(reason)),
        };
        let kept = self.to.get("RoleBinding", SECRET_READER).map(|it| text(&it["metadata"]["namespace"]));
        let lost = installed.iter().find(|it| **it != self.facts.namespace && Some(it.as_str()) != kept)?;
        let message = format!(
            "they lack the Role secret-reader, with which the ServiceAccount default of {lost} reads Secrets; that \
             account is used by {}",
            secret_readers(self.facts, lost)
        );
        let fix =
            "set dapr_rbac.secretReader.enabled=true; if no app needs it, first sync the installed chart with false";
        Some(Verdict::failed(message, fix, SECRETS))
    }

    /// Fails if the size in the volume claim template of the service's StatefulSet changes. Kubernetes rejects such an
    /// update, but only after the other manifests have been applied.
    fn volumes(&self, role: Role) -> Option<Verdict> {
        let old = json!(self.facts.service(role).filter(|it| it.wanted.is_some())?.claims);
        let [old, new] = [&old, &self.to.workload(role)?["spec"]["volumeClaimTemplates"]]
            .map(|claims| claims[0]["spec"]["resources"]["requests"]["storage"].as_str().unwrap_or("none"));
        let message = format!("the claims of {} change from {old} to {new}, which Kubernetes refuses", role.workload());
        let values = if role == Role::Scheduler { "dapr_scheduler.cluster" } else { "dapr_placement.volumeclaims" };
        let fix = format!("describe the existing claims in {values}");
        let differs = quantity::parse(old).ok() != quantity::parse(new).ok();
        differs.then(|| Verdict::failed(message, fix, "docs/gitops.md#argo-cd"))
    }

    /// Notes that placement is scaled up from one replica. The replicas then form a new Raft cluster, which starts only
    /// when all its members run.
    fn placement(&self) -> Option<Verdict> {
        let (old, new) =
            (self.facts.service(Role::Placement)?.wanted?, &self.to.workload(Role::Placement)?["spec"]["replicas"]);
        let message = format!("placement goes from one replica to {new}, and actors stop if a new pod cannot start");
        let fix = "make sure that the cluster has room for them, or set dapr_placement.replicas=1";
        (old == 1 && new.as_u64() > Some(1)).then(|| Verdict::note(&message, fix, LINK))
    }

    /// Fails if the manifests replace upstream's scheduler with this project's, and change the number of replicas in
    /// the same step. That could lose jobs, because upstream's last writes may be on only two of its three volumes.
    fn jobs(&self) -> Option<Verdict> {
        let old = self.facts.service(Role::Scheduler).filter(|it| !it.replicas.is_empty() && !it.is_ours())?.wanted?;
        let new = &self.to.workload(Role::Scheduler)?["spec"]["replicas"];
        let message = format!("upstream's {old} schedulers are replaced by {new}, so jobs could be lost");
        let fix = "remove dapr_scheduler.replicas for this sync, and set it in the next one";
        (self.to.pod(Role::Scheduler)?.is_ours && *new != old).then(|| Verdict::failed(message, fix, LINK))
    }
}
