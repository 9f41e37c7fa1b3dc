//! Creates and deletes the kind cluster: one control-plane node and two workers.
//!
//! This directory has the machine's side of the nodes, and what is installed on them before the control plane.

pub mod addons;
pub mod backends;
pub mod cilium;
pub mod credentials;
pub mod engine;
pub mod kernel;
pub mod loaded_images;
pub mod netns;
pub mod network_policies;
pub mod pause;

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;
use programs::command::{logged, output, succeeds};
use programs::modules::e2e_folder;
use programs::node_image::{ETCD_TAG, NodeImage};
use programs::parts::Parts;
use programs::progress::{say, step};
use serde_json::{Value, json};

use crate::kind::engine::{Engine, PODMAN_FOLDER, PROVIDER_VARIABLE};
use crate::mode::{Cni, IpFamily, Platform, Provider};
use crate::nodes::{self, AUDIT_LOG};
use crate::state::State;

/// Name of the cluster and of its network.
pub const NAME: &str = "dapr-e2e";
const ASSEMBLED_IMAGE: &str = "localhost/dapr-e2e/node:assembled";
/// Contains [`AUDIT_LOG`].
const AUDIT_FOLDER: &str = "/var/log/kubernetes";
/// In the control-plane node.
const POD_PATCHES: &str = "/kind/pod-patches";
const AUDIT_POLICY: &str = "/etc/kubernetes/audit-policy.yaml";

/// Returns a command of kind for this cluster.
pub fn command(engine: &Engine, program: &Path) -> Command {
    let mut kind = engine.client(program);
    kind.env(PROVIDER_VARIABLE, engine.name()).env("KIND_CLUSTER_NAME", NAME);
    kind
}

/// Creates the cluster, and returns the kubeconfig of kubeadm's administrator.
pub fn create(engine: &Engine, parts: &Parts, platform: Platform, state: &State) -> Result<PathBuf> {
    kernel::save(state)?;
    kernel::warn_of_few_watchers();
    if engine.provider == Provider::Podman {
        netns::create()?;
    }
    if engine::is_restricted() {
        say(
            "this machine withholds CAP_SYS_RESOURCE: nodes keep its limit on open files, and no pod is spared by the OOM killer",
        );
    }
    let image = load_once(engine, &parts.node, state)?;
    let patches = write_pod_patches(state)?;
    let config = state.write("kind.json", config(engine.provider, &parts.node, platform, &patches).to_string())?;
    let kubeconfig = state.path("admin.kubeconfig");
    let mut kind = command(engine, &parts.kind);
    kind.args(["create", "cluster", "--retain", "--image", &image, "--config"]).arg(config);
    kind.arg("--kubeconfig").arg(&kubeconfig);
    kind.envs(["KIND_EXPERIMENTAL_DOCKER_NETWORK", "KIND_EXPERIMENTAL_PODMAN_NETWORK"].map(|name| (name, NAME)));
    let log = state.folder("logs")?.join("kind.log");
    step("creating three nodes with kind", || logged(&mut kind, &log))?;
    Ok(kubeconfig)
}

/// Returns the name of the image. Our own Podman may still have it from the cluster before.
fn load_once(engine: &Engine, image: &NodeImage, state: &State) -> Result<String> {
    let load = || step("loading the image of the nodes", || load(engine, image));
    if engine.provider != Provider::Podman {
        return load();
    }
    let (NodeImage::Pulled(source, _) | NodeImage::Assembled(source)) = image;
    let file = format!("{PODMAN_FOLDER}/node-image.json");
    match state.load::<(PathBuf, String)>(&file)? {
        Some((loaded, name)) if loaded == *source => Ok(name),
        _ => load().and_then(|name| state.save(&file, &(source, &name)).map(|()| name)),
    }
}

/// Adds the image to the engine, and returns its name.
fn load(engine: &Engine, image: &NodeImage) -> Result<String> {
    let run =
        |arguments: &[&str], file: &Path, name: &[&str]| output(engine.command().args(arguments).arg(file).args(name));
    match image {
        NodeImage::Pulled(archive, name) => run(&["load", "--input"], archive, &[]).map(|_| name.clone()),
        NodeImage::Assembled(root) => {
            let import = [
                "import",
                r#"--change=ENTRYPOINT ["/usr/local/bin/entrypoint", "/sbin/init"]"#,
                "--change=ENV container=docker",
                // SIGRTMIN+3, at which systemd stops.
                "--change=STOPSIGNAL 37",
            ];
            run(&import, root, &[ASSEMBLED_IMAGE]).map(|_| ASSEMBLED_IMAGE.to_owned())
        }
    }
}

/// Gives the pods of Kubernetes itself a fifth of kubeadm's CPU requests, and returns the folder with these patches.
///
/// In other clusters they have machines of their own. Here they would stall the other pods of their node in a rollout.
fn write_pod_patches(state: &State) -> Result<PathBuf> {
    let folder = state.folder("pod-patches")?;
    for (name, cpu) in
        [("kube-apiserver", "50m"), ("kube-controller-manager", "40m"), ("kube-scheduler", "20m"), ("etcd", "20m")]
    {
        let patch =
            json!({ "spec": { "containers": [{ "name": name, "resources": { "requests": { "cpu": cpu } } }] } });
        std::fs::write(folder.join(format!("{name}.json")), patch.to_string())?;
    }
    Ok(folder)
}

fn config(provider: Provider, image: &NodeImage, platform: Platform, patches: &Path) -> Value {
    let family = platform.ip_family;
    // The search domains of this machine do not concern pods.
    let mut networking = json!({ "ipFamily": family, "dnsSearch": [], "apiServerAddress": "127.0.0.1" });
    if provider == Provider::Podman {
        networking["apiServerAddress"] = netns::INNER_ADDRESS.into();
    }
    if platform.cni == Cni::Cilium {
        networking["disableDefaultCNI"] = true.into();
        networking["kubeProxyMode"] = "none".into();
    }
    if family == IpFamily::Dual {
        networking["podSubnet"] = "fd00:10:244::/56,10.244.0.0/16".into();
        networking["serviceSubnet"] = "fd00:10:96::/112,10.96.0.0/16".into();
    }
    // As in kind's guide for a local registry: files in this folder tell a node where to pull.
    let mut containerd =
        vec!["[plugins.\"io.containerd.grpc.v1.cri\".registry]\nconfig_path = \"/etc/containerd/certs.d\""];
    if engine::is_restricted() {
        containerd.push("[plugins.\"io.containerd.grpc.v1.cri\"]\nrestrict_oom_score_adj = true");
    }
    let policy = e2e_folder().join("kind/audit-policy.yaml");
    let policy = json!({ "hostPath": policy, "containerPath": AUDIT_POLICY, "readOnly": true });
    let patches = json!({ "hostPath": patches, "containerPath": POD_PATCHES, "readOnly": true });
    json!({
        "apiVersion": "kind.x-k8s.io/v1alpha4",
        "kind": "Cluster",
        "networking": networking,
        "nodes": [{ "role": "control-plane", "extraMounts": [policy, patches] }, { "role": "worker" }, { "role": "worker" }],
        "containerdConfigPatches": containerd,
        "kubeadmConfigPatches": kubeadm_patches(image).map(|patch| patch.to_string()),
    })
}

fn kubeadm_patches(image: &NodeImage) -> [Value; 2] {
    // The data of a test cluster need not survive a power failure.
    let mut etcd = json!({ "extraArgs": { "unsafe-no-fsync": "true" } });
    if matches!(image, NodeImage::Assembled(_)) {
        etcd["imageTag"] = ETCD_TAG.into();
    }
    let volume = |name: &str, path: &str, kind: &str| json!({ "name": name, "hostPath": path, "mountPath": path, "pathType": kind });
    // With a single control-plane node, a lost lease would only restart these.
    let alone = json!({ "extraArgs": { "leader-elect": "false" } });
    let cluster = json!({
        "kind": "ClusterConfiguration",
        "etcd": { "local": etcd },
        "controllerManager": alone,
        "scheduler": alone,
        "apiServer": {
            // kubeadm's four minutes are too few for a busy machine.
            "timeoutForControlPlane": "15m",
            "extraArgs": { "audit-policy-file": AUDIT_POLICY, "audit-log-path": AUDIT_LOG, "audit-log-maxsize": "10000" },
            "extraVolumes": [volume("audit-policy", AUDIT_POLICY, "File"), volume("audit-log", AUDIT_FOLDER, "DirectoryOrCreate")],
        },
    });
    // All nodes run pods, so that each of three replicas has its own.
    let node = json!({ "taints": [] });
    [cluster, json!({ "kind": "InitConfiguration", "nodeRegistration": node, "patches": { "directory": POD_PATCHES } })]
}

/// Removes the nodes with their volumes, their network and the assembled image, as far as they exist. Our own Podman
/// keeps the volumes and the image, which are in the state folder.
pub fn delete(engine: &Engine) -> Result<()> {
    let exists = |kind: &str, name: &str| succeeds(engine.command().args([kind, "inspect", name]));
    for node in nodes::ALL.into_iter().filter(|node| exists("container", node)) {
        // Fails if the node does not run.
        let _ = engine.run(&["kill", node]);
        engine.run(&["rm", "--force", "--volumes", node])?;
    }
    if engine.provider == Provider::RootlessPodman {
        // With Podman, kind labels a volume with the name of its node.
        for node in nodes::ALL {
            engine.run(&["volume", "prune", "--force", "--filter", &format!("label={node}")])?;
        }
    }
    let image = (engine.provider != Provider::Podman).then_some(("image", ASSEMBLED_IMAGE));
    for (kind, name) in [("network", NAME)].into_iter().chain(image) {
        if exists(kind, name) {
            engine.run(&[kind, "rm", name])?;
        }
    }
    Ok(())
}
