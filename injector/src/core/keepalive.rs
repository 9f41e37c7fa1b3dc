//! Short TCP keepalives for a pod.
//!
//! daprd sends placement nothing while its actor types stay the same, and uses the system's keepalives, which begin after
//! two hours. If the node of its replica fails, it keeps its table that long, while its actors move after 30 s. Nothing
//! that the control plane sends can reach it, so only the pod's own kernel settings can end that connection.

use k8s_openapi::api::core::v1::Sysctl;

use super::pod::{Os, Pod};

const PREFIX: &str = "net.ipv4.tcp_keepalive_";
/// A silent connection ends after 10 + 3 × 3 seconds. They apply to IPv6 too.
const SETTINGS: [(&str, &str); 3] = [("time", "10"), ("intvl", "3"), ("probes", "3")];

/// Empty if the pod has chosen keepalives of its own, or if Kubernetes would refuse it with sysctls.
pub fn sysctls(pod: &Pod) -> Vec<Sysctl> {
    let mut own = pod.spec.security_context.iter().flat_map(|security| &security.sysctls);
    // Kubernetes also accepts slashes between the parts of a name.
    let has_own = own.any(|sysctl| sysctl.name.replace('/', ".").starts_with(PREFIX));
    if has_own || pod.spec.host_network || pod.os() == Os::Windows {
        return Vec::new();
    }
    SETTINGS.map(|(name, value)| Sysctl { name: format!("{PREFIX}{name}"), value: value.into() }).into()
}
