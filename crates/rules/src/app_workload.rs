//! Workloads and pods that ask for a sidecar.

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
    pub template: &'a Value,
    /// Annotations of the Namespace.
    defaults: &'a Value,
}

impl<'a> AppWorkload<'a> {
    /// `None` for an object without pods that ask for a sidecar, and for a workload that another one created.
    pub fn of(object: &'a Object, namespace: Option<&'a Object>) -> Option<Self> {
        let workload = Workload::of(object.json(), "").filter(|workload| !workload.is_made_by_another())?;
        let template = object.json().pointer(workload.template)?;
        let defaults = namespace.map_or(&Value::Null, |namespace| &namespace.json()["metadata"]["annotations"]);
        let is_enabled = scalar(&template["metadata"]["annotations"][ENABLED.key]).eq_ignore_ascii_case("true");
        is_enabled.then_some(Self { object, template, defaults })
    }

    /// Empty if it is the name of a pod that does not exist yet.
    pub fn id(&self) -> &'a str {
        match text(&self.template["metadata"]["annotations"][APP_ID.key]) {
            "" if self.object.kind() == Kind::Pod => self.object.name(),
            id => id,
        }
    }

    /// With the init containers.
    pub fn containers(self) -> impl Iterator<Item = &'a Value> {
        let spec = &self.template["spec"];
        items(&spec["containers"]).iter().chain(items(&spec["initContainers"]))
    }

    /// Only a pod that has passed the injector has one.
    pub fn sidecar(self) -> Option<&'a Value> {
        self.containers().find(|container| container["name"] == SIDECAR_NAME)
    }

    /// The version with which the tag of the sidecar's image begins.
    pub fn sidecar_release(self) -> Option<[u32; 3]> {
        parse_release(text(&self.sidecar()?["image"]).split('@').next()?.rsplit_once(':')?.1)
    }

    /// That of the pods, or else of the Namespace.
    pub fn annotation(&self, annotation: &Annotation) -> &'a Value {
        self.template["metadata"]["annotations"].get(annotation.key).unwrap_or(&self.defaults[annotation.key])
    }
}
