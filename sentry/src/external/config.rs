//! Validates the flags that configure an external authority (OpenBao, Vault or cert-manager) for sentry's issuer
//! certificate.

use std::path::PathBuf;
use std::time::Duration;

use http::{HeaderValue, Uri};
use literals::duration::GoDuration;

use crate::args::{CertManagerArgs, ExternalArgs, OpenBaoArgs};
use crate::core::authority::PinnedRoots;
use crate::core::external::Policy;

/// Min value of `--external-issuer-lifetime`. An issuer is renewed after a third of its lifetime, and that must happen
/// before its last two minutes, in which it signs nothing.
const LEAST_LIFETIME: Duration = Duration::from_mins(5);

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum ExternalError {
    #[error("{flag} is {found:?}, allowed is {allowed}")]
    Value { flag: &'static str, found: String, allowed: &'static str },
    /// The address is invalid. The message does not repeat it, because it may contain a password.
    #[error("--openbao-address is invalid, allowed is an https or http URL without user, password and query")]
    Address,
    #[error("--external-trust-anchors must be the PEM of the external root: {0}")]
    Anchors(String),
    #[error("--external-trust-anchors is set, but neither --openbao-address nor --cert-manager-issuer-name is")]
    NoAuthority,
    #[error("--openbao-address and --cert-manager-issuer-name are both set, allowed is one of them")]
    TwoAuthorities,
}

#[derive(Debug)]
pub struct ExternalConfig {
    pub provider: Provider,
    pub policy: Policy,
    pub lifetime: Duration,
    /// `lifetime` as the user wrote it. The authority gets this text, because its policy may compare the spelling.
    pub lifetime_text: String,
}

#[derive(Debug, Clone)]
pub enum Provider {
    OpenBao(OpenBaoConfig),
    CertManager(IssuerRef),
}

/// Refers to the cert-manager issuer, such as an Issuer or a ClusterIssuer, that signs sentry's issuer certificate.
#[derive(Debug, Clone)]
pub struct IssuerRef {
    pub name: String,
    pub kind: String,
    pub group: String,
}

#[derive(Debug, Clone)]
pub struct OpenBaoConfig {
    /// URL of the server, without a trailing slash.
    pub address: String,
    /// PEM of the CAs that verify the server's TLS certificate; `None` uses the system's roots.
    pub ca: Option<String>,
    pub namespace: Option<HeaderValue>,
    pub auth_mount: String,
    pub role: String,
    pub token_file: PathBuf,
    pub pki_mount: String,
    /// The path length constraint that sentry requests for its issuer.
    pub path_length: u8,
    pub permitted_dns_domains: Option<String>,
}

impl ExternalArgs {
    /// Validates the flags; returns `None` if they configure no authority. `settle` is `--root-rotation-settle` in
    /// seconds: how long a new root is published before its issuer signs.
    pub fn into_config(self, settle: i64) -> Result<Option<ExternalConfig>, ExternalError> {
        let CertManagerArgs { name, kind, group } = self.cert_manager;
        let provider = match (self.openbao.into_config()?, name.is_empty()) {
            (Some(config), true) => Provider::OpenBao(config),
            (None, false) => Provider::CertManager(IssuerRef { name, kind, group }),
            (Some(_), false) => return Err(ExternalError::TwoAuthorities),
            (None, true) if self.external_trust_anchors.is_empty() => return Ok(None),
            (None, true) => return Err(ExternalError::NoAuthority),
        };
        let roots = PinnedRoots::parse(&self.external_trust_anchors);
        let roots = roots.map_err(|error| ExternalError::Anchors(error.to_string()))?;
        // An issuer is renewed after a third of its lifetime. That must not come up while its new root is still being
        // announced, before the issuer has begun to sign.
        let least = LEAST_LIFETIME.max(Duration::from_secs(3 * settle.unsigned_abs()));
        let lifetime_text = self.external_issuer_lifetime;
        let lifetime = lifetime_text.parse().ok().and_then(GoDuration::to_std).filter(|lifetime| *lifetime >= least);
        let Some(lifetime) = lifetime else {
            let allowed = "a duration such as 2160h, of at least 5m and three times --root-rotation-settle";
            return Err(ExternalError::Value { flag: "--external-issuer-lifetime", found: lifetime_text, allowed });
        };
        let policy = Policy { roots, allows_outage: self.external_allow_outage };
        Ok(Some(ExternalConfig { provider, policy, lifetime, lifetime_text }))
    }
}

impl OpenBaoArgs {
    fn into_config(self) -> Result<Option<OpenBaoConfig>, ExternalError> {
        if self.address.is_empty() {
            return Ok(None);
        }
        let is_url = self.address.parse::<Uri>().is_ok_and(|url| matches!(url.scheme_str(), Some("https" | "http")));
        if !is_url || self.address.contains(['@', '?', '#']) {
            return Err(ExternalError::Address);
        }
        let given = |text: String| Some(text).filter(|text| !text.is_empty());
        let namespace = given(self.namespace).map(|name| path("--openbao-namespace", &name)).transpose()?;
        Ok(Some(OpenBaoConfig {
            address: self.address.trim_end_matches('/').to_owned(),
            ca: given(self.ca),
            namespace: namespace.and_then(|name| name.parse().ok()),
            auth_mount: path("--openbao-auth-mount", &self.auth_mount)?,
            role: self.role,
            token_file: self.token_file,
            pki_mount: path("--openbao-pki-mount", &self.pki_mount)?,
            path_length: self.path_length,
            permitted_dns_domains: given(self.permitted_dns_domains),
        }))
    }
}

/// Validates a mount path or namespace, so that it can go into a URL without escaping. Returns it without leading and
/// trailing slashes.
fn path(flag: &'static str, found: &str) -> Result<String, ExternalError> {
    let is_name = |name: &str| {
        !["", ".", ".."].contains(&name)
            && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte))
    };
    let path = found.trim_matches('/');
    if path.split('/').all(is_name) {
        return Ok(path.to_owned());
    }
    let allowed = "a path of names with letters, digits, '-', '_' and '.'";
    Err(ExternalError::Value { flag, found: found.to_owned(), allowed })
}
