//! A real Prometheus scrapes the cluster as the chart's PodMonitors say, and evaluates its alerts and dashboards.
//!
//! Prometheus runs on this machine, and reaches the pods through the API server.

use std::fmt::Write as _;
use std::fs;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use cluster::access::Access;
use cluster::control_plane::helm::{RELEASE, acceptance_values};
use cluster::{Cluster, control_plane, http, wait_for};
use e2e::compat::restart_applications;
use e2e::traffic::calls::Caller;
use programs::cache::Cache;
use programs::command::output;
use programs::conda::PROMETHEUS;
use programs::ours::chart_folder;
use programs::progress::say;
use quickstart::applications::{APPLICATIONS, NAMESPACE, port_of};
use serde::Deserialize as _;
use serde_json::{Value, json};
use tempfile::TempDir;
use testkit::process::Process;

e2e::tests! {
    NEW_INSTALLATION.with(&[PrometheusServer]).in_series("first revision").about(SERVICES) => [
        dashboards_have_data_and_alerts_are_quiet_until_a_pod_gets_no_sidecar,
    ],
}

const TIMEOUT: Duration = Duration::from_secs(90);
const VALUES: &str = r#"global.prometheus={"podMonitor":{"enabled":true},"dashboards":{"enabled":true},
    "alerts":{"enabled":true,"runbookBaseUrl":"https://git.example/dapr"}}"#;
/// They have a series for each such pod or app, so a healthy cluster has only their descriptions.
const WITHOUT_SERIES: [&str; 3] =
    ["dapr_operator_pods_without_sidecar", "dapr_operator_stranded_sidecars", "dapr_scheduler_jobs_without_sidecar"];
/// Only a sentry with an external issuer has these. `compat_external_issuer` reads them through `kubectl dapr check`.
const OF_EXTERNAL_ISSUERS: [&str; 3] =
    ["dapr_sentry_issuer_problem", "dapr_sentry_issuer_remaining_seconds", "dapr_sentry_issuer_renewal_seconds"];

async fn dashboards_have_data_and_alerts_are_quiet_until_a_pod_gets_no_sidecar() -> Result<()> {
    let (access, cluster) = (Access::running().await?, Cluster::current()?);
    let objects = monitoring_objects(&cluster)?;
    let prometheus = Prometheus::start(&cluster, &objects)?;
    let scraped = wait_for("every pod is scraped", TIMEOUT, async || prometheus.scrapes(&access).await.map(Some)).await;
    scraped.with_context(|| prometheus.process.log())?;

    // New pods give the injector, sentry and placement something to do.
    restart_applications(&access, &cluster).await?;
    let load = Caller::of(access.clone()).await?;
    load.start(5).await?;
    load.start_reminder().await?;
    let shown = wait_for("every query has data", TIMEOUT, async || {
        // A rate needs a counter that rises between two scrapes.
        run_workflow(&access).await?;
        prometheus.shows(&objects).await.map(Some)
    })
    .await;
    let quiet = wait_for("no alert is due", TIMEOUT, async || prometheus.is_quiet().await.map(Some)).await;
    load.stop_reminder().await?;
    load.stop().await?;
    say(shown?);
    quiet?;

    // The administrator's pods get no sidecar. A single one is enough for the alert.
    let pod = ["run", "unlisted", "--image=none", "--annotations=dapr.io/enabled=true", "--dry-run=server"];
    cluster.kubectl(&[&pod[..], &["--namespace", NAMESPACE]].concat())?;
    let alert = wait_for("the alert fires", TIMEOUT, async || {
        let alerts = prometheus.get("alerts").await?;
        Ok(items(&alerts["alerts"]).find(|alert| alert["state"] == "firing").cloned())
    })
    .await?;
    let runbook = "https://git.example/dapr/docs/monitoring.md#daprpodswithoutsidecar";
    ensure!(alert["annotations"]["runbook_url"] == runbook, "{alert}");
    Ok(())
}

async fn run_workflow(access: &Access) -> Result<()> {
    let pod = access.pod_names(NAMESPACE, "payment-service").await?.pop().context("payment-service has no pod")?;
    let id = format!("monitored-{}", rand::random::<u64>());
    for step in ["start", "approve"] {
        access.ask_json(port_of(&pod), "POST", &format!("/workflow/{id}/{step}"), None).await?;
    }
    Ok(())
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn of_kind<'a>(objects: &'a [Value], kind: &'a str) -> impl Iterator<Item = &'a Value> {
    objects.iter().filter(move |object| object["kind"] == kind)
}

fn monitoring_objects(cluster: &Cluster) -> Result<Vec<Value>> {
    let mut helm = cluster.helm();
    helm.args(["template", RELEASE]).arg(chart_folder()).args(["--namespace", control_plane::NAMESPACE]);
    helm.args(["--show-only=templates/monitoring.yaml", "--set-json", VALUES]);
    for file in acceptance_values() {
        helm.arg("--values").arg(file);
    }
    serde_yaml::Deserializer::from_str(&output(&mut helm)?).map(|document| Ok(Value::deserialize(document)?)).collect()
}

/// What the Prometheus Operator makes of a PodMonitor, but with the API server's proxy as the address.
fn scrape_config(monitor: &Value, server: &str) -> Value {
    let spec = &monitor["spec"];
    let labels = spec["selector"]["matchLabels"].as_object().into_iter().flatten();
    let sets = items(&spec["selector"]["matchExpressions"]).map(|set| {
        let values: Vec<_> = items(&set["values"]).map(text).collect();
        format!("{} {} ({})", text(&set["key"]), text(&set["operator"]).to_lowercase(), values.join(","))
    });
    let selector: Vec<_> = labels.map(|(key, value)| format!("{key}={}", text(value))).chain(sets).collect();
    let is_everywhere = spec["namespaceSelector"]["any"] == true;
    let namespaces = if is_everywhere { json!([]) } else { json!([monitor["metadata"]["namespace"]]) };
    let tls = json!({ "ca_file": "ca.crt", "cert_file": "admin.crt", "key_file": "admin.key" });
    let [namespace, pod, port_name, port] =
        ["namespace", "pod_name", "pod_container_port_name", "pod_container_port_number"]
            .map(|name| format!("__meta_kubernetes_{name}"));
    json!({
        "job_name": monitor["metadata"]["name"], "scheme": "https", "tls_config": tls,
        "kubernetes_sd_configs": [{
            "role": "pod", "api_server": server, "tls_config": tls,
            "namespaces": { "names": namespaces }, "selectors": [{ "role": "pod", "label": selector.join(",") }],
        }],
        "relabel_configs": [
            { "action": "keep", "source_labels": [port_name], "regex": spec["podMetricsEndpoints"][0]["port"] },
            { "target_label": "namespace", "source_labels": [namespace] },
            { "target_label": "pod", "source_labels": [pod] },
            { "target_label": "instance", "source_labels": ["__address__"] },
            { "target_label": "__address__", "replacement": server.trim_start_matches("https://") },
            {
                "target_label": "__metrics_path__", "source_labels": [namespace, pod, port], "regex": "(.+);(.+);(.+)",
                "replacement": "/api/v1/namespaces/${1}/pods/${2}:${3}/proxy/metrics",
            },
        ],
    })
}

/// The metrics in a query, each with its matchers.
fn selectors(query: &str) -> Vec<&str> {
    let is_name = |c: char| c.is_ascii_alphanumeric() || c == '_';
    let starts = ["dapr_", "etcd_", "process_"].into_iter().flat_map(|prefix| query.match_indices(prefix));
    let selector = |(start, _): (usize, _)| {
        let rest = &query[start..];
        let name = rest.find(|c| !is_name(c)).unwrap_or(rest.len());
        let end = if rest[name..].starts_with('{') { rest.find('}')? + 1 } else { name };
        // `process_status` is a label.
        (!query[..start].ends_with(is_name) && &rest[..name] != "process_status").then_some(&rest[..end])
    };
    starts.filter_map(selector).collect()
}

struct Prometheus {
    process: Process,
    port: u16,
    _folder: TempDir,
}

impl Prometheus {
    fn start(cluster: &Cluster, objects: &[Value]) -> Result<Self> {
        let folder = tempfile::tempdir()?;
        let kubeconfig = cluster.kubectl(&["config", "view", "--minify", "--flatten", "--output=json"])?;
        let kubeconfig: Value = serde_json::from_str(&kubeconfig)?;
        let (api, admin) = (&kubeconfig["clusters"][0]["cluster"], &kubeconfig["users"][0]["user"]);
        for (file, content) in [
            ("ca.crt", &api["certificate-authority-data"]),
            ("admin.crt", &admin["client-certificate-data"]),
            ("admin.key", &admin["client-key-data"]),
        ] {
            fs::write(folder.path().join(file), BASE64_STANDARD.decode(text(content))?)?;
        }
        let rules = of_kind(objects, "PrometheusRule").next().context("the chart has no alerts")?;
        fs::write(folder.path().join("alerts.yaml"), rules["spec"].to_string())?;
        let jobs = of_kind(objects, "PodMonitor").map(|monitor| scrape_config(monitor, text(&api["server"])));
        let config = json!({
            "global": { "scrape_interval": "4s", "evaluation_interval": "4s" },
            "rule_files": ["alerts.yaml"],
            "scrape_configs": jobs.collect::<Vec<_>>(),
        });
        fs::write(folder.path().join("prometheus.yml"), config.to_string())?;
        let port = testkit::free_port();
        let mut command = Command::new(PROMETHEUS.install(&Cache::of_user()?)?.join("prometheus"));
        command.arg(format!("--web.listen-address=127.0.0.1:{port}")).current_dir(folder.path());
        Ok(Self { process: Process::start(&mut command, folder.path()), port, _folder: folder })
    }

    async fn get(&self, path: &str) -> Result<Value> {
        let url = format!("http://127.0.0.1:{}/api/v1/{path}", self.port);
        let answer = http::request("GET", &url, String::new()).await?;
        ensure!(answer.status == 200, "{}", answer.body);
        Ok(serde_json::from_str::<Value>(&answer.body)?["data"].take())
    }

    /// The series of an instant query whose value is a number.
    async fn query(&self, query: &str) -> Result<Vec<Value>> {
        let mut path = "query?query=".to_owned();
        query.bytes().try_for_each(|byte| write!(path, "%{byte:02X}"))?;
        let data = self.get(&path).await.with_context(|| query.to_owned())?;
        let is_number = |series: &&Value| text(&series["value"][1]).parse().is_ok_and(f64::is_finite);
        Ok(items(&data["result"]).filter(is_number).cloned().collect())
    }

    async fn scrapes(&self, access: &Access) -> Result<()> {
        let mut pods: Vec<_> = control_plane::pods(access).await?.into_iter().map(|pod| pod.name).collect();
        for (app, _) in APPLICATIONS {
            pods.extend(access.pod_names(NAMESPACE, app).await?);
        }
        let targets = self.get("targets?state=active").await?;
        for pod in pods {
            let own = items(&targets["activeTargets"]).filter(|target| target["labels"]["pod"] == pod);
            let states: Vec<_> = own.map(|target| (text(&target["health"]), text(&target["lastError"]))).collect();
            ensure!(states == [("up", "")], "{pod}: {states:?}");
        }
        Ok(())
    }

    /// The selectors of a query that match nothing. With them, `or` and `>` would hide a wrong name or label.
    async fn unknown(&self, query: &str) -> Result<Vec<String>> {
        let mut unknown = Vec::new();
        for selector in selectors(query).into_iter().filter(|selector| !OF_EXTERNAL_ISSUERS.contains(selector)) {
            let name = selector.split('{').next().unwrap_or_default();
            let exists = if WITHOUT_SERIES.contains(&name) {
                self.get(&format!("metadata?metric={name}")).await?.get(name).is_some()
            } else {
                !self.query(selector).await?.is_empty()
            };
            unknown.extend((!exists).then(|| format!("{selector} does not exist")));
        }
        Ok(unknown)
    }

    /// Fails unless the alerts' metrics exist and every query of the dashboards has data. Returns what the panels show.
    async fn shows(&self, objects: &[Value]) -> Result<String> {
        let (mut faults, mut shown) = (Vec::new(), String::new());
        for rule in self.rules().await? {
            faults.extend(self.unknown(text(&rule["query"])).await?);
        }
        let files = of_kind(objects, "ConfigMap").filter_map(|map| map["data"].as_object()?.values().next());
        let dashboards: Vec<Value> = files.map(|file| serde_json::from_str(text(file))).collect::<Result<_, _>>()?;
        ensure!(dashboards.len() == 2, "the chart has {} dashboards", dashboards.len());
        for dashboard in &dashboards {
            let variables = self.variables(dashboard).await?;
            for panel in items(&dashboard["panels"]) {
                for target in items(&panel["targets"]) {
                    let query = expand(text(&target["expr"]), &variables);
                    faults.extend(self.unknown(&query).await?);
                    let lines = self.query(&query).await?;
                    let lines: Vec<_> = lines.iter().map(|line| legend(text(&target["legendFormat"]), line)).collect();
                    let panel = format!("{}: {lines:?}", text(&panel["title"]));
                    writeln!(shown, "{panel}")?;
                    faults.extend((lines.is_empty() || panel.contains("{{")).then(|| format!("{panel} of {query}")));
                }
            }
        }
        ensure!(faults.is_empty(), "{faults:#?}");
        Ok(shown)
    }

    /// The variables of a dashboard, with all of their values selected.
    async fn variables(&self, dashboard: &Value) -> Result<Vec<(String, String)>> {
        let mut variables = vec![("$__rate_interval".to_owned(), "5m".to_owned())];
        for variable in items(&dashboard["templating"]["list"]).filter(|variable| variable["type"] == "query") {
            let query = expand(text(&variable["query"]), &variables);
            let arguments = query.strip_prefix("label_values(").and_then(|rest| rest.strip_suffix(')'));
            let (selector, label) = arguments.and_then(|both| both.rsplit_once(", ")).context("no `label_values`")?;
            let series = self.query(&format!("count by ({label}) ({selector})")).await?;
            let values: Vec<_> = series.iter().filter_map(|series| series["metric"][label].as_str()).collect();
            ensure!(!values.is_empty(), "{query} has no values");
            variables.push((format!("${}", text(&variable["name"])), values.join("|")));
        }
        Ok(variables)
    }

    async fn rules(&self) -> Result<Vec<Value>> {
        let data = self.get("rules").await?;
        let rules: Vec<_> = items(&data["groups"]).flat_map(|group| items(&group["rules"])).cloned().collect();
        ensure!(rules.len() > 20, "Prometheus has {} rules", rules.len());
        Ok(rules)
    }

    /// Fails if an alert has fired, or would if its condition lasted.
    async fn is_quiet(&self) -> Result<()> {
        for rule in self.rules().await? {
            // The disk is that of this machine, which also compiles.
            let is_quiet = rule["state"] == "inactive" || rule["name"] == "DaprPlacementDiskSlow";
            ensure!(rule["health"] == "ok" && is_quiet, "{rule}");
        }
        let fired = self.query(r#"count_over_time(ALERTS{alertstate="firing"}[1h])"#).await?;
        ensure!(fired.is_empty(), "{fired:?}");
        Ok(())
    }
}

fn expand(query: &str, variables: &[(String, String)]) -> String {
    variables.iter().fold(query.to_owned(), |query, (name, value)| query.replace(name, value))
}

/// Legend and value of a series. The placeholder of a missing label stays.
fn legend(format: &str, series: &Value) -> String {
    let labels = series["metric"].as_object().into_iter().flatten();
    let labels: Vec<_> = labels.map(|(label, value)| (format!("{{{{{label}}}}}"), text(value).to_owned())).collect();
    format!("{} = {}", expand(format, &labels), text(&series["value"][1]))
}
