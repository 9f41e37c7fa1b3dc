//! Builds the CustomResourceDefinitions that the chart installs, from the Rust types of the resources.
//!
//! The CRDs and their files have the same names as upstream's (docs/compatibility/crds.md#file-names). The namespace
//! and the CA bundle of the conversion webhook are set at run time by the operator.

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

/// The first lines of every file. They include `---`, because `helm show crds` concatenates the files without a
/// separator.
const HEADER: &str = "---\n# Generated from the types in crds/src by `cargo run -p crds --bin crdgen`; do not edit.\n";

/// A CustomResourceDefinition, and the name of its file in the chart.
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

/// The CRD of a kind that has only one version.
fn definition<T>() -> Value
where
    T: Resource<DynamicType = ()> + JsonSchema,
{
    object::<T>(&[version::<T>(Storage::Stored)], None)
}

/// The CRD of Subscriptions. It stores v2alpha1, and serves v1alpha1 through the operator's conversion webhook.
fn subscription() -> Value {
    let versions =
        [version::<v1alpha1::Subscription>(Storage::Converted), version::<v2alpha1::Subscription>(Storage::Stored)];
    object::<v2alpha1::Subscription>(&versions, Some(conversion()))
}

/// Whether a version is the CRD's storage version, or is converted from it.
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
