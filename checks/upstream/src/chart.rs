//! Compares CRDs, values and RBAC.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::checkout::{Checkout, Names};

/// Kinds, versions, fields and the values of enumerations, as in `Component v1alpha1 spec.type`.
pub(crate) fn fields(of: &Checkout) -> Result<Names> {
    let mut names = Names::new();
    for (file, text) in of.files("charts/dapr/crds", ".yaml")? {
        let crd = parse(&file, &text)?;
        let kind = crd["spec"]["names"]["kind"].as_str().with_context(|| format!("{file} lacks spec.names.kind"))?;
        for path in flatten(&crd["spec"]["versions"]).keys() {
            let Some((version, below)) = path.split_once("/schema/openAPIV3Schema/properties/") else { continue };
            let below = below.replace("/items/", "[]/").replace("/additionalProperties/", ".*/");
            let below = below.replace("/properties/", ".").replace("/enum/", " = ");
            names.insert(format!("{kind} {} {}", &version[1..], below.split('/').next().unwrap_or_default()));
        }
    }
    Ok(names)
}

/// The values of their chart and its subcharts that our schema lacks.
pub(crate) fn lacking_values(theirs: &Checkout, ours: &Checkout) -> Result<Names> {
    let index: Value = serde_json::from_str(&ours.text("charts/dapr/files", "values-index.json")?)?;
    let mut lacking = Vec::new();
    for (file, text) in theirs.files("charts/dapr", "/values.yaml")? {
        let values = match file.rsplit('/').nth(1) {
            Some("dapr") | None => parse(&file, &text)?,
            Some(subchart) => Value::from_iter([(subchart, parse(&file, &text)?)]),
        };
        compare(&values, &index["known"], "", &mut lacking);
    }
    Ok(lacking.into_iter().collect())
}

/// Each changed template of roles or bindings, with its diff. A diff of the text also shows changed conditions.
pub(crate) fn changed_rbac(theirs: &Checkout, followed: &Checkout) -> Result<Names> {
    let mut changed = Names::new();
    for file in &rbac_templates(theirs)? | &rbac_templates(followed)? {
        let mut diff = Command::new("diff");
        let diff = diff.args(["-N", "-U1", "--"]).args([followed, theirs].map(|of| of.0.join(&file)));
        let diff = diff.output().context("run diff")?;
        ensure!(diff.stderr.is_empty(), "{}", String::from_utf8_lossy(&diff.stderr));
        // The first two lines name the files.
        let text = String::from_utf8_lossy(&diff.stdout);
        changed.extend(text.splitn(3, '\n').nth(2).map(|hunks| format!("{file}\n{hunks}")));
    }
    Ok(changed)
}

fn rbac_templates(of: &Checkout) -> Result<Names> {
    let mut templates = Names::new();
    for (path, text) in of.files("charts/dapr", "")? {
        if text.contains("rbac.authorization.k8s.io") || text.contains("apiGroups:") && text.contains("verbs:") {
            templates.insert(Path::new(&path).strip_prefix(&of.0)?.display().to_string());
        }
    }
    ensure!(!templates.is_empty(), "{} has no template of a role", of.0.join("charts/dapr").display());
    Ok(templates)
}

fn parse(file: &str, text: &str) -> Result<Value> {
    serde_yaml::from_str(text).with_context(|| format!("read {file}"))
}

/// Adds the paths of the `values` that `known` lacks to `unknown`.
pub fn compare(values: &Value, known: &Value, path: &str, unknown: &mut Vec<String>) {
    let (Some(values), Some(known)) = (values.as_object(), known.as_object()) else { return };
    for (key, below) in values {
        match known.get(key) {
            Some(known) => compare(below, known, &format!("{path}{key}."), unknown),
            None => unknown.push(format!("{path}{key}")),
        }
    }
}

/// Leaves by path. Lists of texts count as sets (`required` has no order), versions go by name.
pub fn flatten(value: &Value) -> BTreeMap<String, Value> {
    let mut leaves = BTreeMap::new();
    collect(value, String::new(), &mut leaves);
    leaves
}

fn collect(value: &Value, path: String, leaves: &mut BTreeMap<String, Value>) {
    match value {
        Value::Object(map) if !map.is_empty() => {
            for (key, below) in map {
                // A property may be called `description`; the keyword holds a text.
                if key == "description" && below.is_string() {
                    continue;
                }
                collect(below, format!("{path}/{key}"), leaves);
            }
        }
        Value::Array(items) => {
            for (index, item) in items.iter().enumerate() {
                let key = match item {
                    Value::String(text) => text.clone(),
                    _ => item["name"].as_str().map_or(index.to_string(), str::to_owned),
                };
                collect(item, format!("{path}/{key}"), leaves);
            }
        }
        leaf => drop(leaves.insert(path, leaf.clone())),
    }
}
