//! The apps of a namespace, as far as the operator knows them from pods and Services.
//!
//! The checks of the crate `rules` need them, for example to find a scope that names no app. The status of a resource
//! needs the number of sidecars in its scope.

use std::collections::{BTreeMap, BTreeSet};

use rules::sidecar::annotations::{APP_ID, APP_PORT, COMPONENTS, CONFIG, ENABLED};
use rules::{Inventory, Kind};
use serde_json::json;

use crate::core::api_kind::ApiKind;
use crate::core::distribution::app_configuration::DaprPod;
use crate::core::encoding::object::{Object, Scopes};

/// A placeholder for the Configuration of an app without pods, which is unknown. No real Configuration can have this
/// name.
const NOBODY: &str = "(nobody)";

#[derive(Debug, Clone, Default)]
pub struct Apps {
    pub pods: Vec<DaprPod>,
    /// IDs of the apps that have a Service `<app id>-dapr`. This includes apps that currently have no pods. `None` if
    /// the Services have not been listed.
    pub with_service: Option<BTreeSet<String>>,
}

/// The numbers of pods with an injected sidecar: in total, by app id, and by the Configuration that they name.
#[derive(Debug, Default)]
pub struct SidecarCounts<'a> {
    all: usize,
    by_app: BTreeMap<&'a str, usize>,
    by_configuration: BTreeMap<&'a str, usize>,
}

impl Apps {
    pub fn has(&self, app_id: &str) -> bool {
        self.with_service.as_ref().is_some_and(|apps| apps.contains(app_id))
            || self.pods.iter().any(|pod| pod.app_id() == app_id)
    }

    /// Adds the apps to the `inventory` that the rules read, as one synthetic pod for each pair of app and
    /// Configuration. Findings about these pods themselves are meaningless.
    pub fn add_to(&self, inventory: &mut Inventory, namespace: &str) {
        let running: BTreeSet<&str> = self.pods.iter().map(DaprPod::app_id).collect();
        let idle = self.with_service.iter().flatten().map(String::as_str).filter(|app| !running.contains(app));
        let mut apps: BTreeSet<(&str, &str)> = idle.map(|app| (app, NOBODY)).collect();
        apps.extend(self.pods.iter().map(|pod| (pod.app_id(), pod.configuration().unwrap_or_default())));
        let has_components = self.pods.iter().any(|pod| pod.has_components);
        for (number, (app, configuration)) in apps.into_iter().enumerate() {
            // The app port may come from a default on the Namespace, which is not known here. So every app counts as
            // having one.
            let annotations =
                json!({ ENABLED.key: "true", APP_ID.key: app, CONFIG.key: configuration, APP_PORT.key: "80" });
            let mut metadata = json!({ "name": number.to_string(), "annotations": annotations });
            if has_components {
                metadata["annotations"][COMPONENTS.key] = "component".into();
            }
            let pod = json!({ "apiVersion": "v1", "kind": "Pod", "metadata": metadata });
            if let Some(pod) = rules::Object::new(pod, namespace) {
                inventory.add(pod);
            }
        }
        if self.with_service.is_some() {
            inventory.mark_listed(Kind::Pod, Some(namespace));
            inventory.mark_listed(Kind::Deployment, Some(namespace));
        }
    }

    pub fn sidecars(&self) -> SidecarCounts<'_> {
        let mut counts = SidecarCounts::default();
        for pod in self.pods.iter().filter(|pod| pod.is_injected) {
            counts.all += 1;
            *counts.by_app.entry(pod.app_id()).or_default() += 1;
            *counts.by_configuration.entry(pod.configuration().unwrap_or_default()).or_default() += 1;
        }
        counts
    }
}

impl SidecarCounts<'_> {
    /// The number of sidecars that the object is meant for: those whose pod names it if it is a Configuration, or else
    /// those in its scopes.
    pub fn in_scope(&self, kind: ApiKind, object: &Object) -> usize {
        match (kind, &object.scopes) {
            (ApiKind::Configuration, _) => self.by_configuration.get(object.key.name.as_str()).copied().unwrap_or(0),
            (_, Scopes::All) => self.all,
            (_, Scopes::Only(apps)) => apps.iter().filter_map(|app| self.by_app.get(app.as_str())).sum(),
        }
    }
}
