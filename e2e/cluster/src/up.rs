//! Starts or updates the cluster. Steps that an earlier run completed are skipped.

use std::fmt::Write;
use std::path::PathBuf;
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result};
use programs::cache::Cache;
use programs::command::output;
use programs::conda::{HELM, KUBECTL};
use programs::images::Image;
use programs::progress::{finished, say, side_by_side, step};
use programs::upstream::V1_19;
use programs::{packages, samples};
use serde_json::json;

use crate::api_server::Admin;
use crate::control_plane_images::{Binaries, Imported, sidecar_values};
use crate::engine::{Engine, Machine};
use crate::helm::{Chart, NAMESPACE, RELEASE, SIDECAR_VALUES, chart};
use crate::lock::ClusterLock;
use crate::mode::{IpFamily, Mode, Provider};
use crate::nodes::Nodes;
use crate::options::Up;
use crate::processes::Processes;
use crate::registry::{Loadable, Registries};
use crate::state::{ClusterRecord, State};
use crate::{Cluster, addons, all_at_once, backends, cleanup, kind, netns, reset, wait_until, without_node};

/// Interval of progress messages while waiting.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(20);
const NO_ENGINE: &str = "neither Docker nor Podman runs on this machine";

/// Starts or updates the cluster.
pub fn up(options: &Up) -> Result<Cluster> {
    up_with_lock(options, &ClusterLock::acquire()?)
}

/// Starts or updates the cluster for a caller that already has the lock.
pub fn up_with_lock(options: &Up, lock: &ClusterLock) -> Result<Cluster> {
    packages::ensure(packages::CLUSTER)?;
    let state = lock.state();
    match (options.mode, Machine::look().choose()) {
        (Some(Mode::Kind), None) => anyhow::bail!("{NO_ENGINE}; install one of them"),
        (None | Some(Mode::Kind), Some(provider)) => up_kind(options, provider, state)?,
        (mode, _) => {
            say(format!("cluster: plain processes without pods ({})", mode.map_or(NO_ENGINE, |_| "requested")));
            without_node::up(options, state)?;
        }
    }
    Cluster::in_state(state.clone())
}

/// Pulls, downloads and builds what [`up`] needs with the default options, so that it then needs no network.
pub fn fill_cache() -> Result<()> {
    let lock = ClusterLock::acquire()?;
    let state = lock.state();
    let provider = state.provider()?.or_else(|| Machine::look().choose()).context(NO_ENGINE)?;
    let engine = Engine::of(provider, state);
    packages::ensure(packages::CLUSTER)?;
    engine.prepare()?;
    Parts::get(&Up { no_chart: true, ..Up::default() }, &Registries::of_user(&engine)?).map(drop)
}

/// Upgrades the chart in the running cluster. Builds nothing, so the node must already have all images.
pub fn upgrade(options: &Up) -> Result<()> {
    let lock = ClusterLock::acquire()?;
    let cluster = Cluster::in_state(lock.state().clone())?;
    let mut chart = chart(options, cluster.mode(), cluster.record().helm.clone(), &cluster.admin())?;
    install(&mut chart, options, &Imported::default(), &cluster)
}

/// Installs or upgrades a control plane in the running cluster, with its images.
pub fn install_control_plane(options: &Up, cluster: &Cluster) -> Result<()> {
    let (mut chart, imported) = import(options, cluster)?;
    install(&mut chart, options, &imported, cluster)
}

/// Only adds its images to the nodes.
pub fn load_control_plane(options: &Up, cluster: &Cluster) -> Result<()> {
    import(options, cluster).map(drop)
}

fn write_sidecar_values(options: &Up, cluster: &Cluster) -> Result<()> {
    let sidecar = sidecar_values(options.control_plane.release().unwrap_or(&V1_19), &cluster.registries()?)?;
    cluster.state().write(SIDECAR_VALUES, sidecar.unwrap_or_else(|| json!({})).to_string()).map(drop)
}

fn import(options: &Up, cluster: &Cluster) -> Result<(Chart, Imported)> {
    let registries = cluster.registries()?;
    write_sidecar_values(options, cluster)?;
    let chart = chart(options, Mode::Kind, cluster.record().helm.clone(), &cluster.admin())?;
    let imported = Binaries::build(options, &Cache::of_user()?)?.import(&chart.render()?, cluster, &registries)?;
    Ok((chart, imported))
}

/// Stops the cluster in any mode, and removes its files.
pub fn down() -> Result<()> {
    let lock = ClusterLock::acquire()?;
    cleanup::down(lock.state())?;
    lock.remove()?;
    say("the cluster is removed");
    Ok(())
}

/// Everything that a kind cluster is made of.
struct Parts {
    kind: kind::Sources,
    kubectl: PathBuf,
    helm: PathBuf,
    backends: Vec<Loadable>,
    samples: Vec<Image>,
}

impl Parts {
    /// Gets the parts side by side. No cluster starts meanwhile, because it would only wait and take processor time.
    fn get(options: &Up, registries: &Registries) -> Result<Self> {
        let cache = &Cache::of_user()?;
        // These come first, because they fail at once on a machine without micromamba.
        let (kubectl, helm) = (KUBECTL.install(cache)?.join("kubectl"), HELM.install(cache)?.join("helm"));
        thread::scope(|scope| {
            let services = scope.spawn(|| (!options.no_chart).then(|| Binaries::build(options, cache)).transpose());
            let kind = scope.spawn(|| kind::Sources::get(cache, registries));
            let backends = scope.spawn(|| backends::images(registries));
            // The samples need many of the packages that Go compiles for the sidecar.
            sidecar_values(options.control_plane.release().unwrap_or(&V1_19), registries)?;
            let samples = samples::images(cache)?;
            finished(services)?;
            Ok(Self { kind: finished(kind)?, kubectl, helm, backends: finished(backends)?, samples })
        })
    }
}

fn up_kind(options: &Up, provider: Provider, state: &State) -> Result<()> {
    let engine = Engine::of(provider, state);
    say(format!("cluster: kind with {}", engine.name()));
    let running = running_family(provider, state)?;
    let is_running = running == Some(options.ip_family);
    if !is_running {
        if running.is_some() && provider == Provider::Podman {
            cleanup::down_to_podmans_images(state)?;
        } else {
            cleanup::start_afresh(state)?;
        }
        anyhow::ensure!(
            provider != Provider::Podman || !netns::exists(),
            "the network namespace {0} belongs to a cluster with another state folder; stop that one, or run `ip netns delete {0}`",
            netns::NAME
        );
        engine.prepare()?;
    }
    let registries = Registries::of_user(&engine)?;
    let parts = Parts::get(options, &registries)?;
    if is_running {
        say("the cluster is already running");
        reset::tidy(&Cluster::in_state(state.clone())?)?;
    } else {
        create(&engine, &parts, options, state)?;
    }
    let cluster = Cluster::in_state(state.clone())?;
    backends::start(&cluster, &parts.backends)?;
    if options.no_chart {
        write_sidecar_values(options, &cluster)?;
    } else {
        install_control_plane(options, &cluster)?;
    }
    side_by_side(&parts.samples, |image| cluster.load_image(image))?;
    step("waiting for Valkey, Kafka, OpenBao and MinIO", || backends::wait_until_ready(&cluster))
}

/// The IP family of the cluster, if this engine has completely created one, and it still runs.
fn running_family(provider: Provider, state: &State) -> Result<Option<IpFamily>> {
    let Some(record) = state.record()? else { return Ok(None) };
    let cluster = Cluster::in_state(state.clone())?;
    let runs = state.provider()? == Some(provider) && cluster.nodes()?.are_running() && cluster.admin().is_ready();
    Ok(runs.then_some(record.ip_family))
}

fn create(engine: &Engine, parts: &Parts, options: &Up, state: &State) -> Result<()> {
    state.save_provider(engine.provider)?;
    let kubeconfig = kind::create(engine, &parts.kind, options.ip_family, state)?;
    let admin = Admin { program: parts.kubectl.clone(), kubeconfig: kubeconfig.clone() };
    let nodes = Nodes { engine: engine.clone() };
    nodes.share_processors()?;
    addons::configure_proxy(&admin)?;
    addons::spread_dns(&admin)?;
    all_at_once(&[
        &|| addons::replace_storage(&admin, &nodes),
        &|| step("waiting for the nodes and DNS", || addons::configure_dns(&admin)),
        &|| backends::load(&parts.backends, &nodes, state),
    ])?;
    let (kubectl, helm) = (parts.kubectl.clone(), parts.helm.clone());
    state.save_record(&ClusterRecord { mode: Mode::Kind, kubeconfig, kubectl, helm, ip_family: options.ip_family })
}

/// Installs the chart, and restarts the services whose image was replaced under its name.
fn install(chart: &mut Chart, options: &Up, imported: &Imported, cluster: &Cluster) -> Result<()> {
    let admin = &cluster.admin();
    if imported.any && options.control_plane.release().is_none() && chart_looks_for_images(admin)? {
        // The node reports new images up to a minute late, and until then the chart considers them missing.
        chart.values.push(cluster.state().write("images.yaml", "global: { allowDisruptiveUpgrade: true }\n")?);
    }
    let workloads = output(admin.kubectl().args(["get", "deploy,statefulset", "-n", NAMESPACE, "-o", "name"]))?;
    say("installing the chart");
    delete_interrupted_operation(admin)?;
    if let Err(error) = with_progress(admin, || chart.install()) {
        let pods = output(admin.kubectl().args(["get", "pods", "-n", NAMESPACE])).unwrap_or_default();
        return Err(error.context(format!("the control plane did not become ready:\n{pods}")));
    }
    let outdated: Vec<&str> =
        workloads.lines().filter(|workload| imported.replaced.iter().any(|name| workload.contains(name))).collect();
    if !outdated.is_empty() {
        say("restarting services whose image changed");
        output(admin.kubectl().args(["rollout", "restart", "-n", NAMESPACE]).args(&outdated))?;
        for workload in outdated {
            output(admin.kubectl().args(["rollout", "status", "--timeout=180s", "-n", NAMESPACE, workload]))?;
        }
    }
    say("the control plane is ready");
    Ok(())
}

/// The chart does so only before it replaces a control plane from a registry. In all other cases its refusals must stay
/// on, also for a later upgrade with `--reuse-values`.
fn chart_looks_for_images(admin: &Admin) -> Result<bool> {
    let mut get = admin.kubectl();
    get.args(["get", "deploy/dapr-operator", "-n", NAMESPACE, "--ignore-not-found"]);
    let image = output(get.arg("--output=jsonpath={.spec.template.spec.containers[0].image}"))?;
    Ok(!image.is_empty() && !image.starts_with("localhost/"))
}

/// Runs Helm, and regularly prints which pods of the control plane are not ready yet.
pub fn with_progress(admin: &Admin, helm: impl FnOnce() -> Result<String> + Send) -> Result<String> {
    std::thread::scope(|scope| {
        let helm = scope.spawn(helm);
        while !wait_until(PROGRESS_INTERVAL, || helm.is_finished()) {
            say(format!("waiting for {}", unready_pods(admin)));
        }
        helm.join().unwrap_or_else(|_| anyhow::bail!("the thread that ran helm panicked"))
    })
}

/// Lists the pods of the control plane that are not ready.
fn unready_pods(admin: &Admin) -> String {
    let list = output(admin.kubectl().args(["get", "pods", "-n", NAMESPACE, "--no-headers"])).unwrap_or_default();
    let pods = list.lines().filter_map(|line| {
        let mut columns = line.split_whitespace();
        let (name, ready, status) = (columns.next()?, columns.next()?, columns.next()?);
        let (up, all) = ready.split_once('/')?;
        (up != all).then(|| format!("{name} ({status})"))
    });
    let pods: Vec<String> = pods.collect();
    if pods.is_empty() { "helm".into() } else { pods.join(", ") }
}

/// If an operation of Helm was interrupted, Helm refuses to change the release. After deleting the record of that
/// operation, the next one takes over its objects.
fn delete_interrupted_operation(admin: &Admin) -> Result<()> {
    let interrupted = format!("owner=helm,name={RELEASE},status in (pending-install,pending-upgrade,pending-rollback)");
    output(admin.kubectl().args(["delete", "secret", "-n", NAMESPACE, "--selector", &interrupted])).map(drop)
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
