//! Decides in place of Kubernetes when the pods of a StatefulSet are replaced.

use std::sync::Once;

use anyhow::{Context as _, Result};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{DeleteParams, ListParams, Patch, PatchParams, Preconditions};
use kube::{Api, Client, ResourceExt as _};
use serde_json::{Value, json};

use super::requests::{deleted, wait_until};
use super::rollout::{REVISION, Rollout};

/// Annotation with the update strategy that the set had before it was held. The chart reads it, too.
const STRATEGY: &str = "dapr.io/update-strategy";
const KEEP: &str = "helm.sh/resource-policy";
/// Tells the hook's [`KEEP`] from that of a user.
const KEPT: &str = "dapr.io/kept";

pub struct Set {
    name: &'static str,
    sets: Api<StatefulSet>,
    pods: Api<Pod>,
    told_wait: Once,
}

impl Set {
    pub fn new(client: &Client, namespace: &str, name: &'static str) -> Self {
        Self {
            name,
            told_wait: Once::new(),
            sets: Api::namespaced(client.clone(), namespace),
            pods: Api::namespaced(client.clone(), namespace),
        }
    }

    pub async fn exists(&self) -> Result<bool> {
        Ok(self.find().await?.is_some())
    }

    pub async fn is_held(&self) -> Result<bool> {
        Ok(self.get().await?.annotations().contains_key(STRATEGY))
    }

    pub async fn is_kept(&self) -> Result<bool> {
        Ok(self.get().await?.annotations().contains_key(KEPT))
    }

    pub fn tell_wait(&self) {
        self.told_wait.call_once(|| println!("waiting until the new pods of {} are ready", self.name));
    }

    pub async fn has_pods_with(&self, label: &str) -> Result<bool> {
        Ok(self.list_pods().await?.iter().any(|pod| pod.labels().contains_key(label)))
    }

    /// Keeps the pods when the template changes. A set that its owner updates by hand stays as it is.
    pub async fn hold(&self) -> Result<()> {
        let strategy = self.get().await?.spec.and_then(|spec| spec.update_strategy).unwrap_or_default();
        if strategy.type_.as_deref() == Some("OnDelete") {
            return Ok(());
        }
        println!("keeping the pods of {} until the second step", self.name);
        self.patch(json!({
            "metadata": { "annotations": { STRATEGY: serde_json::to_string(&strategy)? } },
            "spec": { "updateStrategy": { "type": "OnDelete", "rollingUpdate": null } },
        }))
        .await
    }

    /// Undoes [`Set::hold`]. If the set was not held, waits until Kubernetes has replaced its pods.
    pub async fn release(&self) -> Result<()> {
        let set = self.get().await?;
        let kind = set.spec.as_ref().and_then(|spec| spec.update_strategy.as_ref()?.type_.as_deref());
        let Some(strategy) = set.annotations().get(STRATEGY) else {
            return if kind == Some("OnDelete") { Ok(()) } else { self.wait_for_rollout().await };
        };
        let strategy: Value =
            serde_json::from_str(strategy).with_context(|| format!("read annotation {STRATEGY} of {}", self.name))?;
        self.patch(json!({ "metadata": { "annotations": { STRATEGY: null } }, "spec": { "updateStrategy": strategy } }))
            .await
    }

    /// Keeps Helm from deleting the set.
    pub async fn keep(&self) -> Result<()> {
        println!("keeping {} until the second step", self.name);
        self.patch(json!({ "metadata": { "annotations": { KEEP: "keep", KEPT: "true" } } })).await
    }

    /// Undoes [`Set::keep`].
    pub async fn leave_to_helm(&self) -> Result<()> {
        self.patch(json!({ "metadata": { "annotations": { KEEP: null, KEPT: null } } })).await
    }

    /// Whether the template has this argument.
    pub async fn has_argument(&self, argument: &str) -> Result<bool> {
        let pod = self.get().await?.spec.and_then(|spec| spec.template.spec).unwrap_or_default();
        Ok(pod.containers.iter().flat_map(|container| &container.args).flatten().any(|found| found == argument))
    }

    pub async fn delete(&self) -> Result<()> {
        println!("deleting {}", self.name);
        // The garbage collector would give them their whole grace period, which the kubelet does not shorten later.
        for pod in self.list_pods().await? {
            self.delete_pod(&pod, together()).await?;
        }
        let answer = self.sets.delete(self.name, &DeleteParams::background()).await;
        deleted(answer).with_context(|| format!("delete StatefulSet {}", self.name))?;
        wait_until("its pods have ended", async || Ok(self.list_pods().await?.is_empty())).await
    }

    /// Replaces a pod while the others serve.
    pub async fn replace_one(&self, pod: &Pod) -> Result<()> {
        println!("replacing {} first", pod.name_any());
        self.delete_pod(pod, DeleteParams::default()).await
    }

    /// Replaces the outdated pods, as long as the template stays that of `rollout`.
    pub async fn replace_together(&self, rollout: &Rollout) -> Result<()> {
        for pod in &rollout.outdated {
            if !self.still_wants(rollout).await? {
                break;
            }
            println!("replacing {}", pod.name_any());
            self.delete_pod(pod, together()).await?;
        }
        Ok(())
    }

    /// Never deletes its successor, which has the same name.
    async fn delete_pod(&self, pod: &Pod, how: DeleteParams) -> Result<()> {
        let (name, how) = (pod.name_any(), how.preconditions(Preconditions { uid: pod.uid(), resource_version: None }));
        deleted(self.pods.delete(&name, &how).await).with_context(|| format!("delete pod {name}"))
    }

    pub async fn wait_for_rollout(&self) -> Result<()> {
        let what = format!("all pods of {} are new and ready", self.name);
        wait_until(&what, async || Ok(self.rollout().await?.is_done())).await
    }

    pub async fn still_wants(&self, rollout: &Rollout) -> Result<bool> {
        Ok(revision(&self.get().await?) == Some(rollout.revision.as_str()))
    }

    /// The set is read last, so that no pod is of a later template.
    pub async fn rollout(&self) -> Result<Rollout> {
        loop {
            let (pods, set) = (self.list_pods().await?, self.get().await?);
            if let Some(revision) = revision(&set) {
                let wanted = set.spec.as_ref().and_then(|spec| spec.replicas).unwrap_or(1);
                return Ok(Rollout::new(revision.into(), pods, wanted.try_into()?));
            }
            let what = format!("Kubernetes has seen the template of {}", self.name);
            wait_until(&what, async || Ok(revision(&self.get().await?).is_some())).await?;
        }
    }

    async fn list_pods(&self) -> Result<Vec<Pod>> {
        let selected = ListParams::default().labels(&format!("app={},{REVISION}", self.name));
        Ok(self.pods.list(&selected).await.with_context(|| format!("list the pods of {}", self.name))?.items)
    }

    async fn find(&self) -> Result<Option<StatefulSet>> {
        self.sets.get_opt(self.name).await.with_context(|| format!("read StatefulSet {}", self.name))
    }

    async fn get(&self) -> Result<StatefulSet> {
        self.find().await?.with_context(|| format!("StatefulSet {} does not exist; check --namespace", self.name))
    }

    async fn patch(&self, patch: Value) -> Result<()> {
        let answer = self.sets.patch(self.name, &PatchParams::default(), &Patch::Merge(patch)).await;
        answer.map(drop).with_context(|| format!("change StatefulSet {}", self.name))
    }
}

/// The revision of the template; `None` until Kubernetes has seen that.
fn revision(set: &StatefulSet) -> Option<&str> {
    let status = set.status.as_ref().filter(|status| status.observed_generation >= set.metadata.generation)?;
    status.update_revision.as_deref()
}

/// Replicas that stop together would wait in vain to hand their leadership over. They lose nothing if they are killed.
fn together() -> DeleteParams {
    DeleteParams::default().grace_period(2)
}
