//! `make release`: writes everything that users install to one folder.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use provision::progress::{say, side_by_side, step};

use crate::architecture::Architecture;
use crate::compile::{Programs, compile};
use crate::dist::{CHECKSUMS, Dist, archive_of};
use crate::image::{Image, write_index};
use crate::oci::sha256;
use crate::{CONTROL_PLANE, VERSION, chart, materials, plugin, sample};

impl Dist {
    pub fn compile(&self) -> Result<Vec<Programs>> {
        // A wrong folder or a missing Helm should not show only after the build.
        self.is_replaceable()?;
        chart::helm()?;
        let architectures: BTreeSet<_> = self.architectures.iter().copied().collect();
        let build = |architecture| {
            let sample = sample::compile(architecture)?;
            // Apart, because the plugin's features of `kube` would get into the services.
            compile(&CONTROL_PLANE, architecture)?;
            Ok(Programs { architecture, folder: compile(&[plugin::PACKAGE], architecture)?, sample })
        };
        architectures.into_iter().map(build).collect()
    }

    /// Returns the digests of the images by service. The folder changes only when all files are written.
    pub fn write(&self, programs: &[Programs]) -> Result<BTreeMap<&'static str, String>> {
        self.is_replaceable()?;
        let folder = std::path::absolute(&self.folder)?;
        let parent = folder.parent().context("the folder for the release has no parent")?;
        fs::create_dir_all(parent).with_context(|| format!("create {}", parent.display()))?;
        let scratch = tempfile::tempdir_in(parent)?;
        let new = scratch.path().join("new");
        fs::create_dir(&new)?;
        let folders: Vec<_> = programs.iter().map(|built| (built.architecture, built.folder.clone())).collect();
        let digests = step("writing the images", || self.write_images(&folders, VERSION, &new))?;
        side_by_side(CONTROL_PLANE, |service| materials::write(service, service, &new))?;
        sample::write(programs, &new)?;
        plugin::write(programs, self, &new)?;
        chart::write(self, &digests, &new)?;
        fs::write(new.join(CHECKSUMS), checksums(&new)?)?;
        if folder.exists() {
            fs::rename(&folder, scratch.path().join("old"))?;
        }
        fs::rename(new, &folder)?;
        say(format!("the release is in {}:\n{}", folder.display(), fs::read_to_string(folder.join(CHECKSUMS))?));
        Ok(digests)
    }

    fn is_replaceable(&self) -> Result<()> {
        let has_files = fs::read_dir(&self.folder).is_ok_and(|mut entries| entries.next().is_some());
        let is_release = [CHECKSUMS, "krew.yaml"].iter().all(|name| self.folder.join(name).exists());
        let folder = self.folder.display();
        ensure!(!self.folder.is_file(), "{folder} is a file: name a folder");
        ensure!(is_release || !has_files, "{folder} has other files than a release: name an empty or a new folder");
        Ok(())
    }

    /// Writes an archive for each service, and returns the digests of the images. `programs` has the folder with the
    /// services for each architecture. A node that imports an archive has its image under `tag`.
    pub(crate) fn write_images(
        &self,
        programs: &[(Architecture, PathBuf)],
        tag: &str,
        folder: &Path,
    ) -> Result<BTreeMap<&'static str, String>> {
        let written = side_by_side(CONTROL_PLANE, |service| {
            let name = format!("{}/{service}", self.registry);
            let image = |(architecture, built): &(Architecture, PathBuf)| {
                let image = Image::of_service(&format!("{name}:{VERSION}"), service, &built.join(service))?;
                Ok(image.architecture(*architecture))
            };
            let images = programs.iter().map(image).collect::<Result<Vec<_>>>()?;
            let digest = write_index(&name, tag, &images, &folder.join(archive_of(service)))?;
            Ok((format!("{name}:{VERSION}@{digest}\n"), (service, digest)))
        })?;
        let (list, digests): (String, _) = written.into_iter().unzip();
        fs::write(folder.join("images.txt"), list)?;
        Ok(digests)
    }
}

/// In the format of `sha256sum`.
fn checksums(folder: &Path) -> Result<String> {
    let names = fs::read_dir(folder)?.map(|entry| Ok(entry?.file_name())).collect::<Result<BTreeSet<_>>>()?;
    let line = |name| Ok(format!("{}  {}\n", sha256(&fs::read(folder.join(name))?), Path::display(name)));
    names.iter().map(Path::new).map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use provision::command::output;
    use std::process::Command;

    /// A release of stand-ins for the programs, which differ by architecture.
    fn written(scratch: &Path, dist: &Dist) -> Result<BTreeMap<&'static str, String>> {
        let programs = Architecture::ALL.map(|architecture| {
            let folder = scratch.join(architecture.name());
            fs::create_dir_all(&folder).unwrap();
            for name in CONTROL_PLANE.iter().chain(&["kubectl-dapr", sample::NAME]) {
                fs::write(folder.join(name), format!("{name} for {architecture:?}")).unwrap();
            }
            Programs { architecture, sample: folder.join(sample::NAME), folder }
        });
        dist.write(&programs)
    }

    fn dist_in(scratch: &Path) -> Dist {
        Dist::of("registry.example.com/dapr".parse().unwrap(), scratch.join("dist"))
    }

    #[test]
    fn the_files_of_a_release_agree_with_each_other() {
        let scratch = tempfile::tempdir().unwrap();
        let dist = Dist { revision: Some(2), ..dist_in(scratch.path()) };
        let digests = written(scratch.path(), &dist).unwrap();
        let read = |name: &str| fs::read_to_string(dist.folder.join(name)).unwrap();
        let checked = output(Command::new("sha256sum").args(["--check", CHECKSUMS]).current_dir(&dist.folder)).unwrap();
        assert_eq!(checked.lines().count() + 1, fs::read_dir(&dist.folder).unwrap().count());
        for (service, digest) in &digests {
            let image = format!("registry.example.com/dapr/{service}:{VERSION}@{digest}");
            assert!(read("images.txt").contains(&image) && read("dapr.yaml").contains(&image), "{image}");
            assert!(read(&format!("{service}.cdx.json")).contains("pkg:cargo/tokio@"));
        }
        let sum_of = |name: &str| sha256(&fs::read(dist.folder.join(name)).unwrap());
        assert!(read("index.yaml").contains(&sum_of(&format!("dapr-{VERSION}+2.tgz"))));
        assert!(read("krew.yaml").contains(&sum_of("kubectl-dapr-linux-arm64.tar.gz")));
        assert!(read("crds.yaml").contains("name: components.dapr.io"));
        assert_eq!(written(scratch.path(), &dist).unwrap(), digests, "equal programs give equal images");
    }

    #[test]
    fn the_chart_pins_only_the_images_of_its_release() {
        let scratch = tempfile::tempdir().unwrap();
        let dist = dist_in(scratch.path());
        let digest = &written(scratch.path(), &dist).unwrap()["sentry"];
        for (value, image) in [
            ("global.controlPlane.registry=mirror.example/a", format!("mirror.example/a/sentry:{VERSION}@{digest}")),
            ("global.controlPlane.pinDigests=false", format!("registry.example.com/dapr/sentry:{VERSION}")),
            ("global.controlPlane.tag=1.19.7", "registry.example.com/dapr/sentry:1.19.7".into()),
            ("dapr_sentry.image.name=own", format!("registry.example.com/dapr/own:{VERSION}")),
        ] {
            let mut render = Command::new(chart::helm().unwrap());
            render.args(["template", "--set", value]).arg(dist.folder.join(dist.chart_package()));
            assert!(output(&mut render).unwrap().contains(&format!("image: \"{image}\"")), "{value}");
        }
    }

    #[test]
    fn a_folder_with_other_files_is_not_replaced() {
        let scratch = tempfile::tempdir().unwrap();
        let dist = dist_in(scratch.path());
        fs::create_dir(&dist.folder).unwrap();
        fs::write(dist.folder.join("notes.txt"), "mine").unwrap();
        let error = written(scratch.path(), &dist).unwrap_err().to_string();
        assert!(error.contains("has other files") && dist.folder.join("notes.txt").exists(), "{error}");
    }
}
