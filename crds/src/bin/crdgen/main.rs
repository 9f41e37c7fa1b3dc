//! Writes the chart's generated files: the CustomResourceDefinitions, and the tables of Helm values in
//! docs/values.md.

mod values;

use std::error::Error;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

fn main() -> ExitCode {
    match write_all() {
        Ok(count) => {
            println!("{count} files written");
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("crdgen: {error}");
            ExitCode::FAILURE
        }
    }
}

/// A path in the repository, and what the file there should contain.
type File = (PathBuf, String);

fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

fn files() -> Result<Vec<File>, Box<dyn Error>> {
    let mut files = vec![values::page(&repository())?];
    for definition in crds::definitions() {
        files.push((Path::new("charts/dapr/crds").join(definition.file), definition.yaml()?));
    }
    Ok(files)
}

/// Writes all generated files, and returns how many there are.
fn write_all() -> Result<usize, Box<dyn Error>> {
    let files = files()?;
    for (path, content) in &files {
        fs::write(repository().join(path), content).map_err(|error| format!("{}: {error}", path.display()))?;
    }
    Ok(files.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn generated_files_are_up_to_date() {
        for (path, content) in files().unwrap() {
            let present = fs::read_to_string(repository().join(&path)).unwrap_or_default();
            assert!(present == content, "{} differs from types or values; `make fix` rewrites it", path.display());
        }
    }
}
