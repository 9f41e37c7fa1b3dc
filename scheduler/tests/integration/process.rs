//! Tests of the binary: output, exit codes, and the loss of a replica.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use tempfile::TempDir;
use testkit::http::get;
use testkit::process::Process;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tonic::Code;

use crate::ONE_CLUSTER;
use crate::sidecar::{DEADLINE, Sidecar, Stream, once};

fn run(flags: &[&str], folder: &Path) -> Process {
    let mut scheduler = Command::new(env!("CARGO_BIN_EXE_scheduler"));
    Process::start(scheduler.args(flags).env_remove("NAMESPACE"), folder)
}

#[tokio::test]
async fn a_configuration_that_cannot_work_ends_with_code_one_and_upstreams_text() {
    let folder = tempfile::tempdir().expect("a folder");
    let mut process = run(&["--etcd-client-endpoints=x"], folder.path());
    assert_eq!(process.ends(DEADLINE).await.code(), Some(1));
    let log = process.log();
    assert!(log.contains("cannot use --etcd-client-endpoints with --etcd-embed"), "{log}");
}

/// A single replica. Each start continues with the same jobs.
struct Alone {
    folder: TempDir,
    port: u16,
    health: u16,
    metrics: u16,
    flags: Vec<String>,
}

impl Alone {
    fn new() -> Self {
        let folder = tempfile::tempdir().expect("a folder");
        let [port, health, metrics, peer] = [(); 4].map(|()| testkit::free_port());
        let flags = vec![
            format!("--etcd-data-dir={}", folder.path().display()),
            format!("--etcd-initial-cluster=dapr-scheduler-server-0=http://127.0.0.1:{peer}"),
            format!("--port={port}"),
            format!("--healthz-port={health}"),
            "--listen-address=127.0.0.1".into(),
            "--etcd-client-port=0".into(),
            format!("--metrics-port={metrics}"),
        ];
        Self { folder, port, health, metrics, flags }
    }

    async fn start(&self) -> (Process, Sidecar) {
        let flags: Vec<_> = self.flags.iter().map(String::as_str).collect();
        let process = run(&flags, self.folder.path());
        let connect = || async { Sidecar::connect(local(self.port), "app").await.ok() };
        (process, testkit::wait_until("it listens", DEADLINE, connect).await)
    }

    /// Whether `/readyz` has this status, and the metric for a blocked takeover this value.
    async fn is_taking_over(&self, status: u16, blocked: u8) -> Option<()> {
        let metric = format!("\ndapr_scheduler_takeover_blocked {blocked}\n");
        let is_told = get(self.metrics, "/", &[]).await.ok()?.2.contains(&metric);
        (is_told && get(self.health, "/readyz", &[]).await.ok()?.0 == status).then_some(())
    }

    /// Whether the health endpoint has this status.
    async fn has_health(&self, status: u16) -> Option<()> {
        (get(self.health, "/healthz", &[]).await.ok()?.0 == status).then_some(())
    }
}

#[tokio::test]
async fn due_jobs_without_a_stream_are_counted_once_by_their_kind() {
    let alone = Alone::new();
    let (_process, mut sidecar) = alone.start().await;
    let (jobs, unserved, served) = (sidecar.jobs(), sidecar.reminders("a", "1"), sidecar.reminders("b", "1"));
    let mut other = Sidecar { app_id: "other".into(), ..sidecar.clone() };
    let _stream = other.watch(&["b"]).await;
    let counts = async |jobs: u8, actors: u8| {
        let lines =
            [("job", jobs), ("actor", actors)].map(|(kind, n)| format!("undelivered_total{{type=\"{kind}\"}} {n}\n"));
        let has_all =
            || async { get(alone.metrics, "/", &[]).await.ok().filter(|got| lines.iter().all(|l| got.2.contains(l))) };
        testkit::wait_until("they are counted", DEADLINE, has_all).await;
    };
    for (of, name, due) in
        [(&jobs, "1", "0s"), (&jobs, "2", "0s"), (&jobs, "3", "1h"), (&unserved, "1", "0s"), (&served, "1", "0s")]
    {
        sidecar.schedule(of, name, once(due)).await.expect("it is stored");
    }
    counts(2, 1).await;
    sidecar.schedule(&jobs, "4", once("0s")).await.expect("it is stored");
    counts(3, 1).await;
}

/// Fails unless the process ends successfully within 15 s.
async fn ends(process: &mut Process) {
    let status = process.ends(Duration::from_secs(15)).await;
    assert!(status.success(), "{status}: {}", process.log());
}

#[tokio::test]
async fn open_connections_of_sidecars_are_counted() {
    let scheduler = Alone::new();
    let (_process, _sidecar) = scheduler.start().await;
    testkit::wait_until("the connection is counted", DEADLINE, || async {
        get(scheduler.metrics, "/", &[]).await.ok()?.2.contains("\ndapr_scheduler_connections 1\n").then_some(())
    })
    .await;
}

#[tokio::test]
async fn it_is_not_ready_before_the_jobs_of_upstreams_scheduler_are_taken_over_and_tells_why() {
    let scheduler = Alone::new();
    let upstream = scheduler.folder.path().join("default-dapr-scheduler-server-0/dapr-0.1");
    // There is a log without a database.
    std::fs::create_dir_all(upstream.join("member/wal")).expect("a folder");
    let (process, _sidecar) = scheduler.start().await;
    testkit::wait_until("it is blocked", DEADLINE, || scheduler.is_taking_over(503, 1)).await;
    assert!(process.log().contains("jobs of upstream's scheduler cannot be taken over yet"), "{}", process.log());
    std::fs::remove_dir_all(&upstream).expect("a folder");
    testkit::wait_until("it is ready", DEADLINE, || scheduler.is_taking_over(200, 0)).await;
}

#[tokio::test]
async fn it_can_be_forced_to_start_without_a_missing_replica() {
    let mut scheduler = Alone::new();
    let [own, missing] = [(); 2].map(|()| testkit::free_port());
    let members = format!("dapr-scheduler-server-0=http://127.0.0.1:{own},missing=http://127.0.0.1:{missing}");
    scheduler.flags.push(format!("--etcd-initial-cluster={members}"));
    scheduler.flags.push("--force-new-cluster=dapr-scheduler-server-0".into());
    let (_process, _sidecar) = scheduler.start().await;
    testkit::wait_until("a job is stored", DEADLINE, || schedule(scheduler.port)).await;
}

#[tokio::test]
async fn it_ends_within_fifteen_seconds_although_a_client_opened_a_stream_and_says_nothing() {
    let scheduler = Alone::new();
    let (mut process, mut sidecar) = scheduler.start().await;
    let mut silent = JoinSet::new();
    silent.spawn(async move { drop(sidecar.client.watch_jobs(tokio_stream::pending()).await) });
    process.signal("INT");
    ends(&mut process).await;
}

#[tokio::test]
async fn a_job_under_way_may_end_while_the_process_stops_and_does_not_come_again() {
    let scheduler = Alone::new();
    let (mut process, mut sidecar) = scheduler.start().await;
    testkit::wait_until("healthz is 200", DEADLINE, || scheduler.has_health(200)).await;
    testkit::wait_until("the job is stored", DEADLINE, || schedule(scheduler.port)).await;
    let mut stream = sidecar.watch(&[]).await;
    let id = stream.next().await.id;
    process.signal("INT");
    testkit::wait_until("healthz is 503", DEADLINE, || scheduler.has_health(503)).await;
    stream.answer(id, 0).await;
    ends(&mut process).await;
    let (_process, mut sidecar) = scheduler.start().await;
    assert!(sidecar.list(sidecar.jobs()).await.is_empty());
}

fn local(port: u16) -> SocketAddr {
    ([127, 0, 0, 1], port).into()
}

/// Stores a job that is due at once.
async fn schedule(port: u16) -> Option<()> {
    let mut sidecar = Sidecar::connect(local(port), "app").await.ok()?;
    let jobs = sidecar.jobs();
    let stored = sidecar.schedule(&jobs, "job", once("0s")).await;
    // An earlier attempt may have stored it without an answer.
    stored.or_else(|status| if status.code() == Code::AlreadyExists { Ok(()) } else { Err(status) }).ok()
}

async fn open(port: u16) -> Option<(Sidecar, Stream)> {
    let mut sidecar = Sidecar::connect(local(port), "app").await.ok()?;
    let stream = sidecar.try_watch(&[]).await.ok()?;
    Some((sidecar, stream))
}

/// Keeps a stream to a replica, as sidecars do, and sends the number of the replica for each job. Never answers.
async fn watch(replica: usize, port: u16, delivered: mpsc::Sender<usize>) {
    loop {
        let (_sidecar, mut stream) = testkit::wait_until("a stream opens", Duration::MAX, || open(port)).await;
        while stream.try_next().await.is_some() {
            let _ = delivered.send(replica).await;
        }
    }
}

/// Whether the replica with this health port knows three members that have votes.
async fn is_complete(health: u16) -> Option<()> {
    get(health, "/readyz", &[]).await.ok()?.2.contains("\"voters\":3").then_some(())
}

#[tokio::test]
async fn a_job_that_a_killed_replica_delivered_reaches_a_sidecar_through_another_one() {
    let _alone = ONE_CLUSTER.lock().await;
    let folder = tempfile::tempdir().expect("a folder");
    let [ports, peers, health] = [(); 3].map(|()| [(); 3].map(|()| testkit::free_port()));
    let members = [0, 1, 2].map(|replica| format!("{replica}=http://127.0.0.1:{}", peers[replica])).join(",");
    let mut processes = [0, 1, 2].map(|replica| {
        let data = folder.path().join(replica.to_string());
        std::fs::create_dir(&data).expect("a folder");
        let flags = [
            format!("--id={replica}"),
            format!("--etcd-initial-cluster={members}"),
            format!("--etcd-data-dir={}", data.display()),
            format!("--port={}", ports[replica]),
            format!("--healthz-port={}", health[replica]),
            "--listen-address=127.0.0.1".into(),
            "--etcd-client-port=0".into(),
            "--enable-metrics=false".into(),
        ];
        run(&flags.each_ref().map(String::as_str), &data)
    });
    let (delivered, mut deliveries) = mpsc::channel(64);
    let mut sidecars = JoinSet::new();
    for (replica, port) in ports.into_iter().enumerate() {
        sidecars.spawn(watch(replica, port, delivered.clone()));
    }
    for health in health {
        testkit::wait_until("all replicas have votes", DEADLINE, || is_complete(health)).await;
    }
    testkit::wait_until("the job is stored", DEADLINE, || schedule(ports[0])).await;
    let first = tokio::time::timeout(DEADLINE, deliveries.recv()).await.expect("in time").expect("a delivery");
    processes[first].kill();
    let elsewhere = async { while deliveries.recv().await.expect("a delivery") == first {} };
    tokio::time::timeout(DEADLINE, elsewhere).await.expect("another replica delivers it in time");
}
