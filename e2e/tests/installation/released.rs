//! The programs of a release work on both architectures, and from `cargo install`. `make release` runs these tests.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use cluster::Cluster;
use cluster::control_plane::helm::NAMESPACE as SYSTEM;
use cluster::kind::loaded_images::IMAGES_FILE;
use cluster::options::Up;
use cluster::processes::{Program, TemporaryProcesses};
use e2e::compat::change_control_plane;
use e2e::compat::pages::{RELEASE_FILES, TUTORIAL};
use e2e::compat::terminal::Terminal;
use e2e::trial::with_namespace;
use programs::cache::Cache;
use programs::command::output;
use programs::ours::{CONTROL_PLANE, OTHER_ARCHITECTURE, cargo_installed, workspace};
use programs::progress::say;
use quickstart::test_sidecar;
use release::VERSION;
use release::compile::folder_for;
use release::image_archives::{Images, write_images};
use serde_json::Value;
use testkit::free_port;

e2e::tests! {
    EMPTY_CLUSTER.released().reading(&[RELEASE_FILES, TUTORIAL]) => [the_manual_works_with_the_released_programs],
    WHOLE_CONTROL_PLANE.released() => [the_cluster_has_the_images_that_users_build],
    PROCESSES.released() => [the_released_programs_work_without_a_cluster],
    WHOLE_CONTROL_PLANE.released().with(&[OtherArchitecture]) => [
        the_commands_of_the_other_architecture_work_under_qemu,
    ],
    PROCESSES.released().with(&[OtherArchitecture]) => [the_services_of_the_other_architecture_work_under_qemu],
    EMPTY_CLUSTER.released().with(&[CargoInstalled]) => [programs_from_cargo_install_name_their_commit_and_work],
}

fn the_manual_works_with_the_released_programs() -> Result<()> {
    Terminal::in_release(&Cluster::current()?)?.try_release()
}

fn the_cluster_has_the_images_that_users_build() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let built = write_images(&Images {
        registry: "localhost/dapr".parse().map_err(anyhow::Error::msg)?,
        folder: folder.path().to_owned(),
    })?;
    let cluster = Cluster::current()?;
    let imported: BTreeMap<String, String> =
        cluster.state().load(IMAGES_FILE)?.context("the cluster has no images of its own")?;
    // An image that no pod runs may be of an earlier build.
    let images = "jsonpath={.items[*].spec.containers[*].image}";
    let running = cluster.kubectl(&["get", "pods", "--namespace", SYSTEM, "--output", images])?;
    let ours: BTreeSet<&str> = running.split_whitespace().filter(|name| built.contains_key(*name)).collect();
    ensure!(!ours.is_empty(), "the pods run none of {built:?}, but {running}");
    for name in ours {
        let (digest, here) = (&built[name], imported.get(name));
        ensure!(here == Some(digest), "{name} is {digest}, but the cluster has {here:?}");
    }
    Ok(())
}

async fn programs_from_cargo_install_name_their_commit_and_work() -> Result<()> {
    let (programs, head) = cargo_installed(&Cache::of_user()?)?;
    for name in CONTROL_PLANE.iter().chain(&["kubectl-dapr"]) {
        let version = output(Command::new(programs.join(name)).arg("--version"))?;
        ensure!(version.contains(&head[..7]), "{version} does not name {head}");
    }
    with_namespace("release-installed", async |trial| {
        change_control_plane(Up { binaries: Some(programs.clone()), ..Up::default() }).await?;
        ensure!(test_sidecar(&trial.access, None).await?, "a building block failed");
        let terminal = Terminal::of(&trial.cluster)?;
        terminal.install(&programs.join("kubectl-dapr"))?;
        terminal.run("kubectl dapr check").map(say)
    })
    .await
}

/// Returns the folder with the programs for the other architecture, and the name of its emulator.
fn for_the_other_architecture() -> Result<(PathBuf, String)> {
    Ok((folder_for(OTHER_ARCHITECTURE)?, format!("qemu-{}", OTHER_ARCHITECTURE.machine())))
}

fn the_commands_of_the_other_architecture_work_under_qemu() -> Result<()> {
    let (programs, qemu) = for_the_other_architecture()?;
    let run = |name: &str, arguments: &[&str]| output(Command::new(&qemu).arg(programs.join(name)).args(arguments));
    let kubeconfig = Cluster::current()?.kubeconfig().display().to_string();
    let checks: Value = serde_json::from_str(&run(
        "kubectl-dapr",
        &["check", "-o", "json", "--timeout=30s", "--kubeconfig", &kubeconfig],
    )?)?;
    ensure!(checks.to_string().contains("scheduler-quorum"), "{checks}");
    Ok(())
}

fn the_services_of_the_other_architecture_work_under_qemu() -> Result<()> {
    let (programs, qemu) = for_the_other_architecture()?;
    work_without_a_cluster(&programs, &qemu)
}

fn the_released_programs_work_without_a_cluster() -> Result<()> {
    work_without_a_cluster(&programs::ours::programs()?, "env")
}

/// Each program starts, and the injector adds a sidecar. Sentry makes a certificate authority, and placement and the
/// scheduler elect a leader and write their store.
fn work_without_a_cluster(programs: &Path, launcher: &str) -> Result<()> {
    let run = |name: &str, arguments: &[&str]| output(Command::new(launcher).arg(programs.join(name)).args(arguments));
    for name in ["operator", "kubectl-dapr"] {
        ensure!(run(name, &["--version"])?.contains(VERSION));
    }
    let workload = workspace().join("e2e/acceptance/deployment-order-service.yaml").display().to_string();
    ensure!(run("injector", &["explain", "-f", &workload])?.contains("daprd"));
    let processes = TemporaryProcesses::new()?;
    fs::create_dir(processes.folder().join("ca"))?;
    let folder = |name: &str| processes.folder().join(name).display().to_string();
    for (name, flags) in [
        ("sentry", vec![format!("--issuer-credentials={}", folder("ca")), "--config=/dev/null".into()]),
        ("placement", vec![format!("--initial-cluster=dapr-placement-0=127.0.0.1:{}", free_port())]),
        (
            "scheduler",
            vec![
                format!("--etcd-data-dir={}", folder("jobs")),
                format!("--etcd-client-port={}", free_port()),
                format!("--etcd-initial-cluster=dapr-scheduler-server-0=http://127.0.0.1:{}", free_port()),
            ],
        ),
    ] {
        let health = free_port();
        let program = Program::new(name, launcher).args([programs.join(name).display().to_string()]).args(flags);
        processes.start_server(&program.on_loopback(free_port(), health), health, "/healthz?member", 200)?;
    }
    ensure!(processes.folder().join("ca/issuer.crt").exists(), "sentry has written no certificate");
    Ok(())
}
