//! Writes the images of the control plane for this machine's architecture, as archives that `docker load` reads.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::path::PathBuf;

use anyhow::{Context, Result};
use clap::Args;

use crate::architecture::Architecture;
use crate::compile::compile;
use crate::image::Image;
use crate::registry::Registry;
use crate::{CONTROL_PLANE, VERSION, materials};

/// Write the images of the services for this machine's architecture.
#[derive(Debug, Args)]
pub struct Images {
    /// Registry and path in the names of the images.
    #[arg(long, default_value = Registry::DEFAULT)]
    pub registry: Registry,
    /// Folder for the archives.
    #[arg(long, value_name = "FOLDER", default_value = "target/images")]
    pub folder: PathBuf,
}

/// Writes an archive and a bill of materials for each service, and lists names, digests and sizes in `images.txt`.
/// Returns the digests by reference.
pub fn write_images(options: &Images) -> Result<BTreeMap<String, String>> {
    let programs = compile(&CONTROL_PLANE, Architecture::HOST)?;
    let (mut digests, mut list) = (BTreeMap::new(), String::new());
    for name in CONTROL_PLANE {
        let reference = format!("{}/{name}:{VERSION}", options.registry);
        let archive = options.folder.join(format!("{name}.tar"));
        let digest = Image::of_service(&reference, name, &programs.join(name))?.write(&archive)?;
        let size = std::fs::metadata(&archive).with_context(|| format!("look at {}", archive.display()))?.len();
        writeln!(list, "{name}.tar\t{reference}@{digest}\t{} MB", size / 1_000_000)?;
        materials::write(name, name, &options.folder)?;
        digests.insert(reference, digest);
    }
    std::fs::write(options.folder.join("images.txt"), &list)?;
    print!("{list}");
    Ok(digests)
}
