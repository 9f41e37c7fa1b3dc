//! Finds the Secrets that a sidecar lacks the RBAC permission to read, and suggests the commands that grant it. A
//! sidecar reads Secrets with its pod's ServiceAccount, for the secrets API and for a Component whose
//! `auth.secretStore` has the type `secretstores.kubernetes`.

use literals::names::is_subdomain;

use super::cause::Cause;
use super::subject::Subject;
use crate::core::backup::SECRET as CA;
use crate::core::facts::log::Line;
use crate::core::facts::pod::Pod;
use crate::core::output::words::some;
use crate::core::traffic::{Kind, Peer};

/// The fix for a denied request that should not be granted, such as one for a Secret of the control plane.
const OWN_SECRETS: &str =
    "ask for single Secrets of the pod's namespace by their names, and for none that belongs to the control plane";

/// The placeholder for a Secret's name in a command. It is not a valid name, so the unedited command grants nothing.
const UNKNOWN: &str = "SECRET";

pub fn causes(app: &Subject<'_>) -> Vec<Cause> {
    app.pods.iter().filter_map(|pod| missing_value(app, pod)).collect()
}

/// Whether the peer is a secret store of the app that reads Kubernetes' Secrets.
pub fn is_kubernetes_store(app: &Subject<'_>, Peer { kind, name, .. }: &Peer) -> bool {
    let component = app.components().find(|component| component.name == *name);
    *kind == Kind::Secret
        && component.map_or(name == "kubernetes", |component| component.has_type("secretstores.kubernetes"))
}

/// The cause for a Component that was started without the value of a Secret. It is only a note in a ready pod, whose
/// Component may have been corrected since.
fn missing_value(app: &Subject<'_>, pod: &Pod) -> Option<Cause> {
    let (why, fix) = refusal(pod, app.answers(pod)?.log.as_ref().ok()?.with(&["Error getting secret: "]))?;
    let (message, fix) = (format!("{why}, so a Component lacks a value"), format!("{fix}; then restart the pod"));
    Some(Cause::fault("SecretForbidden", message, fix).only_if(!pod.is_ready).of(pod))
}

/// What Kubernetes has refused to the pod according to `lines`, and the fix. `None` if no line has such a refusal.
///
/// The Secret names in these lines are untrusted, because the author of a Component chooses them. So only valid names
/// get into the suggested command, and the namespace and the ServiceAccount come from the pod.
fn refusal<'a>(pod: &Pod, lines: impl Iterator<Item = &'a Line>) -> Option<(String, String)> {
    let Pod { namespace, account, .. } = pod;
    let user = format!(" is forbidden: User \"system:serviceaccount:{namespace}:{account}\" cannot ");
    let request = format!("get resource \"secrets\" in API group \"\" in the namespace \"{namespace}\"");
    let mut refusals = lines.filter_map(|line| line.message.rsplit_once(&user)).peekable();
    refusals.peek()?;
    let mut names = Vec::new();
    for (start, _) in refusals.filter(|(_, refused)| refused.starts_with(&request)) {
        let name = start.strip_suffix('"').and_then(|start| Some(start.rsplit_once("secrets \"")?.1));
        names.extend(name.filter(|name| may_be_granted(pod, name) && !names.contains(name)));
    }
    let (what, fix) = if names.is_empty() {
        ("a request for Secrets".into(), OWN_SECRETS.into())
    } else {
        (format!("the Secret {}", some(&names)), format!("run {}", commands(pod, &names)))
    };
    Some((format!("Kubernetes refuses {what} to the ServiceAccount {account}"), fix))
}

/// The advice if requests to a store of Kubernetes' Secrets fail. daprd gives the error, and with it the Secret's
/// name, only to the app.
pub fn advice(pod: &Pod) -> String {
    format!(
        "if the Secret exists, the ServiceAccount {} lacks a Role for it: run {} with its name in place of {UNKNOWN}; \
         the error that the app gets has that name",
        pod.account,
        commands(pod, &[UNKNOWN])
    )
}

/// Whether it is safe to suggest access to the Secret `name`: it is a valid name, and not a Secret of the control
/// plane. Helm's release Secrets are excluded too, because the values in them may include the CA.
fn may_be_granted(pod: &Pod, name: &str) -> bool {
    let home = pod.container.as_ref().and_then(|daprd| daprd.control_plane_namespace.as_deref());
    let may_be_home = home.is_none_or(|home| home.is_empty() || home == pod.namespace);
    let is_of_dapr = may_be_home && (name.starts_with("dapr-") || name.starts_with("sh.helm."));
    is_subdomain(name) && name != CA && !is_of_dapr
}

/// The commands that let the pod's ServiceAccount get these Secrets. `names` must not be empty, or they grant all.
fn commands(Pod { namespace, account, .. }: &Pod, names: &[&str]) -> String {
    let role = format!("{account}-reads-{}", names.first().unwrap_or(&UNKNOWN));
    let only: String = names.iter().flat_map(|name| [" --resource-name ", name]).collect();
    format!(
        "`kubectl create role {role} --namespace {namespace} --verb get --resource secrets{only}` and \
         `kubectl create rolebinding {role} --namespace {namespace} --role {role} \
         --serviceaccount {namespace}:{account}`"
    )
}
