//! No job is lost while its app or sidecar is away, and none repeats without a fault.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster::process::Suspended;
use cluster::wait_for;
use futures::{StreamExt as _, TryStreamExt as _};
use k8s_openapi::jiff::Timestamp;
use programs::progress::say;
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::{LIMIT, Stage, with_stage};

fn successes(stage: &Stage, job: &str) -> usize {
    stage.inbox.of(job).iter().filter(|delivery| delivery.is_finished).count()
}

async fn until_gone(stage: &Stage, job: &str) -> Result<()> {
    let path = format!("v1.0-alpha1/jobs/{job}");
    let is_gone = async || {
        Ok(stage.ask("GET", &path, String::new()).await.err().filter(|error| error.to_string().contains("not found")))
    };
    wait_for(&format!("job {job} is finished"), LIMIT, is_gone).await.map(drop)
}

pub async fn a_burst_of_jobs_arrives_exactly_once() -> Result<()> {
    const JOBS: usize = 100_000;
    const SAMPLE: u32 = 2_000;
    with_stage(async |stage| {
        let schedule_all = async |numbers: std::ops::Range<usize>, due_time: String| {
            let job = &json!({ "dueTime": due_time, "data": "burst", "overwrite": true });
            let one = async |number| stage.schedule(&format!("burst-{number}"), job).await;
            futures::stream::iter(numbers).map(one).buffer_unordered(64).try_collect::<()>().await
        };
        // The due time must be after the last job is stored, so it follows from how long storing takes here.
        let began = Instant::now();
        schedule_all(0..SAMPLE as usize, "1h".into()).await?;
        let due = Timestamp::now() + began.elapsed() * u32::try_from(JOBS)? / SAMPLE * 3 / 2;
        schedule_all(0..JOBS, due.to_string()).await?;
        sleep(Duration::try_from(due.duration_since(Timestamp::now())).context("the jobs were stored too slowly")?)
            .await;
        let (began, names) = (Instant::now(), "burst-".to_owned().."burst.".to_owned());
        let all_arrived = async || Ok((stage.inbox.all().range(names.clone()).count() == JOBS).then_some(()));
        wait_for("all jobs arrive", LIMIT, all_arrived).await?;
        say(format!("{JOBS} jobs arrived in {:.1?}", began.elapsed()));
        // Repetitions are due before this job.
        stage.schedule("after", &json!({ "dueTime": "3s", "data": "after" })).await?;
        stage.inbox.first("after").await?;
        let deliveries: usize = stage.inbox.all().range(names).map(|(_, deliveries)| deliveries.len()).sum();
        ensure!(deliveries == JOBS, "{JOBS} jobs arrived {deliveries} times");
        Ok(())
    })
    .await
}

pub async fn jobs_without_a_policy_outlast_a_restart_of_their_app() -> Result<()> {
    with_stage(async |stage| {
        stage.schedule("outage-once", &json!({ "dueTime": "0s", "data": "once" })).await?;
        stage.schedule("outage-often", &json!({ "schedule": "@every 2s", "repeats": 8, "data": "often" })).await?;
        for (job, ticks) in [("outage-once", 1), ("outage-often", 8)] {
            until_gone(stage, job).await?;
            ensure!(successes(stage, job) == ticks, "{} of the {ticks} ticks of {job} arrived", successes(stage, job));
        }
        Ok(())
    })
    .await
}

pub async fn every_missed_tick_arrives_after_a_sidecar_was_away() -> Result<()> {
    const TICKS: usize = 301;
    with_stage(async |stage| {
        let job = json!({ "dueTime": "1s", "schedule": "@every 10ms", "ttl": "3s", "data": "often" });
        stage.schedule("often", &job).await?;
        let away = Suspended::suspend(vec![stage.processes.identity("daprd").context("the sidecar has ended")?])?;
        // This is the outage, which outlasts all ticks of the job.
        sleep(Duration::from_secs(4)).await;
        drop(away);
        until_gone(stage, "often").await?;
        ensure!(successes(stage, "often") >= TICKS, "{} of {TICKS} ticks arrived", successes(stage, "often"));
        Ok(())
    })
    .await
}
