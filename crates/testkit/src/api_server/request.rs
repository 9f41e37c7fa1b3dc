//! The record of a request to the fake API server, and the faults that a test can inject in place of the normal
//! response.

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
    /// When the request arrived, on tokio's clock, which a test may have paused.
    pub at: Instant,
    /// The HTTP method.
    pub method: Method,
    /// The kind of request, derived from its method, path and query.
    pub verb: Verb,
    /// The path of the URL.
    pub path: String,
    /// The query string of the URL, still percent-encoded.
    pub query: String,
    /// The JSON body, or null if the request has none.
    pub body: Value,
}

/// How the server mishandles one request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// The server responds with a Kubernetes `Status` that has this HTTP code.
    Status(u16),
    /// The server responds with a Kubernetes `Status` that has this HTTP code and message.
    Refusal(u16, &'static str),
    /// The server responds with 429, and asks the client to retry after this many seconds.
    TooManyRequests(u32),
    /// The response has this HTTP code and plain body instead of a `Status`, as if it came from a proxy.
    Proxy(u16, &'static str),
    /// The request is served normally, but after this delay.
    Late(Duration),
    /// The request is never answered.
    Silence,
    /// The connection is reset before the response.
    HangUp,
    /// The response is 200 with an empty body, so a watch ends without an event.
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
