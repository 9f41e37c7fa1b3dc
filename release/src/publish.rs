//! `make publish`: pushes the images and the chart of a release, and signs them and its checksums.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use clap::Args;
use provision::cache::Cache;
use provision::command::output;
use provision::conda::{COSIGN, CRANE};
use provision::progress::say;
use serde_json::Value;

use crate::compile::Programs;
use crate::dist::{CHECKSUMS, Dist, archive_of};
use crate::oci::table_of_contents;
use crate::{VERSION, chart, workspace};

/// Write a release, push its images and its chart, and sign them.
#[derive(Debug, Args)]
pub struct Publish {
    #[command(flatten)]
    pub dist: Dist,
    /// cosign's private key: a file, or the URI of a key service. Nothing is then sent to Sigstore's public log.
    /// Default: a certificate from Sigstore for your login, which that log records.
    #[arg(long, env = "COSIGN_KEY")]
    pub key: Option<String>,
}

struct Tools {
    crane: PathBuf,
    cosign: PathBuf,
}

/// Runs the tests of `make release`, as far as they do not disturb a local cluster. They name those that they leave out.
pub fn test_programs(dist: &Dist) -> Result<()> {
    let mut tests = Command::new(workspace().join("e2e/run"));
    // They write releases of their own, and must neither sign them nor give them this one's settings.
    tests.args(["test", "--release", "--spare-cluster"]).env_remove("COSIGN_KEY").env_remove("MAKEFLAGS");
    tests.args(dist.architectures.iter().map(|architecture| format!("--architectures={}", architecture.name())));
    let status = tests.status().context("start e2e/run")?;
    ensure!(status.success(), "nothing was pushed, because the tests did not pass; CHECK=no publishes without them");
    Ok(())
}

/// Pushes the image in an archive under this reference.
pub(crate) fn push(crane: &Path, archive: &Path, image: &str) -> Result<()> {
    say(format!("pushing {image}"));
    let layout = tempfile::tempdir()?;
    tar::Archive::new(File::open(archive)?).unpack(&layout)?;
    // The archive lists the image under two names, and crane takes only one.
    let index = layout.path().join("index.json");
    let listed: Value = serde_json::from_slice(&fs::read(&index)?)?;
    fs::write(index, table_of_contents(&[listed["manifests"][0].clone()]))?;
    let pushed = output(Command::new(crane).arg("push").arg(layout.path()).arg(image));
    pushed.map(drop).with_context(|| format!("push {image}; if the registry needs a login, run `docker login`"))
}

impl Publish {
    /// `programs` builds the programs. That takes long, so whatever can be refused is refused before.
    pub fn run(&self, programs: impl FnOnce() -> Result<Vec<Programs>>) -> Result<()> {
        let registry = &self.dist.registry;
        ensure!(
            !registry.is_nowhere(),
            "{registry} is no registry: run make publish REGISTRY=registry.example.com/dapr"
        );
        if let Some(key) = self.key.as_ref().filter(|key| !key.contains("://")) {
            // The value is not shown, because it could be the key itself.
            File::open(key)
                .context("COSIGN_KEY names no file that can be read; `cosign generate-key-pair` writes one")?;
        }
        let cache = Cache::of_user()?;
        let tools =
            Tools { crane: CRANE.install(&cache)?.join("crane"), cosign: COSIGN.install(&cache)?.join("cosign") };
        let digests = self.dist.write(&programs()?)?;
        // First, so that nothing is pushed if signing does not work.
        let checksums = self.dist.folder.join(CHECKSUMS);
        let bundle = checksums.with_extension("sigstore.json");
        self.sign(&tools, "sign-blob", &["--bundle".as_ref(), bundle.as_ref(), checksums.as_ref()])?;
        for (service, digest) in &digests {
            self.push_image(&tools, service, digest)?;
        }
        // Last, so that no chart names a missing image.
        self.dist.chart_packages().iter().try_for_each(|package| self.push_chart(&tools, package))?;
        say(format!(
            "published; to install it:\n  helm install dapr oci://{registry}/charts/dapr --version {} \
             --namespace dapr-system --create-namespace --wait{}",
            self.dist.chart_version(),
            if registry.is_on_loopback() { " --plain-http" } else { "" }
        ));
        Ok(())
    }

    /// The tags come last, so they never name an image without a signature. The next revision takes over the tag
    /// [`VERSION`]. The image then keeps that of the rising version, because some registries delete untagged images.
    fn push_image(&self, tools: &Tools, service: &str, digest: &str) -> Result<()> {
        let image = format!("{}/{service}@{digest}", self.dist.registry);
        push(&tools.crane, &self.dist.folder.join(archive_of(service)), &image)?;
        self.sign_pushed(tools, &image)?;
        let tag = |name: &str| output(Command::new(&tools.crane).args(["tag", &image, name])).map(drop);
        tag(&self.dist.rising_version()).and_then(|()| tag(VERSION))
    }

    fn push_chart(&self, tools: &Tools, package: &str) -> Result<()> {
        let charts = format!("{}/charts", self.dist.registry);
        say(format!("pushing {package} to {charts}"));
        let mut push = Command::new(chart::helm()?);
        push.arg("push").arg(self.dist.folder.join(package)).arg(format!("oci://{charts}"));
        let pushed = push.args(self.dist.registry.is_on_loopback().then_some("--plain-http")).output()?;
        // The tag may name another chart by now.
        let said = String::from_utf8_lossy(&[pushed.stdout, pushed.stderr].concat()).into_owned();
        let digest = said.lines().find_map(|line| line.strip_prefix("Digest: ")).filter(|_| pushed.status.success());
        self.sign_pushed(tools, &format!("{charts}/dapr@{}", digest.with_context(|| format!("helm push: {said}"))?))
    }

    /// In both formats, because some policy engines find a bundle only in a registry with the referrers API.
    fn sign_pushed(&self, tools: &Tools, reference: &str) -> Result<()> {
        self.sign(tools, "sign", &[reference.as_ref()])?;
        self.sign(
            tools,
            "sign",
            &["--new-bundle-format=false", "--use-signing-config=false", reference].map(OsStr::new),
        )
    }

    /// cosign gets the terminal, because it may ask for a password or a login.
    fn sign(&self, tools: &Tools, verb: &str, arguments: &[&OsStr]) -> Result<()> {
        let mut cosign = Command::new(&tools.cosign);
        cosign.args([verb, "--yes"]);
        if let Some(key) = &self.key {
            cosign.args(["--use-signing-config=false", "--tlog-upload=false", "--key", key]);
        }
        let status = cosign.args(arguments).status().context("start cosign")?;
        ensure!(status.success(), "cosign could not sign ({status}); its messages are above");
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_registry_or_key_is_refused_before_the_build() {
        let refusal = |registry: &str, key: &str| {
            let publish = Publish { dist: Dist::of(registry.parse().unwrap(), "unused".into()), key: Some(key.into()) };
            format!("{:#}", publish.run(|| anyhow::bail!("the build began")).unwrap_err())
        };
        assert!(refusal("localhost/dapr", "Cargo.toml").contains("REGISTRY="));
        let error = refusal("127.0.0.1:1/dapr", "-----BEGIN secret");
        assert!(error.contains("COSIGN_KEY") && !error.contains("secret"), "{error}");
    }
}
