//! Flags and environment variables, with upstream's names and defaults.

use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use clap::Parser;
use identity::workload::{AnchorSource, Host, SentryAccess, TokenError, TokenSource, WorkloadOptions};
use identity::{ControlPlaneService, Namespace, SpiffeId, TrustDomain};
use runtime::args::LogArgs;
use runtime::duration::GoDuration;
use runtime::{RunsAsRoot, is_truthy};

use crate::raft::{Discovery, Members, ReplicaOptions};
use actor_placement::core::{Limits, STREAMS_GONE_AFTER, Settings};
use actor_placement::hub::HubOptions;

/// Upstream's default for `--metrics-listen-address`, which it ignores too.
const ANY: &str = "0.0.0.0";
/// Allowed range of the keepalive flags.
const KEEPALIVE: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(10));

/// Tells Dapr sidecars which hosts run which actor types.
#[derive(Clone, Debug, Parser)]
#[command(name = "placement")]
#[allow(clippy::struct_excessive_bools, reason = "each is a flag of its own")]
pub struct Args {
    /// Id of this replica in --initial-cluster.
    #[arg(long, value_name = "ID", default_value = "dapr-placement-0")]
    pub id: String,
    /// Raft members as id=host:port, comma separated or repeated.
    #[arg(long, value_name = "ID=ADDRESS", default_value = "dapr-placement-0=127.0.0.1:8201")]
    pub initial_cluster: Vec<String>,
    /// Id of the member that continues alone as a new cluster, after most others were lost for good. Has an effect
    /// once; remove it afterwards.
    #[arg(long, value_name = "ID", default_value = "")]
    pub force_new_cluster: String,
    /// IP address of this replica, which it tells the others. They then reach it although DNS has an outdated address.
    #[arg(long, value_name = "IP")]
    pub peer_ip: Option<IpAddr>,
    /// Address that leads to the Raft port of any replica, such as a Service. Replicas with --peer-ip meet there if all
    /// have moved.
    #[arg(long, value_name = "HOST:PORT", value_parser = ::raft::peer_address)]
    pub peer_service: Option<String>,
    /// Accepted for compatibility, without effect. The leader removes the members that are gone.
    #[arg(long, value_name = "ID", value_delimiter = ',')]
    pub former_members: Vec<String>,
    /// Accepted for compatibility. Without --raft-logstore-path the Raft log is in memory.
    #[arg(long, default_value_t = true)]
    pub inmem_store_enabled: bool,
    /// Folder of the Raft log; empty keeps it in memory.
    #[arg(long, value_name = "FOLDER", default_value = "")]
    pub raft_logstore_path: String,
    /// TCP port of the gRPC server.
    #[arg(long, value_name = "PORT", default_value_t = 50005)]
    pub port: u16,
    /// Address of the gRPC server and of the metrics endpoint; empty means all addresses.
    #[arg(long, value_name = "ADDRESS", default_value = "")]
    pub listen_address: String,
    /// TCP port of the health endpoint.
    #[arg(long, value_name = "PORT", default_value_t = 8080)]
    pub healthz_port: u16,
    /// Address of the health endpoint; empty means all addresses.
    #[arg(long, value_name = "ADDRESS", default_value = "")]
    pub healthz_listen_address: String,
    /// Require mTLS on the gRPC port and the Raft port.
    #[arg(long)]
    pub tls_enabled: bool,
    /// Serve /placement/state on the health port.
    #[arg(long)]
    pub metadata_enabled: bool,
    /// Virtual nodes of each host in the hash rings of sidecars.
    #[arg(long = "replicationFactor", value_name = "COUNT", default_value_t = 100)]
    pub replication_factor: i64,
    /// Time without traffic after which an HTTP/2 PING is sent; 1s to 10s.
    #[arg(long, value_name = "DURATION", default_value = "2s")]
    pub keepalive_time: GoDuration,
    /// Time to wait for the answer to a PING; 1s to 10s.
    #[arg(long, value_name = "DURATION", default_value = "3s")]
    pub keepalive_timeout: GoDuration,
    /// Time that a sidecar has to install a table. After it, placement closes the sidecar's stream.
    #[arg(long, value_name = "DURATION", default_value = "8s")]
    pub disseminate_timeout: GoDuration,
    /// Time after a round in which changes are collected for the next one; 0s adapts to the load.
    #[arg(long, value_name = "DURATION", default_value = "0s")]
    pub disseminate_coalesce_window: GoDuration,
    /// Time that a host stays in the table after the replica with its stream was lost.
    #[arg(long, value_name = "DURATION", default_value = "30s")]
    pub disseminate_hold: GoDuration,
    /// Trust domain of the control plane.
    #[arg(long, value_name = "DOMAIN", default_value = "localhost")]
    pub trust_domain: String,
    /// File with the trust anchors.
    #[arg(long, value_name = "FILE", default_value = "/var/run/secrets/dapr.io/tls/ca.crt")]
    pub trust_anchors_file: PathBuf,
    /// Address of sentry; the default is the Service dapr-sentry in the own namespace.
    #[arg(long, value_name = "ADDRESS", default_value = "")]
    pub sentry_address: String,
    /// Where placement runs: standalone or kubernetes.
    #[arg(long, value_name = "MODE", default_value = "standalone")]
    pub mode: String,
    /// Deprecated, no effect.
    #[arg(long, hide = true)]
    pub max_api_level: Option<i32>,
    /// Deprecated, no effect.
    #[arg(long, hide = true)]
    pub min_api_level: Option<i32>,
    /// TCP port of the metrics endpoint.
    #[arg(long, value_name = "PORT", default_value_t = 9090)]
    pub metrics_port: u16,
    /// Accepted for compatibility. Metrics use --listen-address.
    #[arg(long, value_name = "ADDRESS", default_value = ANY)]
    pub metrics_listen_address: String,
    /// Serve Prometheus metrics.
    #[arg(long, default_value_t = true)]
    pub enable_metrics: bool,
    #[command(flatten)]
    pub log: LogArgs,
}

/// The environment variables that are read.
#[derive(Clone, Debug, Default)]
pub struct Environment {
    pub namespace: Option<String>,
    pub metadata_enabled: Option<String>,
    pub token_file: Option<String>,
    pub local_identity: Option<String>,
    pub skip_uid_check: Option<String>,
    /// Whether the effective user is root.
    pub is_root: bool,
}

impl Environment {
    pub fn read() -> Self {
        let var = |name| std::env::var(name).ok();
        Self {
            namespace: var("NAMESPACE"),
            metadata_enabled: var("DAPR_PLACEMENT_METADATA_ENABLED"),
            token_file: var("DAPR_SENTRY_TOKEN_FILE"),
            local_identity: var("SENTRY_LOCAL_IDENTITY"),
            skip_uid_check: var("DAPR_UNSAFE_SKIP_CONTAINER_UID_GID_CHECK"),
            is_root: runtime::is_root(),
        }
    }
}

#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// The text is upstream's.
    #[error("invalid value for {flag}: value should be between 1s and 10s, got {value}")]
    Keepalive { flag: &'static str, value: GoDuration },
    #[error("invalid value for {flag}: {value} is negative")]
    Negative { flag: &'static str, value: GoDuration },
    #[error("invalid value for replicationFactor: value should be above 0, got {value}")]
    ReplicationFactor { value: i64 },
    #[error("invalid value for {flag}: {value:?}")]
    Name {
        /// Flag or environment variable.
        flag: &'static str,
        value: String,
        #[source]
        source: identity::NameError,
    },
    #[error("invalid value for mode: value should be standalone or kubernetes, got {value:?}")]
    Mode { value: String },
    #[error(transparent)]
    Root(#[from] RunsAsRoot),
    #[error(transparent)]
    Token(#[from] TokenError),
}

/// Checked flags and environment variables.
#[derive(Clone, Debug)]
pub struct Config {
    pub listen_address: String,
    pub port: u16,
    pub healthz_address: String,
    pub healthz_port: u16,
    /// `None` if metrics are disabled.
    pub metrics_port: Option<u16>,
    /// Whether to serve `/placement/state`.
    pub metadata_enabled: bool,
    /// Interval of PINGs, and the time to wait for an answer.
    pub keepalive: (Duration, Duration),
    pub hub: HubOptions,
    pub replica: ReplicaOptions,
    /// `None` without mTLS.
    pub workload: Option<WorkloadOptions>,
}

impl Args {
    pub fn into_config(self, environment: &Environment) -> Result<Config, ConfigError> {
        self.warn_of_ignored();
        let namespace = environment.namespace.as_deref().filter(|n| !n.is_empty()).unwrap_or("default");
        let namespace = Namespace::parse(namespace).map_err(|source| ConfigError::Name {
            flag: "NAMESPACE",
            value: namespace.to_owned(),
            source,
        })?;
        let trust_domain = TrustDomain::parse(&self.trust_domain).map_err(|source| ConfigError::Name {
            flag: "trust-domain",
            value: self.trust_domain.clone(),
            source,
        })?;
        let host = self.host(environment)?;
        let workload = self.workload(environment, host, &trust_domain, &namespace)?;
        let identity = SpiffeId::control_plane(trust_domain, namespace, ControlPlaneService::Placement);
        let log_path = Some(PathBuf::from(&self.raft_logstore_path)).filter(|p| !p.as_os_str().is_empty());
        Ok(Config {
            keepalive: (
                keepalive("keepalive-time", self.keepalive_time)?,
                keepalive("keepalive-timeout", self.keepalive_timeout)?,
            ),
            hub: self.hub()?,
            replica: ReplicaOptions {
                force_new_cluster: self.force_new_cluster == self.id,
                snapshot_after: None,
                discovery: Discovery { own_ip: self.peer_ip, any_member: self.peer_service.clone() },
                members: members(&self.initial_cluster),
                id: self.id,
                log_path,
                identity,
            },
            workload,
            metadata_enabled: self.metadata_enabled
                || is_truthy(environment.metadata_enabled.as_deref().unwrap_or_default()),
            listen_address: self.listen_address,
            port: self.port,
            healthz_address: self.healthz_listen_address,
            healthz_port: self.healthz_port,
            metrics_port: self.enable_metrics.then_some(self.metrics_port),
        })
    }

    fn host(&self, environment: &Environment) -> Result<Host, ConfigError> {
        match self.mode.as_str() {
            "kubernetes" if environment.is_root && environment.skip_uid_check.as_deref() != Some("true") => {
                Err(RunsAsRoot.into())
            }
            "kubernetes" => Ok(Host::Kubernetes),
            "standalone" | "" => Ok(Host::Standalone),
            other => Err(ConfigError::Mode { value: other.to_owned() }),
        }
    }

    fn workload(
        &self,
        environment: &Environment,
        host: Host,
        trust_domain: &TrustDomain,
        namespace: &Namespace,
    ) -> Result<Option<WorkloadOptions>, ConfigError> {
        if !self.tls_enabled {
            return Ok(None);
        }
        let sentry = SentryAccess {
            address: self.sentry_address.clone(),
            trust_anchors: AnchorSource::File(self.trust_anchors_file.clone()),
            token: TokenSource::choose(host, environment.token_file.as_deref())?,
        };
        let mut options = WorkloadOptions::control_plane(
            ControlPlaneService::Placement,
            trust_domain.clone(),
            namespace.clone(),
            sentry,
        );
        if let Some(id) = environment.local_identity.as_deref().filter(|id| !id.is_empty()) {
            options.app_id = identity::AppId::parse(id).map_err(|source| ConfigError::Name {
                flag: "SENTRY_LOCAL_IDENTITY",
                value: id.to_owned(),
                source,
            })?;
        }
        Ok(Some(options))
    }

    fn hub(&self) -> Result<HubOptions, ConfigError> {
        if self.replication_factor <= 0 {
            return Err(ConfigError::ReplicationFactor { value: self.replication_factor });
        }
        let limits = Limits::with_disseminate(positive("disseminate-timeout", self.disseminate_timeout)?);
        let coalesce_window = positive("disseminate-coalesce-window", self.disseminate_coalesce_window)?;
        // A replica without a connection to the leader keeps its streams for this long.
        let hold = positive("disseminate-hold", self.disseminate_hold)? + STREAMS_GONE_AFTER;
        Ok(HubOptions {
            settings: Settings { limits, coalesce_window, hold, ..Settings::default() },
            replication_factor: self.replication_factor,
            replicas: members(&self.initial_cluster).len(),
        })
    }

    fn warn_of_ignored(&self) {
        if self.metrics_listen_address != ANY {
            tracing::warn!("--metrics-listen-address has no effect: metrics listen on --listen-address");
        }
        if self.max_api_level.is_some() || self.min_api_level.is_some() {
            tracing::warn!("--max-api-level and --min-api-level are deprecated and have no effect");
        }
        if !self.former_members.is_empty() {
            tracing::warn!("--former-members has no effect: the leader removes the members that are gone");
        }
        if !self.inmem_store_enabled && self.raft_logstore_path.is_empty() {
            tracing::warn!("--inmem-store-enabled=false has no effect without --raft-logstore-path");
        }
    }
}

fn positive(flag: &'static str, value: GoDuration) -> Result<Duration, ConfigError> {
    value.to_std().ok_or(ConfigError::Negative { flag, value })
}

fn keepalive(flag: &'static str, value: GoDuration) -> Result<Duration, ConfigError> {
    let within = value.to_std().filter(|d| (KEEPALIVE.0..=KEEPALIVE.1).contains(d));
    within.ok_or(ConfigError::Keepalive { flag, value })
}

/// Drops entries without exactly one `=`, as upstream does.
fn members(flags: &[String]) -> Members {
    let entries = flags.iter().flat_map(|flag| flag.split(','));
    entries
        .filter_map(|entry| {
            let (id, address) = entry.split_once('=')?;
            (!address.contains('=')).then(|| (id.trim().to_owned(), address.trim().to_owned()))
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(arguments: &[&str]) -> Args {
        runtime::args::try_parse("placement", arguments).expect("these arguments are valid")
    }

    fn config(arguments: &[&str]) -> Result<Config, ConfigError> {
        parsed(arguments).into_config(&Environment::default())
    }

    #[test]
    fn without_flags_it_is_a_plaintext_single_node() {
        let config = config(&[]).unwrap();
        assert_eq!((config.port, config.healthz_port, config.metrics_port), (50005, 8080, Some(9090)));
        assert_eq!(config.keepalive, (Duration::from_secs(2), Duration::from_secs(3)));
        assert_eq!(config.hub.replication_factor, 100);
        let hold = Duration::from_secs(36);
        assert_eq!(config.hub.settings, Settings { hold, ..Settings::default() });
        assert_eq!(config.replica.members, Members::from([("dapr-placement-0".into(), "127.0.0.1:8201".into())]));
        assert_eq!(config.replica.log_path, None);
        assert!(config.workload.is_none());
        assert!(!config.metadata_enabled);
    }

    #[test]
    fn keepalive_outside_its_range_is_refused_with_upstreams_text() {
        assert_eq!(
            config(&["--keepalive-time=0.5s"]).unwrap_err().to_string(),
            "invalid value for keepalive-time: value should be between 1s and 10s, got 500ms"
        );
        assert_eq!(
            config(&["--keepalive-timeout", "11s"]).unwrap_err().to_string(),
            "invalid value for keepalive-timeout: value should be between 1s and 10s, got 11s"
        );
        assert!(config(&["-keepalive-time", "1s", "-keepalive-timeout=10s"]).is_ok());
    }

    #[test]
    fn malformed_members_are_dropped_and_several_flags_merge() {
        let config = config(&["--id=p1", "--initial-cluster=p1=a:1, p2 = b:2 ,bad,x=y=z", "--initial-cluster=p3=c:3"]);
        let members = config.unwrap().replica.members;
        let expected = [("p1", "a:1"), ("p2", "b:2"), ("p3", "c:3")].map(|(id, at)| (id.to_owned(), at.to_owned()));
        assert_eq!(members, Members::from(expected));
    }

    #[test]
    fn the_charts_arguments_are_accepted() {
        let rendered = [
            "--id",
            "dapr-placement-server-0",
            "--initial-cluster",
            "dapr-placement-server-0=dapr-placement-server-0.dapr-placement-server.dapr-system.svc.cluster.local:8201",
            "--raft-logstore-path",
            "/var/run/dapr/raft-log/cluster-v2-nonroot-dapr-placement-server-0",
            "--log-level",
            "info",
            "--metadata-enabled",
            "--replicationFactor=100",
            "--max-api-level=10",
            "--min-api-level=0",
            "--keepalive-time=2s",
            "--keepalive-timeout=3s",
            "--disseminate-timeout=8s",
            "--disseminate-coalesce-window=0s",
            "--enable-metrics",
            "--metrics-port",
            "9090",
            "--tls-enabled",
            "--trust-domain=cluster.local",
            "--trust-anchors-file=/var/run/secrets/dapr.io/tls/ca.crt",
            "--sentry-address=dapr-sentry.dapr-system.svc.cluster.local:443",
            "--mode=kubernetes",
        ];
        let environment = Environment { namespace: Some("dapr-system".into()), ..Environment::default() };
        let config = parsed(&rendered).into_config(&environment).unwrap();
        assert_eq!(config.replica.identity.to_string(), "spiffe://cluster.local/ns/dapr-system/dapr-placement");
        assert!(config.workload.is_some() && config.metadata_enabled);
    }

    #[test]
    fn root_is_refused_in_kubernetes_unless_told_otherwise() {
        let mut environment = Environment { is_root: true, ..Environment::default() };
        let run = |e: &Environment| parsed(&["--mode=kubernetes"]).into_config(e);
        assert!(matches!(run(&environment), Err(ConfigError::Root(_))));
        environment.skip_uid_check = Some("true".into());
        assert!(run(&environment).is_ok());
    }

    #[test]
    fn metadata_can_be_enabled_by_environment() {
        for (value, enabled) in [("Yes", true), ("ON", true), ("1", true), ("false", false), ("", false)] {
            let environment = Environment { metadata_enabled: Some(value.into()), ..Environment::default() };
            assert_eq!(parsed(&[]).into_config(&environment).unwrap().metadata_enabled, enabled, "{value:?}");
        }
    }

    #[test]
    fn flags_are_read_as_go_reads_them() {
        testkit::flags::assert_go_spellings(&runtime::args::command::<Args>("placement"), |line| {
            runtime::args::try_parse::<Args>("placement", line).map(|args| format!("{args:?}"))
        });
    }
}
