//! Sentry replaces its root certificate while applications with every supported sidecar call each other. No call fails,
//! and the rotation restarts no pod.
//!
//! The applications start in generations. Those of the generation `old` have only the old trust anchor. Each phase of
//! the rotation starts another generation. Each application makes calls of all kinds, and calls all other applications.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Result, ensure};
use cluster::access::Access;
use cluster::control_plane::{self, SERVICES, is_ours};
use cluster::pods::{is_ready_with_sidecar, restarts};
use cluster::scrape::Scrape;
use cluster::{Cluster, wait_for};
use e2e::compat::app_group::{self, GroupMember, call_each_other, deploy, generation};
use e2e::compat::bundle::{self, Bundle};
use e2e::compat::{SENTRY, applying_again_changes_nothing, restart, restart_applications, wait_for_rollout};
use e2e::compat::{change_values, replicas};
use e2e::traffic::bounds::Fault;
use e2e::traffic::calls::Caller;
use e2e::traffic::timeline::{Event, Tally, Timeline, now};
use programs::cache::Cache;
use programs::images::Image;
use programs::progress::say;
use programs::upstream::{Part, V1_18_3};
use quickstart::applications::{NAMESPACE, create_in_dry_run, created, probe_pod};
use serde_json::{Value, json};
use time::OffsetDateTime;
use tokio::time::{Instant, sleep, sleep_until};

e2e::tests! {
    NEW_INSTALLATION.values(short_lifetimes).with(&[AllSidecars, Upstream118]).timed().about(&[Sentry]) => [
        no_call_fails_and_no_pod_restarts_during_a_root_rotation,
    ],
}

/// Sets how long sentry only announces the new root, by default ten minutes.
const SETTLE: &str = "DAPRCP_SENTRY_ROOT_ROTATION_SETTLE";
/// All certificates are renewed within this time.
const RENEWED: Duration = Duration::from_secs(40);
/// How long DNS may name a replaced pod of an application. A call to it in that time would open a circuit breaker, so a
/// test cannot ask whether the time is over.
const DNS_CACHED: Duration = Duration::from_secs(35);
const STEP_TIMEOUT: Duration = Duration::from_mins(4);
const PODS_TIMEOUT: Duration = Duration::from_mins(2);
/// Calls per second of each kind, by all applications together.
const RATE: f64 = 6.0;
const UPSTREAMS_SENTRY: &str = "localhost/upstream/sentry:1.18.3";
const SCHEDULER: &str = "dapr-scheduler-server";

/// Sidecars and services renew their certificates after half of this time, so in each phase.
fn short_lifetimes() -> Value {
    json!({ "dapr": { "global": { "mtls": { "workloadCertTTL": "60s", "allowedClockSkew": "10s" } } } })
}

/// The state of a pod, for noticing whether it was replaced or restarted.
#[derive(Debug, PartialEq, Eq)]
struct PodState {
    /// Empty for upstream's scheduler, because the test replaces its pods.
    uid: String,
    restarts: i32,
}

/// The pods of the control plane by name, except those of sentry.
type Pods = BTreeMap<String, PodState>;

struct Rotation {
    access: Access,
    cluster: Cluster,
    began: i64,
    sums: Mutex<BTreeMap<String, Tally>>,
}

impl Rotation {
    async fn start() -> Result<Self> {
        let (access, cluster) = (Access::running().await?, Cluster::current()?);
        let cache = Cache::of_user()?;
        let upstreams = V1_18_3.build(&cache, Part::ControlPlane)?.join("sentry");
        cluster.load_image(&Image::of_program(UPSTREAMS_SENTRY, "sentry", &upstreams)?)?;
        Ok(Self { access, cluster, began: now(), sums: Mutex::default() })
    }

    fn kubectl(&self, line: &str) -> Result<String> {
        self.cluster.kubectl(&line.split(' ').collect::<Vec<_>>())
    }

    /// Starts a load in each member, which includes calls to all others.
    async fn load(&self, members: &[&[GroupMember]]) -> Result<Vec<Caller>> {
        let all = members.concat();
        let rate = RATE / f64::from(u32::try_from(all.len())?);
        let mut loads = Vec::new();
        for member in &all {
            let peers = all.iter().filter(|peer| peer.app != member.app).map(|peer| peer.app.clone());
            let load = member.load(&self.access).await?;
            load.start_with_peers(rate, &peers.collect::<Vec<_>>()).await?;
            loads.push(load);
        }
        Ok(loads)
    }

    /// Stops the loads, and adds their results.
    async fn collect(&self, loads: Vec<Caller>) -> Result<()> {
        for (kind, tally) in futures::future::try_join_all(loads.iter().map(Caller::stop)).await?.into_iter().flatten()
        {
            let mut sums = self.sums.lock().unwrap_or_else(PoisonError::into_inner);
            let sum = sums.entry(kind).or_default();
            sum.calls += tally.calls;
            sum.unlisted += tally.unlisted;
            sum.troubled.extend(tally.troubled);
        }
        Ok(())
    }

    fn check_calls(&self) -> Result<()> {
        let (calls, began, ended) =
            (self.sums.lock().unwrap_or_else(PoisonError::into_inner).clone(), self.began, now());
        ensure!(calls.contains_key("peer"), "the members did not call each other");
        let events =
            vec![Event { fault: Fault::Unnoticed, what: "the root rotates".into(), from: began, until: ended }];
        // Half of `RATE`, because the calls pause while applications are replaced.
        Timeline { began, ended, rate: 3, events, calls, series: Vec::new() }.judge()
    }

    /// Deletes the pods of sentry one after the other, each when the one before is replaced.
    async fn delete_sentries(&self) -> Result<()> {
        let app = "dapr-sentry";
        let names = self.access.pod_names(control_plane::NAMESPACE, app).await?;
        for name in &names {
            replicas::replace(&self.access, app, name).await?;
        }
        say(format!("deleted sentry's {} pods, one after the other", names.len()));
        Ok(())
    }

    /// Waits until the stored bundle satisfies `wanted`.
    async fn bundle(&self, what: &str, wanted: impl Fn(&Bundle) -> bool) -> Result<Bundle> {
        let found = wait_for(what, STEP_TIMEOUT, async || Ok(Some(Bundle::read(&self.access).await?).filter(&wanted)));
        let found = found.await?;
        say(what);
        Ok(found)
    }

    /// How often each injector has written its trust anchors. It does so when they change.
    async fn anchors_written(&self) -> Result<Vec<f64>> {
        let injectors = control_plane::scrape_each(&self.access, "dapr-sidecar-injector").await?;
        let written = |injector: &Scrape| injector.sum("dapr_injector_ca_bundle_writes_total").unwrap_or(0.0);
        Ok(injectors.iter().map(written).collect())
    }

    /// Waits until new pods get these trust anchors.
    async fn injected(&self, anchors: &[String]) -> Result<()> {
        let probe = probe_pod("anchors-probe");
        wait_for("new pods get the trust anchors of the Secret", PODS_TIMEOUT, async || {
            let pod = created(&create_in_dry_run(&self.access, None, &probe).await?)?;
            Ok((bundle::anchors_of(&pod).as_deref() == Some(anchors)).then_some(()))
        })
        .await?;
        say(format!("new pods get {} trust anchors", anchors.len()));
        Ok(())
    }

    /// Returns the number of pods with only the old trust anchor, when sentry reports the same number.
    async fn counted(&self, new_root: &str) -> Result<usize> {
        let found = wait_for("sentry counts the pods with only the old trust anchor", PODS_TIMEOUT, async || {
            let (found, reported) =
                (bundle::pods_without(&self.access, new_root).await?, bundle::pods_counted(&self.access).await?);
            ensure!(found == reported, "there are {found}, sentry reports {reported}");
            Ok(Some(found))
        });
        let found = found.await?;
        say(format!("{found} pods have only the old trust anchor, as sentry reports"));
        Ok(found)
    }

    /// Replaces sentry by the one in this image.
    fn use_sentry(&self, image: &str) -> Result<()> {
        self.kubectl(&format!("set image -n {} {SENTRY} dapr-sentry={image}", control_plane::NAMESPACE))?;
        wait_for_rollout(&self.cluster, SENTRY)?;
        say(format!("sentry is {image}"));
        Ok(())
    }

    fn image_of_sentry(&self) -> Result<String> {
        let path = "jsonpath={.spec.template.spec.containers[0].image}";
        self.kubectl(&format!("get deploy dapr-sentry -n {} -o {path}", control_plane::NAMESPACE))
    }

    /// Waits until the reminder has fired several times.
    async fn reminders_fire(&self) -> Result<()> {
        Caller::of(self.access.clone()).await?.wait_for_reminder(Duration::from_secs(40)).await?;
        say("the reminder fires");
        Ok(())
    }

    async fn control_plane(&self) -> Result<Pods> {
        let mut all = Pods::new();
        for service in SERVICES.into_iter().filter(|service| service.name != "sentry") {
            for pod in self.access.pods(control_plane::NAMESPACE, service.app).await? {
                let uid = pod.metadata.uid.clone().filter(|_| is_ours(&pod)).unwrap_or_default();
                all.insert(pod.metadata.name.clone().unwrap_or_default(), PodState { uid, restarts: restarts(&pod) });
            }
        }
        Ok(all)
    }

    async fn certificates_signed(&self) -> Result<f64> {
        let sentry: Scrape = control_plane::scrape(&self.access, "dapr-sentry").await?;
        Ok(sentry.sum("dapr_sentry_cert_sign_success_total").unwrap_or(0.0))
    }

    /// Rolls back to upstream's sentry, which uses the stored bundle and signs certificates for restarted sidecars.
    /// Then returns to this repository's.
    async fn roll_back_and_forth(&self, old: &[GroupMember], others: &[GroupMember]) -> Result<()> {
        let ours = self.image_of_sentry()?;
        self.use_sentry(UPSTREAMS_SENTRY)?;
        for member in old {
            member.restart_sidecar(&self.access).await?;
        }
        let signed = self.certificates_signed().await?;
        ensure!(signed >= 3.0, "upstream's sentry signed {signed} certificates");
        let all = [old, others].concat();
        let calls = call_each_other(&self.access, &all, &all).await?;
        say(format!("upstream's sentry signed {signed} certificates; {calls} calls afterwards, none failed"));
        self.use_sentry(&ours)
    }

    /// Checks the phase `announce`: both trust anchors are published, and the old issuer signs.
    async fn announce(&self, old: &[GroupMember]) -> Result<(Bundle, Vec<GroupMember>, Vec<Caller>)> {
        let (before, written) = (Bundle::read(&self.access).await?, self.anchors_written().await?);
        let loads = self.load(&[old]).await?;
        bundle::command(&self.access, "start").await?;
        let bundle = self.bundle("a new root is announced", |b| b.phase() == Some("announce")).await?;
        ensure!(bundle.anchors.len() == 2 && bundle.anchors[1..] == before.anchors[..], "the old anchor is gone");
        ensure!(bundle.chain == before.chain, "the issuer changed with the announcement");
        // The node updates the ConfigMap in each pod at another time.
        wait_for("every injector has the new root", PODS_TIMEOUT, async || {
            let now = self.anchors_written().await?;
            ensure!(now.iter().zip(&written).all(|(now, before)| now > before), "writes: {written:?}, now {now:?}");
            Ok(Some(()))
        })
        .await?;
        self.injected(&bundle.anchors).await?;
        let newcomers = generation("announce");
        deploy(&self.access, &newcomers).await?;
        let all = [old, &newcomers].concat();
        let calls = call_each_other(&self.access, &all, &all).await?;
        say(format!("announce: new sidecars of every version are ready; {calls} calls, none failed"));
        self.reminders_fire().await?;
        self.end_announcement()?;
        Ok((bundle, newcomers, loads))
    }

    /// Replaces all pods of sentry. The new ones end the phase `announce`, because it has lasted long enough for them.
    fn end_announcement(&self) -> Result<()> {
        self.kubectl(&format!("set env -n {} {SENTRY} {SETTLE}=20s", control_plane::NAMESPACE))?;
        wait_for_rollout(&self.cluster, SENTRY)?;
        say("sentry's pods were replaced, and may end the announcement");
        Ok(())
    }

    /// Checks the phase `sign`: the new issuer signs, and pods with only the old trust anchor continue to work.
    async fn sign(&self, old: &[GroupMember], announced: &[GroupMember], bundle: &Bundle) -> Result<Vec<GroupMember>> {
        let since = Instant::now();
        let loads = self.load(&[old, announced]).await?;
        ensure!(bundle.chain.len() == 3, "the chain has {} certificates, not 3", bundle.chain.len());
        let newcomers = generation("sign");
        deploy(&self.access, &newcomers).await?;
        self.delete_sentries().await?;
        let others = [announced, &newcomers].concat();
        let all = [old, &others].concat();
        let calls = call_each_other(&self.access, &all, &all).await?;
        say(format!("sign: new sidecars of every version are ready; {calls} calls, none failed"));
        sleep_until(since + RENEWED).await;
        self.collect(loads).await?;
        // The old members are restarted and get no calls meanwhile, because a starting sidecar cannot answer.
        let loads = self.load(&[&others]).await?;
        self.roll_back_and_forth(old, &others).await?;
        self.collect(loads).await?;
        let loads = self.load(&[old, &others]).await?;
        let holders = self.counted(&bundle.anchors[0]).await?;
        ensure!(holders >= old.len(), "only {holders} pods have only the old trust anchor");
        self.reminders_fire().await?;
        self.old_root_stays_while_pods_need_it(bundle).await?;
        self.delete_sentries().await?;
        self.collect(loads).await?;
        Ok(newcomers)
    }

    /// All certificates of the old issuer expire, but sentry keeps the old root, because some pods have no other one.
    async fn old_root_stays_while_pods_need_it(&self, bundle: &Bundle) -> Result<()> {
        // Sentry checks the rotation at least every 12 s.
        let over = bundle.leaves_until()? + 25;
        while OffsetDateTime::now_utc().unix_timestamp() < over {
            sleep(Duration::from_secs(1)).await;
        }
        let now = Bundle::read(&self.access).await?;
        ensure!(
            now.phase() == Some("sign") && now.anchors.len() == 2,
            "sentry removed the old root while pods needed it"
        );
        say("the certificates of the old issuer have expired; the old root stays, because some pods need it");
        Ok(())
    }

    /// Follows the documentation: the etcd in upstream's scheduler reads the trust anchors only at its start.
    async fn restart_upstreams_schedulers(&self) -> Result<()> {
        if self.access.pods(control_plane::NAMESPACE, SCHEDULER).await?.iter().all(is_ours) {
            return Ok(());
        }
        restart(&self.cluster, &format!("statefulset/{SCHEDULER}"))?;
        say("the scheduler's pods were restarted, one after the other");
        Ok(())
    }

    /// Removes the last pods with only the old trust anchor. Then sentry retires the old root.
    async fn retire(&self, old: &[GroupMember], others: &[GroupMember], new_root: &str) -> Result<()> {
        restart_applications(&self.access, &self.cluster).await?;
        sleep(DNS_CACHED).await;
        let loads = self.load(&[others]).await?;
        self.restart_upstreams_schedulers().await?;
        // Replaced pods may still be terminating.
        wait_for("only the old members have only the old trust anchor", PODS_TIMEOUT, async || {
            Ok((self.counted(new_root).await? == old.len()).then_some(()))
        })
        .await?;
        app_group::remove(&self.access, old).await?;
        let bundle = self.bundle("the old root is retired", |b| b.rotation.is_none()).await?;
        ensure!(bundle.anchors == [new_root.to_owned()], "the Secret has {} trust anchors", bundle.anchors.len());
        ensure!(bundle.chain.len() == 1, "the chain still leads to the old root");
        for left in ["next-issuer.crt", "next-issuer.key"] {
            ensure!(!bundle.data.contains_key(left), "{left} is left in the Secret");
        }
        wait_for("the ConfigMap has the same trust anchors", PODS_TIMEOUT, async || {
            Ok((bundle::published(&self.access).await? == bundle.anchors).then_some(()))
        })
        .await?;
        // A node updates the ConfigMap of a changed pod at once. The announcement has waited for the usual minute.
        self.kubectl(&format!("annotate pods --all -n {} e2e.dapr.io/root=retired", control_plane::NAMESPACE))?;
        self.injected(&bundle.anchors).await?;
        let newcomers = generation("done");
        deploy(&self.access, &newcomers).await?;
        self.collect(loads).await?;
        let loads = self.load(&[others, &newcomers]).await?;
        let all = [others, &newcomers].concat();
        let calls = call_each_other(&self.access, &all, &all).await?;
        say(format!("done: new sidecars of every version are ready; {calls} calls, none failed"));
        sleep_until(Instant::now() + RENEWED).await;
        self.reminders_fire().await?;
        self.collect(loads).await?;
        for member in &all {
            let count = member.restarts(&self.access).await?;
            ensure!(count == 0, "{} was restarted {count} times", member.app);
        }
        Ok(())
    }

    async fn run(&self) -> Result<()> {
        let old = generation("old");
        deploy(&self.access, &old).await?;
        let before = self.control_plane().await?;
        ensure!(before.values().all(|pod| pod.restarts == 0), "a container was restarted before the test: {before:?}");
        Caller::of(self.access.clone()).await?.start_reminder().await?;
        let (announcement, announced, loads) = self.announce(&old).await?;
        let new_root = &announcement.anchors[0];
        let bundle = self.bundle("the new issuer signs", |b| b.phase() == Some("sign")).await?;
        self.collect(loads).await?;
        let mut others = announced.clone();
        others.extend(self.sign(&old, &announced, &bundle).await?);
        for member in &old {
            let count = member.restarts(&self.access).await?;
            // The test restarted each sidecar once.
            ensure!(count == 1, "{} was restarted {count} times", member.app);
        }
        self.retire(&old, &others, new_root).await?;
        Caller::of(self.access.clone()).await?.stop_reminder().await?;
        let after = self.control_plane().await?;
        ensure!(before == after, "the control plane was restarted: {before:?} became {after:?}");
        for pod in self.access.pods(NAMESPACE, "order-processor").await? {
            ensure!(is_ready_with_sidecar(&pod) && restarts(&pod) == 0, "a pod of order-processor was restarted");
        }
        self.check_calls()
    }
}

async fn no_call_fails_and_no_pod_restarts_during_a_root_rotation() -> Result<()> {
    let rotation = Rotation::start().await?;
    Box::pin(rotation.run()).await?;
    change_values(&json!({})).await?;
    applying_again_changes_nothing(&rotation.cluster)
}
