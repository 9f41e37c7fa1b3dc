//! Cilium's chart and images. A machine that reaches no registry builds them from its Go module and Debian's packages.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;

use crate::cache::{Cache, Entry};
use crate::command::{logged, output};
use crate::debian::{self, Variant};
use crate::images::Image;
use crate::modules::{e2e_folder, go, go_build, sources_of};
use crate::node_image::use_legacy_iptables;
use crate::registry::{Loadable, Registries};

const VERSION: &str = "1.18.17";
/// The agent compiles its BPF programs when it starts.
const PACKAGES: [&str; 6] = ["bpftool", "clang-19", "iproute2", "ipset", "iptables", "mount"];
/// Clang depends on these, but not for BPF.
const UNUSED: [&str; 4] = ["./usr/lib/gcc", "./usr/include", "./usr/lib/*/libclang-19*", "./usr/lib/*/lib*san.so*"];
/// The names that Go gives to the programs, and their paths in the image.
const PROGRAMS: [(&str, &str); 5] = [
    ("cilium-cni", "opt/cni/bin/cilium-cni"),
    ("cilium-dbg", "usr/bin/cilium-dbg"),
    ("daemon", "usr/bin/cilium-agent"),
    ("mount", "usr/bin/cilium-mount"),
    ("operator", "usr/bin/cilium-operator-generic"),
];
const SCRIPTS: [&str; 3] =
    ["images/cilium/init-container.sh", "plugins/cilium-cni/install-plugin.sh", "plugins/cilium-cni/cni-uninstall.sh"];

pub fn chart() -> Result<PathBuf> {
    Ok(sources()?.join("install/kubernetes/cilium"))
}

/// Pulls or assembles the images of the agent and of the operator.
pub fn images(registries: &Registries) -> Result<[Loadable; 2]> {
    let image = |name: &str| {
        let reference = format!("quay.io/cilium/{name}:v{VERSION}");
        registries.image(&reference, |cache| Ok(Image::on_base(&reference, &root_file_system(cache)?, "cilium-dbg")))
    };
    Ok([image("cilium")?, image("operator-generic")?])
}

fn module() -> PathBuf {
    e2e_folder().join("modules/cilium")
}

fn sources() -> Result<PathBuf> {
    sources_of("github.com/cilium/cilium/daemon", go().arg("list").current_dir(module()))
}

fn root_file_system(cache: &Cache) -> Result<PathBuf> {
    let recipe = [fs::read(module().join("go.sum"))?, PACKAGES.concat().into_bytes()].concat();
    let folder = cache.get(&Entry { name: "cilium", version: VERSION, recipe: &recipe }, |to, log| {
        let (root, sources) = (to.join("root"), sources()?);
        debian::bootstrap(Variant::Installed, &PACKAGES, &root, log)?;
        use_legacy_iptables(&root, log)?;
        symlink("clang-19", root.join("usr/bin/clang"))?;
        add_programs(&root, log)?;
        let library = root.join("var/lib/cilium");
        fs::create_dir_all(&library)?;
        output(Command::new("cp").args(["-R", "--no-preserve=mode", "bpf"]).arg(library).current_dir(&sources))?;
        output(Command::new("install").args(SCRIPTS).arg(&root).current_dir(&sources))?;
        debian::pack(&root, &UNUSED, &to.join("root.tar"))?;
        Ok(fs::remove_dir_all(&root)?)
    })?;
    Ok(folder.join("root.tar"))
}

fn add_programs(root: &Path, log: &Path) -> Result<()> {
    let version = format!("-s -w -X 'github.com/cilium/cilium/pkg/version.ciliumVersion={VERSION} module unknown'");
    let mut build = go_build(&version, root);
    // No packet passes through these programs, and they compile much sooner without optimisation.
    build.args(["-gcflags=all=-dwarf=false -N -l", "-gcflags=std=-dwarf=false"]);
    logged(build.args(["-tags=ipam_provider_operator", "tool"]).current_dir(module()), log)?;
    fs::create_dir_all(root.join("opt/cni/bin"))?;
    Ok(PROGRAMS.into_iter().try_for_each(|(name, path)| fs::rename(root.join(name), root.join(path)))?)
}
