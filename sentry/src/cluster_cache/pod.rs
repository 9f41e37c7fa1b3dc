//! The fields of a pod that its certificates depend on.

use serde::Deserialize;

use crate::core::issuance::images::{self, Images};
use crate::core::issuance::pod_identity::Pod;

/// Max length of a name in Kubernetes, in bytes. The annotations that hold names are not limited to this, and may be a
/// thousand times as long.
const LONGEST_NAME: usize = 253;

/// The parsed fields of a pod.
#[derive(Debug, Deserialize)]
pub(super) struct PodObject {
    metadata: Metadata,
    #[serde(default)]
    spec: Spec,
    #[serde(default)]
    status: Status,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Metadata {
    uid: Box<str>,
    annotations: Option<Annotations>,
}

#[derive(Debug, Clone, Default, Deserialize)]
struct Annotations {
    #[serde(rename = "dapr.io/app-id")]
    app_id: Option<Box<str>>,
    #[serde(rename = "dapr.io/control-plane")]
    control_plane: Option<Box<str>>,
    #[serde(rename = "dapr.io/config")]
    config: Option<Box<str>>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Spec {
    service_account_name: Box<str>,
    containers: Option<Vec<Container>>,
    init_containers: Option<Vec<Container>>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Container {
    name: Box<str>,
    image: Box<str>,
    restart_policy: Option<Box<str>>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Status {
    container_statuses: Option<Vec<ContainerStatus>>,
    init_container_statuses: Option<Vec<ContainerStatus>>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct ContainerStatus {
    name: Box<str>,
    #[serde(rename = "imageID")]
    image_id: Box<str>,
}

impl PodObject {
    /// The images of the pod's long-running containers: native sidecars first, then the regular containers.
    fn images(&self) -> Images {
        let Self { spec, status, .. } = self;
        let sidecars =
            spec.init_containers.iter().flatten().filter(|init| init.restart_policy.as_deref() == Some("Always"));
        let sidecars = sidecars.map(|sidecar| sidecar.with_status(status.init_container_statuses.as_deref()));
        let containers = spec.containers.iter().flatten();
        Images::of(sidecars.chain(containers.map(|main| main.with_status(status.container_statuses.as_deref()))))
    }
}

impl Container {
    fn with_status<'a>(&'a self, statuses: Option<&'a [ContainerStatus]>) -> images::Container<'a> {
        let status = statuses.into_iter().flatten().find(|status| status.name == self.name);
        images::Container {
            name: &self.name,
            image: &self.image,
            image_id: status.map_or("", |status| &status.image_id),
        }
    }
}

/// The cached fields of a pod.
#[derive(Debug, Clone)]
pub(super) struct CachedPod {
    uid: Box<str>,
    service_account: Box<str>,
    annotations: Annotations,
    images: Images,
}

impl From<PodObject> for CachedPod {
    fn from(object: PodObject) -> Self {
        Self {
            images: object.images(),
            uid: object.metadata.uid,
            service_account: object.spec.service_account_name,
            annotations: object.metadata.annotations.unwrap_or_default(),
        }
    }
}

impl CachedPod {
    /// Whether the pod may be cached, because none of its three Dapr annotations is longer than a valid name. Other
    /// pods are fetched from the API server for each request.
    pub(super) fn is_small(&self) -> bool {
        let Annotations { app_id, control_plane, config } = &self.annotations;
        [app_id, control_plane, config].into_iter().flatten().all(|value| value.len() <= LONGEST_NAME)
    }

    pub(super) fn into_pod(self, namespace: &str, name: &str) -> Pod {
        let Annotations { app_id, control_plane, config } = self.annotations;
        Pod {
            name: name.into(),
            namespace: namespace.into(),
            uid: self.uid.into(),
            service_account: self.service_account.into(),
            app_id: app_id.map(String::from),
            control_plane: control_plane.map(String::from),
            config: config.map(String::from),
            images: self.images,
        }
    }
}
