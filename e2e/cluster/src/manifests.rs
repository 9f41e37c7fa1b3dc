//! Applies manifests like `kubectl apply --server-side`.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use kube::api::{Api, DynamicObject, Patch, PatchParams};
use kube::core::GroupVersionKind;
use kube::discovery;
use programs::progress::say;
use serde::Deserialize;
use serde_json::Value;
use tokio::time::Instant;

use crate::access::Access;

const FIELD_MANAGER: &str = "dapr-quickstart";
/// Time limit for retrying an object that is refused for temporary reasons, such as an unreachable webhook.
const APPLY_TIMEOUT: Duration = Duration::from_mins(1);
const POLL: Duration = Duration::from_secs(1);

pub fn objects(file: &Path) -> Result<Vec<Value>> {
    let text = std::fs::read_to_string(file).with_context(|| format!("read {}", file.display()))?;
    let documents = serde_yaml::Deserializer::from_str(&text).map(Value::deserialize);
    let all = documents.collect::<Result<Vec<_>, _>>().with_context(|| format!("understand {}", file.display()))?;
    Ok(all.into_iter().filter(|object| !object.is_null()).collect())
}

/// Applies an object, and retries while the failure may be temporary.
pub async fn apply(access: &Access, object: Value) -> Result<()> {
    let deadline = Instant::now() + APPLY_TIMEOUT;
    let name = format!("{} {}", text(&object, "/kind"), text(&object, "/metadata/name"));
    let mut printed = String::new();
    loop {
        let error = match apply_once(access, &object).await {
            Ok(()) => break,
            Err(error) => format!("{error:#}"),
        };
        ensure!(Instant::now() < deadline, "apply {name}: {error}");
        if printed != error {
            say(format!("{name} is not accepted yet: {error}"));
            printed = error;
        }
        tokio::time::sleep(POLL).await;
    }
    Ok(())
}

async fn apply_once(access: &Access, object: &Value) -> Result<()> {
    let (group, version) = match text(object, "/apiVersion").split_once('/') {
        Some((group, version)) => (group.to_owned(), version.to_owned()),
        None => (String::new(), text(object, "/apiVersion")),
    };
    let kind = GroupVersionKind { group, version, kind: text(object, "/kind") };
    let (resource, _) = discovery::pinned_kind(&access.client(), &kind).await?;
    let name = text(object, "/metadata/name");
    let api: Api<DynamicObject> = match object.pointer("/metadata/namespace").and_then(Value::as_str) {
        Some(namespace) => Api::namespaced_with(access.client(), namespace, &resource),
        None => Api::all_with(access.client(), &resource),
    };
    api.patch(&name, &PatchParams::apply(FIELD_MANAGER).force(), &Patch::Apply(object)).await?;
    Ok(())
}

fn text(object: &Value, pointer: &str) -> String {
    object.pointer(pointer).and_then(Value::as_str).unwrap_or_default().to_owned()
}
