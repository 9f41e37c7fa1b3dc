//! Writes the folder of a backup.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::path::Path;

use anyhow::{Context as _, Result, anyhow, ensure};
use aws_lc_rs::digest;
use tempfile::TempDir;

use crate::core::backup::{ORIGIN, SUMS, write_sums};

const CHUNK: usize = 64 << 10;

/// Creates a file that only its owner may read and write. Fails if the file exists.
pub fn create(path: &Path) -> io::Result<File> {
    let mut options = File::options();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    options.write(true).create_new(true).open(path)
}

pub fn write(path: &Path, text: &str) -> Result<()> {
    let written = create(path).and_then(|mut file| file.write_all(text.as_bytes()).and_then(|()| file.sync_all()));
    written.with_context(|| format!("cannot write {}", path.display()))
}

/// Reads the next chunk of up to 64 KiB from a file; `None` at its end.
pub fn next_chunk(file: &mut File) -> io::Result<Option<Vec<u8>>> {
    let mut chunk = vec![0; CHUNK];
    let length = file.read(&mut chunk)?;
    chunk.truncate(length);
    Ok((length > 0).then_some(chunk))
}

/// The SHA-256 checksum of a file, in hex.
pub fn sum(path: &Path) -> Result<String> {
    let mut hash = digest::Context::new(&digest::SHA256);
    let mut file = File::open(path).with_context(|| path.display().to_string())?;
    while let Some(chunk) = next_chunk(&mut file).with_context(|| path.display().to_string())? {
        hash.update(&chunk);
    }
    Ok(hex::encode(hash.finish()))
}

/// Creates a temporary folder beside `folder`, in which the backup is built. It is removed on drop unless it has been
/// [completed](complete). Fails if `folder` exists.
pub fn draft(folder: &Path) -> Result<TempDir> {
    ensure!(folder.symlink_metadata().is_err(), "{} exists, and is not overwritten", folder.display());
    let parent = folder.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let draft = tempfile::Builder::new().prefix("dapr-backup-").suffix(".unfinished").tempdir_in(parent);
    draft.map_err(|error| anyhow!("cannot create a folder in {}: {}", parent.display(), error.kind()))
}

/// Finishes a backup: writes the checksums of `files` and the control plane's namespace into the draft, and renames the
/// draft to `folder`.
pub fn complete(draft: &TempDir, files: &[&str], namespace: &str, folder: &Path) -> Result<()> {
    let sums: Result<BTreeMap<_, _>> = files.iter().map(|file| Ok((*file, sum(&draft.path().join(file))?))).collect();
    write(&draft.path().join(SUMS), &write_sums(&sums?))?;
    write(&draft.path().join(ORIGIN), &format!("{namespace}\n"))?;
    fs::rename(draft.path(), folder).with_context(|| format!("cannot create {}", folder.display()))
}
