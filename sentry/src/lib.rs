//! Sentry, the certificate authority of the Dapr control plane.
//!
//! | task | owns | receives from | sends to | ends when |
//! |---|---|---|---|---|
//! | `sentry.bundle` | the stored trust bundle and root rotations | Secret and ConfigMap, or files | [`issuer::Issuer`] | stop |
//! | `sentry.external` | requests for an issuer, if an external authority is named | Secret or files, the authority | Secret or files | stop |
//! | `sentry.serving` | own serving certificate | issuer (bundle changed) | TLS handshakes | stop |
//! | `sentry.grpc` | handshakes, connections and calls | callers | callers | stop, after calls in flight |
//! | `sentry.cluster-cache` | caches of pods and Configurations | API server | Kubernetes validator, rotation | stop |
//! | `sentry.cluster-domain` | search for the cluster domain, if it was not found at the start | DNS | gRPC service | stop |
//! | `sentry.jwks` | the validator's key set | option, file or URL | JWKS validator | stop |
//! | `sentry.oidc` | its connections | HTTP clients | HTTP clients | stop |
//! | `sentry.events` | unsent Events | `sentry.bundle`, `sentry.external` | API server | stop, after at most 3 s |
//! | `sentry.readiness` | health targets | caches | `/healthz` | stop |
//! | `sentry.health`, `sentry.metrics` | admin endpoints | probes | – | stop |
//!
//! [`core`] decides about certificates, tokens and the trust bundle, without I/O and without reading a clock.

#![allow(missing_docs, reason = "no other service uses this library")]
#![allow(clippy::missing_panics_doc, reason = "each expect states the invariant that makes it impossible")]

pub mod args;
mod audit;
pub mod bundle_reconciler;
pub mod call_context;
pub mod clock;
pub mod cluster_cache;
mod cluster_domain;
pub mod config;
pub mod core;
mod credentials;
mod crypto;
pub mod events;
pub mod external;
pub mod grpc;
mod https;
pub mod issuer;
pub mod metrics;
pub mod new_ca;
pub mod oidc;
pub mod rotation;
mod server;
mod serving_certificate;
pub mod status;
pub mod store;
pub mod system_configuration;
pub mod validators;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use identity::server::Incoming;
use identity::{Alpn, tls};
use kube::Client;
use runtime::admin::{self, ListenError};
use runtime::health::Health;
use runtime::{BoxError, KubeConfigError, RunsAsRoot, TaskSet};

use crate::bundle_reconciler::{BundleReconciler, ReconcileError, ReconcilerOptions};
use crate::clock::ApiClock;
use crate::cluster_cache::ClusterCache;
use crate::config::{Config, Mode};
use crate::core::bundle::X509Bundle;
use crate::core::issuance::dns_names::ClusterNames;
use crate::core::tokens::oidc::Discovery;
use crate::events::Events;
use crate::external::{ExternalIssuer, ExternalOptions};
use crate::grpc::CaService;
use crate::issuer::Issuer;
use crate::metrics::Metrics;
use crate::oidc::OidcServer;
use crate::rotation::{Rotation, RotationOptions, Sidecars};
use crate::server::Server;
use crate::serving_certificate::ServingCertificate;
use crate::store::{FileStore, KubeStore, Store};
use crate::system_configuration::{ConfigurationError, Settings};
use crate::validators::Validators;
use crate::validators::jwks::{self, JwksOptionError, JwksValidator};
use crate::validators::kubernetes::KubernetesValidator;

/// Time that the tasks get to finish at shutdown. It is below the 30 s after which Kubernetes kills a pod, and above
/// the 3 s that a call takes at most.
const SHUTDOWN_DEADLINE: Duration = Duration::from_secs(10);

#[derive(Debug, thiserror::Error)]
#[error("error creating CA: failed to get CA bundle")]
struct NoBundle(#[source] ReconcileError);

/// Runs until SIGTERM or SIGINT.
pub async fn run(config: Config) -> Result<(), BoxError> {
    let health = Health::new();
    let mut registry = runtime::metrics::registry(&health);
    let metrics = Metrics::register(&mut registry);
    let mut tasks = TaskSet::new();
    // Register the health targets before `/healthz` is served, because a process without targets counts as ready.
    let security = health.target("security-provider");
    let server = health.target("sentry-server");
    start_admin(&config, &health, registry, &mut tasks).await?;

    let api_clock = ApiClock::default();
    let client = kube_client(&config, api_clock.clone()).await?;
    let settings = settings(&config, client.as_ref()).await?;
    check_user(config.mode)?;
    let events = start_events(&config, client.clone(), &mut tasks);
    let cluster_names = cluster_names(&config, &mut tasks).await;
    let store = store(&config, client.as_ref());
    let external = external_options(&config, &settings, client.as_ref(), &cluster_names, &api_clock)?
        .map(|options| Arc::new(ExternalIssuer::new(options, store.clone(), metrics.clone(), events.clone())));
    if let Some(external) = external.clone() {
        tasks.spawn("sentry.external", |stop| external.run(stop));
    }
    let options = ReconcilerOptions { external, ..reconciler_options(&config, &settings, api_clock.clone()) };
    let reconciler = BundleReconciler::new(store, options, metrics.clone(), events);
    let bundle = reconciler.load_or_create().await.map_err(NoBundle)?;
    warn_of_path_length(&bundle.x509);
    let issuer = Arc::new(Issuer::new(bundle, settings.lifetimes).compared_with(api_clock.clone()));
    let serving = ServingCertificate::start(Arc::clone(&issuer), config.sentry.clone(), metrics.clone())?;
    let own = serving.svid_rx();
    health.certificate(move || own.borrow().as_ref().map(|svid| svid.not_after()));
    metrics.show_certificate(health.clone());
    security.ready();

    let (mut validators, cluster) = start_validators(&config, client.as_ref(), &health, &metrics, &mut tasks);
    let options = rotation_options(&config, &settings, cluster, api_clock.clone());
    let reconciler = reconciler.rotating(Rotation::new(options, metrics.clone()));
    if client.is_some() {
        metrics.freshness.set_clock(api_clock);
    }
    let jwks = start_jwks(&config, &settings, &health, &metrics, &mut tasks).await?;
    if jwks.is_some() {
        // A configured `jwks` validator turns off the `insecure` one, as in upstream.
        validators = Validators { jwks, insecure: false, ..validators };
    }
    start_oidc(&config, &issuer, &health, &mut tasks).await?;
    let service = CaService::new(validators, Arc::clone(&issuer), cluster_names, config.jwt.clone(), metrics.clone());
    let listener = admin::listen(&config.address, config.port).await?;
    admin::limit_socket_buffers(&listener)?;
    let incoming = Incoming::new(listener, Some(tls::server_auth_only(serving.svid_rx(), Alpn::H2)));
    tracing::info!(port = config.port, id = %config.sentry, "Sentry server is listening");
    tasks.spawn("sentry.bundle", |stop| reconciler.run(issuer, stop));
    tasks.spawn("sentry.serving", |stop| serving.run(stop));
    tasks.spawn("sentry.grpc", move |stop| async move {
        // Hold this health target until the server ends. Dropping it then makes sentry unready.
        let _security = security;
        server.ready();
        let served = Server::new(service, metrics).serve(incoming, config.max_connections, stop).await;
        drop(server);
        served
    });
    Ok(tasks.until_shutdown(SHUTDOWN_DEADLINE).await?)
}

fn warn_of_path_length(bundle: &X509Bundle) {
    if !bundle.has_room_for_successor() {
        tracing::warn!(
            "the issuer's path length is below 2: replacing the root will require a restart of every sidecar"
        );
    }
}

async fn start_admin(
    config: &Config,
    health: &Health,
    registry: runtime::metrics::Registry,
    tasks: &mut TaskSet,
) -> Result<(), ListenError> {
    // Unlike upstream, sentry respects the configured addresses. The defaults are all addresses.
    let listener = admin::listen(&config.health.healthz_listen_address, config.health.healthz_port).await?;
    let served = health.clone();
    tasks.spawn("sentry.health", |stop| admin::serve_health(listener, served, axum::Router::new(), stop));
    if config.metrics.enable_metrics {
        let listener = admin::listen(&config.metrics.metrics_listen_address, config.metrics.metrics_port).await?;
        tasks.spawn("sentry.metrics", |stop| admin::serve_metrics(listener, Arc::new(registry), stop));
    }
    Ok(())
}

/// Creates the Kubernetes client, or returns `None` in standalone mode. The `Date` header of each response updates
/// `clock`.
async fn kube_client(config: &Config, clock: ApiClock) -> Result<Option<Client>, KubeConfigError> {
    match config.mode {
        Mode::Kubernetes => {
            let client =
                runtime::kube_client_with_observer(&config.kube, "sentry", move |headers| clock.observe(headers));
            client.await.map(Some)
        }
        Mode::Standalone => Ok(None),
    }
}

async fn settings(config: &Config, client: Option<&Client>) -> Result<Settings, ConfigurationError> {
    let Some(client) = client else {
        let path = Path::new(&config.configuration);
        return system_configuration::from_file(path, |name| std::env::var(name).ok()).await;
    };
    if !config.namespace_is_set {
        return Err(ConfigurationError::NoNamespace);
    }
    let namespace = config.sentry.namespace().as_str();
    system_configuration::from_cluster(client, namespace, &config.configuration).await
}

/// Refuses to run as root in Kubernetes, unless an environment variable turns the check off.
fn check_user(mode: Mode) -> Result<(), RunsAsRoot> {
    let is_allowed = std::env::var("DAPR_UNSAFE_SKIP_CONTAINER_UID_GID_CHECK").is_ok_and(|value| value == "true");
    runtime::refuse_root(mode == Mode::Standalone || is_allowed)
}

fn start_events(config: &Config, client: Option<Client>, tasks: &mut TaskSet) -> Events {
    let (recorder, task) = runtime::events::Events::new(client, "sentry");
    tasks.spawn("sentry.events", |stop| task.run(stop));
    Events::new(recorder, config.sentry.namespace().as_str())
}

fn store(config: &Config, client: Option<&Client>) -> Store {
    let names = config.names.clone();
    match client {
        Some(client) => Store::Kubernetes(Box::new(KubeStore::new(client, config.sentry.namespace().as_str(), names))),
        None => Store::Files(FileStore::new(&config.credentials, names)),
    }
}

fn reconciler_options(config: &Config, settings: &Settings, clock: ApiClock) -> ReconcilerOptions {
    ReconcilerOptions {
        sentry: config.sentry.clone(),
        lifetimes: settings.lifetimes,
        jwt_algorithm: config.jwt.as_ref().map(|jwt| jwt.algorithm),
        jwt_key_id: config.jwt.as_ref().and_then(|jwt| jwt.key_id.clone()),
        clock,
        external: None,
    }
}

/// Creates the client and the options for the external authority; `None` if none is configured.
fn external_options(
    config: &Config,
    settings: &Settings,
    client: Option<&Client>,
    names: &Arc<ArcSwap<ClusterNames>>,
    clock: &ApiClock,
) -> Result<Option<ExternalOptions>, BoxError> {
    let cluster = client.map(|client| (client, config.sentry.namespace().as_str()));
    let (Some(config), skew) = (config.external.clone(), settings.lifetimes.skew()) else { return Ok(None) };
    let authority = external::authority_of(&config.provider, skew, cluster)?;
    Ok(Some(ExternalOptions { config, authority, names: Arc::clone(names), clock: clock.clone(), skew }))
}

fn rotation_options(
    config: &Config,
    settings: &Settings,
    cluster: Option<ClusterCache>,
    clock: ApiClock,
) -> RotationOptions {
    // Sentry can find the sidecars that need the old root only if all of them are pods of this cluster. That is not so
    // in standalone mode, and need not be so for callers of the `jwks` validator.
    let sidecars = match cluster {
        Some(cluster) if settings.jwks.is_empty() => Sidecars::Pods(cluster),
        _ => Sidecars::Unseen,
    };
    RotationOptions {
        sentry: config.sentry.clone(),
        lifetimes: settings.lifetimes,
        settings: core::rotation::Settings {
            before: config.rotation.before,
            settle: config.rotation.settle,
            // Add the skew, because a replica whose clock is ahead issues certificates that expire later.
            ttl: i64::try_from((settings.lifetimes.ttl() + settings.lifetimes.skew()).as_secs()).unwrap_or(i64::MAX),
            is_external: config.external.is_some(),
            allows_outage: config.allows_outage,
        },
        external: config.external.clone(),
        sidecars,
        clock,
    }
}

async fn cluster_names(config: &Config, tasks: &mut TaskSet) -> Arc<ArcSwap<ClusterNames>> {
    let found = match config.mode {
        Mode::Kubernetes => cluster_domain::find().await,
        Mode::Standalone => None,
    };
    let must_search = config.mode == Mode::Kubernetes && found.is_none();
    let cluster_domain = found.unwrap_or_else(|| config.sentry.trust_domain().to_string());
    let cluster_names = Arc::new(ArcSwap::from_pointee(ClusterNames { sentry: config.sentry.clone(), cluster_domain }));
    if must_search {
        let cluster_names = Arc::clone(&cluster_names);
        tasks.spawn("sentry.cluster-domain", |stop| cluster_domain::search(cluster_names, cluster_domain::find, stop));
    }
    cluster_names
}

fn start_validators(
    config: &Config,
    client: Option<&Client>,
    health: &Health,
    metrics: &Metrics,
    tasks: &mut TaskSet,
) -> (Validators, Option<ClusterCache>) {
    let Some(client) = client else {
        return (Validators { kubernetes: None, jwks: None, insecure: true }, None);
    };
    let (cluster, informers) = ClusterCache::new(client.clone());
    metrics.freshness.set_cluster_cache(cluster.clone());
    tasks.spawn("sentry.cluster-cache", |stop| informers.run(stop));
    let watched = cluster.clone();
    let target = health.target("sentry-kubernetes-validator");
    tasks.spawn("sentry.readiness", |stop| async move {
        tokio::select! {
            biased;
            () = stop.cancelled() => return Ok(()),
            () = watched.ready() => target.ready(),
        }
        stop.cancelled().await;
        Ok(())
    });
    let sentry = config.sentry.clone();
    let validator = KubernetesValidator::new(client.clone(), cluster.clone(), sentry, metrics.clone());
    (Validators { kubernetes: Some(validator), jwks: None, insecure: false }, Some(cluster))
}

/// Starts the `jwks` validator, if the Configuration has one. If it has several, the last one is used, as in upstream.
async fn start_jwks(
    config: &Config,
    settings: &Settings,
    health: &Health,
    metrics: &Metrics,
    tasks: &mut TaskSet,
) -> Result<Option<JwksValidator>, JwksOptionError> {
    let Some(options) = settings.jwks.last() else {
        return Ok(None);
    };
    let freshness = metrics.freshness.clone();
    let (validator, refresher) = jwks::from_options(options, &config.sentry, config.mode, freshness).await?;
    let target = health.target("sentry-jwks-validator");
    tasks.spawn("sentry.jwks", |stop| refresher.run(target, stop));
    Ok(Some(validator))
}

async fn start_oidc(
    config: &Config,
    issuer: &Arc<Issuer>,
    health: &Health,
    tasks: &mut TaskSet,
) -> Result<(), BoxError> {
    let (Some(oidc), Some(jwt)) = (&config.oidc, &config.jwt) else {
        return Ok(());
    };
    let server = OidcServer {
        discovery: Discovery {
            issuer: jwt.issuer.clone().filter(|issuer| !issuer.is_empty()),
            jwks_uri: oidc.jwks_uri.clone(),
            prefix: oidc.path_prefix.clone(),
            allowed_hosts: oidc.allowed_hosts.clone(),
            algorithm: jwt.algorithm,
            tls: oidc.tls.is_some(),
        },
        issuer: Arc::clone(issuer),
        tls: oidc.tls.clone(),
        target: health.target("oidc-server"),
    };
    let listener = admin::listen(&oidc.address, oidc.port).await?;
    admin::limit_socket_buffers(&listener)?;
    tracing::info!(port = oidc.port, "OIDC server is listening");
    tasks.spawn("sentry.oidc", |stop| server.run(listener, stop));
    Ok(())
}
