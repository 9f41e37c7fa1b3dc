//! Checks that the services see the same connections and streams of a simulated sidecar as of a real daprd.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use cluster::control_plane::helm::NAMESPACE as CONTROL_PLANE;
use programs::progress::say;
use serde_json::json;

use super::control_plane::{ControlPlane, Settings};
use super::load::Load;
use super::pod::{Addresses, Pod};
use crate::minimal_cluster::Cluster;
use crate::object::Object;
use crate::scheduler::workflows::{Application, start_on_loopback, start_worker};
use crate::server::{Server, ServerCommand};
use crate::sides::Side;
use crate::{pods, tls};

const NAMESPACE: &str = "real";
const GAUGES: [&str; 6] = [
    "dapr_operator_connections",
    "dapr_operator_streams",
    "dapr_placement_streams",
    "dapr_placement_leased_sidecars",
    "dapr_scheduler_connections",
    "dapr_scheduler_sidecars_connected",
];
/// A sidecar has connected when none of the gauges has changed for so long.
const STEADY: Duration = Duration::from_secs(3);
const TIMEOUT: Duration = Duration::from_mins(1);
const POLL: Duration = Duration::from_millis(200);

/// Compares them with each of these settings.
pub fn compare(cluster: &Cluster, settings: &[Settings]) -> Result<()> {
    let application = Application::build()?;
    cluster.create_namespaces([NAMESPACE.into()])?;
    cluster.create([pods::stored(0, NAMESPACE), state_store()])?;
    let pod = Pod::in_cluster(cluster, 0, NAMESPACE.into())?;
    for &settings in settings {
        let real = {
            let plane = ControlPlane::start(cluster, Side::Ours, settings)?;
            let daprd = start(&application, &pod, &plane.addresses(), settings.job_streams)?;
            let _worker = start_worker(&application.worker, &daprd)?;
            steady_gauges(&plane).with_context(|| daprd.log_tail())?
        };
        let plane = ControlPlane::start(cluster, Side::Ours, settings)?;
        let mut load = Load::start(std::slice::from_ref(&pod), &plane.addresses(), settings)?;
        let simulated = steady_gauges(&plane).with_context(|| format!("{:?}", load.tally()))?;
        ensure!(simulated == real, "a simulated sidecar has {simulated:?}, but daprd has {real:?}");
        say(format!("a simulated sidecar connects as daprd does: {real:?}"));
    }
    Ok(())
}

fn steady_gauges(plane: &ControlPlane) -> Result<Vec<(&'static str, f64)>> {
    let (started, mut changed, mut last) = (Instant::now(), Instant::now(), Vec::new());
    while changed.elapsed() < STEADY {
        std::thread::sleep(POLL);
        let metrics = plane.metrics()?;
        let now = GAUGES.map(|name| (name, metrics.sum(name).unwrap_or_default())).to_vec();
        ensure!(started.elapsed() < TIMEOUT, "the sidecar has not connected after {TIMEOUT:?}: {now:?}");
        if now != last || now.iter().any(|(_, value)| *value < 1.0) {
            (last, changed) = (now, Instant::now());
        }
    }
    Ok(last)
}

fn state_store() -> Object {
    let spec =
        json!({"type": "state.in-memory", "version": "v1", "metadata": [{"name": "actorStateStore", "value": "true"}]});
    Object {
        collection: format!("/apis/dapr.io/v1alpha1/namespaces/{NAMESPACE}/components"),
        json: json!({"apiVersion": "dapr.io/v1alpha1", "kind": "Component", "metadata": {"name": "state"}, "spec": spec}),
    }
}

fn start(application: &Application, pod: &Pod, addresses: &Addresses, job_streams: usize) -> Result<Server> {
    let command = ServerCommand::without_flags(application.daprd.clone())?;
    let token = command.write("token", &pod.token)?;
    let list = |all: &[SocketAddr]| all.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
    let command = command
        .variable("NAMESPACE", NAMESPACE)
        .variable("DAPR_SENTRY_TOKEN_FILE", &token)
        .variable("DAPR_TRUST_ANCHORS", &tls::anchors())
        .variable("DAPR_UNSAFE_SKIP_CONTAINER_UID_GID_CHECK", "true")
        .flag(format!("--app-id={}", pod.app_id()))
        .flag("--mode=kubernetes")
        .flag("--enable-mtls")
        .flag("--disable-builtin-k8s-secret-store")
        .flag("--control-plane-trust-domain=cluster.local")
        .flag(format!("--control-plane-namespace={CONTROL_PLANE}"))
        .flag(format!("--control-plane-address={}", addresses.operator))
        .flag(format!("--sentry-address={}", addresses.sentry))
        .flag(format!("--placement-host-address={}", list(&addresses.placements)))
        .flag(format!("--scheduler-host-address={}", list(&addresses.schedulers)))
        .flag(format!("--scheduler-job-streams={job_streams}"));
    start_on_loopback(command)
}
