//! Counts the workflows of daprd 1.18 that stand still after their turns were interrupted.
//!
//! The turns are slow, because daprd mistakes only an answer that comes after it has reconnected.

use std::cell::{Cell, RefCell};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster::wait_for;
use futures::future::join_all;
use programs::progress::say;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::{LIMIT, REPLICAS, Stage, replica, scheduler_folder, with_stage};

const RESTARTS: usize = 12;
/// So many callers each start a workflow after each `PACE`.
const CALLERS: usize = 40;
const PACE: Duration = Duration::from_millis(100);
/// Workflows that are started between two restarts.
const BETWEEN: usize = 100;

/// Restarts the replicas in turn, in order and by killing them. Each time the sidecar reconnects.
async fn restart_replicas(stage: &Stage, started: &RefCell<Vec<usize>>) -> Result<()> {
    for restart in 0..RESTARTS {
        let (id, wanted) = (restart % REPLICAS, started.borrow().len() + BETWEEN);
        wait_for("workflows start", LIMIT, async || Ok((started.borrow().len() >= wanted).then_some(()))).await?;
        let (processes, name) = (stage.processes.clone(), replica(id));
        if restart % 2 == 1 {
            processes.identity(&name).context("the replica has ended")?.kill()?;
        }
        spawn_blocking(move || processes.stop(&name)).await??;
        stage.start_replica(id, &scheduler_folder()?, &[])?;
        stage.readiness(id).await?;
    }
    Ok(())
}

pub async fn no_workflow_stands_still_after_its_sidecar_has_reconnected() -> Result<()> {
    with_stage(async |stage| {
        let (last, started) = (Cell::new(0), RefCell::default());
        let start_workflows = async || {
            loop {
                let number = last.replace(last.get() + 1);
                let start = format!("v1.0/workflows/dapr/ponder/start?instanceID=ponder-{number}");
                // Starts fail while there is no leader.
                if stage.ask("POST", &start, "1".into()).await.is_ok() {
                    RefCell::<Vec<_>>::borrow_mut(&started).push(number);
                }
                sleep(PACE).await;
            }
        };
        tokio::select! {
            restarted = restart_replicas(stage, &started) => restarted?,
            _ = join_all((0..CALLERS).map(|_| start_workflows())) => {}
        }
        let all = started.borrow().len();
        let open = started;
        let completed = wait_for("all workflows complete", Duration::from_secs(30), async || {
            for number in open.take() {
                let status = stage.ask("GET", &format!("v1.0/workflows/dapr/ponder-{number}"), String::new()).await;
                if !status.is_ok_and(|status| status.contains("COMPLETED")) {
                    open.borrow_mut().push(number);
                }
            }
            Ok(open.borrow().is_empty().then_some(()))
        });
        let are_complete = completed.await.is_ok();
        let count = format!("{} of {all} workflows stand still after {RESTARTS} restarts", open.borrow().len());
        ensure!(are_complete, "{count}: {:?}", open.borrow());
        say(count);
        Ok(())
    })
    .await
}
