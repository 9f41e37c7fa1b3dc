//! Published images are pulled from a registry on loopback, and assembled if that is not possible.

use std::net::TcpListener;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use cluster::processes::TemporaryProcesses;
use cluster::{nodes, wait_for};
use e2e::compat::registry;
use e2e::trial::with_namespace;
use programs::cache::Cache;
use programs::command::output;
use programs::conda::CRANE;
use programs::images::Image;
use programs::registry::{Loadable, Registries};
use programs::upstream::{Part, V1_18};
use serde_json::json;

e2e::tests! {
    OWN_NAMESPACE.with(&[Crane]).short() => [a_published_image_is_pulled_once_and_runs_and_a_missing_one_is_assembled],
    PROCESSES.with(&[Crane]).short() => [
        a_program_of_upstream_comes_from_its_image,
        a_silent_registry_is_waited_for_once_and_for_seconds,
    ],
}

const PUBLISHED: &str = "registry.example.com/tools/true:1";
const TIMEOUT: Duration = Duration::from_mins(1);

fn image(reference: &str) -> Result<Image> {
    Image::of_program(reference, "true", Path::new("/bin/true"))
}

fn registries(cache: &Path, port: u16) -> Registries {
    Registries::new(Cache::at(cache.into()), Some(format!("127.0.0.1:{port}")))
}

/// Starts a registry that has this image.
fn start_registry(port: u16, image: &Image) -> Result<TemporaryProcesses> {
    let (processes, crane) = (registry::start(port)?, CRANE.install(&Cache::of_user()?)?.join("crane"));
    let archive = processes.folder().join("published.tar");
    image.write(&archive)?;
    let (_, path) = image.reference.split_once('/').context("the image has no registry")?;
    output(Command::new(crane).arg("push").arg(archive).arg(format!("127.0.0.1:{port}/{path}")))?;
    Ok(processes)
}

async fn a_published_image_is_pulled_once_and_runs_and_a_missing_one_is_assembled() -> Result<()> {
    with_namespace("pulled", async |trial| {
        let (cluster, folder, port) = (&trial.cluster, tempfile::tempdir()?, testkit::free_port());
        let registry = start_registry(port, &image(PUBLISHED)?)?;
        let pull = || registries(folder.path(), port).image(PUBLISHED, |_| bail!("it was not pulled"));
        pull()?;
        let missing = "registry.example.com/tools/true:2";
        let missing = registries(folder.path(), port).image(missing, |_| image(missing))?;
        ensure!(matches!(missing, Loadable::Assembled(_)), "{missing:?}");
        drop(registry);
        cluster.load(&pull()?, &nodes::ALL)?;
        let container = json!({ "name": "true", "image": PUBLISHED, "imagePullPolicy": "Never" });
        let spec = json!({ "restartPolicy": "Never", "containers": [container] });
        trial.apply(json!({ "apiVersion": "v1", "kind": "Pod", "metadata": { "name": "true" }, "spec": spec })).await?;
        wait_for("the pulled image runs", TIMEOUT, async || {
            let pod = cluster.kubectl(&["get", "pod", "true", "--namespace", trial.namespace])?;
            ensure!(pod.contains("Completed"), "{pod}");
            Ok(Some(()))
        })
        .await
    })
    .await
}

fn a_program_of_upstream_comes_from_its_image() -> Result<()> {
    let (folder, port) = (tempfile::tempdir()?, testkit::free_port());
    let stand_in = Image::of_program(&V1_18.sidecar_image_name(), "daprd", Path::new("/bin/sh"))?;
    let _registry = start_registry(port, &stand_in)?;
    let daprd = V1_18.get(&registries(folder.path(), port), Part::Daprd)?.join("daprd");
    assert_eq!(output(Command::new(daprd).args(["-c", "echo pulled"]))?, "pulled\n");
    Ok(())
}

fn a_silent_registry_is_waited_for_once_and_for_seconds() -> Result<()> {
    let (silent, folder) = (TcpListener::bind("127.0.0.1:0")?, tempfile::tempdir()?);
    let registries = registries(folder.path(), silent.local_addr()?.port());
    let began = Instant::now();
    for reference in [PUBLISHED, "registry.example.com/tools/other:1"] {
        ensure!(matches!(registries.image(reference, |_| image(reference))?, Loadable::Assembled(_)));
    }
    ensure!(began.elapsed() < Duration::from_secs(15), "it took {:?}", began.elapsed());
    silent.set_nonblocking(true)?;
    assert_eq!(silent.incoming().map_while(Result::ok).count(), 1);
    Ok(())
}
