//! The scheduler's flags and environment variables. Those that upstream has too keep their names.

pub(crate) mod quantity;

use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use actor_placement::core::{DEFAULT_LEASE, Limits, STREAMS_GONE_AFTER, Settings};
use clap::Parser;
use identity::workload::{Host, WorkloadOptions};
use identity::{ControlPlaneService, Namespace, SpiffeId};
use literals::duration::GoDuration;
use raft::args::{IdentityArgs, IdentityEnvironment, IdentityError, ListenArgs, PeerArgs};
use raft::{Discovery, Members};
use runtime::args::{CapacityArgs, KubeArgs, LogArgs};

use crate::core::Quotas;
use crate::repair::Restart;
use crate::replica::address::Broadcast;

/// Default limit on all connections. One namespace may use two thirds of it, which is five for each of 12,000 sidecars.
/// A sidecar uses three for job streams, one for calls, and one for the list of replicas.
const CONNECTIONS: usize = 90_000;

/// The allowed values of `--max-job-size`, in bytes. The minimum is the size that every release has accepted.
const JOB_SIZES: RangeInclusive<usize> = 4 << 20..=1 << 30;

/// Delivers jobs and reminders to sidecars when they are due.
#[derive(Clone, Debug, Parser)]
#[command(name = "scheduler")]
#[command(mut_arg("tls_enabled", |flag| flag.help("Use and require mTLS; always in Kubernetes")))]
pub struct Args {
    /// Name of this replica among those of --etcd-initial-cluster.
    #[arg(long, value_name = "ID", default_value = "dapr-scheduler-server-0")]
    pub id: String,
    /// TCP port of the gRPC server.
    #[arg(long, value_name = "PORT", default_value_t = 50006)]
    pub port: u16,
    /// host:port at which sidecars reach this replica; by default its own IP address and --port.
    #[arg(long, value_name = "ADDRESS")]
    pub override_broadcast_host_port: Option<String>,
    /// Path of a kubeconfig file, with --mode=kubernetes.
    #[arg(long, value_name = "FILE", hide = true)]
    pub kubeconfig: Option<String>,
    /// Accepted for compatibility: the identity is in memory only.
    #[arg(long, value_name = "FOLDER", default_value = "", hide = true)]
    pub identity_directory_write: String,
    /// Accepted for compatibility: jobs need no workers.
    #[arg(long, value_name = "NUMBER", default_value_t = 2048)]
    pub workers: u32,
    /// Serve `GET /backlog` on the metrics port. It tells any client how many jobs an app has.
    #[arg(long)]
    pub serve_backlog: bool,
    /// Connect each sidecar to one replica instead of all. Saves memory, but jobs wait longer if the replica fails.
    #[arg(long)]
    pub one_replica_per_sidecar: bool,
    #[command(flatten)]
    pub listen: ListenArgs,
    #[command(flatten)]
    pub peers: PeerArgs,
    #[command(flatten)]
    pub identity: IdentityArgs,
    /// Flags of the store.
    #[command(flatten)]
    pub store: StoreArgs,
    #[command(flatten)]
    pub placement: PlacementArgs,
    #[command(flatten)]
    pub capacity: CapacityArgs<CONNECTIONS>,
    #[command(flatten)]
    pub log: LogArgs,
}

/// Flags of the store. Most are those of upstream's etcd. Only the first ones have an effect.
#[derive(clap::Args, Clone, Debug)]
#[command(next_help_heading = "Store")]
#[allow(clippy::struct_excessive_bools, reason = "they are flags")]
pub struct StoreArgs {
    /// All replicas as id=url, comma separated or repeated.
    #[arg(long, value_name = "ID=URL", default_value = "dapr-scheduler-server-0=http://localhost:2380")]
    pub etcd_initial_cluster: Vec<String>,
    /// Folder of the store.
    #[arg(long, value_name = "FOLDER", default_value = "./data")]
    pub etcd_data_dir: PathBuf,
    /// Maximum total size of all jobs, as a Kubernetes quantity.
    #[arg(long, value_name = "QUANTITY", default_value = "9.2E")]
    pub etcd_space_quota: String,
    /// Maximum total size of one app's jobs, or of one actor type's reminders, as a Kubernetes quantity.
    #[arg(long, value_name = "QUANTITY", default_value = "9.2E")]
    pub app_space_quota: String,
    /// Maximum total size of one namespace's jobs, as a Kubernetes quantity.
    #[arg(long, value_name = "QUANTITY", default_value = "9.2E")]
    pub namespace_space_quota: String,
    /// Replace a corrupt store automatically with a copy from the other replicas.
    #[arg(long, default_value_t = true)]
    pub auto_repair: bool,
    /// Maximum size of one job's data and metadata, as a Kubernetes quantity from 4Mi to 1Gi.
    #[arg(long, value_name = "QUANTITY", default_value = "128Mi")]
    pub max_job_size: String,
    /// Maximum number of Raft log entries between two snapshots.
    #[arg(long, value_name = "NUMBER", default_value_t = 100_000)]
    pub etcd_snapshot_count: u64,
    /// Port of the endpoint for `dapr scheduler`.
    #[arg(long, value_name = "PORT", default_value_t = 2379)]
    pub etcd_client_port: u16,
    /// Address of the endpoint for `dapr scheduler`.
    #[arg(long, value_name = "ADDRESS", default_value = "localhost")]
    pub etcd_client_listen_address: String,
    /// Must be true: the store is a part of the scheduler.
    #[arg(long, default_value_t = true)]
    pub etcd_embed: bool,
    /// Refused, because the store is part of the scheduler.
    #[arg(long, value_name = "URL")]
    pub etcd_client_endpoints: Vec<String>,
    /// Refused, because the store is part of the scheduler.
    #[arg(long, value_name = "NAME", default_value = "")]
    pub etcd_client_username: String,
    /// Refused, because the store is part of the scheduler.
    #[arg(long, value_name = "PASSWORD", default_value = "")]
    pub etcd_client_password: String,
    /// No effect: there is no etcd.
    #[arg(long, value_name = "MODE", default_value = "revision")]
    pub etcd_compaction_mode: String,
    /// No effect: there is no etcd.
    #[arg(long, value_name = "RETENTION", default_value = "10000")]
    pub etcd_compaction_retention: String,
    /// No effect: there is no etcd.
    #[arg(long, value_name = "NUMBER", default_value_t = 10)]
    pub etcd_max_snapshots: u32,
    /// No effect: there is no etcd.
    #[arg(long, value_name = "NUMBER", default_value_t = 10)]
    pub etcd_max_wals: u32,
    /// No effect: there is no etcd.
    #[arg(long, value_name = "NUMBER", default_value_t = 10_000)]
    pub etcd_backend_batch_limit: i64,
    /// No effect: there is no etcd.
    #[arg(long, value_name = "DURATION", default_value = "100ms")]
    pub etcd_backend_batch_interval: String,
    /// No effect: there is no etcd.
    #[arg(long, value_name = "NUMBER", default_value_t = 10_000)]
    pub etcd_max_txn_ops: u32,
    /// No effect: there is no etcd.
    #[arg(long, value_name = "NUMBER", default_value_t = 100)]
    pub etcd_experimental_bootstrap_defrag_threshold_megabytes: u32,
    /// No effect: there is no etcd.
    #[arg(long)]
    pub etcd_initial_election_tick_advance: bool,
    /// No effect: there is no etcd.
    #[arg(long, value_name = "LEVEL", default_value = "basic")]
    pub etcd_metrics: String,
}

/// Flags of actor placement. The last five are not upstream's.
#[derive(clap::Args, Clone, Debug)]
#[command(next_help_heading = "Placement")]
pub struct PlacementArgs {
    /// Place actors while no placement service runs.
    #[arg(long)]
    pub placement_enabled: bool,
    /// Timeout for a sidecar to install a new placement table. The other sidecars then continue without that sidecar.
    #[arg(long, value_name = "DURATION", default_value = "8s")]
    pub placement_disseminate_timeout: GoDuration,
    /// Time to batch table changes between two dissemination rounds; 0s adapts to the load.
    #[arg(long, value_name = "DURATION", default_value = "0s")]
    pub placement_disseminate_coalesce_window: GoDuration,
    /// How long an actor host stays in the table after the replica that it was connected to is lost.
    #[arg(long, value_name = "DURATION", default_value = "30s")]
    pub placement_disseminate_hold: GoDuration,
    /// Extra time after the dissemination timeout for a sidecar to finish its actor calls; 0s disconnects it at once.
    #[arg(long, value_name = "DURATION", default_value = "60s")]
    pub placement_disseminate_drain_limit: GoDuration,
    /// On --placement-port, make sidecars from 1.18 on stop their actors when they hear nothing for 30 s. Needs mTLS.
    #[arg(long, default_value_t = true)]
    pub placement_actor_lease: bool,
    /// The longest --actors-disseminate-timeout of any sidecar, which is the duration of its lease; at least 30s.
    #[arg(long, value_name = "DURATION", default_value = "30s")]
    pub placement_max_lease_duration: GoDuration,
    /// TCP port on which the protocol of the placement service is served too, for sidecars before 1.19.
    #[arg(long, value_name = "PORT")]
    pub placement_port: Option<u16>,
    /// Address that routes to --port of any replica, such as a Service. Sidecars then spread over the replicas, and
    /// keep their actors when another replica restarts. By default all use the replica with the smallest address.
    #[arg(long, value_name = "HOST:PORT", value_parser = raft::peer_address)]
    pub placement_leader_address: Option<String>,
}

/// The environment variables that are read.
#[derive(Clone, Debug, Default)]
pub struct Environment {
    pub identity: IdentityEnvironment,
    pub host_ip: Option<String>,
    pub restart: Restart,
    /// The index of the last entry that was synced to the store before the process restarted in place, if it is known.
    pub synced: Option<u64>,
}

impl Environment {
    pub fn read() -> Self {
        let host_ip = std::env::var("DAPR_HOST_IP").ok().filter(|value| !value.is_empty());
        let restart = Restart::parse(&std::env::var(Restart::VARIABLE).unwrap_or_default());
        let synced = std::env::var(Restart::SYNCED).ok().and_then(|index| index.parse().ok());
        Self { identity: IdentityEnvironment::read(), host_ip, restart, synced }
    }
}

/// Why flags are invalid. Most texts are upstream's.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    #[error("kubeconfig flag is only valid in --mode=kubernetes")]
    Kubeconfig,
    #[error("cannot use --{0} with --etcd-embed")]
    WithEmbedded(&'static str),
    #[error("must specify --etcd-client-endpoints when not using embedded etcd")]
    NoEndpoints,
    #[error("--etcd-embed=false is not supported: this scheduler keeps its jobs itself")]
    ExternalEtcd,
    #[error("workers must be larger than 0")]
    NoWorkers,
    #[error("failed to parse {of} space quota: {text:?}")]
    Quota { of: &'static str, text: String },
    #[error("invalid value for --max-job-size: {0:?} is not a quantity from 4Mi to 1Gi")]
    JobSize(String),
    #[error("invalid value for --placement-{flag}: {value} is not {allowed}")]
    Duration { flag: &'static str, value: GoDuration, allowed: &'static str },
    /// An entry of `--etcd-initial-cluster` is malformed.
    #[error("incorrect format for initialPeerList: {0}. Should contain <id>=http://<ip>:<peer-port>")]
    Peer(String),
    #[error("scheduler ID: {0} is not found in initial cluster")]
    NotAMember(String),
    #[error(transparent)]
    Identity(#[from] IdentityError),
}

/// Checked flags and environment variables.
#[derive(Clone, Debug)]
pub struct Config {
    pub listen: ListenArgs,
    pub max_connections: usize,
    pub serve_backlog: bool,
    /// Whether the list that a sidecar gets from `WatchHosts` names one replica instead of all.
    pub one_replica_per_sidecar: bool,
    pub port: u16,
    /// Address of this replica for sidecars.
    pub broadcast: Broadcast,
    /// Address of the endpoint for `dapr scheduler`.
    pub cli_address: String,
    pub cli_port: u16,
    pub store: StoreOptions,
    pub placement: PlacementOptions,
    /// SPIFFE ID of all replicas.
    pub identity: SpiffeId,
    /// How to get this replica's certificate from sentry. `None` without mTLS.
    pub workload: Option<WorkloadOptions>,
    /// How to reach the API server. `None` outside Kubernetes.
    pub kube: Option<KubeArgs>,
    /// Whether the scheduler may run as root.
    pub root_allowed: bool,
    /// Why the process has restarted in place, if it has.
    pub restart: Restart,
    /// The index of the last entry that was synced to the store before that restart, if it is known.
    pub synced: Option<u64>,
}

/// Settings of actor placement.
#[derive(Clone, Debug)]
pub struct PlacementOptions {
    pub is_enabled: bool,
    /// The placement settings. They apply even without `--placement-enabled`, because this replica may be the leader of
    /// others that have that flag.
    pub settings: Settings,
    /// The port for the protocol of the placement service, from `--placement-port`.
    pub port: Option<u16>,
    /// The address that leads to any replica, from `--placement-leader-address`.
    pub address: Option<Arc<str>>,
}

impl PlacementArgs {
    fn options(&self) -> Result<PlacementOptions, ConfigError> {
        let at_least = |flag, value: GoDuration, (least, allowed)| {
            value.to_std().filter(|time| *time >= least).ok_or(ConfigError::Duration { flag, value, allowed })
        };
        let (positive, any) = ((Duration::from_nanos(1), "above zero"), (Duration::ZERO, "zero or more"));
        let timeout = at_least("disseminate-timeout", self.placement_disseminate_timeout, positive)?;
        let lease = at_least("max-lease-duration", self.placement_max_lease_duration, (DEFAULT_LEASE, "30s or more"))?;
        let settings = Settings {
            limits: Limits::with_disseminate(timeout),
            coalesce_window: at_least("disseminate-coalesce-window", self.placement_disseminate_coalesce_window, any)?,
            hold: at_least("disseminate-hold", self.placement_disseminate_hold, any)? + STREAMS_GONE_AFTER,
            drain_limit: at_least("disseminate-drain-limit", self.placement_disseminate_drain_limit, any)?,
            leases: self.placement_actor_lease,
            leased_hold: Settings::hold_after(lease),
            ..Settings::default()
        };
        let address = self.placement_leader_address.as_deref().map(Into::into);
        Ok(PlacementOptions { is_enabled: self.placement_enabled, settings, port: self.placement_port, address })
    }
}

/// Settings of the store.
#[derive(Clone, Debug)]
pub struct StoreOptions {
    pub id: String,
    /// `--etcd-initial-cluster`, without schemes.
    pub members: Members,
    /// `--peer-ip` and `--peer-service`.
    pub discovery: Discovery,
    /// Folder of the file with the jobs.
    pub folder: PathBuf,
    /// Size limits of jobs.
    pub quotas: Quotas,
    /// Size limit of one job.
    pub max_job_size: usize,
    /// Number of log entries after which a snapshot replaces them.
    pub snapshot_after: u64,
    /// Whether `--force-new-cluster` names this replica.
    pub force_new_cluster: bool,
    pub auto_repair: bool,
}

impl Args {
    pub fn into_config(mut self, environment: &Environment) -> Result<Config, ConfigError> {
        let host = self.identity.host()?;
        self.check(host)?;
        self.listen.warn_of_ignored();
        self.identity.tls_enabled |= host == Host::Kubernetes;
        let (identity, workload) = self.identity.resolve(ControlPlaneService::Scheduler, &environment.identity)?;
        Ok(Config {
            max_connections: self.capacity.max_connections,
            store: self.store_options(host, identity.namespace())?,
            placement: self.placement.options()?,
            identity,
            workload,
            root_allowed: host == Host::Standalone || environment.identity.root_allowed,
            kube: (host == Host::Kubernetes).then(|| KubeArgs { kubeconfig: self.kubeconfig.unwrap_or_default() }),
            broadcast: Broadcast { given: self.override_broadcast_host_port, host_ip: environment.host_ip.clone() },
            cli_address: self.store.etcd_client_listen_address,
            cli_port: self.store.etcd_client_port,
            restart: environment.restart.clone(),
            synced: environment.synced,
            listen: self.listen,
            serve_backlog: self.serve_backlog,
            one_replica_per_sidecar: self.one_replica_per_sidecar,
            port: self.port,
        })
    }

    fn check(&self, host: Host) -> Result<(), ConfigError> {
        let StoreArgs { etcd_embed, etcd_client_endpoints, etcd_client_username, etcd_client_password, .. } =
            &self.store;
        if self.kubeconfig.is_some() && host != Host::Kubernetes {
            return Err(ConfigError::Kubeconfig);
        }
        if !etcd_embed {
            let is_nowhere = etcd_client_endpoints.is_empty();
            return Err(if is_nowhere { ConfigError::NoEndpoints } else { ConfigError::ExternalEtcd });
        }
        for (flag, is_given) in [
            ("etcd-client-endpoints", !etcd_client_endpoints.is_empty()),
            ("etcd-client-username", !etcd_client_username.is_empty()),
            ("etcd-client-password", !etcd_client_password.is_empty()),
        ] {
            if is_given {
                return Err(ConfigError::WithEmbedded(flag));
            }
        }
        if self.workers == 0 { Err(ConfigError::NoWorkers) } else { Ok(()) }
    }

    fn store_options(&self, host: Host, namespace: &Namespace) -> Result<StoreOptions, ConfigError> {
        let members = members(&self.store.etcd_initial_cluster)?;
        if !members.contains_key(&self.id) {
            return Err(ConfigError::NotAMember(self.id.clone()));
        }
        let quotas = Quotas {
            total: quota("etcd", &self.store.etcd_space_quota)?,
            each: quota("app", &self.store.app_space_quota)?,
            namespace: quota("namespace", &self.store.namespace_space_quota)?,
            ..Quotas::NONE
        };
        let folder = match host {
            Host::Kubernetes => self.store.etcd_data_dir.clone(),
            // Use a subfolder per replica, because several schedulers may share a data folder.
            Host::Standalone => self.store.etcd_data_dir.join(format!("{}-{}", namespace.as_str(), self.id)),
        };
        let snapshot_after = self.store.etcd_snapshot_count.max(1);
        let force_new_cluster = self.peers.force_new_cluster == self.id;
        let discovery = self.peers.discovery();
        let max_job_size = quantity::parse(&self.store.max_job_size).and_then(|size| usize::try_from(size).ok());
        let max_job_size = max_job_size.filter(|size| JOB_SIZES.contains(size));
        let max_job_size = max_job_size.ok_or_else(|| ConfigError::JobSize(self.store.max_job_size.clone()))?;
        Ok(StoreOptions {
            id: self.id.clone(),
            members,
            discovery,
            folder,
            quotas,
            max_job_size,
            snapshot_after,
            force_new_cluster,
            auto_repair: self.store.auto_repair,
        })
    }
}

fn quota(of: &'static str, text: &str) -> Result<usize, ConfigError> {
    let bytes = quantity::parse(text).ok_or_else(|| ConfigError::Quota { of, text: text.to_owned() })?;
    Ok(usize::try_from(bytes).unwrap_or(usize::MAX))
}

/// Parses the values of `--etcd-initial-cluster`: comma-separated entries such as `id=http://host:2380`. The id ends at
/// the first `=`, and the URL must have a port.
fn members(flags: &[String]) -> Result<Members, ConfigError> {
    let entries = flags.iter().flat_map(|flag| flag.split(',')).map(str::trim);
    let member = |entry: &str| {
        let (id, url) = entry.split_once('=')?;
        let address = url.strip_prefix("http://").or_else(|| url.strip_prefix("https://"))?.trim_end_matches('/');
        let has_port = address.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok());
        has_port.then(|| (id.to_owned(), address.to_owned()))
    };
    entries.map(|entry| member(entry).ok_or_else(|| ConfigError::Peer(entry.to_owned()))).collect()
}

#[cfg(test)]
mod tests;
