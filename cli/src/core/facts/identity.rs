//! The identity of the control plane: its namespace, trust domain and CA. A sidecar that expects a different identity
//! is *cut off*: it rejects all services of the control plane until its pod is replaced.

use super::certificate::{Certificate, Trust};
use super::pod::Pod;

#[derive(Clone, Debug, Default)]
pub struct Identity {
    /// The namespace of sentry. `None` if none of its pods was seen.
    pub namespace: Option<String>,
    pub trust_domain: Option<String>,
    /// The roots of the CA; empty if they are not known.
    pub anchors: Vec<Certificate>,
}

impl Identity {
    pub fn of(sentry: Option<&Pod>, anchors: Vec<Certificate>) -> Self {
        let trust_domain = sentry.and_then(|pod| pod.container.as_ref()?.flag("--trust-domain"));
        Self { namespace: sentry.map(|pod| pod.namespace.clone()), trust_domain: trust_domain.map(Into::into), anchors }
    }

    /// Describes how the identity that the pod's sidecar expects differs from this one. `None` if no difference is
    /// known.
    pub fn mismatch(&self, pod: &Pod) -> Option<String> {
        let daprd = pod.container.as_ref()?;
        let other = |what: &str, expected: &Option<String>, actual: &Option<String>| {
            let (expected, actual) = expected.as_ref().zip(actual.as_ref())?;
            (expected != actual).then(|| format!("the {what} {expected}, but the control plane has {actual}"))
        };
        let is_foreign = Trust::of(&daprd.anchors, &self.anchors) == Some(Trust::Foreign);
        other("trust domain", &daprd.trust_domain, &self.trust_domain)
            .or_else(|| other("namespace", &daprd.control_plane_namespace, &self.namespace))
            .or_else(|| is_foreign.then(|| "another CA than the control plane has".into()))
    }
}
