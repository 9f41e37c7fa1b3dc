//! The Dapr operator: serves Dapr resources to sidecars, converts Subscriptions, and manages the Services of
//! Dapr-enabled workloads.
//!
//! Watches of the API server feed one index ([`resource_store`], decisions in [`core`]). Lists and streams read it.
//! Every replica serves sidecars; only the leader changes Services, pods and the status of resources.
//!
//! A *ledger* records the last change of each resource in a namespace, and the replicas share the ledgers through a
//! ConfigMap. In a *trial*, one sidecar gets a new or changed Component before the others.
//!
//! | task | owns | receives from | sends to | ends |
//! |---|---|---|---|---|
//! | operator.health, operator.metrics, operator.state | listeners | HTTP | HTTP | stop |
//! | operator.identity | SVID, trust anchors | sentry, anchor file | watch channel | stop, or refused first SVID |
//! | operator.watch.* (one per kind, pods and Services, of each watched namespace) | a watch | API server | store | stop |
//! | operator.secrets | requests and watches of Secrets | store, API server | store | stop |
//! | operator.ledgers | a watch of the ledgers' ConfigMap | store, API server | store, API server | stop |
//! | operator.trials | reads of pods | timer, store, API server | store | stop |
//! | operator.api | connections of sidecars | gRPC | store | at most 5 s after stop |
//! | operator.webhook | connections of the API server | HTTPS | HTTPS | at most 20 s after stop |
//! | operator.crd | – | trust anchors, API server | the CRD, operator.events | stop |
//! | operator.registration | the random token in the webhooks' URLs | trust anchors, lease, API server | their configuration, operator.webhook | stop |
//! | operator.conditions | unwritten statuses | lease, store | API server, operator.events | stop |
//! | operator.lease | the Lease | API server | watch channel | stop |
//! | operator.services | workloads and due Services | lease, API server | API server, operator.events | stop |
//! | operator.uninjected-pods | – | lease, operator.watch.pods, API server | operator.events, metrics | stop |
//! | operator.stranded-sidecars | absent sidecars | lease, placement, API server | operator.events, metrics, API server | stop |
//! | operator.old-roots | – | lease, API server | operator.events, metrics, API server | stop |
//! | operator.watchdog | – | lease, API server | API server, operator.events | stop |
//! | operator.events | unsent Kubernetes Events | all tasks | API server | at most 3 s after stop |
//! | operator.reports | – | store | log, metrics, operator.events | stop |
//! | operator.sweep | – | timer | store | stop |
//! | operator.ready | health targets | operator.identity, store | health | stop |

#![allow(missing_docs, reason = "no other service uses this library")]

pub mod args;
pub mod core;
mod dynamic_resource;
pub mod eviction;
pub mod grpc;
pub mod ledgers;
pub mod metrics;
pub mod old_roots;
pub mod pod_reader;
pub mod raw_object;
pub mod reconcile;
pub mod report;
pub mod resource_store;
pub mod secrets;
pub mod sidecar_state;
pub mod status;
pub mod stranded_sidecars;
pub mod system_configuration;
pub mod trials;
pub mod uninjected_pods;
pub mod upgrade;
pub mod watches;
pub mod webhook;

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use axum::Router;
use grpc_server::Admission;
use identity::server::Incoming;
use identity::workload::{SentryAccess, WorkloadOptions};
use identity::{Alpn, ControlPlaneService, SpiffeId, Workload};
use kube::Client;
use runtime::events::Events;
use runtime::health::Health;
use runtime::lease::LeaderElector;
use runtime::{CancellationToken, TaskSet, admin};
use tokio::sync::watch;

use crate::args::{Config, WatchdogPeriod};
use crate::core::api_kind::ApiKind;
use crate::core::distribution::old_versions::Limits;
use crate::core::eviction::stranded::Evicted;
use crate::core::service::{Mtls, WorkloadKind};
use crate::eviction::Gate;
use crate::grpc::Api;
use crate::ledgers::Ledgers;
use crate::metrics::Metrics;
use crate::old_roots::OldRoots;
use crate::pod_reader::PodReader;
use crate::reconcile::conditions::Conditions;
use crate::reconcile::services::Reconciler;
use crate::reconcile::watchdog::Watchdog;
use crate::reconcile::while_leading;
use crate::resource_store::ResourceStore;
use crate::resource_store::sizes::Sizes;
use crate::secrets::Secrets;
use crate::stranded_sidecars::StrandedSidecars;
use crate::system_configuration::SystemConfiguration;
use crate::watches::Watches;
use crate::webhook::advice::Advisor;
use crate::webhook::crd::Patcher;
use crate::webhook::registration::Registration;

/// Time for all tasks to end after a signal to stop, the same as in upstream. The streams of sidecars need at most 5 s
/// of it, and the conversion webhook 20 s.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(30);
/// How often the store frees the memory of deleted objects and empty namespaces.
const SWEEP_EVERY: Duration = Duration::from_mins(1);
/// How often the store checks whether sidecars that do not read keep too many old versions of objects in memory.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// Name of the Lease for leader election. Upstream's operator uses the same, so there is one leader during an upgrade.
const LEASE: &str = "operator.dapr.io";
/// File with the namespace of the pod.
const POD_NAMESPACE: &str = "/var/run/secrets/kubernetes.io/serviceaccount/namespace";

struct Operator {
    config: Config,
    client: Client,
    store: Arc<ResourceStore>,
    admission: Admission,
    metrics: Metrics,
    events: Events,
    gate: Gate,
    health: Health,
    tasks: TaskSet,
}

/// Runs the operator. Returns after a signal to stop or the failure of a task, once all tasks have ended.
pub async fn run(config: Config) -> anyhow::Result<()> {
    tracing::info!(version = runtime::VERSION, commit = runtime::commit(), "Starting Dapr Operator");
    runtime::refuse_root(config.root_allowed)?;
    let (health, tasks) = (Health::new(), TaskSet::new());
    let mut registry = runtime::metrics::registry(&health);
    let metrics = Metrics::register(&mut registry);
    let (store, reports) = ResourceStore::new(metrics.clone());
    let admission = Admission::default().total(config.args.capacity.max_connections);
    registry.register_collector(Box::new(Sizes::of(&store)));
    registry.sub_registry_with_prefix("dapr_operator").register_collector(Box::new(admission.clone()));
    let client =
        runtime::kube_client_without_retries(&config.args.kube, "operator").await.context("error creating operator")?;
    let (events, recorder) = Events::new(Some(client.clone()), "operator");
    events.register(&mut registry, "dapr_operator");
    let (namespace, scopes) = (config.namespace.clone(), config.scopes());
    let gate = Gate::new(eviction::cluster::Cluster { client: client.clone(), namespace, scopes });
    let mut operator = Operator { config, client, store, admission, metrics, events, gate, health, tasks };
    operator.tasks.spawn("operator.events", |stop| recorder.run(stop));
    let (metrics, events) = (operator.metrics.clone(), operator.events.clone());
    operator.tasks.spawn("operator.reports", |stop| report::run(reports, metrics, events, stop));
    let targets = Targets::of(&operator.health);
    operator.serve_admin(registry).await?;
    let name = operator.config.args.config.clone();
    let system = system_configuration::load(operator.client.clone(), operator.config.namespace.as_str(), &name)
        .await
        .context("error creating operator")?;
    operator.start(system, targets).await?;
    operator.tasks.until_shutdown(SHUTDOWN_TIMEOUT).await.context("error running operator")?;
    tracing::info!("operator shut down gracefully");
    Ok(())
}

/// The parts of the operator that must all be ready before its health check passes. They have upstream's names.
struct Targets {
    provider: runtime::health::Target,
    security: runtime::health::Target,
    api: runtime::health::Target,
    webhook: runtime::health::Target,
    cache: runtime::health::Target,
}

impl Targets {
    fn of(health: &Health) -> Self {
        Self {
            provider: health.target("security-provider"),
            security: health.target("operator-security"),
            api: health.target("operator-api-server"),
            webhook: health.target("operator-webhook"),
            cache: health.target("operator-cache"),
        }
    }
}

impl Operator {
    async fn serve_admin(&mut self, registry: runtime::metrics::Registry) -> anyhow::Result<()> {
        let (health, registry) = (self.health.clone(), Arc::new(registry));
        let args = &self.config.args;
        let listener = admin::listen(&args.health.healthz_listen_address, args.health.healthz_port).await?;
        self.tasks.spawn("operator.health", |stop| admin::serve_health(listener, health, Router::new(), stop));
        if args.metrics.enable_metrics {
            let listener = admin::listen(&args.metrics.metrics_listen_address, args.metrics.metrics_port).await?;
            self.tasks.spawn("operator.metrics", |stop| admin::serve_metrics(listener, registry, stop));
        }
        Ok(())
    }

    /// Serves `/sidecars.json` on loopback. Upstream's operator does not use this port, so it may be taken, and a
    /// failure to bind it is only logged. This is called after all other ports are bound, so that they win a conflict.
    async fn serve_state(&mut self) {
        match admin::listen("127.0.0.1", self.config.args.state_port).await {
            Ok(listener) => {
                let router = sidecar_state::router(Arc::clone(&self.store));
                self.tasks.spawn("operator.state", |stop| admin::serve_http(listener, router, stop));
            }
            Err(error) => tracing::warn!(%error, "`kubectl dapr` cannot ask this replica what sidecars were sent"),
        }
    }

    async fn start(&mut self, system: SystemConfiguration, targets: Targets) -> anyhow::Result<()> {
        let (mtls, trust_domain) = (system.mtls, system.trust_domain.clone());
        let workload = self.start_identity(system)?;
        let api = admin::listen(&self.config.args.listen_address, self.config.args.port).await?;
        let ledgers = Ledgers::load(self.client.clone(), self.config.namespace.clone(), Arc::clone(&self.store)).await;
        self.tasks.spawn("operator.ledgers", |stop| ledgers.run(stop));
        self.start_watches();
        self.start_api(Incoming::new(api, Some(workload.server_mtls())));
        let leading = self.start_lease();
        if self.config.webhooks {
            self.start_webhook(&workload, targets.webhook, leading.clone()).await?;
        } else {
            targets.webhook.ready();
            self.tasks.spawn("operator.webhook", |stop| hold(targets.webhook, stop));
        }
        self.start_conditions(leading.clone());
        let placement =
            SpiffeId::control_plane(trust_domain, self.config.namespace.clone(), ControlPlaneService::Placement);
        self.start_stranded_sidecars(workload.client(placement), leading.clone());
        self.start_old_roots(leading.clone());
        self.start_leader_work(mtls, leading);
        self.serve_state().await;
        let store = Arc::clone(&self.store);
        self.tasks.spawn("operator.ready", |stop| async move {
            let become_ready = async {
                workload.ready().await?;
                for target in [&targets.provider, &targets.security, &targets.api] {
                    target.ready();
                }
                tracing::info!("Dapr Operator started");
                let is_complete = store.wait_for_cache_sync().await;
                targets.cache.ready();
                if is_complete {
                    tracing::info!("caches synced");
                } else {
                    tracing::warn!("Subscriptions cannot be listed yet, becoming ready without them");
                }
                Ok(())
            };
            tokio::select! {
                biased;
                () = stop.cancelled() => return Ok(()),
                outcome = become_ready => outcome.map_err(|error: identity::workload::Stopped| error)?,
            }
            stop.cancelled().await;
            Ok(())
        });
        Ok(())
    }

    fn start_identity(&mut self, system: SystemConfiguration) -> anyhow::Result<Workload> {
        let config = &self.config;
        let sentry = SentryAccess {
            address: system.sentry_address,
            trust_anchors: config.args.trust_anchors_file.clone(),
            token: config.token.clone(),
        };
        let mut options = WorkloadOptions::control_plane(
            ControlPlaneService::Operator,
            system.trust_domain,
            config.namespace.clone(),
            sentry,
        );
        if let Some(id) = &config.local_identity {
            options.app_id = id.clone();
        }
        let (workload, task) = Workload::start(options).context("error creating operator")?;
        let own = workload.clone();
        self.health.certificate(move || own.not_after());
        self.tasks.spawn("operator.identity", |stop| async move { task.run(stop).await.map_err(Into::into) });
        Ok(workload)
    }

    fn start_watches(&mut self) {
        let client = self.client.clone();
        for scope in self.config.scopes() {
            let watches = Watches::new(client.clone(), scope, Arc::clone(&self.store), self.metrics.clone());
            for kind in ApiKind::ALL {
                let watches = watches.clone();
                self.tasks.spawn(watch_name(kind), |stop| watches.watch_kind(kind, stop));
            }
            if !self.config.args.disable_service_reconciler {
                self.tasks.spawn("operator.watch.services", |stop| watches.clone().watch_services(stop));
            }
            self.tasks.spawn("operator.watch.pods", |stop| watches.watch_pods(stop));
        }
        let secrets =
            Secrets::new(client, self.config.namespace.clone(), Arc::clone(&self.store), self.metrics.clone());
        self.tasks.spawn("operator.secrets", |stop| secrets.run(stop));
    }

    fn start_api(&mut self, incoming: Incoming) {
        if let Ok(address) = incoming.local_addr() {
            tracing::info!(%address, "gRPC API is listening");
        }
        let pods = PodReader::new(Some(self.client.clone()));
        self.tasks.spawn("operator.trials", |stop| trials::run(Arc::clone(&self.store), pods.clone(), stop));
        let api = Api::new(Arc::clone(&self.store), pods, self.config.watch_namespaces.clone());
        let admission = self.admission.clone();
        self.tasks.spawn("operator.api", |stop| api.serve(incoming, admission, stop));
        let store = Arc::clone(&self.store);
        self.tasks.spawn("operator.sweep", |stop| async move {
            let (mut sweeps, mut checks) = (tokio::time::interval(SWEEP_EVERY), tokio::time::interval(CHECK_EVERY));
            loop {
                tokio::select! {
                    biased;
                    () = stop.cancelled() => return Ok(()),
                    _ = sweeps.tick() => store.sweep(),
                    _ = checks.tick() => store.close_unread(Limits::default()),
                }
            }
        });
    }

    async fn start_webhook(
        &mut self,
        workload: &Workload,
        target: runtime::health::Target,
        leading: watch::Receiver<bool>,
    ) -> anyhow::Result<()> {
        let args = &self.config.args;
        let listener = admin::listen(&args.webhook_server_listen_address, args.webhook_server_port).await?;
        let (tls, metrics) = (workload.server_auth_only(Alpn::Http11), self.metrics.webhook.clone());
        let (token, token_rx) = watch::channel(None);
        let advisor = Advisor::new(self.client.clone(), Arc::clone(&self.store), token_rx);
        self.tasks.spawn("operator.webhook", |stop| webhook::serve(listener, tls, metrics.clone(), advisor, stop));
        let anchors = workload.trust_anchors_rx();
        let (client, namespace) = (self.client.clone(), self.config.namespace.clone());
        let registration = Registration { client, namespace, anchors: anchors.clone(), leading, token };
        self.tasks.spawn("operator.registration", |stop| registration.run(stop));
        let events = self.events.clone();
        let patcher = Patcher::new(self.client.clone(), self.config.namespace.clone(), anchors, metrics)
            .on_contest(move |contest| events.report(contest.event()));
        self.tasks.spawn("operator.crd", |stop| patcher.run(target, stop));
        Ok(())
    }

    fn start_conditions(&mut self, leading: watch::Receiver<bool>) {
        let (client, namespace) = (self.client.clone(), self.config.namespace.clone());
        let (store, events, mode) = (Arc::clone(&self.store), self.events.clone(), self.config.args.resource_status);
        self.tasks.spawn("operator.conditions", |stop| async move {
            let conditions = || Conditions::new(client.clone(), &namespace, Arc::clone(&store), events.clone(), mode);
            while_leading(leading, stop, |term| conditions().run(term)).await
        });
    }

    fn start_stranded_sidecars(&mut self, tls: Arc<rustls::ClientConfig>, leading: watch::Receiver<bool>) {
        let placement = stranded_sidecars::Placement { address: self.config.args.placement_address.clone(), tls };
        let task = StrandedSidecars {
            gate: self.gate.clone(),
            evicted: if self.config.args.restart_stranded_sidecars { Evicted::All } else { Evicted::Harmful },
            events: self.events.clone(),
            metric: self.metrics.stranded_pods.clone(),
        };
        if !placement.address.is_empty() {
            self.tasks.spawn("operator.stranded-sidecars", |stop| async move {
                while_leading(leading, stop, |term| task.clone().run(|request| placement.clone().ask(request), term))
                    .await
            });
        }
    }

    fn start_old_roots(&mut self, leading: watch::Receiver<bool>) {
        let args = &self.config.args;
        // The file is mounted from the ConfigMap `dapr-trust-bundle`, so its name is the key of the anchors there.
        let anchors_key = args.trust_anchors_file.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let task = OldRoots {
            gate: self.gate.clone(),
            anchors_key,
            before: args.evict_before_root_ends,
            events: self.events.clone(),
            metrics: self.metrics.root_evictions.clone(),
        };
        if !task.before.is_zero() {
            self.tasks.spawn("operator.old-roots", |stop| async move {
                while_leading(leading, stop, |term| task.clone().run(term)).await
            });
        }
    }

    fn start_leader_work(&mut self, mtls: Mtls, leading: watch::Receiver<bool>) {
        let scopes = self.config.scopes().into_iter().map(|scope| scope.map(|namespace| namespace.to_string()));
        let scopes: Vec<Option<String>> = scopes.collect();
        if !self.config.args.disable_service_reconciler {
            let mut kinds = vec![WorkloadKind::Deployment, WorkloadKind::StatefulSet];
            if self.config.args.enable_argo_rollout_service_reconciler {
                kinds.push(WorkloadKind::Rollout);
            }
            for namespace in &scopes {
                let reconciler = Reconciler {
                    client: self.client.clone(),
                    kinds: kinds.clone(),
                    namespace: namespace.clone(),
                    mtls,
                    metrics: self.metrics.clone(),
                    events: self.events.clone(),
                };
                let leading = leading.clone();
                self.tasks.spawn("operator.services", |stop| async move {
                    while_leading(leading, stop, |term| reconciler.clone().run(term)).await
                });
            }
        }
        let (client, events) = (self.client.clone(), self.events.clone());
        let (pods, leader) = (self.metrics.uninjected_pods.clone(), leading.clone());
        self.tasks.spawn("operator.uninjected-pods", |stop| async move {
            while_leading(leader, stop, |term| pods.clone().run(client.clone(), events.clone(), term)).await
        });
        let period = self.config.watchdog;
        if period == WatchdogPeriod::Off {
            tracing::info!("watchdog is disabled");
            return;
        }
        let (gate, labelling, events) = (self.gate.clone(), self.config.labelling, self.events.clone());
        let per_minute = self.config.args.max_pod_restarts_per_minute;
        self.tasks.spawn("operator.watchdog", |stop| async move {
            let watchdog = || Watchdog::new(gate.clone(), labelling, per_minute, events.clone());
            while_leading(leading, stop, |term| watchdog().run(period, term)).await
        });
    }

    fn start_lease(&mut self) -> watch::Receiver<bool> {
        if self.config.args.disable_leader_election {
            // The receiver keeps the last value after the sender is dropped.
            return watch::channel(true).1;
        }
        let namespace =
            std::fs::read_to_string(POD_NAMESPACE).unwrap_or_else(|_not_in_a_pod| self.config.namespace.to_string());
        let identity = format!("{}_{:032x}", runtime::hostname(), rand::random::<u128>());
        let (lease, leading) = LeaderElector::new(self.client.clone(), namespace.trim(), LEASE, &identity);
        self.tasks.spawn("operator.lease", |stop| lease.run(stop));
        leading
    }
}

/// Keeps a health target alive: dropping it would make the service not ready.
async fn hold(_target: runtime::health::Target, stop: CancellationToken) -> Result<(), runtime::BoxError> {
    stop.cancelled().await;
    Ok(())
}

const fn watch_name(kind: ApiKind) -> &'static str {
    match kind {
        ApiKind::Component => "operator.watch.components",
        ApiKind::Configuration => "operator.watch.configurations",
        ApiKind::HttpEndpoint => "operator.watch.httpendpoints",
        ApiKind::McpServer => "operator.watch.mcpservers",
        ApiKind::Resiliency => "operator.watch.resiliencies",
        ApiKind::Subscription => "operator.watch.subscriptions",
        ApiKind::WorkflowAccessPolicy => "operator.watch.workflowaccesspolicies",
    }
}
