//! Values of the chart that need a running control plane to be tested, and that no other test sets: mTLS off, and an
//! external etcd with a password for upstream's scheduler.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster::access::{Access, Port};
use cluster::control_plane::NAMESPACE as SYSTEM;
use cluster::control_plane::helm::acceptance_values_with;
use cluster::options::Up;
use cluster::{Cluster, wait_for};
use e2e::compat::{change_control_plane, restart_applications, values_file};
use e2e::trial::{Trial, with_namespace};
use programs::cache::Cache;
use programs::conda::ETCD;
use programs::images::Image;
use quickstart::applications::{APPLICATIONS, NAMESPACE, deploy_applications};
use quickstart::test_blocks;
use serde_json::{Value, json};

e2e::tests! {
    NEW_INSTALLATION.chart_defaults().values(|| mtls(false)).about(SERVICES) => [
        every_building_block_works_without_mtls_between_sidecars,
    ],
    EMPTY_CLUSTER.with(&[ExternalEtcd, Upstream119]).about(&[Sentry]) => [
        upstreams_scheduler_uses_an_external_etcd_with_a_password,
    ],
}

const ETCD_IMAGE: &str = "localhost/dapr/etcd:test";
const ETCD_READY: Duration = Duration::from_mins(1);
const PASSWORD: &str = "a password with $(HOME) and 'quotes'";

/// The chart switches mTLS between sidecars only on request.
fn mtls(enabled: bool) -> Value {
    json!({ "global": { "mtls": { "enabled": enabled }, "allowDisruptiveUpgrade": true } })
}

async fn sidecars_have_mtls(access: &Access, enabled: bool) -> Result<()> {
    for (app, _) in APPLICATIONS {
        for pod in access.pods(NAMESPACE, app).await? {
            let containers = pod.spec.iter().flat_map(|spec| &spec.containers);
            let uses_mtls = containers.flat_map(|one| one.args.iter().flatten()).any(|flag| flag == "--enable-mtls");
            ensure!(uses_mtls == enabled, "mTLS of a sidecar of {app}: {uses_mtls}");
        }
    }
    Ok(())
}

async fn every_building_block_works_without_mtls_between_sidecars() -> Result<()> {
    let access = Access::running().await?;
    sidecars_have_mtls(&access, false).await?;
    ensure!(test_blocks(&access).await?, "a building block failed without mTLS");
    let values = values_file(&mtls(true))?;
    change_control_plane(Up { values: vec![values.path().to_owned()], ..Up::default() }).await?;
    restart_applications(&access, &Cluster::current()?).await?;
    sidecars_have_mtls(&access, true).await
}

/// An etcd whose only user is `root`.
struct Etcd<'a> {
    trial: &'a Trial,
}

impl Etcd<'_> {
    fn port(&self) -> Port<'_> {
        Port { namespace: self.trial.namespace, pod: "etcd", number: 2379 }
    }

    async fn start(&self) -> Result<()> {
        let trial = self.trial;
        let program = ETCD.install(&Cache::of_user()?)?.join("etcd");
        trial.cluster.load_image(&Image::of_program(ETCD_IMAGE, "etcd", &program)?)?;
        let flags = [
            "--data-dir=/data",
            "--listen-client-urls=http://0.0.0.0:2379",
            &format!("--advertise-client-urls={}", self.url()),
        ];
        let container = json!({
            "name": "etcd", "image": ETCD_IMAGE, "args": flags, "volumeMounts": [{ "name": "data", "mountPath": "/data" }],
        });
        trial
            .apply(json!({
                "apiVersion": "v1", "kind": "Pod", "metadata": { "name": "etcd", "labels": { "app": "etcd" } },
                "spec": { "containers": [container], "volumes": [{ "name": "data", "emptyDir": {} }] },
            }))
            .await?;
        trial
            .apply(json!({
                "apiVersion": "v1", "kind": "Service", "metadata": { "name": "etcd" },
                "spec": { "selector": { "app": "etcd" }, "ports": [{ "port": 2379 }] },
            }))
            .await?;
        wait_for("etcd is ready", ETCD_READY, async || self.ask("GET", "/health", None).await.map(Some)).await?;
        for (path, body) in [
            ("user/add", json!({ "name": "root", "password": PASSWORD })),
            ("role/add", json!({ "name": "root" })),
            ("user/grant", json!({ "user": "root", "role": "root" })),
            ("enable", json!({})),
        ] {
            self.ask("POST", &format!("/v3/auth/{path}"), Some(&body)).await?;
        }
        let anonymous =
            self.trial.access.ask(self.port(), "POST", "/v3/kv/range", Some(&json!({ "key": "YQ==" }))).await?;
        ensure!(anonymous.status != 200, "etcd needs no password: {}", anonymous.body);
        Ok(())
    }

    fn url(&self) -> String {
        format!("http://etcd.{}.svc:2379", self.trial.namespace)
    }

    async fn ask(&self, method: &str, path: &str, body: Option<&Value>) -> Result<Value> {
        self.trial.access.ask_json(self.port(), method, path, body).await
    }

    async fn keys(&self) -> Result<u64> {
        const METRIC: &str = "etcd_debugging_mvcc_keys_total ";
        let metrics = self.trial.access.ask(self.port(), "GET", "/metrics", None).await?.body;
        let count = metrics.lines().find_map(|line| line.strip_prefix(METRIC));
        count.and_then(|count| count.parse().ok()).with_context(|| format!("etcd has no metric {METRIC}"))
    }
}

async fn upstreams_scheduler_uses_etcd(trial: &Trial) -> Result<()> {
    let etcd = Etcd { trial };
    etcd.start().await?;
    let secret = json!({
        "apiVersion": "v1", "kind": "Secret", "metadata": { "name": "etcd", "namespace": SYSTEM },
        "stringData": { "password": PASSWORD },
    });
    trial.cluster.kubectl(&["create", "namespace", SYSTEM])?;
    trial.cluster.admin().apply(&secret)?;
    let scheduler = json!({
        "etcdEmbed": false, "etcdClientEndpoints": [etcd.url()], "etcdClientUsername": "root",
        "etcdClientPasswordSecret": { "name": "etcd" },
    });
    let file = values_file(&json!({ "dapr": { "dapr_scheduler": scheduler } }))?;
    let values = acceptance_values_with(Some("upstream")).into_iter().chain([file.path().to_owned()]).collect();
    change_control_plane(Up { values, ..Up::default() }).await?;
    deploy_applications(&trial.access, None).await?;
    ensure!(test_blocks(&trial.access).await?, "a building block failed with an external etcd");
    let keys = etcd.keys().await?;
    ensure!(keys > 0, "the scheduler stored nothing in the external etcd");
    Ok(())
}

async fn upstreams_scheduler_uses_an_external_etcd_with_a_password() -> Result<()> {
    with_namespace("compat-etcd", upstreams_scheduler_uses_etcd).await
}
