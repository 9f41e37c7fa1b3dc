//! The API server does not answer for 10 s while 25 unmodified sidecars start. No sidecar exits.
//!
//! A node needs more than 10 s to start 25 sidecars. So they start before the outage, until each waits for the token
//! that its request for a certificate needs. Then the test suspends the API server and creates a file on the nodes, and
//! all sidecars get their tokens and request their certificates at once.
//!
//! A sidecar requests a certificate five times, for 2.9 s each, and then exits. So the first ones have less than 5 s
//! left when the API server answers again. Sidecars that have their certificates continue their start, which takes
//! processor time from the others: with 50 sidecars on two processors some got no certificate in time.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster::access::Access;
use cluster::nodes::{CONTROL_PLANE, Nodes};
use cluster::pods::{container_statuses, is_ready_with_sidecar, restarts};
use cluster::process::Suspended;
use cluster::scrape::Scrape;
use cluster::{control_plane, wait_for};
use e2e::trial::{App, Trial, namespace_is_gone, with_namespace};
use k8s_openapi::api::core::v1::Pod;
use programs::cache::Cache;
use programs::images::Image;
use programs::progress::say;
use programs::upstream::{Part, V1_18};
use serde_json::json;
use tokio::time::{Instant, sleep_until};

e2e::tests! {
    WHOLE_CONTROL_PLANE.with(&[Daprd]).timed().about(&[Operator, Sentry]) => [
        no_sidecar_exits_while_the_api_server_is_away_for_ten_seconds,
    ],
}

const NAMESPACE: &str = "outage";
const APP: &str = "waiting";
const SIDECARS: usize = 25;
const OUTAGE: Duration = Duration::from_secs(10);
/// Time limit for all pods.
const TIMEOUT: Duration = Duration::from_mins(8);
const IMAGE: &str = "localhost/compat/gated-daprd:1.18";
/// Starts the unmodified daprd, which reads its token from a pipe. The pipe is empty until the file exists.
const GATE: &str = r#"#!/bash
exec 3< <(
    until [[ -e /gate/open ]]; do /sleep 0.5; done
    printf %s "$(</var/run/secrets/dapr.io/sentrytoken/token)"
)
DAPR_SENTRY_TOKEN_FILE=/dev/fd/3 exec /daprd.real "$@"
"#;
/// daprd logs this line before it reads its token.
const NEEDS_TOKEN: &str = "Fetching initial identity";

/// Sums over all replicas of sentry.
#[derive(Debug, Clone, Copy)]
struct Counts {
    requested: f64,
    signed: f64,
    transient_failures: f64,
}

impl Counts {
    /// Reads the metrics from the pods directly, because the API server may not answer.
    fn read(nodes: &Nodes, sentry: &[String]) -> Result<Self> {
        let mut all = Scrape::default();
        for address in sentry {
            let url = format!("http://{address}:{}/metrics", control_plane::METRICS_PORT);
            all = all
                .with(Scrape::of(&nodes.run(CONTROL_PLANE, &["curl", "--silent", "--fail", "--max-time", "5", &url])?));
        }
        let sum = |name: &str| all.sum(name).unwrap_or(0.0);
        Ok(Self {
            requested: sum("dapr_sentry_cert_sign_request_received_total"),
            signed: sum("dapr_sentry_cert_sign_success_total"),
            transient_failures: sum("dapr_sentry_transient_failures_total"),
        })
    }
}

struct Outage<'a> {
    trial: &'a Trial,
    nodes: Nodes,
    /// Folder on the nodes for the file `open`.
    gate: String,
}

impl<'a> Outage<'a> {
    fn prepare(trial: &'a Trial) -> Result<Self> {
        let folder = tempfile::tempdir()?;
        let script = folder.path().join("daprd");
        std::fs::write(&script, GATE)?;
        let daprd = V1_18.build(&Cache::of_user()?, Part::Daprd)?.join("daprd");
        let mut image = Image::of_program(IMAGE, "bash", Path::new("/bin/bash"))?;
        image = image.file("/sleep", "/bin/sleep").file("/daprd", &script).file("/daprd.real", daprd);
        image.entrypoint = "/daprd".into();
        trial.cluster.load_image(&image)?;
        Ok(Self { trial, nodes: trial.cluster.nodes()?, gate: format!("/tmp/gate-{}", rand::random::<u32>()) })
    }

    /// Creates the pods, and waits until all sidecars need their tokens.
    async fn start_sidecars(&self) -> Result<()> {
        let app = App::new(APP)
            .replicas(SIDECARS)
            .annotated("dapr.io/sidecar-image", IMAGE)
            .annotated("dapr.io/sidecar-cpu-request", "1m")
            .annotated("dapr.io/volume-mounts", "gate:/gate")
            // The sidecars answer no probe before the outage.
            .annotated("dapr.io/sidecar-liveness-probe-delay-seconds", "900");
        let mut deployment = app.deployment();
        let volume = json!({ "name": "gate", "hostPath": { "path": self.gate, "type": "DirectoryOrCreate" } });
        deployment["spec"]["template"]["spec"]["volumes"] = json!([volume]);
        self.trial.apply(deployment).await?;
        wait_for(&format!("{SIDECARS} sidecars need their tokens"), TIMEOUT, async || {
            let pods = self.pods().await?;
            ensure!(pods.len() == SIDECARS, "there are {} pods", pods.len());
            for pod in &pods {
                let sidecar = self.trial.sidecar_of(pod);
                ensure!(sidecar.logged(NEEDS_TOKEN).await? > 0, "{} is still starting", sidecar.pod);
            }
            Ok(Some(()))
        })
        .await
    }

    async fn pods(&self) -> Result<Vec<Pod>> {
        self.trial.access.pods(self.trial.namespace, APP).await
    }

    async fn addresses_of_sentry(&self) -> Result<Vec<String>> {
        let pods = self.trial.access.pods(control_plane::NAMESPACE, "dapr-sentry").await?;
        let addresses: Vec<_> = pods.into_iter().filter_map(|pod| pod.status?.pod_ip).collect();
        ensure!(!addresses.is_empty(), "sentry has no pod with an address");
        Ok(addresses)
    }

    /// Suspends the API server, and lets the sidecars start meanwhile. Returns the counts at the start and at the end.
    async fn suspend_api_server(&self, sentry: &[String]) -> Result<[Counts; 2]> {
        let api_server = self.trial.cluster.api_server_processes()?;
        let before = Counts::read(&self.nodes, sentry)?;
        let began = Instant::now();
        let suspended = Suspended::suspend(api_server)?;
        self.nodes.run_on_all(&["install", "-D", "/dev/null", &format!("{}/open", self.gate)])?;
        sleep_until(began + OUTAGE).await;
        let after = Counts::read(&self.nodes, sentry)?;
        drop(suspended);
        say(format!("the API server did not answer for {:.1} s", began.elapsed().as_secs_f64()));
        Ok([before, after])
    }

    async fn wait_until_ready(&self) -> Result<Vec<Pod>> {
        wait_for(&format!("{SIDECARS} sidecars are ready"), TIMEOUT, async || {
            let pods = self.pods().await?;
            let ready = pods.iter().filter(|pod| is_ready_with_sidecar(pod)).count();
            let restarts: i32 = pods.iter().map(restarts).sum();
            ensure!(ready == SIDECARS, "{ready} are ready, containers were restarted {restarts} times");
            Ok(Some(pods))
        })
        .await
    }

    /// Describes the exit of each restarted container of a pod, with the end of its log.
    fn exits(&self, pod: &Pod) -> Result<String> {
        let name = pod.metadata.name.as_deref().context("a pod has no name")?;
        let mut exits = Vec::new();
        for status in container_statuses(pod).filter(|status| status.restart_count > 0) {
            let exit = status.last_state.as_ref().and_then(|state| state.terminated.as_ref());
            let exit = exit.map(|exit| (exit.exit_code, exit.reason.as_deref().unwrap_or_default()));
            let log = ["logs", "-n", self.trial.namespace, name, "-c", status.name.as_str(), "--previous", "--tail=8"];
            let log = self.trial.cluster.kubectl(&log)?;
            exits.push(format!("{name}, {}, exit code and reason {exit:?}:\n{log}", status.name));
        }
        Ok(exits.join("\n"))
    }

    async fn control_plane_restarts(&self) -> Result<i32> {
        Ok(control_plane::pods(&self.trial.access).await?.iter().map(|pod| pod.restarts).sum())
    }

    async fn run(&self) -> Result<()> {
        self.start_sidecars().await?;
        let sentry = self.addresses_of_sentry().await?;
        let restarts_before = self.control_plane_restarts().await?;
        let [before, after] = self.suspend_api_server(&sentry).await?;
        let began = Instant::now();
        let requests = after.requested - before.requested;
        let failures = after.transient_failures - before.transient_failures;
        say(format!("during the outage sentry got {requests} requests and counted {failures} transient failures"));
        #[expect(clippy::cast_precision_loss, reason = "25")]
        let sidecars = SIDECARS as f64;
        // In this time each sidecar makes four requests, or three if it gets its token late.
        ensure!(requests >= 3.0 * sidecars, "sentry got only {requests} requests during the outage");
        ensure!((after.signed - before.signed).abs() < 0.5, "sentry signed a certificate without the API server");
        wait_for("sentry signs all certificates", TIMEOUT, async || {
            let signed = Counts::read(&self.nodes, &sentry)?.signed - before.signed;
            ensure!(signed >= sidecars, "it signed {signed}");
            Ok(Some(()))
        })
        .await?;
        say(format!("sentry had signed all certificates {:.1} s after the outage", began.elapsed().as_secs_f64()));
        let pods = self.wait_until_ready().await?;
        say(format!("all sidecars were ready {:.1} s after the outage", began.elapsed().as_secs_f64()));
        let exits = pods.iter().filter(|pod| restarts(pod) > 0).map(|pod| self.exits(pod));
        let exits = exits.collect::<Result<Vec<_>>>()?;
        ensure!(exits.is_empty(), "containers of {} pods exited:\n{}", exits.len(), exits.join("\n"));
        ensure!(self.control_plane_restarts().await? == restarts_before, "a service of the control plane restarted");
        Ok(())
    }
}

async fn no_sidecar_exits_while_the_api_server_is_away_for_ten_seconds() -> Result<()> {
    with_namespace(NAMESPACE, async |trial| Outage::prepare(trial)?.run().await).await?;
    // The end of so many pods would delay the pods of the next test.
    namespace_is_gone(&Access::running().await?, NAMESPACE).await
}
