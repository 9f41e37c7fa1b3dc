//! Validates sentry's flags and the environment variable `NAMESPACE`, and turns them into a [`Config`].

use std::path::{Path, PathBuf};
use std::sync::Arc;

use identity::{NameError, Namespace, SpiffeId, TrustDomain};
use iri_string::types::IriReferenceStr;
use literals::duration::GoDuration;
use runtime::args::{HealthArgs, KubeArgs, MetricsArgs};

use crate::args::{Args, JwtArgs, OidcArgs, RotationArgs};
use crate::core::tokens::jwt::{Algorithm, UnknownAlgorithm};
use crate::external::config::{ExternalConfig, ExternalError};
use crate::store::ItemNames;

/// Why a flag or environment variable is invalid.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum ArgsError {
    #[error("Invalid options: invalid mode: {0}; allowed are standalone and kubernetes")]
    Mode(String),
    #[error("--trust-domain {found:?}: {source}")]
    TrustDomain { found: String, source: NameError },
    #[error("NAMESPACE {found:?}: {source}")]
    Namespace { found: String, source: NameError },
    #[error("--jwt-signing-algorithm: {0}")]
    Algorithm(#[from] UnknownAlgorithm),
    #[error("--jwt-ttl is {0}, allowed is 1s to 87600h")]
    JwtTtl(GoDuration),
    #[error("{flag} is {found}, allowed is {allowed}")]
    Rotation { flag: &'static str, found: GoDuration, allowed: &'static str },
    #[error("Invalid options: jwt-issuer cannot be set when jwt-enabled is false")]
    IssuerWithoutJwt,
    #[error(
        "Invalid options: {0} is required when OIDC HTTP server is enabled (unless oidc-server-tls-enabled is false)"
    )]
    OidcTlsFile(&'static str),
    #[error("--oidc-jwks-uri is {0:?}; allowed is a URL or its path")]
    JwksUri(String),
    #[error("Invalid options: both OIDC TLS certificate and key must be provided if one is specified")]
    OidcTlsHalf,
    #[error(transparent)]
    External(#[from] ExternalError),
}

/// Where sentry runs, as `--mode` says.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// Outside Kubernetes, with files.
    Standalone,
    Kubernetes,
}

/// Timing of root rotations, in seconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RotationConfig {
    /// How long before its expiry a CA that sentry created is rotated automatically; 0 for never. At most a third of
    /// the issuer's lifetime is used.
    pub before: i64,
    /// Time for a new root to reach all replicas and services.
    pub settle: i64,
}

#[derive(Debug, Clone)]
pub struct JwtConfig {
    pub algorithm: Algorithm,
    /// Claim `iss`; tokens lack it if this is `None`.
    pub issuer: Option<String>,
    /// The `kid` of the tokens; `None` uses the thumbprint of the key.
    pub key_id: Option<String>,
    /// Lifetime of a token in seconds.
    pub ttl: i64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TlsFiles {
    pub cert: PathBuf,
    pub key: PathBuf,
}

#[derive(Debug, Clone)]
pub struct OidcConfig {
    pub address: String,
    pub port: u16,
    /// Certificate and key of the server; `None` serves plain HTTP.
    pub tls: Option<TlsFiles>,
    /// URL of the JWKS in the discovery document; `None` derives it from the issuer URL or the request.
    pub jwks_uri: Option<String>,
    /// Path prefix of the OIDC endpoints, without a trailing slash.
    pub path_prefix: String,
    /// Host names that requests may be addressed to. An empty list allows all.
    pub allowed_hosts: Vec<String>,
}

/// Checked flags and environment variables.
#[derive(Debug, Clone)]
pub struct Config {
    pub mode: Mode,
    /// Name of the Configuration, or path of its file.
    pub configuration: String,
    /// Whether `NAMESPACE` is set. Sentry needs it to read the Configuration from the API server.
    pub namespace_is_set: bool,
    /// Sentry's own SPIFFE ID, with trust domain and namespace of the control plane.
    pub sentry: SpiffeId,
    /// Directory of the credentials (standalone mode).
    pub credentials: PathBuf,
    pub names: ItemNames,
    pub address: String,
    pub port: u16,
    pub max_connections: usize,
    pub rotation: RotationConfig,
    /// The external authority that signs the issuer, such as OpenBao; `None` if there is none.
    pub external: Option<Arc<ExternalConfig>>,
    /// Whether sentry may switch to another root even if that breaks the connections of running sidecars.
    pub allows_outage: bool,
    /// Settings for JWT-SVIDs; `None` if sentry issues none.
    pub jwt: Option<JwtConfig>,
    /// Settings of the OIDC discovery server; `None` if it does not run.
    pub oidc: Option<OidcConfig>,
    pub metrics: MetricsArgs,
    pub health: HealthArgs,
    pub kube: KubeArgs,
}

impl Args {
    /// Validates the flags. `namespace` is the value of the environment variable `NAMESPACE`; if it is unset or empty,
    /// `default` is used.
    pub fn into_config(self, namespace: Option<String>) -> Result<Config, ArgsError> {
        let mode = match self.mode.as_str() {
            "standalone" => Mode::Standalone,
            "kubernetes" => Mode::Kubernetes,
            other => return Err(ArgsError::Mode(other.into())),
        };
        let trust_domain = TrustDomain::parse(&self.trust_domain)
            .map_err(|source| ArgsError::TrustDomain { found: self.trust_domain.clone(), source })?;
        let namespace_is_set = namespace.as_deref().is_some_and(|namespace| !namespace.is_empty());
        let found = namespace.filter(|namespace| !namespace.is_empty()).unwrap_or_else(|| "default".into());
        let namespace = Namespace::parse(&found).map_err(|source| ArgsError::Namespace { found, source })?;
        let names = self.names(mode);
        let rotation = self.rotation.config()?;
        let allows_outage = self.external.external_allow_outage;
        let external = self.external.into_config(rotation.settle)?.map(Arc::new);
        let jwt = self.jwt.into_config()?;
        let oidc = self.oidc.into_config(jwt.is_some())?;
        let jwks_uri = oidc.as_ref().and_then(|oidc| oidc.jwks_uri.as_ref());
        if let Some(uri) = jwks_uri.filter(|uri| IriReferenceStr::new(uri).is_err()) {
            return Err(ArgsError::JwksUri(uri.clone()));
        }
        Ok(Config {
            mode,
            configuration: if self.config.is_empty() { "daprsystem".into() } else { self.config },
            namespace_is_set,
            sentry: SpiffeId::sentry(trust_domain, namespace),
            credentials: self.issuer_credentials,
            names,
            address: self.listen_address,
            port: self.port,
            max_connections: self.capacity.max_connections,
            rotation,
            external,
            allows_outage,
            jwt,
            oidc,
            metrics: self.metrics,
            health: self.health,
            kube: self.kube,
        })
    }

    /// The file names or Secret keys of the trust bundle. As in upstream, the flags for the JWT key and the JWKS are
    /// ignored unless they are absolute paths. In Kubernetes, only the last component of each path is used.
    fn names(&self, mode: Mode) -> ItemNames {
        let absolute = |name: &str, default: &str| {
            if Path::new(name).is_absolute() { name.to_owned() } else { default.to_owned() }
        };
        let names = ItemNames {
            anchors: self.issuer_ca_filename.clone(),
            chain: self.issuer_certificate_filename.clone(),
            key: self.issuer_key_filename.clone(),
            jwt_key: absolute(&self.jwt.jwt_key_filename, "jwt.key"),
            jwks: absolute(&self.jwt.jwks_filename, "jwks.json"),
        };
        match mode {
            Mode::Standalone => names,
            Mode::Kubernetes => ItemNames {
                anchors: base_name(&names.anchors),
                chain: base_name(&names.chain),
                key: base_name(&names.key),
                jwt_key: base_name(&names.jwt_key),
                jwks: base_name(&names.jwks),
            },
        }
    }
}

fn base_name(name: &str) -> String {
    name.rsplit('/').next().unwrap_or(name).to_owned()
}

impl RotationArgs {
    fn config(&self) -> Result<RotationConfig, ArgsError> {
        let seconds = |value: GoDuration| value.to_std().and_then(|value| i64::try_from(value.as_secs()).ok());
        let refused = |flag, found, allowed| ArgsError::Rotation { flag, found, allowed };
        let (before, settle) = (self.root_rotation_before, self.root_rotation_settle);
        Ok(RotationConfig {
            before: seconds(before)
                .filter(|seconds| *seconds <= 87_600 * 3600)
                .ok_or_else(|| refused("--root-rotation-before", before, "0s to 87600h"))?,
            settle: seconds(settle)
                .filter(|seconds| (1..=24 * 3600).contains(seconds))
                .ok_or_else(|| refused("--root-rotation-settle", settle, "1s to 24h"))?,
        })
    }
}

impl JwtArgs {
    fn into_config(self) -> Result<Option<JwtConfig>, ArgsError> {
        if !self.jwt_enabled {
            return if self.jwt_issuer.is_some() { Err(ArgsError::IssuerWithoutJwt) } else { Ok(None) };
        }
        let ttl = self
            .jwt_ttl
            .to_std()
            .and_then(|ttl| i64::try_from(ttl.as_secs()).ok())
            .filter(|ttl| (1..=87_600 * 3600).contains(ttl))
            .ok_or(ArgsError::JwtTtl(self.jwt_ttl))?;
        Ok(Some(JwtConfig {
            algorithm: self.jwt_signing_algorithm.parse()?,
            issuer: self.jwt_issuer,
            key_id: self.jwt_key_id,
            ttl,
        }))
    }
}

impl OidcArgs {
    fn into_config(self, jwt_enabled: bool) -> Result<Option<OidcConfig>, ArgsError> {
        let cert = self.oidc_server_tls_cert_file.filter(|path| !path.as_os_str().is_empty());
        let key = self.oidc_server_tls_key_file.filter(|path| !path.as_os_str().is_empty());
        if self.oidc_enabled && self.oidc_server_tls_enabled {
            if cert.is_none() {
                return Err(ArgsError::OidcTlsFile("oidc-server-tls-cert-file"));
            }
            if key.is_none() {
                return Err(ArgsError::OidcTlsFile("oidc-server-tls-key-file"));
            }
        }
        let tls = match (cert, key) {
            (Some(cert), Some(key)) => Some(TlsFiles { cert, key }),
            (None, None) => None,
            _ => return Err(ArgsError::OidcTlsHalf),
        };
        if !self.oidc_enabled || !jwt_enabled {
            return Ok(None);
        }
        Ok(Some(OidcConfig {
            address: self.oidc_server_listen_address,
            port: self.oidc_server_listen_port,
            tls,
            jwks_uri: self.oidc_jwks_uri.filter(|uri| !uri.is_empty()),
            path_prefix: self.oidc_path_prefix.trim_end_matches('/').to_owned(),
            allowed_hosts: self.oidc_allowed_hosts.into_iter().filter(|host| !host.is_empty()).collect(),
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(flags: &[&str], namespace: Option<&str>) -> Result<Config, ArgsError> {
        let args: Args = runtime::args::try_parse("sentry", flags).unwrap();
        args.into_config(namespace.map(str::to_owned))
    }

    #[test]
    fn defaults_are_upstreams() {
        let config = config(&[], None).unwrap();
        assert_eq!(config.mode, Mode::Standalone);
        assert_eq!(config.sentry.to_string(), "spiffe://localhost/ns/default/dapr-sentry");
        assert_eq!(config.configuration, "daprsystem");
        assert_eq!(config.credentials, Path::new("/var/run/secrets/dapr.io/credentials"));
        assert_eq!((config.address.as_str(), config.port), ("", 50_001));
        assert!(config.jwt.is_none() && config.oidc.is_none());
        assert!(config.metrics.enable_metrics && config.metrics.metrics_port == 9090);
        assert_eq!(config.health.healthz_port, 8080);
    }

    #[test]
    fn every_flag_of_the_chart_is_accepted() {
        let flags = [
            "--mode",
            "kubernetes",
            "--log-level",
            "info",
            "--log-as-json",
            "--enable-metrics",
            "--metrics-port",
            "9090",
            "--trust-domain",
            "cluster.local",
            "--issuer-ca-filename",
            "ca.crt",
            "--issuer-certificate-filename",
            "issuer.crt",
            "--issuer-key-filename",
            "issuer.key",
            "--jwt-enabled=true",
            "--jwt-key-filename=jwt.key",
            "--jwks-filename=jwks.json",
            "--jwt-issuer=https://x",
            "--jwt-signing-algorithm=ES256",
            "--jwt-key-id=k",
            "--oidc-enabled=true",
            "--oidc-server-listen-address=0.0.0.0",
            "--oidc-server-tls-enabled=false",
            "--oidc-jwks-uri=https://y",
            "--oidc-path-prefix=/p/",
            "--oidc-allowed-hosts=a,b",
            "--oidc-allowed-hosts=c",
        ];
        let config = config(&flags, Some("dapr-system")).unwrap();
        assert_eq!(config.sentry.to_string(), "spiffe://cluster.local/ns/dapr-system/dapr-sentry");
        let oidc = config.oidc.unwrap();
        assert_eq!(oidc.allowed_hosts, ["a", "b", "c"]);
        assert_eq!((oidc.path_prefix.as_str(), oidc.tls), ("/p", None));
        assert_eq!(config.jwt.unwrap().algorithm.name(), "ES256");
    }

    #[test]
    fn names_of_jwt_files_must_be_absolute() {
        let names = |mode: &str, name: &str| {
            let flags = [format!("--mode={mode}"), format!("--jwt-key-filename={name}")];
            config(&[&flags[0], &flags[1]], None).unwrap().names.jwt_key
        };
        assert_eq!(names("standalone", "other.key"), "jwt.key");
        assert_eq!(names("standalone", "/a/other.key"), "/a/other.key");
        assert_eq!(names("kubernetes", "/a/other.key"), "other.key");
    }

    #[test]
    fn invalid_values_are_refused() {
        assert!(matches!(config(&["--trust-domain=A"], None), Err(ArgsError::TrustDomain { .. })));
        assert!(matches!(config(&[], Some("a/b")), Err(ArgsError::Namespace { .. })));
        assert!(matches!(
            config(&["--jwt-enabled", "--jwt-signing-algorithm=HS256"], None),
            Err(ArgsError::Algorithm(_))
        ));
        for flag in ["--root-rotation-settle=0s", "--root-rotation-settle=25h", "--root-rotation-before=-1s"] {
            assert!(matches!(config(&[flag], None), Err(ArgsError::Rotation { .. })), "{flag}");
        }
        assert!(matches!(config(&["--jwt-enabled", "--jwt-ttl=-1s"], None), Err(ArgsError::JwtTtl(_))));
    }

    #[test]
    fn flags_are_read_as_go_reads_them() {
        testkit::flags::assert_go_spellings(&runtime::args::command::<Args>("sentry"), |line| {
            runtime::args::try_parse::<Args>("sentry", line).map(|args| format!("{args:?}"))
        });
    }
}
