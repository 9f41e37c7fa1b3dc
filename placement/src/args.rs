//! Placement's flags and environment variables. Those that upstream has too keep their names.

use std::path::PathBuf;
use std::time::Duration;

use actor_placement::core::{DEFAULT_LEASE, Limits, STREAMS_GONE_AFTER, Settings};
use actor_placement::hub::HubOptions;
use clap::Parser;
use identity::workload::{Host, WorkloadOptions};
use identity::{AppId, ControlPlaneService};
use literals::duration::GoDuration;
use literals::is_truthy;
use raft::Members;
use raft::args::{IdentityArgs, IdentityEnvironment, IdentityError, ListenArgs, PeerArgs, name};
use runtime::RunsAsRoot;
use runtime::args::{CapacityArgs, LogArgs};

use crate::raft::ReplicaOptions;

/// Minimum and maximum of `--keepalive-time` and `--keepalive-timeout`.
const KEEPALIVE: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(10));

/// Tells Dapr sidecars which hosts run which actor types.
#[derive(Clone, Debug, Parser)]
#[command(name = "placement")]
pub struct Args {
    /// Id of this replica in --initial-cluster.
    #[arg(long, value_name = "ID", default_value = "dapr-placement-0")]
    pub id: String,
    /// Raft members as id=host:port, comma separated or repeated.
    #[arg(long, value_name = "ID=ADDRESS", default_value = "dapr-placement-0=127.0.0.1:8201")]
    pub initial_cluster: Vec<String>,
    /// Accepted for compatibility. Without --raft-logstore-path the Raft log is in memory.
    #[arg(long, default_value_t = true)]
    pub inmem_store_enabled: bool,
    /// Folder of the Raft log; empty keeps it in memory.
    #[arg(long, value_name = "FOLDER", default_value = "")]
    pub raft_logstore_path: String,
    /// TCP port of the gRPC server.
    #[arg(long, value_name = "PORT", default_value_t = 50005)]
    pub port: u16,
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
    /// Timeout for a sidecar to install a new placement table. The other sidecars then continue without that sidecar.
    #[arg(long, value_name = "DURATION", default_value = "8s")]
    pub disseminate_timeout: GoDuration,
    /// Extra time after the dissemination timeout for a sidecar to finish its actor calls; 0s disconnects it at once.
    #[arg(long, value_name = "DURATION", default_value = "60s")]
    pub disseminate_drain_limit: GoDuration,
    /// Time to batch table changes between two dissemination rounds; 0s adapts to the load.
    #[arg(long, value_name = "DURATION", default_value = "0s")]
    pub disseminate_coalesce_window: GoDuration,
    /// How long an actor host stays in the table after the replica that it was connected to is lost. A host with a
    /// lease stays at least as long as --max-lease-duration demands.
    #[arg(long, value_name = "DURATION", default_value = "30s")]
    pub disseminate_hold: GoDuration,
    /// Make sidecars from 1.18 on stop their actors when they hear nothing from their replica for 30 s. Needs mTLS.
    #[arg(long, default_value_t = true)]
    pub actor_lease: bool,
    /// The longest --actors-disseminate-timeout of any sidecar, which is the duration of its lease; at least 30s.
    #[arg(long, value_name = "DURATION", default_value = "30s")]
    pub max_lease_duration: GoDuration,
    /// Deprecated, no effect.
    #[arg(long, hide = true)]
    pub max_api_level: Option<i32>,
    /// Deprecated, no effect.
    #[arg(long, hide = true)]
    pub min_api_level: Option<i32>,
    #[command(flatten)]
    pub listen: ListenArgs,
    #[command(flatten)]
    pub peers: PeerArgs,
    #[command(flatten)]
    pub identity: IdentityArgs,
    #[command(flatten)]
    pub capacity: CapacityArgs<{ grpc_server::CONNECTIONS }>,
    #[command(flatten)]
    pub log: LogArgs,
}

/// The environment variables that are read.
#[derive(Clone, Debug, Default)]
pub struct Environment {
    pub identity: IdentityEnvironment,
    pub metadata_enabled: Option<String>,
    /// `SENTRY_LOCAL_IDENTITY`: the app id that placement requests from sentry in place of its own.
    pub local_identity: Option<String>,
    /// Whether the effective user is root.
    pub is_root: bool,
}

impl Environment {
    pub fn read() -> Self {
        let var = |name| std::env::var(name).ok();
        Self {
            identity: IdentityEnvironment::read(),
            metadata_enabled: var("DAPR_PLACEMENT_METADATA_ENABLED"),
            local_identity: var("SENTRY_LOCAL_IDENTITY").filter(|id| !id.is_empty()),
            is_root: runtime::is_root(),
        }
    }
}

#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// A keepalive flag is out of range. The message is the same as upstream's.
    #[error("invalid value for {flag}: value should be between 1s and 10s, got {value}")]
    Keepalive { flag: &'static str, value: GoDuration },
    #[error("invalid value for {flag}: {value} is negative")]
    Negative { flag: &'static str, value: GoDuration },
    #[error("invalid value for max-lease-duration: value should be at least 30s, daprd's default, got {value}")]
    Lease { value: GoDuration },
    #[error("invalid value for replicationFactor: value should be above 0, got {value}")]
    ReplicationFactor { value: i64 },
    #[error(transparent)]
    Root(#[from] RunsAsRoot),
    #[error(transparent)]
    Identity(#[from] IdentityError),
}

/// Checked flags and environment variables.
#[derive(Clone, Debug)]
pub struct Config {
    pub listen: ListenArgs,
    pub max_connections: usize,
    pub port: u16,
    pub host: Host,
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
        let host = self.identity.host()?;
        if host == Host::Kubernetes && environment.is_root && !environment.identity.root_allowed {
            return Err(RunsAsRoot.into());
        }
        let (identity, mut workload) = self.identity.resolve(ControlPlaneService::Placement, &environment.identity)?;
        if let Some((workload, id)) = workload.as_mut().zip(environment.local_identity.as_deref()) {
            workload.app_id = name("SENTRY_LOCAL_IDENTITY", id, AppId::parse)?;
        }
        let log_path = Some(PathBuf::from(&self.raft_logstore_path)).filter(|p| !p.as_os_str().is_empty());
        Ok(Config {
            max_connections: self.capacity.max_connections,
            keepalive: (
                keepalive("keepalive-time", self.keepalive_time)?,
                keepalive("keepalive-timeout", self.keepalive_timeout)?,
            ),
            hub: self.hub()?,
            replica: ReplicaOptions {
                force_new_cluster: self.peers.force_new_cluster == self.id,
                snapshot_after: None,
                discovery: self.peers.discovery(),
                members: members(&self.initial_cluster),
                id: self.id,
                log_path,
                identity,
            },
            workload,
            metadata_enabled: self.metadata_enabled
                || is_truthy(environment.metadata_enabled.as_deref().unwrap_or_default()),
            listen: self.listen,
            port: self.port,
            host,
        })
    }

    fn hub(&self) -> Result<HubOptions, ConfigError> {
        if self.replication_factor <= 0 {
            return Err(ConfigError::ReplicationFactor { value: self.replication_factor });
        }
        let limits = Limits::with_disseminate(positive("disseminate-timeout", self.disseminate_timeout)?);
        let coalesce_window = positive("disseminate-coalesce-window", self.disseminate_coalesce_window)?;
        // A replica that is partitioned from the leader may keep its sidecars' streams open for `STREAMS_GONE_AFTER`,
        // and `--disseminate-hold` counts only from then.
        let hold = positive("disseminate-hold", self.disseminate_hold)? + STREAMS_GONE_AFTER;
        let drain_limit = positive("disseminate-drain-limit", self.disseminate_drain_limit)?;
        let lease = self.max_lease_duration.to_std().filter(|lease| *lease >= DEFAULT_LEASE);
        let leased_hold = Settings::hold_after(lease.ok_or(ConfigError::Lease { value: self.max_lease_duration })?);
        let leases = self.actor_lease;
        Ok(HubOptions {
            settings: Settings {
                limits,
                coalesce_window,
                hold,
                drain_limit,
                leases,
                leased_hold,
                ..Settings::default()
            },
            replication_factor: self.replication_factor,
            replicas: members(&self.initial_cluster).len(),
        })
    }

    fn warn_of_ignored(&self) {
        self.listen.warn_of_ignored();
        if self.max_api_level.is_some() || self.min_api_level.is_some() {
            tracing::warn!("--max-api-level and --min-api-level are deprecated and have no effect");
        }
        if !self.inmem_store_enabled && self.raft_logstore_path.is_empty() {
            tracing::warn!("--inmem-store-enabled=false has no effect without --raft-logstore-path");
        }
    }
}

/// Converts a flag's duration, and fails if it is negative. Zero is allowed.
fn positive(flag: &'static str, value: GoDuration) -> Result<Duration, ConfigError> {
    value.to_std().ok_or(ConfigError::Negative { flag, value })
}

fn keepalive(flag: &'static str, value: GoDuration) -> Result<Duration, ConfigError> {
    let within = value.to_std().filter(|d| (KEEPALIVE.0..=KEEPALIVE.1).contains(d));
    within.ok_or(ConfigError::Keepalive { flag, value })
}

/// Parses the values of `--initial-cluster`. Entries without exactly one `=` are dropped, as upstream does.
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
        assert_eq!(
            (config.port, config.listen.health.healthz_port, config.listen.metrics_port()),
            (50005, 8080, Some(9090))
        );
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
        let mut environment = Environment::default();
        environment.identity.namespace = Some("dapr-system".into());
        let config = parsed(&rendered).into_config(&environment).unwrap();
        assert_eq!(config.replica.identity.to_string(), "spiffe://cluster.local/ns/dapr-system/dapr-placement");
        assert!(config.workload.is_some() && config.metadata_enabled);
    }

    #[test]
    fn root_is_refused_in_kubernetes_unless_told_otherwise() {
        let mut environment = Environment { is_root: true, ..Environment::default() };
        let run = |e: &Environment| parsed(&["--mode=kubernetes"]).into_config(e);
        assert!(matches!(run(&environment), Err(ConfigError::Root(_))));
        environment.identity.root_allowed = true;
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
