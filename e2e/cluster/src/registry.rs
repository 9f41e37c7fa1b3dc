//! Decides where a published image comes from: its registry if that answers, otherwise programs on this machine.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::Command;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use anyhow::{Result, bail};
use programs::cache::{Cache, Entry};
use programs::command::{logged, output};
use programs::images::Image;
use programs::progress::say;

use crate::engine::Engine;
use crate::mode::Provider;

/// `never` skips every attempt to pull.
pub const PULL_VARIABLE: &str = "DAPRCP_PULL";
/// Host, port and optional path of a registry that has all images under their usual paths.
pub const MIRROR_VARIABLE: &str = "DAPRCP_MIRROR";
/// Time limit for the first answer of a registry.
const ANSWER_SECONDS: &str = "4";

/// Whether each registry that this process has asked has answered.
static ANSWERED: Mutex<BTreeMap<String, Arc<OnceLock<bool>>>> = Mutex::new(BTreeMap::new());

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
    engine: Engine,
    cache: Cache,
    may_pull: bool,
    mirror: Option<String>,
}

impl Registries {
    /// Follows [`PULL_VARIABLE`] and [`MIRROR_VARIABLE`].
    pub fn of_user(engine: &Engine) -> Result<Self> {
        let variable = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
        let may_pull = match variable(PULL_VARIABLE).as_deref() {
            None | Some("auto") => true,
            Some("never") => false,
            Some(other) => bail!("{PULL_VARIABLE} is {other:?}; allowed are \"auto\" and \"never\""),
        };
        Ok(Self { may_pull, ..Self::new(engine, Cache::of_user()?, variable(MIRROR_VARIABLE)) })
    }

    pub fn new(engine: &Engine, cache: Cache, mirror: Option<String>) -> Self {
        Self { engine: engine.clone(), cache, may_pull: true, mirror }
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
        let entry = Entry { name: &format!("image-{name}"), version, recipe: reference.as_bytes() };
        if !self.cache.has(&entry) && !Self::answers(source.split('/').next()?) {
            return None;
        }
        let pulled = self.cache.get(&entry, |to, log| {
            let mut pull = self.engine.online();
            pull.arg("pull");
            if self.engine.provider != Provider::Docker && is_loopback(&source) {
                pull.arg("--tls-verify=false");
            }
            logged(pull.arg(&source), log)?;
            logged(self.engine.online().args(["tag", &source, reference]), log)?;
            logged(self.engine.online().args(["save", reference, "--output"]).arg(to.join("image.tar")), log)
        });
        let folder = pulled.inspect_err(|error| say(format!("{source} is assembled instead of pulled: {error:#}")));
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

/// Asks with curl, which follows the same settings for a proxy as the engines.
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
