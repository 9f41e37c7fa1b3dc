//! Asks the discovery API whether a resource exists.

use http::Request;
use kube::Client;
use serde::Deserialize;

use crate::collection::Collection;
use crate::failure::{Failure, FailureKind};
use crate::listing::request_text;

#[derive(Deserialize)]
struct Resources {
    resources: Vec<Resource>,
}

#[derive(Deserialize)]
struct Resource {
    name: String,
}

#[derive(Deserialize)]
struct Groups {
    groups: Vec<Group>,
}

#[derive(Deserialize)]
struct Group {
    versions: Vec<GroupVersion>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct GroupVersion {
    group_version: String,
}

/// Whether the API server says that the resource does not exist.
pub(crate) async fn confirms_absence(client: &Client, collection: &Collection) -> Result<bool, Failure> {
    let unreadable = |error: serde_json::Error| Failure::new(FailureKind::Unexpected, error.to_string());
    match request_text(client, get(collection.root())).await {
        Ok(resources) => Ok(!has_resource(&resources, collection.plural()).map_err(unreadable)?),
        Err(failure) if failure.kind == FailureKind::NotFound => {
            let Some(group_version) = collection.root().strip_prefix("/apis/") else {
                // The core group always exists.
                return Ok(false);
            };
            let groups = request_text(client, get("/apis")).await?;
            Ok(!has_version(&groups, group_version).map_err(unreadable)?)
        }
        Err(failure) => Err(failure),
    }
}

fn get(path: &str) -> kube::Result<Request<Vec<u8>>> {
    Request::get(path).body(Vec::new()).map_err(kube::Error::HttpError)
}

/// Whether `resources`, the discovery JSON of one API version, lists the resource `plural`.
fn has_resource(resources: &str, plural: &str) -> serde_json::Result<bool> {
    let found: Resources = serde_json::from_str(resources)?;
    Ok(found.resources.iter().any(|resource| resource.name == plural))
}

/// Whether `groups`, the discovery JSON of `/apis`, lists `group_version`, such as `dapr.io/v1alpha1`.
fn has_version(groups: &str, group_version: &str) -> serde_json::Result<bool> {
    let found: Groups = serde_json::from_str(groups)?;
    let mut versions = found.groups.iter().flat_map(|group| &group.versions);
    Ok(versions.any(|version| version.group_version == group_version))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_discovery_response_tells_whether_a_resource_exists() {
        assert!(!has_resource(r#"{"resources":[{"name":"configurations"}]}"#, "components").unwrap());
        assert!(has_resource(r#"{"resources":[{"name":"components"}]}"#, "components").unwrap());
        assert!(has_resource(r#"{"kind":"Status"}"#, "components").is_err());
        let groups = |version| format!(r#"{{"groups":[{{"versions":[{{"groupVersion":"{version}"}}]}}]}}"#);
        assert!(has_version(&groups("dapr.io/v1alpha1"), "dapr.io/v1alpha1").unwrap());
        assert!(!has_version(&groups("dapr.io/v2alpha1"), "dapr.io/v1alpha1").unwrap());
        assert!(has_version("{}", "dapr.io/v1alpha1").is_err());
    }
}
