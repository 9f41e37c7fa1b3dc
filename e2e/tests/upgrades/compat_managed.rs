//! Helm upgrades the chart under the documented rules of OpenShift, AKS and GKE, and under policies that refuse the
//! requests of the hooks. Each test imitates its rules on a real API server with controllers, but without nodes.

mod kubelet;

use std::fs;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster::api_server::temporary::TemporaryApiServer;
use cluster::control_plane::helm::{NAMESPACE, RELEASE};
use cluster::{Cluster, wait_until};
use e2e::compat::{control_plane_is_rolled_out, values_file};
use programs::command::output;
use programs::ours::{chart_folder, workspace};
use release::VERSION;
use serde_json::{Value, json};
use testkit::free_port;

use self::kubelet::Kubelet;
use super::compat_upgrade::nothing_is_left;

e2e::tests! {
    PROCESSES.with(&[Helm4]).about(&[Operator]) => [
        on_openshift_the_hooks_may_write_the_address_of_a_service,
        on_aks_helm_4_upgrades_a_release_of_helm_3_with_a_namespace_selector,
        on_gke_an_upgrade_introduces_a_critical_priority_class,
        no_refusal_of_a_step_that_only_saves_time_fails_an_upgrade,
    ],
}

/// What a hook prints when it has diverted placement's headless Service.
const DIVERTED: &str = "until DNS no longer names the pods of placement";
/// OpenShift's admission plugin `RestrictedEndpointsAdmission`, for addresses in the network of Services.
const RESTRICTED_ENDPOINTS: &str = "request.operation == 'DELETE' \
    || !object.?endpoints.orValue([]).exists(it, it.addresses.exists(at, cidr('10.96.0.0/16').containsIP(at))) \
    || authorizer.group('discovery.k8s.io').resource('endpointslices').subresource('restricted')\
        .namespace(request.namespace).name(object.metadata.name).check('create').allowed()";
const NOT_BY_HOOKS: &str = "!request.userInfo.username.contains(':dapr-upgrade')";

struct Platform {
    kubelet: Kubelet,
    cluster: Cluster,
    _api_server: TemporaryApiServer,
}

impl Platform {
    /// `flags` are further flags of the API server.
    fn start(flags: &[String]) -> Result<Self> {
        let (api_server, cluster) = TemporaryApiServer::with_controllers(free_port, flags)?;
        cluster.kubectl(&["create", "namespace", NAMESPACE])?;
        Ok(Self { kubelet: Kubelet::start(&cluster)?, cluster, _api_server: api_server })
    }

    fn kubectl(&self, line: &str) -> Result<String> {
        output(self.cluster.kubectl_command(line.split(' ')).args(["--namespace", NAMESPACE]))
    }

    /// Installs or upgrades the chart with images of this `build`, and returns the log of the hooks. Fails unless all
    /// pods then have these images, and the hooks have left nothing.
    fn release(&self, mut helm: Command, build: &str, flags: &str) -> Result<String> {
        let tag = format!("{VERSION}-{build}");
        helm.args(["upgrade", "--install", RELEASE, "--namespace", NAMESPACE, "--timeout=2m"]).arg(chart_folder());
        output(helm.arg(format!("--set=global.controlPlane.tag={tag}")).args(flags.split_whitespace()))?;
        control_plane_is_rolled_out(&self.cluster)?;
        eventually(|| {
            let images = self.kubectl("get pods --selector=dapr.io/implementation -ojsonpath={..image}")?;
            ensure!(images.split(' ').all(|image| image.ends_with(&tag)), "the pods have the images {images}");
            nothing_is_left(&self.cluster)
        })?;
        Ok(self.kubelet.log_of_hooks())
    }

    /// Lets the API server refuse each write to `resource` for which the CEL expression `allows` is false, in place of
    /// the former rule. Returns when the rule is in force, which a ConfigMap shows that it refuses too.
    fn restrict(&self, resource: &str, allows: &str) -> Result<()> {
        let (version, metadata) = ("admissionregistration.k8s.io/v1", json!({ "name": "platform" }));
        let writes = json!({ "apiGroups": ["*"], "apiVersions": ["*"], "operations": ["*"], "resources": [resource, "configmaps"] });
        let expression = format!("request.kind.kind == 'ConfigMap' ? request.name != '{resource}' : ({allows})");
        let policy = json!({
            "matchConstraints": { "resourceRules": [writes] },
            "validations": [{ "expression": expression, "message": "the platform refuses it", "reason": "Forbidden" }],
        });
        let binding = json!({ "policyName": "platform", "validationActions": ["Deny"] });
        for (kind, spec) in [("ValidatingAdmissionPolicy", policy), ("ValidatingAdmissionPolicyBinding", binding)] {
            self.cluster
                .admin()
                .apply(&json!({ "apiVersion": version, "kind": kind, "metadata": metadata, "spec": spec }))?;
        }
        eventually(|| {
            is_refused(self.kubectl(&format!("create configmap {resource} --dry-run=server")), "the platform")
        })
    }

    /// Does what the admissions enforcer of AKS does: it extends the `namespaceSelector` of each webhook that has not
    /// opted out, and so becomes the manager of that field.
    fn enforce_selectors(&self) -> Result<()> {
        let expression = json!({ "key": "kubernetes.azure.com/managedby", "operator": "NotIn", "values": ["aks"] });
        let patch =
            json!([{ "op": "add", "path": "/webhooks/0/namespaceSelector/matchExpressions", "value": [expression] }]);
        for kind in ["mutatingwebhookconfiguration", "validatingwebhookconfiguration"] {
            let found: Value =
                serde_json::from_str(&self.kubectl(&format!("get {kind} dapr-sidecar-injector -ojson"))?)?;
            if found["metadata"]["annotations"]["admissions.enforcer/disabled"] != "true" {
                self.kubectl(&format!(
                    "patch {kind} dapr-sidecar-injector --field-manager=admissionsenforcer --type=json --patch={patch}"
                ))?;
            }
        }
        Ok(())
    }
}

/// Repeats a check until it passes, for up to a minute.
fn eventually(check: impl Fn() -> Result<()>) -> Result<()> {
    if wait_until(Duration::from_mins(1), || check().is_ok()) { Ok(()) } else { check() }
}

fn is_refused(outcome: Result<String>, reason: &str) -> Result<()> {
    let error = format!("{:#}", outcome.err().with_context(|| format!("nothing was refused with {reason:?}"))?);
    ensure!(error.contains(reason), "{error}");
    Ok(())
}

/// The first code span of a page of the manual that contains `part`.
fn advice(page: &str, part: &str) -> Result<String> {
    let text = fs::read_to_string(workspace().join(page))?;
    let span = text.split('`').skip(1).step_by(2).find(|span| span.contains(part));
    span.map(Into::into).with_context(|| format!("{page} does not mention {part}"))
}

fn on_openshift_the_hooks_may_write_the_address_of_a_service() -> Result<()> {
    let platform = Platform::start(&["--enable-admission-plugins=OwnerReferencesPermissionEnforcement".into()])?;
    let version =
        json!({ "name": "v1", "served": true, "storage": true, "schema": { "openAPIV3Schema": { "type": "object" } } });
    platform.cluster.admin().apply(&json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": { "name": "securitycontextconstraints.security.openshift.io" },
        "spec": {
            "group": "security.openshift.io", "scope": "Cluster", "versions": [version],
            "names": { "plural": "securitycontextconstraints", "kind": "SecurityContextConstraints" },
        },
    }))?;
    platform.restrict("endpointslices", RESTRICTED_ENDPOINTS)?;
    platform.release(platform.cluster.helm(), "old", "")?;
    let log = platform.release(platform.cluster.helm(), "new", "")?;
    ensure!(log.contains(DIVERTED) && !log.contains("warning"), "{log}");
    Ok(())
}

fn on_aks_helm_4_upgrades_a_release_of_helm_3_with_a_namespace_selector() -> Result<()> {
    let platform = Platform::start(&[])?;
    let release = |helm: Command, flags: &[&str]| {
        let released = platform.release(helm, "same", &flags.join(" "));
        platform.enforce_selectors().and(released)
    };
    let (helm_4, force) = (|| platform.cluster.helm_4(), advice("docs/support.md", "--force-conflicts")?);
    let selector = "--set=dapr_sidecar_injector.namespaceSelector.matchLabels.dapr=on";
    release(platform.cluster.helm(), &[])?;
    release(helm_4()?, &[&force])?;
    release(helm_4()?, &[]).context("with default values")?;
    is_refused(release(helm_4()?, &[selector]), "admissionsenforcer")?;

    let annotations: Value = serde_yaml::from_str(&advice("docs/platforms.md", "admissions.enforcer")?)?;
    let values = values_file(&json!({ "dapr_sidecar_injector": { "webhookAnnotations": annotations } }))?;
    let values = format!("--values={}", values.path().display());
    release(helm_4()?, &[selector, &values, &force])?;
    release(helm_4()?, &[selector, &values]).map(drop)
}

fn on_gke_an_upgrade_introduces_a_critical_priority_class() -> Result<()> {
    let (version, class) = ("apiserver.config.k8s.io/v1", "system-cluster-critical");
    let scope = json!({ "scopeName": "PriorityClass", "operator": "In", "values": ["system-node-critical", class] });
    let limited = json!([{ "resource": "pods", "matchScopes": [scope] }]);
    let quota = json!({ "apiVersion": version, "kind": "ResourceQuotaConfiguration", "limitedResources": limited });
    let plugins = json!([{ "name": "ResourceQuota", "configuration": quota }]);
    let file = values_file(&json!({ "apiVersion": version, "kind": "AdmissionConfiguration", "plugins": plugins }))?;
    let platform = Platform::start(&[format!("--admission-control-config-file={}", file.path().display())])?;
    platform.release(platform.cluster.helm(), "old", "")?;
    let critical = json!({ "spec": { "priorityClassName": class } });
    is_refused(platform.kubectl(&format!("run probe --image=none --dry-run=server --overrides={critical}")), "quota")?;
    let log = platform.release(platform.cluster.helm(), "new", &format!("--set=global.priorityClassName={class}"))?;
    ensure!(log.contains(DIVERTED), "{log}");
    Ok(())
}

fn no_refusal_of_a_step_that_only_saves_time_fails_an_upgrade() -> Result<()> {
    let platform = Platform::start(&[])?;
    let upgrade = |flags: &str, refused: &[&str]| {
        let log = platform.release(platform.cluster.helm_4()?, "new", flags)?;
        let is_told = |request: &&str| log.lines().any(|line| line.starts_with("warning:") && line.contains(request));
        ensure!(refused.iter().all(is_told), "the hooks do not warn of {refused:?}:\n{log}");
        Ok(())
    };
    let replace_both = |refused: &[&str]| {
        let former = "--no-hooks --set=dapr_scheduler.implementation=upstream,global.allowDisruptiveUpgrade=true";
        platform.release(platform.cluster.helm_4()?, "old", former)?;
        upgrade("", refused)
    };
    platform.restrict("pods", NOT_BY_HOOKS)?;
    replace_both(&["delete pod dapr-scheduler-server", "delete pod dapr-placement-server"])?;
    platform.restrict("services", NOT_BY_HOOKS)?;
    replace_both(&["change Service"])?;
    platform.restrict("statefulsets", NOT_BY_HOOKS)?;
    replace_both(&["change StatefulSet dapr-scheduler-server", "change StatefulSet dapr-placement-server"])?;
    // The chart does not take this cluster for OpenShift, so the hooks lack the right.
    platform.restrict("endpointslices", RESTRICTED_ENDPOINTS)?;
    replace_both(&["write EndpointSlice"])?;
    upgrade("--set=global.scheduler.placement.enabled=true", &["write EndpointSlice"])?;
    upgrade("", &["write EndpointSlice"])?;

    let slices =
        json!({ "apiGroups": ["*"], "apiVersions": ["*"], "operations": ["*"], "resources": ["endpointslices"] });
    platform.cluster.admin().apply(&json!({
        "apiVersion": "admissionregistration.k8s.io/v1", "kind": "MutatingWebhookConfiguration",
        "metadata": { "name": "down" },
        "webhooks": [{
            "name": "down.example.com", "sideEffects": "None", "admissionReviewVersions": ["v1"], "rules": [slices],
            "clientConfig": { "service": { "namespace": "default", "name": "missing" } },
        }],
    }))?;
    replace_both(&["failed calling webhook"])
}
