//! Sentry's command-line flags. [`crate::config`] validates them.

use std::path::PathBuf;

use clap::Parser;
use literals::duration::GoDuration;
use runtime::args::{CapacityArgs, HealthArgs, KubeArgs, LogArgs, MetricsArgs};

/// The certificate authority of the Dapr control plane.
#[derive(Debug, Clone, Parser)]
#[command(name = "sentry")]
pub struct Args {
    /// Name of the Configuration or, in standalone mode, path of its YAML file.
    #[arg(long, default_value = "daprsystem")]
    pub config: String,
    /// Directory with the issuer's credentials (standalone mode).
    #[arg(long, default_value = "/var/run/secrets/dapr.io/credentials")]
    pub issuer_credentials: PathBuf,
    /// File name or Secret key of the trust anchors.
    #[arg(long, default_value = "ca.crt")]
    pub issuer_ca_filename: String,
    /// File name or Secret key of the issuer's certificate chain.
    #[arg(long, default_value = "issuer.crt")]
    pub issuer_certificate_filename: String,
    /// File name or Secret key of the issuer's private key.
    #[arg(long, default_value = "issuer.key")]
    pub issuer_key_filename: String,
    /// Trust domain of the control plane.
    #[arg(long, default_value = "localhost")]
    pub trust_domain: String,
    /// Port of the gRPC server.
    #[arg(long, default_value_t = 50_001)]
    pub port: u16,
    /// Address of the gRPC server; empty means all addresses.
    #[arg(long, default_value = "")]
    pub listen_address: String,
    /// Where sentry runs: standalone or kubernetes.
    #[arg(long, default_value = "standalone")]
    pub mode: String,
    #[command(flatten)]
    pub rotation: RotationArgs,
    #[command(flatten)]
    pub external: ExternalArgs,
    #[command(flatten)]
    pub jwt: JwtArgs,
    #[command(flatten)]
    pub oidc: OidcArgs,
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

#[derive(Debug, Clone, clap::Args)]
#[command(next_help_heading = "Root rotation")]
pub struct RotationArgs {
    /// How long before expiry sentry replaces a CA that it created, at most a third of the CA's lifetime; 0s means
    /// never.
    #[arg(long, default_value = "2160h")]
    pub root_rotation_before: GoDuration,
    /// Time for a new root to reach every replica, the injector and the control plane.
    #[arg(long, default_value = "10m")]
    pub root_rotation_settle: GoDuration,
}

#[derive(Debug, Clone, clap::Args)]
#[command(next_help_heading = "External issuer")]
pub struct ExternalArgs {
    /// PEM of the root certificates to which an issuer from the external authority must chain.
    #[arg(long, default_value = "")]
    pub external_trust_anchors: String,
    /// Lifetime of an issuer from the external authority. Sentry renews it after a third of that time.
    #[arg(long, default_value = "2160h")]
    pub external_issuer_lifetime: String,
    /// Move to another root even if that cuts off running sidecars.
    #[arg(long)]
    pub external_allow_outage: bool,
    #[command(flatten)]
    pub openbao: OpenBaoArgs,
    #[command(flatten)]
    pub cert_manager: CertManagerArgs,
}

#[derive(Debug, Clone, clap::Args)]
pub struct CertManagerArgs {
    /// Name of the issuer of cert-manager that signs sentry's issuer; empty means none.
    #[arg(long = "cert-manager-issuer-name", default_value = "")]
    pub name: String,
    /// Kind of the cert-manager issuer, such as Issuer or ClusterIssuer.
    #[arg(long = "cert-manager-issuer-kind", default_value = "Issuer")]
    pub kind: String,
    /// API group of the cert-manager issuer.
    #[arg(long = "cert-manager-issuer-group", default_value = "cert-manager.io")]
    pub group: String,
}

#[derive(Debug, Clone, clap::Args)]
pub struct OpenBaoArgs {
    /// URL of the OpenBao or Vault that signs the issuer; empty means none.
    #[arg(long = "openbao-address", default_value = "")]
    pub address: String,
    /// PEM of the CAs that verify OpenBao's TLS certificate; empty means the system's.
    #[arg(long = "openbao-ca", default_value = "")]
    pub ca: String,
    /// Namespace in OpenBao.
    #[arg(long = "openbao-namespace", default_value = "")]
    pub namespace: String,
    /// Mount of OpenBao's auth method for Kubernetes.
    #[arg(long = "openbao-auth-mount", default_value = "kubernetes")]
    pub auth_mount: String,
    /// OpenBao role with which sentry logs in.
    #[arg(long = "openbao-role", default_value = "dapr-sentry")]
    pub role: String,
    /// File with the token of the service account with which sentry logs in.
    #[arg(long = "openbao-token-file", default_value = "/var/run/secrets/dapr.io/openbao/token")]
    pub token_file: PathBuf,
    /// Mount of OpenBao's PKI engine.
    #[arg(long = "openbao-pki-mount", default_value = "dapr-pki")]
    pub pki_mount: String,
    /// Path length of the issuer. A move to another root needs 2, and one more for each of its intermediates.
    #[arg(long = "openbao-path-length", default_value_t = 3)]
    pub path_length: u8,
    /// DNS domains to which the issuer is constrained, separated by commas; empty means no constraint.
    #[arg(long = "openbao-permitted-dns-domains", default_value = "")]
    pub permitted_dns_domains: String,
}

#[derive(Debug, Clone, clap::Args)]
#[command(next_help_heading = "JWT")]
pub struct JwtArgs {
    /// Issue JWT-SVIDs.
    #[arg(long)]
    pub jwt_enabled: bool,
    /// Absolute path or Secret key of the JWT signing key.
    #[arg(long, default_value = "jwt.key")]
    pub jwt_key_filename: String,
    /// Absolute path or Secret key of the JWKS.
    #[arg(long, default_value = "jwks.json")]
    pub jwks_filename: String,
    /// Issuer of the tokens; tokens have none by default.
    #[arg(long)]
    pub jwt_issuer: Option<String>,
    /// Signature algorithm of the tokens.
    #[arg(long, default_value = "RS256")]
    pub jwt_signing_algorithm: String,
    /// Key id of the tokens; by default the thumbprint of the key.
    #[arg(long)]
    pub jwt_key_id: Option<String>,
    /// Lifetime of the tokens.
    #[arg(long, default_value = "24h")]
    pub jwt_ttl: GoDuration,
}

#[derive(Debug, Clone, clap::Args)]
#[command(next_help_heading = "OIDC")]
pub struct OidcArgs {
    /// Serve OIDC discovery and the JWKS over HTTP (needs --jwt-enabled).
    #[arg(long)]
    pub oidc_enabled: bool,
    /// Port of the OIDC server.
    #[arg(long, default_value_t = 9080)]
    pub oidc_server_listen_port: u16,
    /// Address of the OIDC server.
    #[arg(long, default_value = "localhost")]
    pub oidc_server_listen_address: String,
    /// Serve OIDC over TLS.
    #[arg(long, default_value_t = true)]
    pub oidc_server_tls_enabled: bool,
    /// Certificate of the OIDC server.
    #[arg(long)]
    pub oidc_server_tls_cert_file: Option<PathBuf>,
    /// Key of the OIDC server.
    #[arg(long)]
    pub oidc_server_tls_key_file: Option<PathBuf>,
    /// URL of the JWKS in the discovery document; by default derived from the request.
    #[arg(long)]
    pub oidc_jwks_uri: Option<String>,
    /// Prefix of all OIDC paths.
    #[arg(long, default_value = "")]
    pub oidc_path_prefix: String,
    /// Host names that clients may use; empty allows all.
    #[arg(long, value_delimiter = ',')]
    pub oidc_allowed_hosts: Vec<String>,
}
