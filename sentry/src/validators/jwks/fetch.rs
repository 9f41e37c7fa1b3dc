//! Fetches a key set over HTTP, with limits for time, size and redirects.

use std::time::Duration;

use http::{Request, Response, Uri, header};
use http_body_util::{BodyExt as _, Empty, Limited};
use hyper::body::{Bytes, Incoming};
use runtime::BoxError;
use tokio::time::timeout;

use super::error::JwksOptionError;
use crate::core::tokens::redirect;
use crate::https;

/// Max size of the response body. Key sets normally have a few KiB.
const MAX_BYTES: usize = 1024 * 1024;

pub struct Fetcher {
    client: https::Client<Empty<Bytes>>,
    url: String,
    limit: Duration,
}

pub struct Fetched {
    pub json: Vec<u8>,
    /// How long the key set may be cached: `max-age` of the header `Cache-Control`, if the server sends it.
    pub max_age: Option<Duration>,
}

impl Fetcher {
    /// Creates a fetcher for `url`, with the timeout `limit` for each fetch. `ca` holds the CAs that verify the server,
    /// as PEM text or as the path of a PEM file; `None` uses the system's roots.
    pub async fn new(url: &str, ca: Option<&str>, limit: Duration) -> Result<Self, JwksOptionError> {
        let pem = match ca {
            Some(pem) if pem.contains("-----BEGIN") => Some(pem.as_bytes().to_vec()),
            Some(path) => Some(
                tokio::fs::read(path).await.map_err(|source| JwksOptionError::File { path: path.into(), source })?,
            ),
            None => None,
        };
        Ok(Self { client: https::client(pem.as_deref()).map_err(JwksOptionError::Ca)?, url: url.into(), limit })
    }

    /// Downloads the key set, without parsing it. The error message includes the URL.
    pub async fn fetch(&self) -> Result<Fetched, String> {
        timeout(self.limit, self.get()).await.map_err(|_| format!("{}: no answer within {:?}", self.url, self.limit))?
    }

    async fn get(&self) -> Result<Fetched, String> {
        let failed = |error: &dyn std::error::Error| format!("{}: {}", self.url, runtime::error_chain(error));
        let response = self.answer().await.map_err(|error| failed(error.as_ref()))?;
        if !response.status().is_success() {
            return Err(format!("{}: {}", self.url, response.status()));
        }
        let max_age =
            response.headers().get(header::CACHE_CONTROL).and_then(|value| value.to_str().ok()).and_then(max_age);
        let body =
            Limited::new(response.into_body(), MAX_BYTES).collect().await.map_err(|error| failed(error.as_ref()))?;
        Ok(Fetched { json: body.to_bytes().to_vec(), max_age })
    }

    /// Sends the GET request, follows the redirects that `redirect::target` allows, and returns the final response.
    async fn answer(&self) -> Result<Response<Incoming>, BoxError> {
        let (mut url, mut requests) = (self.url.parse::<Uri>()?, 0);
        loop {
            requests += 1;
            let request = Request::get(&url).header(header::ACCEPT, "application/json").body(Empty::new())?;
            let response = self.client.request(request).await?;
            match redirect::target(&url, response.status(), response.headers().get(header::LOCATION), requests)? {
                Some(target) => url = target,
                None => return Ok(response),
            }
        }
    }
}

fn max_age(cache_control: &str) -> Option<Duration> {
    cache_control
        .split(',')
        .find_map(|part| part.trim().strip_prefix("max-age="))
        .and_then(|seconds| seconds.parse().ok())
        .map(Duration::from_secs)
}
