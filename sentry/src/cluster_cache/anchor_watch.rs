//! Finds the pods that do not trust a new root. Sidecars that were added by hand and upstream's scheduler have no label
//! to select them by, so this reads all pods, and exists only during a root rotation.

use std::sync::Arc;
use std::time::Duration;

use informer::{ListError, Object, list};
use kube::Client;
use runtime::CancellationToken;
use tokio::task::JoinSet;

use super::anchors::{Anchors, PodObject};
use super::cache::{Cache, all_pods, read};
use crate::core::rotation::NewRoot;

/// Largest number of names in [`OldAnchorPods`].
const NAMED_PODS: usize = 10;
/// How long the start waits for the first list. Until that arrives, pods cannot be counted.
const FIRST_LIST_TIMEOUT: Duration = Duration::from_secs(10);

/// Pods that do not trust the new root.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct OldAnchorPods {
    pub count: usize,
    /// Names of some of them.
    pub names: Vec<String>,
}

impl OldAnchorPods {
    fn of(pods: impl Iterator<Item = String>) -> Self {
        let mut found = Self::default();
        for name in pods {
            found.count += 1;
            if found.names.len() < NAMED_PODS {
                found.names.push(name);
            }
        }
        found
    }
}

/// Watches the trust anchors of all pods until it is dropped.
pub struct AnchorWatch {
    client: Client,
    pods: Arc<Cache<Anchors>>,
    _informer: JoinSet<()>,
}

impl std::fmt::Debug for AnchorWatch {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("AnchorWatch").field("is_ready", &self.pods.is_ready()).finish_non_exhaustive()
    }
}

impl AnchorWatch {
    pub async fn start(client: Client) -> Self {
        let (pods, informer) = Cache::new(&client, &all_pods());
        let (filled, mut task) = (Arc::clone(&pods), JoinSet::new());
        let keep = |object: &Object<'_>| read::<PodObject>(object)?.anchors();
        task.spawn(async move { filled.run(informer, keep, CancellationToken::new()).await });
        let _ = tokio::time::timeout(FIRST_LIST_TIMEOUT, pods.ready()).await;
        Self { client, pods, _informer: task }
    }

    /// Cached pods that do not trust `root`. `None` if pods cannot be listed.
    pub fn pods_without(&self, root: NewRoot) -> Option<OldAnchorPods> {
        self.pods.all(|pods| {
            let found = pods.filter(|(_, anchors)| anchors.lack(root));
            OldAnchorPods::of(found.map(|((namespace, name), _)| format!("{namespace}/{name}")))
        })
    }

    /// The same from the API server.
    pub async fn list_pods_without(&self, root: NewRoot) -> Result<OldAnchorPods, ListError> {
        let name = |object: &Object<'_>| {
            let lacks = |pod: PodObject| pod.anchors().is_some_and(|anchors| anchors.lack(root));
            read(object).is_none_or(lacks).then(|| format!("{}/{}", object.key.namespace, object.key.name))
        };
        Ok(OldAnchorPods::of(list(&self.client, &all_pods(), name).await?.into_iter()))
    }
}
