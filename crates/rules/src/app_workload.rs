//! Read access to a workload or pod that asks for a sidecar with `dapr.io/enabled: "true"`: its app ID, its containers
//! and its annotations.

use serde_json::Value;

use crate::json::{items, scalar, text};
use crate::kind::Kind;
use crate::object::Object;
use crate::sidecar::annotations::{APP_ID, Annotation, ENABLED, parse_release};
use crate::sidecar::pod::SIDECAR_NAME;
use crate::sidecar::workload::Workload;

/// A workload or pod that asks for a sidecar.
#[derive(Clone, Copy)]
pub struct AppWorkload<'a> {
    pub object: &'a Object,
    /// The pod template. For a Pod, this is the whole object.
    pub template: &'a Value,
    /// Annotations of the Namespace, which are defaults for the annotations of its pods.
    defaults: &'a Value,
}

impl<'a> AppWorkload<'a> {
    /// Returns `None` if the object has no pods that ask for a sidecar, or if a Deployment or CronJob created it and so
    /// has the same template. `namespace` is the Namespace object, if it is known.
    pub fn of(object: &'a Object, namespace: Option<&'a Object>) -> Option<Self> {
        let workload = Workload::of(object.json(), "").filter(|workload| !workload.is_made_by_another())?;
        let template = object.json().pointer(workload.template)?;
        let defaults = namespace.map_or(&Value::Null, |namespace| &namespace.json()["metadata"]["annotations"]);
        let is_enabled = scalar(&template["metadata"]["annotations"][ENABLED.key]).eq_ignore_ascii_case("true");
        is_enabled.then_some(Self { object, template, defaults })
    }

    /// The app ID: the annotation `dapr.io/app-id`, or else the name of a Pod. Empty for a workload without the
    /// annotation, because the names of its pods are not known yet.
    pub fn id(&self) -> &'a str {
        match text(&self.template["metadata"]["annotations"][APP_ID.key]) {
            "" if self.object.kind() == Kind::Pod => self.object.name(),
            id => id,
        }
    }

    /// All containers of the pod, including the init containers.
    pub fn containers(self) -> impl Iterator<Item = &'a Value> {
        let spec = &self.template["spec"];
        items(&spec["containers"]).iter().chain(items(&spec["initContainers"]))
    }

    /// The container `daprd`. Templates normally lack it, because the injector adds it when a pod is created.
    pub fn sidecar(self) -> Option<&'a Value> {
        self.containers().find(|container| container["name"] == SIDECAR_NAME)
    }

    /// The sidecar's version as `[major, minor, patch]`, read from the tag of its image. `None` if there is no sidecar,
    /// or if the tag does not begin with a version.
    pub fn sidecar_release(self) -> Option<[u32; 3]> {
        parse_release(literals::pod::image_tag(text(&self.sidecar()?["image"]))?)
    }

    /// The value of an annotation in the pod template, or else its default from the Namespace. Null if neither has it.
    pub fn annotation(&self, annotation: &Annotation) -> &'a Value {
        self.template["metadata"]["annotations"].get(annotation.key).unwrap_or(&self.defaults[annotation.key])
    }
}
