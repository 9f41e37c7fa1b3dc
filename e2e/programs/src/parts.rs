//! Everything that a kind cluster is made of.

use std::path::PathBuf;
use std::thread;

use anyhow::Result;

use crate::command::abandon;
use crate::conda::{HELM, KUBECTL, Package};
use crate::images::Image;
use crate::node_image::NodeImage;
use crate::progress::finished;
use crate::registry::{Loadable, Registries};
use crate::upstream::Release;
use crate::{backend_images, modules, samples, sidecar};

#[derive(Debug)]
pub struct Parts {
    pub kind: PathBuf,
    pub node: NodeImage,
    pub kubectl: PathBuf,
    pub helm: PathBuf,
    pub backends: Vec<Loadable>,
    pub samples: Vec<Image>,
}

impl Parts {
    /// Gets the parts and the sidecar for a release while `compile` runs. The first error ends all of this work.
    pub fn get(release: &Release, kubernetes: &Package, compile: impl FnOnce() -> Result<()> + Send) -> Result<Self> {
        let registries = &Registries::of_user()?;
        let cache = &registries.cache;
        thread::scope(|scope| {
            let compiled = scope.spawn(|| or_abandon(compile));
            let node = scope.spawn(|| or_abandon(|| NodeImage::get(registries, kubernetes)));
            let backends = scope.spawn(|| or_abandon(|| backend_images::all(registries)));
            or_abandon(|| {
                let (kubectl, helm) = (KUBECTL.install(cache)?.join("kubectl"), HELM.install(cache)?.join("helm"));
                // One after the other, so that Go compiles their common packages once.
                sidecar::stand_in(release, registries)?;
                let (samples, kind) = (samples::images(cache)?, modules::kind(cache)?);
                finished(compiled)?;
                Ok(Self { kind, node: finished(node)?, kubectl, helm, backends: finished(backends)?, samples })
            })
        })
    }
}

fn or_abandon<T>(work: impl FnOnce() -> Result<T>) -> Result<T> {
    work().map_err(|error| abandon(&error))
}
