//! The scheduler in Rust replaces upstream's and continues its jobs, reminders and workflows. Then the test stops the
//! leader in order, kills a follower and the leader, and cuts the next leader off from the network. All supported
//! sidecars get their jobs, reminders and workflows meanwhile, and none is lost. Then Helm changes the number of
//! replicas, and jobs continue. At the end upstream's scheduler continues with its old data.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster::access::{Access, Port};
use cluster::control_plane::{HEALTH_PORT, NAMESPACE};
use cluster::helm::acceptance_values_with;
use cluster::options::Up;
use cluster::{Cluster, wait_for};
use e2e::compat;
use e2e::compat::schedules::{self, FOLLOWER_LOST, LEADER_LOST, Loss, now};
use e2e::quickstart::applications::deploy_applications;
use e2e::quickstart::load::Load;
use e2e::quickstart::{jobs, test_blocks, workflows};
use e2e::trial::with_namespace;
use programs::progress::say;
use rustix::process::Signal;
use serde_json::json;
use tokio::time::sleep;

const SCHEDULER: &str = "dapr-scheduler-server";
const REPLICAS: usize = 3;
const LIMIT: Duration = Duration::from_mins(3);

/// Number of deliveries after which a job counts as working.
const DELIVERIES: usize = 3;
/// How long deliveries are observed after the loss of a replica.
const OBSERVED: Duration = Duration::from_secs(15);
/// How long a replica is cut off: longer than all time limits of the scheduler, but shorter than the 15 s after which
/// sidecars close a silent connection.
const CUT_OFF: Duration = Duration::from_secs(10);
/// Longest time in which sidecars get no answer from that replica, in milliseconds. TCP needs up to 4 s to repeat what
/// was lost.
const UNANSWERED: i64 = 10_000 + 4_000;

struct Stage {
    access: Access,
    cluster: Cluster,
    /// Makes names of this run unique.
    run: u32,
}

impl Stage {
    fn name(&self, of: &str) -> String {
        format!("{of}-{}", self.run)
    }

    async fn leader(&self) -> Result<String> {
        self.leader_of(REPLICAS).await
    }

    /// Waits until there is this number of replicas and all are members, and returns the leader.
    async fn leader_of(&self, replicas: usize) -> Result<String> {
        wait_for(&format!("{replicas} members have a leader"), LIMIT, async || {
            let pods = self.access.pod_names(NAMESPACE, SCHEDULER).await?;
            ensure!(pods.len() == replicas, "there are {pods:?}");
            let mut leaders = BTreeSet::new();
            for pod in &pods {
                let port = Port { namespace: NAMESPACE, pod, number: HEALTH_PORT };
                let ready = self.access.ask_json(port, "GET", "/readyz", None).await?;
                ensure!(ready["voters"] == replicas, "{pod}: {ready}");
                leaders.insert(ready["leader"].as_str().context("there is no leader")?.to_owned());
            }
            ensure!(leaders.len() == 1, "they disagree: {leaders:?}");
            Ok(leaders.pop_first())
        })
        .await
    }

    async fn arrivals(&self, of: &str) -> Result<Vec<i64>> {
        Ok(jobs::arrivals(&self.access).await?.remove(&self.name(of)).unwrap_or_default())
    }

    /// Waits until a job was delivered this number of times after a time.
    async fn wait_for_deliveries(&self, of: &str, times: usize, after: i64) -> Result<()> {
        wait_for(&format!("job {of} is delivered"), LIMIT, async || {
            let seen = self.arrivals(of).await?.into_iter().filter(|at| *at > after).count();
            ensure!(seen >= times, "{seen} of {times} deliveries arrived");
            Ok(Some(()))
        })
        .await
    }

    /// Installs upstream's scheduler, and waits until it delivers a job.
    async fn upstreams_delivers(&self, of: &str) -> Result<()> {
        install("upstream").await?;
        let (name, job) = (self.name(of), json!({ "dueTime": "1s", "data": "first", "overwrite": true }));
        wait_for("a job is taken", LIMIT, async || jobs::schedule(&self.access, &name, &job).await.map(Some)).await?;
        self.wait_for_deliveries(of, 1, 0).await
    }

    /// Replaces upstream's scheduler. The new one continues the stored jobs, reminders and workflows.
    async fn is_replaced(&self) -> Result<()> {
        self.upstreams_delivers("before").await?;
        Load::of(self.access.clone()).await?.start_reminder().await?;
        let often = json!({ "schedule": "@every 1s", "repeats": 300, "data": "often" });
        jobs::schedule(&self.access, &self.name("moved-often"), &often).await?;
        self.wait_for_deliveries("moved-often", DELIVERIES, 0).await?;
        workflows::begin(&self.access, &self.name("moved")).await?;
        let once = json!({ "dueTime": "120s", "data": "once" });
        jobs::schedule(&self.access, &self.name("moved-once"), &once).await?;

        install("rust").await?;
        let leader = self.leader().await?;
        let changed = now();
        say(format!("the scheduler in Rust runs; {leader} leads"));
        self.wait_for_deliveries("moved-often", DELIVERIES, changed).await?;
        Load::of(self.access.clone()).await?.wait_for_reminder(LIMIT).await?;
        workflows::end(&self.access, &self.name("moved")).await?;
        say("jobs, reminder and workflow of upstream's scheduler continued");
        Ok(())
    }

    /// Sends a signal to the process of a replica, and returns the time.
    fn signal(&self, pod: &str, signal: Signal) -> Result<i64> {
        let processes = self.cluster.container_processes(NAMESPACE, pod, SCHEDULER)?;
        let process = processes.first();
        let at = now();
        process.with_context(|| format!("{pod} has no process on this machine"))?.signal(signal);
        say(format!("{pod} got {signal:?}"));
        Ok(at)
    }

    /// All supported sidecars get their jobs, reminders and workflows while replicas are lost.
    async fn loses_nothing(&self) -> Result<()> {
        with_namespace("compat-scheduler", async |trial| {
            let applications = schedules::start(trial).await?;
            let losses = self.lose_replicas().await?;
            schedules::have_lost_nothing(&applications, &losses).await
        })
        .await
    }

    /// Stops the leader in order, kills a follower and then the leader, and cuts the next leader off from the network
    /// for a while.
    async fn lose_replicas(&self) -> Result<[Loss; 4]> {
        let leader_stopped = self.signal(&self.leader().await?, Signal::TERM)?;
        sleep(OBSERVED).await;
        let leader = self.leader().await?;
        let pods = self.access.pod_names(NAMESPACE, SCHEDULER).await?;
        let follower = pods.iter().find(|pod| **pod != leader).context("there is no follower")?;
        let follower_killed = self.signal(follower, Signal::KILL)?;
        sleep(OBSERVED).await;
        let leader_killed = self.signal(&self.leader().await?, Signal::KILL)?;
        sleep(OBSERVED).await;
        let leader_cut_off = self.cut_off(&self.leader().await?).await?;
        sleep(OBSERVED).await;
        say(format!("{} leads", self.leader().await?));
        Ok([
            Loss {
                event: "the leader stopped in order",
                at: leader_stopped,
                deliveries: FOLLOWER_LOST,
                answers: 0,
                lists: 0,
                actors: 0,
            },
            Loss {
                event: "a follower was killed",
                at: follower_killed,
                deliveries: FOLLOWER_LOST,
                answers: 0,
                lists: 0,
                actors: 0,
            },
            Loss {
                event: "the leader was killed",
                at: leader_killed,
                deliveries: LEADER_LOST,
                answers: 0,
                lists: 0,
                actors: 0,
            },
            Loss {
                event: "the leader was cut off",
                at: leader_cut_off,
                deliveries: LEADER_LOST,
                answers: UNANSWERED,
                lists: UNANSWERED,
                actors: 0,
            },
        ])
    }

    /// Cuts the leader off from all other pods for a while, and returns when that began.
    async fn cut_off(&self, leader: &str) -> Result<i64> {
        let pods = self.access.pods(NAMESPACE, SCHEDULER).await?;
        let pod = pods.iter().find(|pod| pod.metadata.name.as_deref() == Some(leader));
        let place = pod.and_then(|pod| pod.spec.as_ref()?.node_name.as_ref().zip(pod.status.as_ref()?.pod_ip.as_ref()));
        let (node, address) = place.with_context(|| format!("{leader} has no address"))?;
        let isolated = self.cluster.nodes()?.isolate(node, address)?;
        let at = now();
        say(format!("{leader} was cut off"));
        sleep(CUT_OFF).await;
        let other = pods.iter().filter_map(|pod| pod.metadata.name.as_deref()).find(|name| *name != leader);
        let port = Port { namespace: NAMESPACE, pod: other.context("there is no follower")?, number: HEALTH_PORT };
        let ready = self.access.ask_json(port, "GET", "/readyz", None).await?;
        ensure!(ready["leader"] != leader, "{leader} was not replaced: {ready}");
        drop(isolated);
        Ok(at)
    }

    /// Changes the number of replicas with Helm.
    async fn is_resized(&self) -> Result<()> {
        let job = json!({ "schedule": "@every 1s", "repeats": 1_800, "data": "resized" });
        jobs::schedule(&self.access, &self.name("resized"), &job).await?;
        for replicas in [1, 3, 5, 1, 3] {
            let values = json!({ "implementation": "rust", "replicas": replicas });
            compat::change_values(&json!({ "dapr": { "dapr_scheduler": values } })).await?;
            say(format!("{} leads {replicas} replicas", self.leader_of(replicas).await?));
            self.wait_for_deliveries("resized", DELIVERIES, now()).await?;
        }
        Ok(())
    }

    /// Goes back to upstream's scheduler, then to that of the other tests.
    async fn is_restored(&self) -> Result<()> {
        let outcome = async {
            self.upstreams_delivers("back").await?;
            let load = Load::of(self.access.clone()).await?;
            // The sidecar of the actor may reconnect later than the one that took the job.
            wait_for("the reminder is deleted", LIMIT, async || load.stop_reminder().await.map(Some)).await
        };
        let outcome = outcome.await;
        compat::restore_values().await?;
        outcome
    }

    /// Prints the pods and the end of their logs.
    fn print_logs(&self) {
        let selector = format!("--selector=app={SCHEDULER}");
        for arguments in [
            ["get", "pods", "--namespace", NAMESPACE, &selector, "--output=wide", "--show-labels"].as_slice(),
            &["logs", "--namespace", NAMESPACE, &selector, "--prefix", "--tail=80"],
        ] {
            match self.cluster.kubectl(arguments) {
                Ok(text) => println!("{text}"),
                Err(error) => println!("{error:#}"),
            }
        }
    }
}

async fn install(scheduler: &str) -> Result<()> {
    let values = acceptance_values_with(Some(scheduler));
    compat::change_control_plane(Up { values, ..compat::ours() }).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "replaces the scheduler and kills replicas, 20 minutes: run `make test-compat`"]
async fn the_scheduler_takes_the_place_of_upstreams_and_survives_the_loss_of_replicas() -> Result<()> {
    let stage = Stage { access: Access::running().await?, cluster: Cluster::current()?, run: rand::random() };
    deploy_applications(&stage.access, None).await?;
    let outcome = async {
        stage.is_replaced().await?;
        stage.loses_nothing().await?;
        // This job of upstream's scheduler was due in the meantime.
        stage.wait_for_deliveries("moved-once", 1, 0).await?;
        let times = stage.arrivals("moved-once").await?.len();
        ensure!(times == 1, "a job of upstream's scheduler came {times} times");
        ensure!(test_blocks(&stage.access).await?, "a building block failed with the scheduler in Rust");
        stage.is_resized().await
    };
    let outcome = Box::pin(outcome).await;
    if outcome.is_err() {
        stage.print_logs();
    }
    let restored = stage.is_restored().await;
    outcome.and(restored)
}
