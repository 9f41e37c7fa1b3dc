//! What a client has asked, and the faults that a test can answer it with.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use http::Method;
use http::request::Parts;
use serde_json::Value;
use tokio::time::Instant;

/// The kind of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verb {
    /// Read one object by its name.
    Get,
    /// Read one page of a list.
    List,
    /// Open a watch: the query has `watch=true`.
    Watch,
    /// List API groups or resources.
    Discover,
    /// Any method but GET.
    Write,
}

/// A request that the server received.
#[derive(Debug, Clone)]
pub struct Asked {
    /// When it arrived, by the test's clock.
    pub at: Instant,
    /// Method of HTTP.
    pub method: Method,
    /// Derived from method, path and query.
    pub verb: Verb,
    /// Path of its URL.
    pub path: String,
    /// Query of its URL, encoded.
    pub query: String,
    /// Null if it has none.
    pub body: Value,
}

/// A fault of one request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// A `Status` with this code.
    Status(u16),
    /// A `Status` with this code and message.
    Refusal(u16, &'static str),
    /// 429 with a number of seconds to wait.
    TooManyRequests(u32),
    /// Code and body of a proxy's response.
    Proxy(u16, &'static str),
    /// The request is served after this time.
    Late(Duration),
    /// The request is never answered.
    Silence,
    /// The connection is reset before the response.
    HangUp,
    /// The watch ends without an event.
    EndsAtOnce,
}

pub(super) type Faults = Arc<dyn Fn(&Asked) -> Option<Fault> + Send + Sync>;

pub(super) fn verb(request: &Parts) -> Verb {
    let path = request.uri.path();
    let parts = path.split('/').skip(1).count();
    let below_root = if path.starts_with("/apis") { parts.saturating_sub(3) } else { parts.saturating_sub(2) };
    let is_namespaced = path.contains("/namespaces/");
    match below_root {
        _ if request.method != Method::GET => Verb::Write,
        0 => Verb::Discover,
        _ if query(request).get("watch").is_some_and(|watch| watch == "true") => Verb::Watch,
        1 | 3 if is_namespaced || below_root == 1 => Verb::List,
        _ => Verb::Get,
    }
}

pub(super) fn query(request: &Parts) -> HashMap<String, String> {
    let pairs = request.uri.query().unwrap_or_default().split('&');
    pairs.filter_map(|pair| pair.split_once('=')).map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
}
