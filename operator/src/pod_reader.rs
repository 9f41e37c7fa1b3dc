//! Fetches full pods from the API server when the operator's watch, which has only their metadata, is not enough: to
//! learn a sidecar's version, flags or readiness, and for an app whose pods the watch has not delivered yet.

use std::sync::Arc;
use std::time::Duration;

use client_limits::{InUse, KeyedSemaphores};
use identity::Namespace;
use informer::{Collection, list};
use k8s_openapi::api::core::v1::Pod;
use kube::Client;
use kube::api::ApiResource;
use literals::names::is_subdomain;
use parking_lot::Mutex;
use runtime::log_limiter::{LogLimiter, cut};
use tokio::time::timeout;

use crate::core::distribution::app_pod::AppPod;
use crate::core::distribution::sidecar_version;
use crate::core::encoding::object::{AppIdentity, ObjectKey};
use crate::core::eviction::watchdog::INJECTED;
use crate::dynamic_resource::dynamic_api;
use crate::raw_object::RawObject;

/// Field selector that excludes finished pods. They run no sidecar, but may stay for weeks, and may name another
/// Configuration than the running pods do.
pub const NOT_ENDED: &str = "status.phase!=Succeeded,status.phase!=Failed";
/// Timeout of one lookup, including its wait for a slot. A sidecar waits 5 s for its reply, which may need two lookups.
const TIMEOUT: Duration = Duration::from_secs(2);
/// Max requests in flight for one namespace. The API server queues all requests of the operator together, so one
/// namespace could otherwise delay all others.
const AT_ONCE_OF_NAMESPACE: usize = 8;
/// Pods in one page of a list. It is small, because each page holds full pods in memory.
const PAGE: u32 = 100;
/// Max length of a label's value in Kubernetes. No pod can be labelled with a longer app id.
const LABEL_LIMIT: usize = 63;

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the pods of this app cannot be read from the API server")]
pub struct PodsUnreadable;

/// Which pods of an app are read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Search {
    /// Pods with an injected sidecar. The injector labels them with their app id, so listing them is cheap.
    Injected,
    /// Pods without the injector's label, which may bring their own `daprd`. Finding them takes a list of all such pods
    /// in the namespace.
    NotInjected,
}

#[derive(Clone)]
pub struct PodReader {
    client: Option<Client>,
    shared: Arc<Shared>,
}

struct Shared {
    /// Limits the requests of each namespace.
    slots: KeyedSemaphores<Namespace>,
    lists: InUse<(AppIdentity, Search), AppLists>,
    log: LogLimiter<Namespace>,
}

/// Coalesces the lists of one app's pods. Only one list runs at a time, and all callers that arrive meanwhile share the
/// next one. So no caller gets a result that is older than its call.
#[derive(Default)]
struct AppLists {
    /// Number of lists that have been started.
    begun: Mutex<u64>,
    /// The last result, with the value of `begun` for its list. The lock is held while a list runs.
    last: tokio::sync::Mutex<Option<(u64, Arc<[AppPod]>)>>,
}

impl PodReader {
    /// Creates a reader. If `client` is `None`, every lookup fails.
    pub fn new(client: Option<Client>) -> Self {
        let slots = KeyedSemaphores::new(AT_ONCE_OF_NAMESPACE);
        let shared = Shared { slots, lists: InUse::default(), log: LogLimiter::strict() };
        Self { client, shared: Arc::new(shared) }
    }

    /// Whether the pod's sidecar may be daprd 1.16, which needs its own form of a Configuration
    /// (docs/compatibility/operator.md#configurations-for-116). True also if the version cannot be determined.
    pub async fn may_be_1_16(&self, pod: &ObjectKey, user_agent: &str) -> bool {
        let tag = timeout(TIMEOUT, self.get(pod)).await.ok().flatten().and_then(|found| found.tag);
        sidecar_version::is_1_16(tag.as_deref(), user_agent).unwrap_or_else(|| {
            if let Some(left_out) = self.shared.log.next(pod.namespace.clone()) {
                tracing::warn!(
                    namespace = %pod.namespace, pod = cut(&pod.name), user_agent = cut(user_agent), left_out,
                    "version of daprd is unknown: its Configuration is sent without OTel headers and timeout, as \
                     1.16 needs it; give the daprd image a version as tag"
                );
            }
            true
        })
    }

    async fn get(&self, pod: &ObjectKey) -> Option<AppPod> {
        let client = self.client.clone().filter(|_| is_subdomain(&pod.name))?;
        let slots = self.shared.slots.of(pod.namespace.clone());
        let _slot = slots.acquire().await;
        let api = dynamic_api::<RawObject>(client, &ApiResource::erase::<Pod>(&()), Some(pod.namespace.as_str()));
        let found = api.get_opt(&pod.name).await.unwrap_or_else(|error| {
            tracing::debug!(%pod, error = &error as &dyn std::error::Error, "pod could not be read");
            None
        });
        AppPod::read(found?.json())
    }

    /// Lists the app's pods that have not finished. The result comes from a list that started after this call.
    pub async fn of_app(&self, app: &AppIdentity, search: Search) -> Result<Arc<[AppPod]>, PodsUnreadable> {
        let client = self.client.as_ref().ok_or(PodsUnreadable)?;
        if search == Search::Injected && app.app_id.as_str().len() > LABEL_LIMIT {
            return Ok(Arc::default());
        }
        let listed = timeout(TIMEOUT, self.next_list(client, app, search)).await;
        listed.unwrap_or_else(|elapsed| Err(elapsed.to_string())).map_err(|error| {
            if let Some(left_out) = self.shared.log.next(app.namespace.clone()) {
                let AppIdentity { namespace, app_id } = app;
                tracing::warn!(%namespace, %app_id, error, left_out, "pods of an app cannot be read");
            }
            PodsUnreadable
        })
    }

    /// Lists the app's injected pods, or else those that bring their own `daprd`.
    pub async fn any_of_app(&self, app: &AppIdentity) -> Result<Arc<[AppPod]>, PodsUnreadable> {
        let pods = self.of_app(app, Search::Injected).await?;
        if pods.is_empty() { self.of_app(app, Search::NotInjected).await } else { Ok(pods) }
    }

    async fn next_list(&self, client: &Client, app: &AppIdentity, search: Search) -> Result<Arc<[AppPod]>, String> {
        let lists = self.shared.lists.get_or((app.clone(), search), AppLists::default);
        let too_old = *lists.begun.lock();
        let mut last = lists.last.lock().await;
        if let Some((_, pods)) = last.as_ref().filter(|(number, _)| *number > too_old) {
            return Ok(Arc::clone(pods));
        }
        let slots = self.shared.slots.of(app.namespace.clone());
        let _slot = slots.acquire().await;
        *lists.begun.lock() += 1;
        let pods = all_pods(Some(&app.namespace)).with_labels(&match search {
            Search::Injected => format!("dapr.io/app-id={}", app.app_id),
            Search::NotInjected => format!("!{INJECTED}"),
        });
        let is_of_app = |pod: &AppPod| pod.dapr_pod.app_id() == app.app_id.as_str();
        let listed = list(client, &pods, |pod| AppPod::read(pod.json().get()).filter(is_of_app)).await;
        let pods: Arc<[AppPod]> = listed.map_err(|error| error.to_string())?.into();
        *last = Some((*lists.begun.lock(), Arc::clone(&pods)));
        Ok(pods)
    }
}

/// Describes a paginated list of the full pods that have not finished, in `namespace`, or in all namespaces if that is
/// `None`.
pub fn all_pods(namespace: Option<&Namespace>) -> Collection {
    let pods = Collection::new(&ApiResource::erase::<Pod>(&())).with_fields(NOT_ENDED).page_of(PAGE);
    pods.in_namespace(namespace.map(Namespace::as_str))
}

#[cfg(test)]
mod tests {
    use futures::future::join_all;
    use testkit::api_server::{ApiServer, Fault};

    use super::*;

    fn pod(namespace: &str, name: &str) -> ObjectKey {
        ObjectKey { namespace: Namespace::parse(namespace).unwrap(), name: name.to_owned() }
    }

    #[tokio::test(start_paused = true)]
    async fn few_pods_of_a_namespace_are_read_at_once_and_those_of_others_beside_them() {
        let server = ApiServer::new();
        server.serve("/api/v1", "pods");
        server.fail(|request| request.path.contains("/greedy/").then_some(Fault::Silence));
        let reader = PodReader::new(Some(server.client()));
        let pods: Vec<ObjectKey> = (0..100).map(|number| pod("greedy", &format!("p{number}"))).collect();
        let greedy = join_all(pods.iter().map(|pod| reader.may_be_1_16(pod, "")));
        let other = async {
            reader.may_be_1_16(&pod("other", "p"), "").await;
            tokio::time::sleep(TIMEOUT / 2).await;
            server.asked().len()
        };
        let (_, requests) = tokio::join!(greedy, other);
        assert_eq!(requests, AT_ONCE_OF_NAMESPACE + 1);
    }

    #[tokio::test(start_paused = true)]
    async fn the_sidecars_of_an_app_share_lists_of_its_pods_but_get_no_earlier_one() {
        let server = ApiServer::new();
        server.serve("/api/v1", "pods");
        let reader = PodReader::new(Some(server.client()));
        let app = AppIdentity { namespace: pod("shop", "").namespace, app_id: identity::AppId::parse("cart").unwrap() };
        let listed = join_all((0..100).map(|_| reader.of_app(&app, Search::Injected))).await;
        assert!(listed.iter().all(Result::is_ok));
        assert_eq!(server.asked().len(), 2, "99 asked after the first list had begun");
    }

    #[tokio::test]
    async fn a_name_that_no_pod_can_have_is_not_requested() {
        let server = ApiServer::new();
        let reader = PodReader::new(Some(server.client()));
        for name in ["../../other/pods/p", "p?x=y", "p/log"] {
            reader.may_be_1_16(&pod("fuse", name), "").await;
        }
        assert!(server.asked().is_empty());
    }
}
