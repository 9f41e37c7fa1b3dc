//! Gets sentry's issuer certificate from OpenBao or Vault: logs in with the token of sentry's service account, and asks
//! the PKI engine to sign.
//!
//! Sentry logs in again for each request, so it keeps no session token. Redirects are not followed, because they would
//! send a token to another server.

use std::time::Duration;

use bytes::Bytes;
use http::{HeaderValue, StatusCode, header};
use http_body_util::{BodyExt as _, Full, Limited};
use runtime::{BoxError, error_chain};
use serde_json::{Value, json};

use super::authority::{Answer, Authority, Request};
use super::config::OpenBaoConfig;
use crate::core::authority::issuer_failure::{Cause, Failure};
use crate::core::issuance::profile::ISSUER_NAME;
use crate::https;

/// Size limit of an answer. A chain has a few KiB.
const MAX_BYTES: usize = 256 * 1024;

pub struct OpenBao {
    config: OpenBaoConfig,
    skew: Duration,
    client: https::Client<Full<Bytes>>,
}

/// The secrets of one request: the service account token and OpenBao's session token. Both are redacted from errors and
/// logs, in case the server echoes them.
#[derive(Clone, Copy)]
struct Tokens<'a> {
    account: &'a str,
    /// The token that the login returned; `None` before the login.
    session: Option<&'a str>,
}

impl OpenBao {
    pub fn new(config: OpenBaoConfig, skew: Duration) -> Result<Self, String> {
        let client = https::client(config.ca.as_deref().map(str::as_bytes));
        Ok(Self { client: client.map_err(|why| format!("--openbao-ca: {why}"))?, config, skew })
    }

    /// The body of the `sign-intermediate` request. All values are strings, as `bao write` would send them, because the
    /// user's policy compares them in that form.
    fn parameters(&self, request: &Request) -> Value {
        let mut parameters = json!({
            "csr": request.csr,
            "common_name": ISSUER_NAME,
            "exclude_cn_from_sans": "true",
            "ttl": request.lifetime,
            "max_path_length": self.config.path_length.to_string(),
            "not_before_duration": format!("{}s", self.skew.as_secs()),
        });
        if let Some(domains) = &self.config.permitted_dns_domains {
            parameters["permitted_dns_domains"] = json!(domains);
        }
        parameters
    }

    async fn post(&self, path: &str, body: &Value, tokens: Tokens<'_>) -> Result<Value, Failure> {
        let url = format!("{}/v1/{path}", self.config.address);
        let failure = |cause, text: String| Failure::new(cause, format!("POST {url}: {}", tokens.hidden_in(text)));
        let answer = self.exchange(&url, body, tokens.session).await;
        let (status, answer) = answer.map_err(|error| failure(Cause::Unavailable, error_chain(error.as_ref())))?;
        if status.is_success() {
            return Ok(answer);
        }
        let is_refusal = status.is_client_error() && status != StatusCode::TOO_MANY_REQUESTS;
        let text = [status.to_string()].into_iter().chain(texts(&answer["errors"]).map(str::to_owned));
        Err(failure(if is_refusal { Cause::Refused } else { Cause::Unavailable }, text.collect::<Vec<_>>().join(": ")))
    }

    /// Sends one POST request, and returns the status and the JSON body. The body is `null` if it is not JSON.
    async fn exchange(&self, url: &str, body: &Value, token: Option<&str>) -> Result<(StatusCode, Value), BoxError> {
        let mut request = http::Request::post(url).header(header::CONTENT_TYPE, "application/json");
        if let Some(namespace) = &self.config.namespace {
            request = request.header("x-vault-namespace", namespace);
        }
        if let Some(token) = token {
            let mut token = HeaderValue::from_str(token)?;
            token.set_sensitive(true);
            request = request.header("x-vault-token", token);
        }
        let (head, body) = self.client.request(request.body(body.to_string().into())?).await?.into_parts();
        let body = Limited::new(body, MAX_BYTES).collect().await?.to_bytes();
        Ok((head.status, serde_json::from_slice(&body).unwrap_or_default()))
    }
}

#[tonic::async_trait]
impl Authority for OpenBao {
    async fn sign(&self, request: &Request) -> Result<Answer, Failure> {
        let OpenBaoConfig { token_file, role, auth_mount, pki_mount, address, .. } = &self.config;
        // Read the file each time, because the kubelet replaces it before its token expires.
        let account = tokio::fs::read_to_string(token_file).await;
        let account =
            account.map_err(|error| Failure::new(Cause::Failed, format!("{}: {error}", token_file.display())))?;
        let mut tokens = Tokens { account: account.trim(), session: None };
        let login = json!({"role": role, "jwt": tokens.account});
        let login = self.post(&format!("auth/{auth_mount}/login"), &login, tokens).await?;
        let no_token = || Failure::new(Cause::Refused, format!("the answer of {address} to the login has no token"));
        tokens.session = Some(login["auth"]["client_token"].as_str().ok_or_else(no_token)?);
        let signed =
            self.post(&format!("{pki_mount}/root/sign-intermediate"), &self.parameters(request), tokens).await?;
        for warning in texts(&signed["warnings"]) {
            tracing::info!(warning = tokens.hidden_in(warning.to_owned()), "OpenBao signed the issuer with a warning");
        }
        let data = &signed["data"];
        let certificates = ["certificate", "issuing_ca"].into_iter().filter_map(|name| data[name].as_str());
        Ok(Answer::Chain(certificates.chain(texts(&data["ca_chain"])).flat_map(|pem| [pem, "\n"]).collect()))
    }
}

impl Tokens<'_> {
    /// Redacts both tokens from `text`.
    fn hidden_in(self, text: String) -> String {
        let tokens = [Some(self.account), self.session].into_iter().flatten().filter(|token| !token.is_empty());
        tokens.fold(text, |text, token| text.replace(token, "…"))
    }
}

fn texts(list: &Value) -> impl Iterator<Item = &str> {
    list.as_array().into_iter().flatten().filter_map(Value::as_str)
}
