//! A release works in every way in which a user can get it: from its folder, from a registry, and as a static
//! manifest.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use cluster::Cluster;
use cluster::control_plane::helm::{NAMESPACE as SYSTEM, acceptance_values};
use cluster::options::Up;
use e2e::compat::bundle::Bundle;
use e2e::compat::pages::{RELEASE_FILES, TUTORIAL};
use e2e::compat::terminal::Terminal;
use e2e::compat::{change_control_plane, control_plane_is_rolled_out, registry, values_file};
use e2e::traffic::jobs::JobApp;
use e2e::trial::with_namespace;
use programs::cache::Cache;
use programs::command::output;
use programs::conda::{COSIGN, CRANE, HELM_4};
use programs::former;
use programs::ours::{CONTROL_PLANE, workspace};
use quickstart::test_sidecar;
use release::VERSION;
use release::architecture::Architecture;
use release::compile::Programs;
use release::dist::Dist;
use release::publish::Publish;
use serde_json::json;
use testkit::free_port;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

e2e::tests! {
    EMPTY_CLUSTER.with(&[LastRelease, Helm4]).about(SIDECARS_PEERS).reading(&[RELEASE_FILES, TUTORIAL]) => [
        the_manual_leads_from_a_release_to_an_application_and_through_an_upgrade,
    ],
    EMPTY_CLUSTER.about(&[Plugin]).reading(&[RELEASE_FILES]) => [the_static_manifest_installs_the_control_plane],
    EMPTY_CLUSTER.with(&[Crane, Cosign, Helm4]).about(&[]) => [
        a_published_release_is_signed_and_runs_from_its_registry,
    ],
    PROCESSES.with(&[Crane, Cosign]).about(&[]) => [the_images_of_a_release_keep_a_tag_after_the_next_revision],
}

const VERIFY: &str = "cosign verify --key cosign.pub --insecure-ignore-tlog";

pub fn images_of_the_control_plane(cluster: &Cluster) -> Result<Vec<String>> {
    let images = "--output=jsonpath={.items[*].spec.template.spec.containers[*].image}";
    let images = cluster.kubectl(&["get", "deploy,statefulset", "--namespace", SYSTEM, images])?;
    let mut images: Vec<String> = images.split_whitespace().map(str::to_owned).collect();
    images.sort();
    Ok(images)
}

fn runs_the_images_of(cluster: &Cluster, release: &Path) -> Result<()> {
    let list = fs::read_to_string(release.join("images.txt"))?;
    let (mut released, running): (Vec<_>, _) = (list.lines().collect(), images_of_the_control_plane(cluster)?);
    released.sort_unstable();
    ensure!(running == released, "the cluster runs {running:?} instead of {released:?}");
    Ok(())
}

async fn the_manual_leads_from_a_release_to_an_application_and_through_an_upgrade() -> Result<()> {
    with_namespace("release-manual", async |trial| {
        let (cluster, terminal) = (&trial.cluster, Terminal::in_release(&trial.cluster)?);
        // `compat_documents` uses Helm 3.
        terminal.install(&tool(&HELM_4, "helm")?)?;
        terminal.try_release()?;
        cluster::reset::remove_dapr(cluster)?;

        // While the version is unchanged, its images would have the current names, and no pod would be replaced.
        let values = values_file(&json!({ "global": { "controlPlane": { "tag": former::COMMIT } } }))?;
        let built = former::build(&Cache::of_user()?)?;
        let values = vec![values.path().to_owned()];
        change_control_plane(Up { chart: Some(built.join("chart")), binaries: Some(built), values, ..Up::default() })
            .await?;
        trial.wait_for_injection().await?;
        let (jobs, bundle) = (JobApp::start(trial).await?, Bundle::read(&trial.access).await?);
        terminal.follow_section(RELEASE_FILES, "Upgrade")?;
        runs_the_images_of(cluster, &terminal.folder())?;
        jobs.keeps_its_jobs().await?;
        ensure!(Bundle::read(&trial.access).await?.ca() == bundle.ca(), "the CA changed");
        trial.wait_for_injection().await?;
        for section in ["Check", "Uninstall"] {
            terminal.follow_section(RELEASE_FILES, section)?;
        }
        ensure!(images_of_the_control_plane(cluster)?.is_empty(), "the control plane is still there");
        Ok(())
    })
    .await
}

async fn the_static_manifest_installs_the_control_plane() -> Result<()> {
    with_namespace("release-manifest", async |trial| {
        let terminal = Terminal::in_release(&trial.cluster)?;
        terminal.run(r#"for image in *.oci.tar; do kind load image-archive "$image"; done"#)?;
        terminal.run("kubectl apply --server-side --force-conflicts --filename crds.yaml")?;
        terminal.run("kubectl apply --server-side --filename dapr.yaml")?;
        control_plane_is_rolled_out(&trial.cluster)?;
        trial.wait_for_injection().await?;
        terminal.follow_section(RELEASE_FILES, "Check")
    })
    .await
}

pub fn tool(package: &programs::conda::Package, name: &str) -> Result<PathBuf> {
    Ok(package.install(&Cache::of_user()?)?.join(name))
}

/// Returns an address at which the nodes reach this port on loopback, as long as `tasks` exists.
pub async fn open_to_nodes(cluster: &Cluster, port: u16, tasks: &mut JoinSet<()>) -> Result<SocketAddr> {
    let listener = TcpListener::bind((cluster.nodes()?.host_address()?, 0)).await?;
    let address = listener.local_addr()?;
    tasks.spawn(async move {
        let mut connections = JoinSet::new();
        while let Ok((mut node, _)) = listener.accept().await {
            connections.spawn(async move {
                tokio::io::copy_bidirectional(&mut node, &mut TcpStream::connect(("127.0.0.1", port)).await?).await
            });
        }
    });
    Ok(address)
}

/// Everything that was published has its signature, and an image that was changed afterwards has none.
fn only_the_published_is_signed(terminal: &Terminal, registry: &str, release: &Path) -> Result<()> {
    for name in CONTROL_PLANE.iter().chain(&["charts/dapr"]) {
        for is_bundle in [true, false] {
            terminal.run(&format!("{VERIFY} --new-bundle-format={is_bundle} {registry}/{name}:{VERSION}"))?;
        }
    }
    let verify_checksums = "cosign verify-blob --key cosign.pub --insecure-ignore-tlog --bundle";
    terminal.run(&format!("{verify_checksums} {0}/SHA256SUMS.sigstore.json {0}/SHA256SUMS", release.display()))?;
    let image = format!("{registry}/sentry:{VERSION}");
    terminal.run(&format!("crane mutate --platform linux/{} --env A=b {image}", Architecture::HOST.name()))?;
    let refusal = terminal.run(&format!("{VERIFY} {image}")).err().context("a changed image has a signature")?;
    ensure!(format!("{refusal:#}").contains("no signatures found"), "{refusal:#}");
    Ok(())
}

fn a_range_gets_the_newest_revision(terminal: &Terminal, dist: &Dist) -> Result<()> {
    let (charts, sources) = (format!("oci://{}/charts", dist.registry), workspace().display());
    for revision in [10, 2] {
        terminal.run(&format!("make --directory '{sources}' chart REVISION={revision} PACKAGES=\"$PWD/later\""))?;
    }
    terminal.run(&format!("for chart in later/*.tgz; do helm push --plain-http $chart {charts}; done"))?;
    let newest = Dist { revision: Some(10), ..dist.clone() }.rising_version();
    for helm in ["helm".into(), tool(&HELM_4, "helm")?] {
        let shown = terminal
            .run(&format!("{} show chart {charts}/dapr --plain-http --version '~{VERSION}'", helm.display()))?;
        ensure!(shown.contains(&format!("version: {newest}")), "{shown}");
    }
    Ok(())
}

/// Some registries delete an image without a tag, although installations pin its digest.
fn the_images_of_a_release_keep_a_tag_after_the_next_revision() -> Result<()> {
    let (scratch, port, crane) = (tempfile::tempdir()?, free_port(), tool(&CRANE, "crane")?);
    let (_running, folder) = (registry::start(port)?, scratch.path());
    output(
        Command::new(tool(&COSIGN, "cosign")?).arg("generate-key-pair").env("COSIGN_PASSWORD", "").current_dir(folder),
    )?;
    let first = Dist::of(format!("127.0.0.1:{port}/dapr").parse().map_err(anyhow::Error::msg)?, folder.join("dist"));
    let mut images = String::new();
    for revision in [None, Some(1)] {
        for name in CONTROL_PLANE.iter().chain(&["kubectl-dapr", "sample"]) {
            fs::write(folder.join(name), format!("a stand-in for {name} of the revision {revision:?}"))?;
        }
        let programs =
            Programs { architecture: Architecture::HOST, folder: folder.into(), sample: folder.join("sample") };
        let key = Some(folder.join("cosign.key").display().to_string());
        Publish { dist: Dist { revision, ..first.clone() }, key }.run(|| Ok(vec![programs]))?;
        images += &fs::read_to_string(first.folder.join("images.txt"))?;
    }
    ensure!(images.lines().count() == 2 * CONTROL_PLANE.len(), "{images}");
    for image in images.lines() {
        let (name, digest) = image.split_once(&format!(":{VERSION}@")).context("an image has no digest")?;
        let tags = output(Command::new(&crane).args(["ls", "--full-ref", "--omit-digest-tags", name]))?;
        let tagged = tags.lines().map(|tag| output(Command::new(&crane).args(["digest", tag])));
        ensure!(tagged.collect::<Result<String>>()?.contains(digest), "{image} has none of the tags {tags}");
    }
    Ok(())
}

async fn a_published_release_is_signed_and_runs_from_its_registry() -> Result<()> {
    with_namespace("release-published", async |trial| {
        let (cluster, scratch, port) = (&trial.cluster, tempfile::tempdir()?, free_port());
        let (_running, terminal) = (registry::start(port)?, Terminal::of(cluster)?);
        terminal.install(&tool(&COSIGN, "cosign")?)?;
        terminal.install(&tool(&CRANE, "crane")?)?;
        terminal.run("COSIGN_PASSWORD= cosign generate-key-pair")?;
        let (host, key) = (format!("127.0.0.1:{port}"), terminal.folder().join("cosign.key").display().to_string());
        let registry = format!("{host}/dapr");
        let dist = Dist::of(registry.parse().map_err(anyhow::Error::msg)?, scratch.path().join("dist"));
        let publish = Publish { dist: dist.clone(), key: Some(key) };
        publish.run(e2e::compat::terminal::programs)?;
        only_the_published_is_signed(&terminal, &registry, &dist.folder)?;

        // The tag of sentry now names the changed image, which the chart does not take.
        let mut forwarding = JoinSet::new();
        cluster.nodes()?.mirror(&host, open_to_nodes(cluster, port, &mut forwarding).await?)?;
        let values = acceptance_values().into_iter().map(|file| format!(" --values {}", file.display()));
        terminal.run(&format!(
            "helm install dapr oci://{registry}/charts/dapr --version {VERSION} --plain-http --namespace {SYSTEM} \
             --create-namespace --wait{}",
            values.collect::<Vec<_>>().concat()
        ))?;
        runs_the_images_of(cluster, &dist.folder)?;
        let pulls = cluster.kubectl(&["get", "events", "--namespace", SYSTEM, "--field-selector=reason=Pulled"])?;
        for name in CONTROL_PLANE {
            ensure!(pulls.contains(&format!("Successfully pulled image \"{registry}/{name}:")), "{name}: {pulls}");
        }
        ensure!(test_sidecar(&trial.access, None).await?, "a building block failed");
        a_range_gets_the_newest_revision(&terminal, &dist)
    })
    .await
}
