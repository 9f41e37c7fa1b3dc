//! Verifies whole files of a tree. `lsm-tree` stores their checksums, but verifies only the blocks that it reads.

use std::fs::{self, File};
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use lsm_tree::AbstractTree as _;
use lsm_tree::file::CURRENT_VERSION_FILE;
use xxhash_rust::xxh3::{Xxh3, xxh3_128};

use super::damaged;
use super::tree::Tree;

const PIECE: usize = 256 << 10;

/// A file, and what is wrong with it.
type Fault = (PathBuf, io::Error);

fn read(path: &Path) -> Result<Vec<u8>, Fault> {
    let explained =
        |error: io::Error| if error.kind() == io::ErrorKind::NotFound { damaged("it is missing") } else { error };
    fs::read(path).map_err(|error| (path.to_owned(), explained(error)))
}

/// Verifies the list of the tables in a tree that is not open. With a wrong one, `lsm-tree` would remove tables.
pub fn verify_list(tree: &Path) -> Result<(), Fault> {
    let current = tree.join(CURRENT_VERSION_FILE);
    let content = read(&current)?;
    let fields = content.split_first_chunk().and_then(|(version, rest)| Some((*version, *rest.first_chunk()?)));
    let (version, checksum) = fields.ok_or_else(|| (current, damaged("it is too short")))?;
    let list = tree.join(format!("v{}", u64::from_le_bytes(version)));
    if xxh3_128(&read(&list)?) != u128::from_le_bytes(checksum) {
        return Err((list, damaged("it has a wrong checksum")));
    }
    Ok(())
}

/// Verifies the tables of an open tree, without keeping them from being merged.
pub fn verify_tables(tree: &Tree, read: &mut dyn FnMut(usize) -> bool) -> Result<(), Fault> {
    let tables = || -> Vec<_> {
        let version = tree.rows.current_version();
        version.iter_tables().map(|table| (table.path.to_path_buf(), table.checksum().into_u128())).collect()
    };
    for (path, expected) in tables() {
        let error = match checksum(&path, read) {
            Ok(None) => break,
            Ok(Some(found)) if found == expected => continue,
            Ok(Some(_)) => damaged("it has a wrong checksum"),
            Err(error) => error,
        };
        if tables().iter().any(|(other, _)| *other == path) {
            return Err((path, error));
        }
    }
    Ok(())
}

/// `None` if `read` says to stop.
fn checksum(path: &Path, read: &mut dyn FnMut(usize) -> bool) -> io::Result<Option<u128>> {
    let (mut file, mut hash, mut piece) = (File::open(path)?, Xxh3::new(), vec![0; PIECE]);
    loop {
        let length = file.read(&mut piece)?;
        if length == 0 {
            return Ok(Some(hash.digest128()));
        }
        hash.update(&piece[..length]);
        if !read(length) {
            return Ok(None);
        }
    }
}
