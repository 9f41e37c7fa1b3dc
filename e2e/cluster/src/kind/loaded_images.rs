//! Adds images to the nodes, and remembers which ones they have.

use std::collections::BTreeMap;
use std::fs::File;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::Path;

use anyhow::{Context, Result};
use programs::images::Image;
use programs::registry::Loadable;

use crate::nodes::Nodes;
use crate::state::State;

/// File in the state folder with the digest of each image by its reference, or the path of its archive in the cache.
pub const IMAGES_FILE: &str = "images.json";

/// What the nodes had under the name of an image.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Before {
    Nothing,
    Same,
    Other,
}

/// Adds an image to these nodes, unless they have it.
pub fn load(image: &Loadable, to: &[&str], nodes: &Nodes, state: &State) -> Result<Before> {
    match image {
        Loadable::Pulled { reference, archive } => {
            record(state, reference, &archive.display().to_string(), || nodes.import(to, archive))
        }
        Loadable::Assembled(image) => {
            let scratch = tempfile::tempdir_in(state.folder("images")?)?;
            let archive = scratch.path().join("image.tar");
            record(state, &image.reference, &digest_of(image, &archive, state)?, || {
                if !archive.exists() {
                    image.write(&archive)?;
                }
                nodes.import(to, &archive)
            })
        }
    }
}

/// Writes the archive only if the files of the image have changed, because that takes seconds before each test.
fn digest_of(image: &Image, archive: &Path, state: &State) -> Result<String> {
    let mut sources = DefaultHasher::new();
    format!("{image:?}").hash(&mut sources);
    for file in image.files.values().chain(&image.base) {
        let metadata = file.metadata().with_context(|| format!("read {}", file.display()))?;
        (metadata.len(), metadata.modified()?).hash(&mut sources);
    }
    let known = format!("images/{}.json", sources.finish());
    if let Ok(Some(digest)) = state.load(&known) {
        return Ok(digest);
    }
    let digest = image.write(archive)?;
    // Fails if another test saves the same at this moment.
    drop(state.save(&known, &digest));
    Ok(digest)
}

/// Calls `import`, unless the nodes have this version of the image.
fn record(state: &State, reference: &str, version: &str, import: impl FnOnce() -> Result<()>) -> Result<Before> {
    // Tests load images concurrently, also the same one.
    let _image = lock(state, &reference.replace('/', "_"))?;
    let before = match known(state)?.get(reference) {
        Some(loaded) if loaded == version => return Ok(Before::Same),
        Some(_) => Before::Other,
        None => Before::Nothing,
    };
    programs::progress::say(format!("loading image {reference}"));
    import()?;
    update(state, |all| drop(all.insert(reference.to_owned(), version.to_owned()))).map(|()| before)
}

/// A node has lost this image, so the next [`load`] imports it again.
pub fn mark_lost(state: &State, reference: &str) -> Result<()> {
    update(state, |all| all.get_mut(reference).into_iter().for_each(String::clear))
}

fn known(state: &State) -> Result<BTreeMap<String, String>> {
    state.load(IMAGES_FILE).map(Option::unwrap_or_default)
}

fn update(state: &State, change: impl FnOnce(&mut BTreeMap<String, String>)) -> Result<()> {
    let _list = lock(state, IMAGES_FILE)?;
    let mut all = known(state)?;
    change(&mut all);
    state.save(IMAGES_FILE, &all)
}

/// Holds the lock of this name until the result is dropped.
fn lock(state: &State, name: &str) -> Result<File> {
    let file = File::create(state.folder("images")?.join(format!("{name}.lock")))?;
    file.lock().with_context(|| format!("lock {name}")).map(|()| file)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_image_is_written_again_only_after_a_change_of_its_files() {
        let folder = tempfile::tempdir().unwrap();
        let (state, base) = (State::at(folder.path().into()), folder.path().join("base"));
        let digest = |name: &str| {
            let (image, archive) = (Image::on_base("localhost/x:1", &base, "/x"), state.path(name));
            (digest_of(&image, &archive, &state).unwrap(), archive.exists())
        };
        std::fs::write(&base, "one").unwrap();
        let (first, _) = digest("first.tar");
        assert_eq!(digest("second.tar"), (first.clone(), false));
        std::fs::write(&base, "other").unwrap();
        assert_ne!(digest("third.tar").0, first);
    }

    #[test]
    fn only_a_new_changed_or_lost_image_is_imported() {
        let folder = tempfile::tempdir().unwrap();
        let state = State::at(folder.path().into());
        let load = |digest: &str, works: bool| {
            record(&state, "localhost/dapr/sentry:1", digest, || works.then_some(()).context("no import")).ok()
        };
        assert_eq!(load("sha256:a", false), None);
        assert_eq!(load("sha256:a", true), Some(Before::Nothing));
        assert_eq!(load("sha256:a", false), Some(Before::Same));
        assert_eq!(load("sha256:b", true), Some(Before::Other));
        mark_lost(&state, "localhost/dapr/sentry:1").unwrap();
        assert_eq!(load("sha256:b", true), Some(Before::Other));
    }

    #[test]
    fn an_image_that_is_loaded_during_the_import_of_another_is_remembered() {
        let folder = tempfile::tempdir().unwrap();
        let state = State::at(folder.path().into());
        let load = |reference: &str| record(&state, reference, "1", || Ok(()));
        record(&state, "localhost/slow", "1", || load("localhost/quick").map(drop)).unwrap();
        assert_eq!(["localhost/slow", "localhost/quick"].map(|image| load(image).unwrap()), [Before::Same; 2]);
    }
}
