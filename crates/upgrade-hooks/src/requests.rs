//! Helpers for the upgrade hooks' requests to the Kubernetes API: retries, polling, steps that the cluster may refuse,
//! and deletions that can be repeated.

use std::time::Duration;

use anyhow::{Result, anyhow};
use tokio::time::{sleep, timeout};

pub const PLACEMENT: &str = "dapr-placement-server";
/// Field manager name under which the hooks write to Kubernetes objects.
pub const MANAGER: &str = "dapr-upgrade";
pub const POLL_EVERY: Duration = Duration::from_millis(500);
const RETRY_AFTER: Duration = Duration::from_secs(2);

/// Runs `work`, and restarts it from the beginning whenever it fails because the API server is unreachable, or answers
/// with status 429 or 5xx. Fails if it has not finished within `limit`.
pub async fn persist(limit: Duration, work: impl AsyncFn() -> Result<()>) -> Result<()> {
    let passes = |error: &kube::Error| match error {
        kube::Error::Api(status) => status.code == 429 || status.code >= 500,
        other => matches!(other, kube::Error::HyperError(_) | kube::Error::Service(_)),
    };
    let attempts = async {
        loop {
            match Box::pin(work()).await {
                Err(error) if error.downcast_ref().is_some_and(passes) => {
                    let hint = "the API server is busy or down, or a network policy drops the connection";
                    println!("trying again: {error}: {}; {hint}", error.root_cause());
                }
                outcome => return outcome,
            }
            sleep(RETRY_AFTER).await;
        }
    };
    timeout(limit, attempts)
        .await
        .map_err(|_| anyhow!("not done after {limit:?}; look at the pods, and run the command again"))?
}

/// Runs a step that the upgrade can do without, and returns whether it was done. If the cluster refuses a request of
/// the step, prints a warning with the `consequence`. Other errors are returned, so that [`persist`] can try again.
pub async fn unless_refused(consequence: &str, step: impl Future<Output = Result<()>>) -> Result<bool> {
    match Box::pin(step).await {
        Err(error) if error.downcast_ref().is_some_and(is_refusal) => {
            eprintln!("warning: {consequence}: {error}: {}", error.root_cause());
            Ok(false)
        }
        outcome => outcome.map(|()| true),
    }
}

/// Whether a working API server has rejected this request in particular, as it does for RBAC, an admission policy, or
/// an admission webhook that is down. A webhook that is down also gives a 5xx status, so only the message tells it from
/// an outage of the API server.
fn is_refusal(error: &kube::Error) -> bool {
    let kube::Error::Api(status) = error else { return false };
    match status.code {
        401 | 429 => false,
        400..500 => true,
        _ => status.message.contains("failed calling webhook"),
    }
}

pub async fn wait_until(what: &str, holds: impl AsyncFn() -> Result<bool>) -> Result<()> {
    if !holds().await? {
        println!("waiting until {what}");
        while !holds().await? {
            sleep(POLL_EVERY).await;
        }
    }
    Ok(())
}

/// Treats a delete request as successful if the object is already gone. That includes a conflict (409), which means
/// that another object now has its name.
pub fn deleted<T>(answer: kube::Result<T>) -> kube::Result<()> {
    match answer {
        Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => Ok(()),
        other => other.map(drop),
    }
}
