//! Decides where a published image comes from: its registry if that answers, otherwise programs on this machine.
//!
//! crane pulls the images. So their programs can be had without an engine, and an archive has only one platform: those
//! of `docker save` may name layers that they lack.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use anyhow::{Context, Result, bail};
use release::architecture::Architecture;
use serde_json::{Value, json};

use crate::cache::{Cache, Entry};
use crate::command::{logged, output};
use crate::conda::CRANE;
use crate::images::Image;
use crate::progress::say;

/// `never` skips every attempt to pull.
pub const PULL_VARIABLE: &str = "DAPRCP_PULL";
/// Host, port and optional path of a registry that has all images under their usual paths.
pub const MIRROR_VARIABLE: &str = "DAPRCP_MIRROR";
/// Time limit for the first answer of a registry.
const ANSWER_SECONDS: &str = "10";

/// Whether each registry that this process has asked has answered.
static ANSWERED: Mutex<BTreeMap<String, Arc<OnceLock<bool>>>> = Mutex::new(BTreeMap::new());
/// The images that this process could not pull.
static FAILED: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

/// An image that nodes can load.
#[derive(Debug, Clone)]
pub enum Loadable {
    /// An archive in the cache.
    Pulled {
        reference: String,
        archive: PathBuf,
    },
    Assembled(Image),
}

#[derive(Debug)]
pub struct Registries {
    pub cache: Cache,
    may_pull: bool,
    mirror: Option<String>,
}

impl Registries {
    /// Follows [`PULL_VARIABLE`] and [`MIRROR_VARIABLE`].
    pub fn of_user() -> Result<Self> {
        Self::with(&Cache::of_user()?)
    }

    /// The same with this cache.
    pub fn with(cache: &Cache) -> Result<Self> {
        let variable = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
        let may_pull = match variable(PULL_VARIABLE).as_deref() {
            None | Some("auto") => true,
            Some("never") => false,
            Some(other) => bail!("{PULL_VARIABLE} is {other:?}; allowed are \"auto\" and \"never\""),
        };
        Ok(Self { may_pull, ..Self::new(cache.clone(), variable(MIRROR_VARIABLE)) })
    }

    pub fn new(cache: Cache, mirror: Option<String>) -> Self {
        Self { cache, may_pull: true, mirror }
    }

    /// Returns the published image, or else the one that `assemble` makes.
    pub fn image(&self, reference: &str, assemble: impl FnOnce(&Cache) -> Result<Image>) -> Result<Loadable> {
        match self.pull(reference) {
            Some(archive) => Ok(Loadable::Pulled { reference: reference.to_owned(), archive }),
            None => assemble(&self.cache).map(Loadable::Assembled),
        }
    }

    /// Returns an archive of a published image, from the cache or its registry. Prints the reason if there is none.
    pub fn pull(&self, reference: &str) -> Option<PathBuf> {
        let (host, path) = reference.split_once('/').filter(|(host, _)| self.may_pull && *host != "localhost")?;
        let (name, version) = path.rsplit('/').next()?.split_once(':')?;
        let source = format!("{}/{path}", self.mirror.as_deref().unwrap_or(host));
        // With the mirror, whose images need not be the published ones.
        let entry = Entry { name: &format!("image-{name}"), version, recipe: source.as_bytes() };
        let failed = || FAILED.lock().unwrap_or_else(PoisonError::into_inner);
        let has_failed = failed().contains(&source);
        if !self.cache.has(&entry) && (has_failed || !Self::answers(source.split('/').next()?)) {
            return None;
        }
        let pulled = self.cache.get(&entry, |to, log| {
            let (platform, pulled) = (format!("--platform=linux/{}", Architecture::HOST.name()), to.join("pulled.tar"));
            logged(crane()?.args(["pull", &platform, &source]).arg(&pulled), log)?;
            retag(&pulled, reference, &to.join("image.tar"))?;
            Ok(fs::remove_file(pulled)?)
        });
        let folder = pulled.inspect_err(|error| {
            failed().insert(source.clone());
            say(format!("{source} was not pulled: {error:#}"));
        });
        Some(folder.ok()?.join("image.tar"))
    }

    fn answers(host: &str) -> bool {
        let answer =
            ANSWERED.lock().unwrap_or_else(PoisonError::into_inner).entry(host.to_owned()).or_default().clone();
        *answer.get_or_init(|| {
            let answers = is_registry(host);
            if !answers {
                say(format!("{host} does not answer, so its images are assembled; {PULL_VARIABLE}=never skips asking"));
            }
            answers
        })
    }
}

fn crane() -> Result<Command> {
    Ok(Command::new(CRANE.install(&Cache::of_user()?)?.join("crane")))
}

/// Copies the archive of an image, and gives the image this name.
fn retag(from: &Path, reference: &str, to: &Path) -> Result<()> {
    let mut copy = tar::Builder::new(File::create(to)?);
    for entry in tar::Archive::new(File::open(from)?).entries()? {
        let entry = entry?;
        let (mut header, path) = (entry.header().clone(), entry.path()?.into_owned());
        if path.as_os_str() == "manifest.json" {
            let mut manifest: Value = serde_json::from_reader(entry)?;
            manifest[0]["RepoTags"] = json!([reference]);
            let text = manifest.to_string();
            header.set_size(text.len() as u64);
            copy.append_data(&mut header, path, text.as_bytes())?;
        } else {
            copy.append_data(&mut header, path, entry)?;
        }
    }
    Ok(copy.finish()?)
}

/// Copies a file such as `bin/promtool` out of a pulled image into a folder.
pub fn extract(archive: &Path, file: &str, to: &Path) -> Result<()> {
    let files = to.join("files.tar");
    let exported = crane()?.args(["export", "-"]).arg(&files).stdin(File::open(archive)?).output()?;
    anyhow::ensure!(exported.status.success(), "crane export: {}", String::from_utf8_lossy(&exported.stderr));
    let mut all = tar::Archive::new(File::open(&files)?);
    let is_it = |path: &Path| Path::new("/").join(path) == Path::new("/").join(file);
    let found = all.entries_with_seek()?.flatten().find(|entry| entry.path().is_ok_and(|path| is_it(&path)));
    let mut found = found.with_context(|| format!("{} has no file /{file}", archive.display()))?;
    found.unpack(to.join(file.rsplit('/').next().unwrap_or(file)))?;
    Ok(fs::remove_file(files)?)
}

/// Asks with curl, which follows the same settings for a proxy as crane.
fn is_registry(host: &str) -> bool {
    let url = match host {
        "docker.io" => "https://registry-1.docker.io/v2/".to_owned(),
        _ if is_loopback(host) => format!("http://{host}/v2/"),
        _ => format!("https://{host}/v2/"),
    };
    let mut curl = Command::new("curl");
    curl.args(["--silent", "--output", "/dev/null", "--write-out", "%{http_code}", "--max-time", ANSWER_SECONDS]);
    output(curl.args(["--url", &url])).is_ok_and(|status| status == "200" || status == "401")
}

fn is_loopback(host: &str) -> bool {
    ["localhost:", "127.0.0.1:", "[::1]:"].iter().any(|start| host.starts_with(start))
}
