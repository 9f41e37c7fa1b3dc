//! Creates or updates the chart's CRDs during an upgrade, because Helm installs them once and never upgrades them. An
//! installed CRD is left alone if the chart's version would drop one of its fields or versions.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result};
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::api::{Patch, PatchParams};
use kube::{Api, Client};
use serde_json::{Value, json};

use super::requests::MANAGER;

/// Applies each file `*.json` of the folder.
pub async fn apply(client: &Client, folder: &Path) -> Result<()> {
    let api = Api::all(client.clone());
    for entry in fs::read_dir(folder).with_context(|| format!("list {}", folder.display()))? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "json") {
            apply_file(&api, &path).await.with_context(|| format!("apply {}", path.display()))?;
        }
    }
    Ok(())
}

async fn apply_file(api: &Api<CustomResourceDefinition>, path: &Path) -> Result<()> {
    let wanted: Value = serde_json::from_slice(&fs::read(path)?)?;
    let name = wanted["metadata"]["name"].as_str().context("it has no metadata.name")?;
    let Some(installed) = api.get_opt(name).await? else {
        println!("creating CRD {name}");
        api.patch(name, &PatchParams::apply(MANAGER), &Patch::Apply(&wanted)).await?;
        return Ok(());
    };
    let spec = &wanted["spec"];
    if let Some(field) = lost_field(&serde_json::to_value(installed.spec.versions)?, &spec["versions"]) {
        println!("keeping CRD {name}: this chart's CRD lacks {field}, so objects would lose that field");
        return Ok(());
    }
    println!("updating CRD {name}");
    // Patch only these two fields, to keep the webhook address and CA bundle that the operator has written to
    // `conversion`.
    let patch = json!({ "spec": { "names": spec["names"], "versions": spec["versions"] } });
    api.patch(name, &PatchParams::default(), &Patch::Merge(patch)).await?;
    Ok(())
}

/// Compares the `spec.versions` of the installed CRD with those of the chart's. Returns the path of a version or field
/// that only the installed CRD has, such as `v1.rules.requires`.
fn lost_field(installed: &Value, wanted: &Value) -> Option<String> {
    installed.as_array()?.iter().find_map(|version| {
        let same = wanted.as_array().into_iter().flatten().find(|other| other["name"] == version["name"]);
        let schema = |version: &Value| version["schema"]["openAPIV3Schema"].clone();
        let below = lost_below(&schema(version), &same.map_or(Value::Null, schema))?;
        Some(format!("{}{below}", version["name"].as_str()?))
    })
}

/// Compares two OpenAPI schemas. Returns the relative path of a field that only `installed` has, which is empty if the
/// whole schema is missing from `wanted`.
fn lost_below(installed: &Value, wanted: &Value) -> Option<String> {
    if installed.is_null() {
        return None;
    }
    if wanted.is_null() {
        return Some(String::new());
    }
    if wanted["x-kubernetes-preserve-unknown-fields"] == true {
        return None;
    }
    let mut properties = installed["properties"].as_object().into_iter().flatten();
    let in_property =
        properties.find_map(|(key, below)| Some(format!(".{key}{}", lost_below(below, &wanted["properties"][key])?)));
    in_property
        .or_else(|| ["items", "additionalProperties"].iter().find_map(|key| lost_below(&installed[key], &wanted[key])))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn versions(name: &str, rule: &Value) -> Value {
        let schema = json!({ "properties": { "rules": { "items": rule } } });
        json!([{ "name": name, "schema": { "openAPIV3Schema": schema } }])
    }

    #[test]
    fn a_field_or_a_version_that_only_the_installed_definition_has_is_found() {
        let older = versions("v1", &json!({ "properties": { "name": {} } }));
        let newer = versions("v1", &json!({ "properties": { "name": {}, "requires": {} } }));
        let open = versions("v1", &json!({ "x-kubernetes-preserve-unknown-fields": true }));
        assert_eq!(lost_field(&newer, &older).as_deref(), Some("v1.rules.requires"));
        assert_eq!(lost_field(&versions("v2", &json!({})), &newer).as_deref(), Some("v2"));
        for (installed, wanted) in [(&older, &newer), (&newer, &newer), (&newer, &open)] {
            assert_eq!(lost_field(installed, wanted), None, "{installed} {wanted}");
        }
    }
}
