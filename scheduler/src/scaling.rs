//! Tells from the StatefulSet which replicas are wanted, and lets those that leave for good stop first.
//!
//! Kubernetes stops all pods of a StatefulSet at once if only one remains and its template changes, too. If that one
//! stopped first, its log would count the votes of the others forever, and no job would be delivered again.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use k8s_openapi::api::apps::v1::StatefulSet;
use kube::{Api, Client};
use raft::{Node, Roster, Shrinking};
use runtime::BoxError;
use runtime::args::KubeArgs;

/// Time limit for the API server.
const ANSWER_LIMIT: Duration = Duration::from_secs(2);

/// Voters are removed only if fewer replicas are wanted: an acknowledged job must survive the loss of any disk.
pub fn shrinking(kube: Option<&KubeArgs>, pod: &str) -> Shrinking {
    match kube.zip(split(pod)) {
        Some((kube, (set, _))) => Shrinking::WhenUnwanted(Arc::new(Pods { kube: kube.clone(), set: set.to_owned() })),
        None => Shrinking::WhenUnlisted,
    }
}

/// The pods of a StatefulSet.
#[derive(Debug)]
struct Pods {
    kube: KubeArgs,
    set: String,
}

impl Roster for Pods {
    fn unwanted(&self, mut names: Vec<String>) -> BoxFuture<'_, Vec<String>> {
        Box::pin(async move {
            let replicas = ask(&self.kube, &self.set).await;
            names.retain(|pod| replicas.is_some_and(|replicas| is_surplus(pod, replicas)));
            names
        })
    }
}

/// Call this before `node` stops. Returns at once if the replicas that remain are a majority, and otherwise when the
/// others have left, but at the latest after `limit`.
pub async fn let_others_leave(kube: &KubeArgs, node: &Node, limit: Duration) {
    let Some((set, ordinal)) = split(&node.member().name).filter(|_| node.status().voters > 1) else { return };
    let Some(remaining) = ask(kube, set).await.filter(|replicas| ordinal < *replicas) else { return };
    if tokio::time::timeout(limit, node.until_majority(remaining)).await.is_err() {
        tracing::warn!(remaining, "stopping before the other replicas have left, although their votes are needed");
    }
}

/// The StatefulSet of a pod, and its ordinal.
fn split(pod: &str) -> Option<(&str, usize)> {
    let (set, ordinal) = pod.rsplit_once('-')?;
    Some((set, ordinal.parse().ok()?))
}

/// A StatefulSet without replicas is only paused: all of them return with their volumes.
fn is_surplus(pod: &str, replicas: usize) -> bool {
    replicas > 0 && split(pod).is_some_and(|(_, ordinal)| ordinal >= replicas)
}

/// How many replicas a StatefulSet keeps; `None` if the API server does not say it.
async fn ask(kube: &KubeArgs, set: &str) -> Option<usize> {
    let answer = async {
        let client = runtime::kube_client_without_retries(kube, "scheduler").await?;
        Ok::<_, BoxError>(replicas(client, set).await?)
    };
    let answer = tokio::time::timeout(ANSWER_LIMIT, answer).await.map_err(BoxError::from).flatten();
    answer.inspect_err(|error| tracing::warn!(%error, "cannot read how many replicas remain")).ok()
}

async fn replicas(client: Client, set: &str) -> Result<usize, kube::Error> {
    let scale = Api::<StatefulSet>::default_namespaced(client).get_scale(set).await?;
    // The API server omits a 0.
    let replicas = scale.spec.and_then(|spec| spec.replicas).unwrap_or_default();
    Ok(usize::try_from(replicas).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use testkit::api_server::ApiServer;

    use super::*;

    #[tokio::test]
    async fn the_first_pods_of_a_statefulset_remain() {
        let server = ApiServer::new();
        server.serve("/apis/apps/v1", "statefulsets");
        let scale = |spec| json!({ "apiVersion": "autoscaling/v1", "kind": "Scale", "spec": spec });
        server.put("statefulsets", "default", "some", &scale(json!({ "replicas": 3 })));
        server.put("statefulsets", "default", "none", &scale(json!({})));
        for (set, expected) in [("some", 3), ("none", 0)] {
            assert_eq!(replicas(server.client(), set).await.expect("an answer"), expected, "{set}");
        }
        assert!(replicas(server.client(), "missing").await.is_err());
        assert_eq!(["some-0", "some-2", "some-3", "other"].map(|pod| is_surplus(pod, 3)), [false, false, true, false]);
        assert!(!is_surplus("none-1", 0));
    }
}
