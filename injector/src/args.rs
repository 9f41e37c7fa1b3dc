//! Flags, environment variables, and the configuration that results from them.
//!
//! The settings for sidecars that upstream also has come from its environment variables, which have no prefix. The
//! settings that this implementation adds are flags. For some variables an empty value does not mean the default: an
//! empty `SIDECAR_IMAGE_PULL_POLICY` gives `IfNotPresent`, and an unset one gives `Always`.

use std::io;
use std::path::PathBuf;

use clap::Parser;
use identity::workload::{Host, TokenError, TokenSource};
use identity::{AppId, NameError, Namespace, SpiffeId, TrustDomain};
use literals::duration::GoDuration;
use literals::is_truthy;
use runtime::args::{CapacityArgs, HealthArgs, KubeArgs, LogArgs, MetricsArgs};

use crate::core::Advice;
use crate::core::allowed_users::{AccountPattern, PatternError};
use crate::core::annotations::parse_release;
use crate::core::installation::{Actors, Installation, NativeSidecars, PullPolicy, Security};
use crate::core::parse::is_truthy_or_empty;
use crate::core::value_type::ValueType;
use crate::sidecar_defaults::{
    AnnotationsError, FlagsError, ResourcesError, cluster_domain, parse_annotations, parse_flags, parse_resources,
    parse_size, parse_tolerations,
};

/// Adds the Dapr sidecar to new pods.
#[derive(Parser, Clone, Debug)]
#[command(
    name = "injector",
    about,
    after_help = "Sidecars are configured by upstream's environment variables, which have no prefix: NAMESPACE and \
                  SIDECAR_IMAGE (required), SIDECAR_IMAGE_PULL_POLICY, ALLOWED_SERVICE_ACCOUNTS, NATIVE_SIDECAR_ENABLED, \
                  … docs/injector.md explains them all.\n\n\
                  `injector explain --help`: what the injector would do to the workloads in files, without a cluster."
)]
#[expect(clippy::struct_excessive_bools, reason = "independent flags")]
pub struct Args {
    /// TCP port of the webhook.
    #[arg(long, value_name = "PORT", default_value_t = 4000)]
    pub port: u16,
    /// Address of the webhook; empty means all addresses.
    #[arg(long, value_name = "ADDRESS", default_value = "")]
    pub listen_address: String,
    /// Tell sidecars the address of the scheduler.
    #[arg(long, default_value_t = true)]
    pub scheduler_enabled: bool,
    /// The oldest daprd that is told to open one job stream to each replica of the scheduler, instead of three. A
    /// sidecar before 1.16.5 may exit if it is.
    #[arg(long, value_name = "VERSION", value_parser = release)]
    pub one_job_stream_since: Option<[u32; 3]>,
    /// Start native sidecars before the pod's init containers, which then can use them, instead of after them.
    #[arg(long)]
    pub native_sidecar_first: bool,
    /// The longest dapr.io/actors-disseminate-timeout that a sidecar gets, as in placement's flag; 0s means no limit.
    #[arg(long, value_name = "DURATION", default_value = "30s")]
    pub max_lease_duration: GoDuration,
    /// Give pods sysctls for short TCP keepalives, so that sidecars without a lease notice within 20 s that a replica
    /// of placement has gone silent.
    #[arg(long)]
    pub tcp_keepalive: bool,
    /// Set GOMEMLIMIT of a sidecar to 90 % of its memory limit, unless the pod sets that variable.
    #[arg(long)]
    pub go_mem_limit: bool,
    /// The sizeLimit of each emptyDir that a pod gets, such as 1Gi; empty means none.
    #[arg(long, value_name = "SIZE", default_value = "")]
    pub empty_dir_size_limit: String,
    /// Default resources of sidecars as JSON: {"requests":{"cpu":"100m"},"limits":{"memory":"256Mi"}}; empty means
    /// none.
    #[arg(long, value_name = "JSON", default_value = "")]
    pub sidecar_resources: String,
    /// Default values of annotations as JSON: {"dapr.io/log-level":"debug"}; empty means those of upstream.
    #[arg(long, value_name = "JSON", default_value = "")]
    pub annotation_defaults: String,
    /// Flags of daprd for further annotations as JSON: {"dapr.io/job-streams":"--scheduler-job-streams"}.
    #[arg(long, value_name = "JSON", default_value = "")]
    pub annotation_flags: String,
    /// Name of a second mutating webhook configuration whose CA bundle the injector writes. The chart has one for pods
    /// that another webhook annotates.
    #[arg(long, value_name = "NAME")]
    pub last_webhook: Option<String>,
    /// How to handle workloads whose pods would start without a working sidecar.
    #[arg(long, value_name = "MODE", default_value = "none")]
    pub advice: Advice,
    /// Namespaces, separated by commas, whose Components the injector lists if it may not list those of the whole
    /// cluster. Its own namespace is always one of them.
    #[arg(long, value_name = "NAMESPACES", default_value = "")]
    pub watch_namespace: String,
    #[command(flatten)]
    pub capacity: CapacityArgs<1024>,
    #[command(flatten)]
    pub log: LogArgs,
    #[command(flatten)]
    pub metrics: MetricsArgs,
    #[command(flatten)]
    pub health: HealthArgs,
    #[command(flatten)]
    pub kube: KubeArgs,
}

/// Environment variables and files that the configuration depends on. Tests replace them.
pub struct Environment<'a> {
    /// Returns `None` if the variable is not set.
    pub variable: &'a dyn Fn(&str) -> Option<String>,
    /// Reads `/etc/resolv.conf`.
    pub resolv_conf: &'a dyn Fn() -> io::Result<String>,
}

impl Environment<'_> {
    fn get(&self, name: &str) -> Option<String> {
        (self.variable)(name)
    }
}

/// The validated configuration, from the flags and the environment variables.
#[derive(Debug, Clone)]
pub struct Config {
    pub args: Args,
    pub installation: Installation,
    /// Service accounts that may have sidecars injected, besides the built-in controllers.
    pub allowed_accounts: Vec<AccountPattern>,
    pub trust_anchors_file: PathBuf,
    /// Address of sentry, from which the injector requests its own certificate.
    pub sentry_address: String,
    /// Namespace of the control plane.
    pub namespace: Namespace,
    /// Trust domain of the control plane.
    pub trust_domain: TrustDomain,
    pub token: TokenSource,
    /// Overrides the app id for which the injector requests its own certificate.
    pub local_identity: Option<AppId>,
    /// Whether the process may run as the user root.
    pub root_allowed: bool,
    /// Warnings about ignored and deprecated settings, which are logged at the start.
    pub warnings: Vec<String>,
}

#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    #[error("environment variable {name} is required")]
    Missing { name: &'static str },
    #[error("environment variable {name}: {found:?} is not usable: {source}")]
    Name { name: &'static str, found: String, source: NameError },
    #[error("environment variable {name}: {found:?} is not in the format <name>:<port> with a port above 0")]
    Service { name: &'static str, found: String },
    #[error("environment variable {name}: {found:?} is not an integer")]
    Integer { name: &'static str, found: String },
    #[error("environment variable {name}: {source}")]
    Pattern { name: &'static str, source: PatternError },
    #[error("--sidecar-resources: {0}")]
    Resources(#[from] ResourcesError),
    #[error("--empty-dir-size-limit: {0:?} is not {1}")]
    SizeLimit(String, literals::quantity::NotAQuantity),
    #[error("--annotation-defaults: {0}")]
    Annotations(#[from] AnnotationsError),
    #[error("--annotation-flags: {0}")]
    Flags(#[from] FlagsError),
    #[error(transparent)]
    Token(#[from] TokenError),
}

impl Args {
    pub fn into_config(self, environment: &Environment<'_>) -> Result<Config, ConfigError> {
        let mut warnings = Vec::new();
        let namespace: Namespace = parse_name("NAMESPACE", &non_empty(environment, "NAMESPACE")?)?;
        let trust_domain = environment.get("DAPR_CONTROL_PLANE_TRUST_DOMAIN").unwrap_or("cluster.local".to_owned());
        let trust_domain: TrustDomain = parse_name("DAPR_CONTROL_PLANE_TRUST_DOMAIN", &trust_domain)?;
        let installation = installation(&self, environment, &namespace, &trust_domain, &mut warnings)?;
        let allowed_accounts = allowed_accounts(environment, &mut warnings)?;
        let local_identity = environment.get("SENTRY_LOCAL_IDENTITY").filter(|id| !id.is_empty());
        Ok(Config {
            installation,
            allowed_accounts,
            trust_anchors_file: environment
                .get("DAPR_TRUST_ANCHORS_FILE")
                .unwrap_or_else(|| "/var/run/dapr.io/tls/ca.crt".to_owned())
                .into(),
            sentry_address: environment.get("DAPR_SENTRY_ADDRESS").unwrap_or_default(),
            namespace,
            trust_domain,
            token: TokenSource::choose(Host::Kubernetes, environment.get("DAPR_SENTRY_TOKEN_FILE").as_deref())?,
            local_identity: local_identity.map(|id| parse_name("SENTRY_LOCAL_IDENTITY", &id)).transpose()?,
            root_allowed: environment.get("DAPR_UNSAFE_SKIP_CONTAINER_UID_GID_CHECK").as_deref() == Some("true"),
            warnings,
            args: self,
        })
    }
}

fn installation(
    args: &Args,
    environment: &Environment<'_>,
    namespace: &Namespace,
    trust_domain: &TrustDomain,
    warnings: &mut Vec<String>,
) -> Result<Installation, ConfigError> {
    let flag = |name: &str| is_truthy(&environment.get(name).unwrap_or_default());
    let pull_policy = environment.get("SIDECAR_IMAGE_PULL_POLICY");
    let annotation_flags = parse_flags(&args.annotation_flags, warnings)?;
    let mut installation = Installation {
        namespace: namespace.to_string(),
        trust_domain: trust_domain.to_string(),
        sentry_id: SpiffeId::sentry(trust_domain.clone(), namespace.clone()).to_string(),
        cluster_domain: cluster_domain(environment.get("KUBE_CLUSTER_DOMAIN"), environment.resolv_conf, warnings),
        image: environment.get("SIDECAR_IMAGE").ok_or(ConfigError::Missing { name: "SIDECAR_IMAGE" })?,
        pull_policy: pull_policy.as_deref().map_or(PullPolicy::Always, PullPolicy::from),
        actors: Actors::Off,
        max_lease: Some(args.max_lease_duration).filter(|max| max.to_std().is_some_and(|max| !max.is_zero())),
        reminders: None,
        scheduler: args.scheduler_enabled,
        one_job_stream_since: args.one_job_stream_since,
        security: security(environment)?,
        downward_apis: flag("ENABLE_K8S_DOWNWARD_APIS"),
        native_sidecars: native_sidecars(&environment.get("NATIVE_SIDECAR_ENABLED").unwrap_or_default(), warnings),
        native_sidecar_first: args.native_sidecar_first,
        tcp_keepalive: args.tcp_keepalive,
        go_mem_limit: args.go_mem_limit,
        empty_dir_size_limit: parse_size(&args.empty_dir_size_limit)
            .map_err(|why| ConfigError::SizeLimit(args.empty_dir_size_limit.clone(), why))?,
        entrypoint_tolerations: parse_tolerations(
            &environment.get("IGNORE_ENTRYPOINT_TOLERATIONS").unwrap_or_default(),
            warnings,
        ),
        default_resources: parse_resources(&args.sidecar_resources)?,
        annotation_defaults: parse_annotations(&args.annotation_defaults, &annotation_flags)?,
        annotation_flags,
        sockets_folder: environment
            .get("DAPR_COMPONENT_SOCKETS_FOLDER")
            .filter(|folder| !folder.is_empty())
            .unwrap_or_else(|| "/tmp/dapr-components-sockets".to_owned()),
    };
    installation.actors = actors(environment, &installation)?;
    installation.reminders = reminders(environment, &installation)?;
    Ok(installation)
}

fn release(found: &str) -> Result<[u32; 3], &'static str> {
    parse_release(found).ok_or("allowed is a version such as 1.16.5")
}

fn native_sidecars(found: &str, warnings: &mut Vec<String>) -> NativeSidecars {
    match found.trim().to_lowercase().as_str() {
        "jobs" => NativeSidecars::Jobs,
        yes if is_truthy(yes) => NativeSidecars::Always,
        other => {
            if ValueType::Flag.check(other).is_some() {
                let allowed = "\"true\", \"false\" or \"jobs\"";
                warnings.push(format!("NATIVE_SIDECAR_ENABLED: {found:?} is not {allowed}: it is read as false"));
            }
            NativeSidecars::Never
        }
    }
}

fn actors(environment: &Environment<'_>, installation: &Installation) -> Result<Actors, ConfigError> {
    let read = |name: &str| environment.get(name).unwrap_or_default();
    let name = read("ACTORS_SERVICE_NAME");
    let address = match name.as_str() {
        "" => installation.service("dapr-placement-server", 50005),
        _ => service(environment, "ACTORS_SERVICE_ADDRESS", installation)?,
    };
    Ok(match name.as_str() {
        _ if !is_truthy_or_empty(&read("ACTORS_ENABLED")) => Actors::Off,
        "" | "placement" => Actors::Placement(address),
        name => Actors::Other(format!("{name}:{address}")),
    })
}

/// The value for the sidecars' flag `--reminders-service`. `None` if no service is named or its name is `default`,
/// because the sidecar's built-in service needs no flag.
fn reminders(environment: &Environment<'_>, installation: &Installation) -> Result<Option<String>, ConfigError> {
    let name = environment.get("REMINDERS_SERVICE_NAME").unwrap_or_default();
    match name.as_str() {
        "" | "default" => Ok(None),
        name => Ok(Some(format!("{name}:{}", service(environment, "REMINDERS_SERVICE_ADDRESS", installation)?))),
    }
}

/// Reads the environment variable `name`, which has the form `<service>:<port>`, and returns the full address of that
/// Service in the control plane's namespace.
fn service(
    environment: &Environment<'_>,
    name: &'static str,
    installation: &Installation,
) -> Result<String, ConfigError> {
    let found = environment.get(name).unwrap_or_default();
    let parsed = found.split_once(':').and_then(|(service, port)| {
        let port: u32 = port.parse().ok().filter(|port| *port > 0)?;
        (!service.is_empty()).then(|| installation.service(service, port))
    });
    parsed.ok_or(ConfigError::Service { name, found })
}

fn security(environment: &Environment<'_>) -> Result<Security, ConfigError> {
    let read = |name: &str| environment.get(name).unwrap_or_default();
    Ok(Security {
        run_as_non_root: is_truthy_or_empty(&read("SIDECAR_RUN_AS_NON_ROOT")),
        read_only_root_filesystem: is_truthy_or_empty(&read("SIDECAR_READ_ONLY_ROOT_FILESYSTEM")),
        run_as_user: integer("SIDECAR_RUN_AS_USER", &read("SIDECAR_RUN_AS_USER"))?,
        run_as_group: integer("SIDECAR_RUN_AS_GROUP", &read("SIDECAR_RUN_AS_GROUP"))?,
        drop_all_capabilities: is_truthy(&read("SIDECAR_DROP_ALL_CAPABILITIES")),
    })
}

fn integer(name: &'static str, found: &str) -> Result<Option<i64>, ConfigError> {
    if found.is_empty() {
        return Ok(None);
    }
    found.parse().map(Some).map_err(|_| ConfigError::Integer { name, found: found.to_owned() })
}

fn allowed_accounts(
    environment: &Environment<'_>,
    warnings: &mut Vec<String>,
) -> Result<Vec<AccountPattern>, ConfigError> {
    const NAMES: &str = "ALLOWED_SERVICE_ACCOUNTS";
    const PREFIXES: &str = "ALLOWED_SERVICE_ACCOUNTS_PREFIX_NAMES";
    let names = environment.get(NAMES).unwrap_or_default();
    let prefixes = environment.get(PREFIXES).unwrap_or_default();
    if !prefixes.is_empty() {
        warnings.push(format!("{PREFIXES} is deprecated; {NAMES} takes the same patterns"));
    }
    let parse =
        |name, list: &str| AccountPattern::parse_list(list).map_err(|source| ConfigError::Pattern { name, source });
    let mut patterns = parse(NAMES, &names)?;
    patterns.extend(parse(PREFIXES, &prefixes)?);
    Ok(patterns)
}

fn non_empty(environment: &Environment<'_>, name: &'static str) -> Result<String, ConfigError> {
    let value = environment.get(name).filter(|value| !value.is_empty());
    value.ok_or(ConfigError::Missing { name })
}

fn parse_name<T: std::str::FromStr<Err = NameError>>(name: &'static str, text: &str) -> Result<T, ConfigError> {
    text.parse().map_err(|source| ConfigError::Name { name, found: text.to_owned(), source })
}
