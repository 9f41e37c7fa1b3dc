//! Bills of materials in the CycloneDX format.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;

use anyhow::Result;
use provision::command::output;
use serde_json::{Value, json};

use crate::architecture::Architecture;
use crate::compile::cargo;
use crate::{VERSION, workspace};

/// Writes `<program>.cdx.json` with the libraries of a package on all architectures.
pub fn write(package: &str, program: &str, folder: &Path) -> Result<()> {
    let mut tree = Command::new(cargo());
    tree.args(["tree", "--locked", "--package", package, "--edges=normal", "--prefix=none", "--format={p}|{l}"]);
    tree.args(Architecture::ALL.map(|architecture| format!("--target={}", architecture.target())));
    let glibc = output(Command::new("getconf").arg("GNU_LIBC_VERSION"))?;
    let materials =
        bill_of_materials(program, &output(tree.current_dir(workspace()))?, glibc.trim_start_matches("glibc").trim());
    Ok(std::fs::write(folder.join(format!("{program}.cdx.json")), format!("{materials:#}\n"))?)
}

/// Returns the libraries that `cargo tree` lists, and the C library of this version, as a CycloneDX document.
fn bill_of_materials(name: &str, tree: &str, glibc: &str) -> Value {
    // After the version there can be the folder of a crate of the workspace, `(proc-macro)` or `(*)`.
    let library = |line: &str| {
        let (package, license) = line.split_once('|')?;
        let mut words = package.split_whitespace();
        let (name, version) = (words.next()?, words.next()?.strip_prefix('v')?);
        // Older manifests separate alternative licences by a slash.
        let license = license.trim_end_matches("(*)").trim().replace('/', " OR ");
        let licenses = if license.is_empty() { json!([]) } else { json!([{ "expression": license }]) };
        // crates.io may have an unrelated crate with the name of one of ours.
        let source = if package.contains(" (/") { "generic/dapr-control-plane" } else { "cargo" };
        let purl = format!("pkg:{source}/{name}@{version}");
        Some((
            purl.clone(),
            json!({
                "type": "library", "name": name, "version": version, "purl": purl, "licenses": licenses,
            }),
        ))
    };
    let libraries: BTreeMap<String, Value> = tree.lines().skip(1).filter_map(library).collect();
    let glibc = json!({
        "type": "library", "name": "glibc", "version": glibc, "purl": format!("pkg:generic/glibc@{glibc}"),
        "licenses": [{ "expression": "LGPL-2.1-or-later" }],
    });
    json!({
        "bomFormat": "CycloneDX", "specVersion": "1.5", "version": 1,
        "metadata": { "component": { "type": "application", "name": name, "version": VERSION } },
        "components": libraries.into_values().chain([glibc]).collect::<Vec<_>>(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_library_is_once_in_the_bill_of_materials() {
        let tree = "sentry v1.18.3 (/w/sentry)|Apache-2.0\nserde v1.0.2|MIT OR Apache-2.0\n\
                    identity v1.18.3 (/w/crates/identity)|Apache-2.0\nserde v1.0.2|MIT OR Apache-2.0 (*)\n";
        let materials = bill_of_materials("sentry", tree, "2.36");
        let libraries: Vec<_> = materials["components"].as_array().unwrap().iter().map(|one| &one["purl"]).collect();
        assert_eq!(
            libraries,
            ["pkg:cargo/serde@1.0.2", "pkg:generic/dapr-control-plane/identity@1.18.3", "pkg:generic/glibc@2.36"]
        );
        assert_eq!(materials["components"][0]["licenses"], json!([{ "expression": "MIT OR Apache-2.0" }]));
    }
}
