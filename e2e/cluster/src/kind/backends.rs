//! Valkey, Kafka, OpenBao and MinIO under the names in the acceptance manifests.

use anyhow::{Context, Result};
use programs::backend_images::{ALL, Backend};
use programs::modules::e2e_folder;
use programs::progress::side_by_side;
use programs::registry::Loadable;
use serde_json::{Value, json};

use crate::kind::credentials::Credentials;
use crate::nodes::CONTROL_PLANE;
use crate::{Cluster, stuck};

/// The namespace of the acceptance manifests.
pub const APPLICATION_NAMESPACE: &str = "fuse";
/// The bucket in `component-s3-output.yaml`.
pub const BUCKET: &str = "fuse-exports";

/// Creates the backends and the Secrets for applications.
pub fn start(cluster: &Cluster, images: &[Loadable]) -> Result<()> {
    side_by_side(images, |image| cluster.load(image, &[CONTROL_PLANE]))?;
    let (admin, credentials) = (cluster.admin(), cluster.credentials()?);
    admin.apply(&backend_secrets(&credentials))?;
    admin.apply(&manifests()?)?;
    admin.apply(&application_objects(&credentials))
}

pub fn wait_until_ready(cluster: &Cluster) -> Result<()> {
    for Backend { namespace, .. } in ALL {
        let status = ["rollout", "status", "deploy", "--timeout=5m", "--namespace", namespace];
        stuck::run_unless_stuck(&mut cluster.kubectl_command(status), cluster, namespace)
            .with_context(|| format!("the backend in the namespace {namespace} is not ready"))?;
    }
    Ok(())
}

fn manifests() -> Result<String> {
    std::fs::read_to_string(e2e_folder().join("kind/backends.yaml")).context("read the manifests of the backends")
}

/// The namespace of the applications, with the Secrets that the acceptance manifests reference.
pub fn application_objects(credentials: &Credentials) -> Value {
    let minio = json!({ "access-key": credentials.minio_access_key, "secret-key": credentials.minio_secret_key });
    json!({ "apiVersion": "v1", "kind": "List", "items": [
        namespace(APPLICATION_NAMESPACE),
        secret(APPLICATION_NAMESPACE, "valkey-credentials", &json!({ "password": credentials.valkey_password })),
        secret(APPLICATION_NAMESPACE, "openbao-token", &json!({ "token": credentials.openbao_token })),
        secret(APPLICATION_NAMESPACE, "minio-credentials", &minio),
    ]})
}

/// The namespaces of the backends. Each has a Secret `backend` with the passwords.
fn backend_secrets(credentials: &Credentials) -> Value {
    let values = json!({
        "valkey-password": credentials.valkey_password,
        "openbao-token": credentials.openbao_token,
        "minio-access-key": credentials.minio_access_key,
        "minio-secret-key": credentials.minio_secret_key,
    });
    let items: Vec<Value> =
        ALL.into_iter().flat_map(|b| [namespace(b.namespace), secret(b.namespace, "backend", &values)]).collect();
    json!({ "apiVersion": "v1", "kind": "List", "items": items })
}

fn namespace(name: &str) -> Value {
    json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": { "name": name } })
}

fn secret(namespace: &str, name: &str, values: &Value) -> Value {
    json!({
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": { "name": name, "namespace": namespace },
        "stringData": values,
    })
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn services_have_the_addresses_in_the_acceptance_manifests() {
        let files = fs::read_dir(e2e_folder().join("acceptance")).unwrap();
        let acceptance: String = files.map(|file| fs::read_to_string(file.unwrap().path()).unwrap()).collect();
        let objects = crate::manifests::objects(&e2e_folder().join("kind/backends.yaml")).unwrap();
        let services: Vec<_> = objects.iter().filter(|object| object["kind"] == "Service").collect();
        assert_eq!(services.len(), ALL.len());
        for service in services {
            let [name, namespace] = ["name", "namespace"].map(|key| service["metadata"][key].as_str().unwrap());
            let address = format!("{name}.{namespace}.svc:{}", service["spec"]["ports"][0]["port"]);
            assert!(acceptance.contains(&address), "{address}");
        }
        assert!(acceptance.contains(BUCKET) && manifests().unwrap().contains(BUCKET));
    }

    #[test]
    fn the_manifests_use_the_images_that_are_loaded() {
        let manifests = manifests().unwrap();
        let mut used: Vec<_> = manifests.lines().filter_map(|line| line.trim().strip_prefix("image: ")).collect();
        used.dedup();
        assert_eq!(used, ALL.map(|backend| backend.image));
    }
}
