//! Compares the connections of the control plane with the chart's NetworkPolicies.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use anyhow::{Context, Result, ensure};
use cluster::Cluster;
use cluster::access::Access;
use cluster::control_plane::{self, HEALTH_PORT, helm};
use e2e::connections::{self, Direction, Flow};
use k8s_openapi::api::core::v1::{Pod, Service};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::Api;
use kube::api::ListParams;
use programs::ours::chart_folder;
use serde::Deserialize;
use serde_json::Value;

e2e::tests! {
    OWN_NAMESPACE.short() => [network_policies_allow_every_connection_of_the_control_plane],
}

/// Maps IP addresses to pods and Services.
struct Addresses {
    /// Label `app` of the pod.
    apps: BTreeMap<Ipv4Addr, String>,
    services: BTreeMap<Ipv4Addr, Service>,
}

impl Addresses {
    async fn read(access: &Access) -> Result<Self> {
        let all = ListParams::default();
        let mut apps = BTreeMap::new();
        for pod in Api::<Pod>::all(access.client()).list(&all).await? {
            let app = pod.metadata.labels.unwrap_or_default().remove("app").unwrap_or_default();
            if let Some(address) = pod.status.and_then(|status| status.pod_ip?.parse().ok()) {
                apps.insert(address, app);
            }
        }
        let services = Api::<Service>::all(access.client()).list(&all).await?.into_iter();
        let services = services.filter_map(|s| Some((s.spec.as_ref()?.cluster_ip.as_ref()?.parse().ok()?, s)));
        Ok(Self { apps, services: services.collect() })
    }

    /// Returns the port and the label `app` to which a policy applies. For a Service these are the pod's, because
    /// kube-proxy replaces the address before the policy applies.
    fn behind(&self, flow: Flow) -> (u16, Option<&str>) {
        let Some(service) = self.services.get(&flow.peer).and_then(|service| service.spec.as_ref()) else {
            return (flow.port, self.apps.get(&flow.peer).map(String::as_str));
        };
        let port = service.ports.iter().flatten().find(|port| port.port == i32::from(flow.port));
        let target = port.and_then(|port| match port.target_port {
            Some(IntOrString::Int(number)) => u16::try_from(number).ok(),
            _ => None,
        });
        let app = service.selector.as_ref().and_then(|selector| selector.get("app")).map(String::as_str);
        (target.unwrap_or(flow.port), app)
    }
}

/// Returns the chart's policies by workload.
fn policies() -> Result<BTreeMap<String, Value>> {
    let mut render = Cluster::current()?.helm();
    render.arg("template").arg(helm::RELEASE).arg(chart_folder()).args(["--namespace", helm::NAMESPACE]);
    render.args(["--set", "global.networkPolicy.enabled=true", "--show-only", "templates/networkpolicies.yaml"]);
    let rendered = render.output().context("run helm")?;
    ensure!(rendered.status.success(), "{}", String::from_utf8_lossy(&rendered.stderr));
    let mut all = BTreeMap::new();
    for document in serde_yaml::Deserializer::from_slice(&rendered.stdout) {
        let policy = Value::deserialize(document)?;
        if let Some(app) = policy.pointer("/spec/podSelector/matchLabels/app").and_then(Value::as_str) {
            all.insert(app.to_owned(), policy.clone());
        }
    }
    Ok(all)
}

async fn network_policies_allow_every_connection_of_the_control_plane() -> Result<()> {
    let access = Access::running().await?;
    let (addresses, policies) = (Addresses::read(&access).await?, policies()?);
    let mut seen = BTreeMap::new();
    for pod in control_plane::pods(&access).await? {
        let process = pod.process.with_context(|| format!("{} has no process in this machine's /proc", pod.name))?;
        let app = pod.service.app;
        let policy = policies.get(app).with_context(|| format!("{app} has no NetworkPolicy"))?;
        for flow in connections::of_process(&process)? {
            let (port, peer) = match flow.direction {
                Direction::Egress => addresses.behind(flow),
                Direction::Ingress => (flow.port, addresses.apps.get(&flow.peer).map(String::as_str)),
            };
            // Probes of the kubelet. NetworkPolicies do not apply to traffic from a pod's own node, which has several
            // addresses, none of them a pod's.
            let is_probe = flow.direction == Direction::Ingress && port == HEALTH_PORT && peer.is_none();
            let allowed = is_probe || connections::allows(policy, flow.direction, port, peer);
            ensure!(allowed, "{}: {flow:?} to port {port} of {peer:?} is not in its NetworkPolicy", pod.name);
            *seen.entry((app, flow.direction, port)).or_insert(0) += 1;
        }
    }
    println!("connections seen, by service, direction and port: {seen:?}");
    // These connections always exist. Without them the comparison would prove nothing.
    for flow in [
        ("dapr-operator", Direction::Ingress, 6500),
        ("dapr-operator", Direction::Egress, 6443),
        ("dapr-placement-server", Direction::Ingress, 50005),
        ("dapr-placement-server", Direction::Egress, 8201),
        ("dapr-scheduler-server", Direction::Ingress, 50006),
    ] {
        ensure!(seen.contains_key(&flow), "{flow:?} was not seen");
    }
    Ok(())
}
