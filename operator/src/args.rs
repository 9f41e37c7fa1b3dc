//! The operator's command-line flags and environment variables, and the validated [`Config`] that is built from them.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use clap::Parser;
use identity::workload::{Host, TokenError, TokenSource};
use identity::{AppId, Namespace};
use literals::duration::GoDuration;
use runtime::args::{CapacityArgs, HealthArgs, KubeArgs, LogArgs, MetricsArgs};

use crate::core::eviction::watchdog::Labelling;
use crate::core::reporting::condition::StatusMode;

/// Dapr operator: serves Dapr resources to sidecars, converts Subscriptions, and creates Services for workloads.
#[derive(Debug, Clone, Parser)]
#[expect(clippy::struct_excessive_bools, reason = "upstream's flags")]
#[command(name = "operator")]
pub struct Args {
    /// Name of the system Configuration in the operator's namespace.
    #[arg(long, value_name = "NAME", default_value = "daprsystem")]
    pub config: String,
    /// Time between two passes of the watchdog: a duration of at least 1s, `once`, or `0` to switch it off.
    #[arg(long, value_name = "DURATION", default_value = "0")]
    pub watch_interval: String,
    /// Maximum number of pods that the watchdog evicts per minute; 0 or less means no limit.
    #[arg(long, value_name = "PODS", default_value_t = 20)]
    pub max_pod_restarts_per_minute: i32,
    /// Act as leader without leader election.
    #[arg(long)]
    pub disable_leader_election: bool,
    /// Do not manage the Services of Dapr-enabled workloads.
    #[arg(long)]
    pub disable_service_reconciler: bool,
    /// Only list and watch these namespaces, separated by commas; empty means all.
    #[arg(long, value_name = "NAMESPACES", default_value = "")]
    pub watch_namespace: String,
    /// Also manage Services of Argo Rollouts.
    #[arg(long)]
    pub enable_argo_rollout_service_reconciler: bool,
    /// Let the watchdog label pods that have a sidecar, so that later passes skip them.
    #[arg(long)]
    pub watchdog_can_patch_pod_labels: bool,
    /// PEM file with the trust anchors; watched for changes.
    #[arg(long, value_name = "FILE", default_value = "/var/run/secrets/dapr.io/tls/ca.crt")]
    pub trust_anchors_file: PathBuf,
    /// TCP port of the gRPC API for sidecars.
    #[arg(long, value_name = "PORT", default_value_t = 6500)]
    pub port: u16,
    /// Address the gRPC API listens on; empty means all.
    #[arg(long, value_name = "ADDRESS", default_value = "")]
    pub listen_address: String,
    /// TCP port of the conversion webhook.
    #[arg(long, value_name = "PORT", default_value_t = 19443)]
    pub webhook_server_port: u16,
    /// Address the conversion webhook listens on; empty means all.
    #[arg(long, value_name = "ADDRESS", default_value = "")]
    pub webhook_server_listen_address: String,
    /// Accepted for compatibility and ignored: there is no periodic resync.
    #[arg(long, value_name = "DURATION", default_value = "0")]
    pub cache_sync_period: GoDuration,
    /// Status of Dapr's resources: `inform`, `strict` for Ready=False after an error, or `none` to remove it.
    #[arg(long, value_name = "MODE", default_value = "inform")]
    pub resource_status: StatusMode,
    /// Address that resolves to all placement replicas, used to detect stranded sidecars; empty turns that off.
    #[arg(long, value_name = "HOST:PORT", default_value = "")]
    pub placement_address: String,
    /// Evict the pod of every stranded sidecar, and not only of those that may run moved actors or hang after their lease.
    #[arg(long)]
    pub restart_stranded_sidecars: bool,
    /// Evict pods that lack the current root this long before the old root expires, such as 1080h; `0` turns that off.
    #[arg(long, value_name = "DURATION", default_value = "0", value_parser = not_negative)]
    pub evict_before_root_ends: Duration,
    /// TCP port on 127.0.0.1 of `/sidecars.json`, which tells `kubectl dapr` what each sidecar was sent.
    #[arg(long, value_name = "PORT", default_value_t = 8081)]
    pub state_port: u16,
    #[command(flatten)]
    pub(crate) health: HealthArgs,
    #[command(flatten)]
    pub capacity: CapacityArgs<{ grpc_server::CONNECTIONS }>,
    #[command(flatten)]
    pub(crate) log: LogArgs,
    #[command(flatten)]
    pub(crate) metrics: MetricsArgs,
    #[command(flatten)]
    pub(crate) kube: KubeArgs,
}

impl Args {
    pub fn log(&self) -> &LogArgs {
        &self.log
    }
}

/// How often the watchdog, which evicts pods that lack their sidecar, makes a pass over the pods.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WatchdogPeriod {
    Off,
    /// Passes are repeated only until one has succeeded and left no work.
    Once,
    Every(Duration),
}

#[derive(Debug, Clone)]
pub struct Config {
    pub args: Args,
    pub namespace: Namespace,
    /// The namespaces from `--watch-namespace`. Empty means all namespaces.
    pub watch_namespaces: BTreeSet<Namespace>,
    pub watchdog: WatchdogPeriod,
    pub labelling: Labelling,
    /// Whether the webhook server runs. It does unless `ENABLE_WEBHOOKS` is `false`.
    pub webhooks: bool,
    /// The token that proves the operator's identity to sentry.
    pub token: TokenSource,
    /// The app id to request from sentry instead of `dapr-operator`, from `SENTRY_LOCAL_IDENTITY`.
    pub local_identity: Option<AppId>,
    /// Whether the process may run as the user root.
    pub root_allowed: bool,
}

#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    #[error("'{name}' environment variable not set")]
    NotSet { name: &'static str },
    #[error("'{name}' environment variable is empty")]
    Empty { name: &'static str },
    #[error("{origin}: {found:?} is not the name of {what}")]
    Name {
        /// The flag or environment variable that has the invalid value.
        origin: &'static str,
        found: String,
        /// What the value should name, as in "a namespace".
        what: &'static str,
    },
    #[error("invalid value for watch-interval: {found:?} is none of 0, once, or a duration such as 2m")]
    Period { found: String },
    #[error("invalid watch-interval value: if not '0' or 'once', must be at least 1s")]
    ShortPeriod,
    #[error(transparent)]
    Token(#[from] TokenError),
}

impl Args {
    /// Validates the flags, and combines them with the environment. `variable` looks up an environment variable by
    /// name.
    pub fn into_config(self, variable: impl Fn(&str) -> Option<String>) -> Result<Config, ConfigError> {
        let name = "NAMESPACE";
        let namespace = match variable(name).as_deref() {
            None => return Err(ConfigError::NotSet { name }),
            Some("") => return Err(ConfigError::Empty { name }),
            Some(found) => parse_namespace(name, found)?,
        };
        let names = self.watch_namespace.split(',').map(str::trim).filter(|name| !name.is_empty());
        let watch_namespaces =
            names.map(|name| parse_namespace("--watch-namespace", name)).collect::<Result<_, _>>()?;
        let local_identity = match variable("SENTRY_LOCAL_IDENTITY") {
            Some(found) if !found.is_empty() => Some(AppId::parse(&found).map_err(|_| ConfigError::Name {
                origin: "SENTRY_LOCAL_IDENTITY",
                found,
                what: "a workload",
            })?),
            _ => None,
        };
        let is_off = |name: &str| variable(name).is_some_and(|value| value.eq_ignore_ascii_case("false"));
        let token = TokenSource::choose(Host::Kubernetes, variable("DAPR_SENTRY_TOKEN_FILE").as_deref())?;
        Ok(Config {
            namespace,
            watch_namespaces,
            watchdog: parse_period(&self.watch_interval)?,
            labelling: if self.watchdog_can_patch_pod_labels { Labelling::On } else { Labelling::Off },
            webhooks: !is_off("ENABLE_WEBHOOKS"),
            token,
            local_identity,
            root_allowed: variable("DAPR_UNSAFE_SKIP_CONTAINER_UID_GID_CHECK").as_deref() == Some("true"),
            args: self,
        })
    }
}

impl Config {
    /// Returns one entry for each watch that a kind needs: each namespace of `--watch-namespace`, or a single `None`
    /// for the whole cluster.
    pub fn scopes(&self) -> Vec<Option<Namespace>> {
        let all = self.watch_namespaces.is_empty().then_some(None);
        all.into_iter().chain(self.watch_namespaces.iter().cloned().map(Some)).collect()
    }
}

fn parse_namespace(origin: &'static str, found: &str) -> Result<Namespace, ConfigError> {
    Namespace::parse(found).map_err(|_| ConfigError::Name { origin, found: found.to_owned(), what: "a namespace" })
}

fn not_negative(text: &str) -> Result<Duration, &'static str> {
    text.parse().ok().and_then(GoDuration::to_std).ok_or("allowed is 0, or a duration such as 1080h")
}

fn parse_period(text: &str) -> Result<WatchdogPeriod, ConfigError> {
    match text.to_ascii_lowercase().as_str() {
        "0" | "false" | "f" | "no" | "off" => return Ok(WatchdogPeriod::Off),
        "once" => return Ok(WatchdogPeriod::Once),
        _ => {}
    }
    let period: GoDuration = text.parse().map_err(|_| ConfigError::Period { found: text.to_owned() })?;
    match period.to_std() {
        Some(period) if period >= Duration::from_secs(1) => Ok(WatchdogPeriod::Every(period)),
        _ => Err(ConfigError::ShortPeriod),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(flags: &[&str], variables: &[(&str, &str)]) -> Result<Config, ConfigError> {
        let args = runtime::args::try_parse::<Args>("operator", flags).unwrap();
        args.into_config(|name| {
            let found = variables.iter().find(|(key, _)| *key == name);
            found.map(|(_, value)| (*value).to_owned())
        })
    }

    const HERE: (&str, &str) = ("NAMESPACE", "dapr-system");

    #[test]
    fn the_defaults_are_upstreams() {
        let config = config(&[], &[HERE]).unwrap();
        assert_eq!((config.args.port, config.args.webhook_server_port), (6500, 19443));
        assert_eq!(config.args.config, "daprsystem");
        assert_eq!(config.watchdog, WatchdogPeriod::Off);
        assert_eq!(config.scopes(), [None]);
        assert!(config.webhooks && !config.root_allowed);
    }

    #[test]
    fn the_charts_arguments_are_accepted() {
        let flags = [
            "--watch-interval",
            "0",
            "--max-pod-restarts-per-minute",
            "20",
            "--log-level",
            "info",
            "--log-as-json",
            "--enable-metrics",
            "--metrics-port",
            "9090",
            "--trust-anchors-file",
            "/ca",
            "--watch-namespace",
            "fuse, shop",
            "--disable-service-reconciler",
            "-watchdog-can-patch-pod-labels",
            "--enable-argo-rollout-service-reconciler=true",
            "--cache-sync-period",
            "10h",
        ];
        let config = config(&flags, &[HERE, ("ENABLE_WEBHOOKS", "False")]).unwrap();
        assert_eq!(config.scopes(), ["fuse", "shop"].map(|name| Some(Namespace::parse(name).unwrap())));
        assert_eq!(config.labelling, Labelling::On);
        assert!(!config.webhooks && config.args.disable_service_reconciler);
    }

    #[test]
    fn the_watchdogs_period_is_off_once_or_at_least_a_second() {
        let period = |text: &str| config(&["--watch-interval", text], &[HERE]).map(|config| config.watchdog);
        for off in ["0", "False", "f", "NO", "off"] {
            assert_eq!(period(off).unwrap(), WatchdogPeriod::Off);
        }
        assert_eq!(period("Once").unwrap(), WatchdogPeriod::Once);
        assert_eq!(period("2m").unwrap(), WatchdogPeriod::Every(Duration::from_mins(2)));
        assert!(matches!(period("500ms"), Err(ConfigError::ShortPeriod)));
        assert!(matches!(period("often"), Err(ConfigError::Period { .. })));
    }

    #[test]
    fn a_negative_rate_is_no_limit_and_no_flag() {
        let config = config(&["--max-pod-restarts-per-minute", "-1"], &[HERE]).unwrap();
        assert_eq!(config.args.max_pod_restarts_per_minute, -1);
    }

    #[test]
    fn a_missing_and_an_empty_namespace_are_told_apart() {
        assert!(matches!(config(&[], &[]), Err(ConfigError::NotSet { .. })));
        assert!(matches!(config(&[], &[("NAMESPACE", "")]), Err(ConfigError::Empty { .. })));
    }

    #[test]
    fn flags_are_read_as_go_reads_them() {
        testkit::flags::assert_go_spellings(&runtime::args::command::<Args>("operator"), |line| {
            runtime::args::try_parse::<Args>("operator", line).map(|args| format!("{args:?}"))
        });
    }
}
