//! Builds the sample applications in `e2e/samples`, and their images.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use aws_lc_rs::digest::{SHA256, digest};
use release::sample;

use crate::cache::{Cache, Entry};
use crate::command;
use crate::images::Image;
use crate::modules::{e2e_folder, go_build};

/// Each has a folder, a program and an image of this name. The tutorial has one more.
pub const NAMES: [&str; 4] = ["actor-host", "order-processor", "order-service", "payment-service"];

/// An admission webhook, whose image only its test loads.
pub const ANNOTATOR: &str = "annotator";

/// Returns the images, and builds the programs if they are not in the cache.
pub fn images(cache: &Cache) -> Result<Vec<Image>> {
    let folder = build(cache)?;
    let image = |name: &str| Image::of_program(&format!("localhost/fuse/{name}:latest"), name, &folder.join(name));
    NAMES.into_iter().map(image).chain([sample::image(&folder.join(sample::NAME))]).collect()
}

/// A text that changes whenever the source code of the samples changes.
pub fn fingerprint() -> Result<String> {
    Ok(hex::encode(&digest(&SHA256, &recipe()?).as_ref()[..8]))
}

fn recipe() -> Result<Vec<u8>> {
    let mut recipe = Vec::new();
    add_sources(&e2e_folder().join("samples"), &mut recipe)?;
    Ok(recipe)
}

/// Returns the folder with the programs, and builds them if they are not in the cache.
pub fn build(cache: &Cache) -> Result<PathBuf> {
    let sources = e2e_folder().join("samples");
    let recipe = recipe()?;
    let entry = Entry { name: "samples", version: "1", recipe: &recipe };
    cache.get(&entry, |to, log| {
        let packages = NAMES.into_iter().chain([sample::NAME, ANNOTATOR]).map(|name| format!("./{name}"));
        command::logged(go_build("-s -w", to).args(packages).current_dir(&sources), log)
    })
}

/// Adds name and content of every source file of the Go module in `folder`, in a fixed order.
pub(crate) fn add_sources(folder: &Path, recipe: &mut Vec<u8>) -> Result<()> {
    let entries = fs::read_dir(folder).with_context(|| format!("list {}", folder.display()))?;
    let mut paths: Vec<PathBuf> = entries.flatten().map(|entry| entry.path()).collect();
    paths.sort();
    for path in paths {
        if path.is_dir() {
            add_sources(&path, recipe)?;
        } else if path.extension().is_some_and(|kind| ["c", "go", "mod", "sum"].iter().any(|known| kind == *known)) {
            recipe.extend(path.strip_prefix(e2e_folder())?.display().to_string().into_bytes());
            recipe.extend(fs::read(&path).with_context(|| format!("read {}", path.display()))?);
        }
    }
    Ok(())
}
