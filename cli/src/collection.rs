//! Requests to the API server for the objects of one kind: get, paged list, create, dry run, replace and patch.
//!
//! Built-in kinds are usually parsed into their Rust types. Plain JSON is used for Dapr's kinds, for objects that the
//! rules of `analyze` check, and for those that must be saved or compared unchanged. kube's `Api` is not used, because
//! one object that cannot be parsed would fail its whole list.

use std::marker::PhantomData;

use kube::api::{ApiResource, DynamicObject, GetParams, ListParams, Patch, PatchParams, PostParams};
use kube::core::{GroupVersionKind, ListMeta, Request};
use kube::{Client, Resource as _};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;
use tokio::time::timeout_at;

use crate::core::facts::object::typed;
use crate::core::facts::seen::{Seen, Unseen};
use crate::core::output::words::escaped;
use crate::deadline::Deadline;
use crate::failure::unseen;

/// Number of objects per page of a list.
const PAGE: u32 = 500;

type Built = Result<http::Request<Vec<u8>>, kube::core::request::Error>;

/// The objects of one kind, in one namespace or in all. Every request for them times out at the deadline.
pub struct Collection<K> {
    client: Client,
    deadline: Deadline,
    requests: Request,
    selection: ListParams,
    /// A cheap filter on the raw JSON of each listed object. Objects that it rejects are not parsed.
    is_wanted: fn(&str) -> bool,
    kind: PhantomData<fn() -> K>,
}

#[derive(Deserialize)]
struct Page {
    metadata: Option<ListMeta>,
    items: Option<Vec<Box<RawValue>>>,
}

/// The API resource for a kind that the rules of `analyze` know, in the API version that they expect.
pub fn resource_of(kind: rules::Kind) -> ApiResource {
    let (group, version) = kind.api_version().split_once('/').unwrap_or(("", kind.api_version()));
    ApiResource::from_gvk_with_plural(&GroupVersionKind::gvk(group, version, kind.name()), kind.plural())
}

fn failed(error: &impl ToString) -> Unseen {
    Unseen::Failed(error.to_string())
}

impl<K: DeserializeOwned> Collection<K> {
    pub fn new(client: Client, deadline: Deadline, resource: &ApiResource, namespace: Option<&str>) -> Self {
        let requests = Request::new(DynamicObject::url_path(resource, namespace));
        Self { client, deadline, requests, selection: ListParams::default(), is_wanted: |_| true, kind: PhantomData }
    }

    /// Returns the same collection, but with its objects read as untyped JSON.
    pub fn json(self) -> Collection<Value> {
        let Self { client, deadline, requests, selection, is_wanted, kind: _ } = self;
        Collection { client, deadline, requests, selection, is_wanted, kind: PhantomData }
    }

    /// Lists only the objects whose labels match the selector.
    pub fn with_labels(self, selector: &str) -> Self {
        Self { selection: self.selection.labels(selector), ..self }
    }

    /// Lists only the objects whose fields match the selector.
    pub fn with_fields(self, selector: &str) -> Self {
        Self { selection: self.selection.fields(selector), ..self }
    }

    /// Lists only the objects whose JSON contains the word "dapr", which saves parsing most pods of a large cluster. A
    /// label selector cannot do this: it would miss pods that lack their sidecar or have a hand-written one.
    pub fn mentioning_dapr(self) -> Self {
        Self { is_wanted: |json| ["dapr", "Dapr", "DAPR"].iter().any(|word| json.contains(word)), ..self }
    }

    pub async fn get(self, name: &str) -> Seen<K> {
        // The name is escaped because it may come from text that a tenant controls.
        self.object(self.requests.get(&escaped(name), &GetParams::default())).await
    }

    /// Lists all objects page by page, and collects the results for which `keep` returns `Some`. Objects that cannot be
    /// parsed are skipped. Each further page renews the deadline, unless the user has fixed it with `--timeout`.
    pub async fn list<T>(self, keep: impl Fn(K) -> Option<T>) -> Seen<Vec<T>> {
        let (mut kept, mut selection) = (Vec::new(), self.selection.clone().limit(PAGE));
        loop {
            let page: Page = self.answer_to(self.requests.list(&selection)).await?;
            let wanted = page.items.iter().flatten().map(|item| item.get()).filter(|json| (self.is_wanted)(json));
            kept.extend(wanted.filter_map(|json| serde_json::from_str(json).ok()).filter_map(&keep));
            let next = page.metadata.and_then(|metadata| metadata.continue_).filter(|next| !next.is_empty());
            let Some(next) = next else { return Ok(kept) };
            selection = selection.continue_token(&next);
            self.deadline.renew();
        }
    }

    /// Tests whether the user can list these objects, by requesting a single one.
    pub async fn try_listing(self) -> Seen<()> {
        self.send(self.requests.list(&self.selection.clone().limit(1))).await.map(drop)
    }

    /// Creates the object, and returns it as the API server has stored it.
    pub async fn create(self, object: &impl Serialize) -> Seen<K> {
        self.object(self.requests.create(&PostParams::default(), encoded(object)?)).await
    }

    /// Creates the object in a dry run: the API server validates it and calls its webhooks, but stores nothing.
    pub async fn dry_run(self, object: &impl Serialize) -> Seen<()> {
        let dry_run = PostParams { dry_run: true, ..PostParams::default() };
        self.send(self.requests.create(&dry_run, encoded(object)?)).await.map(drop)
    }

    /// Like [`Self::dry_run`], and returns the object as it would be stored.
    pub async fn preview(self, object: &impl Serialize) -> Seen<K> {
        let dry_run = PostParams { dry_run: true, ..PostParams::default() };
        self.object(self.requests.create(&dry_run, encoded(object)?)).await
    }

    pub async fn replace(self, name: &str, object: &impl Serialize) -> Seen<K> {
        self.object(self.requests.replace(&escaped(name), &PostParams::default(), encoded(object)?)).await
    }

    /// Applies a JSON merge patch.
    pub async fn merge(self, name: &str, patch: &impl Serialize) -> Seen<()> {
        self.merge_as(None, name, patch).await
    }

    /// Applies a JSON merge patch, with `manager` as the field manager.
    pub async fn merge_as(self, manager: Option<&str>, name: &str, patch: &impl Serialize) -> Seen<()> {
        let params = PatchParams { field_manager: manager.map(Into::into), ..PatchParams::default() };
        self.send(self.requests.patch(&escaped(name), &params, &Patch::Merge(patch))).await.map(drop)
    }

    async fn object(&self, request: Built) -> Seen<K> {
        let answer = self.send(request).await?;
        typed(&answer).ok_or_else(|| failed(&"the answer is no object of this kind"))
    }

    async fn send(&self, request: Built) -> Seen<Value> {
        self.answer_to(request).await
    }

    async fn answer_to<T: DeserializeOwned>(&self, request: Built) -> Seen<T> {
        let answer = Box::pin(self.client.request(request.map_err(|error| failed(&error))?));
        timeout_at(self.deadline.at(), answer).await.map_err(|_| Unseen::Late)?.map_err(|error| unseen(&error))
    }
}

fn encoded(object: &impl Serialize) -> Seen<Vec<u8>> {
    serde_json::to_vec(object).map_err(|error| failed(&error))
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;
    use std::time::Duration;

    use k8s_openapi::api::core::v1::Pod;
    use kube::client::Body;
    use serde_json::json;

    use super::*;

    /// The pods of `shop`, at a server that answers each URL so.
    fn pods(answer: fn(&str) -> Value) -> Collection<Pod> {
        let server = tower::service_fn(move |request: http::Request<Body>| async move {
            let body = answer(&request.uri().to_string()).to_string().into_bytes();
            Ok::<_, Infallible>(http::Response::new(Body::from(body)))
        });
        let deadline = Deadline::new(Duration::from_mins(1), true);
        Collection::new(Client::new(server, "default"), deadline, &resource_of(rules::Kind::Pod), Some("shop"))
    }

    #[tokio::test]
    async fn an_odd_object_fails_neither_its_page_nor_the_list() {
        let answer = |url: &str| {
            if url.ends_with("&continue=a%2Fb") {
                return json!({"items": [{"metadata": {"name": "last"}}]});
            }
            let odd = json!({"metadata": {"name": "odd"}, "spec": {"containers": 7}});
            json!({"metadata": {"continue": "a/b"}, "items": [odd, {"metadata": {"name": "first"}}]})
        };
        assert_eq!(pods(answer).list(|pod| pod.metadata.name).await.unwrap(), ["first", "last"]);
    }

    #[tokio::test]
    async fn a_name_cannot_lead_to_another_path() {
        let pod = pods(|url| json!({"metadata": {"name": url}})).get("../a?b").await.unwrap();
        assert_eq!(pod.metadata.name.unwrap(), "/api/v1/namespaces/shop/pods/%2E%2E%2Fa%3Fb");
    }
}
