//! The global flags, which select the cluster, the credentials and the namespaces, and set the timeout.

use std::path::PathBuf;
use std::time::Duration;

use jiff::SignedDuration;

/// Default timeout of `check`. The command should finish within five seconds, which leaves one for startup and output.
pub const CHECK_TIME: Duration = Duration::from_secs(4);
/// Default timeout of all other commands.
pub const TIME: Duration = Duration::from_secs(30);

#[derive(clap::Args)]
#[command(next_help_heading = "Cluster")]
pub struct Connection {
    /// The namespace of the apps; by default that of the context, and all for check and ui.
    #[arg(short, long, global = true, value_parser = name)]
    pub namespace: Option<String>,
    /// Read all namespaces.
    #[arg(short = 'A', long, global = true)]
    pub all_namespaces: bool,
    /// The namespace of the control plane; by default the one that its webhook names, or else dapr-system.
    #[arg(long, global = true, value_name = "NAMESPACE", env = "DAPR_NAMESPACE", value_parser = name)]
    pub dapr_namespace: Option<String>,
    /// A kubeconfig file, instead of KUBECONFIG or ~/.kube/config.
    #[arg(long, global = true, value_name = "FILE")]
    pub kubeconfig: Option<PathBuf>,
    /// A context of the kubeconfig.
    #[arg(long, global = true)]
    pub context: Option<String>,
    /// A cluster of the kubeconfig.
    #[arg(long, global = true)]
    pub cluster: Option<String>,
    /// A user of the kubeconfig.
    #[arg(long, global = true)]
    pub user: Option<String>,
    /// The address of the API server.
    #[arg(short, long, global = true, value_name = "URL")]
    pub server: Option<String>,
    /// A bearer token for the API server.
    #[arg(long, global = true)]
    pub token: Option<String>,
    /// A PEM file with the certificate authority of the API server.
    #[arg(long, global = true, value_name = "FILE")]
    pub certificate_authority: Option<String>,
    /// A PEM file with your client certificate.
    #[arg(long, global = true, value_name = "FILE")]
    pub client_certificate: Option<String>,
    /// A PEM file with the private key of the client certificate.
    #[arg(long, global = true, value_name = "FILE")]
    pub client_key: Option<String>,
    /// The name in the API server's certificate, if it is not that of its address.
    #[arg(long, global = true, value_name = "NAME")]
    pub tls_server_name: Option<String>,
    /// Accept any certificate of the API server.
    #[arg(long, global = true, value_name = "BOOL", num_args = 0..=1, require_equals = true)]
    #[arg(action = clap::ArgAction::Set, default_value_t = false, default_missing_value = "true")]
    pub insecure_skip_tls_verify: bool,
    /// A user to impersonate.
    #[arg(long = "as", global = true, value_name = "USER")]
    pub as_user: Option<String>,
    /// A group to impersonate; can be repeated.
    #[arg(long, global = true, value_name = "GROUP")]
    pub as_group: Vec<String>,
    /// How long to wait for all answers together, such as 30s or 2m, or 0 for a day; by default 4s for check, and
    /// otherwise 30s. The default begins again with each page of a long list.
    #[arg(long, visible_alias = "request-timeout", global = true, value_name = "TIME", value_parser = duration)]
    pub timeout: Option<Duration>,
}

/// Validates the name of a namespace. That matters because the name is inserted into URL paths.
pub fn name(text: &str) -> Result<String, &'static str> {
    let is_valid =
        (1..=63).contains(&text.len()) && text.bytes().all(|c| matches!(c, b'a'..=b'z' | b'0'..=b'9' | b'-'));
    if is_valid { Ok(text.into()) } else { Err("allowed are 1 to 63 lower-case letters, digits and `-`") }
}

/// Parses a time such as `30s` or `2m`. A bare number means seconds, and 0 means 24 hours.
pub(crate) fn duration(text: &str) -> Result<Duration, &'static str> {
    let parsed = text.parse::<SignedDuration>().or_else(|_| format!("{text}s").parse()).ok();
    if parsed.is_some_and(|time| time.is_zero()) {
        return Ok(Duration::from_hours(24));
    }
    let allowed = parsed.filter(|time| time.is_positive() && time.as_hours() < 24);
    allowed.map(SignedDuration::unsigned_abs).ok_or("allowed is 0 or a time below 24h, such as 30s or 2m")
}
