//! Caches the cluster objects that injection depends on, so that no admission review has to wait for the API server to
//! get them.
//!
//! The system Configuration, the annotations of all Namespaces, and all Components are watched from the start instead
//! of being fetched on demand. So an admission review, which anybody could forge, has no influence on the cache. If the
//! API server fails, the last known state stays in use.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use informer::{Collection, Event, Informer, Key, Object, is_missing};
use k8s_openapi::api::core::v1::Namespace;
use kube::api::{ApiResource, DynamicObject, GroupVersionKind};
use kube::{Api, Client};
use runtime::{BoxError, CancellationToken};
use serde_json::Value;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::ages::Ages;
use crate::core::ClusterState;
use crate::core::components::ComponentResource;
use crate::core::context::Mtls;
use crate::core::defaults::NamespaceDefaults;

const SYSTEM_CONFIGURATION: &str = "daprsystem";
/// How often the system Configuration is read if it cannot be watched.
const READ_EVERY: Duration = Duration::from_secs(30);
const READ_TIMEOUT: Duration = Duration::from_secs(10);
/// Page size for listing Components. It is small because a page is held in one buffer, and a Component may have 1.5
/// MiB.
const COMPONENTS_AT_ONCE: u32 = 50;

/// A handle through which requests read the cached state of the cluster.
#[derive(Debug, Clone)]
pub struct Cluster(watch::Receiver<Arc<ClusterState>>);

/// The task that runs the watches and updates the cached state.
pub struct Watches {
    client: Client,
    /// Namespace of the control plane.
    namespace: String,
    /// The namespaces from `--watch-namespace`, whose Components are watched if a cluster-wide watch is forbidden.
    others: Vec<String>,
    ages: Ages,
    state: watch::Sender<Arc<ClusterState>>,
}

/// Creates the handle for readers and the task that fills the cache. `namespace` is the control plane's. If the
/// injector may not list Components cluster-wide, it lists them in `namespace` and in `others`.
pub fn cluster(client: Client, namespace: String, others: Vec<String>, ages: Ages) -> (Cluster, Watches) {
    let (state, state_rx) = watch::channel(Arc::default());
    (Cluster::new(state_rx), Watches { client, namespace, others, ages, state })
}

impl Cluster {
    pub fn new(state: watch::Receiver<Arc<ClusterState>>) -> Self {
        Self(state)
    }

    pub fn state(&self) -> Arc<ClusterState> {
        self.0.borrow().clone()
    }

    /// Waits until the mTLS setting, the Namespaces and the Components have been loaded. If Components are listed
    /// namespace by namespace, the first of these lists is enough. Also returns if the watches have ended.
    pub async fn ready(&self) {
        let mut state = self.0.clone();
        let is_complete = |state: &Arc<ClusterState>| {
            let has_components = state.has_all_components || !state.components.is_empty();
            has_components && state.mtls.is_some() && state.namespaces.is_some()
        };
        let _ended = state.wait_for(is_complete).await;
    }
}

impl Watches {
    pub async fn run(self, stop: CancellationToken) -> Result<(), BoxError> {
        let Self { client, namespace, mut others, ages, state } = self;
        let mut tasks = JoinSet::new();
        tasks.spawn(watch_configuration(client.clone(), namespace.clone(), state.clone(), ages.clone()));
        tasks.spawn(watch_namespaces(client.clone(), state.clone(), ages.clone()));
        others.push(namespace);
        tasks.spawn(watch_components(client, others, state, ages));
        tokio::select! {
            biased;
            () = stop.cancelled() => Ok(()),
            Some(ended) = tasks.join_next() => ended.map_err(BoxError::from),
        }
    }
}

fn change(state: &watch::Sender<Arc<ClusterState>>, change: impl FnOnce(&mut ClusterState)) {
    state.send_modify(|state| change(Arc::make_mut(state)));
}

async fn watch_configuration(client: Client, namespace: String, state: watch::Sender<Arc<ClusterState>>, ages: Ages) {
    let resource = dapr("Configuration", "configurations");
    let informer = Informer::new(client.clone(), Collection::new(&resource).in_namespace(Some(&namespace)));
    let mut health = informer.health();
    ages.watch("Configuration", informer.health());
    let update = |mtls| change(&state, |state| state.mtls = Some(mtls));
    let map = |object: &Object<'_>| (object.key.name == SYSTEM_CONFIGURATION).then(|| mtls(&json(object)));
    let apply = |event| match event {
        Event::Apply(mtls) => update(mtls),
        Event::Delete(Key { name, .. }) if name == SYSTEM_CONFIGURATION => update(Mtls::On),
        Event::Reset(found) => update(found.first().copied().unwrap_or_default()),
        Event::Delete(_) | Event::Absent => {}
    };
    // Upstream's RBAC rules allow neither list nor watch. While the watch is forbidden, poll the object by its name
    // instead.
    let poll = async {
        let api: Api<DynamicObject> = Api::namespaced_with(client, &namespace, &resource);
        while health.wait_for(|health| health.is_forbidden).await.is_ok() {
            match timeout(READ_TIMEOUT, read_mtls(&api)).await {
                Ok(Ok(mtls)) => {
                    ages.read("Configuration");
                    update(mtls);
                }
                Ok(Err(error)) => {
                    tracing::warn!(%error, name = SYSTEM_CONFIGURATION, "cannot read the system Configuration");
                }
                Err(_elapsed) => {
                    tracing::warn!(name = SYSTEM_CONFIGURATION, "reading the system Configuration timed out");
                }
            }
            sleep(READ_EVERY).await;
        }
    };
    tokio::select! {
        () = informer.run(map, apply, CancellationToken::new()) => {}
        () = poll => {}
    }
}

/// Fetches the system Configuration with a GET, and returns its mTLS setting. mTLS is on if the object does not exist.
async fn read_mtls(api: &Api<DynamicObject>) -> kube::Result<Mtls> {
    match api.get(SYSTEM_CONFIGURATION).await {
        Ok(found) => Ok(mtls(&found.data)),
        Err(kube::Error::Api(status)) if is_missing(&status, SYSTEM_CONFIGURATION) => Ok(Mtls::On),
        Err(error) => Err(error),
    }
}

/// mTLS is off only if the Configuration says `false`.
fn mtls(configuration: &Value) -> Mtls {
    let enabled = configuration.pointer("/spec/mtls/enabled").and_then(Value::as_bool);
    if enabled == Some(false) { Mtls::Off } else { Mtls::On }
}

/// Caches the default annotations of all Namespaces. Without the permission to list Namespaces, there are no such
/// defaults.
async fn watch_namespaces(client: Client, state: watch::Sender<Arc<ClusterState>>, ages: Ages) {
    let collection = Collection::new(&ApiResource::erase::<Namespace>(&())).metadata_only();
    let informer = Informer::new(client, collection);
    let mut health = informer.health();
    ages.watch_if_allowed("Namespace", informer.health());
    let map = |object: &Object<'_>| Some((object.key.name.clone(), NamespaceDefaults::of(&json(object))?));
    let apply = |event: Event<(String, NamespaceDefaults)>| {
        change(&state, |state| {
            let all = state.namespaces.get_or_insert_default();
            match event {
                Event::Apply((name, defaults)) => drop(all.insert(name, defaults)),
                Event::Delete(key) => drop(all.remove(&key.name)),
                Event::Reset(found) => *all = found.into_iter().collect(),
                Event::Absent => all.clear(),
            }
        });
    };
    let ignore_if_forbidden = async {
        if health.wait_for(|health| health.is_forbidden).await.is_ok() {
            tracing::warn!("permission to list Namespaces is missing, ignoring their annotations");
            change(&state, |state| {
                state.namespaces.get_or_insert_default();
            });
        }
        std::future::pending::<()>().await;
    };
    tokio::select! {
        () = informer.run(map, apply, CancellationToken::new()) => {}
        () = ignore_if_forbidden => {}
    }
}

/// Caches the Components of the whole cluster. If that is forbidden, it watches each of `namespaces` separately, and
/// the Components of other namespaces remain unknown.
async fn watch_components(
    client: Client,
    namespaces: Vec<String>,
    state: watch::Sender<Arc<ClusterState>>,
    ages: Ages,
) {
    let collection = Collection::new(&dapr("Component", "components")).page_of(COMPONENTS_AT_ONCE);
    let everywhere = Informer::new(client.clone(), collection.clone());
    let mut health = everywhere.health();
    ages.watch_if_allowed("Component", everywhere.health());
    let apply = &|listed, event| change(&state, |state| apply_components(state, listed, event));
    let each_namespace = async {
        if health.wait_for(|health| health.is_forbidden && !health.is_synced).await.is_ok() {
            let mut informers = Vec::new();
            for namespace in &namespaces {
                let informer = Informer::new(client.clone(), collection.clone().in_namespace(Some(namespace)));
                ages.watch("Component", informer.health());
                let apply = move |event| apply(Some(namespace.as_str()), event);
                informers.push(informer.run(component, apply, CancellationToken::new()));
            }
            join_all(informers).await;
        }
    };
    tokio::join!(everywhere.run(component, |event| apply(None, event), CancellationToken::new()), each_namespace);
}

/// Applies an informer's event to the cached Components. `listed` is the namespace that this informer watches, or
/// `None` if it watches all.
fn apply_components(state: &mut ClusterState, listed: Option<&str>, event: Event<(String, ComponentResource)>) {
    let found = match event {
        Event::Apply(component) => return insert(state, component),
        Event::Delete(Key { namespace, name }) => {
            let all = state.components.entry(namespace).or_default();
            return all.retain(|component| component.name != name);
        }
        Event::Reset(found) => found,
        Event::Absent => Vec::new(),
    };
    if let Some(namespace) = listed {
        state.components.insert(namespace.to_owned(), Vec::new());
    } else {
        (state.components, state.has_all_components) = (BTreeMap::new(), true);
    }
    for component in found {
        insert(state, component);
    }
}

/// Adds or replaces a Component. The list is kept sorted by name, so that every replica patches a pod in the same way.
fn insert(state: &mut ClusterState, (namespace, component): (String, ComponentResource)) {
    let all = state.components.entry(namespace).or_default();
    match all.binary_search_by(|other| other.name.cmp(&component.name)) {
        Ok(at) => all[at] = component,
        Err(at) => all.insert(at, component),
    }
}

/// Parses a Component, and returns it with its namespace. `None` if it declares no container, so that it is not cached.
fn component(object: &Object<'_>) -> Option<(String, ComponentResource)> {
    Some((object.key.namespace.clone(), ComponentResource::read(object.json().get())?))
}

fn json(object: &Object<'_>) -> Value {
    serde_json::from_str(object.json().get()).unwrap_or_default()
}

fn dapr(kind: &str, plural: &str) -> ApiResource {
    ApiResource::from_gvk_with_plural(&GroupVersionKind::gvk("dapr.io", "v1alpha1", kind), plural)
}
