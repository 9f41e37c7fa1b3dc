//! The sidecar injector, a mutating admission webhook that adds `daprd` to pods.
//!
//! [`core`] makes all decisions, without I/O. The other modules receive requests and send the answers. Replicas share
//! no state; each writes the same bytes into the webhook configurations.
//!
//! | task | owns | receives from | sends to | ends when |
//! |---|---|---|---|---|
//! | `injector.identity` | certificate, trust anchors | sentry, the anchors file | `injector.webhook`, `injector.ca-bundle` | stop, or sentry refuses the first certificate |
//! | `injector.watches` | the state of the cluster | API server (watch) | `injector.webhook` | stop |
//! | `injector.webhook` | connections of the API server | API server (reviews, get) | answers | stop, after draining |
//! | `injector.ca-bundle`, `injector.advice-ca-bundle` | nothing | `injector.identity`, API server (watch) | API server (patch) | stop |
//! | `injector.last-ca-bundle` | nothing | `injector.identity`, API server (watch) | API server (patch) | stop |
//! | `injector.notices` | messages for controllers | `injector.webhook`, API server (get) | `injector.events` | stop |
//! | `injector.events` | unsent Events | `injector.notices` | API server (create) | stop |
//! | `injector.health`, `injector.metrics` | their listeners | kubelet, Prometheus | answers | stop |

#![allow(missing_docs, reason = "no other service uses this library")]

pub mod ages;
pub mod args;
pub mod ca_bundle;
pub mod cluster;
pub mod core;
pub mod events;
pub mod explain;
pub mod fair_queue;
pub mod large_answers;
pub mod metrics;
pub mod owners;
pub mod permits;
pub mod sidecar_defaults;
pub mod status;
pub mod webhook;

use std::sync::Arc;
use std::time::Duration;

use identity::workload::{SentryAccess, WorkloadOptions};
use identity::{Alpn, ControlPlaneService, Workload};
use k8s_openapi::api::admissionregistration::v1::{MutatingWebhookConfiguration, ValidatingWebhookConfiguration};
use kube::core::ApiResource;
use kube::{Client, Resource};
use runtime::admin::{limit_socket_buffers, listen, serve_health, serve_metrics};
use runtime::events::Events;
use runtime::health::{Health, Target};
use runtime::metrics::Registry;
use runtime::{BoxError, TaskSet};
use tokio::time::timeout;
use webhook_server::{GracefulShutdown, Server};

use crate::args::{Args, Config};
use crate::ca_bundle::{CaBundle, WEBHOOK};
use crate::cluster::Cluster;
use crate::core::Advice;
use crate::events::Notices;
use crate::metrics::Metrics;
use crate::owners::Owners;
use crate::webhook::{ClusterAccess, Webhook};

/// Time limit for the shutdown: up to 15 s until clients have stopped using this replica, 5 s for requests in flight,
/// and a margin.
const SHUTDOWN: Duration = Duration::from_secs(25);

/// How long to wait for the system Configuration, the Namespaces and the Components before serving without them.
/// Waiting matters because a pod keeps the settings that it got at its creation.
const CLUSTER_STATE_TIMEOUT: Duration = Duration::from_secs(10);

/// Runs until SIGTERM or SIGINT.
pub async fn run(config: Config) -> Result<(), BoxError> {
    for warning in &config.warnings {
        tracing::warn!(warning, "configuration has a problem");
    }
    let client = runtime::kube_client(&config.args.kube, "injector").await?;
    runtime::refuse_root(config.root_allowed)?;
    let health = Health::new();
    let mut registry = runtime::metrics::registry(&health);
    let metrics = Metrics::register(&mut registry);
    let namespace = config.installation.namespace.clone();
    let (cluster, watches) =
        cluster::cluster(client.clone(), namespace, other_namespaces(&config), metrics.ages.clone());
    let (events, recorder) = Events::new(Some(client.clone()), "injector");
    events.register(&mut registry, "dapr_injector");
    let (notices, messenger) = Notices::new(client.clone(), events);
    let (workload, identity) = Workload::start(workload_options(&config))?;
    let certificate = workload.clone();
    health.certificate(move || certificate.not_after());
    let mut tasks = TaskSet::new();
    let args = &config.args;

    let bundle_target = health.target("webhook-configuration");
    let security_target = health.target("security-provider");
    let service_target = Arc::new(health.target("injector-service"));
    let admin = open_admin(args, &health, registry, &mut tasks).await?;
    tasks.spawn("injector.watches", |stop| watches.run(stop));
    tasks.spawn("injector.notices", |stop| messenger.run(stop));
    tasks.spawn("injector.events", |stop| recorder.run(stop));
    tasks.spawn("injector.identity", |stop| async { Ok(identity.run(stop).await?) });
    CaBundles { client: &client, workload: &workload, metrics: &metrics }.keep_all(&mut tasks, args, bundle_target);

    let owners = Owners::new(client, args.capacity.max_connections);
    let access = ClusterAccess { cluster: cluster.clone(), owners, notices };
    let webhook = Webhook::new(&config, workload.trust_anchors_rx(), access, metrics);
    let server = webhook::server(Arc::new(webhook), args.capacity.max_connections);
    let shutdown = server.graceful_shutdown();
    let webhook_task = WebhookTask {
        listen_address: args.listen_address.clone(),
        port: args.port,
        server,
        workload: workload.clone(),
        cluster,
        security_target,
        service_target: service_target.clone(),
    };
    tasks.spawn("injector.webhook", |stop| after_identity(workload, stop, |stop| webhook_task.run(stop)));
    tasks.until_shutdown_after(leave(&service_target, &shutdown), SHUTDOWN).await?;
    drop(admin);
    tracing::info!("sidecar injector shut down gracefully");
    Ok(())
}

/// Makes this replica unready, which removes it from its Service, and waits until clients have stopped using it.
async fn leave(service: &Target, shutdown: &GracefulShutdown) {
    service.not_ready();
    shutdown.until_quiet().await;
}

/// Namespaces of `--watch-namespace` without the injector's own.
fn other_namespaces(config: &Config) -> Vec<String> {
    let names = config.args.watch_namespace.split(',').map(str::trim);
    names.filter(|name| !name.is_empty() && *name != config.installation.namespace).map(str::to_owned).collect()
}

/// Starts the servers for health checks and metrics. The caller must keep the returned health targets, because dropping
/// them makes the process unready.
async fn open_admin(
    args: &Args,
    health: &Health,
    registry: Registry,
    tasks: &mut TaskSet,
) -> Result<[Target; 2], BoxError> {
    let targets = [health.target("healthz-server"), health.target("metrics-exporter")];
    let listener = listen(&args.health.healthz_listen_address, args.health.healthz_port).await?;
    tasks.spawn("injector.health", |stop| serve_health(listener, health.clone(), axum::Router::new(), stop));
    if args.metrics.enable_metrics {
        let listener = listen(&args.metrics.metrics_listen_address, args.metrics.metrics_port).await?;
        tasks.spawn("injector.metrics", |stop| serve_metrics(listener, Arc::new(registry), stop));
    }
    targets.iter().for_each(Target::ready);
    Ok(targets)
}

/// Starts tasks that write the trust anchors into webhook configurations.
struct CaBundles<'a> {
    client: &'a Client,
    workload: &'a Workload,
    metrics: &'a Metrics,
}

impl CaBundles<'_> {
    /// The health target `ready` becomes ready when the first mutating webhook configuration has its CA bundle.
    fn keep_all(&self, tasks: &mut TaskSet, args: &Args, ready: Target) {
        self.keep::<MutatingWebhookConfiguration>(tasks, "injector.ca-bundle", WEBHOOK, Some(ready));
        if let Some(name) = &args.last_webhook {
            self.keep::<MutatingWebhookConfiguration>(tasks, "injector.last-ca-bundle", name, None);
        }
        if args.advice != Advice::Off {
            self.keep::<ValidatingWebhookConfiguration>(tasks, "injector.advice-ca-bundle", WEBHOOK, None);
        }
    }

    /// Spawns the task that maintains the CA bundle of the webhook configuration with the kind `K` and this name.
    fn keep<K: Resource<DynamicType = ()>>(
        &self,
        tasks: &mut TaskSet,
        task: &'static str,
        name: &str,
        ready: Option<Target>,
    ) {
        let (anchors, metrics) = (self.workload.trust_anchors_rx(), self.metrics.clone());
        let api = kube::Api::all_with(self.client.clone(), &ApiResource::erase::<K>(&()));
        let bundle = CaBundle::new(api, name, anchors, ready, metrics);
        tasks.spawn(task, |stop| after_identity(self.workload.clone(), stop, |stop| bundle.run(stop)));
    }
}

/// Waits until the injector has its own certificate, and then runs `task`.
async fn after_identity<F: Future<Output = Result<(), BoxError>>>(
    workload: Workload,
    stop: runtime::CancellationToken,
    task: impl FnOnce(runtime::CancellationToken) -> F,
) -> Result<(), BoxError> {
    match stop.run_until_cancelled(workload.ready()).await {
        Some(Ok(())) => task(stop.clone()).await,
        // The identity task reports its own error, which ends the process.
        Some(Err(_)) => {
            stop.cancelled().await;
            Ok(())
        }
        None => Ok(()),
    }
}

/// The task that serves the webhook. It starts listening once the state of the cluster is loaded, or after
/// `CLUSTER_STATE_TIMEOUT`.
struct WebhookTask {
    listen_address: String,
    port: u16,
    server: Server,
    workload: Workload,
    cluster: Cluster,
    security_target: Target,
    service_target: Arc<Target>,
}

impl WebhookTask {
    async fn run(self, stop: runtime::CancellationToken) -> Result<(), BoxError> {
        self.security_target.ready();
        if timeout(CLUSTER_STATE_TIMEOUT, self.cluster.ready()).await.is_err() {
            tracing::warn!("system Configuration, Namespaces or Components cannot be read, continuing without them");
        }
        let listener = listen(&self.listen_address, self.port).await?;
        limit_socket_buffers(&listener)?;
        let bound = listener.local_addr()?;
        let tls = self.workload.server_auth_only(Alpn::Http11);
        self.service_target.ready();
        tracing::info!(address = %bound, "sidecar injector is listening, patching Dapr-enabled pods");
        self.server.serve(listener, Some(tls), stop.cancelled()).await;
        Ok(())
    }
}

fn workload_options(config: &Config) -> WorkloadOptions {
    let sentry = SentryAccess {
        address: config.sentry_address.clone(),
        trust_anchors: config.trust_anchors_file.clone(),
        token: config.token.clone(),
    };
    let options = WorkloadOptions::control_plane(
        ControlPlaneService::Injector,
        config.trust_domain.clone(),
        config.namespace.clone(),
        sentry,
    );
    match &config.local_identity {
        Some(app_id) => WorkloadOptions { app_id: app_id.clone(), ..options },
        None => options,
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;
    use futures::FutureExt as _;
    use identity::workload::KeyKind;

    use super::*;
    use crate::args::Environment;

    fn config(more: &'static [(&'static str, &'static str)]) -> Config {
        let variable = |name: &str| {
            let pairs = [("NAMESPACE", "dapr-system"), ("SIDECAR_IMAGE", "daprd")];
            let found = pairs.iter().chain(more).find(|(found, _)| *found == name)?;
            Some(found.1.to_owned())
        };
        let environment = Environment { variable: &variable, resolv_conf: &|| Ok(String::new()) };
        Args::parse_from(["injector"]).into_config(&environment).unwrap()
    }

    #[test]
    fn the_injectors_own_namespace_is_not_watched_twice() {
        let mut config = config(&[]);
        config.args.watch_namespace = "shop,, dapr-system ,fuse".to_owned();
        assert_eq!(other_namespaces(&config), ["shop", "fuse"]);
    }

    #[tokio::test]
    async fn a_stopping_injector_is_not_ready_while_clients_still_use_it() {
        let health = Health::new();
        let service = health.target("injector-service");
        service.ready();
        let shutdown = GracefulShutdown::default();
        assert!(leave(&service, &shutdown).now_or_never().is_none(), "it does not wait for clients");
        assert!(!health.is_ready());
    }

    #[test]
    fn the_injector_asks_for_an_rsa_certificate_of_its_own_name() {
        let options = workload_options(&config(&[]));
        assert_eq!(options.key, KeyKind::Rsa2048);
        assert_eq!(options.app_id.as_str(), "dapr-injector");
        assert_eq!(options.sentry_id().to_string(), "spiffe://cluster.local/ns/dapr-system/dapr-sentry");
        let renamed = workload_options(&config(&[("SENTRY_LOCAL_IDENTITY", "other")]));
        assert_eq!(renamed.app_id.as_str(), "other");
    }
}
