//! Applications that call each other, one for each supported sidecar. A test can start several generations, for example
//! before and during a change.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster::access::Access;
use cluster::manifests::{apply, objects};
use cluster::pods::{is_ready_with_sidecar, restarts, sidecar_image};
use cluster::wait_for;
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{Api, DeleteParams, ListParams};
use programs::modules::e2e_folder;
use programs::progress::say;
use programs::upstream::{Release, V1_16, V1_17, V1_18};
use serde_json::{Value, json};

use crate::traffic::calls::Caller;
use crate::trial::Sidecar;
use quickstart::applications::{NAMESPACE, port_of};

/// Releases whose sidecars the control plane supports.
pub const RELEASES: [&Release; 3] = [&V1_16, &V1_17, &V1_18];

const READY: Duration = Duration::from_mins(3);
const GONE: Duration = Duration::from_mins(2);

/// An application with one pod.
#[derive(Debug, Clone)]
pub struct GroupMember {
    /// App id, name of the Deployment, and value of the label `app`.
    pub app: String,
    pub release: &'static Release,
}

/// Returns one member for each release.
pub fn generation(name: &str) -> Vec<GroupMember> {
    let member = |release: &'static Release| {
        let short: String = release.version.split('.').take(2).collect();
        GroupMember { app: format!("group-{name}-{short}"), release }
    };
    RELEASES.map(member).into()
}

/// Creates the members, and waits until each is ready and has its sidecar.
pub async fn deploy(access: &Access, members: &[GroupMember]) -> Result<()> {
    for member in members {
        apply(access, member.deployment()?).await?;
    }
    for member in members {
        wait_for(&format!("{} is ready", member.app), READY, async || {
            Ok(member.pod(access).await?.filter(is_ready_with_sidecar))
        })
        .await?;
    }
    Ok(())
}

/// Deletes the members, and waits until their pods have ended.
pub async fn remove(access: &Access, members: &[GroupMember]) -> Result<()> {
    let deployments = Api::<Deployment>::namespaced(access.client(), NAMESPACE);
    for member in members {
        if deployments.get_opt(&member.app).await?.is_some() {
            deployments.delete(&member.app, &DeleteParams::default()).await?;
        }
    }
    let pods = Api::<Pod>::namespaced(access.client(), NAMESPACE);
    for member in members {
        let labels = ListParams::default().labels(&format!("app={}", member.app));
        wait_for(&format!("{} is gone", member.app), GONE, async || {
            Ok(pods.list(&labels).await?.items.is_empty().then_some(()))
        })
        .await?;
    }
    Ok(())
}

/// Each caller calls every other application once. Returns the number of calls.
pub async fn call_each_other(access: &Access, callers: &[GroupMember], called: &[GroupMember]) -> Result<usize> {
    let mut calls = 0;
    for caller in callers {
        let pod = caller.ready_pod(access).await?;
        for other in called.iter().filter(|other| other.app != caller.app) {
            let answer = access.ask(port_of(&pod), "POST", &format!("/call/{}", other.app), None).await?;
            ensure!(answer.status == 200, "{} called {}: {}", caller.app, other.app, answer.body.trim());
            calls += 1;
        }
    }
    Ok(calls)
}

impl GroupMember {
    /// The Deployment of order-processor with another name and the sidecar of the release.
    fn deployment(&self) -> Result<Value> {
        let all = objects(&e2e_folder().join("samples/manifests/30-applications.yaml"))?;
        let found = all.into_iter().find(|object| object["metadata"]["name"] == "order-processor");
        let mut object = found.context("the samples have no order-processor")?;
        let labels = json!({ "app": self.app });
        object["metadata"]["name"] = self.app.clone().into();
        object["spec"]["replicas"] = 1.into();
        object["spec"]["selector"]["matchLabels"] = labels.clone();
        let template = &mut object["spec"]["template"];
        template["metadata"]["labels"] = labels;
        let annotations = &mut template["metadata"]["annotations"];
        annotations["dapr.io/app-id"] = self.app.clone().into();
        annotations["dapr.io/sidecar-image"] = self.release.sidecar_image_name().into();
        // The test stops the sidecar through its API.
        annotations["dapr.io/sidecar-listen-addresses"] = "0.0.0.0".into();
        let env = template.pointer_mut("/spec/containers/0/env").and_then(Value::as_array_mut);
        env.context("order-processor has no environment")?.push(json!({ "name": "HOSTS_ACTORS", "value": "no" }));
        Ok(object)
    }

    /// Returns the pod that is not terminating. Fails if the pod has another sidecar.
    pub async fn pod(&self, access: &Access) -> Result<Option<Pod>> {
        let Some(pod) = access.pods(NAMESPACE, &self.app).await?.pop() else { return Ok(None) };
        let image = self.release.sidecar_image_name();
        let used = sidecar_image(&pod).unwrap_or_default();
        ensure!(used == image || used.is_empty(), "{} does not run with {image}", self.app);
        Ok(Some(pod))
    }

    async fn ready_pod(&self, access: &Access) -> Result<String> {
        let pod = self.pod(access).await?.filter(is_ready_with_sidecar);
        pod.and_then(|pod| pod.metadata.name).with_context(|| format!("{} has no ready pod", self.app))
    }

    /// Starts a steady load in its pod.
    pub async fn load(&self, access: &Access) -> Result<Caller> {
        Ok(Caller::in_pod(access.clone(), self.ready_pod(access).await?))
    }

    pub async fn restarts(&self, access: &Access) -> Result<i32> {
        Ok(restarts(&self.pod(access).await?.with_context(|| format!("{} has no pod", self.app))?))
    }

    /// Stops the process of the sidecar. The kubelet restarts it in the same pod, so with the same trust anchors.
    pub async fn restart_sidecar(&self, access: &Access) -> Result<()> {
        let (pod, before) = (self.ready_pod(access).await?, self.restarts(access).await?);
        let answer = Sidecar::new(access, NAMESPACE, &pod).ask("POST", "/v1.0/shutdown", None).await?;
        ensure!(answer.status < 300, "{} cannot stop its sidecar: {}", self.app, answer.body.trim());
        wait_for(&format!("the sidecar of {} runs again", self.app), READY, async || {
            let pod = self.pod(access).await?;
            Ok(pod.filter(|pod| restarts(pod) > before && is_ready_with_sidecar(pod)))
        })
        .await?;
        say(format!("{} is ready after a restart of its sidecar", self.app));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_is_an_order_processor_with_its_own_name_and_sidecar() {
        let members = generation("old");
        let apps: Vec<_> = members.iter().map(|member| member.app.as_str()).collect();
        assert_eq!(apps, ["group-old-116", "group-old-117", "group-old-118"]);
        let object = members[0].deployment().unwrap();
        let annotations = &object["spec"]["template"]["metadata"]["annotations"];
        assert_eq!(annotations["dapr.io/sidecar-image"], "ghcr.io/dapr/daprd:1.16.5");
        assert_eq!(object["spec"]["selector"]["matchLabels"]["app"], "group-old-116");
    }
}
