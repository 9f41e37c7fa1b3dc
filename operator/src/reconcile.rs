//! Work that only the elected leader among the operator's replicas does: writing the status of resources, managing
//! Services, and running the watchdog. Other tasks of the leader, such as the one for stranded sidecars, are outside
//! this module.
//!
//! Losing the Lease stops only the tasks that run under [`while_leading`]. The gRPC API for sidecars keeps running.

pub mod conditions;
pub mod services;
pub mod watchdog;
mod workload;

use runtime::{BoxError, CancellationToken};
use tokio::sync::watch;

/// Starts `work` each time `leading` becomes true, and cancels its token when leadership is lost. Returns after `stop`,
/// once `work` has ended. It is an error if `work` ends by itself.
pub async fn while_leading<F: Future<Output = ()>>(
    mut leading: watch::Receiver<bool>,
    stop: CancellationToken,
    work: impl Fn(CancellationToken) -> F,
) -> Result<(), BoxError> {
    loop {
        tokio::select! {
            biased;
            () = stop.cancelled() => return Ok(()),
            () = turned(&mut leading, true) => {}
        }
        let term = stop.child_token();
        let working = work(term.clone());
        tokio::pin!(working);
        tokio::select! {
            biased;
            () = &mut working => {
                return if stop.is_cancelled() { Ok(()) } else { Err("a task of the leader ended unexpectedly".into()) };
            }
            () = turned(&mut leading, false) => {}
        }
        tracing::warn!("leadership lost, stopping the reconciler and the watchdog");
        term.cancel();
        working.await;
    }
}

/// Waits until `leading` equals `value`. Never returns if the value can no longer change, as without leader election.
async fn turned(leading: &mut watch::Receiver<bool>, value: bool) {
    if leading.wait_for(|leads| *leads == value).await.is_err() {
        std::future::pending::<()>().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn work_runs_only_while_leading_and_begins_anew_with_each_term() {
        let (leading_tx, leading) = watch::channel(false);
        let (works_tx, mut works) = watch::channel(false);
        let stop = CancellationToken::new();
        let work = while_leading(leading, stop.clone(), |term| {
            works_tx.send_replace(true);
            let works_tx = works_tx.clone();
            async move {
                term.cancelled().await;
                works_tx.send_replace(false);
            }
        });
        let script = async {
            for _term in 1..=2 {
                leading_tx.send(true).unwrap();
                works.wait_for(|works| *works).await.unwrap();
                leading_tx.send(false).unwrap();
                works.wait_for(|works| !*works).await.unwrap();
            }
            stop.cancel();
        };
        let (ended, ()) = tokio::join!(work, script);
        ended.unwrap();
        assert!(!*works_tx.borrow());
    }

    #[tokio::test]
    async fn work_that_ends_by_itself_is_an_error() {
        let leading = watch::channel(true).1;
        while_leading(leading, CancellationToken::new(), |_term| async {}).await.unwrap_err();
    }
}
