//! The diagnostic page `/sidecars` on the health port. It has one line for each sidecar that this replica knows, with
//! its version, its open streams, and the numbers of changes that it has not received yet.

use std::collections::HashMap;
use std::fmt::Write as _;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::routing::get;
use identity::{AppId, Namespace};
use informer::{Object, list};
use kube::Client;
use runtime::admin::paced;
use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::core::api_kind::ApiKind;
use crate::core::distribution::app_pod::AppPod;
use crate::core::distribution::index::Caller;
use crate::core::encoding::object::AppIdentity;
use crate::pod_reader::all_pods;
use crate::resource_store::ResourceStore;

/// Max sidecars on the page. Further ones are left out.
const LINES: usize = 20_000;
/// Minimum time between two lists of all pods. The limit is needed because anybody who reaches the health port can
/// request the page.
const LISTED_EVERY: Duration = Duration::from_mins(1);

/// A cache of the image tags of all sidecars, which the page shows as their versions.
pub struct ImageTags {
    client: Client,
    /// The namespaces whose pods are listed. A single `None` means the whole cluster.
    scopes: Vec<Option<Namespace>>,
    known: Mutex<Known>,
}

#[derive(Default)]
struct Known {
    listed_at: Option<Instant>,
    tags: Arc<HashMap<Caller, String>>,
}

impl ImageTags {
    pub fn new(client: Client, scopes: Vec<Option<Namespace>>) -> Self {
        Self { client, scopes, known: Mutex::default() }
    }

    async fn read(&self) -> Arc<HashMap<Caller, String>> {
        let mut known = self.known.lock().await;
        if known.listed_at.is_none_or(|at| at.elapsed() >= LISTED_EVERY) {
            // The time is set first, so that the rate limit holds even if the client disconnects and thereby cancels
            // the list.
            known.listed_at = Some(Instant::now());
            let mut tags = HashMap::new();
            for scope in &self.scopes {
                match list(&self.client, &all_pods(scope.as_ref()), tags_of).await {
                    Ok(found) => tags.extend(found.into_iter().flatten()),
                    Err(error) => tracing::warn!(%error, "versions of sidecars cannot be read"),
                }
            }
            known.tags = Arc::new(tags);
        }
        Arc::clone(&known.tags)
    }
}

/// The tag of the sidecar's image for each address of the pod.
fn tags_of(pod: &Object<'_>) -> Option<Vec<(Caller, String)>> {
    let AppPod { dapr_pod, addresses, tag, .. } = AppPod::read(pod.json().get())?;
    let (namespace, tag) = (Namespace::parse(&pod.key.namespace).ok()?, tag?);
    let app = AppIdentity { namespace, app_id: AppId::parse(dapr_pod.app_id()).ok()? };
    Some(addresses.into_iter().map(|address| (Caller::new(app.clone(), Some(address)), tag.clone())).collect())
}

/// `GET /sidecars`: one line per sidecar, tab-separated.
pub fn router(store: Arc<ResourceStore>, tags: ImageTags) -> Router {
    let tags = Arc::new(tags);
    let answer = move || {
        let (store, tags) = (Arc::clone(&store), Arc::clone(&tags));
        async move {
            let tags = tags.read().await;
            page(&store, &tags)
        }
    };
    paced(Router::new().route("/sidecars", get(answer)))
}

fn page(store: &ResourceStore, tags: &HashMap<Caller, String>) -> String {
    let mut text = "namespace\tapp id\taddress\tversion\tconfiguration\tstreams\twaiting\tbehind\n".to_owned();
    let mut lines = 0;
    store.visit(|namespace, index, queues| {
        for (id, sidecar) in index.sidecars().iter() {
            if lines == LINES {
                return;
            }
            lines += 1;
            let streams = ApiKind::ALL.into_iter().filter(|kind| sidecar.has_stream(*kind));
            let (streams, queued) = (streams.map(ApiKind::name).collect::<Vec<_>>(), queues.waiting(sidecar));
            let address = id.address.map_or_else(|| "-".to_owned(), |address| address.to_string());
            let caller = Caller { namespace: namespace.clone(), sidecar: id.clone() };
            let version = tags.get(&caller).map_or("-", String::as_str);
            let configuration = sidecar.configuration().unwrap_or("-");
            let behind: usize = ApiKind::ALL.into_iter().map(|kind| index.lag(kind, id)).sum();
            let streams = if streams.is_empty() { "-".to_owned() } else { streams.join(",") };
            let _ = writeln!(
                text,
                "{namespace}\t{}\t{address}\t{version}\t{configuration}\t{streams}\t{queued}\t{behind}",
                id.app_id
            );
        }
    });
    if lines == LINES {
        let _ = writeln!(text, "more sidecars are left out");
    }
    text
}
