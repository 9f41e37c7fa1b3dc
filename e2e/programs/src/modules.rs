//! Go modules in `e2e/modules`, which pin the dependencies of programs that nobody ships prebuilt.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use crate::cache::{Cache, Entry};
use crate::command;

const KIND: &str = "sigs.k8s.io/kind";
/// The version of Go that the `go` command downloads and runs. The sidecars and Flux's module need a newer one than
/// `README.md` asks for. The other programs use it too, because two versions share no compiled packages.
const TOOLCHAIN: &str = "go1.27.3";

/// The folder `e2e` of this repository, with module files, samples and manifests.
pub fn e2e_folder() -> &'static Path {
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    package.parent().unwrap_or(package)
}

/// Returns the `go` command with the pinned toolchain.
pub fn go() -> Command {
    let mut go = Command::new("go");
    // The user's own flags must not affect the result.
    go.env("GOTOOLCHAIN", TOOLCHAIN).env("GOFLAGS", "-buildvcs=false");
    go
}

/// Returns `go build` with the common settings. The caller adds the package.
pub fn go_build(link_flags: &str, to: &Path) -> Command {
    let mut go = go_compiling("build");
    go.args(["-ldflags", link_flags, "-o"]).arg(to);
    go
}

/// Returns a command of Go that shares its compiled packages with all others from here.
pub fn go_compiling(verb: &str) -> Command {
    let mut go = go();
    go.env("CGO_ENABLED", "0")
        // Together these save an eighth of the processor time. The linker would remove the debug information anyway.
        .env("GOGC", "400")
        .args([verb, "-trimpath", "-gcflags=all=-dwarf=false"]);
    go
}

/// Flags that turn off the optimisation of large libraries in which Dapr spends hardly any time. Not for the
/// release whose services the benchmarks measure.
pub fn quick_flags() -> impl Iterator<Item = String> {
    include_str!("../../modules/unoptimised.txt")
        .lines()
        .map(|packages| format!("-gcflags={packages}=-dwarf=false -N -l"))
}

/// Returns the program `kind`, and builds it if it is not in the cache.
pub fn kind(cache: &Cache) -> Result<PathBuf> {
    tool(cache, "kind", "0.33.0", KIND)
}

/// The same for `kube-router`. This version has known vulnerabilities, so it is only for the nodes of tests.
pub fn kube_router(cache: &Cache) -> Result<PathBuf> {
    tool(cache, "kube-router", "2.1.0", "github.com/cloudnativelabs/kube-router/v2/cmd/kube-router")
}

/// The same for a program that prints how kstatus judges each item of a list.
pub fn kstatus(cache: &Cache) -> Result<PathBuf> {
    tool(cache, "kstatus", "1.2.3", ".")
}

/// The same for a program that runs the controllers of cert-manager that its arguments name.
pub fn cert_manager(cache: &Cache) -> Result<PathBuf> {
    tool(cache, "cert-manager", "1.21.3", ".")
}

/// Returns the folder of cert-manager's module, which has its CRDs.
pub fn cert_manager_sources() -> Result<PathBuf> {
    let package = "github.com/cert-manager/cert-manager/pkg/controller";
    sources_of(package, go().arg("list").current_dir(e2e_folder().join("modules/cert-manager")))
}

fn tool(cache: &Cache, name: &str, version: &str, package: &str) -> Result<PathBuf> {
    let module = e2e_folder().join("modules").join(name);
    let mut recipe = fs::read(module.join("go.sum")).with_context(|| format!("read the pinned version of {name}"))?;
    if package == "." {
        recipe.extend(fs::read(module.join("main.go")).with_context(|| format!("read the source of {name}"))?);
    }
    let folder = cache.get(&Entry { name, version, recipe: &recipe }, |to, log| {
        command::logged(go_build("-s -w", &to.join(name)).arg(package).current_dir(&module), log)
    })?;
    Ok(folder.join(name))
}

/// Returns the folder of kind's module in Go's module cache.
pub fn kind_sources() -> Result<PathBuf> {
    sources_of(KIND, go().arg("list").current_dir(e2e_folder().join("modules/kind")))
}

/// Returns the folder of the module with this package. If it is not in Go's module cache, Go downloads it and verifies
/// its checksum. `go_list` is a `go list` that selects the module files with the version.
pub fn sources_of(package: &str, go_list: &mut Command) -> Result<PathBuf> {
    go_list.args(["-find", "-f", "{{.Module.Dir}}", package]);
    Ok(command::output(go_list)?.trim_end().into())
}
