//! One `helm upgrade` replaces another control plane by this one under load, and a rollback restores it, as a user would
//! do it. Together the tests cover each release, each change, both kinds of placement, HA, both versions of Helm, and the
//! way of Argo CD.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster::access::Port;
use cluster::control_plane::METRICS_PORT;
use cluster::control_plane::helm::{NAMESPACE as SYSTEM, RELEASE, SCHEDULER_VARIABLE, WAIT, sidecar_values};
use cluster::control_plane::installation::load_control_plane;
use cluster::options::{ControlPlane, Up};
use cluster::scrape::Scrape;
use cluster::{Cluster, stuck, wait_for};
use e2e::compat;
use e2e::compat::app_group::RELEASES;
use e2e::compat::argocd;
use e2e::compat::bundle::Bundle;
use e2e::compat::interruptions::{Interruptions, observe_during};
use e2e::compat::placement_hosts::PlacementHosts;
use e2e::compat::replicas::{self, PLACEMENT};
use e2e::compat::values_file;
use e2e::traffic::Traffic;
use e2e::traffic::bounds::{CONVERSION, Fault};
use e2e::traffic::calls::Caller;
use e2e::traffic::jobs::JobApp;
use e2e::trial::holds_for;
use e2e::trial::objects::component;
use e2e::trial::{App, Reload, Sidecar, Trial, on_older_releases, with_namespace};
use futures::future::try_join_all;
use programs::cache::Cache;
use programs::command::output;
use programs::former;
use programs::ours::chart_folder;
use programs::progress::say;
use programs::upstream::Part;
use quickstart::applications::{APPLICATIONS, NAMESPACE, deploy_applications_as};
use quickstart::test_blocks;
use release::VERSION;
use serde_json::{Value, json};
use tempfile::NamedTempFile;
use tokio::task::spawn_blocking;
use tokio::time::Instant;

e2e::tests! {
    EMPTY_CLUSTER.with(&[AllSidecars, Upstream117]).timed().about(SIDECARS_PEERS) => [
        upstreams_1_17_is_replaced_under_load_and_comes_back,
    ],
    EMPTY_CLUSTER.with(&[AllSidecars, Upstream118, Helm4]).timed().about(SIDECARS_PEERS) => [
        the_scheduler_replaces_upstreams_placement_under_load_and_gives_actors_back,
    ],
    EMPTY_CLUSTER.with(&[AllSidecars, Upstream119]).timed().about(SIDECARS_PEERS) => [
        upstreams_1_19_with_ha_is_replaced_under_load_and_comes_back,
    ],
    EMPTY_CLUSTER.with(&[PlacementHost, Upstream119]).timed().about(SIDECARS_PEERS) => [
        upstreams_1_19_with_placement_in_its_scheduler_is_replaced_and_comes_back,
    ],
    EMPTY_CLUSTER.with(&[AllSidecars, LastRelease]).timed().about(SERVICES) => [
        the_latest_release_with_ha_is_replaced_under_load_and_comes_back,
        argo_cd_replaces_the_latest_release_under_load_and_goes_back,
    ],
    EMPTY_CLUSTER.with(&[AllSidecars, Upstream118]).timed().about(SIDECARS_PEERS) => [
        argo_cd_replaces_upstreams_1_18_under_load,
    ],
    EMPTY_CLUSTER.with(&[AllSidecars, Upstream119]).timed().about(SIDECARS_PEERS) => [
        argo_cd_replaces_upstreams_1_19_under_load_and_goes_back,
    ],
}

/// Sidecars compare their resources with those of the operator once a minute.
const OBSERVED: Duration = Duration::from_secs(70);
/// Time limit for the reminder to fire after a change.
const REMINDER_TIMEOUT: Duration = Duration::from_secs(30);

/// Parts of the messages with which a pod is refused while upstream's injector stops. Its controller creates it again.
const REFUSALS: [&str; 2] = [
    // From the guard, because that injector closes its port before the Service removes its address.
    "the pod has no Dapr sidecar",
    // From that injector, which closes its trust anchors before it has answered all reviews.
    "denied the request: trust anchors is closed",
];

/// The control plane that the user has installed.
#[derive(Clone, Copy)]
pub struct Installed {
    control_plane: ControlPlane,
    ha: bool,
    scheduler_places: bool,
    /// Whether Argo CD applies the chart, so that there is no Helm release and no hook.
    is_synced: bool,
}

/// A step of the user.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Change {
    /// An upgrade to this chart with `--reuse-values`.
    ReuseValues,
    /// A rollback to the chart before.
    Rollback,
    /// An upgrade to this chart with the values file of the installed one.
    Values,
    /// An upgrade with Helm 4 that also sets whether the scheduler places actors.
    SchedulerPlaces(bool),
}

impl Change {
    const AND_BACK: &[Self] = &[Self::ReuseValues, Self::Rollback];
    const VALUES_AND_BACK: &[Self] = &[Self::Values, Self::Rollback];
    const ALL: &[Self] = &[Self::ReuseValues, Self::Rollback, Self::Values];

    /// Follows docs/upgrade.md.
    fn make(self, cluster: &Cluster, installed: Installed, values: &Path) -> Result<()> {
        if installed.is_synced {
            let set = [&format!("global.controlPlane.tag={VERSION}"), "dapr_rbac.secretReader.enabled=true"];
            let ours = render(cluster, &chart_folder(), values, &set)?;
            let former = render(cluster, &installed.built()?.join("chart"), values, &[])?;
            let (to, from) = if self == Self::Rollback { (former, ours) } else { (ours, former) };
            return argocd::sync(cluster, &to, Some(&from));
        }
        let mut helm = if let Self::SchedulerPlaces(_) = self { cluster.helm_4()? } else { cluster.helm() };
        let chart = chart_folder();
        match self {
            Self::Rollback => helm.args(["rollback", RELEASE]),
            Self::Values => helm.args(["upgrade", RELEASE]).arg(chart).arg("--values").arg(values),
            _ => helm.args(["upgrade", RELEASE]).arg(chart).arg("--reuse-values"),
        };
        helm.args(["--namespace", SYSTEM]).args(WAIT);
        if self == Self::Rollback {
            installed.run_hook(cluster, "prepare")?;
            let changed = stuck::run_unless_stuck(&mut helm, cluster, SYSTEM);
            return changed.and(installed.run_hook(cluster, "finish"));
        }
        if installed.is_last_release() {
            helm.arg(format!("--set=global.controlPlane.tag={VERSION}"));
        }
        if let Some(file) = sidecar_values() {
            helm.arg("--values").arg(file);
        }
        if let Self::SchedulerPlaces(is_on) = self {
            helm.arg(format!("--set=global.scheduler.placement.enabled={is_on}"));
        }
        if let Ok(scheduler) = std::env::var(SCHEDULER_VARIABLE) {
            helm.arg(format!("--set=dapr_scheduler.implementation={scheduler}"));
        }
        stuck::run_unless_stuck(&mut helm, cluster, SYSTEM)
    }
}

fn render(cluster: &Cluster, chart: &Path, values: &Path, set: &[&str]) -> Result<NamedTempFile> {
    let values: Vec<_> = sidecar_values().into_iter().chain([values.to_owned()]).collect();
    argocd::render(cluster, chart, &values, set)
}

/// Fails unless an upgrade has brought the safe defaults, and has kept the Role with which apps read Secrets.
async fn has_the_defaults_of_an_upgrade(trial: &Trial) -> Result<()> {
    trial.cluster.kubectl(&["get", "validatingadmissionpolicybinding", "dapr-sidecar-injector"])?;
    trial.cluster.kubectl(&["get", "rolebinding", "dapr-secret-reader", "--namespace=default"])?;
    let port = Port { namespace: SYSTEM, pod: "dapr-scheduler-server-0", number: METRICS_PORT };
    let answer = trial.access.ask(port, "GET", &format!("/backlog?namespace={NAMESPACE}&app=a"), None).await?;
    ensure!(!answer.body.starts_with('{'), "/backlog answers {}", answer.body);
    Ok(())
}

/// Fails unless placement has this many replicas, and sidecars have a lease from them.
async fn placement_grants_leases(trial: &Trial, replicas: usize) -> Result<()> {
    let pods = replicas::voters(&trial.access, PLACEMENT, replicas).await?;
    ensure!(compat::replicas(&trial.cluster, &format!("statefulset/{PLACEMENT}"))? == replicas);
    wait_for("a sidecar has a lease", Duration::from_mins(1), async || {
        for pod in &pods {
            let port = Port { namespace: SYSTEM, pod, number: METRICS_PORT };
            let metrics = Scrape::of(&trial.access.ask(port, "GET", "/metrics", None).await?.body);
            if metrics.sum("dapr_placement_leased_sidecars") > Some(0.0) {
                return Ok(Some(()));
            }
        }
        Ok(None)
    })
    .await
}

/// Fails unless every pod runs the program of the former release with this commit, or else that of the working tree.
///
/// Both may have the same version, so a former release has its commit as its tag. A tag does not prove what is in the
/// image, but [`former::build`] also appends the commit to the version that the programs report.
async fn all_services_run(trial: &Trial, commit: Option<&str>) -> Result<()> {
    compat::control_plane_is_rolled_out(&trial.cluster)?;
    let tag = commit.unwrap_or(VERSION);
    for pod in cluster::control_plane::pods(&trial.access).await? {
        ensure!(pod.version == tag, "{} has the tag {} instead of {tag}", pod.name, pod.version);
        let port = Port { namespace: SYSTEM, pod: &pod.name, number: METRICS_PORT };
        let metrics = trial.access.ask(port, "GET", "/metrics", None).await?.body;
        let version =
            metrics.lines().find_map(|line| line.strip_prefix("dapr_build_info{version=\"")?.split('"').next());
        let version = version.with_context(|| format!("{} reports no version", pod.name))?;
        let built_from = version.split_once('+').map(|(_, commit)| commit);
        ensure!(built_from == commit, "{} has the tag {tag}, but its program reports {version}", pod.name);
    }
    Ok(())
}

/// Fails if the hooks have left an object or a change of one.
pub async fn hooks_have_cleaned_up(cluster: &Cluster) -> Result<()> {
    // The garbage collector deletes the rights of the second hook.
    wait_for("the hooks have cleaned up", Duration::from_secs(30), async || nothing_is_left(cluster).map(Some)).await
}

/// Fails if an object of the hooks, or a change of one, exists right now.
pub fn nothing_is_left(cluster: &Cluster) -> Result<()> {
    let kinds = "jobs,serviceaccounts,configmaps,roles,rolebindings,clusterroles,clusterrolebindings,endpointslices";
    let names = cluster.kubectl(&["get", kinds, "--namespace", SYSTEM, "--output=name"])?;
    let left: Vec<_> = names.lines().filter(|name| name.contains("dapr-") && name.contains("-upgrade")).collect();
    ensure!(left.is_empty(), "the hooks have left {left:?}");
    let fields =
        "--output=jsonpath={range .items[*]}{.metadata.annotations}{.spec.selector}{.spec.updateStrategy}{end}";
    let found = cluster.kubectl(&["get", "services,statefulsets", "--namespace", SYSTEM, fields])?;
    let changes = ["OnDelete", "revision", "dapr.io/diverted"];
    ensure!(!changes.iter().any(|change| found.contains(change)), "the hooks have left one of {found}");
    Ok(())
}

/// Upstream's CRD does not know the short forms.
pub fn long_form(mut object: Value) -> Value {
    if object["kind"] == "Subscription"
        && let Some(spec) = object["spec"].as_object_mut()
    {
        if let Some(route) = spec.remove("route") {
            spec.insert("routes".into(), json!({ "default": route }));
        }
        if let Some(scopes) = spec.remove("scopes") {
            object["scopes"] = scopes;
        }
    }
    object
}

impl Installed {
    pub const fn upstreams(control_plane: ControlPlane, ha: bool) -> Self {
        Self { control_plane, ha, scheduler_places: false, is_synced: false }
    }

    const LAST_RELEASE: Self = Self::upstreams(ControlPlane::Ours, true);

    fn is_last_release(self) -> bool {
        self.control_plane == ControlPlane::Ours
    }

    pub fn values(self) -> Result<NamedTempFile> {
        let mut global =
            json!({ "ha": { "enabled": self.ha }, "mtls": { "controlPlaneTrustDomain": "fuse.openova.io" } });
        if let Some(release) = self.control_plane.release() {
            global["registry"] = "ghcr.io/dapr".into();
            global["tag"] = release.version.into();
        }
        if self.is_last_release() {
            // While the version is unchanged, its images would have the current names, and no pod would be replaced.
            global["controlPlane"] = json!({ "tag": former::COMMIT });
        }
        if self.scheduler_places {
            global["scheduler"] = json!({ "placement": { "enabled": true } });
        }
        values_file(&json!({ "global": global }))
    }

    /// The folder with its programs and its chart.
    fn built(self) -> Result<PathBuf> {
        let (cache, release) = (Cache::of_user()?, self.control_plane.release());
        release.map_or_else(|| former::build(&cache), |it| it.build(&cache, Part::ControlPlane))
    }

    async fn apply(self, options: Up) -> Result<()> {
        if !self.is_synced {
            return compat::change_control_plane(options).await;
        }
        let cluster = Cluster::current()?;
        load_control_plane(&options, &cluster)?;
        let values: Vec<_> = sidecar_values().into_iter().chain(options.values).collect();
        argocd::sync(&cluster, &argocd::render(&cluster, &self.built()?.join("chart"), &values, &[])?, None)
    }

    /// Installs its chart and its CRDs.
    pub async fn install(self, values: &Path) -> Result<()> {
        let (release, built) = (self.control_plane.release(), self.built()?);
        say(format!("installing {}, HA: {}", release.map_or(former::COMMIT, |it| it.version), self.ha));
        let options = Up {
            control_plane: self.control_plane,
            chart: Some(built.join("chart")),
            binaries: release.is_none().then_some(built),
            values: vec![values.to_owned()],
            ..Up::default()
        };
        if self.ha && release.is_some() {
            // If several replicas of upstream's sentry start without a certificate authority, each makes its own.
            let single = values_file(&json!({ "global": { "ha": { "replicaCount": 1 } } }))?;
            let values = vec![values.to_owned(), single.path().to_owned()];
            self.apply(Up { values, ..options.clone() }).await?;
        }
        self.apply(options).await
    }

    /// Helm runs only the hooks of the chart to which it goes back, so the user runs these for upstream's.
    fn run_hook(self, cluster: &Cluster, step: &str) -> Result<()> {
        if self.is_last_release() {
            return Ok(());
        }
        let mut plugin = Command::new(programs::ours::programs()?.join("kubectl-dapr"));
        output(plugin.args(["upgrade", step, "--kubeconfig"]).arg(cluster.kubeconfig())).map(say)
    }

    fn fault(self, change: Change) -> Fault {
        let with_1_17 = self.control_plane == ControlPlane::Upstream117;
        match change {
            _ if self.is_last_release() && self.is_synced && !self.ha => Fault::UpgradedAndResized,
            _ if self.is_last_release() => Fault::UpgradedFromOurs,
            _ if self.is_synced => Fault::WithoutHooks { goes_back: change == Change::Rollback },
            Change::Rollback => Fault::RolledBack { scheduler_places: self.scheduler_places },
            Change::SchedulerPlaces(false) => Fault::UpgradedFromOurs,
            _ => Fault::Upgraded { with_1_17 },
        }
    }

    /// Makes a change, and fails if a Dapr resource loses a field by it.
    pub async fn change(self, trial: &Trial, change: Change, values: &Path) -> Result<()> {
        say(format!("changing the control plane: {change:?}"));
        let (cluster, values, before) = (trial.cluster.clone(), values.to_owned(), resources(trial)?);
        spawn_blocking(move || change.make(&cluster, self, &values)).await??;
        let after = resources(trial)?;
        ensure!(after == before, "the resources were\n{before}\nand are\n{after}");
        hooks_have_cleaned_up(&trial.cluster).await?;
        if self.is_last_release() {
            all_services_run(trial, (change == Change::Rollback).then_some(former::COMMIT)).await?;
        }
        if change != Change::Rollback {
            has_the_defaults_of_an_upgrade(trial).await?;
        }
        // From older releases, this needs the CRDs that the upgrade has applied.
        store_fields_of_1_19(trial).await
    }

    async fn serves_applications_during(self, trial: &Trial, changes: &[Change], values: &Path) -> Result<()> {
        deploy_applications_as(&trial.access, None, long_form).await?;
        deploy_reloading(trial).await?;
        let is_former = self.is_last_release();
        // Older sidecars may exit while upstream's scheduler is replaced, and workflows do not survive a rollback.
        let jobs = if is_former {
            try_join_all(RELEASES.map(|release| JobApp::with_actors(trial, release))).await?
        } else {
            vec![JobApp::start(trial).await?]
        };
        for &change in changes {
            self.changes_under_load(trial, change, values, &jobs).await.with_context(|| format!("{change:?}"))?;
            // The sidecars that upstream's 1.17 has injected know no lease.
            let has_lease = !self.scheduler_places && self.control_plane != ControlPlane::Upstream117;
            if matches!(change, Change::ReuseValues | Change::Values) && has_lease {
                placement_grants_leases(trial, if self.ha || self.is_synced { 3 } else { 1 }).await?;
            }
        }
        ensure!(test_blocks(&trial.access).await?, "a building block failed after the last change");
        compat::restart_applications(&trial.access, &trial.cluster).await
    }

    /// With upstream's scheduler in place of placement, only the placement client of 1.19 has actors.
    async fn serves_hosts_during(self, trial: &Trial, changes: &[Change], values: &Path) -> Result<()> {
        for &change in changes {
            trial.wait_for_injection().await?;
            if change == Change::Values {
                // Their longest wait is that of the rollback, which may be longer.
                trial.cluster.kubectl(&["delete", "pods", "--all", "--namespace", trial.namespace])?;
            }
            let hosts = PlacementHosts::start(trial, 2).await?;
            hosts.settled().await?;
            self.change(trial, change, values).await.with_context(|| format!("{change:?}"))?;
            self.fault(change)
                .bounds()
                .actors
                .allows(&format!("{change:?}: actors waited"), hosts.longest_wait().await?)?;
            let protocols: Vec<_> = hosts.reports().await?.into_iter().map(|report| report.protocol).collect();
            ensure!(protocols == ["scheduler"; 2], "{change:?}: the hosts use {protocols:?}");
        }
        Ok(())
    }

    async fn changes_under_load(self, trial: &Trial, change: Change, values: &Path, jobs: &[JobApp]) -> Result<()> {
        let access = &trial.access;
        let (load, sidecars) = (Caller::of(access.clone()).await?, sidecars(trial).await?);
        let (bundle, before) = (Bundle::read(access).await?, disturbances(&sidecars).await?);
        let mut traffic = Traffic::begin(trial, jobs.to_vec()).await?;
        load.start_reminder().await?;
        let (what, changed) = (format!("{change:?}"), Box::pin(self.change(trial, change, values)));
        let ((), interruptions) =
            observe_during(access, Box::pin(traffic.through(self.fault(change), &what, changed))).await?;
        let changed = Instant::now();
        traffic.end().await?;
        let Interruptions { without_sidecar, unreadable } = interruptions;
        CONVERSION.allows("Subscriptions could not be read", unreadable)?;
        let is_refusal = |answer: &str| REFUSALS.iter().any(|refusal| answer.contains(refusal));
        let bare: Vec<_> = without_sidecar.iter().filter(|answer| !is_refusal(answer)).collect();
        ensure!(bare.is_empty(), "pods would have got no sidecar: {bare:?}");
        ensure!(Bundle::read(access).await?.ca() == bundle.ca(), "the CA changed");
        load.wait_for_reminder(REMINDER_TIMEOUT).await.context("a stored reminder ended")?;
        // One comparison shows whether both operators send the same.
        let compares = self.control_plane == ControlPlane::Upstream && change == Change::ReuseValues;
        holds_for(if compares { OBSERVED.saturating_sub(changed.elapsed()) } else { Duration::ZERO }, async || {
            let after = disturbances(&sidecars).await?;
            ensure!(after == before, "sidecars were disturbed: {before:?} before, {after:?} after");
            Ok(())
        })
        .await
    }
}

/// The sidecars of all applications: of the user's, of one that uses every kind for which daprd reloads its runtime,
/// which restarts no container, and of older releases.
async fn sidecars(trial: &Trial) -> Result<Vec<Sidecar>> {
    let mut all = trial.ready(&reloading()).await?;
    for app in on_older_releases("hot") {
        all.extend(trial.ready(&app).await?);
    }
    for (app, _) in APPLICATIONS {
        let pods = trial.access.pod_names(NAMESPACE, app).await?;
        all.extend(pods.iter().map(|pod| Sidecar::new(&trial.access, NAMESPACE, pod)));
    }
    Ok(all)
}

fn reloading() -> App {
    App::new("reloading").configured("settings")
}

/// A Configuration, a Resiliency, an HTTPEndpoint whose header the sidecar resolves itself, and a Component.
async fn deploy_reloading(trial: &Trial) -> Result<()> {
    let token = json!({ "name": "authorization", "value": "t" });
    let otel = json!({
        "endpointAddress": "127.0.0.1:4317", "protocol": "grpc", "isSecure": false, "headers": [token], "timeout": "10s",
    });
    let tracing = json!({ "samplingRate": "0", "otel": otel });
    trial.apply_dapr("Configuration", "settings", json!({ "spec": { "tracing": tracing } })).await?;
    let policies = json!({ "timeouts": { "short": "5s" } });
    let spec = json!({ "policies": policies, "targets": { "apps": {} } });
    trial.apply_dapr("Resiliency", "policies", json!({ "spec": spec })).await?;
    let header = json!({ "name": "X-Region", "envRef": "HOME" });
    let spec = json!({ "baseUrl": "http://region.example", "headers": [header] });
    trial.apply_dapr("HTTPEndpoint", "region", json!({ "spec": spec })).await?;
    trial.apply_dapr("Component", "kept", component("state.in-memory", json!([]))).await?;
    let features = json!([{ "name": "HotReload", "enabled": true }]);
    trial.apply_dapr("Configuration", "hot", json!({ "spec": { "features": features } })).await?;
    for app in on_older_releases("hot").iter().chain([&reloading()]) {
        trial.apply(app.deployment()).await?;
    }
    Ok(())
}

/// Stores objects with the fields that 1.19 has added, and fails if the API server drops them.
pub async fn store_fields_of_1_19(trial: &Trial) -> Result<()> {
    let requires = json!([{ "eventType": "activity.completed", "name": "check", "appID": "risk" }]);
    let rule = json!({ "callers": [{ "appID": "shop" }], "activities": [{ "name": "pay", "requires": requires }] });
    let policy = json!({ "scopes": ["payments"], "spec": { "rules": [rule] } });
    trial.apply_dapr("WorkflowAccessPolicy", "conditional", policy).await?;
    let metrics = json!({ "enabled": true, "workflow": { "latencyDistributionUnits": "1s" } });
    trial.apply_dapr("Configuration", "measured", json!({ "spec": { "metrics": metrics } })).await?;
    let stored = resources(trial)?;
    ensure!(stored.contains("activity.completed") && stored.contains("latencyDistributionUnits"), "{stored}");
    Ok(())
}

/// The names and contents of the Dapr resources of the test and of the samples.
fn resources(trial: &Trial) -> Result<String> {
    let known = trial.cluster.kubectl(&["api-resources", "--api-group=dapr.io", "--output=name"])?;
    let kinds = known.lines().collect::<Vec<_>>().join(",");
    let fields = "--output=jsonpath={range .items[*]}{.kind} {.metadata.name} {.scopes} {.auth} {.spec}{'\\n'}{end}";
    let of = |namespace| trial.cluster.kubectl(&["get", &kinds, "--namespace", namespace, fields]);
    Ok(of(trial.namespace)? + &of(NAMESPACE)?)
}

/// What happened to a sidecar since its pod was created.
#[derive(Debug, PartialEq, Eq)]
struct Disturbances {
    pod: String,
    /// Restarts of its containers.
    restarts: i32,
    /// Restarts of its runtime within the process.
    reloads: Vec<Reload>,
    /// Components and Subscriptions that it closed and opened again.
    replaced: usize,
}

async fn disturbances(sidecars: &[Sidecar]) -> Result<Vec<Disturbances>> {
    let mut all = Vec::new();
    for sidecar in sidecars {
        let (restarts, reloads) = (sidecar.restarts().await?, sidecar.reloads().await?);
        if restarts > 0 {
            let log = sidecar.previous_log().await.unwrap_or_else(|error| format!("{error:#}"));
            say(format!("{} was restarted, its log ended with: {log}", sidecar.pod));
        }
        let replaced = sidecar.logged("Closing existing ").await?;
        all.push(Disturbances { pod: sidecar.pod.clone(), restarts, reloads, replaced });
    }
    Ok(all)
}

async fn make_changes(trial: &Trial, installed: Installed, changes: &[Change]) -> Result<()> {
    let values = installed.values()?;
    installed.install(values.path()).await.context("install the chart before")?;
    if installed.is_last_release() {
        all_services_run(trial, Some(former::COMMIT)).await?;
    }
    if installed.control_plane == ControlPlane::Upstream {
        store_fields_of_1_19(trial).await?;
    }
    if installed.scheduler_places {
        installed.serves_hosts_during(trial, changes, values.path()).await
    } else {
        installed.serves_applications_during(trial, changes, values.path()).await
    }
}

async fn replace(installed: Installed, changes: &[Change]) -> Result<()> {
    with_namespace("compat-upgrade", async |trial| make_changes(trial, installed, changes).await).await
}

async fn upstreams_1_19_with_placement_in_its_scheduler_is_replaced_and_comes_back() -> Result<()> {
    let installed = Installed { scheduler_places: true, ..Installed::upstreams(ControlPlane::Upstream, false) };
    replace(installed, Change::ALL).await
}

async fn the_scheduler_replaces_upstreams_placement_under_load_and_gives_actors_back() -> Result<()> {
    let changes = [Change::SchedulerPlaces(true), Change::SchedulerPlaces(false)];
    replace(Installed::upstreams(ControlPlane::Upstream118, false), &changes).await
}

async fn the_latest_release_with_ha_is_replaced_under_load_and_comes_back() -> Result<()> {
    replace(Installed::LAST_RELEASE, Change::AND_BACK).await
}

async fn upstreams_1_19_with_ha_is_replaced_under_load_and_comes_back() -> Result<()> {
    replace(Installed::upstreams(ControlPlane::Upstream, true), Change::AND_BACK).await
}

async fn upstreams_1_17_is_replaced_under_load_and_comes_back() -> Result<()> {
    replace(Installed::upstreams(ControlPlane::Upstream117, false), Change::AND_BACK).await
}

async fn argo_cd_replaces_the_latest_release_under_load_and_goes_back() -> Result<()> {
    let installed = Installed { is_synced: true, ha: false, ..Installed::LAST_RELEASE };
    replace(installed, Change::VALUES_AND_BACK).await
}

/// The way back would apply the CRDs of 1.18, which drop the fields of 1.19.
async fn argo_cd_replaces_upstreams_1_18_under_load() -> Result<()> {
    let installed = Installed { is_synced: true, ..Installed::upstreams(ControlPlane::Upstream118, false) };
    replace(installed, &[Change::Values]).await
}

async fn argo_cd_replaces_upstreams_1_19_under_load_and_goes_back() -> Result<()> {
    let installed = Installed { is_synced: true, ..Installed::upstreams(ControlPlane::Upstream, true) };
    replace(installed, Change::VALUES_AND_BACK).await
}
