//! Starts or updates the cluster. Steps that an earlier run completed are skipped, and those that time out are
//! repeated.

use std::fmt::Write;
use std::fs;
use std::time::Duration;

use anyhow::{Result, ensure};
use programs::cache::Cache;
use programs::command::output;
use programs::packages;
use programs::parts::Parts;
use programs::progress::{heading, say, side_by_side, step};
use programs::registry::Registries;
use programs::retry::retried;
use programs::upstream::V1_19;

use crate::api_server::{Admin, without_node};
use crate::control_plane::images::Binaries;
use crate::control_plane::installation::{install_control_plane, write_sidecar_values};
use crate::kind::engine::{Choice, Engine};
use crate::kind::{addons, backends, cilium, netns, pause};
use crate::lock::ClusterLock;
use crate::mode::{Cni, IpFamily, Mode, Platform, Provider};
use crate::nodes::{self, Nodes};
use crate::options::Up;
use crate::processes::Processes;
use crate::state::{ClusterRecord, State};
use crate::{Cluster, cleanup, kind, reset, wait_until};

/// Exists in the state folder until the add-ons of a new cluster are configured.
const LACKS_ADDONS: &str = "lacks-addons";
/// A cluster whose nodes run is only replaced if its API server is not ready for this long.
const API_SERVER_RETURNS: Duration = Duration::from_mins(3);

/// Starts or updates the cluster.
pub fn up(options: &Up) -> Result<Cluster> {
    up_with_lock(options, &ClusterLock::acquire()?)
}

/// Starts or updates the cluster for a caller that already has the lock.
pub fn up_with_lock(options: &Up, lock: &ClusterLock) -> Result<Cluster> {
    packages::ensure(packages::CLUSTER)?;
    let state = lock.state();
    match options.engine()? {
        Choice::Engine(provider) => up_kind(options, &Engine::of(provider, state), state)?,
        Choice::NoEngine(reason) => {
            // The engine may be away only for a moment.
            let has_nodes = state.record()?.is_some_and(|record| record.mode == Mode::Kind);
            ensure!(
                options.mode.is_some() || !has_nodes,
                "there is a cluster, but {reason}; start its engine, or run `make stop`"
            );
            ensure!(options.platform.cni == Cni::Kind, "Cilium needs nodes, but {reason}");
            ensure!(!options.platform.oldest_kubernetes, "--oldest-kubernetes needs nodes, but {reason}");
            without_node::up(options, state)?;
        }
    }
    Cluster::in_state(state.clone())
}

/// Pulls, downloads and builds what [`up`] needs with the default options, so that it then needs no network.
pub fn fill_cache() -> Result<()> {
    let lock = ClusterLock::acquire()?;
    packages::ensure(packages::CLUSTER)?;
    if let Choice::Engine(provider) = Up::default().engine()? {
        Engine::of(provider, lock.state()).prepare()?;
    }
    Parts::get(&V1_19, Platform::default().kubernetes(), || Ok(())).map(drop)
}

/// Stops the cluster in any mode, and removes its files.
pub fn down() -> Result<()> {
    let lock = ClusterLock::acquire()?;
    cleanup::down(lock.state())?;
    lock.remove()?;
    say("the cluster is removed");
    Ok(())
}

fn up_kind(options: &Up, engine: &Engine, state: &State) -> Result<()> {
    let (platform, has_cilium) = (options.platform, options.platform.cni == Cni::Cilium);
    ensure!(!has_cilium || platform.ip_family == IpFamily::Ipv4, "--cni=cilium allows only --ip-family=ipv4");
    ensure!(!has_cilium || engine.provider != Provider::RootlessPodman, "Cilium needs Docker, or Podman as root");
    // No cluster starts meanwhile, because it would only wait and take processor time.
    let compile = || if options.no_chart { Ok(()) } else { Binaries::build(options, &Cache::of_user()?).map(drop) };
    let parts = Parts::get(options.runtime(), platform.kubernetes(), compile)?;
    let cilium = has_cilium.then(|| programs::cilium::images(&Registries::of_user()?)).transpose()?;

    heading(3, "creating the cluster");
    say(format!("cluster: kind with {}", engine.name()));
    if running_platform(engine.provider, state)? == Some(platform) {
        say("the cluster is already running");
    } else {
        retried(|| create(engine, &parts, options, state))?;
    }
    let cluster = &Cluster::in_state(state.clone())?;
    if state.path(LACKS_ADDONS).exists() {
        retried(|| match &cilium {
            Some(images) => cilium::install(cluster, &parts.node, images),
            None => addons::configure_proxy(&cluster.admin()),
        })?;
        addons::configure(&cluster.admin(), &cluster.nodes()?)?;
        fs::remove_file(state.path(LACKS_ADDONS))?;
    }
    retried(|| reset::tidy(cluster))?;

    heading(4, "starting Valkey, Kafka, OpenBao and MinIO");
    retried(|| backends::start(cluster, &parts.backends))?;

    heading(5, "installing the control plane");
    if let Some(image) = write_sidecar_values(options, cluster)? {
        say(format!("the sidecars are {image} in place of the chart's default, which can only be pulled"));
    }
    if !options.no_chart {
        retried(|| install_control_plane(options, cluster))?;
    }
    retried(|| side_by_side(&parts.samples, |image| cluster.load_image(image)))?;
    step("waiting for Valkey, Kafka, OpenBao and MinIO", || retried(|| backends::wait_until_ready(cluster)))
}

/// The platform of the cluster, if this engine has created all its nodes, and they still work.
fn running_platform(provider: Provider, state: &State) -> Result<Option<Platform>> {
    let Some(record) = state.record()? else { return Ok(None) };
    let cluster = Cluster::in_state(state.clone())?;
    let is_ready = || cluster.admin().is_ready();
    let returns = || step("waiting for the API server", || wait_until(API_SERVER_RETURNS, is_ready));
    let runs = state.provider()? == Some(provider) && pause::wake(&cluster)? && (is_ready() || returns());
    Ok(runs.then_some(record.platform))
}

/// Replaces any cluster that is there.
fn create(engine: &Engine, parts: &Parts, options: &Up, state: &State) -> Result<()> {
    let is_own_podman = engine.provider == Provider::Podman;
    if is_own_podman && state.provider()? == Some(Provider::Podman) && (Nodes { engine: engine.clone() }).are_running()
    {
        cleanup::down_to_podmans_images(state)?;
    } else {
        cleanup::start_afresh(state)?;
    }
    ensure!(
        !is_own_podman || !netns::exists(),
        "the network namespace {0} belongs to a cluster with another state folder; stop that one, or run `ip netns delete {0}`",
        netns::NAME
    );
    // Once the provider is saved, `down` would remove them.
    ensure!(
        is_own_podman || engine.run(&["container", "inspect", nodes::CONTROL_PLANE]).is_err(),
        "{0} has the nodes of a cluster with another state folder; stop that one, or run `{0} rm --force --volumes {1}`",
        engine.name(),
        nodes::ALL.join(" ")
    );
    engine.prepare()?;
    state.save_provider(engine.provider)?;
    let kubeconfig = kind::create(engine, parts, options.platform, state)?;
    state.write(LACKS_ADDONS, "")?;
    let (kubectl, helm) = (parts.kubectl.clone(), parts.helm.clone());
    state.save_record(&ClusterRecord { mode: Mode::Kind, kubeconfig, kubectl, helm, platform: options.platform })
}

/// Returns the text of `e2e status`.
pub fn status() -> Result<String> {
    let state = State::of_user()?;
    let Some(record) = state.record()? else {
        return Ok("no cluster is running".into());
    };
    let processes = Processes::of(&state)?;
    let mut text = format!("cluster: {:?}\nexport KUBECONFIG={}\n", record.mode, record.kubeconfig.display());
    for name in processes.names() {
        let line = match processes.identity(&name) {
            Some(identity) => format!("process {}", identity.pid),
            None => format!("has ended, see {}", processes.log(&name).display()),
        };
        writeln!(text, "  {name:<26} {line}")?;
    }
    let admin = Admin { program: record.kubectl, kubeconfig: record.kubeconfig };
    if admin.is_ready() {
        text.push_str(&output(admin.kubectl().args(["get", "pods", "--all-namespaces", "-o", "wide"]))?);
    } else {
        text.push_str("the API server does not answer\n");
    }
    Ok(text)
}
