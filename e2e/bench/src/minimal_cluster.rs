//! A real API server with etcd and a sentry, for measurements of services that need them.

use std::fs;

use anyhow::{Context, Result};
use cluster::api_server::Admin;
use cluster::api_server::temporary::TemporaryApiServer;
use cluster::control_plane::helm::NAMESPACE as CONTROL_PLANE;
use cluster::http::LOOPBACK;
use cluster::scrape::Scrape;
use futures::{StreamExt as _, TryStreamExt as _};
use http::Request;
use programs::command::output;
use programs::ours::chart_folder;
use serde_json::{Value, json};
use tokio::runtime::{Builder, Runtime};

use crate::object::Object;
use crate::server::{Server, ServerCommand};
use crate::sides::{Programs, Side};
use crate::{pods, tls};

/// Services that can be measured.
const SERVICES: [&str; 4] = ["operator", "injector", "placement", "scheduler"];
/// Objects that are written to the API server at the same time.
const AT_ONCE: usize = 64;

/// Stops its processes when dropped.
pub struct Cluster {
    programs: Programs,
    client: kube::Client,
    runtime: Runtime,
    /// Gives the measured services their certificates.
    pub sentry: Server,
    api: TemporaryApiServer,
}

impl Cluster {
    /// Starts everything except the measured services, with further flags of the API server.
    pub fn with_flags(programs: &Programs, flags: &[String]) -> Result<Self> {
        let api = TemporaryApiServer::with_flags(testkit::free_port, flags)?;
        apply_crds(&api.admin)?;
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        let client = runtime.block_on(api.admin.connect())?;
        let command = ServerCommand::new(programs.path(Side::Ours, "sentry"))?;
        for object in system_objects(&format!("{LOOPBACK}:{}", command.ports.grpc)) {
            runtime.block_on(create(client.clone(), object))?;
        }
        let sentry = as_sentry(command, &api.admin)?.start().context("start sentry")?;
        let programs = programs.clone();
        let cluster = Self { programs, client, runtime, sentry, api };
        cluster.create_namespaces((0..pods::NAMESPACES).map(pods::namespace))?;
        Ok(cluster)
    }

    /// Creates objects, many of them concurrently.
    pub fn create(&self, objects: impl IntoIterator<Item = Object>) -> Result<()> {
        let requests = futures::stream::iter(objects).map(|object| create(self.client.clone(), object));
        self.runtime.block_on(requests.buffer_unordered(AT_ONCE).try_for_each(|()| async { Ok(()) }))
    }

    pub fn create_namespaces(&self, names: impl IntoIterator<Item = String>) -> Result<()> {
        names.into_iter().flat_map(|name| namespace_objects(&name)).try_for_each(|object| self.create([object]))
    }

    /// Returns a token for sentry, like the one that the kubelet gives this pod.
    pub fn token(&self, namespace: &str, account: &str, pod: &str) -> Result<String> {
        let audience = format!("spiffe://cluster.local/ns/{CONTROL_PLANE}/dapr-sentry");
        let spec = json!({"audiences": [audience], "expirationSeconds": 86_400, "boundObjectRef": {"apiVersion": "v1", "kind": "Pod", "name": pod}});
        let request = Request::post(format!("/api/v1/namespaces/{namespace}/serviceaccounts/{account}/token"));
        let request =
            request.header("content-type", "application/json").body(json!({"spec": spec}).to_string().into())?;
        let answer: Value = self.runtime.block_on(self.client.request(request)).context("request a token")?;
        Ok(answer["status"]["token"].as_str().context("the API server has sent no token")?.to_owned())
    }

    /// The requests that the services and the benchmark have sent to the API server, including this one.
    pub fn requests(&self) -> Result<f64> {
        let page = self.runtime.block_on(self.client.request_text(Request::get("/metrics").body(Vec::new())?))?;
        let requests = Scrape::of(&page).sum(r#"authenticated_user_requests{username="admin"}"#);
        requests.context("the API server does not count its requests")
    }

    /// Services that start from now on ask the sentry at this address.
    pub fn announce_sentry(&self, address: &str) -> Result<()> {
        self.runtime.block_on(apply(self.client.clone(), system_configuration(address)))
    }

    /// A sentry to measure, besides the one that the cluster has.
    pub fn sentry(&self, side: Side) -> Result<ServerCommand> {
        as_sentry(ServerCommand::new(self.programs.path(side, "sentry"))?, &self.api.admin)
    }

    pub fn operator(&self, side: Side) -> Result<ServerCommand> {
        let command = self.service(side, "operator")?;
        let (anchors, webhook) = (tls::write_anchors(&command)?, command.ports.other);
        Ok(command
            .flag(format!("--trust-anchors-file={anchors}"))
            .flag(format!("--webhook-server-port={webhook}"))
            .flag(format!("--webhook-server-listen-address={LOOPBACK}"))
            .flag("--disable-leader-election"))
    }

    /// Its webhook configuration must exist.
    pub fn injector(&self, side: Side) -> Result<ServerCommand> {
        let command = self.service(side, "injector")?;
        let anchors = tls::write_anchors(&command)?;
        Ok(command
            .variable("SIDECAR_IMAGE", "ghcr.io/dapr/daprd:1.18.3")
            .variable("KUBE_CLUSTER_DOMAIN", "cluster.local")
            .variable("DAPR_TRUST_ANCHORS_FILE", &anchors)
            .variable("DAPR_SENTRY_ADDRESS", &self.sentry.address()))
    }

    /// Returns the command of a service that gets its certificate from sentry.
    pub fn service(&self, side: Side, name: &str) -> Result<ServerCommand> {
        let (command, pod) = (ServerCommand::new(self.programs.path(side, name))?, format!("dapr-{name}"));
        let token = command.write("token", &self.token(CONTROL_PLANE, &pod, &pod)?)?;
        Ok(in_pod(command, &self.api.admin).variable("DAPR_SENTRY_TOKEN_FILE", &token))
    }
}

/// Adds what a service would get from its pod.
fn in_pod(command: ServerCommand, admin: &Admin) -> ServerCommand {
    let uses_api = !command.program.ends_with("placement");
    let command = if uses_api { command.flag(format!("--kubeconfig={}", admin.kubeconfig.display())) } else { command };
    command.variable("NAMESPACE", CONTROL_PLANE).variable("DAPR_UNSAFE_SKIP_CONTAINER_UID_GID_CHECK", "true")
}

fn as_sentry(command: ServerCommand, admin: &Admin) -> Result<ServerCommand> {
    let folder = command.path("credentials");
    fs::create_dir(&folder).context("make sentry's folder")?;
    Ok(in_pod(command, admin)
        .flag("--mode=kubernetes")
        .flag("--trust-domain=cluster.local")
        .flag(format!("--issuer-credentials={}", folder.display())))
}

/// A namespace, and the service account for its pods.
fn namespace_objects(name: &str) -> [Object; 2] {
    [
        Object {
            collection: "/api/v1/namespaces".into(),
            json: json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}}),
        },
        service_account(name, "default"),
    ]
}

fn service_account(namespace: &str, name: &str) -> Object {
    let json =
        json!({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": name, "namespace": namespace}});
    Object::core(namespace, "serviceaccounts", json)
}

/// Applies the CRDs of the chart, with which both sides work.
fn apply_crds(admin: &Admin) -> Result<()> {
    let folder = chart_folder().join("crds");
    output(admin.kubectl().args(["apply", "--server-side", "-f"]).arg(folder))?;
    output(admin.kubectl().args(["wait", "--for=condition=Established", "crd", "--all", "--timeout=60s"])).map(drop)
}

/// Objects that sentry and the other services need before they start, in the order of creation.
fn system_objects(sentry: &str) -> Vec<Object> {
    let core = |plural: &str, kind: &str, name: &str| {
        let metadata = json!({"name": name, "namespace": CONTROL_PLANE});
        Object::core(CONTROL_PLANE, plural, json!({"apiVersion": "v1", "kind": kind, "metadata": metadata}))
    };
    let mut objects = namespace_objects(CONTROL_PLANE).to_vec();
    for service in SERVICES {
        // Sentry looks up the pod of a token.
        let name = format!("dapr-{service}");
        let mut pod = core("pods", "Pod", &name);
        let containers = [json!({"name": service, "image": format!("localhost/dapr/{service}")})];
        pod.json["metadata"]["annotations"] = json!({"dapr.io/control-plane": service});
        pod.json["spec"] = json!({"serviceAccountName": name, "containers": containers});
        objects.extend([service_account(CONTROL_PLANE, &name), pod]);
    }
    let mut secret = core("secrets", "Secret", "dapr-trust-bundle");
    secret.json["stringData"] = tls::authority_files().into_iter().collect();
    let mut anchors = core("configmaps", "ConfigMap", "dapr-trust-bundle");
    anchors.json["data"]["ca.crt"] = secret.json["stringData"]["ca.crt"].clone();
    objects.extend([system_configuration(sentry), secret, anchors]);
    objects
}

fn system_configuration(sentry: &str) -> Object {
    Object {
        collection: format!("/apis/dapr.io/v1alpha1/namespaces/{CONTROL_PLANE}/configurations"),
        json: json!({
            "apiVersion": "dapr.io/v1alpha1", "kind": "Configuration",
            "metadata": {"name": "daprsystem", "namespace": CONTROL_PLANE},
            "spec": {"mtls": {
                "enabled": true, "workloadCertTTL": "24h", "allowedClockSkew": "15m",
                "controlPlaneTrustDomain": "cluster.local", "sentryAddress": sentry,
            }},
        }),
    }
}

async fn create(client: kube::Client, object: Object) -> Result<()> {
    let request = Request::post(&object.collection).header("content-type", "application/json");
    send(&client, request, &object).await
}

async fn apply(client: kube::Client, object: Object) -> Result<()> {
    let request = Request::patch(format!("{}?fieldManager=bench&force=true", object.path()));
    send(&client, request.header("content-type", "application/apply-patch+yaml"), &object).await
}

async fn send(client: &kube::Client, request: http::request::Builder, object: &Object) -> Result<()> {
    let request = request.body(object.json.to_string().into_bytes())?;
    client.request_text(request).await.with_context(|| format!("write {}", object.path())).map(drop)
}
