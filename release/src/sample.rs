//! The application of the tutorial, so that a release can be tried without any other image.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use provision::command::output;
use provision::progress::step;

use crate::architecture::Architecture;
use crate::compile::{Programs, target_folder};
use crate::image::{Image, write_index};
use crate::workspace;

/// Its folder in `e2e/samples`, and its program.
pub const NAME: &str = "shop";
/// No registry has it. Users load it from its file.
const REPOSITORY: &str = "localhost/dapr/shop";
const TAG: &str = "tutorial";

/// Returns the program.
pub(crate) fn compile(architecture: Architecture) -> Result<PathBuf> {
    let program = target_folder()?.join(architecture.target()).join(NAME);
    let mut go = Command::new("go");
    go.args(["build", "-trimpath", "-ldflags=-s -w", "-o"]).arg(&program).arg(format!("./{NAME}"));
    go.envs([("CGO_ENABLED", "0"), ("GOFLAGS", "-buildvcs=false"), ("GOOS", "linux"), ("GOARCH", architecture.name())]);
    go.current_dir(workspace().join("e2e/samples"));
    let built = step(&format!("building the sample for {}", architecture.name()), || output(&mut go));
    built.context("build the tutorial's application, which needs the Go that README.md names").map(|_| program)
}

pub fn image(program: &Path) -> Result<Image> {
    Image::of_program(&format!("{REPOSITORY}:{TAG}"), NAME, program)
}

pub(crate) fn write(programs: &[Programs], folder: &Path) -> Result<()> {
    let images = programs.iter().map(|built| Ok(image(&built.sample)?.architecture(built.architecture)));
    write_index(REPOSITORY, TAG, &images.collect::<Result<Vec<_>>>()?, &folder.join("tutorial.oci.tar")).map(drop)
}
