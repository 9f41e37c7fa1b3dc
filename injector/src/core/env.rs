//! Creates environment variables of containers.

use k8s_openapi::api::core::v1::{EnvVar, EnvVarSource, ObjectFieldSelector, SecretKeySelector};

/// The two variables that name the sockets folder of pluggable components. Upstream's injector sets only the first, but
/// daprd and the SDKs read the second.
const SOCKETS_FOLDER: [&str; 2] = ["DAPR_COMPONENT_SOCKETS_FOLDER", "DAPR_COMPONENTS_SOCKETS_FOLDER"];

/// A variable with a literal value. An empty value is omitted from the JSON, as upstream does.
pub fn plain(name: &str, value: &str) -> EnvVar {
    let value = (!value.is_empty()).then(|| value.to_owned());
    EnvVar { name: name.to_owned(), value, value_from: None }
}

/// A variable from the downward API. `path` is a field of the pod, such as `metadata.name`.
pub fn from_field(name: &str, path: &str) -> EnvVar {
    let field_ref = ObjectFieldSelector { field_path: path.to_owned(), api_version: None };
    let source = EnvVarSource { field_ref: Some(field_ref), ..EnvVarSource::default() };
    EnvVar { name: name.to_owned(), value: None, value_from: Some(source) }
}

pub fn from_secret(name: &str, secret: &str, key: &str) -> EnvVar {
    let selector = SecretKeySelector { name: secret.to_owned(), key: key.to_owned(), ..SecretKeySelector::default() };
    let source = EnvVarSource { secret_key_ref: Some(selector), ..EnvVarSource::default() };
    EnvVar { name: name.to_owned(), value: None, value_from: Some(source) }
}

/// The variables that tell daprd and pluggable components in which folder the components' sockets are.
pub fn sockets_folder(path: &str) -> [EnvVar; 2] {
    SOCKETS_FOLDER.map(|name| plain(name, path))
}
