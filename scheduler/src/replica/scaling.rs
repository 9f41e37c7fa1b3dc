//! Handles scaling down. It reads the desired number of replicas from the StatefulSet, and orders the shutdown so that
//! the *surplus* replicas, which will not return, leave the Raft cluster first.
//!
//! Kubernetes stops all pods at once if a StatefulSet is scaled to one replica while its template changes. If the
//! remaining replica stopped first, its log would list the others as voters forever. It could never reach a quorum, and
//! no job would be delivered again.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use k8s_openapi::api::apps::v1::StatefulSet;
use kube::{Api, Client};
use raft::{Node, Roster, Shrinking, Status};
use runtime::BoxError;
use runtime::args::KubeArgs;
use tokio::time::{Instant, sleep, timeout, timeout_at};

/// How long a stopping replica waits for the API server and for the surplus replicas. Surplus followers need up to 12 s
/// to leave, and a surplus leader as long again. The chart lets Kubernetes kill the process after 60 s.
pub const OTHERS_LEAVE_TIMEOUT: Duration = Duration::from_secs(40);
/// Timeout of one request to the API server. A replica that leaves the cluster waits equally long for its leader.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(8);
/// Pause before the API server or Raft is asked again.
const RETRY: Duration = Duration::from_millis(500);

/// Returns the policy for removing Raft voters. In Kubernetes, a voter is removed only if the StatefulSet no longer
/// wants its pod, because an acknowledged job must survive the loss of any disk. Elsewhere, it is removed once it is
/// missing from the configured members.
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
            let replicas = ask(&self.kube, &self.set, ANSWER_TIMEOUT).await;
            names.retain(|pod| replicas.is_some_and(|replicas| is_surplus(pod, replicas)));
            names
        })
    }
}

/// Delays the shutdown until the replicas that must leave first have left. Call this before `node` stops.
///
/// It first waits for the API server, without whose answer no leader removes a voter. Returns after
/// [`OTHERS_LEAVE_TIMEOUT`] at the latest.
pub async fn let_others_leave(kube: &KubeArgs, node: &Node) {
    let Some((set, _)) = split(&node.member().name).filter(|_| node.status().voters > 1) else { return };
    let began = Instant::now();
    if let Some(remaining) = ask(kube, set, OTHERS_LEAVE_TIMEOUT).await {
        wait_for_turn(node, remaining, OTHERS_LEAVE_TIMEOUT.saturating_sub(began.elapsed())).await;
    }
}

/// Waits until this replica may stop, for at most `limit`. `remaining` is the number of replicas that the StatefulSet
/// keeps.
///
/// Surplus followers stop first, and then the leader. A replica that is not surplus also waits until the remaining
/// replicas are a majority of the voters.
pub async fn wait_for_turn(node: &Node, remaining: usize, limit: Duration) {
    if remaining == 0 {
        return;
    }
    let (name, began) = (&node.member().name, Instant::now());
    let must_stay = |now: Status| removes_others(name, now.leader.as_deref(), now.voters, remaining);
    // Wait for only half of the time, because a follower may have failed. The other half is left for the next leader to
    // remove it.
    while must_stay(node.status()) && began.elapsed() < limit / 2 {
        sleep(RETRY).await;
    }
    if !is_surplus(name, remaining) && timeout_at(began + limit, node.until_majority(remaining)).await.is_err() {
        tracing::warn!(
            remaining,
            "stopping before the scale-down has finished: the remaining replicas are not yet a quorum"
        );
    }
}

/// Whether this replica must keep running because surplus followers have yet to leave, and it is the leader or no
/// leader is known. The leader removes them, and tells sidecars to disconnect from them.
///
/// After a leadership transfer, the surplus replicas could also commit entries that a remaining replica lacks. That
/// replica could then win no election, and terminating replicas start none.
fn removes_others(name: &str, leader: Option<&str>, voters: usize, remaining: usize) -> bool {
    leader.is_none_or(|leader| leader == name) && voters > remaining + usize::from(is_surplus(name, remaining))
}

/// Splits a pod name such as `dapr-scheduler-server-2` into the name of its StatefulSet and its ordinal.
fn split(pod: &str) -> Option<(&str, usize)> {
    let (set, ordinal) = pod.rsplit_once('-')?;
    Some((set, ordinal.parse().ok()?))
}

/// Whether `pod` leaves for good when its StatefulSet has this many `replicas`. Scaling to zero only pauses the
/// cluster: all pods return later with their volumes.
fn is_surplus(pod: &str, replicas: usize) -> bool {
    replicas > 0 && split(pod).is_some_and(|(_, ordinal)| ordinal >= replicas)
}

/// Returns the desired number of replicas of the StatefulSet `set`. `None` if the API server refuses, or does not
/// answer within `limit`.
async fn ask(kube: &KubeArgs, set: &str, limit: Duration) -> Option<usize> {
    let answer = async {
        let client = runtime::kube_client_without_retries(kube, "scheduler").await?;
        Ok::<_, BoxError>(replicas(client, set).await?)
    };
    let answer = timeout(limit, answer).await.map_err(BoxError::from).flatten();
    answer.inspect_err(|error| tracing::warn!(%error, "cannot read how many replicas remain")).ok()
}

/// Reads the scale of a StatefulSet, and retries until the API server answers or refuses for good. Retries matter
/// because the API server is busiest during an upgrade.
async fn replicas(client: Client, set: &str) -> Result<usize, kube::Error> {
    let sets = Api::<StatefulSet>::default_namespaced(client);
    let scale = loop {
        match timeout(ANSWER_TIMEOUT, sets.get_scale(set)).await {
            Ok(Ok(scale)) => break scale,
            Ok(Err(kube::Error::Api(status))) if matches!(status.code, 401 | 403 | 404) => {
                return Err(kube::Error::Api(status));
            }
            Ok(Err(error)) => tracing::info!(%error, "asking again how many replicas remain"),
            Err(_elapsed) => tracing::info!("asking again how many replicas remain: the API server has not answered"),
        }
        sleep(RETRY).await;
    };
    // The API server omits the field if it is 0.
    let replicas = scale.spec.and_then(|spec| spec.replicas).unwrap_or_default();
    Ok(usize::try_from(replicas).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use testkit::api_server::{ApiServer, Fault};

    use super::*;

    #[test]
    fn a_leader_stays_until_the_surplus_followers_have_left() {
        let stays = |name, voters, remaining| removes_others(name, Some(name), voters, remaining);
        assert!(stays("some-4", 3, 1) && stays("some-4", 5, 3) && stays("some-2", 4, 3));
        assert!(!stays("some-4", 2, 1) && !stays("some-4", 4, 3) && !stays("some-2", 3, 3) && !stays("some-2", 3, 5));
        assert!(removes_others("some-4", None, 5, 1) && !removes_others("some-4", Some("some-3"), 5, 1));
    }

    #[tokio::test(start_paused = true)]
    async fn a_busy_api_server_is_asked_again() {
        let server = ApiServer::new();
        server.serve("/apis/apps/v1", "statefulsets");
        let scale = json!({ "apiVersion": "autoscaling/v1", "kind": "Scale", "spec": { "replicas": 1 } });
        server.put("statefulsets", "default", "some", &scale);
        let faults = [Fault::HangUp, Fault::Silence, Fault::Status(503), Fault::TooManyRequests(1)];
        let faults = parking_lot::Mutex::new(faults.into_iter());
        let client = server.faulty_client(move |_| faults.lock().next());
        assert_eq!(replicas(client, "some").await.expect("an answer"), 1);
    }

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
