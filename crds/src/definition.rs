//! Builds the CustomResourceDefinitions as files of the chart.
//!
//! Names of definitions and files are upstream's (docs/compatibility/crds.md#file-names). The operator writes
//! namespace and CA bundle of the conversion webhook.

use kube::Resource;
use schemars::JsonSchema;
use serde_json::{Value, json};

use crate::component::Component;
use crate::configuration::Configuration;
use crate::http_endpoint::HttpEndpoint;
use crate::mcp_server::McpServer;
use crate::resiliency::Resiliency;
use crate::subscription::{v1alpha1, v2alpha1};
use crate::workflow_access_policy::WorkflowAccessPolicy;
use crate::{schema, status};

/// The first lines of every file. `helm show crds` prints the files one after the other and adds no separator.
const HEADER: &str = "---\n# Generated from the types in crds/src by `cargo run -p crds --bin crdgen`; do not edit.\n";

/// A definition and its file.
#[derive(Clone, Debug, PartialEq)]
pub struct Definition {
    /// File name in the chart's `crds/`.
    pub file: &'static str,
    /// The CustomResourceDefinition as the chart installs it.
    pub object: Value,
}

impl Definition {
    /// Content of the file.
    pub fn yaml(&self) -> Result<String, serde_yaml::Error> {
        Ok(format!("{HEADER}{}", serde_yaml::to_string(&self.object)?))
    }
}

/// All definitions of the chart.
pub fn definitions() -> Vec<Definition> {
    vec![
        Definition { file: "components.yaml", object: definition::<Component>() },
        Definition { file: "configuration.yaml", object: definition::<Configuration>() },
        Definition { file: "httpendpoints.yaml", object: definition::<HttpEndpoint>() },
        Definition { file: "mcpservers.yaml", object: definition::<McpServer>() },
        Definition { file: "resiliency.yaml", object: definition::<Resiliency>() },
        Definition { file: "subscription.yaml", object: subscription() },
        Definition { file: "workflowaccesspolicy.yaml", object: definition::<WorkflowAccessPolicy>() },
    ]
}

/// A definition with one version.
fn definition<T>() -> Value
where
    T: Resource<DynamicType = ()> + JsonSchema,
{
    object::<T>(&[version::<T>(Storage::Stored)], None)
}

/// Two versions; v1alpha1 is converted.
fn subscription() -> Value {
    let versions =
        [version::<v1alpha1::Subscription>(Storage::Converted), version::<v2alpha1::Subscription>(Storage::Stored)];
    object::<v2alpha1::Subscription>(&versions, Some(conversion()))
}

/// Whether objects are stored in a version.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Storage {
    Stored,
    Converted,
}

fn version<T>(storage: Storage) -> Value
where
    T: Resource<DynamicType = ()> + JsonSchema,
{
    json!({
        "additionalPrinterColumns": status::columns(&T::kind(&())),
        "name": T::version(&()),
        "schema": { "openAPIV3Schema": schema::root::<T>() },
        "served": true,
        "storage": storage == Storage::Stored,
        "subresources": { "status": {} },
    })
}

fn conversion() -> Value {
    json!({
        "strategy": "Webhook",
        "webhook": {
            "clientConfig": {
                "service": { "namespace": "dapr-system", "name": "dapr-webhook", "path": "/convert" },
            },
            "conversionReviewVersions": ["v1", "v2alpha1"],
        },
    })
}

fn object<T: Resource<DynamicType = ()>>(versions: &[Value], conversion: Option<Value>) -> Value {
    let (group, kind, plural) = (T::group(&()), T::kind(&()), T::plural(&()));
    let mut spec = json!({
        "group": group,
        "names": {
            "kind": kind,
            "listKind": format!("{kind}List"),
            "plural": plural,
            "singular": kind.to_lowercase(),
        },
        "scope": "Namespaced",
        "versions": versions,
    });
    if let Some(conversion) = conversion {
        spec["conversion"] = conversion;
    }
    json!({
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {
            "name": format!("{plural}.{group}"),
            "labels": { "app.kubernetes.io/part-of": "dapr" },
        },
        "spec": spec,
    })
}
