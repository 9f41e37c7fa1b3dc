//! Tells a pod that will never be ready from one that is only slow, so that nobody waits for it or tries again.

use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Error, Result};
use k8s_openapi::api::core::v1::{ContainerStatus, Pod};
use kube::ResourceExt;
use kube::core::ObjectList;
use programs::command::logged_while;
use programs::progress::say;
use programs::retry::Permanent;

use crate::Cluster;
use crate::kind::loaded_images;
use crate::pods::{container_statuses, is_ready};

const LOOK_EVERY: Duration = Duration::from_secs(20);
const LACKS_IMAGE: [&str; 4] = ["ErrImageNeverPull", "ErrImagePull", "ImagePullBackOff", "InvalidImageName"];
/// A program may exit a few times until the services that it needs have started.
const RESTARTS: i32 = 3;
/// A container ends so if the kubelet stops it, as after a probe that took too long.
const STOPPED: [i32; 3] = [0, 137, 143];

/// Returns why the pod will never be ready.
fn cause(pod: &Pod) -> Option<String> {
    container_statuses(pod).filter(|_| pod.metadata.deletion_timestamp.is_none()).find_map(|container| {
        let (name, state) = (format!("{} in pod {}", container.name, pod.name_any()), container.state.as_ref()?);
        if let Some(reason) = why_no_image(container) {
            return Some(format!("{name} lacks its image {} ({reason})", container.image));
        }
        let end = container.last_state.as_ref()?.terminated.as_ref();
        let end = end.filter(|_| state.running.is_none() && container.restart_count >= RESTARTS)?;
        match (end.reason.as_deref(), end.exit_code) {
            (Some("OOMKilled"), _) => Some(format!("{name} keeps running out of memory")),
            (_, code) => (!STOPPED.contains(&code)).then(|| format!("{name} keeps exiting with code {code}")),
        }
    })
}

fn why_no_image(container: &ContainerStatus) -> Option<&str> {
    container.state.as_ref()?.waiting.as_ref()?.reason.as_deref().filter(|reason| LACKS_IMAGE.contains(reason))
}

fn pods(cluster: &Cluster, namespace: &str) -> Result<Vec<Pod>> {
    let list = cluster.kubectl(&["get", "--raw", &format!("/api/v1/namespaces/{namespace}/pods?timeout=20s")])?;
    Ok(serde_json::from_str::<ObjectList<Pod>>(&list)?.items)
}

/// Fails for good, with the end of its log, if a pod of the namespace is stuck.
pub fn ensure_none(cluster: &Cluster, namespace: &str) -> Result<()> {
    pods(cluster, namespace)?.iter().try_for_each(|pod| ensure_not_stuck(cluster, namespace, pod))
}

fn ensure_not_stuck(cluster: &Cluster, namespace: &str, pod: &Pod) -> Result<()> {
    let Some(cause) = cause(pod) else { return Ok(()) };
    for container in container_statuses(pod).filter(|container| why_no_image(container).is_some()) {
        loaded_images::mark_lost(cluster.state(), &container.image)?;
    }
    let log = cluster.kubectl(&["logs", "--namespace", namespace, &pod.name_any(), "--all-containers", "--tail=10"]);
    Err(Error::msg(Permanent(cause + &log.map(|log| format!("; its log ends with:\n{log}")).unwrap_or_default())))
}

/// Deletes the pods that an earlier run has left stuck. Their controllers create them again with the current images.
pub fn delete(cluster: &Cluster, namespace: &str) -> Result<()> {
    for pod in pods(cluster, namespace)?.iter().filter(|pod| cause(pod).is_some()) {
        cluster.kubectl(&["delete", "pod", "--namespace", namespace, &pod.name_any(), "--ignore-not-found"])?;
    }
    Ok(())
}

/// Runs a command that waits for pods of the namespace, and regularly prints those that are not ready.
///
/// Ends it if a pod is stuck at three looks in a row. Before that, the command may still replace that pod.
pub fn run_unless_stuck(command: &mut Command, cluster: &Cluster, namespace: &str) -> Result<()> {
    let (log, mut looked, mut strikes) =
        (cluster.state().folder("logs")?.join(format!("{namespace}.log")), Instant::now(), 0);
    logged_while(command, &log, || {
        if looked.elapsed() < LOOK_EVERY {
            return Ok(());
        }
        // The command itself reports an API server that does not answer.
        let mut unready = pods(cluster, namespace).unwrap_or_default();
        unready.retain(|pod| !is_ready(pod));
        if !unready.is_empty() {
            say(format!("waiting for {}", unready.iter().map(Pod::name_any).collect::<Vec<_>>().join(", ")));
        }
        let stuck = unready.iter().find(|pod| cause(pod).is_some());
        (looked, strikes) = (Instant::now(), stuck.map_or(0, |_| strikes + 1));
        stuck.filter(|_| strikes >= 3).map_or(Ok(()), |pod| ensure_not_stuck(cluster, namespace, pod))
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_missing_image_and_repeated_exits_are_causes_but_slowness_is_none() {
        let of = |reason: &str, restarts: i32, code: i32| {
            let status = json!({
                "name": "c", "ready": false, "image": "i", "imageID": "", "restartCount": restarts,
                "state": { "waiting": { "reason": reason } },
                "lastState": { "terminated": { "exitCode": code, "reason": reason } },
            });
            let pod = json!({ "metadata": { "name": "p" }, "status": { "containerStatuses": [status] } });
            cause(&serde_json::from_value(pod).unwrap())
        };
        assert_eq!(of("ErrImagePull", 0, 0).unwrap(), "c in pod p lacks its image i (ErrImagePull)");
        assert_eq!(of("CrashLoopBackOff", 3, 2).unwrap(), "c in pod p keeps exiting with code 2");
        assert_eq!(of("OOMKilled", 3, 137).unwrap(), "c in pod p keeps running out of memory");
        assert_eq!(
            [of("ContainerCreating", 0, 0), of("CrashLoopBackOff", 2, 2), of("CrashLoopBackOff", 9, 137)],
            [None, None, None]
        );
    }
}
