//! The DNS names (SANs) in the certificates of the injector, the operator and the scheduler. All other certificates
//! have only a SPIFFE ID.

use identity::{ControlPlaneService, SpiffeId};

/// The facts about the cluster from which the DNS names are built.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterNames {
    /// Sentry's own SPIFFE ID, with trust domain and namespace of the control plane.
    pub sentry: SpiffeId,
    /// DNS domain of the cluster, or the trust domain if it is unknown.
    pub cluster_domain: String,
}

/// The DNS names for the certificate of `id`. Empty unless it is the injector, operator or scheduler, in sentry's own
/// trust domain and namespace.
pub fn dns_names(cluster_names: &ClusterNames, id: &SpiffeId) -> Vec<String> {
    if !id.shares_namespace_with(&cluster_names.sentry) {
        return Vec::new();
    }
    names_of(ControlPlaneService::from_app_id(id.app_id().as_str()), cluster_names)
}

/// Every DNS name that any replica of sentry may put into a certificate. This includes the scheduler's names with the
/// trust domain as their suffix, which a replica uses if it cannot find the cluster's domain.
pub fn all_dns_names(cluster_names: &ClusterNames) -> Vec<String> {
    let unknown =
        ClusterNames { cluster_domain: cluster_names.sentry.trust_domain().to_string(), ..cluster_names.clone() };
    let services = [ControlPlaneService::Injector, ControlPlaneService::Operator, ControlPlaneService::Scheduler];
    let names = services.into_iter().flat_map(|service| names_of(Some(service), cluster_names));
    names.chain(names_of(Some(ControlPlaneService::Scheduler), &unknown)).collect()
}

fn names_of(service: Option<ControlPlaneService>, cluster_names: &ClusterNames) -> Vec<String> {
    let namespace = cluster_names.sentry.namespace();
    match service {
        Some(ControlPlaneService::Injector) => {
            vec![format!("dapr-sidecar-injector.{namespace}.svc")]
        }
        Some(ControlPlaneService::Operator) => vec![format!("dapr-webhook.{namespace}.svc")],
        Some(ControlPlaneService::Scheduler) => (0..3)
            .map(|n| {
                format!(
                    "dapr-scheduler-server-{n}.dapr-scheduler-server.{namespace}.svc.{}",
                    cluster_names.cluster_domain
                )
            })
            .collect(),
        Some(ControlPlaneService::Placement | ControlPlaneService::Sentry) | None => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_services_of_the_control_plane_get_dns_names() {
        let sentry = SpiffeId::parse("spiffe://td/ns/dapr/dapr-sentry").unwrap();
        let cluster_names = ClusterNames { sentry, cluster_domain: "k8s.example".into() };
        let names = |id: &str| dns_names(&cluster_names, &SpiffeId::parse(id).unwrap());
        assert_eq!(names("spiffe://td/ns/dapr/dapr-injector"), ["dapr-sidecar-injector.dapr.svc"]);
        assert_eq!(names("spiffe://td/ns/dapr/dapr-operator"), ["dapr-webhook.dapr.svc"]);
        assert_eq!(
            names("spiffe://td/ns/dapr/dapr-scheduler")[2],
            "dapr-scheduler-server-2.dapr-scheduler-server.dapr.svc.k8s.example"
        );
        for id in [
            "td/ns/dapr/dapr-placement",
            "td/ns/dapr/my-app",
            "td/ns/other/dapr-injector",
            "public/ns/dapr/dapr-injector",
        ] {
            assert!(names(&format!("spiffe://{id}")).is_empty(), "{id}");
        }
    }
}
