//! Verifies the checksums of whole files of an LSM tree. `lsm-tree` stores these checksums, but itself verifies only
//! the blocks that it reads.
//!
//! A *table* is one of the tree's sorted data files. A *list* is a file `vN` that names the tables of one version of
//! the tree, and the file `current` holds the number and checksum of the valid list.

use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::path::{Path, PathBuf};

use lsm_tree::AbstractTree as _;
use lsm_tree::file::CURRENT_VERSION_FILE;
use raft::log::uncached;
use xxhash_rust::xxh3::{Xxh3, xxh3_128};

use super::failure::damaged;
use super::tree::Tree;

/// Bytes that are read at a time.
const PIECE: usize = 256 << 10;

/// A file, and what is wrong with it.
type Fault = (PathBuf, io::Error);

fn read(path: &Path) -> Result<Vec<u8>, Fault> {
    let explained =
        |error: io::Error| if error.kind() == io::ErrorKind::NotFound { damaged("it is missing") } else { error };
    uncached::read(path).map_err(|error| (path.to_owned(), explained(error)))
}

/// Verifies the current list of tables of the tree in this folder. Call it before opening the tree, because with a
/// wrong list `lsm-tree` would delete tables.
pub fn verify_list(tree: &Path) -> Result<(), Fault> {
    let current = tree.join(CURRENT_VERSION_FILE);
    let content = read(&current)?;
    let fields = content.split_first_chunk().and_then(|(version, rest)| Some((*version, *rest.first_chunk()?)));
    let Some((version, checksum)) = fields else { return Err((current, damaged("it is too short"))) };
    let list = format!("v{}", u64::from_le_bytes(version));
    let found = if tree.join(&list).exists() { Some(xxh3_128(&read(&tree.join(&list))?)) } else { None };
    if found != Some(u128::from_le_bytes(checksum)) {
        return Err((current, damaged(format!("it names {list}, which is missing or has another checksum"))));
    }
    Ok(())
}

/// Replaces the file `current` of a tree with one that names its newest list of tables. If `current` is a symbolic
/// link, its target stays unchanged.
pub fn trust_newest_list(tree: &Path) -> io::Result<()> {
    let version = |file: fs::DirEntry| file.file_name().to_str()?.strip_prefix('v')?.parse::<u64>().ok();
    let newest = fs::read_dir(tree)?.flatten().filter_map(version).max().ok_or_else(|| damaged("it has no list"))?;
    let checksum = xxh3_128(&fs::read(tree.join(format!("v{newest}")))?);
    replace(&tree.join(CURRENT_VERSION_FILE), &[&newest.to_le_bytes()[..], &checksum.to_le_bytes(), &[0]].concat())
}

/// Replaces a file with a new one. If the file is a symbolic link, the link is replaced, and its target stays
/// unchanged.
pub fn replace(file: &Path, content: &[u8]) -> io::Result<()> {
    // The error is ignored, because the file may not exist.
    drop(fs::remove_file(file));
    File::create_new(file)?.write_all(content)
}

/// Verifies the checksums of all tables of an open tree. Merges continue meanwhile, and tables that they remove are
/// skipped. `read` is called with the size of each chunk, and returns whether to continue.
pub fn verify_tables(tree: &Tree, read: &mut dyn FnMut(usize) -> bool) -> Result<(), Fault> {
    // Verify the list only if no merge or checkpoint is running, because either would replace it.
    if let (Some(_merge), Some(_checkpoint)) = (tree.merge_lock.try_lock(), tree.writing.try_lock()) {
        verify_list(tree.path())?;
    }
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

/// Computes the checksum of a file, bypassing the page cache. `None` if `read` returns false to stop.
fn checksum(path: &Path, read: &mut dyn FnMut(usize) -> bool) -> io::Result<Option<u128>> {
    let (mut file, mut hash, mut piece) = (uncached::open(path)?, Xxh3::new(), vec![0; PIECE]);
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
