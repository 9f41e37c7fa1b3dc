//! Sysctls that give a pod short TCP keepalives, so that its sidecar notices a dead connection to placement.
//!
//! daprd sends nothing to placement while its actor types stay the same, and relies on the kernel's keepalives, which
//! by default begin after two hours. If the node of its placement replica fails, the sidecar keeps its old table of
//! actor hosts for that long, although its actors are moved to other pods after 30 s. The control plane cannot reach
//! the sidecar then, so only the pod's own kernel settings can end the connection.

use k8s_openapi::api::core::v1::Sysctl;

use super::pod::{Os, Pod};

const PREFIX: &str = "net.ipv4.tcp_keepalive_";
/// Suffixes and values of the sysctls. A dead connection is closed after 10 s of silence and 3 probes at intervals of 3
/// s. Despite `ipv4` in their names, they apply to IPv6 too.
const SETTINGS: [(&str, &str); 3] = [("time", "10"), ("intvl", "3"), ("probes", "3")];

/// The keepalive sysctls to add to the pod. Empty if it sets any of them itself, or if Kubernetes would reject them
/// because the pod uses the host's network or Windows.
pub fn sysctls(pod: &Pod) -> Vec<Sysctl> {
    let mut own = pod.spec.security_context.iter().flat_map(|security| &security.sysctls);
    // Kubernetes also accepts slashes between the parts of a name.
    let has_own = own.any(|sysctl| sysctl.name.replace('/', ".").starts_with(PREFIX));
    if has_own || pod.spec.host_network || pod.os() == Os::Windows {
        return Vec::new();
    }
    SETTINGS.map(|(name, value)| Sysctl { name: format!("{PREFIX}{name}"), value: value.into() }).into()
}
