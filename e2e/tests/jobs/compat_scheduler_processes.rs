//! Large jobs, long jobs and mixed releases, with an unmodified sidecar and three replicas of the scheduler. All programs
//! are plain processes on loopback. `DAPRCP_SCHEDULER=upstream` runs the tests with upstream's scheduler, which refuses
//! jobs above 2 MiB.

mod at_least_once;
mod mixed;
mod python_sdk;
mod turns;

use std::collections::BTreeMap;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use axum::extract::{self, DefaultBodyLimit};
use axum::http::StatusCode;
use axum::routing::post;
use bytes::Bytes;
use cluster::control_plane::helm::SCHEDULER_VARIABLE;
use cluster::http::{self, Answer};
use cluster::process::Suspended;
use cluster::processes::{Program, TemporaryProcesses};
use cluster::wait_for;
use programs::cache::Cache;
use programs::progress::say;
use programs::samples;
use programs::upstream::{Part, V1_18, V1_18_3};
use serde_json::{Value, json};
use testkit::free_port;
use tokio::net::{TcpListener, TcpSocket};
use tokio::time::{Instant, sleep, timeout};

use self::at_least_once::{
    a_burst_of_jobs_arrives_exactly_once, every_missed_tick_arrives_after_a_sidecar_was_away,
    jobs_without_a_policy_outlast_a_restart_of_their_app,
};
use self::mixed::{
    placement_of_the_last_release_is_upgraded_and_rolled_back_in_mixed_clusters,
    schedulers_of_the_last_release_are_upgraded_and_rolled_back_under_load,
};
use self::python_sdk::the_python_sdk_runs_a_reminder_a_job_and_a_workflow;
use self::turns::no_workflow_stands_still_after_its_sidecar_has_reconnected;

e2e::tests! {
    PROCESSES.with(&[Daprd, PythonSdk]).about(&[Placement, Scheduler]) => [
        the_python_sdk_runs_a_reminder_a_job_and_a_workflow,
    ],
    PROCESSES.with(&[Daprd, SlowSync]).about(&[Scheduler]) => [no_job_is_acknowledged_before_its_fsync_has_returned],
    PROCESSES.with(&[Daprd]).about(&[Scheduler]) => [
        jobs_with_data_of_5_and_64_mib_arrive,
        jobs_without_a_policy_outlast_a_restart_of_their_app,
        every_missed_tick_arrives_after_a_sidecar_was_away,
    ],
    PROCESSES.with(&[Daprd]).timed().about(&[Scheduler]) => [a_burst_of_jobs_arrives_exactly_once],
    PROCESSES.with(&[Daprd]).timed().about(&[Placement, Scheduler]) => [
        no_workflow_stands_still_after_its_sidecar_has_reconnected,
    ],
    PROCESSES.with(&[Daprd]).about(&[Placement, Scheduler]) => [
        workflows_with_activity_inputs_of_5_and_64_mib_complete,
    ],
    PROCESSES.with(&[Daprd]).timed().about(&[Scheduler]) => [
        a_pause_of_the_majority_hardly_delays_jobs_for_longer_and_repeats_no_running_job,
    ],
    PROCESSES.with(&[Daprd, LastRelease]).timed().about(&[Placement, Scheduler]) => [
        schedulers_of_the_last_release_are_upgraded_and_rolled_back_under_load,
    ],
    PROCESSES.with(&[Daprd, LastRelease]).timed().about(&[Placement]) => [
        placement_of_the_last_release_is_upgraded_and_rolled_back_in_mixed_clusters,
    ],
}

const LIMIT: Duration = Duration::from_mins(2);
const REPLICAS: usize = 3;
const MIB: usize = 1 << 20;
/// More than the three streams of a sidecar, so that each has a running job.
const LONG_JOBS: usize = 18;
const LONG: Duration = Duration::from_mins(1);
const OUTAGE: Duration = Duration::from_secs(10);
const PERIOD: Duration = Duration::from_secs(1);
/// How long the majority is suspended.
const PAUSE: Duration = Duration::from_secs(4);
/// By how much jobs may be later than that.
const RECOVERY: Duration = Duration::from_secs(2);
/// How long jobs are observed after each pause, and after the long ones.
const OBSERVED: Duration = Duration::from_secs(10);
const CONFIGURATION: &str = "
apiVersion: dapr.io/v1alpha1
kind: Configuration
metadata: { name: loopback }
spec:
  nameResolution: { component: kubernetes, version: v1, configuration: { template: '127.0.0.1:{{.Port}}' } }
";
const ACTOR_STORE: &str = "
apiVersion: dapr.io/v1alpha1
kind: Component
metadata: { name: actors }
spec: { type: state.in-memory, version: v1, metadata: [{ name: actorStateStore, value: 'true' }] }
";

#[derive(Debug, Clone, Copy)]
struct Delivery {
    at: Instant,
    /// Size of the request's body.
    bytes: usize,
    /// False while the call runs, if it has failed, and if the sidecar has cancelled it.
    is_finished: bool,
}

/// The application's deliveries, by the name of the job.
#[derive(Debug, Clone, Default)]
struct Inbox(Arc<Mutex<BTreeMap<String, Vec<Delivery>>>>);

impl Inbox {
    fn all(&self) -> MutexGuard<'_, BTreeMap<String, Vec<Delivery>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn of(&self, job: &str) -> Vec<Delivery> {
        self.all().get(job).cloned().unwrap_or_default()
    }

    /// Jobs whose names begin with `long` run for [`LONG`]. Those that begin with `outage` fail for [`OUTAGE`] after
    /// their first attempt, and those that begin with `broken` always.
    async fn receive(self, job: String, bytes: usize) -> StatusCode {
        let at = Instant::now();
        self.all().entry(job.clone()).or_default().push(Delivery { at, bytes, is_finished: false });
        if job.starts_with("broken") || (job.starts_with("outage") && self.of(&job)[0].at.elapsed() < OUTAGE) {
            return StatusCode::SERVICE_UNAVAILABLE;
        }
        if job.starts_with("long") {
            sleep(LONG).await;
        }
        for delivery in self.all().entry(job).or_default().iter_mut().filter(|delivery| delivery.at == at) {
            delivery.is_finished = true;
        }
        StatusCode::OK
    }

    /// Waits for the first delivery of a job.
    async fn first(&self, job: &str) -> Result<Delivery> {
        wait_for(&format!("job {job} arrives"), LIMIT, async || Ok(self.of(job).first().copied())).await
    }

    async fn serve(&self, listener: TcpListener) -> Result<()> {
        let inbox = self.clone();
        let receive = async move |extract::Path(job), body: Bytes| inbox.receive(job, body.len()).await;
        let routes = axum::Router::new().route("/job/{name}", post(receive)).layer(DefaultBodyLimit::disable());
        Ok(axum::serve(listener, routes).await?)
    }
}

/// The scheduler, placement, a sidecar, and a worker for its workflows.
struct Stage {
    processes: TemporaryProcesses,
    inbox: Inbox,
    http_port: u16,
    replicas: [Ports; REPLICAS],
    placements: Vec<Ports>,
    worker: Program,
}

/// The services with which a stage begins.
#[derive(Debug, Clone, Copy)]
struct Setup<'a> {
    /// Folder of the scheduler, and its added flags.
    scheduler: &'a Path,
    flags: &'a [&'a str],
    /// Folder of placement, and the number of its replicas.
    placement: &'a Path,
    placements: usize,
}

/// The ports of a service.
#[derive(Debug, Clone, Copy)]
struct Ports {
    grpc: u16,
    health: u16,
    raft: u16,
}

impl Ports {
    fn free() -> Self {
        Self { grpc: free_port(), health: free_port(), raft: free_port() }
    }

    /// What the replica says about itself. Fails unless it is ready.
    async fn readiness(self) -> Result<Value> {
        let url = format!("http://127.0.0.1:{}/readyz", self.health);
        let Answer { status, body } = http::request("GET", &url, String::new()).await?;
        ensure!(status == 200, "{body}");
        Ok(serde_json::from_str(&body)?)
    }
}

fn replica(id: usize) -> String {
    format!("scheduler-{id}")
}

fn placement(id: usize) -> String {
    format!("placement-{id}")
}

fn addresses(replicas: &[Ports]) -> String {
    replicas.iter().map(|ports| format!("127.0.0.1:{}", ports.grpc)).collect::<Vec<_>>().join(",")
}

fn service(name: &str, program: &Path, ports: Ports) -> Program {
    Program::new(name, program).env("DAPR_HOST_IP", "127.0.0.1").on_loopback(ports.grpc, ports.health)
}

impl Stage {
    fn path(&self, name: &str) -> PathBuf {
        self.processes.folder().join(name)
    }

    /// Starts all programs. The application listens at this port.
    fn start(app_port: u16, setup: Setup<'_>, worker: Program) -> Result<Self> {
        let (cache, processes) = (Cache::of_user()?, TemporaryProcesses::new()?);
        let replicas = std::array::from_fn(|_| Ports::free());
        let (placements, grpc_port) = ((0..setup.placements).map(|_| Ports::free()).collect(), free_port());
        let http_port = free_port();
        let worker = worker.env("DAPR_HTTP_PORT", http_port.to_string()).env("DAPR_GRPC_PORT", grpc_port.to_string());
        let stage = Self { processes, inbox: Inbox::default(), http_port, replicas, placements, worker };
        (0..REPLICAS).try_for_each(|id| stage.start_replica(id, setup.scheduler, setup.flags))?;
        (0..setup.placements).try_for_each(|id| stage.start_placement(id, setup.placement))?;
        let sidecar = stage.sidecar(&V1_18.build(&cache, Part::Daprd)?.join("daprd"))?.args([
            format!("--app-port={app_port}"),
            format!("--dapr-grpc-port={grpc_port}"),
            format!("--placement-host-address={}", addresses(&stage.placements)),
            format!("--scheduler-host-address={}", addresses(&replicas)),
        ]);
        stage.processes.start(&sidecar)?;
        stage.processes.start(&stage.worker)?;
        Ok(stage)
    }

    /// Starts a replica with the scheduler in this folder.
    fn start_replica(&self, id: usize, folder: &Path, flags: &[&str]) -> Result<()> {
        let members = self.replicas.iter().enumerate().map(|(id, at)| format!("{id}=http://127.0.0.1:{}", at.raft));
        let program = service(&replica(id), &folder.join("scheduler"), self.replicas[id]).args(flags.iter().copied());
        self.processes.start(&program.args([
            format!("--id={id}"),
            format!("--etcd-initial-cluster={}", members.collect::<Vec<_>>().join(",")),
            format!("--etcd-client-port={}", free_port()),
            format!("--etcd-data-dir={}", self.path(&replica(id)).display()),
        ]))
    }

    /// Starts a replica with placement in this folder.
    fn start_placement(&self, id: usize, folder: &Path) -> Result<()> {
        let members = self.placements.iter().enumerate().map(|(id, at)| format!("{id}=127.0.0.1:{}", at.raft));
        self.processes.start(&service(&placement(id), &folder.join("placement"), self.placements[id]).args([
            format!("--id={id}"),
            format!("--initial-cluster={}", members.collect::<Vec<_>>().join(",")),
            format!("--raft-logstore-path={}", self.path(&placement(id)).display()),
        ]))
    }

    /// Waits until a replica is ready, and returns what it says about itself.
    async fn readiness(&self, id: usize) -> Result<Value> {
        wait_for(&format!("replica {id} is ready"), LIMIT, async || self.replicas[id].readiness().await.map(Some)).await
    }

    fn sidecar(&self, daprd: &Path) -> Result<Program> {
        let (configuration, resources) = (self.path("configuration.yaml"), self.path("resources"));
        std::fs::write(&configuration, CONFIGURATION)?;
        std::fs::create_dir(&resources)?;
        std::fs::write(resources.join("actors.yaml"), ACTOR_STORE)?;
        Ok(Program::new("daprd", daprd).env("DAPR_HOST_IP", "127.0.0.1").args([
            "--app-id=shop".to_owned(),
            "--max-body-size=256Mi".to_owned(),
            // As the injector sets it.
            "--scheduler-job-streams=1".to_owned(),
            format!("--config={}", configuration.display()),
            format!("--resources-path={}", resources.display()),
            "--dapr-listen-addresses=127.0.0.1".to_owned(),
            format!("--dapr-http-port={}", self.http_port),
            "--dapr-internal-grpc-listen-address=127.0.0.1".to_owned(),
            format!("--dapr-internal-grpc-port={}", free_port()),
            "--enable-metrics=false".to_owned(),
        ]))
    }

    /// Sends a request to the sidecar, which must accept it.
    async fn ask(&self, method: &str, path: &str, body: String) -> Result<String> {
        let url = format!("http://127.0.0.1:{}/{path}", self.http_port);
        let answer = timeout(LIMIT, http::request(method, &url, body)).await;
        let Answer { status, body } = answer.with_context(|| format!("{path} got no answer"))??;
        ensure!(status < 300, "{path} got {status}: {body:.500}");
        Ok(body)
    }

    async fn schedule(&self, name: &str, job: &Value) -> Result<()> {
        self.ask("POST", &format!("v1.0-alpha1/jobs/{name}"), job.to_string()).await.map(drop)
    }

    async fn delivers_jobs(&self) -> Result<()> {
        let job = json!({ "dueTime": "0s", "data": "first", "overwrite": true });
        wait_for("a job is taken", LIMIT, async || self.schedule("first", &job).await.map(Some)).await?;
        self.inbox.first("first").await.map(drop)
    }

    async fn start_workflow(&self, bytes: usize) -> Result<()> {
        let start = format!("v1.0/workflows/dapr/carry/start?instanceID=carry-{bytes}");
        self.ask("POST", &start, bytes.to_string()).await.map(drop)
    }

    async fn workflow_completes(&self, bytes: usize) -> Result<()> {
        let status: Value = wait_for(&format!("the workflow with {bytes} bytes completes"), LIMIT, async || {
            let status = self.ask("GET", &format!("v1.0/workflows/dapr/carry-{bytes}"), String::new()).await?;
            ensure!(status.contains("COMPLETED"), "{status:.500}");
            Ok(Some(serde_json::from_str(&status)?))
        })
        .await?;
        let arrived = &status["properties"]["dapr.workflow.output"];
        ensure!(arrived.as_str() == Some(&bytes.to_string()), "the activity got {arrived} of {bytes} bytes");
        Ok(())
    }

    fn print_logs(&self) {
        for name in self.processes.names() {
            say(format!("{name}:\n{}", self.processes.log_tail(&name)));
        }
    }
}

/// The folder of the scheduler that is tested.
fn scheduler_folder() -> Result<PathBuf> {
    match std::env::var(SCHEDULER_VARIABLE).as_deref() {
        Ok("upstream") => V1_18_3.build(&Cache::of_user()?, Part::Scheduler),
        _ => programs::ours::programs(),
    }
}

async fn with_stage(test: impl AsyncFnOnce(&Stage) -> Result<()>) -> Result<()> {
    with_scheduler(&scheduler_folder()?, test).await
}

async fn with_scheduler(folder: &Path, test: impl AsyncFnOnce(&Stage) -> Result<()>) -> Result<()> {
    let ours = programs::ours::programs()?;
    with_setup(Setup { scheduler: folder, flags: &[], placement: &ours, placements: 1 }, test).await
}

async fn with_setup(setup: Setup<'_>, test: impl AsyncFnOnce(&Stage) -> Result<()>) -> Result<()> {
    let socket = TcpSocket::new_v4()?;
    socket.bind(([127, 0, 0, 1], 0).into())?;
    // The sidecar opens up to 1,024 connections at once.
    let listener = socket.listen(1024)?;
    let worker = Program::new("worker", samples::build(&Cache::of_user()?)?.join("payment-service"));
    let stage = Stage::start(listener.local_addr()?.port(), setup, worker.env("LISTEN", "127.0.0.1:0"))?;
    let outcome = tokio::select! {
        outcome = Box::pin(async { stage.delivers_jobs().await?; test(&stage).await }) => outcome,
        ended = stage.inbox.serve(listener) => ended.and(Err(anyhow::anyhow!("the application has ended"))),
    };
    outcome.inspect_err(|_| stage.print_logs())
}

async fn jobs_with_data_of_5_and_64_mib_arrive() -> Result<()> {
    with_stage(async |stage| {
        for bytes in [5 * MIB, 64 * MIB] {
            let name = format!("large-{bytes}");
            stage.schedule(&name, &json!({ "dueTime": "0s", "data": "x".repeat(bytes) })).await?;
            let arrived = stage.inbox.first(&name).await?.bytes;
            // The sidecar adds a little JSON.
            ensure!((bytes..bytes + 100).contains(&arrived), "{arrived} of {bytes} bytes arrived");
            say(format!("a job with {bytes} bytes arrived"));
        }
        Ok(())
    })
    .await
}

async fn workflows_with_activity_inputs_of_5_and_64_mib_complete() -> Result<()> {
    with_stage(async |stage| {
        wait_for("the worker is connected", LIMIT, async || stage.start_workflow(1).await.map(Some)).await?;
        stage.workflow_completes(1).await?;
        for bytes in [5 * MIB, 64 * MIB] {
            stage.start_workflow(bytes).await?;
            stage.workflow_completes(bytes).await?;
            say(format!("a workflow with {bytes} bytes completed"));
        }
        Ok(())
    })
    .await
}

/// A killed process loses nothing that it has written, so only the time shows whether it waits for the disk.
async fn no_job_is_acknowledged_before_its_fsync_has_returned() -> Result<()> {
    const FSYNC: Duration = Duration::from_millis(150);
    let (folder, slow_sync) = (tempfile::tempdir()?, bench::go_programs::build("slow-sync")?);
    let (script, real) = (folder.path().join("scheduler"), programs::ours::programs()?.join("scheduler"));
    std::fs::write(
        &script,
        format!("#!/bin/sh\nexec '{}' {FSYNC:?} '{}' \"$@\"\n", slow_sync.display(), real.display()),
    )?;
    std::fs::set_permissions(&script, std::fs::Permissions::from_mode(0o755))?;
    with_scheduler(folder.path(), async |stage| {
        for number in 0..20 {
            let began = Instant::now();
            stage.schedule(&format!("durable-{number}"), &json!({ "dueTime": "1h", "data": "kept" })).await?;
            ensure!(began.elapsed() >= FSYNC, "a job was acknowledged after {:?}, before any fsync", began.elapsed());
        }
        Ok(())
    })
    .await
}

/// Suspends all replicas but one. Returns by how much the recurring job was later than the length of the pause.
async fn delay_beyond_pause(stage: &Stage, spared: usize) -> Result<Duration> {
    let majority = (0..REPLICAS).filter(|id| *id != spared).map(|id| stage.processes.identity(&replica(id)));
    let (began, majority) = (Instant::now(), majority.collect::<Option<_>>().context("a replica has ended")?);
    let suspended = Suspended::suspend(majority)?;
    sleep(PAUSE).await;
    drop(suspended);
    let pause = began.elapsed();
    sleep(OBSERVED).await;
    // The present is the earliest time of the next delivery.
    let times: Vec<_> = stage.inbox.of("often").iter().map(|delivery| delivery.at).chain([Instant::now()]).collect();
    let gaps = times.windows(2).filter(|pair| pair[1] > began).map(|pair| pair[1] - pair[0]);
    let delay = gaps.max().context("the recurring job never came")?.saturating_sub(PERIOD);
    say(format!("all replicas but {spared} paused for {pause:.1?}; the recurring job was {delay:.1?} late"));
    Ok(delay.saturating_sub(pause))
}

async fn a_pause_of_the_majority_hardly_delays_jobs_for_longer_and_repeats_no_running_job() -> Result<()> {
    with_stage(async |stage| {
        stage.schedule("often", &json!({ "schedule": "@every 1s", "data": "often" })).await?;
        stage.inbox.first("often").await?;
        let long: Vec<_> = (0..LONG_JOBS).map(|number| format!("long-{number}")).collect();
        for name in &long {
            stage.schedule(name, &json!({ "dueTime": "0s", "data": "long" })).await?;
        }
        for name in &long {
            stage.inbox.first(name).await?;
        }
        let (running, mut beyond) = (Instant::now(), Duration::ZERO);
        for spared in 0..REPLICAS {
            beyond = beyond.max(delay_beyond_pause(stage, spared).await?);
        }
        tokio::time::sleep_until(running + LONG + OBSERVED).await;
        let ran_once = |name: &&String| matches!(stage.inbox.of(name)[..], [Delivery { is_finished: true, .. }]);
        let disturbed: Vec<_> = long.iter().filter(|name| !ran_once(name)).collect();
        ensure!(disturbed.is_empty(), "these jobs were cancelled or repeated: {disturbed:?}");
        ensure!(beyond <= RECOVERY, "a job was {beyond:?} later than the pause was long, allowed {RECOVERY:?}");
        Ok(())
    })
    .await
}
