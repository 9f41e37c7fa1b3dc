//! A pod of order-processor that makes calls of all kinds at a steady rate, and records the failed and the slow ones.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster::access::Access;
use cluster::nodes::CONTROL_PLANE;
use cluster::wait_for;
use serde_json::Value;

use super::timeline::{Tally, now};
use quickstart::applications::{NAMESPACE, port_of};

/// Calls of a kind work if so many have succeeded in a row.
const IN_A_ROW: u64 = 25;
/// Longer than any bound, so that the timeline is judged.
pub(super) const RECOVERY_TIMEOUT: Duration = Duration::from_mins(3);
/// Number of times that a reminder must fire to count as working.
const FIRED_MORE: u64 = 3;
/// Calls of each kind per second. With more, two cores have no time left for the faults.
pub(super) const RATE: u32 = 5;

#[derive(Clone)]
pub struct Caller {
    access: Access,
    pod: String,
}

impl Caller {
    /// Prefers a pod on the control-plane node, which stays when workers fail.
    pub async fn of(access: Access) -> Result<Self> {
        let pods = access.pods(NAMESPACE, "order-processor").await?.into_iter();
        let pod = pods.max_by_key(|pod| pod.spec.iter().any(|spec| spec.node_name.as_deref() == Some(CONTROL_PLANE)));
        Ok(Self::in_pod(access, pod.and_then(|pod| pod.metadata.name).context("order-processor has no pod")?))
    }

    /// Uses this pod, which must run the program of order-processor.
    pub fn in_pod(access: Access, pod: String) -> Self {
        Self { access, pod }
    }

    /// Resets the results, and starts `rate` calls per second of each kind.
    pub async fn start(&self, rate: u32) -> Result<()> {
        self.ask("POST", &format!("/load/start?rate={rate}")).await.map(drop)
    }

    /// Likewise, with calls to these applications in turn.
    pub async fn start_with_peers(&self, rate: f64, peers: &[String]) -> Result<()> {
        self.ask("POST", &format!("/load/start?rate={rate}&peers={}", peers.join(","))).await.map(drop)
    }

    /// Starts the calls, and waits until all kinds work.
    pub async fn works(&self) -> Result<()> {
        // DNS may still name a replaced pod. Many calls to it at once would open the circuit breaker for a minute.
        let single = async || self.ask("POST", "/call/payment-service").await.map(Some);
        wait_for("payment-service answers", RECOVERY_TIMEOUT, single).await?;
        self.start(RATE).await?;
        self.succeeds().await
    }

    /// Waits until the calls of each kind work, and no earlier one still hangs.
    pub async fn succeeds(&self) -> Result<()> {
        let mut before = self.tallies().await?;
        wait_for("calls succeed", RECOVERY_TIMEOUT, async || {
            let (asked, tallies) = (now(), self.tallies().await?);
            let failing = tallies.iter().find(|(kind, tally)| tally.failed().count() > before[*kind].failed().count());
            if let Some((kind, tally)) = failing {
                before.clone_from(&tallies);
                anyhow::bail!("{kind}: {:?}", tally.failed().last());
            }
            tallies.iter().try_for_each(|(kind, tally)| {
                ensure!(tally.calls >= before[kind].calls + IN_A_ROW, "{kind}: {:?}", tally.troubled.last());
                ensure!(tally.running.values().all(|began| asked - began < 1_000), "{kind} calls hang");
                Ok(())
            })?;
            Ok(Some(()))
        })
        .await
    }

    /// Waits for the end of the running calls, and returns the results.
    pub async fn stop(&self) -> Result<BTreeMap<String, Tally>> {
        self.ask("POST", "/load/stop").await?;
        wait_for("the last calls end", RECOVERY_TIMEOUT, async || {
            Ok(Some(self.tallies().await?).filter(|tallies| tallies.values().all(|tally| tally.running.is_empty())))
        })
        .await
    }

    async fn tallies(&self) -> Result<BTreeMap<String, Tally>> {
        let mut report = self.ask("GET", "/load/report").await?;
        serde_json::from_value(report["kinds"].take()).context("parse the load report")
    }

    /// Registers a reminder of an actor, which fires every second until [`Caller::stop_reminder`].
    pub async fn start_reminder(&self) -> Result<()> {
        self.call_actor("start").await.map(drop)
    }

    pub async fn stop_reminder(&self) -> Result<()> {
        self.call_actor("stop").await.map(drop)
    }

    /// Waits until the reminder has fired several times more.
    pub async fn wait_for_reminder(&self, limit: Duration) -> Result<()> {
        let before = self.fired_reminders().await?;
        wait_for("the reminder fires", limit, async || {
            let now = self.fired_reminders().await?;
            ensure!(now >= before + FIRED_MORE, "it fired {before} times before and {now} times now");
            Ok(Some(()))
        })
        .await
    }

    /// Returns how often the reminder has fired. The actor keeps this number in its state, so it only grows.
    async fn fired_reminders(&self) -> Result<u64> {
        let state = self.call_actor("status").await?;
        state["reminders"].as_u64().context("the actor has no count of its reminders")
    }

    async fn call_actor(&self, method: &str) -> Result<Value> {
        self.ask("POST", &format!("/actor/keeper/{method}")).await
    }

    async fn ask(&self, method: &str, path: &str) -> Result<Value> {
        self.access.ask_json(port_of(&self.pod), method, path, None).await
    }
}
