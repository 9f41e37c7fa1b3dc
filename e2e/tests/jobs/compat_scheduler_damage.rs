//! The files of the scheduler are damaged. One replica at a time is repaired without a person, while an application
//! schedules and gets jobs. If most are damaged, they change nothing until `scheduler repair --new-cluster`. At last
//! all volumes are restored from snapshots.

mod snapshots;
mod volumes;

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster::access::{Answer, Port};
use cluster::control_plane::helm::acceptance_values;
use cluster::control_plane::{HEALTH_PORT, NAMESPACE};
use cluster::options::Up;
use cluster::pods::{is_ready, restarts};
use cluster::process::Suspended;
use cluster::wait_for;
use e2e::compat::replicas::{SCHEDULER, voters};
use e2e::compat::{change_control_plane, values_file};
use e2e::traffic::Traffic;
use e2e::traffic::bounds::Fault;
use e2e::traffic::jobs::JobApp;
use e2e::traffic::timeline::NO_SPACE;
use e2e::trial::{Trial, holds_for, with_namespace};
use k8s_openapi::api::core::v1::Pod;
use kube::api::{Api, LogParams};
use programs::progress::say;
use quickstart::applications::deploy_applications_as;
use serde_json::{Value, json};

use self::volumes::{SmallVolumes, Volume};

e2e::tests! {
    EMPTY_CLUSTER.timed().about(&[Scheduler]) => [
        one_damaged_replica_heals_itself_and_a_damaged_majority_waits_for_the_repair,
    ],
}

const REPLICAS: usize = 3;
/// A replica verifies its files every 30 s, and the kubelet waits up to 40 s before it restarts a container again.
const LIMIT: Duration = Duration::from_mins(2);
/// How long a damaged majority is observed: longer than any election, and than the bootstrapping of a cluster.
const OBSERVED: Duration = Duration::from_secs(15);
/// Jobs that are stored before logs are damaged, so that their middle is far from their end.
const LAST_JOBS: usize = 20;
/// Less than the margin of a replica, but enough for its log.
const NEARLY_NOTHING: usize = 2 << 20;
const SET_ASIDE: &str = "the corrupt store is set aside, and this replica gets the jobs from the others";

struct Replica<'a> {
    trial: &'a Trial,
    name: String,
    volume: Volume,
}

impl Replica<'_> {
    fn pods(&self) -> Api<Pod> {
        Api::namespaced(self.trial.access.client(), NAMESPACE)
    }

    async fn restarts(&self) -> Result<i32> {
        Ok(restarts(&self.pods().get(&self.name).await?))
    }

    async fn get(&self, path: &str) -> Result<Answer> {
        let port = Port { namespace: NAMESPACE, pod: &self.name, number: HEALTH_PORT };
        self.trial.access.ask(port, "GET", path, None).await
    }

    /// What it says about itself, also if it is not ready.
    async fn status(&self) -> Result<Value> {
        let body = self.get("/readyz").await?.body;
        serde_json::from_str(&body).with_context(|| format!("{} answered {body}", self.name))
    }

    /// Counts the lines with this text in the log of the current container.
    async fn logged(&self, text: &str) -> Result<usize> {
        Ok(self.pods().logs(&self.name, &LogParams::default()).await?.matches(text).count())
    }

    async fn logs(&self, text: &str) -> Result<()> {
        let has_logged = async || Ok((self.logged(text).await? > 0).then_some(()));
        wait_for(&format!("{} logs `{text}`", self.name), LIMIT, has_logged).await
    }
}

/// Changes the files of these replicas as if their processes were dead, and waits until new ones run. The processes are
/// suspended for the change and killed after it, because the kubelet would start them again too early.
async fn crash<T>(replicas: &[&Replica<'_>], change: impl Fn(&Volume) -> Result<T>) -> Result<Vec<T>> {
    let (mut processes, mut before) = (Vec::new(), Vec::new());
    for replica in replicas {
        before.push(replica.restarts().await?);
        processes.extend(replica.trial.cluster.container_processes(NAMESPACE, &replica.name, SCHEDULER)?);
    }
    let suspended = Suspended::suspend(processes.clone())?;
    let changed = replicas.iter().map(|replica| change(&replica.volume)).collect::<Result<Vec<_>>>()?;
    for process in &processes {
        process.kill()?;
    }
    drop(suspended);
    for (replica, before) in replicas.iter().zip(before) {
        wait_for(&format!("{} runs again", replica.name), LIMIT, async || {
            Ok((replica.restarts().await? > before && replica.get("/healthz").await?.status == 200).then_some(()))
        })
        .await?;
    }
    Ok(changed)
}

/// The replicas, and an application with jobs.
struct Stage<'a> {
    trial: &'a Trial,
    replicas: Vec<Replica<'a>>,
    app: JobApp,
}

impl Stage<'_> {
    /// Waits until all replicas are sound and vote. Returns the name of the leader.
    async fn is_whole(&self) -> Result<String> {
        for replica in &self.replicas {
            wait_for(&format!("{} is sound", replica.name), LIMIT, async || {
                let status = replica.status().await?;
                ensure!(status["damage"].is_null() && status["room"] == "enough", "{status}");
                ensure!(status["votes"] == true && status["abstains"] == false, "{status}");
                Ok(is_ready(&replica.pods().get(&replica.name).await?).then_some(()))
            })
            .await?;
        }
        Ok(voters(&self.trial.access, SCHEDULER, REPLICAS).await?.remove(0))
    }

    async fn ask(&self, method: &str, name: &str, job: Option<&Value>) -> Result<()> {
        let answer = self.app.sidecar.ask(method, &format!("/v1.0-alpha1/jobs/{name}"), job).await?;
        ensure!(answer.status < 300, "{}", answer.body.trim());
        Ok(())
    }

    /// Repeats a request until it succeeds.
    async fn insist(&self, method: &str, name: &str, job: Option<&Value>) -> Result<()> {
        wait_for(&format!("{method} of job {name}"), LIMIT, async || self.ask(method, name, job).await.map(Some)).await
    }

    async fn survives_a_flipped_bit(&self, replica: &Replica<'_>) -> Result<()> {
        let before = replica.restarts().await?;
        replica.volume.flip_bit()?;
        replica.logs(SET_ASIDE).await?;
        self.is_whole().await?;
        ensure!(replica.restarts().await? == before, "the container was restarted");
        Ok(())
    }

    async fn survives_a_full_volume(&self, replica: &Replica<'_>) -> Result<()> {
        let (before, job) = ((replica.restarts().await?, replica.logged(SET_ASIDE).await?), distant_job());
        self.insist("POST", "spare", Some(&job)).await?;
        replica.volume.fill(NEARLY_NOTHING)?;
        wait_for("new jobs are refused", LIMIT, async || {
            let status = replica.status().await?;
            ensure!(status["room"] != "enough", "{status}");
            let name = format!("refused-{}", rand::random::<u32>());
            let refusal = self.ask("POST", &name, Some(&job)).await.err().context("a job was taken")?;
            ensure!(refusal.to_string().contains(NO_SPACE), "{refusal:#}");
            Ok(Some(()))
        })
        .await?;
        // A write may now fail. The other replicas then go on without this one, and take new jobs again.
        replica.volume.fill(0)?;
        self.insist("DELETE", "spare", None).await?;
        replica.volume.make_room()?;
        self.is_whole().await?;
        self.insist("POST", "spare", Some(&job)).await?;
        let after = (replica.restarts().await?, replica.logged(SET_ASIDE).await?);
        ensure!(after == before, "restarts and repairs were {before:?}, and are {after:?}");
        Ok(())
    }

    async fn survives_faults_of_single_replicas(&self) -> Result<()> {
        let mut traffic = Traffic::begin(self.trial, vec![self.app.clone()]).await?;
        // Any of them may lead when it is its turn.
        let (lost, full) = (Fault::SchedulerLeaderLost, Fault::SchedulerVolumeFull);
        traffic.through(lost, "a replica has a flipped bit", self.survives_a_flipped_bit(&self.replicas[0])).await?;
        traffic.through(full, "a replica has a full volume", self.survives_a_full_volume(&self.replicas[1])).await?;
        traffic.end().await
    }

    /// Fails if any replica is ready, or the pod of a damaged one.
    async fn stands_still(&self, damaged: &[&Replica<'_>]) -> Result<()> {
        for replica in &self.replicas {
            let answer = replica.get("/readyz").await?;
            ensure!(answer.status != 200, "{} is ready: {}", replica.name, answer.body);
        }
        for replica in damaged {
            ensure!(!is_ready(&replica.pods().get(&replica.name).await?), "the pod {} is ready", replica.name);
        }
        Ok(())
    }

    /// Damages the logs of both followers, and continues with the one that led.
    async fn is_repaired_after_the_damage_of_both_followers(&self) -> Result<()> {
        say("both followers have a damaged log");
        let last_jobs: Vec<_> = (0..LAST_JOBS).map(|number| format!("last-{number}")).collect();
        for name in &last_jobs {
            self.insist("POST", name, Some(&distant_job())).await?;
        }
        let leader = self.is_whole().await?;
        let damaged: Vec<_> = self.replicas.iter().filter(|replica| replica.name != leader).collect();
        let files = crash(&damaged, |volume| volume.flip_bit().and_then(|()| volume.files())).await?;
        wait_for("no replica is ready", LIMIT, async || self.stands_still(&damaged).await.map(Some)).await?;
        holds_for(OBSERVED, async || self.stands_still(&damaged).await).await?;
        for (replica, before) in damaged.iter().zip(files) {
            let after = replica.volume.files()?;
            ensure!(before.is_subset(&after), "{} had the files {before:?}, and has {after:?}", replica.name);
        }
        let exec = ["exec", "--namespace", NAMESPACE, &leader, "--", "/scheduler", "repair", "--new-cluster"];
        self.trial.cluster.kubectl(&exec)?;
        self.is_whole().await?;
        for name in &last_jobs {
            self.insist("GET", name, None).await?;
        }
        wait_for("the jobs are back", LIMIT, async || self.app.keeps_its_jobs().await.map(Some)).await
    }
}

fn distant_job() -> Value {
    json!({ "dueTime": "24h", "data": "distant", "overwrite": true })
}

/// Installs the control plane on small volumes and with frequent checkpoints, and the applications.
async fn install(trial: &Trial) -> Result<Stage<'_>> {
    let storage = json!({ "storageClassName": volumes::CLASS, "storageSize": volumes::SIZE });
    let file = values_file(&json!({ "dapr": { "dapr_scheduler": { "cluster": storage, "etcdSnapshotCount": 100 } } }))?;
    let values = acceptance_values().into_iter().chain([file.path().to_owned()]).collect();
    change_control_plane(Up { values, ..Up::default() }).await?;
    deploy_applications_as(&trial.access, None, |object| object).await?;
    let mut replicas = Vec::new();
    for name in voters(&trial.access, SCHEDULER, REPLICAS).await? {
        replicas.push(Replica { trial, volume: Volume::of(&trial.cluster, &name)?, name });
    }
    Ok(Stage { trial, replicas, app: JobApp::start(trial).await? })
}

async fn one_damaged_replica_heals_itself_and_a_damaged_majority_waits_for_the_repair() -> Result<()> {
    with_namespace("scheduler-damage", async |trial| {
        let _volumes = SmallVolumes::offer(&trial.cluster)?;
        let stage = Box::pin(install(trial)).await?;
        Box::pin(stage.survives_faults_of_single_replicas()).await?;
        Box::pin(stage.is_repaired_after_the_damage_of_both_followers()).await.context("the repair")?;
        Box::pin(stage.is_restored_from_snapshots()).await.context("the restore from snapshots")
    })
    .await
}
