//! Decides which of an object's references to Secrets the operator resolves. It resolves only references to Kubernetes
//! Secrets. Sidecars resolve those to other secret stores themselves.

use crate::core::api_kind::ApiKind;
use crate::core::encoding::go_encoder::ResolveRule;
use crate::core::encoding::raw_json::{FieldError, RawMap, present, read_map, read_text};
use crate::core::encoding::template::{AbsentKey, SecretEncoding};

/// Returns where and how references are resolved in the object with these top-level `members`. `None` if the operator
/// resolves none, because of the object's kind or its secret store.
pub fn resolve_rule(kind: ApiKind, members: &RawMap<'_>) -> Result<Option<ResolveRule>, FieldError> {
    let base64 = |within, absent_key| ResolveRule { within, encoding: SecretEncoding::Base64, absent_key };
    let (rule, store) = match kind {
        ApiKind::Component => (base64(".spec", AbsentKey::KeepsValue), auth_store(members)?),
        ApiKind::HttpEndpoint => (base64(".spec", AbsentKey::MakesNull), auth_store(members)?),
        ApiKind::McpServer => {
            let Some((path, store)) = mcp_transport(members)? else {
                return Ok(None);
            };
            (base64(path, AbsentKey::MakesNull), store)
        }
        ApiKind::Configuration => {
            let plain =
                ResolveRule { within: ".spec", encoding: SecretEncoding::Plain, absent_key: AbsentKey::Refuses };
            (plain, String::new())
        }
        ApiKind::Resiliency | ApiKind::Subscription | ApiKind::WorkflowAccessPolicy => return Ok(None),
    };
    let is_kubernetes = store.is_empty() || store == "kubernetes";
    Ok(is_kubernetes.then_some(rule))
}

/// The value of `auth.secretStore`; empty if it is not set.
fn auth_store(members: &RawMap<'_>) -> Result<String, FieldError> {
    match present(members.get("auth").copied()) {
        None => Ok(String::new()),
        Some(auth) => {
            let auth = read_map(auth, "auth")?;
            read_text(auth.get("secretStore").copied(), "auth.secretStore")
        }
    }
}

/// The path of an MCPServer's first configured transport, and the name of that transport's secret store.
fn mcp_transport(members: &RawMap<'_>) -> Result<Option<(&'static str, String)>, FieldError> {
    const TRANSPORTS: [&str; 3] = [".spec.endpoint.streamableHTTP", ".spec.endpoint.sse", ".spec.endpoint.stdio"];
    let Some(spec) = present(members.get("spec").copied()) else {
        return Ok(None);
    };
    let spec = read_map(spec, "spec")?;
    let Some(endpoint) = present(spec.get("endpoint").copied()) else {
        return Ok(None);
    };
    let endpoint = read_map(endpoint, "spec.endpoint")?;
    for path in TRANSPORTS {
        let key = path.trim_start_matches(".spec.endpoint.");
        if let Some(transport) = present(endpoint.get(key).copied()) {
            return Ok(Some((path, auth_store(&read_map(transport, path)?)?)));
        }
    }
    Ok(None)
}
