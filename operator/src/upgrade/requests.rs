//! What the requests of all steps share.

use std::time::Duration;

use anyhow::Result;
use tokio::time::sleep;

pub const PLACEMENT: &str = "dapr-placement-server";
/// Manager of the fields that the commands write.
pub const MANAGER: &str = "dapr-upgrade";
pub const POLL_EVERY: Duration = Duration::from_millis(500);

pub async fn wait_until(what: &str, holds: impl AsyncFn() -> Result<bool>) -> Result<()> {
    if !holds().await? {
        println!("waiting until {what}");
        while !holds().await? {
            sleep(POLL_EVERY).await;
        }
    }
    Ok(())
}

/// The object is gone, whoever deleted it. A conflict means that its name is now that of another one.
pub fn deleted<T>(answer: kube::Result<T>) -> kube::Result<()> {
    match answer {
        Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => Ok(()),
        other => other.map(drop),
    }
}
