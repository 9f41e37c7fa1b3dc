//! Flags and environment variables that the replicated services share. Those that upstream has too keep its names and
//! defaults.

use std::net::IpAddr;
use std::path::PathBuf;

use identity::workload::{Host, SentryAccess, TokenError, TokenSource, WorkloadOptions};
use identity::{ControlPlaneService, NameError, Namespace, SpiffeId, TrustDomain};
use runtime::args::{HealthArgs, MetricsArgs};

use crate::{Discovery, peer_address};

/// Flags of the addresses that a replica listens on.
#[derive(clap::Args, Clone, Debug)]
#[command(mut_arg("metrics_listen_address", |flag| flag.help("Accepted for compatibility: metrics listen on --listen-address")))]
pub struct ListenArgs {
    /// Address of the gRPC server and of the metrics endpoint; empty means all.
    #[arg(long, value_name = "ADDRESS", default_value = "")]
    pub listen_address: String,
    /// Flags of the health endpoint.
    #[command(flatten)]
    pub health: HealthArgs,
    #[command(flatten)]
    metrics: MetricsArgs,
}

impl ListenArgs {
    /// Returns the port of the metrics endpoint, or `None` if metrics are disabled.
    pub fn metrics_port(&self) -> Option<u16> {
        self.metrics.enable_metrics.then_some(self.metrics.metrics_port)
    }

    /// Logs a warning if `--metrics-listen-address` is not at its default. The flag has no effect, here as in upstream.
    pub fn warn_of_ignored(&self) {
        if self.metrics.metrics_listen_address != "0.0.0.0" {
            tracing::warn!("--metrics-listen-address has no effect: metrics listen on --listen-address");
        }
    }
}

/// Flags with which a replica finds the others, or continues without them.
#[derive(clap::Args, Clone, Debug)]
#[command(next_help_heading = "Replicas")]
pub struct PeerArgs {
    /// Id of the replica that continues alone as a new cluster, after most others were lost for good. Has an effect
    /// once; remove it afterwards.
    #[arg(long, value_name = "ID", default_value = "")]
    pub force_new_cluster: String,
    /// IP address that this replica advertises to the others, so that they reach it even while DNS is outdated.
    #[arg(long, value_name = "IP")]
    peer_ip: Option<IpAddr>,
    /// Address that routes to any replica's Raft port, such as a Service. Replicas with --peer-ip find each other
    /// through it if all IPs have changed.
    #[arg(long, value_name = "HOST:PORT", value_parser = peer_address)]
    peer_service: Option<String>,
}

impl PeerArgs {
    /// Returns the settings for finding peers, from `--peer-ip` and `--peer-service`.
    pub fn discovery(&self) -> Discovery {
        Discovery { own_ip: self.peer_ip, any_member: self.peer_service.clone() }
    }
}

/// Flags with which a replica gets its certificate.
#[derive(clap::Args, Clone, Debug)]
#[command(next_help_heading = "Identity")]
pub struct IdentityArgs {
    /// Use and require mTLS with sidecars and other replicas.
    #[arg(long)]
    pub tls_enabled: bool,
    /// Trust domain of the control plane.
    #[arg(long, value_name = "DOMAIN", default_value = "localhost")]
    trust_domain: String,
    /// File with the trust anchors.
    #[arg(long, value_name = "FILE", default_value = "/var/run/secrets/dapr.io/tls/ca.crt")]
    trust_anchors_file: PathBuf,
    /// host:port of sentry; by default the Service dapr-sentry in the own namespace.
    #[arg(long, value_name = "ADDRESS", default_value = "")]
    sentry_address: String,
    /// Where the service runs: standalone or kubernetes. With kubernetes, the pod's token proves the identity to
    /// sentry.
    #[arg(long, value_name = "MODE", default_value = "standalone")]
    mode: String,
}

/// The environment variables that belong to [`IdentityArgs`].
#[derive(Clone, Debug, Default)]
pub struct IdentityEnvironment {
    /// Namespace of the control plane.
    pub namespace: Option<String>,
    /// File with the token for sentry.
    pub token_file: Option<String>,
    /// Whether the process may run as root in Kubernetes.
    pub root_allowed: bool,
}

impl IdentityEnvironment {
    /// Reads the variables from the environment of this process.
    pub fn read() -> Self {
        let var = |name| std::env::var(name).ok();
        Self {
            namespace: var("NAMESPACE").filter(|namespace| !namespace.is_empty()),
            // Not filtered, because an empty value is an error.
            token_file: var("DAPR_SENTRY_TOKEN_FILE"),
            root_allowed: var("DAPR_UNSAFE_SKIP_CONTAINER_UID_GID_CHECK").as_deref() == Some("true"),
        }
    }
}

/// Why [`IdentityArgs`] or their variables are invalid.
#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    /// A part of the SPIFFE ID is invalid.
    #[error("invalid value for {flag}: {value:?}")]
    Name {
        /// Flag or environment variable.
        flag: &'static str,
        /// What it was set to.
        value: String,
        /// The naming rule that the value violates.
        source: NameError,
    },
    /// The mode is unknown.
    #[error("invalid value for mode: value should be standalone or kubernetes, got {0:?}")]
    Mode(String),
    /// `DAPR_SENTRY_TOKEN_FILE` is set but empty.
    #[error(transparent)]
    Token(#[from] TokenError),
}

/// Parses the `value` of a flag or environment variable as a part of a SPIFFE ID.
pub fn name<T>(flag: &'static str, value: &str, parse: fn(&str) -> Result<T, NameError>) -> Result<T, IdentityError> {
    parse(value).map_err(|source| IdentityError::Name { flag, value: value.to_owned(), source })
}

impl IdentityArgs {
    /// Parses `--mode`, which says whether the process runs in Kubernetes or standalone.
    pub fn host(&self) -> Result<Host, IdentityError> {
        match self.mode.as_str() {
            "kubernetes" => Ok(Host::Kubernetes),
            "standalone" | "" => Ok(Host::Standalone),
            other => Err(IdentityError::Mode(other.to_owned())),
        }
    }

    /// Returns the SPIFFE ID of all replicas of `service`, and with mTLS how to get a certificate for it.
    pub fn resolve(
        &self,
        service: ControlPlaneService,
        environment: &IdentityEnvironment,
    ) -> Result<(SpiffeId, Option<WorkloadOptions>), IdentityError> {
        let namespace = name("NAMESPACE", environment.namespace.as_deref().unwrap_or("default"), Namespace::parse)?;
        let (domain, host) = (name("trust-domain", &self.trust_domain, TrustDomain::parse)?, self.host()?);
        let identity = SpiffeId::control_plane(domain.clone(), namespace.clone(), service);
        if !self.tls_enabled {
            return Ok((identity, None));
        }
        let sentry = SentryAccess {
            address: self.sentry_address.clone(),
            trust_anchors: self.trust_anchors_file.clone(),
            token: TokenSource::choose(host, environment.token_file.as_deref())?,
        };
        Ok((identity, Some(WorkloadOptions::control_plane(service, domain, namespace, sentry))))
    }
}
