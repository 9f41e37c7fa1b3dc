//! Lists all objects of a collection, page by page.

use std::time::Duration;

use http::Request;
use kube::Client;
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;
use tokio::time::timeout;

use crate::collection::{Collection, Object};
use crate::failure::{Failure, FailureKind};

/// Timeout of each response: a page of a list, a discovery request, or the response headers of a watch.
pub(crate) const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);

/// One page of a list, borrowed from the response.
#[derive(Deserialize)]
struct Page<'a> {
    #[serde(default)]
    metadata: PageMeta,
    /// The objects. `None` only if the key `items` is missing: `null`, which Go writes for an empty list, counts as no
    /// objects.
    #[serde(borrow, default, deserialize_with = "null_as_empty")]
    items: Option<Vec<&'a RawValue>>,
}

fn null_as_empty<'de: 'a, 'a, D: Deserializer<'de>>(items: D) -> Result<Option<Vec<&'a RawValue>>, D::Error> {
    Ok(Some(Option::deserialize(items)?.unwrap_or_default()))
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct PageMeta {
    #[serde(default)]
    resource_version: String,
    /// The token for the next page; empty on the last page.
    #[serde(default, rename = "continue")]
    next: String,
}

/// A complete list with its version.
pub(crate) struct Listed<T> {
    pub(crate) objects: Vec<T>,
    pub(crate) version: String,
}

/// The collection could not be listed.
#[derive(Debug, thiserror::Error)]
#[error("{collection} cannot be listed: {reason}")]
pub struct ListError {
    collection: String,
    reason: String,
}

/// Lists all objects once, without a watch, for decisions that need fresh data. Objects for which `map` returns `None`
/// are left out.
pub async fn list<T>(
    client: &Client,
    collection: &Collection,
    mut map: impl FnMut(&Object<'_>) -> Option<T> + Send,
) -> Result<Vec<T>, ListError> {
    let listed = list_pages(client, collection, &mut map).await;
    let failed = |failure: Failure| ListError { collection: collection.plural().to_owned(), reason: failure.text };
    listed.map(|listed| listed.objects).map_err(failed)
}

/// Requests all pages of a list, and converts their objects with `map`. Only one page of raw JSON is in memory at a
/// time.
pub(crate) async fn list_pages<T>(
    client: &Client,
    collection: &Collection,
    map: &mut (impl FnMut(&Object<'_>) -> Option<T> + Send),
) -> Result<Listed<T>, Failure> {
    let mut objects = Vec::new();
    let mut next = String::new();
    loop {
        let request = collection.list(Some(next.as_str()).filter(|next| !next.is_empty()));
        let text = request_text(client, request).await?;
        let page: Page<'_> = serde_json::from_str(&text).map_err(|error| not_a_list(&error.to_string()))?;
        if page.items.is_none() && page.metadata.resource_version.is_empty() {
            return Err(not_a_list("it has neither objects nor a version"));
        }
        let items = page.items.into_iter().flatten().filter_map(Object::of);
        objects.extend(items.filter_map(|object| map(&object)));
        if page.metadata.next.is_empty() {
            return Ok(Listed { objects, version: page.metadata.resource_version });
        }
        next = page.metadata.next;
    }
}

pub(crate) async fn request_text(client: &Client, request: kube::Result<Request<Vec<u8>>>) -> Result<String, Failure> {
    let answer = timeout(ANSWER_TIMEOUT, client.request_text(request?)).await;
    Ok(answer.map_err(|_elapsed| Failure::no_answer_within(ANSWER_TIMEOUT))??)
}

fn not_a_list(reason: &str) -> Failure {
    Failure::new(FailureKind::Unexpected, format!("the answer is not a list: {reason}"))
}
