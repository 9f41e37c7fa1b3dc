//! An application with Dapr's Python SDK starts a reminder, a job and a workflow. The scheduler and placement then
//! restart, and all three must go on.

use anyhow::{Result, ensure};
use cluster::http::{self, Answer};
use cluster::processes::Program;
use cluster::wait_for;
use programs::cache::Cache;
use programs::progress::say;
use programs::python_sdk::PythonApp;
use serde_json::{Value, json};
use testkit::free_port;

use super::{LIMIT, REPLICAS, Setup, Stage, placement, replica};

/// Runs of the job, one in each second. Most are due during or after the restart.
const REPEATS: usize = 10;

/// The HTTP port of `e2e/samples/python-sdk/app.py`.
struct App(u16);

impl App {
    async fn ask(&self, method: &str, path: &str) -> Result<Value> {
        let url = format!("http://127.0.0.1:{}/{path}", self.0);
        let Answer { status, body } = http::request(method, &url, String::new()).await?;
        ensure!(status == 200, "{path} got {status}: {body}");
        Ok(serde_json::from_str(&body)?)
    }

    /// Repeats a request until it succeeds, because the sidecar may still be connecting.
    async fn post(&self, path: &str) -> Result<Value> {
        wait_for(&format!("{path} succeeds"), LIMIT, async || self.ask("POST", path).await.map(Some)).await
    }

    /// Waits until the list at this path has at least `count` items, and returns how many. Each must be `expected`.
    async fn receives(&self, path: &str, count: usize, expected: &Value) -> Result<usize> {
        let items = wait_for(&format!("{path} has {count} items"), LIMIT, async || {
            let items: Vec<Value> = serde_json::from_value(self.ask("GET", path).await?)?;
            Ok((items.len() >= count).then_some(items))
        })
        .await?;
        ensure!(items.iter().all(|item| item == expected), "{path} has {items:?}, but all must be {expected}");
        Ok(items.len())
    }
}

async fn all_go_on_after_a_restart(app: &App, stage: &Stage, setup: Setup<'_>) -> Result<()> {
    let (reminder, job) = (json!("hello"), json!({ "text": "daily" }));
    app.post("carts/one?text=hello").await?;
    app.receives("carts/one", 2, &reminder).await?;
    app.post("orders/one?items=7").await?;
    app.post(&format!("reports/sales?text=daily&repeats={REPEATS}")).await?;
    app.receives("reports/sales", 1, &job).await?;

    say("the scheduler and placement restart");
    (0..REPLICAS).map(replica).chain([placement(0)]).try_for_each(|name| stage.processes.stop(&name))?;
    (0..REPLICAS).try_for_each(|id| stage.start_replica(id, setup.scheduler, setup.flags))?;
    stage.start_placement(0, setup.placement)?;

    let before = app.receives("carts/one", 2, &reminder).await?;
    app.receives("carts/one", before + 2, &reminder).await?;
    app.receives("reports/sales", REPEATS, &job).await?;
    let workflow = app.post("orders/one/discount?amount=1").await?;
    ensure!(workflow == json!({ "status": "COMPLETED", "output": 20 }), "the workflow has ended with {workflow}");
    Ok(())
}

pub async fn the_python_sdk_runs_a_reminder_a_job_and_a_workflow() -> Result<()> {
    let (python, app, ours) = (PythonApp::install(&Cache::of_user()?)?, App(free_port()), programs::ours::programs()?);
    let program = Program::new("python-sdk", python.interpreter)
        .args([python.script.display().to_string()])
        .env("PYTHONPATH", python.packages.display().to_string())
        .env("APP_PORT", app.0.to_string());
    let setup = Setup { scheduler: &ours, flags: &[], placement: &ours, placements: 1 };
    let stage = Stage::start(app.0, setup, program)?;
    all_go_on_after_a_restart(&app, &stage, setup).await.inspect_err(|_| stage.print_logs())
}
