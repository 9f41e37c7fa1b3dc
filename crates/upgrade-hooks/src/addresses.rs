//! Takes the old pods of placement out of its two Services during an upgrade, while these pods still run.
//!
//! Sidecars that are connected to them stay connected. Meanwhile the name of the headless Service resolves to
//! the *stable* address, which is the ClusterIP of the other Service. That address never changes, and it refuses
//! connections at once while it has no pod, so sidecars do not wait for a timeout.

use anyhow::{Context as _, Result};
use k8s_openapi::api::core::v1::Service;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::api::{DeleteParams, Patch, PatchParams};
use kube::{Api, Client, ResourceExt as _};
use serde_json::{Value, json};

use super::requests::{MANAGER, PLACEMENT as HEADLESS, deleted, unless_refused};
use super::rollout::REVISION;

/// Name of placement's ClusterIP Service.
const STABLE: &str = "dapr-placement-server-api";
/// Name of the EndpointSlice that adds the address of [`STABLE`] to the headless Service.
const SLICE: &str = "dapr-placement-server-upgrade";
/// Annotation that the headless Service has from before the first change until the last one is undone. It tells the
/// chart that an earlier upgrade has left changes behind. The chart cannot rely on the changes themselves: Helm may
/// overwrite a selector, and the user who runs Helm may not be allowed to read [`SLICE`].
const DIVERTED: &str = "dapr.io/diverted";

pub struct Addresses {
    services: Api<Service>,
    slices: Api<EndpointSlice>,
}

impl Addresses {
    pub fn new(client: &Client, namespace: &str) -> Self {
        Self {
            services: Api::namespaced(client.clone(), namespace),
            slices: Api::namespaced(client.clone(), namespace),
        }
    }

    /// Makes the name of the headless Service also resolve to the stable address.
    ///
    /// OpenShift refuses an endpoint with the address of a Service, unless the writer may create
    /// `endpointslices/restricted`. kube-dns ignores the address, because it reads no EndpointSlices.
    pub async fn add_stable(&self) -> Result<()> {
        let (headless, stable) = (self.get(HEADLESS).await?, self.get(STABLE).await?);
        let spec = stable.spec.unwrap_or_default();
        let address = spec.cluster_ip.with_context(|| format!("Service {STABLE} has no address"))?;
        let ports: Vec<_> = spec.ports.iter().flatten().map(|it| json!({ "name": it.name, "port": it.port })).collect();
        let owner = json!({ "apiVersion": "v1", "kind": "Service", "name": HEADLESS, "uid": headless.metadata.uid });
        let labels =
            json!({ "kubernetes.io/service-name": HEADLESS, "endpointslice.kubernetes.io/managed-by": MANAGER });
        let slice = json!({
            "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice",
            "metadata": { "name": SLICE, "labels": labels, "ownerReferences": [owner] },
            "addressType": if address.contains(':') { "IPv6" } else { "IPv4" },
            "endpoints": [{ "addresses": [address], "conditions": { "ready": true } }],
            "ports": ports,
        });
        self.patch(HEADLESS, json!({ "metadata": { "annotations": { DIVERTED: "true" } } })).await?;
        let answer = self.slices.patch(SLICE, &PatchParams::apply(MANAGER).force(), &Patch::Apply(slice)).await;
        answer.map(drop).with_context(|| format!("write EndpointSlice {SLICE}"))
    }

    /// Restricts the headless Service to the pods of this revision, so that DNS stops returning the others.
    pub async fn take_out_of_dns(&self, revision: &str) -> Result<()> {
        self.patch(HEADLESS, json!({ "spec": { "selector": { REVISION: revision } } })).await.map(drop)
    }

    /// Makes the headless Service select no pods, in a way that still lets Helm change the selector afterwards.
    pub async fn take_all_out_of_dns(&self) -> Result<()> {
        self.patch_and_disown(HEADLESS, json!({ "selector": { REVISION: "none" } })).await
    }

    /// Restricts the ClusterIP Service to the pods of this revision, including those that are not ready yet.
    ///
    /// Otherwise kube-proxy would route to an old pod until after its network is gone. Unready pods are included
    /// because new pods serve a second or two before their readiness probes pass.
    pub async fn take_out_of_proxy(&self, revision: &str) -> Result<()> {
        let spec = json!({ "selector": { REVISION: revision }, "publishNotReadyAddresses": true });
        self.patch(STABLE, json!({ "spec": spec })).await.map(drop)
    }

    /// Whether the headless Service is restricted to a pod revision other than this one.
    pub async fn select_other_than(&self, revision: &str) -> Result<bool> {
        let selector = self.find(HEADLESS).await?.and_then(|service| service.spec?.selector).unwrap_or_default();
        Ok(selector.get(REVISION).is_some_and(|selected| selected != revision))
    }

    /// Undoes all changes, also those of an earlier run. Fails if the selectors cannot be restored. If the cluster
    /// refuses to remove the stable address from DNS, it only warns, because that address leads to the same pods as the
    /// headless Service.
    pub async fn restore(&self) -> Result<()> {
        self.undo(STABLE, json!({ "selector": { REVISION: null }, "publishNotReadyAddresses": null })).await?;
        self.undo(HEADLESS, json!({ "selector": { REVISION: null } })).await?;
        unless_refused("placement's temporary EndpointSlice may be left behind", self.remove_stable()).await.map(drop)
    }

    /// Undoes [`Self::add_stable`].
    async fn remove_stable(&self) -> Result<()> {
        let answer = self.slices.delete(SLICE, &DeleteParams::default()).await;
        deleted(answer).with_context(|| format!("delete EndpointSlice {SLICE}"))?;
        if self.find(HEADLESS).await?.is_some_and(|service| service.annotations().contains_key(DIVERTED)) {
            self.patch(HEADLESS, json!({ "metadata": { "annotations": { DIVERTED: null } } })).await?;
        }
        Ok(())
    }

    async fn undo(&self, name: &str, spec: Value) -> Result<()> {
        let selector = self.find(name).await?.and_then(|service| service.spec?.selector);
        if !selector.is_some_and(|selector| selector.contains_key(REVISION)) {
            return Ok(());
        }
        self.patch_and_disown(name, spec).await
    }

    /// Patches the `spec` of a Service, and then removes this hook from its `managedFields`. Server-side apply treats a
    /// selector as one field, so Helm could not change it again while the hook owned it.
    async fn patch_and_disown(&self, name: &str, spec: Value) -> Result<()> {
        let mut managers = self.patch(name, json!({ "spec": spec })).await?.metadata.managed_fields.unwrap_or_default();
        managers.retain(|entry| entry.manager.as_deref() != Some(MANAGER));
        self.patch(name, json!({ "metadata": { "managedFields": managers } })).await.map(drop)
    }

    async fn get(&self, name: &str) -> Result<Service> {
        self.services.get(name).await.with_context(|| format!("read Service {name}"))
    }

    async fn find(&self, name: &str) -> Result<Option<Service>> {
        self.services.get_opt(name).await.with_context(|| format!("read Service {name}"))
    }

    async fn patch(&self, name: &str, patch: Value) -> Result<Service> {
        let parameters = PatchParams { field_manager: Some(MANAGER.to_owned()), ..PatchParams::default() };
        let answer = self.services.patch(name, &parameters, &Patch::Merge(patch)).await;
        answer.with_context(|| format!("change Service {name}"))
    }
}
