//! What the program tells about jobs that are not done: its metrics, its backlog, and its answers for `kubectl dapr`.

use prost::Message as _;
use proto::jobs::v1::inspector_client::InspectorClient;
use proto::jobs::v1::{InspectRequest, Inspection};
use proto::scheduler::v1::job_failure_policy::Policy;
use proto::scheduler::v1::{Job, JobFailurePolicy, JobFailurePolicyConstant};
use serde_json::Value;
use testkit::http::get;
use testkit::wait_until;

use crate::program::Replica;
use crate::sidecar::{DEADLINE, Sidecar, once};

const FAILED: i32 = 1;

async fn inspect(scheduler: &Replica) -> Option<Inspection> {
    let mut client = InspectorClient::connect(format!("http://localhost:{}", scheduler.cli)).await.ok()?;
    let request = InspectRequest { prefixes: vec![String::new()], namespace: "default".into() };
    Some(client.inspect(request).await.ok()?.into_inner())
}

#[tokio::test]
async fn due_jobs_without_a_stream_are_counted_once_by_their_kind() {
    let scheduler = Replica::alone();
    let mut sidecar = scheduler.sidecar().await;
    let (jobs, unserved, served) = (sidecar.jobs(), sidecar.reminders("a", "1"), sidecar.reminders("b", "1"));
    let mut other = Sidecar { app_id: "other".into(), ..sidecar.clone() };
    let _stream = other.watch(&["b"]).await;
    let counts = async |jobs: u8, actors: u8| {
        let line = |kind, count| format!("dapr_scheduler_jobs_undelivered_total{{type=\"{kind}\"}} {count}");
        scheduler.until_metrics(&[&line("job", jobs), &line("actor", actors)]).await;
    };
    for (of, name, due) in
        [(&jobs, "1", "0s"), (&jobs, "2", "0s"), (&jobs, "3", "1h"), (&unserved, "1", "0s"), (&served, "1", "0s")]
    {
        sidecar.schedule(of, name, once(due)).await.expect("it is stored");
    }
    counts(2, 1).await;
    sidecar.schedule(&jobs, "4", once("0s")).await.expect("it is stored");
    counts(3, 1).await;
    let gauge = |labels| format!("dapr_scheduler_jobs_without_sidecar{{app_namespace=\"{}\",{labels}", jobs.namespace);
    scheduler.until_metrics(&[&gauge("app_id=\"app\"} 3"), &gauge("actor_type=\"a\"} 1")]).await;
    let _stream = sidecar.watch(&["a"]).await;
    let is_gone = || async { (!get(scheduler.metrics, "/", &[]).await.ok()?.2.contains(&gauge(""))).then_some(()) };
    wait_until("no job lacks a sidecar", DEADLINE, is_gone).await;
}

#[tokio::test]
async fn a_job_whose_last_attempt_fails_is_logged_counted_and_listed() {
    let scheduler = Replica::alone();
    let mut sidecar = scheduler.sidecar().await;
    let (jobs, reminders, mut stream) =
        (sidecar.jobs(), sidecar.reminders("Cart", "7"), sidecar.watch(&["Cart"]).await);
    let policy = Some(Policy::Constant(JobFailurePolicyConstant { interval: None, max_retries: Some(3) }));
    let job = Job { failure_policy: Some(JobFailurePolicy { policy }.encode_to_vec().into()), ..once("0s") };
    let hourly = Job { schedule: Some("@every 1h".into()), ..job.clone() };
    for (of, name, job) in [(&jobs, "lost", job.clone()), (&jobs, "saved", job), (&reminders, "hourly", hourly)] {
        sidecar.schedule(of, name, job).await.expect("it is stored");
    }
    let mut attempts_of_saved = 0;
    for _ in 0..12 {
        let job = stream.next().await;
        attempts_of_saved += u8::from(job.name == "saved");
        stream.answer(job.id, if job.name == "saved" && attempts_of_saved == 4 { 0 } else { FAILED }).await;
    }
    let counted = ["job", "actor"].map(|kind| format!("dapr_scheduler_jobs_given_up_total{{type=\"{kind}\"}} 1"));
    scheduler.until_metrics(&[&counted[0], &counted[1], "dapr_scheduler_jobs_triggered_total{type=\"job\"} 1"]).await;
    scheduler.until_logged("retries are exhausted").await;
    let both = || async { inspect(&scheduler).await.filter(|inspection| inspection.given_up.len() == 2) };
    let given_up = wait_until("both are listed", DEADLINE, both).await.given_up;
    let mut listed: Vec<_> =
        given_up.iter().map(|job| (&*job.name, &*job.app_id, &*job.actor_id, job.attempts, job.was_last)).collect();
    listed.sort_unstable();
    assert_eq!(listed, [("hourly", "app", "7", 4, false), ("lost", "app", "", 4, true)]);
}

#[tokio::test]
async fn a_job_that_waits_for_further_attempts_leaves_its_name_to_a_new_one() {
    let scheduler = Replica::alone();
    let mut sidecar = scheduler.sidecar().await;
    let (jobs, mut stream) = (sidecar.jobs(), sidecar.watch(&[]).await);
    sidecar.schedule(&jobs, "job", once("0s")).await.expect("it is stored");
    for _ in 0..4 {
        let job = stream.next().await;
        sidecar.schedule(&jobs, "job", once("0s")).await.expect_err("the name is taken");
        stream.answer(job.id, FAILED).await;
    }
    assert_eq!(sidecar.list(jobs.clone()).await, ["job"]);
    let stored = || async { sidecar.clone().schedule(&jobs, "job", once("1h")).await.ok() };
    wait_until("the name is free", DEADLINE, stored).await;
    sidecar.schedule(&jobs, "job", once("2h")).await.expect_err("the new job has the name");
}

#[tokio::test]
async fn ticks_from_before_a_job_was_scheduled_are_skipped_with_a_log_line() {
    let scheduler = Replica::alone();
    let mut sidecar = scheduler.sidecar().await;
    let job = Job { schedule: Some("@every 1h".into()), ..once("2020-01-01T00:00:00Z") };
    sidecar.schedule(&sidecar.jobs(), "old", job).await.expect("it is stored");
    scheduler.until_logged("job skips its ticks from before it was scheduled").await;
}

#[tokio::test]
async fn a_job_that_is_dated_back_has_the_time_of_its_arrival() {
    let (scheduler, before) = (Replica::alone(), jiff::Timestamp::now().as_second());
    let mut sidecar = scheduler.sidecar().await;
    sidecar.schedule(&sidecar.jobs(), "old", once("2020-01-01T00:00:00Z")).await.expect("it is stored");
    let noted = || async { inspect(&scheduler).await?.arrivals.pop().filter(|arrival| arrival.version > 0)?.time };
    let time = wait_until("its version is noted", DEADLINE, noted).await;
    assert!((before..=jiff::Timestamp::now().as_second()).contains(&time.seconds));
}

/// Asks as the trigger in the manual does.
#[tokio::test]
async fn every_replica_tells_an_autoscaler_the_due_and_running_jobs_of_an_app() {
    let manual = include_str!("../../../docs/scheduler.md");
    let field = |name| manual.lines().find_map(|line| line.trim().strip_prefix(name)).expect("the manual has it");
    let (path, location) = (field("url: http://dapr-scheduler-server-a.dapr-system:9090"), field("valueLocation: "));
    let _one = crate::ONE_CLUSTER.lock().await;
    let (replicas, _) = Replica::cluster_with(&["--serve-backlog"]).await;
    let mut sidecar = Sidecar { app_id: "cart".into(), ..replicas[0].sidecar().await };
    // A job that becomes due while the test waits would count without looking ahead.
    let path = &path.replace("shop", &sidecar.jobs().namespace).replace("withinSeconds=60", "withinSeconds=600");
    let all_answer = async |jobs: u8| {
        for replica in &replicas {
            let has_it = || async {
                let answer: Value = serde_json::from_str(&get(replica.metrics, path, &[]).await.ok()?.2).ok()?;
                (answer[location] == jobs).then_some(())
            };
            wait_until(&format!("the backlog is {jobs}"), DEADLINE, has_it).await;
        }
    };
    all_answer(0).await;
    let internal = |kind| format!("dapr.internal.{}.cart.{kind}", sidecar.jobs().namespace);
    let types = ["Cart".into(), "Other".into(), internal("activity"), internal("retentioner")];
    for (name, of) in types.map(|name| (name.clone(), sidecar.reminders(&name, "1"))) {
        sidecar.schedule(&of, &name, once("0s")).await.expect("it is stored");
    }
    for due in ["0s", "9m", "1h"] {
        sidecar.schedule(&sidecar.jobs(), due, once(due)).await.expect("it is stored");
    }
    let mut stream = sidecar.watch(&[]).await;
    let running = stream.next().await;
    all_answer(4).await;
    stream.answer(running.id, 0).await;
    all_answer(3).await;

    let (status, _, text) = get(replicas[0].metrics, "/backlog?namespace=a&appId=b", &[]).await.expect("an answer");
    assert!(status == 400 && text.contains("unknown field `appId`"), "{status}: {text}");
    let [alone, others @ ..] = replicas;
    drop(others);
    let refuses = || async { (get(alone.metrics, path, &[]).await.ok()?.0 == 503).then_some(()) };
    wait_until("a replica without a leader refuses", DEADLINE, refuses).await;
}

#[tokio::test]
async fn the_backlog_is_closed_by_default() {
    let scheduler = Replica::start(0, &[testkit::free_port()], &[]);
    scheduler.until_metrics(&["dapr_scheduler_leader 1"]).await;
    let (status, _, text) = get(scheduler.metrics, "/backlog?namespace=a&app=b", &[]).await.expect("an answer");
    assert!(status == 403 && text.contains("serveBacklog"), "{status}: {text}");
}
