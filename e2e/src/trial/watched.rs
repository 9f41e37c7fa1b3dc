//! Checks that a restart of the operator does not disturb sidecars.

use std::time::Duration;

use anyhow::{Result, ensure};
use cluster::access::Access;
use cluster::wait_for;

use super::Sidecar;
use quickstart::applications::{APPLICATIONS, NAMESPACE};

/// daprd waits up to a minute between attempts to reconnect to the operator.
const RECONNECTS: Duration = Duration::from_mins(2);
const RECONNECTED: &str = "Reconnected to operator";

/// Sidecars that are observed.
pub struct Watched {
    sidecars: Vec<Baseline>,
    /// Open streams of each sidecar to the operator.
    streams: usize,
}

/// A sidecar at the start of the observation.
struct Baseline {
    sidecar: Sidecar,
    restarts: i32,
    reloads: usize,
}

impl Watched {
    /// daprd 1.18 opens one stream for each kind of resource.
    pub const STREAMS: usize = 7;

    /// Observes these sidecars and those of the quick start's applications.
    pub async fn with_applications(access: &Access, mut sidecars: Vec<Sidecar>) -> Result<Self> {
        for (app, _) in APPLICATIONS {
            let pods = access.pod_names(NAMESPACE, app).await?;
            sidecars.extend(pods.iter().map(|pod| Sidecar::new(access, NAMESPACE, pod)));
        }
        Self::from_now(sidecars, Self::STREAMS).await
    }

    /// Starts the observation. Each sidecar has `streams` open streams to the operator.
    pub async fn from_now(sidecars: impl IntoIterator<Item = Sidecar>, streams: usize) -> Result<Self> {
        let mut all = Vec::new();
        for sidecar in sidecars {
            let (restarts, reloads) = (sidecar.restarts().await?, sidecar.reloads().await?.len());
            all.push(Baseline { sidecar, restarts, reloads });
        }
        Ok(Self { sidecars: all, streams })
    }

    /// Fails if a container was restarted or a runtime was reloaded since the start.
    pub async fn are_undisturbed(&self) -> Result<()> {
        for Baseline { sidecar, restarts, reloads } in &self.sidecars {
            let (restarted, reloaded) = (sidecar.restarts().await? - restarts, sidecar.reloads().await?);
            ensure!(restarted == 0, "{}: {restarted} containers were restarted", sidecar.pod);
            ensure!(reloaded.len() == *reloads, "{}: reloads after {reloads}: {reloaded:?}", sidecar.pod);
        }
        Ok(())
    }

    /// Returns how many streams each sidecar has reopened so far.
    pub async fn reconnections(&self) -> Result<Vec<usize>> {
        let mut all = Vec::new();
        for Baseline { sidecar, .. } in &self.sidecars {
            all.push(sidecar.logged(RECONNECTED).await?);
        }
        Ok(all)
    }

    /// Waits until each sidecar has reopened all streams since `before`.
    pub async fn reconnect(&self, before: &[usize]) -> Result<()> {
        wait_for("all sidecars are connected to the operator again", RECONNECTS, async || {
            for (now, before) in self.reconnections().await?.into_iter().zip(before) {
                ensure!(now >= before + self.streams, "a sidecar has {} of {} streams", now - before, self.streams);
            }
            Ok(Some(()))
        })
        .await
    }
}
