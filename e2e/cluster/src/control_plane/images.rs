//! Finds the images in the rendered chart, and adds them to the nodes.

use std::collections::BTreeSet;
use std::fs::File;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, bail};
use programs::cache::Cache;
use programs::command::output;
use programs::images::Image;
use programs::ours::{self, CONTROL_PLANE};
use programs::progress::side_by_side;
use programs::registry::{Loadable, Registries};
use programs::upstream::{Part, Release, V1_16, V1_17, V1_18, V1_18_3, V1_19};
use serde::Deserialize;
use serde_json::Value;

use crate::kind::loaded_images::Before;
use crate::options::Up;
use crate::{Cluster, nodes};

/// The image of upstream's scheduler, which the chart can install in place of ours.
const UPSTREAMS_SCHEDULER: &str = "ghcr.io/dapr/scheduler";

const SIDECAR: &str = "daprd";
/// That of the chart, also for the images of upstream.
const DEFAULT_TAG: &str = env!("CARGO_PKG_VERSION");

/// The programs for the images in the chart.
#[derive(Debug, Clone)]
pub struct Binaries {
    folder: PathBuf,
    /// The release of the services, if they are upstream's.
    upstream: Option<&'static Release>,
    cache: Cache,
}

/// The images that were new to the nodes.
#[derive(Debug, Default)]
pub struct Imported {
    pub any: bool,
    /// Programs whose image replaced one of the same reference.
    pub replaced: BTreeSet<String>,
}

/// Returns the release that the tag of a reference names. The chart's default may be a later patch than [`V1_19`].
fn release_of(reference: &str) -> Result<&'static Release> {
    let mut releases = [&V1_19, &V1_18, &V1_18_3, &V1_17, &V1_16].into_iter();
    let named = releases.find(|release| reference.ends_with(&format!(":{}", release.version)));
    let named = named.or(reference.ends_with(&format!(":{DEFAULT_TAG}")).then_some(&V1_19));
    named.with_context(|| format!("{reference} is not of a release that can be built here"))
}

impl Binaries {
    /// Builds the services.
    pub fn build(options: &Up, cache: &Cache) -> Result<Self> {
        let upstream = options.control_plane.release();
        let folder = match (&options.binaries, upstream) {
            (Some(folder), _) => folder.clone(),
            (None, None) => ours::programs()?,
            (None, Some(release)) => release.build(cache, Part::ControlPlane)?,
        };
        Ok(Self { folder, upstream, cache: cache.clone() })
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.join(name)
    }

    /// A third of a debug build are symbols, which every node would have to hash and to unpack.
    fn for_image(&self, name: &str) -> Result<PathBuf> {
        let (program, stripped) = (self.path(name), self.path(name).with_extension("stripped"));
        if !self.folder.ends_with("debug") {
            return Ok(program);
        }
        let changed = |file: &PathBuf| file.metadata().and_then(|it| it.modified()).ok();
        if changed(&stripped) != changed(&program) {
            output(Command::new("strip").arg(&program).arg("-o").arg(&stripped))?;
            File::open(&stripped)?.set_modified(program.metadata()?.modified()?)?;
        }
        Ok(stripped)
    }

    /// Upstream's scheduler is only built when a chart installs it. That of 1.18 stands in for older ones.
    fn image(&self, reference: &str, registries: &Registries) -> Result<Loadable> {
        let name = program_of(reference);
        let of_upstream = |release: &Release, part, cache: &Cache| {
            Image::of_program(reference, name, &release.build(cache, part)?.join(name))
        };
        let image = match name {
            SIDECAR => {
                return registries.image(reference, |cache| of_upstream(release_of(reference)?, Part::Daprd, cache));
            }
            "scheduler" if self.upstream.is_some() || is_upstreams_scheduler(reference) => {
                let is_current = release_of(reference)?.version == V1_19.version;
                of_upstream(if is_current { &V1_19 } else { &V1_18_3 }, Part::Scheduler, &self.cache)
            }
            _ => Image::of_service(reference, name, &self.for_image(name)?),
        };
        image.map(Loadable::Assembled)
    }

    /// Adds the images in the rendered chart to the nodes, unless they have them.
    pub fn import(&self, rendered: &str, cluster: &Cluster, registries: &Registries) -> Result<Imported> {
        let references = references(rendered, &[&CONTROL_PLANE[..], &[SIDECAR]].concat())?;
        let loaded =
            side_by_side(&references, |reference| cluster.load(&self.image(reference, registries)?, &nodes::ALL))?;
        let replaced = references.iter().zip(&loaded).filter(|(_, before)| **before == Before::Other);
        Ok(Imported {
            any: loaded.iter().any(|before| *before != Before::Same),
            replaced: replaced.map(|(reference, _)| program_of(reference).to_owned()).collect(),
        })
    }
}

/// Whether upstream publishes this image, and the chart installs it beside ours.
fn is_upstreams_scheduler(reference: &str) -> bool {
    reference.rsplit_once(':').is_some_and(|(name, _tag)| name == UPSTREAMS_SCHEDULER)
}

/// Returns all references to images of these programs in the rendered chart.
fn references(rendered: &str, programs: &[&str]) -> Result<BTreeSet<String>> {
    let mut found = BTreeSet::new();
    for document in serde_yaml::Deserializer::from_str(rendered) {
        let value = Value::deserialize(document).context("understand the rendered chart")?;
        collect(&value, programs, &mut found);
    }
    if found.is_empty() {
        bail!("the rendered chart has no images of Dapr");
    }
    Ok(found)
}

fn collect(value: &Value, programs: &[&str], found: &mut BTreeSet<String>) {
    match value {
        Value::String(text) if is_reference(text) && programs.contains(&program_of(text)) => {
            found.insert(text.clone());
        }
        Value::Array(items) => items.iter().for_each(|item| collect(item, programs, found)),
        Value::Object(fields) => fields.values().for_each(|field| collect(field, programs, found)),
        _ => {}
    }
}

/// Returns the last part of a reference without its tag: `daprd` for `ghcr.io/dapr/daprd:1.18.3`.
fn program_of(reference: &str) -> &str {
    let last = reference.rsplit('/').next().unwrap_or(reference);
    last.split([':', '@']).next().unwrap_or(last)
}

fn is_reference(text: &str) -> bool {
    let last = text.rsplit('/').next().unwrap_or(text);
    text.contains('/')
        && last.contains(':')
        && !text.contains("://")
        && text.chars().all(|c| c.is_ascii_alphanumeric() || "/:.-_@".contains(c))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn images_in_containers_and_in_environment_variables_are_found() {
        let rendered = "spec: {containers: [{image: 'localhost/dapr/sentry:1', env: [{value: 'ghcr.io/dapr/daprd:1.18.3'}]}]}\n\
                        ---\nurl: http://x/sentry:80\nother: 'busybox/sh:1'\n";
        let found = references(rendered, &["sentry", "daprd"]).unwrap();
        assert_eq!(found.into_iter().collect::<Vec<_>>(), ["ghcr.io/dapr/daprd:1.18.3", "localhost/dapr/sentry:1"]);
    }
}
