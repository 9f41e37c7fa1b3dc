//! Reads sentry's settings from `spec.mtls` of the control plane's Configuration: the lifetime of certificates, the
//! allowed clock skew and the token validators. It comes from the API server or, in standalone mode, from a YAML file.

use std::path::Path;
use std::time::Duration;

use kube::Client;
use kube::core::Request;
use kube::core::params::GetParams;
use literals::duration::GoDuration;
use serde::Deserialize;
use tokio::time::{Instant, sleep, timeout};

use crate::core::issuance::validity::{LifetimeError, Lifetimes};

/// How long to wait for the Configuration at startup. Helm installs sentry before its Configuration, because it applies
/// custom resources last.
const WAIT_TIMEOUT: Duration = Duration::from_secs(20);
const RETRY_AFTER: Duration = Duration::from_millis(500);
/// Time limit of one request, after which it is sent again.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// Why the Configuration is unavailable or invalid.
#[derive(Debug, thiserror::Error)]
pub enum ConfigurationError {
    #[error("failed to load configuration: environment variable NAMESPACE must be set and not empty")]
    NoNamespace,
    #[error("config CRD not found: configuration {namespace}/{name} does not exist")]
    NotFound { namespace: String, name: String },
    #[error("failed to load configuration {name}")]
    Api {
        name: String,
        #[source]
        source: Box<kube::Error>,
    },
    #[error("failed to load configuration {name}: the API server did not answer within {REQUEST_TIMEOUT:?}")]
    Silent { name: String },
    #[error("failed to read configuration file {path}")]
    File {
        path: String,
        #[source]
        source: std::io::Error,
    },
    #[error("failed to parse configuration file {path}")]
    Yaml {
        path: String,
        #[source]
        source: serde_yaml::Error,
    },
    #[error("error parsing {field} duration: {reason}")]
    Duration { field: &'static str, reason: String },
    #[error(transparent)]
    Lifetimes(#[from] LifetimeError),
    #[error(
        "invalid token validator: the built-in 'kubernetes' and 'insecure' validators cannot be configured manually"
    )]
    BuiltInValidator,
    #[error("invalid token validator name: '{0}'; supported values: 'jwks'")]
    UnknownValidator(String),
}

#[derive(Debug, Default, Deserialize)]
struct Resource {
    #[serde(default)]
    spec: Option<Spec>,
}

#[derive(Debug, Default, Deserialize)]
struct Spec {
    #[serde(default)]
    mtls: Option<Mtls>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Mtls {
    #[serde(default, rename = "workloadCertTTL")]
    workload_cert_ttl: Option<String>,
    #[serde(default)]
    allowed_clock_skew: Option<String>,
    #[serde(default)]
    token_validators: Option<Vec<TokenValidator>>,
}

#[derive(Debug, Deserialize)]
struct TokenValidator {
    #[serde(default)]
    name: String,
    #[serde(default)]
    options: Option<serde_json::Map<String, serde_json::Value>>,
}

/// The settings that sentry uses.
#[derive(Debug, Clone, Default)]
pub struct Settings {
    pub lifetimes: Lifetimes,
    /// The options of each `jwks` validator, as pairs of a lowercase name and a value. Only the last validator is used.
    pub jwks: Vec<Vec<(String, String)>>,
}

/// Reads the Configuration from the API server. Retries for 20 s while it is missing or cannot be read.
pub async fn from_cluster(client: &Client, namespace: &str, name: &str) -> Result<Settings, ConfigurationError> {
    let deadline = Instant::now() + WAIT_TIMEOUT;
    loop {
        let silent = |_elapsed| ConfigurationError::Silent { name: name.into() };
        let found = timeout(REQUEST_TIMEOUT, get(client, namespace, name)).await.map_err(silent).flatten();
        match found {
            Ok(resource) => return settings(resource),
            Err(error) if Instant::now() >= deadline => return Err(error),
            Err(error) => {
                tracing::warn!(
                    error = %runtime::error_chain(&error),
                    "Configuration is not available yet, trying again"
                );
                sleep(RETRY_AFTER).await;
            }
        }
    }
}

async fn get(client: &Client, namespace: &str, name: &str) -> Result<Resource, ConfigurationError> {
    let failed = |source| ConfigurationError::Api { name: name.into(), source: Box::new(source) };
    let path = format!("/apis/dapr.io/v1alpha1/namespaces/{namespace}/configurations");
    let request = Request::new(path)
        .get(name, &GetParams::default())
        .map_err(|error| failed(kube::Error::BuildRequest(error)))?;
    client.request(request).await.map_err(|error| match error {
        kube::Error::Api(status) if status.code == 404 => {
            ConfigurationError::NotFound { namespace: namespace.into(), name: name.into() }
        }
        error => failed(error),
    })
}

/// Reads a YAML file and expands its environment variables. An empty file means defaults.
pub async fn from_file(
    path: &Path,
    environment: impl Fn(&str) -> Option<String>,
) -> Result<Settings, ConfigurationError> {
    let shown = || path.display().to_string();
    let text =
        tokio::fs::read_to_string(path).await.map_err(|source| ConfigurationError::File { path: shown(), source })?;
    let resource = serde_yaml::from_str::<Option<Resource>>(&expand(&text, environment))
        .map_err(|source| ConfigurationError::Yaml { path: shown(), source })?;
    settings(resource.unwrap_or_default())
}

fn settings(resource: Resource) -> Result<Settings, ConfigurationError> {
    let mtls = resource.spec.and_then(|spec| spec.mtls).unwrap_or_default();
    let default = Lifetimes::default();
    let ttl = duration("WorkloadCertTTL", mtls.workload_cert_ttl.as_deref(), default.ttl())?;
    let skew = duration("AllowedClockSkew", mtls.allowed_clock_skew.as_deref(), default.skew())?;
    let mut jwks = Vec::new();
    for validator in mtls.token_validators.unwrap_or_default() {
        match validator.name.to_lowercase().as_str() {
            "jwks" => jwks.push(options(validator.options.unwrap_or_default())),
            "kubernetes" | "insecure" => return Err(ConfigurationError::BuiltInValidator),
            _ => return Err(ConfigurationError::UnknownValidator(validator.name)),
        }
    }
    Ok(Settings { lifetimes: Lifetimes::try_new(ttl, skew)?, jwks })
}

fn options(options: serde_json::Map<String, serde_json::Value>) -> Vec<(String, String)> {
    let text = |value: serde_json::Value| match value {
        serde_json::Value::String(text) => text,
        other => other.to_string(),
    };
    options.into_iter().map(|(name, value)| (name.to_lowercase(), text(value))).collect()
}

fn duration(field: &'static str, text: Option<&str>, default: Duration) -> Result<Duration, ConfigurationError> {
    let Some(text) = text.filter(|text| !text.is_empty()) else {
        return Ok(default);
    };
    let parsed: GoDuration = text.parse().map_err(|error: literals::duration::ParseDurationError| {
        ConfigurationError::Duration { field, reason: error.to_string() }
    })?;
    parsed.to_std().ok_or_else(|| ConfigurationError::Duration { field, reason: format!("{text} is negative") })
}

/// Expands `$NAME` and `${NAME}`. As in Go's `os.ExpandEnv`, unknown names become empty.
fn expand(text: &str, environment: impl Fn(&str) -> Option<String>) -> String {
    let mut expanded = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(dollar) = rest.find('$') {
        expanded.push_str(&rest[..dollar]);
        let after = &rest[dollar + 1..];
        let is_name = |c: char| c.is_ascii_alphanumeric() || c == '_';
        if let Some((name, tail)) = after.strip_prefix('{').and_then(|inner| inner.split_once('}')) {
            expanded.push_str(&environment(name).unwrap_or_default());
            rest = tail;
        } else {
            let end = after.find(|c| !is_name(c)).unwrap_or(after.len());
            if end == 0 {
                expanded.push('$');
            } else {
                expanded.push_str(&environment(&after[..end]).unwrap_or_default());
            }
            rest = &after[end..];
        }
    }
    expanded.push_str(rest);
    expanded
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<Settings, ConfigurationError> {
        settings(serde_yaml::from_str::<Option<Resource>>(text).unwrap().unwrap_or_default())
    }

    #[test]
    fn an_empty_standalone_config_file_is_accepted() {
        let settings = read("").unwrap();
        assert_eq!(settings.lifetimes, Lifetimes::default());
        assert!(settings.jwks.is_empty());
    }

    #[test]
    fn lifetimes_and_validators_are_read() {
        let settings = read(
            "spec:\n  mtls:\n    enabled: true\n    workloadCertTTL: 1h\n    allowedClockSkew: 5m\n    tokenValidators:\n    - name: JWKS\n      options: {Source: '{}', minRefreshInterval: 10}\n",
        )
        .unwrap();
        assert_eq!(settings.lifetimes.ttl(), Duration::from_hours(1));
        assert_eq!(settings.jwks[0][0], ("source".to_owned(), "{}".to_owned()));
        assert_eq!(settings.jwks[0][1], ("minrefreshinterval".to_owned(), "10".to_owned()));
    }

    #[test]
    fn bad_durations_are_refused_with_the_fields_name() {
        for (text, expected) in [
            ("workloadCertTTL: soon", "error parsing WorkloadCertTTL duration"),
            ("workloadCertTTL: 0s", "spec.mtls.workloadCertTTL"),
            ("workloadCertTTL: -1h", "error parsing WorkloadCertTTL duration"),
            ("allowedClockSkew: 1000h", "spec.mtls.allowedClockSkew"),
        ] {
            let error = read(&format!("spec: {{mtls: {{{text}}}}}")).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn built_in_and_unknown_validators_are_refused() {
        let error = |name: &str| {
            read(&format!("spec: {{mtls: {{tokenValidators: [{{name: {name}}}]}}}}")).unwrap_err().to_string()
        };
        assert!(error("kubernetes").contains("cannot be configured manually"));
        assert_eq!(error("unknown"), "invalid token validator name: 'unknown'; supported values: 'jwks'");
    }

    #[test]
    fn variables_are_expanded_as_in_go() {
        let environment = |name: &str| (name == "TTL").then(|| "1h".to_owned());
        assert_eq!(expand("a $TTL ${TTL} $NONE. $", environment), "a 1h 1h . $");
    }
}
