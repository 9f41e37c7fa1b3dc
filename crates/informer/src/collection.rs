//! A collection of Kubernetes objects, with the requests for its lists and watches.
//!
//! Objects stay raw JSON. Only namespace, name and version are decoded, so that one bad object cannot break a list or
//! watch.

use http::Request;
use kube::api::{ApiResource, ListParams, WatchParams};
use kube::core::Request as Requests;
use serde::Deserialize;
use serde_json::value::RawValue;

/// Default number of objects on one page of a list. A page is one buffer, so this limits memory.
const PAGE_SIZE: u32 = 500;
/// The `timeoutSeconds` of a watch, after which the server ends it. It is below the five minutes after which load
/// balancers cut idle connections.
pub(crate) const WATCH_SECONDS: u32 = 290;

/// All objects of one resource, in the cluster or in a namespace.
#[derive(Debug, Clone)]
pub struct Collection {
    /// `/api/v1` or `/apis/<group>/<version>`.
    root: String,
    plural: String,
    namespace: Option<String>,
    field_selector: Option<String>,
    label_selector: Option<String>,
    form: Form,
    page_size: u32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Form {
    Whole,
    Metadata,
}

impl Collection {
    /// All objects in the cluster.
    pub fn new(resource: &ApiResource) -> Self {
        let ApiResource { group, version, plural, .. } = resource;
        let root = if group.is_empty() { format!("/api/{version}") } else { format!("/apis/{group}/{version}") };
        let plural = plural.clone();
        Self {
            root,
            plural,
            namespace: None,
            field_selector: None,
            label_selector: None,
            form: Form::Whole,
            page_size: PAGE_SIZE,
        }
    }

    /// Only the objects of this namespace; `None` for all.
    #[must_use]
    pub fn in_namespace(mut self, namespace: Option<&str>) -> Self {
        self.namespace = namespace.map(str::to_owned);
        self
    }

    /// Only the objects that this field selector selects, such as `status.phase=Running`.
    #[must_use]
    pub fn with_fields(mut self, selector: &str) -> Self {
        self.field_selector = Some(selector.to_owned());
        self
    }

    /// Only the objects that this label selector selects, such as `app=shop`.
    #[must_use]
    pub fn with_labels(mut self, selector: &str) -> Self {
        self.label_selector = Some(selector.to_owned());
        self
    }

    /// Only requests the metadata of each object.
    #[must_use]
    pub fn metadata_only(mut self) -> Self {
        self.form = Form::Metadata;
        self
    }

    /// Sets the number of objects on one page of a list, 500 by default. Smaller pages of large objects save memory.
    #[must_use]
    pub fn page_of(mut self, count: u32) -> Self {
        self.page_size = count;
        self
    }

    pub(crate) fn root(&self) -> &str {
        &self.root
    }

    /// The plural name of the resource, as in API paths, for example `components`.
    pub fn plural(&self) -> &str {
        &self.plural
    }

    /// The namespace that the collection is restricted to; `None` for the whole cluster.
    pub fn namespace(&self) -> Option<&str> {
        self.namespace.as_deref()
    }

    fn requests(&self) -> Requests {
        let Self { root, plural, .. } = self;
        Requests::new(match &self.namespace {
            Some(namespace) => format!("{root}/namespaces/{namespace}/{plural}"),
            None => format!("{root}/{plural}"),
        })
    }

    pub(crate) fn list(&self, next: Option<&str>) -> kube::Result<Request<Vec<u8>>> {
        let (field_selector, label_selector) = (self.field_selector.clone(), self.label_selector.clone());
        let mut params = ListParams { field_selector, label_selector, ..ListParams::default() }.limit(self.page_size);
        if let Some(next) = next {
            params = params.continue_token(next);
        }
        let request = match self.form {
            Form::Whole => self.requests().list(&params),
            Form::Metadata => self.requests().list_metadata(&params),
        };
        request.map_err(kube::Error::BuildRequest)
    }

    pub(crate) fn watch(&self, version: &str) -> kube::Result<Request<Vec<u8>>> {
        let (field_selector, label_selector) = (self.field_selector.clone(), self.label_selector.clone());
        let params = WatchParams { field_selector, label_selector, ..WatchParams::default() }.timeout(WATCH_SECONDS);
        let request = match self.form {
            Form::Whole => self.requests().watch(&params, version),
            Form::Metadata => self.requests().watch_metadata(&params, version),
        };
        request.map_err(kube::Error::BuildRequest)
    }
}

/// Namespace and name of an object.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Key {
    /// Empty for cluster-scoped objects.
    pub namespace: String,
    /// Name within the namespace.
    pub name: String,
}

/// An object as the API server sent it.
#[derive(Debug, Clone)]
pub struct Object<'a> {
    /// Identifies the object within its collection.
    pub key: Key,
    /// `resourceVersion`; empty if the server gives none.
    pub version: String,
    json: &'a RawValue,
}

#[derive(Default, Deserialize)]
struct Head {
    #[serde(default)]
    metadata: Metadata,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Metadata {
    namespace: String,
    name: String,
    resource_version: String,
}

impl<'a> Object<'a> {
    /// Decodes only the namespace, name and version. Returns `None` if they are malformed or the name is missing.
    pub(crate) fn of(json: &'a RawValue) -> Option<Self> {
        let Head { metadata } = serde_json::from_str(json.get()).ok()?;
        let Metadata { namespace, name, resource_version } = metadata;
        (!name.is_empty()).then_some(Self { key: Key { namespace, name }, version: resource_version, json })
    }

    /// The object's JSON, exactly as the API server sent it.
    pub fn json(&self) -> &'a RawValue {
        self.json
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn components() -> Collection {
        let gvk = kube::core::GroupVersionKind::gvk("dapr.io", "v1alpha1", "Component");
        Collection::new(&ApiResource::from_gvk_with_plural(&gvk, "components"))
    }

    #[test]
    fn an_object_with_odd_metadata_is_known_by_its_name_or_not_at_all() {
        let of = |json: &str| {
            let json = serde_json::value::RawValue::from_string(json.to_owned()).unwrap();
            Object::of(&json).map(|object| object.key.name)
        };
        assert_eq!(of(r#"{"metadata":{"name":"a","labels":5},"spec":[]}"#), Some("a".to_owned()));
        assert_eq!(of(r#"{"metadata":{"name":5}}"#), None);
        assert_eq!(of(r#"{"spec":{}}"#), None);
        assert_eq!(of("7"), None);
    }

    #[test]
    fn paths_are_those_of_the_kubernetes_api() {
        let path = |collection: &Collection| collection.list(None).unwrap().uri().path().to_owned();
        assert_eq!(path(&components()), "/apis/dapr.io/v1alpha1/components");
        assert_eq!(path(&components().in_namespace(Some("fuse"))), "/apis/dapr.io/v1alpha1/namespaces/fuse/components");
        let core = kube::core::GroupVersionKind::gvk("", "v1", "Pod");
        assert_eq!(path(&Collection::new(&ApiResource::from_gvk_with_plural(&core, "pods"))), "/api/v1/pods");
    }
}
