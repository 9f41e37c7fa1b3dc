//! Decides in place of Kubernetes when the pods of a StatefulSet are replaced.

use anyhow::{Context as _, Result};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{DeleteParams, ListParams, Patch, PatchParams};
use kube::{Api, Client, ResourceExt as _};
use serde_json::{Value, json};

use super::requests::{deleted, wait_until};

/// Annotation with the update strategy that the set had before it was held. The chart reads it, too.
const STRATEGY: &str = "dapr.io/update-strategy";
/// Label of a pod with the revision of its template.
pub const REVISION: &str = "controller-revision-hash";

pub struct Set {
    name: &'static str,
    sets: Api<StatefulSet>,
    pods: Api<Pod>,
}

pub struct Rollout {
    /// Revision of the template.
    pub revision: String,
    /// Names of the pods of other revisions, in order.
    pub outdated: Vec<String>,
    /// Number of the pods of this revision.
    pub current: usize,
    /// Number of those that are ready.
    pub ready: usize,
    wanted: usize,
}

impl Set {
    pub fn new(client: &Client, namespace: &str, name: &'static str) -> Self {
        Self {
            name,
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

    /// Undoes [`Set::hold`] when the new pods are ready.
    pub async fn release(&self) -> Result<()> {
        let set = self.get().await?;
        let kind = set.spec.as_ref().and_then(|spec| spec.update_strategy.as_ref()?.type_.as_deref());
        let Some(strategy) = set.annotations().get(STRATEGY) else {
            return if kind == Some("OnDelete") { Ok(()) } else { self.wait_for_rollout().await };
        };
        let strategy: Value =
            serde_json::from_str(strategy).with_context(|| format!("read annotation {STRATEGY} of {}", self.name))?;
        self.wait_for_rollout().await?;
        self.patch(json!({ "metadata": { "annotations": { STRATEGY: null } }, "spec": { "updateStrategy": strategy } }))
            .await
    }

    /// Keeps Helm from deleting the set.
    pub async fn keep(&self) -> Result<()> {
        println!("keeping {} until the second step", self.name);
        self.patch(json!({ "metadata": { "annotations": { "helm.sh/resource-policy": "keep" } } })).await
    }

    pub async fn delete(&self) -> Result<()> {
        println!("deleting {}", self.name);
        // The garbage collector would give them their whole grace period, which the kubelet does not shorten later.
        for pod in self.list_pods().await? {
            self.delete_pod(&pod.name_any(), &together()).await?;
        }
        let answer = self.sets.delete(self.name, &DeleteParams::background()).await;
        deleted(answer).with_context(|| format!("delete StatefulSet {}", self.name))?;
        wait_until("its pods have ended", async || Ok(self.list_pods().await?.is_empty())).await
    }

    /// Replaces a pod while the others serve.
    pub async fn replace_one(&self, name: Option<String>) -> Result<()> {
        self.replace(name.as_slice(), &DeleteParams::default()).await
    }

    /// Replaces all pods that still serve.
    pub async fn replace_together(&self, names: &[String]) -> Result<()> {
        self.replace(names, &together()).await
    }

    async fn replace(&self, names: &[String], how: &DeleteParams) -> Result<()> {
        for name in names {
            println!("replacing {name}");
            self.delete_pod(name, how).await?;
        }
        Ok(())
    }

    async fn delete_pod(&self, name: &str, how: &DeleteParams) -> Result<()> {
        deleted(self.pods.delete(name, how).await).with_context(|| format!("delete pod {name}"))
    }

    pub async fn wait_for_rollout(&self) -> Result<()> {
        wait_until(&format!("all pods of {} are new and ready", self.name), async || {
            let rollout = self.rollout().await?;
            Ok(rollout.outdated.is_empty() && rollout.ready >= rollout.wanted)
        })
        .await
    }

    pub async fn rollout(&self) -> Result<Rollout> {
        wait_until(&format!("Kubernetes has seen the template of {}", self.name), async || {
            let set = self.get().await?;
            Ok(set.status.and_then(|status| status.observed_generation) >= set.metadata.generation)
        })
        .await?;
        let set = self.get().await?;
        let revision = set.status.and_then(|status| status.update_revision).unwrap_or_default();
        let (current, outdated): (Vec<_>, Vec<_>) =
            self.list_pods().await?.into_iter().partition(|pod| pod.labels().get(REVISION) == Some(&revision));
        Ok(Rollout {
            revision,
            outdated: outdated.iter().map(Pod::name_any).collect(),
            current: current.len(),
            ready: current.iter().filter(|pod| is_ready(pod)).count(),
            wanted: usize::try_from(set.spec.and_then(|spec| spec.replicas).unwrap_or(1))?,
        })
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

/// Replicas that stop together would wait in vain to hand their leadership over. They lose nothing if they are killed.
fn together() -> DeleteParams {
    DeleteParams::default().grace_period(2)
}

fn is_ready(pod: &Pod) -> bool {
    let mut conditions = pod.status.iter().flat_map(|status| status.conditions.iter().flatten());
    pod.metadata.deletion_timestamp.is_none()
        && conditions.any(|condition| condition.type_ == "Ready" && condition.status == "True")
}
