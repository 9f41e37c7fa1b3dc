//! One `helm upgrade` replaces another control plane by this one under load, and a rollback restores it, as a user would
//! do it. `make test-compat` covers each change and each release, and `make test-upgrades` more of their combinations.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster::helm::{NAMESPACE as SYSTEM, RELEASE, SCHEDULER_VARIABLE, WAIT, sidecar_values};
use cluster::options::{ControlPlane, Up};
use cluster::{Cluster, control_plane, up};
use e2e::compat;
use e2e::compat::bundle::Bundle;
use e2e::compat::interruptions::{Interruptions, observe_during};
use e2e::compat::job_load::JobLoad;
use e2e::compat::placement_hosts::PlacementHosts;
use e2e::compat::values_file;
use e2e::quickstart::applications::{APPLICATIONS, NAMESPACE, deploy_applications, deploy_applications_as};
use e2e::quickstart::load::Load;
use e2e::quickstart::test_blocks;
use e2e::trial::objects::component;
use e2e::trial::{App, Reload, Sidecar, Trial, on_older_releases, with_namespace};
use programs::cache::Cache;
use programs::command::output;
use programs::former;
use programs::ours::{CONTROL_PLANE, build_ours, chart_folder, cluster_profile};
use programs::progress::say;
use programs::upstream::Part;
use serde_json::{Value, json};
use tempfile::NamedTempFile;
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

const RATE: u32 = 20;
/// Longest accepted time until an actor answers while placement is replaced. Calls wait until the pod is replaced, and
/// until sidecars have finished their running turns.
const ACTORS_WAIT: Duration = Duration::from_secs(10);
/// Sidecars of 1.17 finish their turns once more whenever another sidecar returns.
const LONGER_WITH_1_17: Duration = Duration::from_secs(5);
/// DNS has the addresses of former pods for this time. Members of upstream's etcd find each other only by it.
const DNS_CACHE: Duration = Duration::from_secs(30);
/// Sidecars compare their resources with those of the operator once a minute.
const OBSERVED: Duration = Duration::from_secs(70);
/// Time limit for the reminder to fire after that.
const REMINDER_LIMIT: Duration = Duration::from_secs(30);
/// Longest accepted time in which Subscriptions cannot be read in one version while the operator is replaced.
const UNREADABLE: Duration = Duration::from_secs(2);

/// Kinds of cluster-wide objects in the charts.
const CLUSTER_WIDE: &str = "clusterroles,clusterrolebindings,mutatingwebhookconfigurations,\
    validatingwebhookconfigurations,validatingadmissionpolicies,validatingadmissionpolicybindings";

/// Parts of the messages with which a pod is refused while upstream's injector stops. Its controller creates it again.
const REFUSALS: [&str; 2] = [
    // From the guard, because that injector closes its port before the Service removes its address.
    "the pod has no Dapr sidecar",
    // From that injector, which closes its trust anchors before it has answered all reviews.
    "denied the request: trust anchors is closed",
];

/// Only one test can change the control plane at a time.
static TURN: Mutex<()> = Mutex::const_new(());

/// The control plane that the user has installed.
#[derive(Clone, Copy)]
struct Installed {
    /// [`ControlPlane::Ours`] stands for the former release.
    control_plane: ControlPlane,
    ha: bool,
    scheduler_places: bool,
}

/// A step of the user.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Change {
    /// An upgrade to this chart with `--reuse-values`.
    ReuseValues,
    /// A rollback to the chart before.
    Rollback,
    /// An upgrade to this chart with the values file of the installed one.
    Values,
    /// An upgrade that also sets whether the scheduler places actors.
    SchedulerPlaces(bool),
}

impl Change {
    const AND_BACK: &[Self] = &[Self::ReuseValues, Self::Rollback];
    const ALL: &[Self] = &[Self::ReuseValues, Self::Rollback, Self::Values];

    /// Follows docs/upgrade.md.
    fn make(self, cluster: &Cluster, installed: Installed, values: &Path) -> Result<()> {
        let (mut helm, chart) = (cluster.helm(), chart_folder());
        match self {
            Self::Rollback => helm.args(["rollback", RELEASE]),
            Self::Values => helm.args(["upgrade", RELEASE]).arg(chart).arg("--values").arg(values),
            _ => helm.args(["upgrade", RELEASE]).arg(chart).arg("--reuse-values"),
        };
        helm.args(["--namespace", SYSTEM]).args(WAIT);
        if self == Self::Rollback {
            installed.run_hook(cluster, "prepare")?;
            let changed = up::with_progress(&cluster.admin(), || output(&mut helm));
            return changed.and(installed.run_hook(cluster, "finish"));
        }
        helm.args(["--set", "dapr_sidecar_injector.guard=deny"]);
        if let Some(file) = sidecar_values() {
            helm.arg("--values").arg(file);
        }
        if let Self::SchedulerPlaces(is_on) = self {
            helm.arg(format!("--set=global.scheduler.placement.enabled={is_on}"));
        }
        if let Ok(scheduler) = std::env::var(SCHEDULER_VARIABLE) {
            helm.arg(format!("--set=dapr_scheduler.implementation={scheduler}"));
        }
        up::with_progress(&cluster.admin(), || output(&mut helm)).map(drop)
    }
}

/// Fails if the hooks have left an object or a change of one.
fn hooks_have_cleaned_up(cluster: &Cluster) -> Result<()> {
    let kinds = "jobs,serviceaccounts,configmaps,roles,rolebindings,clusterroles,clusterrolebindings,endpointslices";
    let names = cluster.kubectl(&["get", kinds, "--namespace", SYSTEM, "--output=name"])?;
    let left: Vec<_> = names.lines().filter(|name| name.contains("dapr-") && name.contains("-upgrade")).collect();
    ensure!(left.is_empty(), "the hooks have left {left:?}");
    let fields = "--output=jsonpath={range .items[*]}{.spec.selector}{.spec.updateStrategy}{end}";
    let found = cluster.kubectl(&["get", "services,statefulsets", "--namespace", SYSTEM, fields])?;
    ensure!(!found.contains("OnDelete") && !found.contains("revision"), "the hooks have left one of {found}");
    Ok(())
}

fn crds() -> String {
    chart_folder().join("crds").display().to_string()
}

fn apply_crds(cluster: &Cluster) -> Result<()> {
    cluster.kubectl(&["apply", "--server-side", "--force-conflicts", "--filename", &crds()]).map(drop)
}

/// Removes the control plane, everything that an uninstall leaves, and the applications, because they trust only the
/// removed certificate authority.
fn remove_everything(cluster: &Cluster) -> Result<()> {
    say("removing the control plane and the applications");
    cluster.kubectl(&["delete", "deployments", "--all", "--namespace", NAMESPACE])?;
    output(cluster.helm().args(["uninstall", RELEASE, "--namespace", SYSTEM, "--ignore-not-found"]).args(WAIT))?;
    cluster.kubectl(&["delete", "--ignore-not-found", "--timeout=2m", "--filename", &crds()])?;
    // Helm forgets objects of the chart that it was replacing when a change failed.
    cluster.kubectl(&["delete", CLUSTER_WIDE, "--selector", "app.kubernetes.io/part-of=dapr"])?;
    cluster.kubectl(&["delete", "namespace", SYSTEM, "--ignore-not-found", "--timeout=5m"]).map(drop)
}

/// Upstream's CRD does not know the short forms.
fn long_form(mut object: Value) -> Value {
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
    const fn upstreams(control_plane: ControlPlane, ha: bool) -> Self {
        Self { control_plane, ha, scheduler_places: false }
    }

    const fn former(ha: bool) -> Self {
        Self::upstreams(ControlPlane::Ours, ha)
    }

    fn values(self) -> Result<NamedTempFile> {
        // The trust domain is that of the acceptance values, to which the cluster returns.
        let mut global =
            json!({ "ha": { "enabled": self.ha }, "mtls": { "controlPlaneTrustDomain": "fuse.openova.io" } });
        if let Some(release) = self.control_plane.release() {
            global["registry"] = "ghcr.io/dapr".into();
            global["tag"] = release.version.into();
        }
        if self.scheduler_places {
            global["scheduler"] = json!({ "placement": { "enabled": true } });
        }
        values_file(&json!({ "global": global }))
    }

    /// Installs its chart and its CRDs in place of everything else.
    async fn install(self, trial: &Trial, values: &Path) -> Result<()> {
        let cache = Cache::of_user()?;
        let release = self.control_plane.release();
        let built = release.map_or_else(|| former::build(&cache), |it| it.build(&cache, Part::ControlPlane))?;
        let cluster = trial.cluster.clone();
        spawn_blocking(move || remove_everything(&cluster)).await??;
        say(format!("installing {}, HA: {}", release.map_or(former::COMMIT, |it| it.version), self.ha));
        let options = Up {
            control_plane: self.control_plane,
            chart: Some(built.join("chart")),
            binaries: release.is_none().then_some(built),
            values: vec![values.to_owned()],
            ..compat::ours()
        };
        if self.ha && release.is_some() {
            // If several replicas of upstream's sentry start without a certificate authority, each makes its own.
            let single = values_file(&json!({ "global": { "ha": { "replicaCount": 1 } } }))?;
            let values = vec![values.to_owned(), single.path().to_owned()];
            compat::change_control_plane(Up { values, ..options.clone() }).await?;
        }
        compat::change_control_plane(options).await
    }

    /// Helm runs only the hooks of the chart to which it goes back, so the user runs these.
    fn run_hook(self, cluster: &Cluster, step: &str) -> Result<()> {
        let mut operator = Command::new(build_ours(&CONTROL_PLANE, &cluster_profile())?.join("operator"));
        operator.args(["upgrade", step, "--kubeconfig"]).arg(cluster.admin().kubeconfig);
        if self.scheduler_places {
            operator.args(["--placement=keep", "--scheduler"]);
        }
        output(&mut operator).map(say)
    }

    fn actors_wait(self) -> Duration {
        if self.control_plane == ControlPlane::Upstream117 { ACTORS_WAIT + LONGER_WITH_1_17 } else { ACTORS_WAIT }
    }

    /// Makes a change, and fails if a Dapr resource loses a field by it.
    async fn change(self, trial: &Trial, change: Change, values: &Path) -> Result<()> {
        say(format!("changing the control plane: {change:?}"));
        let (cluster, values, before) = (trial.cluster.clone(), values.to_owned(), resources(trial)?);
        spawn_blocking(move || change.make(&cluster, self, &values)).await??;
        let after = resources(trial)?;
        ensure!(after == before, "the resources were\n{before}\nand are\n{after}");
        hooks_have_cleaned_up(&trial.cluster)?;
        // From older releases, this needs the CRDs that the upgrade has applied.
        store_fields_of_1_19(trial).await
    }

    async fn serves_applications_during(self, trial: &Trial, changes: &[Change], values: &Path) -> Result<()> {
        deploy_applications_as(&trial.access, None, long_form).await?;
        deploy_reloading(trial).await?;
        let jobs = JobLoad::start(trial).await?;
        let mut too_slow = Vec::new();
        for &change in changes {
            let changed = self.changes_under_load(trial, change, values, &jobs).await;
            let actors = changed.with_context(|| format!("{change:?}"))?;
            too_slow.extend(actors.err().map(|failure| format!("{change:?}: {failure:#}")));
        }
        Load::of(trial.access.clone()).await?.stop_reminder().await?;
        ensure!(too_slow.is_empty(), "{}", too_slow.join("; "));
        ensure!(test_blocks(&trial.access).await?, "a building block failed after the last change");
        Ok(())
    }

    /// With upstream's scheduler in place of placement, only the placement client of 1.19 has actors.
    async fn serves_hosts_during(self, trial: &Trial, changes: &[Change], values: &Path) -> Result<()> {
        let hosts = PlacementHosts::start(trial, 2).await?;
        for &change in changes {
            hosts.settled().await?;
            self.change(trial, change, values).await.with_context(|| format!("{change:?}"))?;
            let wait = hosts.longest_wait().await?;
            say(format!("{change:?}: until now actors waited at most {wait:?}"));
            let limit = if change == Change::Rollback { DNS_CACHE + ACTORS_WAIT } else { ACTORS_WAIT };
            ensure!(wait <= limit, "{change:?}: actors waited {wait:?}");
            let protocols: Vec<_> = hosts.reports().await?.into_iter().map(|report| report.protocol).collect();
            ensure!(protocols == ["scheduler"; 2], "{change:?}: the hosts use {protocols:?}");
        }
        Ok(())
    }

    /// No call may fail. The inner result is that of the actors, whose wait does not affect later changes.
    async fn changes_under_load(
        self,
        trial: &Trial,
        change: Change,
        values: &Path,
        jobs: &JobLoad<'_>,
    ) -> Result<Result<()>> {
        let access = &trial.access;
        if change == Change::Values {
            compat::restart_applications(access, &trial.cluster).await?;
            // Calls to a former pod would hang, and open the circuit breaker during the change.
            sleep(DNS_CACHE).await;
        }
        let load = Load::of(access.clone()).await?;
        let sidecars = sidecars(trial).await?;
        let (bundle, before) = (Bundle::read(access).await?, disturbances(&sidecars).await?);
        load.start_reminder().await?;
        load.start_without_failures(RATE).await?;
        let clock = Instant::now();
        let changed = async {
            self.change(trial, change, values).await?;
            say("the control plane is changed; observing the applications");
            sleep(OBSERVED).await;
            anyhow::Ok(())
        };
        let with_jobs = async {
            // Upstream's scheduler continues with the jobs that it had, without those that were stored since.
            if change == Change::Rollback {
                changed.await?;
                return jobs.keeps_its_jobs().await;
            }
            jobs.loses_nothing_during(changed).await.map(|pause| say(format!("jobs paused for {pause:?}")))
        };
        let ((), interruptions) = Box::pin(observe_during(access, with_jobs)).await?;
        load.print().await?;
        // On a busy machine the load makes fewer calls.
        let expected = u64::from(RATE) * clock.elapsed().as_secs() * 8 / 10;
        load.stop().await?;
        let mut actors = Ok(());
        for (kind, tally) in load.tallies().await? {
            if kind != "actor" {
                tally.check(&kind, expected, &[])?;
                continue;
            }
            let slowest = Duration::from_nanos(tally.slowest_ns);
            actors = tally.check(&kind, expected, &[]).and_then(|()| {
                ensure!(slowest <= self.actors_wait(), "an actor answered after {slowest:?}");
                Ok(())
            });
        }
        say(format!("meanwhile: {interruptions:?}"));
        let Interruptions { without_sidecar, unreadable } = interruptions;
        ensure!(unreadable <= UNREADABLE, "Subscriptions could not be read for {unreadable:?}");
        let is_refusal = |answer: &str| REFUSALS.iter().any(|refusal| answer.contains(refusal));
        let bare: Vec<_> = without_sidecar.iter().filter(|answer| !is_refusal(answer)).collect();
        ensure!(bare.is_empty(), "pods would have got no sidecar: {bare:?}");
        ensure!(Bundle::read(access).await?.ca() == bundle.ca(), "the CA changed");
        let after = disturbances(&sidecars).await?;
        ensure!(after == before, "sidecars were disturbed: {before:?} before, {after:?} after");
        load.wait_for_reminder(REMINDER_LIMIT).await.context("a stored reminder ended")?;
        Ok(actors)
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
async fn store_fields_of_1_19(trial: &Trial) -> Result<()> {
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

/// Installs this control plane for the other tests.
async fn restore(cluster: &Cluster) -> Result<()> {
    apply_crds(cluster)?;
    compat::change_control_plane(compat::ours()).await
}

async fn make_changes(trial: &Trial, installed: Installed, changes: &[Change]) -> Result<()> {
    let values = installed.values()?;
    installed.install(trial, values.path()).await.context("install the chart before")?;
    if installed.control_plane == ControlPlane::Upstream {
        store_fields_of_1_19(trial).await?;
    }
    if installed.scheduler_places {
        installed.serves_hosts_during(trial, changes, values.path()).await
    } else {
        installed.serves_applications_during(trial, changes, values.path()).await
    }
}

/// Restores the control plane for the other tests at the end.
async fn replace(installed: Installed, changes: &[Change]) -> Result<()> {
    let _turn = TURN.lock().await;
    with_namespace("compat-upgrade", async |trial| {
        let outcome = Box::pin(make_changes(trial, installed, changes)).await;
        if let Err(failure) = &outcome {
            compat::print_failure(&trial.cluster, failure);
        }
        let restored = restore(&trial.cluster).await;
        // The first failure is the cause of the second.
        outcome.and(restored)?;
        deploy_applications(&trial.access, None).await?;
        compat::restart_applications(&trial.access, &trial.cluster).await?;
        for pod in control_plane::pods(&trial.access).await? {
            ensure!(pod.ready, "{} is not ready", pod.name);
        }
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "builds and installs another control plane: run `make test-compat`"]
async fn upstreams_1_19_is_replaced_under_load_and_comes_back() -> Result<()> {
    replace(Installed::upstreams(ControlPlane::Upstream, false), Change::ALL).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "builds and installs another control plane: run `make test-compat`"]
async fn upstreams_1_19_with_placement_in_its_scheduler_is_replaced_and_comes_back() -> Result<()> {
    let installed = Installed { scheduler_places: true, ..Installed::upstreams(ControlPlane::Upstream, false) };
    replace(installed, Change::AND_BACK).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "builds and installs another control plane: run `make test-compat`"]
async fn upstreams_1_18_with_ha_is_replaced_under_load_and_comes_back() -> Result<()> {
    replace(Installed::upstreams(ControlPlane::Upstream118, true), Change::AND_BACK).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "builds and installs another control plane: run `make test-compat`"]
async fn the_scheduler_replaces_upstreams_placement_under_load_and_gives_actors_back() -> Result<()> {
    let changes = [Change::SchedulerPlaces(true), Change::SchedulerPlaces(false)];
    replace(Installed::upstreams(ControlPlane::Upstream118, false), &changes).await
}

/// No rollback follows, because that release cannot read the scheduler's new store.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "builds and installs another control plane: run `make test-compat`"]
async fn the_former_release_with_ha_is_replaced_under_load() -> Result<()> {
    replace(Installed::former(true), &[Change::ReuseValues]).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "builds and installs another control plane: run `make test-upgrades`"]
async fn matrix_the_former_release_is_replaced_under_load() -> Result<()> {
    replace(Installed::former(false), &[Change::Values]).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "builds and installs another control plane: run `make test-upgrades`"]
async fn matrix_upstreams_1_19_with_ha_is_replaced_under_load_and_comes_back() -> Result<()> {
    replace(Installed::upstreams(ControlPlane::Upstream, true), Change::ALL).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "builds and installs another control plane: run `make test-upgrades`"]
async fn matrix_upstreams_1_18_is_replaced_under_load_and_comes_back() -> Result<()> {
    replace(Installed::upstreams(ControlPlane::Upstream118, false), Change::ALL).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "builds and installs another control plane: run `make test-upgrades`"]
async fn matrix_upstreams_1_17_is_replaced_under_load_and_comes_back() -> Result<()> {
    replace(Installed::upstreams(ControlPlane::Upstream117, false), Change::ALL).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "builds and installs another control plane: run `make test-upgrades`"]
async fn matrix_upstreams_1_17_with_ha_is_replaced_under_load_and_comes_back() -> Result<()> {
    replace(Installed::upstreams(ControlPlane::Upstream117, true), Change::ALL).await
}
