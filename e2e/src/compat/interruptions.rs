//! Observes two things while one control plane replaces another: whether new pods get their sidecars, and whether
//! Subscriptions can be read in both versions.

use std::convert::Infallible;
use std::time::Duration;

use anyhow::Result;
use cluster::access::Access;
use programs::progress::say;
use tokio::time::{Instant, interval};

use quickstart::applications::{NAMESPACE, create_probe_pod};

const POD_EVERY: Duration = Duration::from_secs(2);
const READ_EVERY: Duration = Duration::from_millis(250);

#[derive(Debug, Default)]
pub struct Interruptions {
    /// The API server's answer for each pod that would have no sidecar.
    pub without_sidecar: Vec<String>,
    /// The longest time in which Subscriptions of one version could not be read.
    pub unreadable: Duration,
}

/// Runs `work`, and returns its result and the interruptions meanwhile.
pub async fn observe_during<T>(access: &Access, work: impl Future<Output = Result<T>>) -> Result<(T, Interruptions)> {
    let (mut without_sidecar, mut v1alpha1, mut v2alpha1) = (Vec::new(), Duration::ZERO, Duration::ZERO);
    let done = tokio::select! {
        done = work => done?,
        never = create_pods(access, &mut without_sidecar) => match never {},
        never = read_subscriptions(access, "v1alpha1", &mut v1alpha1) => match never {},
        never = read_subscriptions(access, "v2alpha1", &mut v2alpha1) => match never {},
    };
    Ok((done, Interruptions { without_sidecar, unreadable: v1alpha1.max(v2alpha1) }))
}

async fn create_pods(access: &Access, without_sidecar: &mut Vec<String>) -> Infallible {
    let mut due = interval(POD_EVERY);
    loop {
        due.tick().await;
        if let Err(error) = create_probe_pod(access, "observed").await {
            say(format!("{error:#}"));
            without_sidecar.push(format!("{error:#}"));
        }
    }
}

async fn read_subscriptions(access: &Access, version: &str, unreadable: &mut Duration) -> Infallible {
    let url = format!("/apis/dapr.io/{version}/namespaces/{NAMESPACE}/subscriptions");
    let (mut due, mut read_at) = (interval(READ_EVERY), Instant::now());
    loop {
        due.tick().await;
        match access.raw("GET", &url, &[], None).await {
            Ok(answer) if answer.status == 200 => read_at = Instant::now(),
            _ => *unreadable = read_at.elapsed().max(*unreadable),
        }
    }
}
