//! Runs the tests of this package in a cluster.

use std::process::Command;

use anyhow::{Context, Result, ensure};
use clap::Args;
use cluster::control_plane_images::sidecar;
use cluster::lock::{ClusterLock, LOCK_IS_HELD};
use cluster::mode::Mode;
use cluster::options::Up;
use cluster::{Cluster, nodes, up};
use programs::cache::Cache;
use programs::conda::HELM_4;
use programs::modules::e2e_folder;
use programs::ours::cargo;
use programs::progress::side_by_side;
use programs::upstream::{Part, V1_16, V1_16_PATCHED, V1_17, V1_18, V1_19};
use programs::{former, packages};

use crate::quickstart;

/// Files whose tests depend on the tests before them. They run after all others, in this order.
const LAST: [&str; 9] = [
    // Compares the granted rights with those that the services used in all tests before. Upstream's services use other
    // ones.
    "compat_rights",
    // Expects all streams of the sidecars, of which some may be missing for minutes after `compat_crds`.
    "compat_disruption",
    // Run upstream's services for a while.
    "compat_rotation",
    "compat_upgrade",
    // Removes the control plane with its volumes.
    "compat_release",
    // Restarts containers.
    "compat_nodes",
    // Replaces the cluster.
    "compat_ip_families",
    // Fails if a test before it caused a restart of a service.
    "watch_services",
    // Deletes a pod of each service.
    "watch_disruption",
];

/// The first file of each pair runs at the same time as the second, because neither disturbs the other.
const BESIDE: [(&str, &str); 3] = [
    // These need no cluster, and the others mostly wait.
    ("compat_standalone", "compat_hot_reload"),
    ("compat_scheduler_processes", "compat_workloads"),
    // Both leave the control plane as it is.
    ("compat_resources", "compat_sidecars"),
];

#[derive(Debug, Clone, Args)]
pub struct Test {
    /// Run the long tests, for example with older sidecars and with upgrades from upstream, instead of the usual ones.
    #[arg(long)]
    pub compat: bool,
    /// Run only this file of tests, for example `watch_services`. Can be repeated. Default: all of these.
    #[arg(long = "only", value_name = "FILE")]
    pub only: Vec<String>,
    /// Leave out tests whose path contains this, for example `with_ha`. Can be repeated.
    #[arg(long, value_name = "TEXT")]
    pub skip: Vec<String>,
    #[command(flatten)]
    pub up: Up,
}

/// Starts or updates the cluster, and runs the tests in it. Returns whether all succeeded.
pub fn run(options: &Test) -> Result<bool> {
    // Held until the tests have finished, so that no other `up` or `down` changes their cluster.
    let lock = ClusterLock::acquire()?;
    let files = if options.only.is_empty() { files(options.compat)? } else { options.only.clone() };
    let is_built = cargo_test(&files).arg("--no-run").status().context("build the tests")?.success();
    ensure!(is_built, "cargo could not build the tests; its messages are above");
    let cluster = up::up_with_lock(&options.up, &lock)?;
    if cluster.mode() != Mode::Processes && !quickstart::run(&cluster)? {
        return Ok(false);
    }
    if options.compat {
        prepare_long_tests(&cluster)?;
    }
    let mut all_succeeded = true;
    for files in in_order(files) {
        all_succeeded &= !side_by_side(&files, |file| test(file, options))?.contains(&false);
    }
    Ok(all_succeeded)
}

/// Gets what only the long tests need, and adds the older sidecars to the nodes.
fn prepare_long_tests(cluster: &Cluster) -> Result<()> {
    packages::ensure(packages::DOCUMENTS)?;
    let (cache, registries) = (Cache::of_user()?, cluster.registries()?);
    HELM_4.install(&cache)?;
    former::build(&cache)?;
    for part in [Part::Scheduler, Part::ControlPlane] {
        V1_18.build(&cache, part)?;
        V1_19.build(&cache, part)?;
    }
    let patched = registries.image(&V1_16_PATCHED.sidecar_image_name(), |cache| V1_16_PATCHED.sidecar_image(cache))?;
    for image in [sidecar(&V1_17, &registries)?, sidecar(&V1_16, &registries)?, patched] {
        cluster.load(&image, &nodes::ALL)?;
    }
    Ok(())
}

/// Returns the names of the files with tests: the long ones, or all others.
fn files(compat: bool) -> Result<Vec<String>> {
    let entries = std::fs::read_dir(e2e_folder().join("tests")).context("list the tests")?;
    let paths = entries.flatten().map(|entry| entry.path()).filter(|path| path.extension().is_some_and(|e| e == "rs"));
    let names = paths.filter_map(|path| Some(path.file_stem()?.to_str()?.to_owned()));
    Ok(names.filter(|name| name.starts_with("compat_") == compat).collect())
}

/// Returns groups of files that run one after the other. The files of a group run at the same time.
fn in_order(mut files: Vec<String>) -> Vec<Vec<String>> {
    files.sort_by_key(|file| (LAST.iter().position(|last| last == file), file.clone()));
    files.dedup();
    let mut groups: Vec<_> = files.into_iter().map(|file| vec![file]).collect();
    for (guest, host) in BESIDE {
        let place_of = |name: &str| groups.iter().position(|group| group[0] == name);
        if let (Some(from), Some(to)) = (place_of(guest), place_of(host)) {
            groups[to].push(guest.to_owned());
            groups.remove(from);
        }
    }
    groups
}

/// Returns cargo's command for the tests in these files.
fn cargo_test(files: &[String]) -> Command {
    let mut tests = Command::new(cargo());
    tests.args(["test", "--package", "e2e"]).current_dir(e2e_folder()).env(LOCK_IS_HELD, "yes");
    // Of the key that a test makes for itself.
    tests.env("COSIGN_PASSWORD", "");
    for name in files {
        tests.args(["--test", name]);
    }
    tests
}

/// Runs the tests in a file. Returns whether all succeeded.
fn test(file: &str, options: &Test) -> Result<bool> {
    let mut tests = cargo_test(&[file.to_owned()]);
    tests.arg("--");
    if options.compat {
        tests.args(["--include-ignored", "--nocapture"]);
    }
    for text in &options.skip {
        tests.args(["--skip", text]);
    }
    Ok(tests.status().context("start the tests")?.success())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn some_files_run_after_all_others_in_their_order() {
        let order = |files: &[&str]| in_order(files.iter().map(|&file| file.to_owned()).collect());
        let files = ["watch_disruption", "watch_flows", "compat_rights", "admit_subscriptions"];
        let groups = [["admit_subscriptions"], ["watch_flows"], ["compat_rights"], ["watch_disruption"]];
        assert_eq!(order(&files), groups);
        assert_eq!(order(&["watch_services"]), [["watch_services"]]);
    }

    #[test]
    fn a_file_runs_beside_its_partner_or_alone() {
        let files = ["compat_resources", "compat_sidecars", "compat_standalone"].map(str::to_owned);
        assert_eq!(in_order(files.into()), [vec!["compat_sidecars", "compat_resources"], vec!["compat_standalone"]]);
    }

    #[test]
    fn every_file_whose_order_matters_exists() {
        let files = [files(false).unwrap(), files(true).unwrap()].concat();
        let mut named = LAST.into_iter().chain(BESIDE.into_iter().flat_map(<[&str; 2]>::from));
        assert!(named.all(|name| files.iter().any(|file| file == name)), "{files:?}");
    }
}
