//! Runs the services of the control plane as plain processes beside an API server without pods.
//!
//! Flags and environment variables come from the rendered chart. Each service gets what a kubelet would provide: a
//! kubeconfig with the token of its service account, a token for sentry that is bound to its (pending) pod, and the
//! trust anchors. The API server cannot reach the webhooks, because there is no proxy for Services.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use programs::command::output;
use programs::progress::say;
use serde::Deserialize;
use serde_json::Value;

use crate::api_server::{API_PORT, Admin};
use crate::control_plane::helm::{Chart, NAMESPACE};
use crate::control_plane::images::Binaries;
use crate::http::{self, LOOPBACK};
use crate::processes::{Processes, Program};
use crate::scrape::Scrape;
use crate::state::State;
use crate::wait_until;

/// In the order of starting. Each service has its own ports for health and metrics.
const SERVICES: [Service; 4] = [
    Service { name: "sentry", health: 18_081, metrics: 19_091 },
    Service { name: "operator", health: 18_082, metrics: 19_092 },
    Service { name: "placement", health: 18_083, metrics: 19_093 },
    Service { name: "injector", health: 18_084, metrics: 19_094 },
];
/// Default port of sentry.
const SENTRY_PORT: u16 = 50_001;
/// Mount path of the trust anchors in the chart.
const ANCHORS: &str = "/var/run/secrets/dapr.io/tls";
const READY: Duration = Duration::from_mins(1);

#[derive(Debug, Clone, Copy)]
struct Service {
    name: &'static str,
    health: u16,
    metrics: u16,
}

/// Writes the Helm values for plain processes.
pub fn values(state: &State) -> Result<PathBuf> {
    let text =
        format!("global:\n  mtls:\n    sentryAddress: {LOOPBACK}:{SENTRY_PORT}\n  scheduler:\n    enabled: false\n");
    state.write("services/values.yaml", text)
}

/// Creates the objects of the chart, and starts the services.
pub fn start(chart: &Chart, admin: &Admin, binaries: &Binaries, state: &State) -> Result<()> {
    say("creating the objects of the chart");
    chart.install_objects()?;
    let rendered = chart.render()?;
    let processes = Processes::of(state)?;
    for service in SERVICES {
        say(format!("starting {}", service.name));
        let container = Container::find(&rendered, service.name)?;
        let provided = Provided::create(service.name, &container, admin, state)?;
        let program = program(service, &container, &provided, binaries);
        // `up` applies new programs and values.
        processes.stop(service.name)?;
        processes.start_server(&program, service.health, "/healthz", 200)?;
    }
    say("the control plane is ready, but the API server does not call its webhooks");
    Ok(())
}

/// Returns the metrics of each service by its name.
pub fn scrape() -> Result<BTreeMap<&'static str, Scrape>> {
    let scrape =
        |Service { name, metrics, .. }| Ok((name, Scrape::of(&http::get(LOOPBACK, metrics, "/metrics")?.body)));
    SERVICES.into_iter().map(scrape).collect()
}

/// A container in the rendered chart.
#[derive(Debug)]
struct Container {
    account: String,
    args: Vec<String>,
    env: Vec<Value>,
}

impl Container {
    fn find(rendered: &str, name: &str) -> Result<Self> {
        for document in serde_yaml::Deserializer::from_str(rendered) {
            let value = Value::deserialize(document).context("understand the rendered chart")?;
            let pod = &value["spec"]["template"]["spec"];
            let container = &pod["containers"][0];
            if container["command"][0] == format!("/{name}") {
                let texts = container["args"].as_array().into_iter().flatten();
                return Ok(Self {
                    account: pod["serviceAccountName"].as_str().unwrap_or("default").to_owned(),
                    args: texts.filter_map(|text| text.as_str().map(str::to_owned)).collect(),
                    env: container["env"].as_array().cloned().unwrap_or_default(),
                });
            }
        }
        bail!("the rendered chart has no workload that runs /{name}")
    }
}

/// Files and names that a kubelet would provide.
#[derive(Debug)]
struct Provided {
    pod: String,
    kubeconfig: PathBuf,
    sentry_token: PathBuf,
    anchors: PathBuf,
}

impl Provided {
    fn create(name: &str, container: &Container, admin: &Admin, state: &State) -> Result<Self> {
        let pod = pending_pod(&container.account, admin)?;
        let api_token = token(&container.account, admin, &[])?;
        let authority = std::fs::read(state.path("pki/ca.crt")).context("read the cluster's CA")?;
        let kubeconfig = format!(
            "apiVersion: v1\nkind: Config\ncurrent-context: c\n\
             clusters: [{{name: c, cluster: {{server: 'https://{LOOPBACK}:{API_PORT}', certificate-authority-data: {}}}}}]\n\
             users: [{{name: c, user: {{token: '{api_token}'}}}}]\n\
             contexts: [{{name: c, context: {{cluster: c, user: c, namespace: {NAMESPACE}}}}}]\n",
            STANDARD.encode(authority)
        );
        let folder = PathBuf::from("services").join(name);
        let anchors = state.folder(folder.join("tls"))?;
        let mut sentry_token = String::new();
        if name != "sentry" {
            sentry_token = token_for_sentry(&container.account, &pod, admin)?;
            state.write(folder.join("tls/ca.crt"), trust_anchors(admin)?)?;
        }
        Ok(Self {
            pod,
            kubeconfig: state.write_secret(folder.join("kubeconfig"), kubeconfig)?,
            sentry_token: state.write_secret(folder.join("token"), sentry_token)?,
            anchors,
        })
    }
}

fn program(service: Service, container: &Container, provided: &Provided, binaries: &Binaries) -> Program {
    let anchors = provided.anchors.display().to_string();
    let mut program = Program::new(service.name, binaries.path(service.name))
        .env("KUBECONFIG", provided.kubeconfig.display().to_string())
        // This check is meant for containers. Here the services run as the current user.
        .env("DAPR_UNSAFE_SKIP_CONTAINER_UID_GID_CHECK", "true");
    if service.name != "sentry" {
        program = program.env("DAPR_SENTRY_TOKEN_FILE", provided.sentry_token.display().to_string());
    }
    for variable in &container.env {
        let name = variable["name"].as_str().unwrap_or_default();
        let value = match variable["valueFrom"]["fieldRef"]["fieldPath"].as_str() {
            Some("metadata.namespace") => NAMESPACE.to_owned(),
            Some("metadata.name") => provided.pod.clone(),
            Some(_) => LOOPBACK.to_owned(),
            None => variable["value"].as_str().unwrap_or_default().replace(ANCHORS, &anchors),
        };
        program = program.env(name, value);
    }
    let mut args: Vec<String> = without_ports(&container.args).map(|text| text.replace(ANCHORS, &anchors)).collect();
    for (name, value) in &program.env {
        // The kubelet also replaces variables in arguments.
        for arg in &mut args {
            *arg = arg.replace(&format!("$({name})"), value);
        }
    }
    args.push(format!("--healthz-port={}", service.health));
    args.push(format!("--metrics-port={}", service.metrics));
    program.args(args)
}

/// Omits the flags for the ports of health and metrics, which would conflict between the services.
fn without_ports(args: &[String]) -> impl Iterator<Item = &str> {
    let is_port = |text: &str| ["--metrics-port", "--healthz-port"].contains(&text);
    args.iter().enumerate().filter_map(move |(index, text)| {
        let is_value = index > 0 && is_port(&args[index - 1]);
        let joined = text.split_once('=').is_some_and(|(flag, _)| is_port(flag));
        (!is_value && !joined && !is_port(text)).then_some(text.as_str())
    })
}

/// Returns the pod that the controllers created for the workload. It stays pending, because there is no node.
fn pending_pod(account: &str, admin: &Admin) -> Result<String> {
    let names = "jsonpath={range .items[*]}{.spec.serviceAccountName} {.metadata.name}{'\\n'}{end}";
    let mut found = None;
    wait_until(READY, || {
        let list = output(admin.kubectl().args(["get", "pods", "-n", NAMESPACE, "-o", names])).unwrap_or_default();
        found = list.lines().find_map(|line| line.strip_prefix(&format!("{account} ")).map(str::to_owned));
        found.is_some()
    });
    found.with_context(|| format!("the controllers created no pod with service account {account}"))
}

fn token(account: &str, admin: &Admin, more: &[&str]) -> Result<String> {
    let mut kubectl = admin.kubectl();
    kubectl.args(["create", "token", account, "-n", NAMESPACE, "--duration=24h"]).args(more);
    Ok(output(&mut kubectl)?.trim().to_owned())
}

/// Returns the token that a kubelet would mount into the pod of a service.
pub fn token_for_sentry(account: &str, pod: &str, admin: &Admin) -> Result<String> {
    let bound = ["--bound-object-kind=Pod", &format!("--bound-object-name={pod}"), &audience(admin)?];
    token(account, admin, &bound)
}

/// Returns the audience of tokens for sentry, which is sentry's SPIFFE ID.
fn audience(admin: &Admin) -> Result<String> {
    let path = "jsonpath={.spec.mtls.controlPlaneTrustDomain}";
    let domain = output(admin.kubectl().args(["get", "configuration", "daprsystem", "-n", NAMESPACE, "-o", path]))?;
    let domain = if domain.is_empty() { "cluster.local" } else { &domain };
    Ok(format!("--audience=spiffe://{domain}/ns/{NAMESPACE}/dapr-sentry"))
}

fn trust_anchors(admin: &Admin) -> Result<String> {
    let mut anchors = String::new();
    wait_until(READY, || {
        let get = ["get", "configmap", "dapr-trust-bundle", "-n", NAMESPACE, "-o", "jsonpath={.data.ca\\.crt}"];
        anchors = output(admin.kubectl().args(get)).unwrap_or_default();
        !anchors.is_empty()
    });
    if anchors.is_empty() {
        bail!("ConfigMap {NAMESPACE}/dapr-trust-bundle has no ca.crt: sentry has not stored its bundle");
    }
    Ok(anchors)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn port_flags_with_equals_sign_or_space_are_omitted() {
        let args: Vec<String> =
            ["--a", "1", "--metrics-port", "9090", "--healthz-port=8080", "--b"].map(String::from).into();
        assert_eq!(without_ports(&args).collect::<Vec<_>>(), ["--a", "1", "--b"]);
    }

    #[test]
    fn a_service_is_found_by_its_command() {
        let rendered =
            "spec: {template: {spec: {serviceAccountName: s, containers: [{command: [/sentry], args: [--x]}]}}}\n";
        let container = Container::find(rendered, "sentry").unwrap();
        assert_eq!((container.account.as_str(), container.args.as_slice()), ("s", ["--x".to_owned()].as_slice()));
        assert!(Container::find(rendered, "operator").is_err());
    }
}
