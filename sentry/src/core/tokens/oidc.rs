//! Responses of the OIDC discovery server.

use serde::Serialize;

use super::jwks::JwkSet;
use super::jwt::Algorithm;

/// The settings of the OIDC discovery server.
#[derive(Debug, Clone)]
pub struct Discovery {
    /// The issuer URL in the discovery document. If it is `None`, it is derived from the request's host.
    pub issuer: Option<String>,
    /// URL of the JWKS in the discovery document. If it is `None`, it is derived from the issuer URL.
    pub jwks_uri: Option<String>,
    /// Path prefix of both endpoints, without a trailing slash.
    pub prefix: String,
    /// Host names that requests may be addressed to. An empty list or `*` allows all. If a request has
    /// `X-Forwarded-Host`, that is checked instead of `Host`.
    pub allowed_hosts: Vec<String>,
    pub algorithm: Algorithm,
    pub tls: bool,
}

#[derive(Debug, Clone, Copy)]
pub enum Resource {
    Keys,
    Configuration,
}

impl Resource {
    /// The resource's URL path, relative to the configured prefix.
    pub fn path(self) -> &'static str {
        match self {
            Self::Keys => "/jwks.json",
            Self::Configuration => "/.well-known/openid-configuration",
        }
    }
}

/// The parts of a request that the response depends on.
#[derive(Debug, Clone, Copy)]
pub struct DiscoveryRequest<'a> {
    pub method: &'a str,
    pub resource: Resource,
    pub host: &'a str,
    /// The header `X-Forwarded-Host`; empty if it is missing.
    pub forwarded_host: &'a str,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DiscoveryResponse {
    /// Status 200 with JSON.
    Json(String),
    /// An error status with a plain-text body.
    Text(u16, &'static str),
}

#[derive(Serialize)]
struct Document<'a> {
    issuer: &'a str,
    jwks_uri: &'a str,
    response_types_supported: [&'a str; 1],
    subject_types_supported: [&'a str; 1],
    id_token_signing_alg_values_supported: [&'a str; 1],
    scopes_supported: [&'a str; 1],
    claims_supported: [&'a str; 7],
}

impl Discovery {
    /// Answers a request. The checks come in this order: allowed host (403), method GET (405), and whether there are
    /// `keys` (404). The discovery document also fails (400) if its URLs cannot be derived.
    pub fn respond(&self, request: &DiscoveryRequest<'_>, keys: Option<&JwkSet>) -> DiscoveryResponse {
        if !self.allows(request) {
            return DiscoveryResponse::Text(403, "Forbidden: unauthorized domain");
        }
        if request.method != "GET" {
            return DiscoveryResponse::Text(405, "Method not allowed");
        }
        match (request.resource, keys.filter(|keys| !keys.keys.is_empty())) {
            (Resource::Keys, None) => DiscoveryResponse::Text(404, "JWKS not available"),
            (Resource::Configuration, None) => DiscoveryResponse::Text(404, "OIDC configuration not available"),
            (Resource::Keys, Some(keys)) => DiscoveryResponse::Json(keys.to_json()),
            (Resource::Configuration, Some(_)) => self.document(request),
        }
    }

    fn allows(&self, request: &DiscoveryRequest<'_>) -> bool {
        if self.allowed_hosts.is_empty() {
            return true;
        }
        let host = if request.forwarded_host.is_empty() { request.host } else { request.forwarded_host };
        let name = without_port(host);
        let spellings = ["*", host, name, name.trim_matches(['[', ']'])];
        self.allowed_hosts.iter().any(|allowed| spellings.contains(&allowed.as_str()))
    }

    fn document(&self, request: &DiscoveryRequest<'_>) -> DiscoveryResponse {
        let issuer = match &self.issuer {
            Some(issuer) => issuer.clone(),
            None => match self.base(request) {
                Some(base) => base,
                None => return DiscoveryResponse::Text(400, "Invalid host"),
            },
        };
        let jwks_uri = match &self.jwks_uri {
            Some(uri) => uri.clone(),
            None => match origin(&issuer) {
                Some(origin) => format!("{origin}{}{}", self.prefix, Resource::Keys.path()),
                None => return DiscoveryResponse::Text(400, "Invalid host"),
            },
        };
        let document = Document {
            issuer: &issuer,
            jwks_uri: &jwks_uri,
            response_types_supported: ["id_token"],
            subject_types_supported: ["public"],
            id_token_signing_alg_values_supported: [self.algorithm.name()],
            scopes_supported: ["openid"],
            claims_supported: ["sub", "iss", "aud", "exp", "iat", "nbf", "use"],
        };
        DiscoveryResponse::Json(serde_json::to_string(&document).expect("a document of strings serialises"))
    }

    /// The server's own URL (scheme and host), derived from the request; `None` if the host is invalid.
    /// `X-Forwarded-Host` is trusted only if the allowed hosts are restricted to a list without `*`.
    fn base(&self, request: &DiscoveryRequest<'_>) -> Option<String> {
        let concrete = !self.allowed_hosts.is_empty() && !self.allowed_hosts.iter().any(|host| host == "*");
        let host = if concrete && !request.forwarded_host.is_empty() { request.forwarded_host } else { request.host };
        let legal = |byte: u8| byte.is_ascii_alphanumeric() || b"-._:[]".contains(&byte);
        let scheme = if self.tls { "https" } else { "http" };
        (!host.is_empty() && host.bytes().all(legal)).then(|| format!("{scheme}://{host}"))
    }
}

fn without_port(host: &str) -> &str {
    match host.rsplit_once(':') {
        Some((name, port)) if !port.is_empty() && port.bytes().all(|byte| byte.is_ascii_digit()) => name,
        _ => host,
    }
}

fn origin(url: &str) -> Option<&str> {
    let start = url.find("://")? + 3;
    let end = url[start..].find(['/', '?', '#']).map_or(url.len(), |offset| start + offset);
    (start > 3 && end > start).then(|| &url[..end])
}
