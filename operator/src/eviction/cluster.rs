//! The calls to the API server that an eviction needs: reading the pod, its controller and the health of the control
//! plane, and then evicting or deleting the pod.

use std::time::Duration;

use identity::Namespace;
use informer::{ListError, list};
use k8s_openapi::api::admissionregistration::v1::{MutatingWebhook, MutatingWebhookConfiguration};
use k8s_openapi::api::apps::v1::{Deployment, StatefulSet};
use k8s_openapi::api::core::v1::{self as k8s, Pod};
use k8s_openapi::api::policy::v1::Eviction;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{DeleteOptions, ObjectMeta, OwnerReference, Preconditions};
use kube::api::{ApiResource, DeleteParams, ListParams, PartialObjectMeta, PostParams};
use kube::core::GroupVersionKind;
use kube::{Api, Client, ResourceExt as _};
use literals::names::is_subdomain;
use literals::pod::{controller_of, is_ready};
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::time::timeout;
use upgrade_hooks::{PLACEMENT, SCHEDULER};

use crate::core::eviction::controller::{Controller, is_job, is_known};
use crate::core::eviction::watchdog::{INJECTOR, WEBHOOK, WebhookSelectors, is_injector_ready};
use crate::core::eviction::{Replica, Replicas};
use crate::dynamic_resource::dynamic_api;
use crate::pod_reader::all_pods;
use crate::raw_object::RawObject;

/// Timeout of one call to the API server.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// A predicate that says whether a pod has the fault for which pods are being evicted.
pub type IsDue<'a> = &'a (dyn Fn(&Pod) -> bool + Sync);

#[derive(Debug, thiserror::Error)]
pub enum ApiError {
    #[error("the API server could not be asked")]
    Call(#[from] kube::Error),
    #[error(transparent)]
    List(#[from] ListError),
    #[error("the API server did not answer within {CALL_TIMEOUT:?}")]
    NoAnswer,
}

impl ApiError {
    pub fn is_forbidden(&self) -> bool {
        matches!(self, Self::Call(kube::Error::Api(status)) if status.code == 403)
    }
}

/// Runs a request to the API server with a timeout.
pub async fn call<T>(request: impl Future<Output = kube::Result<T>>) -> Result<T, ApiError> {
    Ok(timeout(CALL_TIMEOUT, Box::pin(request)).await.map_err(|_elapsed| ApiError::NoAnswer)??)
}

/// Turns a 403 Forbidden into `Ok(None)`. The operator may lack a permission under upstream's RBAC roles, or in a
/// namespace that is being deleted together with its roles.
pub fn if_allowed<T>(answer: Result<T, ApiError>) -> Result<Option<T>, ApiError> {
    match answer {
        Err(error) if error.is_forbidden() => Ok(None),
        answer => answer.map(Some),
    }
}

/// Decodes an object, or returns `None` if that fails. So a tenant's malformed object counts as absent, and causes no
/// error.
fn parsed<T: DeserializeOwned>(object: &RawObject) -> Option<T> {
    serde_json::from_str(object.json()).ok()
}

#[derive(Clone)]
pub struct Cluster {
    pub client: Client,
    /// The namespace of the control plane.
    pub namespace: Namespace,
    /// The namespaces whose pods the operator watches. A single `None` means the whole cluster.
    pub scopes: Vec<Option<Namespace>>,
}

impl Cluster {
    fn raw(&self, resource: &ApiResource, namespace: Option<&str>) -> Api<RawObject> {
        dynamic_api(self.client.clone(), resource, namespace)
    }

    /// Returns the injector's webhook, or `None` if no injector is ready or the webhook does not exist. If the operator
    /// may not read the webhook, it gets a default one, which selects all pods.
    pub async fn injector(&self) -> Result<Option<MutatingWebhook>, ApiError> {
        if !self.is_injector_ready().await? {
            return Ok(None);
        }
        let webhooks = Api::<MutatingWebhookConfiguration>::all(self.client.clone());
        let found = if_allowed(call(webhooks.get_opt(WEBHOOK)).await)?;
        Ok(found.map_or_else(|| Some(MutatingWebhook::default()), |found| found?.webhooks?.into_iter().next()))
    }

    /// Whether the injector's Deployment has a ready replica. It is looked up by name in the control plane's namespace.
    /// Only if it is not found there are the watched namespaces searched by label, because a tenant can imitate that
    /// label.
    async fn is_injector_ready(&self) -> Result<bool, ApiError> {
        let deployments =
            |scope: Option<&Namespace>| self.raw(&ApiResource::erase::<Deployment>(&()), scope.map(Namespace::as_str));
        // The injector's Deployment has the same name as its webhook configuration.
        if let Some(own) = if_allowed(call(deployments(Some(&self.namespace)).get_opt(WEBHOOK)).await)?.flatten() {
            return Ok(is_injector_ready(parsed(&own).as_slice()));
        }
        for scope in &self.scopes {
            let found =
                if_allowed(call(deployments(scope.as_ref()).list(&ListParams::default().labels(INJECTOR))).await)?;
            if is_injector_ready(&found.iter().flatten().filter_map(parsed).collect::<Vec<_>>()) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The name of a service that new sidecars wait for and that has no ready replica: sentry, placement or the
    /// scheduler. The last two do not count if they are scaled to zero, as users who need no actors or jobs may do.
    pub(super) async fn missing_service(&self) -> Result<Option<&'static str>, ApiError> {
        let (deployment, set) = (ApiResource::erase::<Deployment>(&()), ApiResource::erase::<StatefulSet>(&()));
        for (resource, name, is_essential) in
            [(&deployment, "dapr-sentry", true), (&set, PLACEMENT, false), (&set, SCHEDULER, false)]
        {
            let found =
                if_allowed(call(self.raw(resource, Some(self.namespace.as_str())).get_opt(name)).await)?.flatten();
            if found
                .as_ref()
                .and_then(parsed::<Controller>)
                .is_some_and(|it| !it.has_ready_pod() && (is_essential || it.wanted() > 0))
            {
                return Ok(Some(name));
            }
        }
        Ok(None)
    }

    /// Whether the namespace selector and the object selector of the injector's `webhook` match the pod.
    pub(super) async fn selects(&self, webhook: MutatingWebhook, pod: &Pod) -> Result<bool, ApiError> {
        let selectors = WebhookSelectors {
            namespaces: webhook.namespace_selector.unwrap_or_default(),
            objects: webhook.object_selector.unwrap_or_default(),
        };
        let mut labels = None;
        if selectors.depends_on_namespace() {
            let namespaces = Api::<PartialObjectMeta<k8s::Namespace>>::all(self.client.clone());
            labels = call(namespaces.get(&pod.namespace().unwrap_or_default())).await?.metadata.labels;
        }
        Ok(selectors.covers(pod, &labels.unwrap_or_default()))
    }

    /// Fetches the pod with this name and UID. Returns `None` if it is gone, replaced or terminating.
    pub async fn pod(&self, namespace: &str, name: &str, uid: &str) -> Result<Option<Pod>, ApiError> {
        let found = call(self.raw(&ApiResource::erase::<Pod>(&()), Some(namespace)).get_opt(name)).await?;
        let stays = |pod: &Pod| pod.metadata.uid.as_deref() == Some(uid) && pod.metadata.deletion_timestamp.is_none();
        Ok(found.as_ref().and_then(parsed).filter(stays))
    }

    /// Fetches the controller that `owner` refers to. Returns `None` if it is gone, if the operator may not read it, or
    /// if it is of a kind that [`Controller`] does not cover, such as a Job.
    pub(super) async fn controller(
        &self,
        namespace: &str,
        owner: &OwnerReference,
    ) -> Result<Option<Controller>, ApiError> {
        // The name becomes part of the request's path, and Kubernetes does not validate names in owner references.
        if !is_known(owner) || !is_subdomain(&owner.name) {
            return Ok(None);
        }
        let (group, version) = owner.api_version.split_once('/').unwrap_or(("", &owner.api_version));
        let api =
            self.raw(&ApiResource::from_gvk(&GroupVersionKind::gvk(group, version, &owner.kind)), Some(namespace));
        let found = if_allowed(call(api.get_opt(&owner.name)).await)?.flatten();
        Ok(found.as_ref().and_then(parsed::<Controller>).filter(|it| it.metadata.uid.as_ref() == Some(&owner.uid)))
    }

    /// Lists the pods that `owner` controls, and determines how many it should have. If `controller` is `None`, the
    /// desired number is taken to be the current one, or zero for a Job.
    pub(super) async fn replicas(
        &self,
        namespace: &str,
        owner: &OwnerReference,
        controller: Option<&Controller>,
        is_due: IsDue<'_>,
    ) -> Result<Replicas, ApiError> {
        let mut selected = all_pods(None).in_namespace(Some(namespace));
        if let Some(selector) = controller.map(Controller::selector).filter(|selector| !selector.is_empty()) {
            selected = selected.with_labels(&selector);
        }
        let all = list(&self.client, &selected, |object| {
            let pod: Pod = serde_json::from_str(object.json().get()).ok()?;
            controller_of(&pod.metadata).filter(|other| other.uid == owner.uid)?;
            let replica = Replica { uid: pod.uid()?, is_ready: is_ready(&pod), is_due: is_due(&pod) };
            Some(pod.metadata.deletion_timestamp.is_none().then_some(replica))
        });
        let all = Box::pin(all).await?;
        let wanted = controller.map_or(if is_job(owner) { 0 } else { all.len() }, Controller::wanted);
        Ok(Replicas {
            pods: all.into_iter().flatten().collect(),
            wanted,
            is_ordered: controller.is_some_and(Controller::is_ordered),
        })
    }

    /// The API for the pods in the namespace of `pod`.
    fn pods_beside(&self, pod: &Pod) -> Api<RawObject> {
        self.raw(&ApiResource::erase::<Pod>(&()), pod.metadata.namespace.as_deref())
    }

    /// Evicts the pod. Its UID is a precondition of the request, so a new pod of the same name is never evicted.
    pub(super) async fn evict(&self, pod: &Pod) -> Result<(), ApiError> {
        // `Api::evict` of this version of kube puts the precondition where the API server ignores it.
        let eviction = Eviction {
            metadata: ObjectMeta {
                name: pod.metadata.name.clone(),
                namespace: pod.namespace(),
                ..ObjectMeta::default()
            },
            delete_options: Some(DeleteOptions {
                preconditions: Some(Preconditions { uid: pod.uid(), resource_version: None }),
                ..DeleteOptions::default()
            }),
        };
        let (pods, name) = (self.pods_beside(pod), pod.name_any());
        call(pods.create_subresource::<_, Value>("eviction", &name, &PostParams::default(), &eviction)).await.map(drop)
    }

    pub(super) async fn delete(&self, pod: &Pod) -> Result<(), ApiError> {
        let as_read = kube::api::Preconditions { uid: pod.uid(), resource_version: pod.resource_version() };
        call(self.pods_beside(pod).delete(&pod.name_any(), &DeleteParams::default().preconditions(as_read)))
            .await
            .map(drop)
    }
}
