//! Tests ten building blocks and four backends with the sample applications.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster::access::{Access, Port};
use cluster::wait_for;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{Api, DeleteParams};
use programs::progress::say;
use serde_json::{Value, json};

use crate::applications::{NAMESPACE, port_of, wait_until_ready};
use crate::jobs;
use crate::table::Row;

const DELIVERY_TIMEOUT: Duration = Duration::from_mins(1);
const TICK_TIMEOUT: Duration = Duration::from_secs(30);
const WORKFLOW_TIMEOUT: Duration = Duration::from_secs(90);

/// The pods that run the checks.
pub struct Samples {
    access: Access,
    processors: Vec<String>,
    /// Makes the ids of this run unique.
    run: u64,
}

impl Samples {
    pub async fn find(access: &Access) -> Result<Self> {
        let processors = access.pod_names(NAMESPACE, "order-processor").await?;
        ensure!(processors.len() >= 2, "order-processor has {} pods, but the checks need two", processors.len());
        Ok(Self { access: access.clone(), processors, run: rand::random() })
    }

    pub async fn test_all(&self) -> Result<Vec<Row>> {
        say("testing the building blocks; the circuit breaker needs some seconds to open");
        let (state, pubsub, invocation, bindings, actors, jobs, secrets, configuration, lock) = tokio::join!(
            reported("state management", self.check("/check/state")),
            reported("publish/subscribe", self.pubsub()),
            reported("service invocation", self.invocation()),
            reported("bindings", self.bindings()),
            reported("actors", self.check("/check/actors")),
            reported("jobs", self.jobs()),
            reported("secrets", self.secrets()),
            reported("configuration", self.check("/check/configuration")),
            reported("distributed lock", self.lock()),
        );
        say("restarting payment-service during a workflow");
        let workflow = reported("workflow", self.workflow()).await;
        let processor = "kubectl -n fuse logs -l app=order-processor -c daprd";
        let mut rows = vec![
            Row::new("state management", state, &format!("Component statestore; {processor}")),
            Row::new(
                "publish/subscribe",
                pubsub,
                &format!("Component pubsub, Subscription order-subscription; {processor}"),
            ),
            Row::new("service invocation", invocation, &format!("Resiliency fuse-resiliency; {processor}")),
            Row::new("bindings", bindings, &format!("Components every-two-seconds, s3-output; {processor}")),
            Row::new("actors", actors, "kubectl -n dapr-system logs -l app=dapr-placement-server"),
            Row::new("jobs", jobs, "kubectl -n dapr-system logs -l app=dapr-scheduler-server"),
            Row::new("secrets", secrets, &format!("Component openbao-secrets, Role samples; {processor}")),
            Row::new("configuration", configuration, &format!("Component settings; {processor}")),
            Row::new("distributed lock", lock, &format!("Component locks; {processor}")),
            Row::new("workflow", workflow, "kubectl -n fuse logs -l app=payment-service -c daprd"),
        ];
        for (name, path, look) in [
            ("Valkey", "/check/backend/valkey", "kubectl -n cache get svc,endpointslices"),
            ("Kafka", "/check/backend/kafka", "kubectl -n messaging get svc,endpointslices"),
            ("OpenBao", "/check/backend/openbao", "kubectl -n security get svc,endpointslices"),
            ("MinIO", "/check/backend/minio", "kubectl -n storage get svc,endpointslices"),
        ] {
            rows.push(Row::new(name, self.check(path).await, look));
        }
        Ok(rows)
    }

    fn first(&self) -> Port<'_> {
        port_of(&self.processors[0])
    }

    /// Runs a check that needs only one pod.
    async fn check(&self, path: &str) -> Result<String> {
        let verdict = self.access.verdict(self.first(), path).await?;
        ensure!(verdict.ok, "{}", verdict.seen);
        Ok(verdict.seen)
    }

    async fn invocation(&self) -> Result<String> {
        // After a rollout, DNS has the address of a deleted pod for 30 s, and a sidecar waits 20 s there. That fails the
        // call by gRPC, and the breaker counts an attempt that never arrived. Each check has a breaker of its own.
        let reached =
            async |path: &str| wait_for(path, DELIVERY_TIMEOUT, async || self.check(path).await.map(Some)).await;
        let (retry, breaker, grpc) = tokio::join!(
            self.check("/check/invocation/retry"),
            reached("/check/invocation/breaker"),
            reached("/check/invocation/grpc"),
        );
        Ok(format!("{}; {}; {}", retry?, breaker?, grpc?))
    }

    async fn secrets(&self) -> Result<String> {
        let (openbao, kubernetes) =
            tokio::join!(self.check("/check/secrets/openbao"), self.check("/check/secrets/kubernetes"));
        Ok(format!("{}; {}", openbao?, kubernetes?))
    }

    async fn bindings(&self) -> Result<String> {
        let output = self.check("/check/binding/output").await?;
        let before = self.ticks().await?;
        let ticks = wait_for("two cron ticks arrive", TICK_TIMEOUT, async || {
            let ticks = self.ticks().await?.saturating_sub(before);
            ensure!(ticks >= 2, "{ticks} arrived");
            Ok(Some(ticks))
        })
        .await?;
        Ok(format!("{ticks} cron ticks arrived during the check; {output}"))
    }

    /// Schedules a job that is due once, and one that recurs.
    async fn jobs(&self) -> Result<String> {
        const TICKS: usize = 3;
        let (once, often) = (format!("once-{}", self.run), format!("often-{}", self.run));
        let recurring = json!({ "schedule": "@every 1s", "repeats": TICKS, "data": "often" });
        jobs::schedule(&self.access, &once, &json!({ "dueTime": "1s", "data": "once" })).await?;
        jobs::schedule(&self.access, &often, &recurring).await?;
        wait_for("both jobs are delivered", TICK_TIMEOUT, async || {
            let arrivals = jobs::arrivals(&self.access).await?;
            let [first, second] = [&once, &often].map(|name| arrivals.get(name).map_or(0, Vec::len));
            ensure!(first >= 1 && second >= TICKS, "one came {first} times, the other one {second} of {TICKS} times");
            Ok(Some(format!("a job came once, another one {second} times")))
        })
        .await
    }

    async fn ticks(&self) -> Result<u64> {
        let mut sum = 0;
        for pod in &self.processors {
            let seen = self.access.ask_json(port_of(pod), "GET", "/seen/ticks", None).await?;
            sum += seen["count"].as_u64().context("a tick count is missing")?;
        }
        Ok(sum)
    }

    /// Publishes twenty orders, and one that its handler refuses once. All must reach order-processor, the refused one
    /// a second time, and none must reach payment-service.
    async fn pubsub(&self) -> Result<String> {
        self.wait_for_consumers().await?;
        let mut orders: Vec<Value> = (0..20).map(|n| json!({ "id": format!("{}-{n}", self.run) })).collect();
        let refused = format!("{}-refused", self.run);
        orders.push(json!({ "id": refused, "refuse_first": true }));
        let ids: Vec<String> = orders.iter().filter_map(|o| o["id"].as_str().map(str::to_owned)).collect();
        self.access.ask_json(self.first(), "POST", "/publish", Some(&orders.into())).await?;
        wait_for("all orders arrive, the refused one twice", DELIVERY_TIMEOUT, async || {
            let seen = self.deliveries().await?;
            let arrived = ids.iter().filter(|id| seen.contains_key(*id)).count();
            let times = seen.get(&refused).copied().unwrap_or(0);
            ensure!(arrived == ids.len() && times >= 2, "{arrived} of {} arrived, that one {times} times", ids.len());
            Ok(Some(()))
        })
        .await?;
        let payment = self.access.pod_names(NAMESPACE, "payment-service").await?;
        for pod in &payment {
            let seen = self.access.ask_json(port_of(pod), "GET", "/seen/orders", None).await?;
            ensure!(seen["count"] == 0, "payment-service got {} orders, though it is not in the scopes", seen["count"]);
        }
        Ok(format!("{} orders delivered to order-processor, a refused one again, none to payment-service", ids.len()))
    }

    /// Publishes orders until one arrives. A new consumer group of Kafka starts at the newest message, so it misses
    /// earlier ones.
    async fn wait_for_consumers(&self) -> Result<()> {
        let id = format!("{}-first", self.run);
        wait_for("an order arrives", DELIVERY_TIMEOUT, async || {
            self.access.ask_json(self.first(), "POST", "/publish", Some(&json!([{ "id": id }]))).await?;
            Ok(self.deliveries().await?.contains_key(&id).then_some(()))
        })
        .await
    }

    async fn deliveries(&self) -> Result<BTreeMap<String, u64>> {
        let mut all = BTreeMap::new();
        for pod in &self.processors {
            let seen = self.access.ask_json(port_of(pod), "GET", "/seen/orders", None).await?;
            for (id, count) in seen["deliveries"].as_object().context("the answer has no deliveries")? {
                *all.entry(id.clone()).or_insert(0) += count.as_u64().unwrap_or(0);
            }
        }
        Ok(all)
    }

    /// Two pods compete for a lock.
    async fn lock(&self) -> Result<String> {
        let (one, two) = (port_of(&self.processors[0]), port_of(&self.processors[1]));
        let path = |step: &str| format!("/lock/till-{}/{step}", self.run);
        let acquire = async |port| -> Result<bool> {
            let answer = self.access.ask_json(port, "POST", &path("acquire"), None).await?;
            Ok(answer["success"] == true)
        };
        let release = async |port| -> Result<bool> {
            let answer = self.access.ask_json(port, "POST", &path("release"), None).await?;
            Ok(answer["status"].as_u64().unwrap_or(0) == 0)
        };
        ensure!(acquire(one).await?, "the first pod cannot acquire a free lock");
        ensure!(!acquire(two).await?, "the second pod acquired the lock of the first");
        ensure!(!release(two).await?, "the second pod released the lock of the first");
        ensure!(release(one).await?, "the first pod cannot release its lock");
        ensure!(acquire(two).await?, "the second pod cannot acquire the released lock");
        ensure!(release(two).await?, "the second pod cannot release its lock");
        Ok("acquired by one pod, refused to the other, acquired by it after the release".into())
    }

    /// Deletes the only pod of payment-service between two activities of a workflow.
    async fn workflow(&self) -> Result<String> {
        let id = format!("settle-{}", self.run);
        let before = self.payment_pod().await?;
        self.access.ask_json(port_of(&before), "POST", &format!("/workflow/{id}/start"), None).await?;
        self.workflow_reaches(&before, &id, |status| status["reserved"] == true).await?;

        let pods = Api::<Pod>::namespaced(self.access.client(), NAMESPACE);
        pods.delete(&before, &DeleteParams::default()).await.with_context(|| format!("delete pod {before}"))?;
        wait_until_ready(&self.access).await?;
        let after = self.payment_pod().await?;
        ensure!(after != before, "pod {before} was not replaced");

        let approve = format!("/workflow/{id}/approve");
        // The new sidecar cannot forward the event until it has the placement table.
        wait_for("the workflow is approved after the restart", WORKFLOW_TIMEOUT, async || {
            self.access.ask_json(port_of(&after), "POST", &approve, None).await.map(Some)
        })
        .await?;
        let done = self.workflow_reaches(&after, &id, |status| status["status"] == "COMPLETED").await?;
        let output: Value = serde_json::from_str(done["output"].as_str().unwrap_or_default())
            .with_context(|| format!("the workflow's result is {done}"))?;
        ensure!(
            output["reserved_by"] == before.as_str() && output["charged_by"] == after.as_str(),
            "the workflow's result is {output}, expected reserved by {before} and charged by {after}"
        );
        Ok(format!("reserved by {before}, pod deleted, charged by {after}"))
    }

    async fn payment_pod(&self) -> Result<String> {
        let mut pods = self.access.pod_names(NAMESPACE, "payment-service").await?;
        pods.pop().context("payment-service has no pod")
    }

    async fn workflow_reaches(&self, pod: &str, id: &str, reached: impl Fn(&Value) -> bool) -> Result<Value> {
        let path = format!("/workflow/{id}");
        let status = wait_for("the workflow makes progress", WORKFLOW_TIMEOUT, async || {
            let status = self.access.ask_json(port_of(pod), "GET", &path, None).await?;
            ensure!(reached(&status) || status["status"] == "FAILED", "it is at {status}");
            Ok(Some(status))
        })
        .await?;
        ensure!(reached(&status), "the workflow failed: {}", status["failure"]);
        Ok(status)
    }
}

/// Prints the result of a check as soon as it is known.
async fn reported(name: &str, check: impl Future<Output = Result<String>>) -> Result<String> {
    let result = check.await;
    say(format!("{name}: {}", if result.is_ok() { "ok" } else { "FAILED" }));
    result
}
