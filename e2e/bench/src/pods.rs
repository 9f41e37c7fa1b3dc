//! Pods of applications: their manifests, and connections from their addresses.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use rustls::ClientConfig;
use serde_json::{Value, json};
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::object::Object;

/// Number of namespaces with applications.
pub const NAMESPACES: usize = 20;
/// Size of a pod in a cluster. The API server adds about as much for its managed fields.
const BYTES: usize = 4 << 10;
/// Time limit for connecting with TLS.
const DIAL: Duration = Duration::from_secs(30);

/// Connects from an own loopback address for each number, as each pod has its own address.
pub async fn dial(number: usize, address: SocketAddr) -> io::Result<TcpStream> {
    let [.., a, b] = number.to_be_bytes();
    let socket = TcpSocket::new_v4()?;
    socket.bind((Ipv4Addr::new(127, 1, a, b), 0).into())?;
    let tcp = socket.connect(address).await?;
    tcp.set_nodelay(true)?;
    Ok(tcp)
}

pub async fn dial_tls(number: usize, address: SocketAddr, tls: Arc<ClientConfig>) -> Result<TlsStream<TcpStream>> {
    let connect = async { TlsConnector::from(tls).connect(address.ip().into(), dial(number, address).await?).await };
    timeout(DIAL, connect).await.context("connecting timed out")?.context("connect")
}

/// The namespaces repeat after [`NAMESPACES`].
pub fn namespace(number: usize) -> String {
    format!("team-{}", number % NAMESPACES)
}

/// The id of the app with this number, and the name of its pod.
pub fn app(number: usize) -> String {
    format!("app-{number}")
}

/// The pod of the app with this number, as it is in the cluster.
pub fn stored(number: usize, namespace: &str) -> Object {
    let mut pod = manifest(number, BYTES);
    pod["metadata"]["name"] = app(number).into();
    pod["metadata"]["namespace"] = namespace.into();
    pod["metadata"]["labels"]["dapr.io/sidecar-injected"] = "true".into();
    Object::core(namespace, "pods", pod)
}

/// A pod that asks for a sidecar, with the defaults and the token volume that the API server adds before it calls
/// webhooks. Environment variables fill it up to about `bytes` bytes of JSON.
pub fn manifest(number: usize, bytes: usize) -> Value {
    let (app, token) = (app(number), "kube-api-access-x7k2p");
    let mount = json!({"name": token, "readOnly": true, "mountPath": "/var/run/secrets/kubernetes.io/serviceaccount"});
    let container = json!({
        "name": "app", "image": format!("registry.example.com/{app}:1.0.0"),
        "ports": [{"containerPort": 8080, "protocol": "TCP"}],
        "env": [], "resources": {}, "volumeMounts": [mount], "terminationMessagePath": "/dev/termination-log",
        "terminationMessagePolicy": "File", "imagePullPolicy": "IfNotPresent",
    });
    let sources = json!([
        {"serviceAccountToken": {"expirationSeconds": 3607, "path": "token"}},
        {"configMap": {"name": "kube-root-ca.crt", "items": [{"key": "ca.crt", "path": "ca.crt"}]}},
    ]);
    let mut pod = json!({
        "kind": "Pod", "apiVersion": "v1",
        "metadata": {
            "generateName": format!("{app}-5d8f7c9b6d-"), "namespace": namespace(number), "creationTimestamp": null,
            "labels": {"app": app, "pod-template-hash": "5d8f7c9b6d"},
            "annotations": {"dapr.io/enabled": "true", "dapr.io/app-id": app, "dapr.io/app-port": "8080"},
            "ownerReferences": [{
                "apiVersion": "apps/v1", "kind": "ReplicaSet", "name": format!("{app}-5d8f7c9b6d"),
                "uid": "00000000-0000-4000-8000-000000000003", "controller": true, "blockOwnerDeletion": true,
            }],
        },
        "spec": {
            "volumes": [{"name": token, "projected": {"sources": sources, "defaultMode": 420}}],
            "containers": [container], "restartPolicy": "Always", "terminationGracePeriodSeconds": 30,
            "dnsPolicy": "ClusterFirst", "serviceAccountName": "default", "serviceAccount": "default",
            "securityContext": {}, "schedulerName": "default-scheduler", "enableServiceLinks": true,
        },
        "status": {},
    });
    let variable = |number: usize| json!({"name": format!("SETTING_{number:05}"), "value": "0123456789".repeat(6)});
    // With the comma between two variables.
    let variable_bytes = variable(0).to_string().len() + 1;
    let missing = bytes.saturating_sub(pod.to_string().len());
    pod["spec"]["containers"][0]["env"] = (0..missing / variable_bytes).map(variable).collect();
    pod
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pod_has_the_requested_size() {
        for bytes in [2 << 10, BYTES, 1 << 20] {
            let length = manifest(0, bytes).to_string().len();
            assert!((bytes * 9 / 10..=bytes).contains(&length), "{length} instead of {bytes}");
        }
    }
}
