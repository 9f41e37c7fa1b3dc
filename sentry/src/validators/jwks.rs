//! The `jwks` validator, which verifies tokens with a JSON Web Key Set. The option `source` holds the key set itself,
//! the path of a file, or a URL. A file is polled for changes. A URL is fetched again after its `max-age` or the option
//! `minRefreshInterval`, whichever is longer. It is also fetched early, at most every ten seconds, when a token names
//! an unknown key.
//!
//! In Kubernetes, the key set may belong to somebody other than the control plane's administrator. So its tokens can
//! name services of the control plane only with the option `allowControlPlaneIdentities`. In standalone mode they
//! always can, because the control plane has no other way to authenticate.

mod error;
mod fetch;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwapOption;
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD_NO_PAD, URL_SAFE_NO_PAD};
use identity::{AppId, Namespace, SpiffeId};
use literals::duration::GoDuration;
use runtime::health::Target;
use runtime::{BoxError, CancellationToken};
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout_at};

use super::error::AuthError;
use crate::call_context::CallContext;
use crate::clock::unix_now;
use crate::config::Mode;
use crate::core::issuance::approval::Caller;
use crate::core::issuance::identity_request::IdentityRequest;
use crate::core::issuance::refusal::Refusal;
use crate::core::tokens::jwks::{JwkSet, JwksError};
use crate::core::tokens::jws::{Expected, TokenError, verify};
use crate::metrics::Freshness;
pub use error::JwksOptionError;
use fetch::{Fetched, Fetcher};

/// How often a file is read.
const FILE_POLL: Duration = Duration::from_secs(2);
/// Backoff after a failed fetch, and the min interval between fetches that tokens with unknown key ids trigger.
const RETRY_EVERY: Duration = Duration::from_secs(10);
/// Default of the option `minRefreshInterval`.
const MIN_REFRESH: Duration = Duration::from_mins(10);
/// Default of the option `requestTimeout`.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

enum Source {
    Inline,
    File(PathBuf),
    Url(Box<Fetcher>),
}

/// The current key set. The validator reads it, and the refresher is its only writer.
#[derive(Debug)]
struct Keys {
    set: ArcSwapOption<JwkSet>,
    /// Counts how often the set was stored; 0 until it is first loaded.
    generation: watch::Sender<u64>,
    /// Asks the refresher for an early fetch, because a token names a key that the set lacks.
    unknown_key: Notify,
    freshness: Freshness,
}

impl Keys {
    fn replace(&self, set: JwkSet) {
        self.freshness.jwks_was_read();
        self.set.store(Some(Arc::new(set)));
        self.generation.send_modify(|generation| *generation += 1);
    }
}

#[derive(Debug)]
pub struct JwksValidator {
    keys: Arc<Keys>,
    sentry: SpiffeId,
    audience: String,
    /// Whether the key set comes from a URL, so that an unknown key id triggers a new fetch.
    refetches: bool,
    /// Whether tokens may claim an identity in the control plane's trust domain and namespace.
    vouches_for_control_plane: bool,
}

/// The background task that keeps the key set up to date, from its file or URL.
pub struct JwksRefresher {
    keys: Arc<Keys>,
    source: Source,
    min_refresh: Duration,
}

/// Creates the validator and its refresher from the options in the Configuration. The names in `options` must be in
/// lower case.
pub async fn from_options(
    options: &[(String, String)],
    sentry: &SpiffeId,
    mode: Mode,
    freshness: Freshness,
) -> Result<(JwksValidator, JwksRefresher), JwksOptionError> {
    let option = |name: &str| {
        let found = options.iter().find(|(option, _)| option == name);
        found.map(|(_, value)| value.as_str()).filter(|value| !value.is_empty())
    };
    let location = option("source").ok_or(JwksOptionError::NoSource)?;
    let min_refresh = duration("minRefreshInterval", option("minrefreshinterval"))?
        .filter(|interval| *interval > Duration::from_secs(1))
        .unwrap_or(MIN_REFRESH);
    let request_timeout = duration("requestTimeout", option("requesttimeout"))?
        .filter(|limit| *limit > Duration::from_millis(1))
        .unwrap_or(REQUEST_TIMEOUT);
    let (set, generation) = (ArcSwapOption::empty(), watch::Sender::new(0));
    let keys = Arc::new(Keys { set, generation, unknown_key: Notify::new(), freshness });
    let is_url = location.starts_with("https://") || location.starts_with("http://");
    let source = if is_url {
        if location.starts_with("http://") {
            tracing::warn!("token validator jwks: the key set is fetched without TLS");
        }
        Source::Url(Box::new(Fetcher::new(location, option("cacertificate"), request_timeout).await?))
    } else if tokio::fs::try_exists(location).await.unwrap_or(false) {
        let path = PathBuf::from(location);
        keys.replace(read_file(&path).await?);
        Source::File(path)
    } else {
        keys.replace(inline(location)?);
        Source::Inline
    };
    let validator = JwksValidator {
        keys: Arc::clone(&keys),
        sentry: sentry.clone(),
        audience: sentry.to_string(),
        refetches: is_url,
        vouches_for_control_plane: mode == Mode::Standalone || allowed(option("allowcontrolplaneidentities"))?,
    };
    Ok((validator, JwksRefresher { keys, source, min_refresh }))
}

async fn read_file(path: &PathBuf) -> Result<JwkSet, JwksOptionError> {
    let json = tokio::fs::read(path)
        .await
        .map_err(|source| JwksOptionError::File { path: path.display().to_string(), source })?;
    Ok(checked(&json)?)
}

/// Parses a key set, and rejects an empty one.
fn checked(json: &[u8]) -> Result<JwkSet, JwksError> {
    let set = JwkSet::parse(json)?;
    if set.keys.is_empty() { Err(JwksError::Empty) } else { Ok(set) }
}

/// Parses a key set that is given directly in the option `source`, as JSON or as base64 of JSON.
fn inline(text: &str) -> Result<JwkSet, JwksOptionError> {
    if text.trim_start().starts_with('{') {
        return Ok(checked(text.as_bytes())?);
    }
    let text = text.trim().trim_end_matches('=');
    let json =
        STANDARD_NO_PAD.decode(text).or_else(|_| URL_SAFE_NO_PAD.decode(text)).map_err(|_| JwksOptionError::Inline)?;
    Ok(checked(&json)?)
}

/// Parses the option `allowControlPlaneIdentities`, which is off by default.
fn allowed(text: Option<&str>) -> Result<bool, JwksOptionError> {
    match text {
        None | Some("false") => Ok(false),
        Some("true") => Ok(true),
        Some(found) => Err(JwksOptionError::ControlPlane { found: found.into() }),
    }
}

/// Parses an option that is a Go duration, such as `10m`, or a number of seconds.
fn duration(option: &'static str, text: Option<&str>) -> Result<Option<Duration>, JwksOptionError> {
    let Some(text) = text else { return Ok(None) };
    if let Ok(seconds) = text.parse::<u64>() {
        return Ok(Some(Duration::from_secs(seconds)));
    }
    let parsed = text.parse::<GoDuration>().ok().and_then(GoDuration::to_std);
    parsed.map(Some).ok_or_else(|| JwksOptionError::Duration { option, found: text.into() })
}

impl JwksValidator {
    pub(super) async fn authenticate(
        &self,
        requested: &IdentityRequest<'_>,
        token: &str,
        context: CallContext,
    ) -> Result<Caller, AuthError> {
        if token.is_empty() {
            return Err(Refusal::NoToken.into());
        }
        let trust_domain = requested.check()?;
        let not_ready = || AuthError::Unavailable("jwks validator not ready".into());
        let mut generation = self.keys.generation.subscribe();
        // Wait for the first key set. The channel cannot close, because `self` owns the sender.
        let first = timeout_at(context.deadline, generation.wait_for(|generation| *generation > 0)).await;
        first.map_err(|_| not_ready())?.map_err(|_| not_ready())?;
        let refused = |error: identity::NameError| {
            Refusal::Token(format!("failed to construct SPIFFE ID for requestor: {error}"))
        };
        let namespace = Namespace::parse(requested.namespace).map_err(refused)?;
        let app_id = AppId::parse(requested.app_id).map_err(refused)?;
        let id = SpiffeId::new(trust_domain.clone(), namespace, app_id);
        if id.shares_namespace_with(&self.sentry) && !self.vouches_for_control_plane {
            return Err(Refusal::ControlPlaneByKeySet.into());
        }
        let subject = id.to_string();
        let mut verdict = self.verify(token, &subject);
        if self.refetches
            && let Err(fault @ TokenError::UnknownKey(_)) = &verdict
        {
            generation.mark_unchanged();
            self.keys.unknown_key.notify_one();
            if timeout_at(context.deadline, generation.changed()).await.is_err() {
                // The key may be new, so answer `Unavailable`, which the sidecar retries. A refusal would make a
                // starting sidecar exit.
                return Err(AuthError::Unavailable(format!("{fault}, and no newer set was fetched in time")));
            }
            verdict = self.verify(token, &subject);
        }
        verdict.map_err(|fault| Refusal::Token(fault.to_string()))?;
        Ok(Caller::in_trust_domain(trust_domain))
    }

    fn verify(&self, token: &str, subject: &str) -> Result<(), TokenError> {
        let keys = self.keys.set.load_full().unwrap_or_default();
        let expected = Expected { audience: &self.audience, subject };
        verify(token, &keys, expected, unix_now())
    }
}

impl JwksRefresher {
    /// Keeps the key set up to date until `stop`. Marks the health `target` as ready once the first set is loaded.
    pub async fn run(self, target: Target, stop: CancellationToken) -> Result<(), BoxError> {
        let refresh = async {
            match &self.source {
                Source::Inline => {
                    target.ready();
                    std::future::pending::<()>().await;
                }
                Source::File(path) => {
                    target.ready();
                    self.watch_file(path).await;
                }
                Source::Url(fetcher) => self.poll_url(fetcher, &target).await,
            }
        };
        tokio::select! {
            biased;
            () = stop.cancelled() => Ok(()),
            () = refresh => Ok(()),
        }
    }

    async fn watch_file(&self, path: &PathBuf) {
        let mut is_reported = false;
        loop {
            sleep(FILE_POLL).await;
            match read_file(path).await {
                Ok(set) => {
                    is_reported = false;
                    self.keys.freshness.jwks_was_read();
                    if self.keys.set.load().as_deref() != Some(&set) {
                        tracing::info!(path = %path.display(), "token validator jwks: key set loaded");
                        self.keys.replace(set);
                    }
                }
                Err(error) if !std::mem::replace(&mut is_reported, true) => {
                    tracing::error!(
                        error = %runtime::error_chain(&error),
                        "token validator jwks: key set is invalid, trying again"
                    );
                }
                Err(_) => {}
            }
        }
    }

    async fn poll_url(&self, fetcher: &Fetcher, target: &Target) {
        loop {
            let pause = match fetcher.fetch().await {
                Ok(Fetched { json, max_age }) => match checked(&json) {
                    Ok(set) => {
                        self.keys.replace(set);
                        target.ready();
                        max_age.unwrap_or_default().max(self.min_refresh)
                    }
                    Err(error) => {
                        tracing::error!(%error, "token validator jwks: key set is invalid, trying again");
                        RETRY_EVERY
                    }
                },
                Err(error) => {
                    tracing::warn!(error, "token validator jwks: key set cannot be fetched, trying again");
                    RETRY_EVERY
                }
            };
            let least = RETRY_EVERY.min(pause);
            sleep(least).await;
            tokio::select! {
                () = sleep(pause.saturating_sub(least)) => {}
                () = self.keys.unknown_key.notified() => {}
            }
        }
    }
}
