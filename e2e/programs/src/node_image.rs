//! The root file system of a kind node from prebuilt programs, for machines that reach no registry.
//!
//! Debian provides the system, containerd and etcd; conda-forge Kubernetes and CoreDNS; kind's Go module the entrypoint
//! and the units of systemd. As in the published image, containerd already has the images that kubeadm needs.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::cache::{Cache, Entry};
use crate::command::{self, output};
use crate::conda::{COREDNS, KUBECTL, Package};
use crate::debian::{self, Variant};
use crate::images::{Image, write_together};
use crate::modules::{e2e_folder, kind_sources};
use crate::registry::Registries;

/// Tag of the image with Debian's etcd. kubeadm chooses etcd's flags by it.
pub const ETCD_TAG: &str = "3.5.16-0";

const PACKAGES: &[&str] = &[
    "catatonit",
    "conntrack",
    "containerd",
    "containernetworking-plugins",
    "curl",
    "dbus",
    "etcd-server",
    "ethtool",
    "iproute2",
    "ipset",
    "iptables",
    "jq",
    "mount",
    "netbase",
    "procps",
    "runc",
    "systemd",
];
/// Large programs that no pod needs.
const ONLY_FOR_THE_NODE: &[&str] = &["./usr/bin/containerd*", "./usr/bin/ctr", "./usr/*bin/runc", "./usr/lib/cni"];
/// The files in `e2e/kind/node`.
const OWN_FILES: [&str; 3] = ["finish.sh", "pod-network.sh", "pod-network.yaml"];

#[derive(Debug)]
pub enum NodeImage {
    /// An archive of the published image, and its name.
    Pulled(PathBuf, String),
    /// A root file system.
    Assembled(PathBuf),
}

impl NodeImage {
    pub fn get(registries: &Registries, kubernetes: &Package) -> Result<Self> {
        let published = format!("docker.io/kindest/node:v{}", kubernetes.version);
        match registries.pull(&published) {
            Some(archive) => Ok(Self::Pulled(archive, published)),
            None => root_file_system(&registries.cache, kubernetes).map(Self::Assembled),
        }
    }
}

/// Returns a `.tar` file with the root file system, and assembles it if it is not in the cache.
fn root_file_system(cache: &Cache, kubernetes: &Package) -> Result<PathBuf> {
    let (own, kind) = (e2e_folder().join("kind/node"), kind_sources()?);
    let mut recipe = format!("{PACKAGES:?}{COREDNS:?}{ETCD_TAG}{:?}", kind.file_name()).into_bytes();
    for name in OWN_FILES {
        recipe.extend(fs::read(own.join(name)).with_context(|| format!("read {name} in {}", own.display()))?);
    }
    let folder = cache.get(&Entry { name: "node", version: kubernetes.version, recipe: &recipe }, |to, log| {
        ensure!(
            rustix::process::geteuid().is_root(),
            "no registry has the image of a node, and assembling it needs root"
        );
        let (root, base) = (to.join("root"), to.join("base.tar"));
        debian::bootstrap(Variant::Installed, PACKAGES, &root, log)?;
        use_legacy_iptables(&root, log)?;
        debian::pack(&root, ONLY_FOR_THE_NODE, &base)?;
        add_files(&root, &kind, &own, kubernetes, cache)?;
        let images =
            system_images(&base, &own, kubernetes.version, &kubernetes.install(cache)?, &COREDNS.install(cache)?);
        write_together(&images, &root.join("kind/images/system.tar"))?;
        command::logged(inside(&root).args(["bash", "/tmp/finish.sh"]), log)?;
        debian::pack(&root, &[], &to.join("root.tar"))?;
        fs::remove_file(&base).and_then(|()| fs::remove_dir_all(&root)).context("remove the packed files")
    })?;
    Ok(folder.join("root.tar"))
}

/// A node without rules chooses this variant, and the pods that write its rules must use the same.
pub(crate) fn use_legacy_iptables(root: &Path, log: &Path) -> Result<()> {
    ["iptables", "ip6tables"].into_iter().try_for_each(|name| {
        let legacy = format!("/usr/sbin/{name}-legacy");
        command::logged(inside(root).args(["update-alternatives", "--set", name, &legacy]), log)
    })
}

/// Returns a command that runs its arguments in the root file system, without a network. No process outlives it.
fn inside(root: &Path) -> Command {
    let mut unshare = Command::new("unshare");
    unshare.args(["--net", "--pid", "--kill-child", "--mount", "chroot"]).arg(root);
    unshare.args(["sh", "-c", r#"mount -t proc proc /proc && exec "$@""#, "sh"]);
    unshare.env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin");
    unshare
}

fn add_files(root: &Path, kind: &Path, own: &Path, kubernetes: &Package, cache: &Cache) -> Result<()> {
    output(Command::new("cp").args(["-R", "--no-preserve=mode"]).arg(kind.join("images/base/files/.")).arg(root))?;
    fs::create_dir_all(root.join("kind/manifests"))?;
    fs::write(root.join("kind/version"), format!("v{}", kubernetes.version))?;
    let kubernetes = kubernetes.install(cache)?;
    for (from, to) in [
        (kubernetes.join("kubeadm"), "usr/bin/kubeadm"),
        (kubernetes.join("kubelet"), "usr/bin/kubelet"),
        (KUBECTL.install(cache)?.join("kubectl"), "usr/bin/kubectl"),
        (own.join("finish.sh"), "tmp/finish.sh"),
        (own.join("pod-network.yaml"), "kind/manifests/default-cni.yaml"),
    ] {
        fs::copy(&from, root.join(to)).with_context(|| format!("copy {}", from.display()))?;
    }
    Ok(())
}

/// The images under the names that kubeadm and kind's configuration of containerd expect.
fn system_images(base: &Path, own: &Path, version: &str, kubernetes: &Path, coredns: &Path) -> Vec<Image> {
    let image = |name: &str, entrypoint: &str| Image::on_base(&format!("registry.k8s.io/{name}"), base, entrypoint);
    let mut images: Vec<Image> = ["kube-apiserver", "kube-controller-manager", "kube-scheduler", "kube-proxy"]
        .map(|name| {
            let inside = format!("/usr/local/bin/{name}");
            image(&format!("{name}:v{version}"), &inside).file(&inside, kubernetes.join(name))
        })
        .into();
    images.extend(["3.9", "3.10", "3.10.1"].map(|tag| image(&format!("pause:{tag}"), "catatonit").argument("-P")));
    images.push(image(&format!("etcd:{ETCD_TAG}"), "etcd"));
    let dns = |tag| image(&format!("coredns/coredns:{tag}"), "/coredns").file("/coredns", coredns.join("coredns"));
    images.extend(["v1.11.1", "v1.12.1"].map(dns));
    let network = Image::on_base("localhost/kind/pod-network:1", base, "/pod-network");
    images.push(network.file("/pod-network", own.join("pod-network.sh")));
    images
}
