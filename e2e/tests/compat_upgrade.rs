//! This control plane replaces upstream's under load, and a rollback restores upstream's, as a user of its chart would
//! do it. `make test-compat` covers each change, each release and HA, and `make test-upgrades` all their combinations.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster::helm::{NAMESPACE as SYSTEM, RELEASE, SCHEDULER_VARIABLE, WAIT};
use cluster::options::{ControlPlane, Up};
use cluster::{Cluster, control_plane, up};
use e2e::compat;
use e2e::compat::bundle::Bundle;
use e2e::compat::interruptions::{Interruptions, observe_during};
use e2e::compat::values_file;
use e2e::quickstart::applications::{APPLICATIONS, NAMESPACE, deploy_applications_as};
use e2e::quickstart::load::Load;
use e2e::quickstart::test_blocks;
use e2e::trial::objects::component;
use e2e::trial::{App, Reload, Sidecar, Trial, on_older_releases, with_namespace};
use programs::cache::Cache;
use programs::command::output;
use programs::ours::chart_folder;
use programs::progress::say;
use programs::upstream::Part;
use serde_json::{Value, json};
use tempfile::NamedTempFile;
use time::OffsetDateTime;
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

const RATE: u32 = 20;
/// Longest accepted time until an actor answers while placement is replaced. Calls wait until the pod is replaced, and
/// until sidecars have finished their running turns.
const ACTORS_WAIT: Duration = Duration::from_secs(10);
/// Sidecars of 1.17 finish their turns once more whenever another sidecar returns. With HA, three pods start on one machine.
const LONGER_WITH_1_17_OR_HA: Duration = Duration::from_secs(5);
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
struct Installed {
    control_plane: ControlPlane,
    ha: bool,
    /// What the user does, in this order.
    changes: &'static [Change],
}

/// A step of the user.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Change {
    /// An upgrade to this chart with `--reuse-values`.
    ReuseValues,
    /// A rollback to upstream's chart.
    Rollback,
    /// An upgrade to this chart with the values file of upstream's.
    Values,
}

impl Change {
    const ALL: &[Self] = &[Self::ReuseValues, Self::Rollback, Self::Values];

    /// Follows docs/upgrade.md: applies the CRDs before the chart, and with HA replaces placement last and at once.
    fn make(self, cluster: &Cluster, values: &Path, ha: bool) -> Result<()> {
        if self != Self::Rollback {
            apply_crds(cluster)?;
        }
        let (mut helm, chart) = (cluster.helm(), chart_folder());
        match self {
            Self::ReuseValues => helm.args(["upgrade", RELEASE]).arg(chart).arg("--reuse-values"),
            Self::Rollback => helm.args(["rollback", RELEASE]),
            Self::Values => helm.args(["upgrade", RELEASE]).arg(chart).arg("--values").arg(values),
        };
        if self != Self::Rollback {
            helm.args(["--set", "dapr_sidecar_injector.guard=deny"]);
            if let Ok(scheduler) = std::env::var(SCHEDULER_VARIABLE) {
                helm.arg("--set").arg(format!("dapr_scheduler.implementation={scheduler}"));
            }
        }
        helm.args(["--namespace", SYSTEM]);
        let mut change = || up::with_progress(&cluster.admin(), || output(helm.args(WAIT))).map(drop);
        if ha && self != Self::Rollback { replace_placement_after(cluster, change) } else { change() }
    }
}

/// Keeps the pods of upstream's placement during `upgrade`, then replaces all of them together.
fn replace_placement_after(cluster: &Cluster, upgrade: impl FnOnce() -> Result<()>) -> Result<()> {
    let update = |strategy: Value| {
        let patch = json!({ "spec": { "updateStrategy": strategy } }).to_string();
        cluster.kubectl(&["patch", "statefulset", "dapr-placement-server", "--namespace", SYSTEM, "--patch", &patch])
    };
    update(json!({ "type": "OnDelete", "rollingUpdate": null }))?;
    upgrade()?;
    say("replacing the pods of placement");
    cluster.kubectl(&["delete", "pods", "--namespace", SYSTEM, "--selector", "app=dapr-placement-server"])?;
    update(Value::Null)?;
    compat::control_plane_is_rolled_out(cluster)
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
    fn values(&self) -> Result<NamedTempFile> {
        let release = self.control_plane.release().context("this is not upstream's")?;
        // The trust domain is that of the acceptance values, to which the cluster returns.
        let mtls = json!({ "controlPlaneTrustDomain": "fuse.openova.io" });
        let global = json!({
            "registry": "ghcr.io/dapr", "tag": release.version, "ha": { "enabled": self.ha }, "mtls": mtls,
        });
        values_file(&json!({ "global": global }))
    }

    /// Installs upstream's chart and CRDs, then the applications.
    async fn install(&self, trial: &Trial, values: &Path) -> Result<()> {
        let release = self.control_plane.release().context("this is not upstream's")?;
        let chart = release.build(&Cache::of_user()?, Part::ControlPlane)?.join("chart");
        let cluster = trial.cluster.clone();
        spawn_blocking(move || remove_everything(&cluster)).await??;
        say(format!("installing upstream's {}, HA: {}", release.version, self.ha));
        let upstreams = Up {
            control_plane: self.control_plane,
            chart: Some(chart),
            values: vec![values.to_owned()],
            ..compat::ours()
        };
        if self.ha {
            // If several replicas of upstream's sentry start without a certificate authority, each makes its own.
            let single = values_file(&json!({ "global": { "ha": { "replicaCount": 1 } } }))?;
            let values = vec![values.to_owned(), single.path().to_owned()];
            compat::change_control_plane(Up { values, ..upstreams.clone() }).await?;
        }
        compat::change_control_plane(upstreams).await?;
        deploy_applications_as(&trial.access, None, long_form).await?;
        deploy_reloading(trial).await
    }

    fn actors_wait(&self) -> Duration {
        let is_longer = self.ha || self.control_plane == ControlPlane::Upstream117;
        if is_longer { ACTORS_WAIT + LONGER_WITH_1_17_OR_HA } else { ACTORS_WAIT }
    }

    async fn is_replaced_and_comes_back(&self, trial: &Trial) -> Result<()> {
        let values = self.values()?;
        self.install(trial, values.path()).await.context("install upstream's chart")?;
        let mut too_slow = Vec::new();
        for &change in self.changes {
            let changed = self.changes_under_load(trial, change, values.path()).await;
            let actors = changed.with_context(|| format!("{change:?}"))?;
            too_slow.extend(actors.err().map(|failure| format!("{change:?}: {failure:#}")));
        }
        Load::of(trial.access.clone()).await?.stop_reminder().await?;
        ensure!(test_blocks(&trial.access).await?, "a building block failed after the upgrade from upstream");
        ensure!(too_slow.is_empty(), "{}", too_slow.join("; "));
        Ok(())
    }

    /// Only actor calls may fail, and only until placement is replaced. After a rollback they may fail at any time: if
    /// the leader of upstream's placement stops at the wrong moment, actor types of a sidecar stay blocked until its pod
    /// is replaced.
    ///
    /// The inner result is that of the actors, whose wait does not affect later changes.
    async fn changes_under_load(&self, trial: &Trial, change: Change, values: &Path) -> Result<Result<()>> {
        let access = &trial.access;
        if change == Change::Values {
            compat::restart_applications(access, &trial.cluster).await?;
        }
        let load = Load::of(access.clone()).await?;
        let sidecars = sidecars(trial).await?;
        let (bundle, before) = (Bundle::read(access).await?, disturbances(&sidecars).await?);
        load.start_reminder().await?;
        load.start_without_failures(RATE).await?;
        say(format!("changing the control plane: {change:?}"));
        let (began, clock) = (OffsetDateTime::now_utc(), Instant::now());
        let (cluster, values, ha) = (trial.cluster.clone(), values.to_owned(), self.ha);
        let changed = async {
            spawn_blocking(move || change.make(&cluster, &values, ha)).await??;
            let changed = OffsetDateTime::now_utc();
            say("the control plane is changed; observing the applications");
            sleep(OBSERVED).await;
            anyhow::Ok(changed)
        };
        let (changed, interruptions) = observe_during(access, changed).await?;
        load.print().await?;
        // On a busy machine the load makes fewer calls.
        let expected = u64::from(RATE) * clock.elapsed().as_secs() * 8 / 10;
        load.stop().await?;
        let mut actors = Ok(());
        for (kind, tally) in load.tallies().await? {
            match kind.as_str() {
                "actor" if change == Change::Rollback => {}
                "actor" => {
                    let slowest = Duration::from_nanos(tally.slowest_ns);
                    actors = tally.check(&kind, 1, &[began..=changed + self.actors_wait()]).and_then(|()| {
                        ensure!(slowest <= self.actors_wait(), "an actor answered after {slowest:?}");
                        Ok(())
                    });
                }
                _ => tally.check(&kind, expected, &[])?,
            }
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
        if change != Change::Rollback {
            load.wait_for_reminder(REMINDER_LIMIT).await.context("a reminder of upstream's scheduler ended")?;
        }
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

/// Restores the control plane for the other tests at the end.
async fn replace(control_plane: ControlPlane, ha: bool, changes: &'static [Change]) -> Result<()> {
    let _turn = TURN.lock().await;
    with_namespace("compat-upgrade", async |trial| {
        let outcome = Installed { control_plane, ha, changes }.is_replaced_and_comes_back(trial).await;
        if let Err(failure) = &outcome {
            compat::print_failure(&trial.cluster, failure);
        }
        let restored = restore(&trial.cluster).await;
        // The first failure is the cause of the second.
        outcome.and(restored)?;
        compat::restart_applications(&trial.access, &trial.cluster).await?;
        for pod in control_plane::pods(&trial.access).await? {
            ensure!(pod.ready, "{} is not ready", pod.name);
        }
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "builds and installs upstream's control plane: run `make test-compat`"]
async fn upstreams_1_18_is_replaced_under_load_and_comes_back() -> Result<()> {
    replace(ControlPlane::Upstream, false, Change::ALL).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "builds and installs upstream's control plane: run `make test-compat`"]
async fn upstreams_1_17_with_ha_is_replaced_under_load() -> Result<()> {
    replace(ControlPlane::Upstream117, true, &[Change::ReuseValues]).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "builds and installs upstream's control plane: run `make test-upgrades`"]
async fn matrix_upstreams_1_17_is_replaced_under_load_and_comes_back() -> Result<()> {
    replace(ControlPlane::Upstream117, false, Change::ALL).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "builds and installs upstream's control plane: run `make test-upgrades`"]
async fn matrix_upstreams_1_17_with_ha_is_replaced_under_load_and_comes_back() -> Result<()> {
    replace(ControlPlane::Upstream117, true, Change::ALL).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "builds and installs upstream's control plane: run `make test-upgrades`"]
async fn matrix_upstreams_1_18_with_ha_is_replaced_under_load_and_comes_back() -> Result<()> {
    replace(ControlPlane::Upstream, true, Change::ALL).await
}
