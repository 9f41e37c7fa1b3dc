//! Takes control of when the pods of a StatefulSet are replaced during an upgrade.
//!
//! A *held* set has the update strategy `OnDelete`, so Kubernetes keeps its pods when the template changes, and the
//! upgrade hook deletes them itself. A *kept* set has an annotation that stops Helm from deleting it.

use std::sync::Once;

use anyhow::{Context as _, Result};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{DeleteParams, ListParams, Patch, PatchParams, Preconditions};
use kube::{Api, Client, ResourceExt as _};
use serde_json::{Value, json};

use super::requests::{deleted, unless_refused, wait_until};
use super::rollout::{REVISION, Rollout};

/// Annotation that marks a set as held, and stores its previous update strategy. The chart reads it too.
const STRATEGY: &str = "dapr.io/update-strategy";
/// Annotation that stops Helm from deleting an object, if its value is `keep`.
const KEEP: &str = "helm.sh/resource-policy";
/// Annotation that marks [`KEEP`] as set by the hook, not by a user.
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

    /// Fails if the user may not change the set. It sends an empty patch as a dry run.
    pub async fn ensure_changeable(&self) -> Result<()> {
        let answer = self.sets.patch(self.name, &PatchParams::default().dry_run(), &Patch::Merge(json!({}))).await;
        answer.map(drop).with_context(|| format!("change StatefulSet {}", self.name))
    }

    pub async fn is_held(&self) -> Result<bool> {
        Ok(self.get().await?.annotations().contains_key(STRATEGY))
    }

    pub async fn is_kept(&self) -> Result<bool> {
        Ok(self.get().await?.annotations().contains_key(KEPT))
    }

    /// Prints that the hook is waiting for the new pods, but only on the first call.
    pub fn tell_wait(&self) {
        self.told_wait.call_once(|| println!("waiting until the new pods of {} are ready", self.name));
    }

    pub async fn has_pods_with(&self, label: &str) -> Result<bool> {
        Ok(self.list_pods().await?.iter().any(|pod| pod.labels().contains_key(label)))
    }

    /// Switches the set to `OnDelete`, so that its pods stay when the template changes. A set that already has that
    /// strategy, for example because its owner updates it by hand, is left unchanged.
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

    /// Undoes [`Set::hold`]. If the set was not held, waits until Kubernetes has replaced its pods, unless its owner
    /// has chosen `OnDelete`.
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

    /// Whether a container in the pod template has this command-line argument.
    pub async fn has_argument(&self, argument: &str) -> Result<bool> {
        let pod = self.get().await?.spec.and_then(|spec| spec.template.spec).unwrap_or_default();
        Ok(pod.containers.iter().flat_map(|container| &container.args).flatten().any(|found| found == argument))
    }

    pub async fn delete(&self) -> Result<()> {
        println!("deleting {}", self.name);
        // Delete the pods first, with a short grace period. The garbage collector would give them their full one, which
        // the kubelet does not shorten later.
        for pod in self.list_pods().await? {
            unless_refused("the pod gets its full grace period", self.delete_pod(&pod, together())).await?;
        }
        let answer = self.sets.delete(self.name, &DeleteParams::background()).await;
        deleted(answer).with_context(|| format!("delete StatefulSet {}", self.name))?;
        wait_until("its pods have ended", async || Ok(self.list_pods().await?.is_empty())).await
    }

    /// Deletes one pod with its normal grace period, so that Kubernetes replaces it while the others keep serving.
    pub async fn replace_one(&self, pod: &Pod) -> Result<()> {
        println!("replacing {} first", pod.name_any());
        self.delete_pod(pod, DeleteParams::default()).await
    }

    /// Deletes all outdated pods without waiting in between. Stops if the set's template no longer has the revision of
    /// `rollout`.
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

    /// Deletes exactly this pod. A precondition on its UID protects its replacement, which has the same name.
    async fn delete_pod(&self, pod: &Pod, how: DeleteParams) -> Result<()> {
        let (name, how) = (pod.name_any(), how.preconditions(Preconditions { uid: pod.uid(), resource_version: None }));
        deleted(self.pods.delete(&name, &how).await).with_context(|| format!("delete pod {name}"))
    }

    pub async fn wait_for_rollout(&self) -> Result<()> {
        let what = format!("all pods of {} are new and ready", self.name);
        wait_until(&what, async || Ok(self.rollout().await?.is_done())).await
    }

    /// Whether the set's template still has the revision of `rollout`.
    pub async fn still_wants(&self, rollout: &Rollout) -> Result<bool> {
        Ok(revision(&self.get().await?) == Some(rollout.revision.as_str()))
    }

    /// Reads the pods and the current revision of the template. The set is read after the pods, so that no pod can be
    /// newer than that revision and be mistaken for outdated.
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

/// The revision of the set's pod template. `None` until the StatefulSet controller has observed the latest change.
fn revision(set: &StatefulSet) -> Option<&str> {
    let status = set.status.as_ref().filter(|status| status.observed_generation >= set.metadata.generation)?;
    status.update_revision.as_deref()
}

/// Delete options with a grace period of 2 s, for replicas that stop together. A longer one is useless, because no
/// replica remains to transfer leadership to, and they lose nothing if they are killed.
fn together() -> DeleteParams {
    DeleteParams::default().grace_period(2)
}
