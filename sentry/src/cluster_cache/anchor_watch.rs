//! Finds the pods that do not trust the new root of a root rotation. Manually injected sidecars and upstream's
//! scheduler have no label to select them by, so this watches all pods of the cluster. It therefore runs only during a
//! rotation.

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
/// How long [`AnchorWatch::start`] waits for the initial list of pods. Until that list arrives, pods cannot be counted.
const FIRST_LIST_TIMEOUT: Duration = Duration::from_secs(10);

/// Pods that do not trust the new root.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct OldAnchorPods {
    pub count: usize,
    /// `namespace/name` of the first few of these pods, for messages.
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

    /// The pods that do not trust `root`, according to the cache. `None` until the initial list has succeeded.
    pub fn pods_without(&self, root: NewRoot) -> Option<OldAnchorPods> {
        self.pods.all(|pods| {
            let found = pods.filter(|(_, anchors)| anchors.lack(root));
            OldAnchorPods::of(found.map(|((namespace, name), _)| format!("{namespace}/{name}")))
        })
    }

    /// The pods that do not trust `root`, from a fresh list request to the API server. A pod that cannot be parsed
    /// counts as one of them.
    pub async fn list_pods_without(&self, root: NewRoot) -> Result<OldAnchorPods, ListError> {
        let name = |object: &Object<'_>| {
            let lacks = |pod: PodObject| pod.anchors().is_some_and(|anchors| anchors.lack(root));
            read(object).is_none_or(lacks).then(|| format!("{}/{}", object.key.namespace, object.key.name))
        };
        Ok(OldAnchorPods::of(list(&self.client, &all_pods(), name).await?.into_iter()))
    }
}
